//! Starts the uploads and sweeps of the partitions that this node leads.

use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::clocks::ClusterTime;
use headrace_cluster::image::Image;
use headrace_env::TaskSet;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::service::{lock, millis, Service};
use crate::tracking::{is_uploaded, Replica, Tracked};
use crate::{job, sweep};

const TICK: Duration = Duration::from_secs(1);
const PARTITIONS_PER_STEP: usize = 128;
/// Producers are stopped only after this many failures in a row.
const BACKLOG_FAILURES: u32 = 3;

pub(crate) async fn run(service: Arc<Service>) {
    let (mut tasks, mut bucket) = (TaskSet::new(), (None, 0));
    loop {
        let image = service.node().image();
        let current = (image.storage().url.clone(), image.storage().generation);
        if std::mem::replace(&mut bucket, current) != bucket {
            // This also cancels the work in the old bucket.
            let forgotten = std::mem::take(&mut *lock(&service.tracked));
            let handles = forgotten.keys().filter_map(|&group| service.node().partition(group));
            handles.for_each(|handle| handle.set_backlogged(false));
        }
        if image.storage().url.is_none() {
            service.image_where(|image| image.storage().url.is_some()).await;
            continue;
        }
        while tasks.try_join_next().is_some() {}
        tick(&service, &image, &mut tasks).await;
        service.node().remote().trim_cache();
        let _ = tokio::time::timeout(TICK, service.wakeup.notified()).await;
    }
}

async fn tick(service: &Arc<Service>, image: &Arc<Image>, tasks: &mut TaskSet) {
    let node = service.node();
    lock(&service.tracked).retain(|&group, _| node.partition(group).is_some());
    for handles in node.partitions().chunks(PARTITIONS_PER_STEP) {
        {
            let (mut all, time) = (lock(&service.tracked), node.cluster_time());
            for replica in handles.iter().filter_map(|handle| Replica::of(image, handle.clone())) {
                let tracked = all.entry(replica.handle.group()).or_default();
                schedule_upload(service, (&replica, tracked), time, tasks);
                replica.handle.set_backlogged(is_backlogged(&replica, tracked, time.now_ms));
                schedule_sweep(service, &replica, tracked, tasks);
            }
        }
        // This thread also serves clients.
        tokio::task::yield_now().await;
    }
}

fn schedule_upload(
    service: &Arc<Service>,
    (replica, tracked): (&Replica, &mut Tracked),
    time: ClusterTime,
    tasks: &mut TaskSet,
) {
    let (group, offsets) = (replica.handle.group(), replica.handle.offsets());
    tracked.observe(replica, time.now_ms);
    let is_over = |(epoch, job): &mut (i32, AbortHandle)| {
        job.is_finished() || !offsets.is_leader || *epoch != offsets.epoch
    };
    tracked.job.take_if(is_over).inspect(|(_, job)| job.abort());
    if tracked.job.is_some() {
        return;
    }
    if !offsets.is_leader || !tracked.is_due(replica, offsets.epoch, time) {
        (tracked.failures, tracked.error, tracked.retry_at) = (0, None, None);
        tracked.damaged_reads = 0;
    } else if tracked.retry_at.is_none_or(|at| at <= Instant::now()) {
        let job = tasks.spawn(job::run(service.clone(), group, offsets.epoch));
        tracked.job = Some((offsets.epoch, job));
    }
}

/// A tiered topic relies on its uploads for disk space. If they fail or fall behind, it stops
/// before it fills a disk that other topics need.
fn is_backlogged(replica: &Replica, tracked: &Tracked, now_ms: i64) -> bool {
    let is_low = |node| replica.image.low_on_space().contains(node);
    let is_overdue = |since_ms| now_ms - since_ms > 2 * replica.image.cluster().upload_interval_ms;
    (tracked.failures >= BACKLOG_FAILURES || tracked.unsaved_since_ms.is_some_and(is_overdue))
        && replica.has_unsaved()
        && replica.topic.is_tiered()
        && is_uploaded(&replica.topic)
        && replica.topic.partitions[replica.index as usize].replicas.iter().any(is_low)
}

fn schedule_sweep(
    service: &Arc<Service>,
    replica: &Replica,
    tracked: &mut Tracked,
    tasks: &mut TaskSet,
) {
    let delay = millis(replica.image.cluster().remote_delete_delay_ms);
    if tracked.sweep.as_ref().is_some_and(|sweep| !sweep.is_finished()) {
        return;
    }
    let is_leader = replica.handle.offsets().is_leader;
    // A follower's base must not grow so old that the leader has swept it.
    let wait = if is_leader { delay } else { delay * 2 };
    let due = tracked.sweep_base.take_if(|(_, since)| since.elapsed() >= wait);
    if let Some((base, _)) = due.filter(|_| is_leader) {
        let sweep = sweep::partition(service.clone(), replica.clone(), base);
        tracked.sweep = Some(tasks.spawn(sweep));
    } else if let Some(uploaded) = replica.uploaded().filter(|_| tracked.sweep_base.is_none()) {
        tracked.sweep_base = Some((uploaded, Instant::now()));
    }
}
