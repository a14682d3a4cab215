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
//! | `share` | share partitions and sessions |
//! | `producer_ids` | producer ID blocks |
//! | `operations` | runs restores and failbacks, and takes them over from failed nodes |
//! | `peers`, `disk` | Kafka requests to other nodes; scheduling of blocking reads |

mod consumers;
mod disk;
mod groups;
mod host;
mod load;
mod log;
mod machine;
mod marker_request;
mod offsets;
pub mod operations;
mod optimistic;
mod peers;
mod producer_ids;
mod requests;
pub mod share;
mod share_states;
mod standby;
mod streams;
#[cfg(test)]
mod tests;
pub mod topic;
mod topics;
mod transactions;
mod watch;
mod writer;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, PoisonError, RwLock};

use headrace_cluster::Node;
use headrace_env::Env;
use headrace_wire::ErrorCode;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch as flag};

pub use disk::DiskReads;
pub use groups::{Caller, GroupCoordinators};
pub use marker_request::MarkerRequest;
pub use offsets::AuthorizeDescribe;
pub use optimistic::split;
pub use peers::{strip_length, PeerError, PeerHandler, Peers};
pub use producer_ids::ProducerIds;
pub use transactions::TransactionCoordinators;

use host::{Host, Job, JobSender, Worker};
use machine::StateMachine;
use share::ShareService;
use topic::InternalTopic;

/// Dependencies shared by a node's background services. Cheap to clone.
#[derive(Clone)]
pub struct ServiceDeps {
    pub node: Node,
    pub env: Env,
    pub disk: Arc<DiskReads>,
    pub peers: Peers,
    pub runtime: Handle,
}

impl ServiceDeps {
    pub fn new(node: Node, env: Env, runtime: Handle) -> ServiceDeps {
        let disk = Arc::new(DiskReads::new(env.threads.clone()));
        ServiceDeps { peers: Peers::new(node.clone()), node, env, disk, runtime }
    }
}

/// All coordinators of this node. Cheap to clone.
#[derive(Clone)]
pub struct Coordinators {
    pub groups: GroupCoordinators,
    pub shares: Arc<ShareService>,
    pub transactions: TransactionCoordinators,
}

impl Coordinators {
    /// Starts watching for partitions to coordinate. The node may not be ready yet.
    pub fn start(deps: &ServiceDeps) -> Coordinators {
        Coordinators {
            groups: GroupCoordinators::start(deps.clone()),
            shares: ShareService::start(deps.clone()),
            transactions: TransactionCoordinators::start(deps.clone()),
        }
    }

    /// Stops all coordinators without blocking. Pending requests get `NOT_COORDINATOR`.
    pub fn shutdown(&self) {
        self.groups.0.shutdown();
        self.transactions.0.shutdown();
        self.shares.shutdown();
    }
}

/// All coordinators of one kind on this node.
struct HostSet<M: StateMachine> {
    topic: InternalTopic,
    node: Node,
    env: Env,
    runtime: Handle,
    disk: Arc<DiskReads>,
    worker: Arc<Worker<M>>,
    /// Keyed by partition. Only the watcher modifies it.
    hosts: RwLock<HashMap<i32, Host<M>>>,
    stop: flag::Sender<bool>,
}

impl<M: StateMachine> HostSet<M> {
    /// Starts watching for partitions to coordinate. The node may not be ready yet.
    fn start(topic: &'static str, deps: ServiceDeps, worker: Arc<Worker<M>>) -> Arc<HostSet<M>> {
        let ServiceDeps { node, env, disk, runtime, .. } = deps;
        let shared = Arc::new(HostSet {
            topic: InternalTopic::new(topic, node.clone(), env.clone()),
            node,
            env,
            runtime: runtime.clone(),
            disk,
            worker,
            hosts: RwLock::new(HashMap::new()),
            stop: flag::channel(false).0,
        });
        headrace_env::spawn_on(&runtime, watch::run(Arc::clone(&shared)));
        shared
    }

    /// Stops all coordinators without blocking. Pending requests get `NOT_COORDINATOR`.
    fn shutdown(&self) {
        self.stop.send_replace(true);
    }

    /// Returns the queue of the local host that coordinates `key`, if it is ready.
    fn jobs_for(&self, key: &str) -> Result<JobSender<M>, ErrorCode> {
        let partition = topic::partition_for_key(&self.node.image(), self.topic.name, key);
        self.jobs(partition.ok_or(ErrorCode::NotCoordinator)?)
    }

    /// Returns the queue of a partition's host, if it is ready.
    fn jobs(&self, partition: i32) -> Result<JobSender<M>, ErrorCode> {
        let hosts = self.hosts.read().unwrap_or_else(PoisonError::into_inner);
        hosts.get(&partition).ok_or(ErrorCode::NotCoordinator)?.jobs()
    }

    /// Returns whether the host that coordinates `key` has every write acknowledged so far. A
    /// deposed leader serves until it notices, which takes up to two election timeouts.
    /// `checked` holds the answers for the current request, by partition.
    async fn is_current(&self, key: &str, checked: &mut BTreeMap<i32, bool>) -> bool {
        let image = self.node.image();
        let Some(index) = topic::partition_for_key(&image, self.topic.name, key) else {
            return false;
        };
        if let Some(&is_current) = checked.get(&index) {
            return is_current;
        }
        let confirm = || {
            let epoch =
                self.hosts.read().unwrap_or_else(PoisonError::into_inner).get(&index)?.epoch;
            let partition = image.topic(self.topic.name)?.partitions.get(index as usize)?;
            Some(self.node.partition(partition.group)?.confirm_leadership(epoch))
        };
        let Some(confirmed) = confirm() else { return false };
        *checked.entry(index).or_insert(confirmed.await.is_ok())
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
