//! Combines the fetches of all partitions that one broker of the source leads.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headrace_wire::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use headrace_wire::messages::{FetchRequest, FetchResponse};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep_until, timeout, Instant};

use crate::error::{check, incomplete, single, Result};
use crate::lock;
use crate::source::{Leader, Remote, Source};

/// Also the longest that a partition waits to join the fetches of others.
const MAX_WAIT_MS: i32 = 250;
const RESPONSE_BYTES: i32 = 16 << 20;
const PARTITION_BYTES: i32 = 4 << 20;
/// How long the next request waits for partitions that are still appending.
const STRAGGLER_WAIT: Duration = Duration::from_millis(250);
/// The time between small fetches that no producer waits for. Each one costs a disk sync here.
const MIN_INTERVAL: Duration = Duration::from_millis(20);
/// A response of this size may have been cut off, so the next request follows at once.
const BACKLOG_BYTES: usize = 1 << 20;

/// Delays the broker's next request. Drop it after submitting the partition's next fetch.
pub(crate) struct Turn {
    _sender: mpsc::Sender<()>,
}

type Reply = oneshot::Sender<Result<(PartitionData, Turn)>>;

struct Job {
    remote: Remote,
    leader: Leader,
    offset: i64,
    is_urgent: bool,
    reply: Reply,
}

pub(crate) struct Fetchers {
    source: Arc<Source>,
    /// Each partition has at most one live job, which bounds the queues.
    queues: Mutex<BTreeMap<i32, mpsc::UnboundedSender<Job>>>,
}

impl Fetchers {
    pub fn new(source: Arc<Source>) -> Fetchers {
        Fetchers { source, queues: Mutex::default() }
    }

    /// Submits the fetch before returning.
    pub fn fetch(
        &self,
        remote: &Remote,
        leader: Leader,
        offset: i64,
        is_urgent: bool,
    ) -> oneshot::Receiver<Result<(PartitionData, Turn)>> {
        let (reply, response) = oneshot::channel();
        let mut queues = lock(&self.queues);
        let queue = queues.entry(leader.broker).or_insert_with(|| {
            let (queue, jobs) = mpsc::unbounded_channel();
            headrace_env::spawn(run(Arc::clone(&self.source), leader.broker, jobs));
            queue
        });
        let _ = queue.send(Job { remote: remote.clone(), leader, offset, is_urgent, reply });
        response
    }
}

async fn run(source: Arc<Source>, broker: i32, mut queue: mpsc::UnboundedReceiver<Job>) {
    let mut jobs = Vec::new();
    // Partitions that got no records are resubmitted first, so none starves behind a backlog.
    while queue.recv_many(&mut jobs, usize::MAX).await > 0 {
        jobs.retain(|job| !job.reply.is_closed());
        if jobs.is_empty() {
            continue;
        }
        let (is_urgent, sent) = (jobs.iter().any(|job| job.is_urgent), Instant::now());
        let response = source.send(broker, &request(&jobs)).await;
        let is_small = response.as_ref().is_ok_and(|response| size(response) < BACKLOG_BYTES);
        let (sender, mut turns) = mpsc::channel(1);
        match response.and_then(|response| check(response.error_code).map(|()| response)) {
            Ok(response) => deliver(jobs.drain(..), response, &sender),
            Err(error) => jobs.drain(..).for_each(|job| drop(job.reply.send(Err(error.clone())))),
        }
        drop(sender);
        let _ = timeout(STRAGGLER_WAIT, turns.recv()).await;
        if is_small && !is_urgent {
            sleep_until(sent + MIN_INTERVAL).await;
        }
    }
}

/// Fetches from one partition, apart from the others and without waiting for records.
pub(crate) async fn fetch_once(
    source: &Source,
    remote: &Remote,
    offset: i64,
    isolation: Isolation,
) -> Result<PartitionData> {
    let (leader, reply) = (source.leader(remote).await?, oneshot::channel().0);
    let job = Job { remote: remote.clone(), leader, offset, is_urgent: true, reply };
    let request =
        FetchRequest { max_wait_ms: 0, isolation_level: isolation as i8, ..request(&[job]) };
    let data = source.send(leader.broker, &request).await.and_then(|response| {
        check(response.error_code)?;
        let data = single(single(response.responses)?.partitions)?;
        check(data.error_code).map(|()| data)
    });
    data.inspect_err(|_| source.forget_leader(remote))
}

#[derive(Clone, Copy)]
pub(crate) enum Isolation {
    Uncommitted = 0,
    Committed = 1,
}

fn size(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|data| Some(data.records.as_ref()?.len())).sum()
}

fn request(jobs: &[Job]) -> FetchRequest {
    let partition = |job: &Job| FetchPartition {
        partition: job.remote.index,
        current_leader_epoch: job.leader.epoch,
        fetch_offset: job.offset,
        partition_max_bytes: PARTITION_BYTES,
        ..Default::default()
    };
    let topics = jobs.chunk_by(|a, b| a.remote.topic == b.remote.topic).map(|jobs| FetchTopic {
        topic: jobs[0].remote.name(),
        topic_id: jobs[0].leader.topic_id,
        partitions: jobs.iter().map(partition).collect(),
    });
    FetchRequest {
        max_wait_ms: MAX_WAIT_MS,
        min_bytes: 1,
        max_bytes: RESPONSE_BYTES,
        topics: topics.collect(),
        ..Default::default()
    }
}

fn deliver(jobs: impl Iterator<Item = Job>, response: FetchResponse, turn: &mpsc::Sender<()>) {
    // A response identifies topics either by name or by ID.
    let mut fetched = BTreeMap::new();
    for topic in &response.responses {
        for data in &topic.partitions {
            fetched.insert((topic.topic.as_str(), topic.topic_id, data.partition_index), data);
        }
    }
    for Job { remote, leader, reply, .. } in jobs {
        let by_id = fetched.get(&("", leader.topic_id, remote.index));
        let data = by_id.or_else(|| fetched.get(&(&remote.topic, uuid::Uuid::nil(), remote.index)));
        let data = data.map(|&data| (data.clone(), Turn { _sender: turn.clone() }));
        let _ = reply.send(data.ok_or_else(incomplete));
    }
}
