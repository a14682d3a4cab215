//! Runs all coordinator state machines on the replicated log: groups of every type on
//! `__consumer_offsets`, transactions on `__transaction_state` and share state on
//! `__share_group_state`.
//!
//! Each replica has one task, which replays the partition and, on the leader, then serves requests
//! from a bounded queue. See the README for the invariants.
//!
//! | module | purpose |
//! |---|---|
//! | `machine` | the state machine interface |
//! | `topic` | key-to-partition mapping and topic creation |
//! | `watch` | starts and stops hosts on leadership changes |
//! | `host`, `load`, `log`, `writer` | a partition's task: lifecycle, replay and appends |
//! | `standby` | replay on followers |
//! | `optimistic` | state that changes before it is durable |
//! | `share_states` | the share coordinator |
//! | `topics` | topic metadata for group coordinators |
//! | `groups`, `requests`, `offsets`, `consumers`, `streams` | group requests |
//! | `transactions`, `marker_request` | transaction requests and markers |

mod consumers;
mod groups;
mod host;
mod load;
mod log;
mod machine;
mod marker_request;
mod offsets;
pub(crate) mod optimistic;
mod requests;
mod share_states;
mod standby;
mod streams;
#[cfg(test)]
mod tests;
pub(crate) mod topic;
mod topics;
mod transactions;
mod watch;
mod writer;

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};

use headrace_cluster::{Node, NodeId};
use headrace_env::Env;
use headrace_wire::ErrorCode;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch as flag};

pub use groups::{Caller, GroupCoordinators};
pub(crate) use marker_request::MarkerRequest;
pub(crate) use share_states::{coordinator_key, ShareCoordinators};
pub use transactions::TransactionCoordinators;

use crate::disk::DiskReads;
use crate::server::ServiceDeps;
use host::{Host, Job, JobSender, Worker};
use machine::StateMachine;

/// All coordinators of one kind on this node.
struct HostSet<M: StateMachine> {
    /// The internal topic.
    topic: &'static str,
    node: Node,
    env: Env,
    runtime: Handle,
    disk: Arc<DiskReads>,
    worker: Arc<Worker<M>>,
    /// Keyed by partition. Only the watcher modifies it.
    hosts: RwLock<HashMap<i32, Host<M>>>,
    /// Serializes attempts to create the topic.
    creating: tokio::sync::Mutex<()>,
    stop: flag::Sender<bool>,
}

impl<M: StateMachine> HostSet<M> {
    /// Starts watching for partitions to coordinate. The node may not be ready yet.
    fn start(topic: &'static str, deps: ServiceDeps, worker: Arc<Worker<M>>) -> Arc<HostSet<M>> {
        let ServiceDeps { node, env, disk, runtime } = deps;
        let shared = Arc::new(HostSet {
            topic,
            node,
            env,
            runtime: runtime.clone(),
            disk,
            worker,
            hosts: RwLock::new(HashMap::new()),
            creating: tokio::sync::Mutex::new(()),
            stop: flag::channel(false).0,
        });
        runtime.spawn(watch::run(Arc::clone(&shared)));
        shared
    }

    /// Stops all coordinators without blocking. Pending requests get `NOT_COORDINATOR`.
    fn shutdown(&self) {
        self.stop.send_replace(true);
    }

    /// Returns the node that coordinates `key`; creates the topic on first use.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` while the topic cannot be created or its partition has no
    /// leader.
    async fn find(&self, key: &str) -> Result<NodeId, ErrorCode> {
        topic::find(self, key).await
    }

    /// Returns the queue of the local host that coordinates `key`, if it is ready.
    fn jobs_for(&self, key: &str) -> Result<JobSender<M>, ErrorCode> {
        let partition = topic::partition_for_key(&self.node.image(), self.topic, key);
        self.jobs(partition.ok_or(ErrorCode::NotCoordinator)?)
    }

    /// Returns the queue of a partition's host, if it is ready.
    fn jobs(&self, partition: i32) -> Result<JobSender<M>, ErrorCode> {
        let hosts = self.hosts.read().unwrap_or_else(PoisonError::into_inner);
        hosts.get(&partition).ok_or(ErrorCode::NotCoordinator)?.jobs()
    }

    fn all_jobs(&self) -> Vec<Result<JobSender<M>, ErrorCode>> {
        let hosts = self.hosts.read().unwrap_or_else(PoisonError::into_inner);
        hosts.values().map(Host::jobs).collect()
    }
}

/// Sends a request to a host. Returns `None` if the host exits first, in which case the client must
/// rediscover its coordinator.
async fn send<M: StateMachine>(jobs: &JobSender<M>, request: M::Request) -> Option<M::Response> {
    let (reply_tx, reply_rx) = oneshot::channel();
    jobs.send(Job::Request(Box::new(request), reply_tx)).await.ok()?;
    reply_rx.await.ok()
}
