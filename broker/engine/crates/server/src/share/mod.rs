//! Share groups (KIP-932) on the cluster: hosts what `headrace_groups::share` decides.
//!
//! | module | |
//! |---|---|
//! | `hosted` | a state machine on a partition of an internal topic |
//! | `states` | the share coordinator: durable state, here or on another node |
//! | `led` | share partitions that this node leads |
//! | `upkeep` | locks and sessions that run out, lost connections |

mod config;
mod hosted;
mod led;
pub(crate) mod reservations;
mod states;
mod upkeep;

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
use crate::server::Around;
pub(crate) use config::ShareConfig;
use hosted::Machine;
pub(crate) use hosted::{Hosted, Hosts};
pub(crate) use led::Led;

/// `group.share.max.share.sessions` of Apache Kafka.
const MAX_SESSIONS: usize = 2_000;

impl Machine for ShareGroups {
    fn load(&mut self, key: &Bytes, value: Option<&Bytes>) {
        ShareGroups::load(self, key, value);
    }

    fn loaded(&mut self, now_ms: i64) {
        ShareGroups::loaded(self, now_ms);
    }
}

impl Machine for ShareStates {
    fn load(&mut self, key: &Bytes, value: Option<&Bytes>) {
        ShareStates::load(self, key, value);
    }

    fn loaded(&mut self, _now_ms: i64) {}
}

/// All of a node's share groups.
pub(crate) struct Shares {
    node: Node,
    env: Env,
    runtime: Handle,
    clock: SteadyClock,
    groups: Hosts<ShareGroups>,
    states: Hosts<ShareStates>,
    peers: Peers,
    disk: Arc<DiskReads>,
    led: Mutex<HashMap<StateKey, led::Slot>>,
    pub sessions: Mutex<Sessions>,
    pub reservations: reservations::Reservations,
    /// Connections whose end is waited for.
    watched: Mutex<HashSet<u64>>,
    creating: tokio::sync::Mutex<()>,
    stop: watch::Sender<bool>,
}

impl Shares {
    /// Starts what runs beside requests.
    pub fn start(around: Around, peers: Peers) -> Arc<Shares> {
        let Around { node, env, disk, runtime } = around;
        let clock = SteadyClock::new(env.clock.clone());
        let shares = Arc::new(Shares {
            groups: hosts(CONSUMER_OFFSETS, &node, &disk, &clock),
            states: hosts(SHARE_GROUP_STATE, &node, &disk, &clock),
            peers,
            disk,
            led: Mutex::default(),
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
        runtime.spawn(upkeep::run(Arc::clone(&shares)));
        shares
    }

    /// Ends what runs beside requests.
    pub fn shutdown(&self) {
        self.stop.send_replace(true);
    }

    /// Unix time that never jumps.
    pub fn now_ms(&self) -> i64 {
        self.clock.now_ms()
    }

    /// The share groups among which `group` is, if this node coordinates it.
    ///
    /// # Errors
    /// `NOT_COORDINATOR`.
    pub async fn groups_of(&self, group: &str) -> Result<Arc<Hosted<ShareGroups>>, ErrorCode> {
        let partition = topic::partition_in(&self.node.image(), CONSUMER_OFFSETS, group);
        self.groups.get(partition.ok_or(ErrorCode::NotCoordinator)?).await
    }

    /// All share groups that this node coordinates; what cannot be loaded is left out with the
    /// reason.
    pub async fn all_groups(&self) -> (Vec<Arc<Hosted<ShareGroups>>>, Option<ErrorCode>) {
        let (mut all, mut missing) = (Vec::new(), None);
        for partition in self.groups.led() {
            match self.groups.get(partition).await {
                Ok(hosted) => all.push(hosted),
                Err(ErrorCode::NotCoordinator) => {}
                Err(code) => missing = Some(code),
            }
        }
        (all, missing)
    }

    /// Id and partition count of a topic.
    pub fn topics(&self) -> impl Fn(&str) -> Option<(uuid::Uuid, i32)> {
        let image = self.node.image();
        move |name: &str| {
            let topic = image.topic(name)?;
            Some((topic.id, i32::try_from(topic.partitions.len()).ok()?))
        }
    }
}

fn hosts<M: Machine>(
    topic: &'static str,
    node: &Node,
    disk: &Arc<DiskReads>,
    clock: &SteadyClock,
) -> Hosts<M> {
    let clock = clock.clone();
    Hosts::new(topic, node.clone(), Arc::clone(disk), move || clock.now_ms())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
