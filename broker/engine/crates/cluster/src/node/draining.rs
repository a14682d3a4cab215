//! The nodes that are giving up their leaderships.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Mutex;

use crate::image::NodeId;

#[derive(Default)]
pub(crate) struct Draining {
    local: AtomicBool,
    unregistered: AtomicBool,
    peers: Mutex<BTreeSet<NodeId>>,
}

impl Draining {
    pub fn start_local(&self) {
        self.local.store(true, Ordering::Release);
    }

    /// Sets whether this node's registration with the controller is overdue.
    pub fn set_unregistered(&self, is_overdue: bool) {
        self.unregistered.store(is_overdue, Ordering::Release);
    }

    pub fn is_local(&self) -> bool {
        self.local.load(Ordering::Acquire) || self.unregistered.load(Ordering::Acquire)
    }

    /// Records whether a peer reports that it is draining. Returns whether that is a change.
    pub fn set_peer(&self, node: NodeId, draining: bool) -> bool {
        let mut peers = self.peers.lock().unwrap_or_else(|e| e.into_inner());
        if draining {
            peers.insert(node)
        } else {
            peers.remove(&node)
        }
    }

    pub fn peers(&self) -> BTreeSet<NodeId> {
        self.peers.lock().unwrap_or_else(|e| e.into_inner()).clone()
    }
}
