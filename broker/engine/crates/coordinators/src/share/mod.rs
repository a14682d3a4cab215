//! Runs the share group (KIP-932) state machines of `headrace_groups::share` on the cluster.
//!
//! | module | purpose |
//! |---|---|
//! | `states` | requests to the share coordinator, and their handlers |
//! | `leader` | share partitions that this node leads |
//! | `dead_letters` | writes to dead-letter topics |
//! | `housekeeping` | lock expiry, the end of waits, and disconnects |
//! | `idle_retries` | the waits of groups that have no session on this node |

mod config;
mod dead_letters;
mod housekeeping;
mod idle_retries;
mod leader;
mod states;

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use headrace_cluster::Node;
use headrace_env::{Env, SteadyClock};
use headrace_groups::share::{Sessions, StateKey};
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::disk::DiskReads;
use crate::peers::Peers;
use crate::share_states::ShareCoordinators;
use crate::ServiceDeps;
pub use config::ShareConfig;
pub use leader::LeaderPartition;

/// The default of Kafka's `group.share.max.share.sessions`.
const MAX_SESSIONS: usize = 2_000;

/// A node's share coordinators, share partitions and share sessions.
pub struct ShareService {
    node: Node,
    env: Env,
    runtime: Handle,
    clock: SteadyClock,
    pub states: ShareCoordinators,
    peers: Peers,
    disk: Arc<DiskReads>,
    partitions: Mutex<HashMap<StateKey, leader::Slot>>,
    idle_retries: Mutex<idle_retries::IdleRetries>,
    discarded: AtomicU64,
    dead_letters: AtomicU64,
    sessions: Mutex<Sessions>,
    /// Connections being watched for a disconnect.
    watched: Mutex<HashSet<u64>>,
    stop: watch::Sender<bool>,
}

impl ShareService {
    /// Creates the service and spawns its housekeeping task.
    pub fn start(deps: ServiceDeps) -> Arc<ShareService> {
        let states = ShareCoordinators::start(deps.clone());
        let ServiceDeps { node, env, disk, peers, runtime } = deps;
        let clock = SteadyClock::new(env.clock.clone());
        let shares = Arc::new(ShareService {
            states,
            peers,
            disk,
            partitions: Mutex::default(),
            idle_retries: Mutex::default(),
            discarded: AtomicU64::new(0),
            dead_letters: AtomicU64::new(0),
            sessions: Mutex::new(Sessions::new(MAX_SESSIONS)),
            watched: Mutex::default(),
            stop: watch::channel(false).0,
            node,
            env,
            clock,
            runtime: runtime.clone(),
        });
        headrace_env::spawn_on(&runtime, housekeeping::run(Arc::clone(&shares)));
        shares
    }

    /// Stops the coordinators and the housekeeping task.
    pub fn shutdown(&self) {
        self.states.shutdown();
        self.stop.send_replace(true);
    }

    /// Returns how many records were rejected or reached their delivery limit on this node.
    pub fn discarded_records(&self) -> u64 {
        self.discarded.load(Ordering::Relaxed)
    }

    /// Returns how many dead letters this node has written.
    pub fn dead_letters_written(&self) -> u64 {
        self.dead_letters.load(Ordering::Relaxed)
    }

    pub fn sessions(&self) -> MutexGuard<'_, Sessions> {
        lock(&self.sessions)
    }

    /// Returns the time for acquisition locks. It never jumps, and may differ from Unix time.
    pub fn now_ms(&self) -> i64 {
        self.clock.now_ms()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
