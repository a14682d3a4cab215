//! The addresses that peers announced when they connected, which override the registered ones.

use std::collections::BTreeMap;
use std::sync::RwLock;

use crate::image::{HostPort, NodeId};

struct Announced {
    address: HostPort,
    /// The last connection attempt used this address and failed.
    failed: bool,
}

#[derive(Default)]
pub(crate) struct Addresses(RwLock<BTreeMap<NodeId, Announced>>);

impl Addresses {
    /// Returns the announced address, unless it is the registered address's turn.
    pub fn get(&self, node: NodeId) -> Option<HostPort> {
        let addresses = self.0.read().unwrap_or_else(|e| e.into_inner());
        addresses.get(&node).filter(|entry| !entry.failed).map(|entry| entry.address.clone())
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        self.0.read().unwrap_or_else(|e| e.into_inner()).keys().copied().collect()
    }

    pub fn record(&self, node: NodeId, address: HostPort) {
        let entry = Announced { address, failed: false };
        self.0.write().unwrap_or_else(|e| e.into_inner()).insert(node, entry);
    }

    /// Alternates between the announced and the registered address, because either may be stale.
    /// The announced one is never discarded: a peer does not repeat it while its link is up.
    pub fn record_failure(&self, node: NodeId, attempted: Option<&HostPort>) {
        if let Some(entry) = self.0.write().unwrap_or_else(|e| e.into_inner()).get_mut(&node) {
            entry.failed = attempted == Some(&entry.address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announced_address_is_retried_after_any_failure_of_another_address() {
        let [old, new] = [1, 2].map(|port| HostPort { host: "127.0.0.1".into(), port });
        let addresses = Addresses::default();
        addresses.record(1, new.clone());
        for other in [Some(&old), None] {
            addresses.record_failure(1, other);
            assert_eq!(addresses.get(1).as_ref(), Some(&new));
            addresses.record_failure(1, Some(&new));
            assert_eq!(addresses.get(1), None);
        }
    }
}
