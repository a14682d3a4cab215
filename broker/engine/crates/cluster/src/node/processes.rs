//! Admits one process for each node ID. A copy of a data directory has the original's identity,
//! and two processes that vote under one ID can elect two leaders.

use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};

use headrace_rpc::hello::Hello;

use crate::image::{HostPort, NodeId};

/// A process that has been silent for this long has missed three heartbeats.
const SILENCE_MS: i64 = 1_000;

/// What this node knows about the node ID that a caller claims.
pub(crate) struct Claim<'a> {
    pub id: NodeId,
    pub caller: &'a Hello,
    pub registered: Option<HostPort>,
    /// The time since any process with this ID was last heard, or since startup.
    pub silence_ms: i64,
    /// The silence after which a node is down.
    pub timeout_ms: i64,
}

#[derive(Clone)]
struct Process {
    incarnation: u64,
    address: HostPort,
}

#[derive(Default)]
pub(crate) struct Processes(RwLock<BTreeMap<NodeId, Process>>);

impl Processes {
    /// Returns the address of the process that has the claimed ID, or may still turn out to.
    pub fn rival(&self, claim: &Claim<'_>) -> Option<HostPort> {
        let current = self.0.read().unwrap_or_else(PoisonError::into_inner).get(&claim.id).cloned();
        rival(current.as_ref(), claim)
    }

    /// Makes the caller the node's process, unless there is a [`Processes::rival`].
    pub fn admit(&self, claim: &Claim<'_>) -> Result<(), HostPort> {
        let mut processes = self.0.write().unwrap_or_else(PoisonError::into_inner);
        rival(processes.get(&claim.id), claim).map_or(Ok(()), Err)?;
        let Hello { incarnation, rpc, .. } = claim.caller;
        processes.insert(claim.id, Process { incarnation: *incarnation, address: rpc.clone() });
        Ok(())
    }

    /// Whether another process has taken the place of one that was admitted.
    pub fn is_replaced(&self, caller: &Hello) -> bool {
        let processes = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let current = caller.node_id.and_then(|id| processes.get(&id));
        current.is_some_and(|process| process.incarnation != caller.incarnation)
    }

    /// Forgets a process whose port refuses connections, so that a restart need not wait.
    pub fn record_refused(&self, id: NodeId, address: Option<&HostPort>) {
        let mut processes = self.0.write().unwrap_or_else(PoisonError::into_inner);
        processes.retain(|&node, process| node != id || Some(&process.address) != address);
    }
}

/// The process at the registered address has precedence, because the other one is the copy.
fn rival(current: Option<&Process>, claim: &Claim<'_>) -> Option<HostPort> {
    let Claim { caller, registered, silence_ms, timeout_ms, .. } = claim;
    if current.is_some_and(|process| process.incarnation == caller.incarnation) {
        return None;
    }
    let address = current.map(|process| &process.address);
    match registered.as_ref().filter(|registered| **registered != caller.rpc) {
        Some(registered) => {
            (silence_ms < timeout_ms).then(|| address.unwrap_or(registered).clone())
        }
        None => {
            address.filter(|address| **address == caller.rpc && *silence_ms < SILENCE_MS).cloned()
        }
    }
}
