//! Tracks a leader's in-sync replicas (ISR).
//!
//! As in Apache Kafka, a follower is in sync if, within the lag time, it reached the log end
//! recorded at its previous check. Unlike in Kafka, safety rests on the Raft majority. The ISR is
//! used only for `min.insync.replicas`, for reporting and for choosing transfer targets.
//!
//! During a grace period after an election, all voters are potentially in sync, so writes wait
//! instead of being rejected. Acknowledgments still require actual replication.

use std::collections::BTreeMap;

use headrace_raft::{PeerId, PeerStatus};

use crate::image::NodeId;

/// Returns a Raft peer's node.
pub(crate) fn node_of(peer: PeerId) -> NodeId {
    NodeId::try_from(peer.saturating_sub(1)).unwrap_or(-1)
}

/// Returns a node's Raft peer ID.
pub(crate) fn peer_of(node: NodeId) -> PeerId {
    u64::try_from(node).expect("node ids are not negative") + 1
}

#[derive(Clone, Copy, Debug, Default)]
struct Follower {
    last_contact_ms: Option<i64>,
    /// The leader's last index at some time, and that time.
    mark: Option<(u64, i64)>,
    caught_up_ms: Option<i64>,
    /// Start of the current uninterrupted in-sync period.
    in_sync_since_ms: Option<i64>,
    /// Leadership transfers to it in that period. All have failed, or this tracker would be gone.
    transfers: u32,
    next_transfer_ms: Option<i64>,
}

/// A leader's view of its followers over time.
#[derive(Debug)]
pub(crate) struct IsrTracker {
    local_id: PeerId,
    lag_ms: i64,
    silence_ms: i64,
    followers: BTreeMap<PeerId, Follower>,
    current: Vec<NodeId>,
    /// End of the grace period after the election.
    grace_until_ms: i64,
    /// The ISR size, including potential members during the grace period.
    potential_size: usize,
}

impl IsrTracker {
    /// Creates the tracker for a newly elected leader, which is initially the only ISR member.
    pub fn new(
        local_id: PeerId,
        voters: usize,
        lag_ms: i64,
        silence_ms: i64,
        now_ms: i64,
    ) -> IsrTracker {
        IsrTracker {
            local_id,
            lag_ms,
            silence_ms,
            followers: BTreeMap::new(),
            current: vec![node_of(local_id)],
            grace_until_ms: now_ms + silence_ms,
            potential_size: voters.max(1),
        }
    }

    /// Records a message from `peer`.
    pub fn record_contact(&mut self, peer: PeerId, now_ms: i64) {
        self.followers.entry(peer).or_default().last_contact_ms = Some(now_ms);
    }

    /// Records that `peer` had the whole log, up to `last_index`, when it was last heard from.
    pub fn record_caught_up(&mut self, peer: PeerId, last_index: u64, at_ms: i64) {
        let follower = self.followers.entry(peer).or_default();
        follower.mark = Some((last_index, at_ms));
        (follower.last_contact_ms, follower.caught_up_ms) = (Some(at_ms), Some(at_ms));
    }

    /// Recomputes the ISR. Returns whether its members or its potential size changed.
    pub fn update(
        &mut self,
        peers: impl Iterator<Item = PeerStatus>,
        last_index: u64,
        now_ms: i64,
    ) -> bool {
        let peers: Vec<PeerStatus> = peers.filter(|p| p.peer != self.local_id).collect();
        // Drop removed members, because they rejoin with an empty log.
        self.followers.retain(|&peer, _| peers.iter().any(|status| status.peer == peer));
        let mut current = vec![node_of(self.local_id)];
        let mut possible = 1;
        for status in peers {
            let follower = self.followers.entry(status.peer).or_default();
            let (mark_index, mark_ms) = *follower.mark.get_or_insert((last_index, now_ms));
            if status.matched >= mark_index && status.matched > 0 {
                follower.caught_up_ms = Some(mark_ms);
                follower.mark = Some((last_index, now_ms));
                if status.matched >= last_index {
                    follower.caught_up_ms = Some(now_ms);
                }
            }
            let within = |time_ms: Option<i64>, limit| {
                time_ms.is_some_and(|time_ms| now_ms - time_ms <= limit)
            };
            let caught_up = within(follower.last_contact_ms, self.silence_ms)
                && within(follower.caught_up_ms, self.lag_ms);
            if caught_up && status.voter {
                follower.in_sync_since_ms.get_or_insert(now_ms);
                current.push(node_of(status.peer));
                possible += 1;
            } else {
                possible += usize::from(status.voter && now_ms < self.grace_until_ms);
                follower.in_sync_since_ms = None;
                (follower.transfers, follower.next_transfer_ms) = (0, None);
            }
        }
        current.sort_unstable();
        let changed = current != self.current || possible != self.potential_size;
        (self.current, self.potential_size) = (current, possible);
        changed
    }

    /// Returns the sorted ISR, including the leader.
    pub fn nodes(&self) -> &[NodeId] {
        &self.current
    }

    /// Returns the ISR size, including potential members during the grace period.
    pub fn potential_size(&self) -> usize {
        self.potential_size
    }

    /// Returns whether all `voters` other than the leader responded within `limit_ms`.
    pub fn all_responded(&self, voters: &[PeerId], limit_ms: i64, now_ms: i64) -> bool {
        voters.iter().filter(|&&peer| peer != self.local_id).all(|peer| {
            let time_ms = self.followers.get(peer).and_then(|f| f.last_contact_ms);
            time_ms.is_some_and(|time_ms| now_ms - time_ms <= limit_ms)
        })
    }

    /// Returns when `peer` last responded and when it was last caught up.
    pub fn times_ms(&self, peer: PeerId) -> (Option<i64>, Option<i64>) {
        let follower = self.followers.get(&peer).copied().unwrap_or_default();
        (follower.last_contact_ms, follower.caught_up_ms)
    }

    /// Postpones further transfers to `node`. A follower can be in sync and yet unable to campaign,
    /// and each attempt blocks writes for an election timeout.
    pub fn record_transfer(&mut self, node: NodeId, now_ms: i64) {
        let Some(follower) = self.followers.get_mut(&peer_of(node)) else { return };
        let backoff_ms = self.silence_ms * (4 << follower.transfers.min(3));
        follower.next_transfer_ms = Some(now_ms + backoff_ms);
        follower.transfers += 1;
    }

    /// Returns whether `node` is in sync and has not recently failed to take over.
    pub fn may_take_over(&self, node: NodeId, now_ms: i64) -> bool {
        let next_ms = self.followers.get(&peer_of(node)).and_then(|f| f.next_transfer_ms);
        self.current.contains(&node) && next_ms.is_none_or(|next_ms| now_ms >= next_ms)
    }

    /// Returns how long `node` has been continuously in sync.
    pub fn in_sync_for_ms(&self, node: NodeId, now_ms: i64) -> Option<i64> {
        let follower = self.followers.get(&peer_of(node))?;
        Some(now_ms - follower.in_sync_since_ms?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(peer: PeerId, matched: u64) -> PeerStatus {
        PeerStatus {
            peer,
            matched,
            cached: matched,
            replicating: true,
            voter: true,
            recovering: false,
        }
    }

    #[test]
    fn follower_joins_isr_when_caught_up_and_leaves_when_silent_or_lagging() {
        let mut in_sync = IsrTracker::new(1, 2, 1000, 300, 0);
        let update = |s: &mut IsrTracker, matched, last, now| {
            s.update([peer(1, last), peer(2, matched)].into_iter(), last, now);
            s.nodes().to_vec()
        };
        assert_eq!(update(&mut in_sync, 0, 5, 0), [0], "no response yet");
        in_sync.record_contact(2, 10);
        assert_eq!(update(&mut in_sync, 5, 5, 10), [0, 1]);
        assert_eq!(update(&mut in_sync, 5, 9, 300), [0, 1], "lagging only briefly");
        assert_eq!(update(&mut in_sync, 5, 9, 400), [0], "silent");
        in_sync.record_contact(2, 1100);
        assert_eq!(update(&mut in_sync, 6, 90, 1100), [0], "responding, but lagging for too long");
        assert_eq!(update(&mut in_sync, 89, 90, 1150), [0, 1], "reached the mark");
        assert_eq!(in_sync.in_sync_for_ms(1, 1250), Some(100));
    }

    #[test]
    fn followers_are_potentially_in_sync_during_the_grace_period() {
        let mut in_sync = IsrTracker::new(1, 3, 1000, 300, 0);
        assert_eq!(in_sync.potential_size(), 3);
        let mut update = |responded: Option<PeerId>, now| {
            responded.iter().for_each(|&peer| in_sync.record_contact(peer, now));
            let changed = in_sync.update([peer(1, 5), peer(2, 5), peer(3, 0)].into_iter(), 5, now);
            (in_sync.nodes().len(), in_sync.potential_size(), changed)
        };
        assert_eq!(update(None, 10), (1, 3, false));
        assert_eq!(update(Some(2), 20), (2, 3, true));
        assert_eq!(update(Some(2), 299), (2, 3, false));
        assert_eq!(update(Some(2), 300), (2, 2, true), "the third replica did not respond");
        assert_eq!(update(None, 700), (1, 1, true), "the grace period does not restart");
    }

    #[test]
    fn readded_follower_starts_with_no_progress() {
        let mut in_sync = IsrTracker::new(1, 3, 1000, 300, 0);
        in_sync.record_contact(3, 10);
        in_sync.update([peer(2, 5), peer(3, 5)].into_iter(), 5, 10);
        assert_eq!(in_sync.times_ms(3), (Some(10), Some(10)));
        in_sync.update([peer(2, 5)].into_iter(), 5, 20);
        in_sync.record_contact(3, 30);
        in_sync.update([peer(2, 5), peer(3, 0)].into_iter(), 5, 30);
        assert_eq!(in_sync.times_ms(3), (Some(30), None), "its log is empty");
    }

    #[test]
    fn only_recent_responses_count() {
        let mut in_sync = IsrTracker::new(1, 2, 1000, 300, 0);
        assert!(in_sync.all_responded(&[1], 50, 0), "alone");
        assert!(!in_sync.all_responded(&[1, 3], 50, 0));
        in_sync.record_contact(3, 0);
        assert!(in_sync.all_responded(&[1, 3], 50, 50));
        assert!(!in_sync.all_responded(&[1, 3], 50, 51));
    }

    #[test]
    fn learners_are_not_in_the_isr() {
        let mut in_sync = IsrTracker::new(1, 2, 1000, 300, 0);
        in_sync.record_contact(2, 0);
        let learner = PeerStatus { voter: false, ..peer(2, 9) };
        in_sync.update([peer(1, 9), learner].into_iter(), 9, 0);
        assert_eq!(in_sync.nodes(), [0]);
    }
}
