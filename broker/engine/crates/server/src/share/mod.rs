//! Runs the share group (KIP-932) state machines of `headrace_groups::share` on the cluster.
//!
//! | module | purpose |
//! |---|---|
//! | `host` | a state machine on a partition of an internal topic |
//! | `states` | the share coordinator and its client |
//! | `leader` | share partitions that this node leads |
//! | `housekeeping` | lock expiry, member expiry and disconnects |

mod config;
mod host;
mod housekeeping;
mod leader;
pub(crate) mod reservations;
mod states;

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use headrace_cluster::controller::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE};
use headrace_cluster::Node;
use headrace_env::{Env, SteadyClock};
use headrace_groups::share::{Sessions, ShareGroups, ShareStates, StateKey};
use headrace_wire::ErrorCode;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::coordinator::topic;
use crate::disk::DiskReads;
use crate::peers::Peers;
use crate::server::ServiceDeps;
pub(crate) use config::ShareConfig;
use host::Replayable;
pub(crate) use host::{ShareHost, ShareHosts};
pub(crate) use leader::LeaderPartition;

/// The default of Kafka's `group.share.max.share.sessions`.
const MAX_SESSIONS: usize = 2_000;

impl Replayable for ShareGroups {
    fn load(&mut self, key: &Bytes, value: Option<&Bytes>) {
        ShareGroups::load(self, key, value);
    }

    fn loaded(&mut self, now_ms: i64) {
        ShareGroups::loaded(self, now_ms);
    }
}

impl Replayable for ShareStates {
    fn load(&mut self, key: &Bytes, value: Option<&Bytes>) {
        ShareStates::load(self, key, value);
    }

    fn loaded(&mut self, _now_ms: i64) {}
}

/// A node's share groups, share coordinators and share partitions.
pub(crate) struct ShareService {
    node: Node,
    env: Env,
    runtime: Handle,
    clock: SteadyClock,
    groups: ShareHosts<ShareGroups>,
    states: ShareHosts<ShareStates>,
    peers: Peers,
    disk: Arc<DiskReads>,
    partitions: Mutex<HashMap<StateKey, leader::Slot>>,
    pub sessions: Mutex<Sessions>,
    pub reservations: reservations::Reservations,
    /// Connections being watched for a disconnect.
    watched: Mutex<HashSet<u64>>,
    creating: tokio::sync::Mutex<()>,
    stop: watch::Sender<bool>,
}

impl ShareService {
    /// Creates the service and spawns its housekeeping task.
    pub fn start(deps: ServiceDeps, peers: Peers) -> Arc<ShareService> {
        let ServiceDeps { node, env, disk, runtime } = deps;
        let clock = SteadyClock::new(env.clock.clone());
        let shares = Arc::new(ShareService {
            groups: hosts(CONSUMER_OFFSETS, &node, &disk, &clock),
            states: hosts(SHARE_GROUP_STATE, &node, &disk, &clock),
            peers,
            disk,
            partitions: Mutex::default(),
            sessions: Mutex::new(Sessions::new(MAX_SESSIONS)),
            reservations: Default::default(),
            watched: Mutex::default(),
            creating: tokio::sync::Mutex::new(()),
            stop: watch::channel(false).0,
            node,
            env,
            clock,
            runtime: runtime.clone(),
        });
        runtime.spawn(housekeeping::run(Arc::clone(&shares)));
        shares
    }

    /// Stops the housekeeping task.
    pub fn shutdown(&self) {
        self.stop.send_replace(true);
    }

    /// Returns Unix time based on the monotonic clock.
    pub fn now_ms(&self) -> i64 {
        self.clock.now_ms()
    }

    /// Returns the host of the offsets partition that `group` maps to.
    ///
    /// # Errors
    /// `NOT_COORDINATOR` if this node does not lead that partition.
    pub async fn group_host(&self, group: &str) -> Result<Arc<ShareHost<ShareGroups>>, ErrorCode> {
        let partition = topic::partition_for_key(&self.node.image(), CONSUMER_OFFSETS, group);
        self.groups.get(partition.ok_or(ErrorCode::NotCoordinator)?).await
    }

    /// Returns all local group hosts, and an error code if any failed to load.
    pub async fn group_hosts(&self) -> (Vec<Arc<ShareHost<ShareGroups>>>, Option<ErrorCode>) {
        let (mut loaded, mut error) = (Vec::new(), None);
        for partition in self.groups.led_partitions() {
            match self.groups.get(partition).await {
                Ok(host) => loaded.push(host),
                Err(ErrorCode::NotCoordinator) => {}
                Err(code) => error = Some(code),
            }
        }
        (loaded, error)
    }

    /// Returns a lookup from topic name to ID and partition count.
    pub fn topics(&self) -> impl Fn(&str) -> Option<(uuid::Uuid, i32)> {
        let image = self.node.image();
        move |name: &str| {
            let topic = image.topic(name)?;
            Some((topic.id, i32::try_from(topic.partitions.len()).ok()?))
        }
    }
}

fn hosts<M: Replayable>(
    topic: &'static str,
    node: &Node,
    disk: &Arc<DiskReads>,
    clock: &SteadyClock,
) -> ShareHosts<M> {
    let clock = clock.clone();
    ShareHosts::new(topic, node.clone(), Arc::clone(disk), move || clock.now_ms())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
