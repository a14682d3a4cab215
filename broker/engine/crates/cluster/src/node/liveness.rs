//! Peer liveness.
//!
//! A node that cannot reach a majority of controller voters may be the one that is partitioned. It
//! keeps advertising the brokers that were live when it last had a quorum, so that clients can
//! still find them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::RwLock;

use crate::image::NodeId;

/// The shorter liveness timeout that applies after a refused connection, which suggests that the
/// process has exited. It still spans several gossip intervals.
const REFUSED_TIMEOUT_MS: i64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq)]
struct LastContact {
    at_ms: i64,
    refused: bool,
}

/// The time of the last contact with each peer, on the monotonic clock.
#[derive(Debug)]
pub(crate) struct Liveness {
    /// When tracking started.
    since_ms: AtomicI64,
    pub timeout_ms: i64,
    last: RwLock<BTreeMap<NodeId, LastContact>>,
}

impl Liveness {
    /// `timeout_ms` is the silence after which a peer is considered down.
    pub fn new(now_ms: i64, timeout_ms: i64) -> Liveness {
        Liveness { since_ms: now_ms.into(), timeout_ms, last: RwLock::default() }
    }

    /// Restarts the initial grace period once the node has joined its cluster.
    pub fn restart_grace_period(&self, now_ms: i64) {
        self.since_ms.store(now_ms, Ordering::Release);
    }

    pub fn record_contact(&self, node: NodeId, now_ms: i64) {
        let last = LastContact { at_ms: now_ms, refused: false };
        // This runs for every frame, so most calls must not exclude each other.
        if self.last.read().unwrap_or_else(|e| e.into_inner()).get(&node) != Some(&last) {
            self.last.write().unwrap_or_else(|e| e.into_inner()).insert(node, last);
        }
    }

    /// Records a refused connection to `node`.
    pub fn record_refused(&self, node: NodeId) {
        if let Some(last) = self.last.write().unwrap_or_else(|e| e.into_inner()).get_mut(&node) {
            last.refused = true;
        }
    }

    /// Records that another node has the address of `node`. After a refusal, that ends the wait.
    pub fn record_replaced(&self, node: NodeId, now_ms: i64) {
        let mut last = self.last.write().unwrap_or_else(|e| e.into_inner());
        if let Some(last) = last.get_mut(&node).filter(|last| last.refused) {
            last.at_ms = last.at_ms.min(now_ms - REFUSED_TIMEOUT_MS - 1);
        }
    }

    pub fn is_alive(&self, node: NodeId, now_ms: i64) -> bool {
        let last = self.last.read().unwrap_or_else(|e| e.into_inner()).get(&node).copied();
        last.is_some_and(|last| {
            let timeout_ms = if last.refused { REFUSED_TIMEOUT_MS } else { self.timeout_ms };
            now_ms - last.at_ms <= timeout_ms.min(self.timeout_ms)
        })
    }

    /// Returns the time since the last contact, or since tracking started if there was none.
    pub fn silence_ms(&self, node: NodeId, now_ms: i64) -> i64 {
        let last = self.last.read().unwrap_or_else(|e| e.into_inner()).get(&node).copied();
        now_ms - last.map_or(self.since_ms.load(Ordering::Acquire), |last| last.at_ms)
    }

    /// Like [`Self::is_alive`], but presumes that unseen peers are alive during the grace period.
    fn is_presumed_alive(&self, node: NodeId, now_ms: i64) -> bool {
        let seen = self.last.read().unwrap_or_else(|e| e.into_inner()).contains_key(&node);
        let since_ms = self.since_ms.load(Ordering::Acquire);
        self.is_alive(node, now_ms) || (!seen && now_ms - since_ms <= self.timeout_ms)
    }

    /// Returns whether a majority of `voters` is alive, counting this node if it is one.
    pub fn has_quorum(&self, local_id: NodeId, voters: &[NodeId], now_ms: i64) -> bool {
        let alive =
            voters.iter().filter(|&&node| node == local_id || self.is_presumed_alive(node, now_ms));
        alive.count() > voters.len() / 2
    }

    /// Returns whether `node` is alive or, without a quorum, was alive when the quorum was lost.
    pub fn is_advertised(
        &self,
        node: NodeId,
        local_id: NodeId,
        voters: &[NodeId],
        now_ms: i64,
    ) -> bool {
        if self.has_quorum(local_id, voters, now_ms) {
            return self.is_presumed_alive(node, now_ms);
        }
        let last = self.last.read().unwrap_or_else(|e| e.into_inner());
        let since_ms = self.since_ms.load(Ordering::Acquire);
        let last_contact = |node: NodeId| last.get(&node).map_or(since_ms, |last| last.at_ms);
        let mut contact_times: Vec<i64> =
            voters.iter().map(|&v| if v == local_id { now_ms } else { last_contact(v) }).collect();
        contact_times.sort_unstable_by(|a, b| b.cmp(a));
        let majority_ms = contact_times.get(voters.len() / 2).copied().unwrap_or(now_ms);
        majority_ms - last_contact(node) <= self.timeout_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTERS: &[NodeId] = &[0, 1, 2];

    /// Node 0 last heard from nodes 1 and 2 at 10 s, and from node 3 at 2 s.
    fn liveness() -> Liveness {
        let liveness = Liveness::new(0, 3_000);
        liveness.record_contact(3, 2_000);
        liveness.record_contact(1, 10_000);
        liveness.record_contact(2, 9_900);
        liveness
    }

    fn advertised(liveness: &Liveness, now_ms: i64) -> Vec<NodeId> {
        (1..5).filter(|&node| liveness.is_advertised(node, 0, VOTERS, now_ms)).collect()
    }

    #[test]
    fn partitioned_node_advertises_its_last_live_peers() {
        let liveness = liveness();
        assert!(liveness.has_quorum(0, VOTERS, 10_000));
        assert_eq!(advertised(&liveness, 10_000), [1, 2]);
        assert!(!liveness.has_quorum(0, VOTERS, 60_000));
        assert_eq!(advertised(&liveness, 60_000), [1, 2], "node 3 was already down");
        liveness.record_refused(1);
        liveness.record_refused(2);
        assert_eq!(
            advertised(&liveness, 60_000),
            [1, 2],
            "a partition can also refuse connections"
        );
        liveness.record_contact(2, 60_000);
        assert_eq!(advertised(&liveness, 60_000), [2], "liveness applies again with a quorum");
    }

    #[test]
    fn refused_connection_shortens_the_timeout() {
        let liveness = liveness();
        assert!(liveness.is_alive(1, 12_500));
        liveness.record_refused(1);
        assert!(liveness.is_alive(1, 10_900), "gossip may still be in flight");
        assert!(!liveness.is_alive(1, 12_500));
        liveness.record_contact(1, 12_550);
        liveness.record_replaced(1, 12_560);
        assert!(liveness.is_alive(1, 12_560), "the other node may have a wrong address");
        liveness.record_refused(1);
        liveness.record_replaced(1, 12_570);
        assert!(!liveness.is_alive(1, 12_570));
        liveness.record_contact(1, 12_600);
        assert!(liveness.is_alive(1, 15_000));
    }

    #[test]
    fn all_peers_are_advertised_during_the_grace_period() {
        let liveness = Liveness::new(0, 3_000);
        liveness.restart_grace_period(60_000);
        assert_eq!(advertised(&liveness, 60_100), [1, 2, 3, 4]);
        assert!(liveness.has_quorum(0, VOTERS, 60_100) && !liveness.is_alive(1, 60_100));
        liveness.record_contact(1, 64_000);
        assert_eq!(advertised(&liveness, 64_000), [1]);
    }
}
