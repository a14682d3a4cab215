//! Reconstructs each partition's log from acknowledgments and reads, and checks it.

use std::collections::{BTreeMap, BTreeSet};

use crate::transactions::Transactions;
use crate::{Action, Anomaly, Operation, Outcome, Read, Record, Report, Time};

#[derive(Clone, Copy)]
struct Produced<'a> {
    op: &'a Operation,
    record: &'a Record,
}

/// Everything that clients did with one partition.
#[derive(Default)]
struct Partition<'a> {
    name: &'a str,
    is_compacted: bool,
    /// The highest offset below which a client has deleted records.
    deleted_before: i64,
    /// When the last deletion was requested.
    deleted_at: Time,
    produced: BTreeMap<u64, Produced<'a>>,
    reads: Vec<(&'a Operation, &'a Read)>,
    /// The records whose offset is known.
    log: BTreeMap<i64, Produced<'a>>,
    /// The first known offset of each record.
    offsets: BTreeMap<u64, i64>,
}

/// What compaction may have done to a key.
#[derive(Default)]
struct Key<'a> {
    /// The last record that is known to be committed.
    latest: Option<(i64, &'a Record)>,
    /// The highest offset that a committed record may have.
    superseded_below: i64,
    /// A tombstone may have been written and removed without anybody seeing it.
    may_be_deleted: bool,
}

pub(crate) fn check(history: &[Operation], transactions: &Transactions, report: &mut Report) {
    let mut partitions: BTreeMap<&str, Partition<'_>> = BTreeMap::new();
    for op in history {
        match &op.action {
            Action::Produce(record) => {
                let partition = partitions.entry(&record.partition).or_default();
                partition.produced.insert(record.id, Produced { op, record });
            }
            Action::Read(read) => {
                partitions.entry(&read.partition).or_default().reads.push((op, read))
            }
            Action::DeleteRecords { partition, before } => {
                let partition = partitions.entry(partition).or_default();
                partition.deleted_before = partition.deleted_before.max(*before);
                partition.deleted_at = partition.deleted_at.max(op.start);
            }
            Action::Compacted { partition } => {
                partitions.entry(partition).or_default().is_compacted = true
            }
            _ => {}
        }
    }
    for (name, mut partition) in partitions {
        partition.name = name;
        partition.reconstruct(report);
        partition.check_order(report);
        partition.check_completeness(transactions, report);
    }
}

impl<'a> Partition<'a> {
    fn reconstruct(&mut self, report: &mut Report) {
        let name = self.name;
        let acknowledged = self.produced.values().filter(|produced| produced.op.is_ok());
        let mut placements: BTreeSet<(i64, u64)> =
            acknowledged.filter_map(|p| Some((p.record.offset?, p.record.id))).collect();
        for (op, read) in &self.reads {
            if !read.records.is_sorted_by(|a, b| a.0 < b.0) {
                let evidence = format!("{} read {name} out of order at {}", op.client, op.end);
                report.add(Anomaly::Reordered, evidence);
            }
            placements.extend(&read.records);
        }
        for (offset, id) in placements {
            let produced = self.produced.get(&id).filter(|p| p.op.outcome != Outcome::Rejected);
            let Some(&produced) = produced else {
                let evidence = format!("record {id} at {name}@{offset} was rejected or never sent");
                report.add(Anomaly::Phantom, evidence);
                continue;
            };
            if let Some(other) = self.log.insert(offset, produced) {
                let evidence =
                    format!("{name}@{offset} holds records {} and {id}", other.record.id);
                report.add(Anomaly::ConflictingOffset, evidence);
            }
            let first = *self.offsets.entry(id).or_insert(offset);
            if first != offset && produced.record.sequence.is_some() {
                let evidence = format!("record {id} is at {name}@{first} and at {offset}");
                report.add(Anomaly::Duplicate, evidence);
            }
        }
    }

    /// Scans the log backward for records that had to precede an earlier one.
    fn check_order(&self, report: &mut Report) {
        let mut first_acknowledged: Option<(Time, u64)> = None;
        let mut first_sent: BTreeMap<&String, (Time, u64)> = BTreeMap::new();
        for (offset, Produced { op, record }) in self.log.iter().rev() {
            let in_sequence =
                record.sequence.as_ref().and_then(|name| first_sent.get(name).copied());
            let mut later = [first_acknowledged, in_sequence].into_iter().flatten();
            if let Some((_, other)) = later.find(|(time, _)| *time < op.start) {
                let (name, id) = (self.name, record.id);
                let evidence = format!("record {id} at {name}@{offset} overtook record {other}");
                report.add(Anomaly::Reordered, evidence);
            }
            if let Some(sequence) = &record.sequence {
                let sent = (op.start, record.id);
                first_sent.insert(sequence, in_sequence.map_or(sent, |other| other.min(sent)));
            }
            if record.offset == Some(*offset) {
                let acknowledged = (op.completed(), record.id);
                first_acknowledged =
                    Some(first_acknowledged.map_or(acknowledged, |other| other.min(acknowledged)));
            }
        }
    }

    fn keys(&self, transactions: &Transactions) -> BTreeMap<&'a Option<String>, Key<'a>> {
        let mut keys: BTreeMap<_, Key<'a>> = BTreeMap::new();
        for &Produced { op, record } in self.produced.values() {
            if op.outcome == Outcome::Rejected || !transactions.may_be_committed(record.transaction)
            {
                continue;
            }
            let (key, offset) =
                (keys.entry(&record.key).or_default(), self.offsets.get(&record.id));
            key.superseded_below = key.superseded_below.max(offset.copied().unwrap_or(i64::MAX));
            match offset.filter(|_| transactions.is_committed(record.transaction)) {
                Some(&offset) if key.latest.is_none_or(|(latest, _)| latest < offset) => {
                    key.latest = Some((offset, record));
                }
                Some(_) => {}
                None => key.may_be_deleted |= record.tombstone,
            }
        }
        keys
    }

    /// Checks that no read skipped a record that it had to return.
    fn check_completeness(&self, transactions: &Transactions, report: &mut Report) {
        let keys = if self.is_compacted { self.keys(transactions) } else { BTreeMap::new() };
        let mut missing = BTreeMap::new();
        for (op, read) in &self.reads {
            let returned: BTreeSet<i64> = read.records.iter().map(|(offset, _)| *offset).collect();
            let range = match read.is_final {
                true => self.deleted_before..i64::MAX,
                false => read.from..read.to.max(read.from),
            };
            for (&offset, Produced { record, .. }) in self.log.range(range) {
                let is_hidden = (read.read_committed || self.is_compacted)
                    && !transactions.is_committed(record.transaction);
                let is_removable = keys
                    .get(&record.key)
                    .is_some_and(|key| record.tombstone || offset < key.superseded_below);
                if !returned.contains(&offset) && !is_hidden && !is_removable {
                    missing.entry(record.id).or_insert((*record, *op));
                }
            }
            if read.is_final {
                self.check_latest_values(&keys, transactions, op, read, report);
                // An acknowledgment of a duplicate may lack the offset.
                let unplaced = self.produced.values().filter(|Produced { op, record }| {
                    op.is_ok()
                        && op.start >= self.deleted_at
                        && !self.offsets.contains_key(&record.id)
                        && transactions.is_committed(record.transaction)
                });
                for Produced { record, .. } in unplaced.filter(|_| !self.is_compacted) {
                    missing.entry(record.id).or_insert((*record, *op));
                }
            }
        }
        for (id, (record, read)) in missing {
            let anomaly =
                record.transaction.map_or(Anomaly::LostRecord, |_| Anomaly::TornTransaction);
            let offset = self.offsets.get(&id).map_or("?".to_owned(), i64::to_string);
            let (client, name, time) = (&read.client, self.name, read.end);
            report
                .add(anomaly, format!("{client} missed record {id} at {name}@{offset} at {time}"));
        }
    }

    fn check_latest_values(
        &self,
        keys: &BTreeMap<&Option<String>, Key<'_>>,
        transactions: &Transactions,
        op: &Operation,
        read: &Read,
        report: &mut Report,
    ) {
        let key_and_offset = |(offset, id): &(i64, u64)| {
            let record = self.produced.get(id)?.record;
            Some((&record.key, (*offset, record.tombstone)))
        };
        let last_read: BTreeMap<_, _> = read.records.iter().filter_map(key_and_offset).collect();
        let was_mirrored_after = |key: &Option<String>, offset: i64| {
            self.log.range(offset + 1..).any(|(later, Produced { record, .. })| {
                record.key == *key
                    && transactions.is_committed(record.transaction)
                    && !read.mirror_gaps.contains(later)
            })
        };
        for (name, key) in keys {
            let Some((latest, record)) = key.latest else { continue };
            let (anomaly, seen) = match last_read.get(name) {
                // The key is deleted in both clusters, and the mirror had nothing to replace its
                // tombstone with.
                Some(&(offset, true)) if record.tombstone && !was_mirrored_after(name, offset) => {
                    continue
                }
                Some(&(offset, _)) if offset < latest => {
                    (Anomaly::ResurrectedKey, format!("offset {offset}"))
                }
                None if !record.tombstone && !key.may_be_deleted => {
                    (Anomaly::LostRecord, "nothing".to_owned())
                }
                _ => continue,
            };
            let (client, name, partition) =
                (&op.client, name.as_deref().unwrap_or_default(), self.name);
            report.add(
                anomaly,
                format!("key {name} ends at {partition}@{latest}, but {client} read {seen}"),
            );
        }
    }
}
