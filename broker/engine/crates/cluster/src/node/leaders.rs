//! The leader table, fed by local replicas and by gossip.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Mutex, RwLock};

use tokio::sync::broadcast;

use crate::image::{NodeId, ReplicaGroupId};
use crate::partition::{LeaderInfo, LeadershipEvent};

/// Events buffered per subscriber before it receives `Lagged`.
const EVENT_CAPACITY: usize = 4096;
/// How long an entry outlives its leader's claim, so that a transfer shows no leaderless moment.
const UNCLAIMED_GRACE_MS: i64 = 500;
/// Calls of [`Leaders::age_former`] for which a new leader inherits its predecessor's ISR.
const INHERITED_POLLS: u32 = 7;

#[derive(Debug)]
pub(crate) struct Leaders {
    by_group: RwLock<HashMap<ReplicaGroupId, LeaderInfo>>,
    /// This node's claims. Gossip is built only from these: it names no leader but its sender, and
    /// `by_group` may already hold a successor.
    serving: Mutex<BTreeMap<ReplicaGroupId, LeaderInfo>>,
    /// Groups of this node whose leadership changed since the last gossip.
    changed: Mutex<BTreeSet<ReplicaGroupId>>,
    /// Groups that this node stopped leading and that have no known successor.
    orphans: Mutex<BTreeMap<ReplicaGroupId, Orphan>>,
    unclaimed: Mutex<BTreeMap<NodeId, Unclaimed>>,
    /// The entries that were last removed or replaced by a later epoch. Locked after `by_group`.
    former: Mutex<HashMap<ReplicaGroupId, Former>>,
    events: broadcast::Sender<LeadershipEvent>,
}

#[derive(Debug, Default)]
struct Former {
    epoch: i32,
    in_sync: Vec<NodeId>,
    /// Counts while the group has a leader.
    polls: u32,
}

/// Entries that name a node as leader but were missing from its complete list.
#[derive(Debug)]
struct Unclaimed {
    since_ms: i64,
    entries: Vec<(ReplicaGroupId, LeaderInfo)>,
}

#[derive(Clone, Copy, Debug)]
struct Orphan {
    /// The epoch in which this node was leader.
    epoch: i32,
    /// A successor usually appears immediately, so an orphan is announced only on the second poll.
    polls: u32,
}

impl Leaders {
    pub fn new() -> Leaders {
        Leaders {
            by_group: RwLock::default(),
            serving: Mutex::default(),
            changed: Mutex::default(),
            orphans: Mutex::default(),
            unclaimed: Mutex::default(),
            former: Mutex::default(),
            events: broadcast::channel(EVENT_CAPACITY).0,
        }
    }

    pub fn get(&self, group: ReplicaGroupId) -> Option<LeaderInfo> {
        self.by_group.read().unwrap_or_else(|e| e.into_inner()).get(&group).cloned()
    }

    /// Remembers an entry that has left the table.
    fn retire(&self, group: ReplicaGroupId, info: Option<LeaderInfo>) {
        let Some(LeaderInfo { epoch, in_sync, .. }) = info else { return };
        let mut former = self.former.lock().unwrap_or_else(|e| e.into_inner());
        let entry = former.entry(group).or_default();
        (entry.epoch, entry.polls) = (epoch, 0);
        // A leader that did not last may never have counted its followers.
        entry.in_sync.retain(|node| !in_sync.contains(node));
        entry.in_sync.extend(in_sync);
    }

    pub fn former_epoch(&self, group: ReplicaGroupId) -> Option<i32> {
        Some(self.former.lock().unwrap_or_else(|e| e.into_inner()).get(&group)?.epoch)
    }

    /// Returns the ISR before the last election, unless that was more than a moment ago.
    pub fn former_in_sync(&self, group: ReplicaGroupId) -> Vec<NodeId> {
        let former = self.former.lock().unwrap_or_else(|e| e.into_inner());
        former.get(&group).map_or_else(Vec::new, |former| former.in_sync.clone())
    }

    /// Forgets the former leaders of groups that have a settled successor, or no longer exist.
    pub fn age_former(&self, exists: impl Fn(ReplicaGroupId) -> bool) {
        let table = self.by_group.read().unwrap_or_else(|e| e.into_inner());
        self.former.lock().unwrap_or_else(|e| e.into_inner()).retain(|&group, former| {
            former.polls += u32::from(table.contains_key(&group));
            former.polls < INHERITED_POLLS && exists(group)
        });
    }

    pub fn events(&self) -> broadcast::Receiver<LeadershipEvent> {
        self.events.subscribe()
    }

    /// Records a local replica's leadership state. Returns whether to gossip it.
    pub fn update_local(
        &self,
        local_id: NodeId,
        group: ReplicaGroupId,
        info: Option<LeaderInfo>,
        serving: bool,
        epoch: i32,
    ) -> bool {
        let claim = info.clone().filter(|_| serving);
        let mut table = self.serving.lock().unwrap_or_else(|e| e.into_inner());
        match info {
            Some(info) => self.record(group, info),
            None => self.clear_local(local_id, group),
        }
        let before = match claim {
            Some(claim) => table.insert(group, claim),
            None => table.remove(&group),
        };
        drop(table);
        let (before, after) = (before.map(|claim| claim.epoch), serving.then_some(epoch));
        if let Some(epoch) = before.filter(|_| before != after) {
            let _ = self.events.send(LeadershipEvent { group, epoch, is_leader: false });
        }
        if let Some(epoch) = after.filter(|_| before != after) {
            tracing::debug!(
                name: "leader_elected",
                target: "decisions",
                { group, epoch },
                "leading"
            );
            let _ = self.events.send(LeadershipEvent { group, epoch, is_leader: true });
        }
        let mut orphans = self.orphans.lock().unwrap_or_else(|e| e.into_inner());
        match (before, after) {
            (_, Some(_)) => {
                orphans.remove(&group);
            }
            (Some(epoch), None) => {
                orphans.insert(group, Orphan { epoch, polls: 0 });
            }
            (None, None) => {}
        }
        drop(orphans);
        if serving {
            self.changed.lock().unwrap_or_else(|e| e.into_inner()).insert(group);
        }
        serving
    }

    /// Removes the entry if it names this node as leader.
    fn clear_local(&self, local_id: NodeId, group: ReplicaGroupId) {
        let mut table = self.by_group.write().unwrap_or_else(|e| e.into_inner());
        if table.get(&group).is_some_and(|info| info.leader == local_id) {
            self.retire(group, table.remove(&group));
        }
    }

    /// Records a peer's claim. A deposed leader of an older release can claim its successor's
    /// epoch, which must not replace this node's own entry.
    pub fn update(&self, group: ReplicaGroupId, info: LeaderInfo) {
        let serving = self.serving.lock().unwrap_or_else(|e| e.into_inner());
        if serving.get(&group).is_none_or(|own| own.epoch < info.epoch) {
            self.record(group, info);
        }
    }

    /// Records a group's leader, unless a newer epoch is known.
    fn record(&self, group: ReplicaGroupId, info: LeaderInfo) {
        let mut table = self.by_group.write().unwrap_or_else(|e| e.into_inner());
        match table.get_mut(&group) {
            Some(current) if info.epoch < current.epoch => {}
            // A follower's report has no ISR and must not overwrite the leader's.
            Some(current) if info.epoch == current.epoch && info.in_sync.is_empty() => {}
            Some(current) if info.epoch == current.epoch => *current = info,
            Some(current) => self.retire(group, Some(std::mem::replace(current, info))),
            None => {
                table.insert(group, info);
            }
        }
    }

    /// Records that `leader` stepped down in `epoch` without a known successor.
    pub fn withdraw(&self, group: ReplicaGroupId, leader: NodeId, epoch: i32) {
        let mut table = self.by_group.write().unwrap_or_else(|e| e.into_inner());
        if table
            .get(&group)
            .is_some_and(|current| current.leader == leader && current.epoch <= epoch)
        {
            self.retire(group, table.remove(&group));
        }
    }

    /// Removes entries that `leader` no longer claims: after a restart or a failure it cannot
    /// withdraw them. Called for each gossip message, with `claims` if its list is complete.
    pub fn expire_unclaimed(
        &self,
        leader: NodeId,
        claims: Option<&[(ReplicaGroupId, LeaderInfo)]>,
        now_ms: i64,
    ) {
        let mut unclaimed = self.unclaimed.lock().unwrap_or_else(|e| e.into_inner());
        if let Some(pending) = unclaimed.get(&leader) {
            if now_ms - pending.since_ms < UNCLAIMED_GRACE_MS {
                return;
            }
            let mut table = self.by_group.write().unwrap_or_else(|e| e.into_inner());
            for (group, info) in &pending.entries {
                if table.get(group) == Some(info) {
                    self.retire(*group, table.remove(group));
                }
            }
            unclaimed.remove(&leader);
        }
        let Some(claims) = claims else { return };
        let claims: HashMap<_, _> =
            claims.iter().map(|(group, info)| (group, info.epoch)).collect();
        let table = self.by_group.read().unwrap_or_else(|e| e.into_inner());
        let entries: Vec<_> = table
            .iter()
            .filter(|(group, info)| info.leader == leader && claims.get(group) != Some(&info.epoch))
            .map(|(&group, info)| (group, info.clone()))
            .collect();
        if !entries.is_empty() {
            unclaimed.insert(leader, Unclaimed { since_ms: now_ms, entries });
        }
    }

    /// Returns the newly orphaned groups, plus those already announced if `all` is set.
    pub fn take_orphans(&self, all: bool) -> Vec<(ReplicaGroupId, i32)> {
        let mut orphans = self.orphans.lock().unwrap_or_else(|e| e.into_inner());
        if orphans.is_empty() {
            return Vec::new();
        }
        let table = self.by_group.read().unwrap_or_else(|e| e.into_inner());
        orphans.retain(|group, _| !table.contains_key(group));
        orphans.values_mut().for_each(|orphan| orphan.polls = orphan.polls.saturating_add(1));
        let due = orphans.iter().filter(|(_, o)| o.polls == 2 || (all && o.polls > 2));
        due.map(|(&group, orphan)| (group, orphan.epoch)).collect()
    }

    /// Counts the `groups` whose leader is in `nodes`.
    pub fn count_led(
        &self,
        groups: impl Iterator<Item = ReplicaGroupId>,
        nodes: &[NodeId],
    ) -> usize {
        let table = self.by_group.read().unwrap_or_else(|e| e.into_inner());
        let led =
            |group: &ReplicaGroupId| table.get(group).is_some_and(|i| nodes.contains(&i.leader));
        groups.filter(led).count()
    }

    pub fn remove(&self, group: ReplicaGroupId) {
        self.orphans.lock().unwrap_or_else(|e| e.into_inner()).remove(&group);
        self.retire(group, self.by_group.write().unwrap_or_else(|e| e.into_inner()).remove(&group));
        let mut serving = self.serving.lock().unwrap_or_else(|e| e.into_inner());
        if let Some(LeaderInfo { epoch, .. }) = serving.remove(&group) {
            let _ = self.events.send(LeadershipEvent { group, epoch, is_leader: false });
        }
    }

    /// Returns how many groups this node leads.
    pub fn serving_count(&self) -> usize {
        self.serving.lock().unwrap_or_else(|e| e.into_inner()).len()
    }

    /// Returns all groups that this node leads.
    pub fn served(&self) -> Vec<(ReplicaGroupId, LeaderInfo)> {
        let serving = self.serving.lock().unwrap_or_else(|e| e.into_inner());
        serving.iter().map(|(&group, claim)| (group, claim.clone())).collect()
    }

    /// Returns the locally led groups that changed since the last call.
    pub fn take_changed(&self) -> Vec<(ReplicaGroupId, LeaderInfo)> {
        let changed = std::mem::take(&mut *self.changed.lock().unwrap_or_else(|e| e.into_inner()));
        let serving = self.serving.lock().unwrap_or_else(|e| e.into_inner());
        changed
            .into_iter()
            .filter_map(|group| Some((group, serving.get(&group)?.clone())))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(leader: NodeId, epoch: i32, in_sync: &[NodeId]) -> LeaderInfo {
        LeaderInfo { leader, epoch, in_sync: in_sync.to_vec() }
    }

    #[test]
    fn the_epoch_outlasts_its_leader_and_the_isr_outlasts_an_election() {
        let leaders = Leaders::new();
        let age = |polls, exists| (0..polls).for_each(|_| leaders.age_former(|_| exists));
        leaders.update(5, info(1, 3, &[0, 1, 2]));
        leaders.update(5, info(2, 4, &[]));
        leaders.withdraw(5, 2, 4);
        age(100, true);
        assert_eq!((leaders.former_epoch(5), leaders.former_in_sync(5)), (Some(4), vec![0, 1, 2]));
        leaders.update(5, info(0, 6, &[0]));
        age(INHERITED_POLLS, true);
        assert!(leaders.former_in_sync(5).is_empty());
        leaders.remove(5);
        age(1, false);
        assert_eq!(leaders.former_epoch(5), None);
    }

    #[test]
    fn newer_epoch_wins_and_follower_reports_keep_the_isr() {
        let leaders = Leaders::new();
        leaders.update(5, info(1, 3, &[1, 2]));
        leaders.update(5, info(1, 3, &[]));
        assert_eq!(leaders.get(5), Some(info(1, 3, &[1, 2])), "the ISR is retained");
        leaders.update(5, info(0, 2, &[0]));
        assert_eq!(leaders.get(5), Some(info(1, 3, &[1, 2])), "old");
        leaders.update(5, info(2, 4, &[]));
        assert_eq!(leaders.get(5), Some(info(2, 4, &[])));
    }

    #[test]
    fn step_down_without_successor_is_announced() {
        let leaders = Leaders::new();
        for group in [7, 8] {
            leaders.update_local(0, group, Some(info(0, 3, &[0, 1])), true, 3);
            leaders.update_local(0, group, None, false, 4);
        }
        assert!(leaders.take_orphans(true).is_empty(), "a successor may still appear");
        leaders.update(8, info(1, 5, &[1]));
        assert_eq!(leaders.take_orphans(false), [(7, 3)]);
        assert!(leaders.take_orphans(false).is_empty(), "announced once");
        assert_eq!(leaders.take_orphans(true), [(7, 3)], "repeated in full gossip");
        let other = Leaders::new();
        other.update(7, info(0, 3, &[0, 1]));
        other.update(8, info(1, 5, &[1]));
        assert_eq!(other.count_led([7, 8, 9].into_iter(), &[0, 2]), 1);
        other.withdraw(7, 0, 3);
        other.withdraw(8, 0, 3);
        assert_eq!((other.get(7), other.get(8)), (None, Some(info(1, 5, &[1]))));
        other.update(7, info(0, 6, &[0]));
        other.withdraw(7, 0, 3);
        assert_eq!(other.get(7), Some(info(0, 6, &[0])), "a stale withdrawal is ignored");
    }

    #[test]
    fn an_unclaimed_entry_expires_unless_it_is_renewed() {
        let leaders = Leaders::new();
        (1..=3).for_each(|group| leaders.update(group, info(0, 3, &[0])));
        leaders.update(4, info(1, 3, &[1]));
        let led = || (1..=4).filter(|&group| leaders.get(group).is_some()).collect::<Vec<_>>();
        leaders.expire_unclaimed(0, Some(&[(1, info(0, 3, &[0]))]), 0);
        leaders.update(2, info(0, 4, &[0]));
        leaders.expire_unclaimed(0, None, UNCLAIMED_GRACE_MS - 1);
        assert_eq!(led(), [1, 2, 3, 4]);
        leaders.expire_unclaimed(0, None, UNCLAIMED_GRACE_MS);
        assert_eq!(led(), [1, 2, 4]);
    }

    #[test]
    fn a_deposed_leader_never_claims_its_successors_epoch() {
        let leaders = Leaders::new();
        leaders.update_local(3, 5, Some(info(3, 6, &[3])), true, 6);
        leaders.update(5, info(2, 8, &[2]));
        assert_eq!(leaders.get(5), Some(info(2, 8, &[2])));
        assert_eq!(leaders.served(), [(5, info(3, 6, &[3]))]);
        assert_eq!(leaders.take_changed(), leaders.served());
    }

    #[test]
    fn a_false_claim_does_not_displace_the_local_leader() {
        let leaders = Leaders::new();
        leaders.update_local(2, 5, Some(info(2, 8, &[2])), true, 8);
        leaders.update(5, info(3, 8, &[2]));
        leaders.expire_unclaimed(3, Some(&[]), 0);
        leaders.expire_unclaimed(3, None, UNCLAIMED_GRACE_MS);
        assert_eq!(leaders.get(5), Some(info(2, 8, &[2])));
    }

    #[test]
    fn leadership_events_fire_once_per_change() {
        let leaders = Leaders::new();
        let mut events = leaders.events();
        let event = |epoch, is_leader| LeadershipEvent { group: 9, epoch, is_leader };
        assert!(leaders.update_local(0, 9, Some(info(0, 1, &[0])), true, 1));
        leaders.update_local(0, 9, Some(info(0, 1, &[0, 1])), true, 1);
        assert_eq!(leaders.take_changed(), [(9, info(0, 1, &[0, 1]))]);
        assert!(leaders.take_changed().is_empty());
        assert_eq!(leaders.served().len(), 1);
        leaders.update_local(0, 9, None, false, 2);
        assert_eq!(leaders.get(9), None);
        assert_eq!(events.try_recv(), Ok(event(1, true)));
        assert_eq!(events.try_recv(), Ok(event(1, false)));
        assert!(events.try_recv().is_err());
        assert_eq!(leaders.serving_count(), 0);
    }
}
