//! Replication throttling for lagging replicas (KIP-73).
//!
//! The leader enforces both the leader and the follower rate. In-sync replicas are never throttled.
//! No replica is throttled while the ISR is below a majority, because clients are then waiting for
//! it. Replicas added by a reassignment have a separate limit, which leaves bandwidth for clients.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use headrace_raft::{Body, ConfState, Payload, PeerId, RaftGroup, RaftMessage};

use crate::image::{NodeId, ReplicaGroupId};
use crate::partition::in_sync::node_of;

/// Throttle rates in bytes per second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rates {
    /// Partitions that this node leads.
    pub partitions: BTreeMap<ReplicaGroupId, Throttled>,
    /// This node's leader rate, or `None` if unlimited.
    pub leader_rate: Option<u64>,
    /// This node's share of each follower's rate.
    pub follower_rates: BTreeMap<NodeId, u64>,
    /// The total rate to replicas added by reassignments.
    pub reassignment_rate: Option<u64>,
}

/// A partition's throttled replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Throttled {
    /// Whether the leader rate applies.
    pub leader: bool,
    /// The replicas to which the follower rate applies.
    pub followers: BTreeSet<NodeId>,
}

/// The replication throttle, shared by all shards of a node.
#[derive(Debug, Default)]
pub struct Throttle {
    is_on: AtomicBool,
    limits_reassignments: AtomicBool,
    budgets: Mutex<Budgets>,
    sent_bytes: AtomicU64,
}

#[derive(Debug, Default)]
struct Budgets {
    partitions: BTreeMap<ReplicaGroupId, Throttled>,
    sent: Option<TokenBucket>,
    received: BTreeMap<NodeId, TokenBucket>,
    moved: Option<TokenBucket>,
}

/// A token bucket that holds at most one second of traffic. A large message can overdraw it.
#[derive(Clone, Copy, Debug, Default)]
struct TokenBucket {
    rate: u64,
    /// In thousandths of a byte, so that frequent refills do not round down to zero.
    balance: i128,
    since_ms: i64,
}

impl TokenBucket {
    fn with_rate(self, rate: u64) -> TokenBucket {
        TokenBucket { rate, balance: self.balance.min(i128::from(rate) * 1_000), ..self }
    }

    fn refill_and_check(&mut self, now_ms: i64) -> bool {
        let elapsed_ms = i128::from(now_ms.saturating_sub(self.since_ms).max(0));
        let rate = i128::from(self.rate);
        self.balance = (self.balance + rate * elapsed_ms.min(1_000_000)).min(rate * 1_000);
        self.since_ms = now_ms;
        self.balance > 0
    }

    fn spend(&mut self, bytes: u64) {
        self.balance -= i128::from(bytes) * 1_000;
    }
}

impl Budgets {
    /// Returns the buckets that apply to traffic to `follower`.
    fn applicable(
        &mut self,
        group: ReplicaGroupId,
        follower: NodeId,
        is_learner: bool,
    ) -> impl Iterator<Item = &mut TokenBucket> {
        let moved = self.moved.as_mut().filter(|_| is_learner);
        let throttled = self.partitions.get(&group);
        let sent = self.sent.as_mut().filter(|_| throttled.is_some_and(|t| t.leader));
        let received = self.received.get_mut(&follower);
        let received =
            received.filter(|_| throttled.is_some_and(|t| t.followers.contains(&follower)));
        sent.into_iter().chain(received).chain(moved)
    }
}

impl Throttle {
    /// Updates the rates and keeps the current balances.
    pub fn set(&self, rates: Rates) {
        let mut budgets = self.budgets.lock().unwrap_or_else(|e| e.into_inner());
        let previous = std::mem::take(&mut *budgets);
        let received = rates.follower_rates.into_iter().map(|(node, rate)| {
            (node, previous.received.get(&node).copied().unwrap_or_default().with_rate(rate))
        });
        *budgets = Budgets {
            partitions: rates.partitions,
            sent: rates.leader_rate.map(|rate| previous.sent.unwrap_or_default().with_rate(rate)),
            received: received.collect(),
            moved: rates
                .reassignment_rate
                .map(|rate| previous.moved.unwrap_or_default().with_rate(rate)),
        };
        self.limits_reassignments.store(budgets.moved.is_some(), Ordering::Relaxed);
        let is_on = budgets.sent.is_some() || !budgets.received.is_empty();
        self.is_on.store(is_on && !budgets.partitions.is_empty(), Ordering::Relaxed);
    }

    /// Returns the total throttled bytes sent.
    pub fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    /// Returns whether more data may be sent to a lagging follower, or `None` if it is unthrottled.
    fn allows(
        &self,
        group: ReplicaGroupId,
        follower: NodeId,
        is_learner: bool,
        now_ms: i64,
    ) -> Option<bool> {
        let mut budgets = self.budgets.lock().unwrap_or_else(|e| e.into_inner());
        // Refill every bucket; do not short-circuit.
        let allowed = budgets
            .applicable(group, follower, is_learner)
            .map(|budget| budget.refill_and_check(now_ms));
        allowed.reduce(|a, b| a & b)
    }

    fn spend(&self, group: ReplicaGroupId, follower: NodeId, is_learner: bool, bytes: u64) {
        let mut budgets = self.budgets.lock().unwrap_or_else(|e| e.into_inner());
        let mut applicable = budgets.applicable(group, follower, is_learner).peekable();
        if applicable.peek().is_some() {
            self.sent_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        applicable.for_each(|budget| budget.spend(bytes));
    }
}

/// A replica's throttling state.
#[derive(Debug)]
pub(super) struct ReplicaThrottle {
    throttle: Arc<Throttle>,
    /// The throttled followers, each with whether it is a learner.
    throttled_peers: BTreeMap<PeerId, bool>,
}

impl ReplicaThrottle {
    pub fn new(throttle: Arc<Throttle>) -> ReplicaThrottle {
        ReplicaThrottle { throttle, throttled_peers: BTreeMap::new() }
    }

    /// Whether a follower may be waiting for the throttle.
    pub fn is_active(&self) -> bool {
        !self.throttled_peers.is_empty()
    }

    pub fn allows(&self, group: ReplicaGroupId, peer: PeerId, now_ms: i64) -> bool {
        let allows = |&is_learner| self.throttle.allows(group, node_of(peer), is_learner, now_ms);
        self.throttled_peers.get(&peer).and_then(allows).unwrap_or(true)
    }

    /// Charges an outgoing message to the throttle.
    pub fn charge(&self, group: ReplicaGroupId, peer: PeerId, message: &RaftMessage) {
        let Some(&is_learner) = self.throttled_peers.get(&peer) else { return };
        let Body::Append { entries, .. } = &message.body else { return };
        let bytes = entries.iter().map(|entry| match &entry.payload {
            Payload::Batch(batch) => batch.len() as u64,
            _ => 0,
        });
        self.throttle.spend(group, node_of(peer), is_learner, bytes.sum());
    }

    /// Determines the followers to which the throttle applies.
    pub fn update(&mut self, raft: &RaftGroup, in_sync: &[NodeId]) {
        self.throttled_peers.clear();
        let (throttle, ConfState { voters, learners }) = (&self.throttle, raft.members());
        let is_on = throttle.is_on.load(Ordering::Relaxed)
            || (!learners.is_empty() && throttle.limits_reassignments.load(Ordering::Relaxed));
        // Only a leader has an ISR.
        if is_on && in_sync.len() > voters.len() / 2 {
            let lagging = raft.peers().filter(|p| !in_sync.contains(&node_of(p.peer)));
            self.throttled_peers.extend(lagging.map(|p| (p.peer, learners.contains(&p.peer))));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rates(leader_rate: Option<u64>, received: &[(NodeId, u64)]) -> Rates {
        let throttled = Throttled { leader: true, followers: [2].into() };
        let partitions = [(7, throttled)].into();
        Rates {
            partitions,
            leader_rate,
            follower_rates: received.iter().copied().collect(),
            reassignment_rate: None,
        }
    }

    #[test]
    fn burst_is_limited_to_one_second() {
        let throttle = Throttle::default();
        throttle.set(rates(Some(1_000), &[]));
        assert_eq!(throttle.allows(7, 1, false, 0), Some(false), "the bucket starts empty");
        assert_eq!(throttle.allows(7, 1, false, 60_000), Some(true));
        throttle.spend(7, 1, false, 3_000);
        // The bucket held one second of traffic, so it is overdrawn by two.
        assert_eq!(throttle.allows(7, 1, false, 62_000), Some(false));
        assert_eq!(throttle.allows(7, 1, false, 62_001), Some(true));
        assert_eq!((throttle.allows(8, 1, false, 62_001), throttle.sent_bytes()), (None, 3_000));
    }

    #[test]
    fn leader_and_follower_rates_both_apply() {
        let throttle = Throttle::default();
        throttle.set(rates(Some(1_000), &[(2, 10)]));
        assert_eq!([1, 2].map(|node| throttle.allows(7, node, false, 1_000)), [Some(true); 2]);
        throttle.spend(7, 2, false, 20);
        assert_eq!(
            throttle.allows(7, 2, false, 1_000),
            Some(false),
            "the follower rate is used up"
        );
        assert_eq!(throttle.allows(7, 1, false, 1_000), Some(true));
        throttle.set(rates(None, &[(2, 10)]));
        assert_eq!(throttle.allows(7, 2, false, 1_000), Some(false), "still overdrawn");
        assert_eq!(throttle.allows(7, 1, false, 1_000), None);
        throttle.set(Rates::default());
        assert_eq!(throttle.allows(7, 2, false, 1_000), None);
    }

    #[test]
    fn learners_share_the_reassignment_rate() {
        let throttle = Throttle::default();
        throttle.set(Rates { reassignment_rate: Some(1_000), ..Rates::default() });
        assert_eq!(throttle.allows(7, 1, false, 1_000), None, "existing replicas are exempt");
        assert_eq!(throttle.allows(7, 1, true, 1_000), Some(true));
        throttle.spend(7, 1, true, 5_000);
        assert_eq!(throttle.allows(8, 2, true, 2_000), Some(false), "shared across partitions");
        assert_eq!(throttle.allows(8, 2, true, 5_001), Some(true));
    }
}
