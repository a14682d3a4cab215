//! Invariant checks that run after every iteration of every node. README.md lists the invariants.
//! In addition, deleted records must stay deleted across leader changes.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use headrace_cluster::shard::Shard;
use headrace_cluster::{NodeId, ReplicaGroupId};
use headrace_raft::Role;
use headrace_wire::batch::BatchHeader;

use crate::node::MACHINE_GROUP;

/// A fault that may have destroyed every copy of a group's newest acknowledged records.
#[derive(Debug)]
struct Exposure {
    /// The records before this offset have survived.
    kept: i64,
    /// The first term whose leader has since reported a possible loss, and the lowest such offset.
    reported: Option<(u64, i64)>,
}

/// The history against which invariants are checked.
#[derive(Debug, Default)]
pub struct Checks {
    /// Replicas compact independently, so compare only the fields that compaction preserves.
    compact: bool,
    leaders: HashMap<(ReplicaGroupId, u64), NodeId>,
    committed: HashMap<(ReplicaGroupId, u64), (u64, u32)>,
    /// The last commit index compared for each replica since it started.
    compared: BTreeMap<(NodeId, ReplicaGroupId), u64>,
    high_watermarks: HashMap<(NodeId, ReplicaGroupId, u64), i64>,
    /// The offset after the last record that was acknowledged, per group.
    acknowledged: BTreeMap<ReplicaGroupId, i64>,
    /// The highest log start offset returned by a deletion, per group.
    deleted: BTreeMap<ReplicaGroupId, i64>,
    /// The retention time, if age is the only reason for deletion.
    retention_ms: Option<i64>,
    /// Creation time of each retained batch, by group and last offset.
    created: BTreeMap<ReplicaGroupId, BTreeMap<i64, i64>>,
    /// The exposed groups, until their next leader serves.
    exposures: BTreeMap<ReplicaGroupId, Exposure>,
    /// The first lost offset of each loss that the group's producer has yet to make up for.
    pub losses: Vec<(ReplicaGroupId, i64)>,
}

impl Checks {
    pub fn new(compact: bool, retention_ms: Option<i64>) -> Checks {
        Checks { compact, retention_ms, ..Checks::default() }
    }

    /// Records a produce acknowledgment.
    pub fn acknowledged(&mut self, group: ReplicaGroupId, last_offset: i64, created_ms: i64) {
        // A state machine's log begins at its newest snapshot.
        if group != MACHINE_GROUP {
            self.created.entry(group).or_default().insert(last_offset, created_ms);
        }
        let end = self.acknowledged.entry(group).or_insert(0);
        *end = (*end).max(last_offset + 1);
    }

    /// The offset after the last acknowledged record of a group.
    pub fn acknowledged_end(&self, group: ReplicaGroupId) -> i64 {
        self.acknowledged.get(&group).copied().unwrap_or(0)
    }

    /// Records a successful deletion up to `offset`.
    pub fn deleted(&mut self, group: ReplicaGroupId, offset: i64) {
        let start = self.deleted.entry(group).or_insert(0);
        *start = (*start).max(offset);
    }

    /// Lets the group's next leader lack the records from `kept` onward, if that is reported.
    pub fn expose(&mut self, group: ReplicaGroupId, kept: i64) {
        let exposure = self.exposures.entry(group).or_insert(Exposure { kept, reported: None });
        exposure.kept = exposure.kept.min(kept);
    }

    /// Records a leader's report that the records from `offset` onward may be lost.
    pub fn reported(&mut self, group: ReplicaGroupId, term: u64, offset: i64) {
        if let Some(Exposure { reported, .. }) = self.exposures.get_mut(&group) {
            let earliest = reported.get_or_insert((term, offset));
            *earliest = (earliest.0.min(term), earliest.1.min(offset));
        }
    }

    /// Checks that a new leader, which serves up to `end`, has lost only exposed records, and that
    /// their loss was reported.
    fn check_survivors(
        &mut self,
        group: ReplicaGroupId,
        end: i64,
        shard: &Shard,
    ) -> Result<(), String> {
        let (acknowledged, exposure) =
            (self.acknowledged_end(group), self.exposures.remove(&group));
        // New batches may already have taken the offsets of the lost ones.
        let new_from = exposure.as_ref().and_then(|e| e.reported).and_then(|(term, _)| {
            shard.with_log(group, |log| log.epoch_end_offset(term as i32 - 1, 0).1)
        });
        let end = new_from.map_or(end, |offset| offset.min(end));
        if end >= acknowledged {
            return Ok(());
        }
        let is_reported = |e: &Exposure| e.reported.is_some_and(|(_, offset)| offset <= end);
        if !exposure.as_ref().is_some_and(|exposure| exposure.kept <= end && is_reported(exposure))
        {
            return Err(format!("records before {acknowledged} were acknowledged: {exposure:?}"));
        }
        self.acknowledged.insert(group, end);
        self.created.entry(group).or_default().split_off(&end);
        self.losses.push((group, end));
        Ok(())
    }

    /// Clears the per-process state of a restarted node.
    pub fn restarted(&mut self, node: NodeId) {
        self.compared.retain(|(n, _), _| *n != node);
        self.high_watermarks.retain(|(n, _, _), _| *n != node);
    }

    /// How many leaders were seen.
    pub fn elections(&self) -> usize {
        self.leaders.len()
    }

    /// How many entries were committed.
    pub fn commits(&self) -> usize {
        self.committed.len()
    }

    /// Checks a node after an iteration.
    pub fn check_node(&mut self, node: NodeId, shard: &Shard, now_ms: i64) -> Result<(), String> {
        for group in shard.groups().collect::<Vec<_>>() {
            let Some(status) = shard.status(group) else { continue };
            if status.role == Role::Leader {
                let leader = *self.leaders.entry((group, status.term)).or_insert(node);
                if leader != node {
                    return Err(format!(
                        "group {group}, term {}: nodes {leader} and {node} both lead",
                        status.term
                    ));
                }
            }
            // Beyond its persisted index, a follower may have entries that await truncation.
            let stored = if status.established { status.last_index } else { status.persisted };
            self.compare_commits(node, group, status.commit.min(stored), shard)?;
            self.check_ages(node, group, shard, now_ms)?;
            if status.established || shard.shared(group).is_some_and(|s| s.offsets().is_leader) {
                self.check_high_watermark(node, group, status.term, shard)?;
            }
        }
        Ok(())
    }

    /// Checks that retention deleted nothing early, according to the true time.
    fn check_ages(
        &mut self,
        node: NodeId,
        group: ReplicaGroupId,
        shard: &Shard,
        now_ms: i64,
    ) -> Result<(), String> {
        let (Some(retention_ms), Some(created)) = (self.retention_ms, self.created.get_mut(&group))
        else {
            return Ok(());
        };
        let start = shard.shared(group).map_or(0, |shared| shared.offsets().log_start);
        while let Some(oldest) = created.first_entry().filter(|oldest| *oldest.key() < start) {
            let (offset, created_ms) = oldest.remove_entry();
            if now_ms - created_ms < retention_ms {
                return Err(format!(
                    "group {group}: log start on node {node} is {start}, but the record at \
                     {offset} is only {} ms old",
                    now_ms - created_ms
                ));
            }
        }
        Ok(())
    }

    fn compare_commits(
        &mut self,
        node: NodeId,
        group: ReplicaGroupId,
        commit: u64,
        shard: &Shard,
    ) -> Result<(), String> {
        let from = self.compared.get(&(node, group)).copied().unwrap_or(0) + 1;
        if commit < from {
            return Ok(());
        }
        let read = shard.with_log(group, |log| {
            let from = from.max(log.first_index());
            if from > commit {
                return Ok(Vec::new());
            }
            log.entries(from, commit + 1, u64::MAX)
        });
        for entry in read.ok_or("a replica without a log")?.map_err(|e| e.to_string())? {
            // Hash all bytes, because the CRC does not cover the offset and epoch.
            let bytes = match self.compact {
                true => stable_fields(&entry.batch)?,
                false => entry.batch,
            };
            let actual = (entry.term, hash(&bytes));
            let expected = *self.committed.entry((group, entry.index)).or_insert(actual);
            if expected != actual {
                return Err(format!(
                    "group {group}, index {}: node {node} committed {actual:?}, expected \
                     {expected:?}",
                    entry.index
                ));
            }
        }
        self.compared.insert((node, group), commit);
        Ok(())
    }

    fn check_high_watermark(
        &mut self,
        node: NodeId,
        group: ReplicaGroupId,
        term: u64,
        shard: &Shard,
    ) -> Result<(), String> {
        let high_watermark = shard.shared(group).map(|shared| shared.offsets().high_watermark);
        let high_watermark = high_watermark.ok_or("the leader has no partition state")?;
        let first_check = !self.high_watermarks.contains_key(&(node, group, term));
        let before = self.high_watermarks.insert((node, group, term), high_watermark).unwrap_or(0);
        if high_watermark < before {
            return Err(format!(
                "group {group}, term {term}: the high watermark went from {before} back to \
                 {high_watermark} on node {node}"
            ));
        }
        let newest = !self.leaders.keys().any(|&(g, t)| g == group && t > term);
        if first_check && newest {
            self.check_survivors(group, high_watermark, shard).map_err(|reason| {
                let serves = format!("node {node} serves up to {high_watermark}");
                format!("group {group}, term {term}: {serves}, but {reason}")
            })?;
        }
        let deleted = self.deleted.get(&group).copied().unwrap_or(0);
        let start = shard.shared(group).map_or(0, |shared| shared.offsets().log_start);
        if newest && start < deleted {
            return Err(format!(
                "group {group}, term {term}: node {node} serves from {start}, but records before \
                 {deleted} were deleted"
            ));
        }
        Ok(())
    }
}

/// Returns the bytes of a batch that compaction never changes.
fn stable_fields(batch: &Bytes) -> Result<Bytes, String> {
    let header = BatchHeader::parse(batch).map_err(|e| e.to_string())?;
    if header.is_control() {
        return Ok(batch.clone());
    }
    // Omit the length, CRC, timestamps and record count.
    let parts = [&batch[..8], &batch[12..16], &batch[21..27], &batch[43..57]];
    Ok(Bytes::from(parts.concat()))
}

/// FNV-1a.
fn hash(data: &[u8]) -> u32 {
    data.iter().fold(0x811c_9dc5, |h, &byte| (h ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}
