//! Watches for leadership changes of an internal topic and for topic deletions.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use headrace_cluster::Offsets;
use tokio::sync::broadcast::error::RecvError;
use uuid::Uuid;

use crate::host::{Host, HostParams, ImageConfigSource, Job};
use crate::log::ReplicatedLog;
use crate::machine::StateMachine;
use crate::standby::Standby;
use crate::HostSet;

/// Periodic reconciliation covers missed events and hosts that exited.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(250);
/// Lower bound on the batch size limit, regardless of `max.message.bytes`.
const MIN_BATCH_BYTES: usize = 64 << 10;

/// Runs until [`HostSet::shutdown`].
pub(crate) async fn run<M: StateMachine>(shared: Arc<HostSet<M>>) {
    let mut stop = shared.stop.subscribe();
    let mut leaders = shared.node.leadership_events();
    let mut images = shared.node.image_changes();
    let mut topics = TopicTracker::default();
    let mut standbys = HashMap::new();
    let mut sources_open = true;
    loop {
        reconcile(&shared, &mut standbys);
        topics.notify_deletions(&shared);
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => break,
            event = leaders.recv(), if sources_open => {
                sources_open = !matches!(event, Err(RecvError::Closed));
            }
            change = images.changed(), if sources_open => sources_open = change.is_ok(),
            () = tokio::time::sleep(RECONCILE_INTERVAL) => {}
        }
    }
    for host in shared.hosts.write().unwrap_or_else(PoisonError::into_inner).values() {
        host.stop();
    }
}

/// Runs a host for each partition that this node leads, and a standby for each that it follows.
fn reconcile<M: StateMachine>(shared: &HostSet<M>, standbys: &mut HashMap<i32, Standby<M>>) {
    let image = shared.node.image();
    let Some(topic) = image.topic(shared.topic.name) else { return };
    let mut hosts = shared.hosts.write().unwrap_or_else(PoisonError::into_inner);
    for (index, partition) in (0..).zip(&topic.partitions) {
        let replica = shared.node.partition(partition.group);
        let standby = standbys
            .remove(&index)
            .filter(|standby| replica.as_ref().is_some_and(|replica| standby.follows(replica)));
        match replica.map(|replica| (replica.offsets(), replica)) {
            Some((Offsets { is_leader: true, epoch, .. }, replica)) => {
                if hosts.get(&index).is_some_and(|host| host.epoch == epoch && !host.is_finished())
                {
                    continue;
                }
                let params = HostParams {
                    partition: index,
                    epoch,
                    log: ReplicatedLog { partition: replica, epoch },
                    settings: ImageConfigSource { node: shared.node.clone(), seen: None },
                    clock: Arc::clone(&shared.env.clock),
                    worker: Arc::clone(&shared.worker),
                    disk: Arc::clone(&shared.disk),
                    max_batch_bytes: (topic.config.max_message_bytes as usize).max(MIN_BATCH_BYTES),
                    standby,
                };
                let previous = hosts.remove(&index);
                hosts.insert(index, Host::start(params, previous, &shared.runtime));
            }
            follower => {
                if hosts.get(&index).inspect(|host| host.stop()).is_some_and(Host::is_finished) {
                    hosts.remove(&index);
                }
                // A former leader's state may be ahead of the log, so it is never reused.
                let start = || {
                    let empty = M::new(M::Config::default(), shared.env.clock.now_ms());
                    Some(Standby::start(
                        follower?.1,
                        empty,
                        Arc::clone(&shared.disk),
                        &shared.runtime,
                    ))
                };
                standbys.extend(standby.or_else(start).map(|standby| (index, standby)));
            }
        }
    }
}

/// The last seen topics, used to detect deletions.
#[derive(Default)]
struct TopicTracker {
    version: Option<u64>,
    seen: HashMap<Uuid, String>,
}

impl TopicTracker {
    fn notify_deletions<M: StateMachine>(&mut self, shared: &HostSet<M>) {
        let image = shared.node.image();
        if self.version == Some(image.version()) {
            return;
        }
        self.version = Some(image.version());
        let current: HashMap<Uuid, String> =
            image.topics().map(|topic| (topic.id, topic.name.to_string())).collect();
        let deleted = self.seen.iter().filter(|(id, _)| !current.contains_key(id));
        let deleted: Vec<(String, Uuid)> = deleted.map(|(id, name)| (name.clone(), *id)).collect();
        self.seen = current;
        if deleted.is_empty() {
            return;
        }
        for host in shared.hosts.read().unwrap_or_else(PoisonError::into_inner).values() {
            let Some(event) = M::topics_deleted(&deleted) else { return };
            let queue = host.queue();
            // A full queue must not block the watcher. Sending fails only if the host has exited.
            headrace_env::spawn_on(&shared.runtime, async move {
                let _ = queue.send(Job::Event(event)).await;
            });
        }
    }
}
