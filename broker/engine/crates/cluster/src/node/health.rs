//! Why this node or a peer has failed or is degraded.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwapOption;

use crate::controller::healing::NodeHealing;
use crate::error::StartError;
use crate::image::NodeId;

#[derive(Default)]
pub(crate) struct Health {
    failure: ArcSwapOption<StartError>,
    /// The error that stopped a shard's store, if any.
    restart_reason: ArcSwapOption<String>,
    /// The health message while the disk is nearly full.
    disk_full: ArcSwapOption<String>,
    /// Peers that report being degraded, with the reason.
    degraded_peers: Mutex<BTreeMap<NodeId, String>>,
    /// Known only on the controller leader.
    healing: Mutex<Vec<NodeHealing>>,
}

impl Health {
    /// Records a permanent failure. Repeats are not logged.
    pub fn fail(&self, error: StartError) {
        let text = error.to_string();
        let previous = self.failure.swap(Some(Arc::new(error)));
        if previous.is_none_or(|previous| previous.to_string() != text) {
            tracing::error!("{text}");
        }
    }

    pub fn failure(&self) -> Option<Arc<StartError>> {
        self.failure.load_full()
    }

    pub fn require_restart(&self, reason: String) {
        self.restart_reason.store(Some(Arc::new(reason)));
    }

    pub fn set_disk_full(&self, message: Option<String>) {
        self.disk_full.store(message.map(Arc::new));
    }

    pub fn is_disk_full(&self) -> bool {
        self.disk_full.load().is_some()
    }

    /// Returns the failure that requires a restart, if any.
    pub fn fatal_error(&self) -> Option<String> {
        if let Some(failure) = self.failure() {
            return Some(failure.to_string());
        }
        self.restart_reason.load().as_deref().cloned()
    }

    /// Returns the reason this node is degraded, if it is.
    pub fn degraded_reason(&self) -> Option<String> {
        self.fatal_error().or_else(|| self.disk_full.load().as_deref().cloned())
    }

    pub fn healing(&self) -> Vec<NodeHealing> {
        self.healing.lock().unwrap_or_else(|e| e.into_inner()).clone()
    }

    /// Replaces the status of the nodes that are down, and logs each change of state.
    pub fn set_healing(&self, status: Vec<NodeHealing>) {
        let mut current = self.healing.lock().unwrap_or_else(|e| e.into_inner());
        for node in &status {
            if !current.iter().any(|old| (old.node_id, old.state) == (node.node_id, node.state)) {
                tracing::info!(node = node.node_id, "node is down: {}", node.message);
            }
        }
        *current = status;
    }

    pub fn peer_degraded_reason(&self, node: NodeId) -> Option<String> {
        self.degraded_peers.lock().unwrap_or_else(|e| e.into_inner()).get(&node).cloned()
    }

    pub fn set_peer_degraded(&self, node: NodeId, reason: Option<String>) {
        let mut peers = self.degraded_peers.lock().unwrap_or_else(|e| e.into_inner());
        match reason {
            Some(reason) => peers.insert(node, reason),
            None => peers.remove(&node),
        };
    }
}
