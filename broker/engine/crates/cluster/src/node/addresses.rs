//! The addresses that peers announced when they connected, which override the registered ones.

use std::collections::BTreeMap;
use std::sync::RwLock;

use crate::image::{HostPort, NodeId};

#[derive(Default)]
pub(crate) struct Addresses(RwLock<BTreeMap<NodeId, HostPort>>);

impl Addresses {
    pub fn get(&self, node: NodeId) -> Option<HostPort> {
        self.0.read().unwrap_or_else(|e| e.into_inner()).get(&node).cloned()
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        self.0.read().unwrap_or_else(|e| e.into_inner()).keys().copied().collect()
    }

    pub fn record(&self, node: NodeId, address: HostPort) {
        self.0.write().unwrap_or_else(|e| e.into_inner()).insert(node, address);
    }

    pub fn forget(&self, node: NodeId) {
        self.0.write().unwrap_or_else(|e| e.into_inner()).remove(&node);
    }
}
