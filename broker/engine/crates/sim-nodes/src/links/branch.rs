//! Turns a log that has forked into two partitions of the history. No read record is dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc;

use headrace_cluster::controller::links::{Fork, Takeover};
use headrace_history::{Action, Operation, Outcome, Read, Record};
use headrace_sim_runtime::system::sleep_between;
use headrace_wire::CollectOrdered;

use super::operator::{uses_source, SOURCE};
use crate::clients;
use crate::plan::TABLE;
use crate::world::World;

/// What the failback has saved of one partition.
pub struct Branch {
    partition: String,
    fork: Fork,
    /// The offsets that the primary had compacted before the standby fetched them.
    gaps: BTreeSet<i64>,
    /// By record ID, the offsets that the primary's log has had since the start of the fork.
    witnessed: BTreeMap<u64, i64>,
    /// Offsets and record IDs.
    pub saved: Vec<(i64, u64)>,
    /// The keys for which the failback has made tombstones.
    pub deleted: BTreeSet<String>,
}

fn is_primary(op: &Operation) -> bool {
    uses_source(&op.client)
}

impl Branch {
    pub fn save(world: &mut World, takeover: &Takeover, index: i32) -> Result<Branch, String> {
        let (topic, fork) = (takeover.topic.clone(), takeover.forks[&index].clone());
        if takeover.doubt.is_some() && topic != TABLE {
            return Err(format!("the takeover is in doubt: {takeover:?}"));
        }
        // A standby that reports no doubt must be able to do without those records.
        let witness = world.witnesses.iter().find(|w| w.partition == (topic.as_str(), index));
        let witness = witness.ok_or("the partition has no witness")?;
        let gaps = takeover.doubt.is_some().then(|| witness.compaction_gaps());
        let witnessed = witness.source.records.range(fork.start()..).map(|(at, id)| (*id, *at));
        let mut branch = Branch {
            partition: format!("{topic}-{index}"),
            fork: fork.clone(),
            gaps: gaps.unwrap_or_default(),
            witnessed: witnessed.collect(),
            saved: Vec::new(),
            deleted: BTreeSet::new(),
        };
        let (machine, (sender, done)) =
            (&world.machines[usize::from(SOURCE.start)], mpsc::channel());
        let links = machine.links().ok_or("node 0 has stopped")?;
        let read = machine.spawn(|_| async move {
            let (mut next, mut end) = (0, i64::MAX);
            while next < end {
                if let Ok(page) = links.read_unmirrored((&topic, index), &fork, next).await {
                    (next, end) = (page.next, page.high_watermark);
                    let records = page.records.iter();
                    branch
                        .saved
                        .extend(records.map(|r| (r.offset, clients::consumer::record_id(r))));
                }
                sleep_between(1, 100).await;
            }
            let (mut from, mut next) = (-1, 0);
            while from < next {
                if let Ok(page) = links.read_deletions((&topic, index), next).await {
                    (from, next) = (next, page.next);
                    let keys = page.records.iter().filter_map(|record| record.key.as_ref());
                    branch.deleted.extend(keys.map(|key| String::from_utf8_lossy(key).into()));
                }
                sleep_between(1, 100).await;
            }
            let _ = sender.send(branch);
        });
        world.wait_for_clients(&[("save", read.ok_or("node 0 has stopped")?)])?;
        done.try_recv().map_err(|error| error.to_string())
    }

    fn produced<'h>(&self, history: &'h [Operation]) -> BTreeMap<u64, (&'h Operation, &'h Record)> {
        let produced = history.iter().filter_map(|op| match &op.action {
            Action::Produce(record) if record.partition == self.partition => {
                Some((record.id, (op, record)))
            }
            _ => None,
        });
        produced.collect_map()
    }

    /// Returns the offset and ID of each record that a replica has at the end.
    fn audited(&self, history: &[Operation]) -> BTreeSet<(i64, u64)> {
        let reads = history.iter().filter_map(|op| match &op.action {
            Action::Read(read) if read.is_final && read.partition == self.partition => Some(read),
            _ => None,
        });
        reads.flat_map(|read| read.records.iter().copied()).collect_set()
    }

    /// Returns the offset up to which a replay of the branch replaces each key's records.
    fn replaced(&self, history: &[Operation]) -> BTreeMap<String, i64> {
        let produced = self.produced(history);
        let saved =
            self.saved.iter().filter_map(|(at, id)| Some((produced.get(id)?.1.key.clone()?, *at)));
        saved.chain(self.deleted.iter().map(|key| (key.clone(), i64::MAX))).collect_map()
    }

    /// Checks that a replay deletes exactly the mirrored values that the primary has deleted, and
    /// undoes no mirrored record.
    pub fn check_replay(&self, history: &[Operation]) -> Result<(), String> {
        let (produced, replaced) = (self.produced(history), self.replaced(history));
        let commits = |id| {
            let commits = history.iter().filter(move |op| {
                matches!(op.action, Action::CommitTransaction { transaction: t, .. } if t == id)
            });
            commits.map(|op| op.outcome)
        };
        let is_committed = |id| commits(id).any(|outcome| outcome == Outcome::Ok);
        let may_be_committed = |id| commits(id).any(|outcome| outcome != Outcome::Rejected);
        let keyed = |(offset, id)| {
            let (_, record) = produced.get(&id)?;
            Some((record.key.as_ref()?, (offset, record.tombstone)))
        };
        for (op, record) in produced
            .values()
            .filter(|(op, record)| is_primary(op) && record.transaction.is_none_or(is_committed))
        {
            let replayed = record.key.as_ref().and_then(|key| replaced.get(key));
            if op.outcome == Outcome::Ok && replayed.is_some_and(|at| record.offset > Some(*at)) {
                return Err(format!("a replay of offset {replayed:?} undoes {record:?}"));
            }
        }
        let last = self.audited(history).into_iter().filter_map(keyed).collect_map();
        for (key, (offset, is_tombstone)) in last {
            let is_mirrored_value = offset < self.fork.end && !is_tombstone;
            let (mut may_be_deleted, mut is_deleted) = (false, false);
            // An inferred tombstone is replayed last, so it also deletes the saved values.
            let saved = self.saved.iter().copied().filter_map(keyed);
            let values = saved.filter(|(saved, (_, tombstone))| *saved == key && !tombstone);
            let latest = values.map(|(_, (at, _))| at).fold(offset, i64::max);
            for (op, record) in produced.values().filter(|(_, r)| r.tombstone) {
                if record.key.as_ref() == Some(key)
                    && is_mirrored_value
                    && op.outcome != Outcome::Rejected
                    && record.transaction.is_none_or(may_be_committed)
                {
                    may_be_deleted |= record.offset.is_none_or(|later| later > latest);
                    is_deleted |=
                        record.offset > Some(offset) && record.transaction.is_none_or(is_committed);
                }
            }
            if self.deleted.contains(key) && !may_be_deleted {
                return Err(format!("the failback deletes key {key} at offset {offset}"));
            }
            if is_deleted && replaced.get(key) <= Some(&offset) {
                return Err(format!("the failback resurrects key {key} at offset {offset}"));
            }
        }
        Ok(())
    }

    fn is_beyond_fork(&self, record: &Record, offset: Option<i64>) -> bool {
        let sequence = record.sequence.as_deref().unwrap_or_default();
        let producer_id = sequence.split('/').nth(1).and_then(|id| id.parse().ok());
        let producer_id = producer_id.filter(|_| record.transaction.is_some());
        let aborted = self.fork.aborted.iter().find(|(id, _)| Some(*id) == producer_id);
        offset >= Some(aborted.map_or(self.fork.end, |(_, first)| *first))
    }

    /// Returns the primary's records that the standby never got.
    fn unmirrored(&self, history: &[Operation]) -> BTreeSet<u64> {
        let saved: BTreeMap<u64, i64> = self.saved.iter().map(|(at, id)| (*id, *at)).collect_map();
        let replaced = self.replaced(history);
        let mut produced = self.produced(history);
        produced.retain(|id, (op, record)| {
            let offset = record.offset.or(saved.get(id).copied());
            // It fell into a compaction gap, and the failback has saved what replaces it.
            let is_skipped = |offset| {
                let replaced = record.key.as_ref().and_then(|key| replaced.get(key));
                self.gaps.contains(&offset) && replaced > Some(&offset)
            };
            let is_missing = saved.contains_key(id) || offset.is_some_and(is_skipped);
            is_primary(op) && (is_missing || self.is_beyond_fork(record, offset))
        });
        produced.into_keys().collect_set()
    }

    /// Returns what a record that is not known to be unmirrored contributes to the branch.
    ///
    /// Beyond the fork, it is a reverse copy or a write with an unknown outcome. Before the fork,
    /// it is not saved, but removes the earlier records of its key from a compacted branch.
    fn witnessed_copy(&self, record: &Record, partition: &str) -> Option<Record> {
        let offset = self.witnessed.get(&record.id).copied();
        let is_mirrored = !self.is_beyond_fork(record, Some(offset?));
        (!is_mirrored || self.partition.starts_with(TABLE)).then(|| Record {
            partition: partition.to_owned(),
            sequence: Some(record.id.to_string()),
            tombstone: record.tombstone || is_mirrored,
            offset,
            ..record.clone()
        })
    }

    /// Makes the branch a partition of its own in the history, with the saved records as its final
    /// read. The checker then finds any record that is missing from its partition, or in the other.
    pub fn split_off(&self, history: &mut Vec<Operation>, now: u64) {
        let (name, mut added) = (format!("{} (saved)", self.partition), Vec::new());
        let unmirrored = self.unmirrored(history);
        for op in history.iter_mut() {
            let (is_primary, template) = (is_primary(op), op.clone());
            match &mut op.action {
                Action::Produce(record) if record.partition == self.partition => {
                    if unmirrored.contains(&record.id) {
                        record.partition.clone_from(&name);
                    } else if let Some(copy) = self.witnessed_copy(record, &name) {
                        // It does not have to fit the order in which clients sent their records.
                        let (action, outcome) = (Action::Produce(copy), Outcome::Ok);
                        added.push(Operation { action, outcome, start: 0, end: now, ..template });
                    }
                }
                Action::Read(read) if is_primary && read.partition == self.partition => {
                    let read =
                        split_read(read, &name, self.fork.end, |id| unmirrored.contains(&id));
                    added.push(Operation { action: Action::Read(read), ..template });
                }
                Action::Compacted { partition } if *partition == self.partition => {
                    let action = Action::Compacted { partition: name.clone() };
                    added.push(Operation { action, ..template });
                }
                _ => {}
            }
        }
        let (partition, records) = (name, self.saved.clone());
        let read =
            Read { partition, records, read_committed: true, is_final: true, ..Read::default() };
        let (client, action) = ("failback".to_owned(), Action::Read(read));
        added.push(Operation { client, start: now, end: now, outcome: Outcome::Ok, action });
        history.append(&mut added);
    }
}

/// Moves the records from offset `end` on, and those selected by ID, to a read of `partition`.
fn split_read(read: &mut Read, partition: &str, end: i64, moves: impl Fn(u64) -> bool) -> Read {
    let (moved, kept) = read.records.iter().partition(|(offset, id)| *offset >= end || moves(*id));
    let other = Read { partition: partition.to_owned(), records: moved, ..read.clone() };
    (read.records, read.to) = (kept, read.to.min(end));
    other
}
