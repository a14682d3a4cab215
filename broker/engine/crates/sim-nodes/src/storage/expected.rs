//! Checks restored data against the history of its source.
//!
//! Two checks share the work. In the source's history, the restored records and offsets count as
//! read, which shows that each was committed there. A second history keeps only the writes that the
//! restore must have, and ends with the restored data as its final reads.

use std::collections::{BTreeMap, BTreeSet};

use headrace_history::{check, summarize, Action, Anomaly, Operation, Outcome, Read, Record, Time};
use headrace_wire::CollectOrdered;

use crate::plan::TABLE;
use crate::recorder::Recorder;

/// What a client found after a restore, under the source's partition names.
#[derive(Default)]
pub struct Restored {
    /// Each partition from its start to its end.
    pub reads: Vec<Read>,
    /// The offset and metadata by group and partition. Empty after a topic restore.
    pub offsets: BTreeMap<(String, String), Option<(i64, String)>>,
}

/// The state of the bucket that a restore has read.
#[derive(Clone, Copy, Default)]
pub struct Moment {
    /// When the last completed flush began, or 0.
    pub flushed: Time,
    /// The bucket had nothing newer.
    pub copied: Time,
}

/// Returns the number of transactions that the source committed and the restore aborted.
pub fn verify(recorder: &Recorder, restored: &Restored, moment: Moment) -> Result<usize, String> {
    let (now, mut source) = (recorder.now(), recorder.edit(|history| history.clone()));
    if let Some(read) = restored.reads.iter().find(|r| r.from > recorder.first_kept(&r.partition)) {
        return Err(format!("{} starts at {}, which nobody deleted", read.partition, read.from));
    }
    let fetches = fetches(&source, restored)?;
    let observed = |start, end, action| {
        let (client, outcome) = ("restore".to_owned(), Outcome::Ok);
        Operation { client, start, end, outcome, action }
    };
    // An empty range and a start of 0 claim nothing about what is missing.
    let reads = restored.reads.iter().map(|read| Read { to: read.from, ..read.clone() });
    let seen = reads.map(Action::Read).chain(fetches.clone());
    let seen: Vec<_> = seen.map(|action| observed(0, moment.copied, action)).collect();
    source.extend(seen.clone());
    recorder.edit(|history| history.extend(seen));

    let expectation = Expectation::new(&source, restored, moment);
    let mut history: Vec<_> = source.iter().filter_map(|op| expectation.of(op)).collect();
    let reads = restored.reads.iter().map(|read| Read { is_final: true, ..read.clone() });
    history.extend(reads.map(Action::Read).chain(fetches).map(|a| observed(now, now, a)));
    let mut violations = check(&history);
    // This history ends in the middle of the faults.
    violations.retain(|violation| violation.anomaly != Anomaly::NoProgress);
    if !violations.is_empty() {
        let Moment { flushed, copied } = moment;
        return Err(format!("flushed at {flushed}, read at {copied}\n{}", summarize(&violations)));
    }
    let is_reverted = |op: &&Operation| match &op.action {
        Action::CommitTransaction { transaction, .. } => {
            let is_known = op.outcome == Outcome::Ok && op.end < moment.copied;
            is_known && expectation.hidden.contains(transaction)
        }
        _ => false,
    };
    Ok(source.iter().filter(is_reverted).count())
}

/// Finds the commit that each restored offset stems from. Its metadata is unique.
fn fetches(source: &[Operation], restored: &Restored) -> Result<Vec<Action>, String> {
    let commits = source.iter().filter_map(|op| match &op.action {
        Action::CommitOffset(commit) => commit.value.split_once('/'),
        _ => None,
    });
    let commits: BTreeMap<&str, &str> = commits.map(|(offset, id)| (id, offset)).collect_map();
    let mut fetches = Vec::new();
    for ((group, partition), fetched) in restored.offsets.clone() {
        let end = restored.reads.iter().find(|r| r.partition == partition).map_or(0, |r| r.to);
        let value = fetched.map(|(offset, id)| {
            match commits.get(&*id).and_then(|offset| offset.parse::<i64>().ok()) {
                Some(original) if offset == original.min(end) => Ok(format!("{original}/{id}")),
                original => Err(format!(
                    "{group} has offset {offset} in {partition}, which ends at {end}, but commit \
                     {id} had {original:?}"
                )),
            }
        });
        fetches.push(Action::FetchOffset { group, partition, value: value.transpose()? });
    }
    Ok(fetches)
}

struct Expectation<'a> {
    restored: &'a Restored,
    moment: Moment,
    /// The offset of each record that was acknowledged or read.
    offsets: BTreeMap<u64, i64>,
    /// The transactions that were committed before the flush, or of which a part is restored.
    required: BTreeSet<u64>,
    /// The transactions of which an uncompacted record is within the restored range but hidden.
    hidden: BTreeSet<u64>,
    /// The transactions with a record beyond the restored range.
    unfinished: BTreeSet<u64>,
}

impl<'a> Expectation<'a> {
    fn new(source: &[Operation], restored: &'a Restored, moment: Moment) -> Expectation<'a> {
        let (mut offsets, required, hidden, unfinished) = <(BTreeMap<_, _>, _, _, _)>::default();
        for op in source {
            match &op.action {
                Action::Produce(record) => offsets.extend(record.offset.map(|at| (record.id, at))),
                Action::Read(read) => offsets.extend(read.records.iter().map(|&(at, id)| (id, at))),
                _ => {}
            }
        }
        let mut this = Expectation { restored, moment, offsets, required, hidden, unfinished };
        let records = restored.reads.iter().flat_map(|read| &read.records).map(|(_, id)| *id);
        let commits = restored.offsets.values().flatten().filter_map(|(_, id)| id.parse().ok());
        let visible: BTreeSet<u64> = records.chain(commits).collect_set();
        for op in source {
            match &op.action {
                Action::Produce(record) if visible.contains(&record.id) => {
                    this.required.extend(record.transaction);
                }
                Action::Produce(record) => this.note_missing(record),
                Action::CommitOffset(commit) => {
                    let id = commit.value.split_once('/').and_then(|(_, id)| id.parse().ok());
                    let is_visible = id.is_some_and(|id| visible.contains(&id));
                    this.required.extend(commit.transaction.filter(|_| is_visible));
                }
                Action::CommitTransaction { transaction, .. } if this.is_flushed(op) => {
                    this.required.insert(*transaction);
                }
                _ => {}
            }
        }
        this
    }

    fn note_missing(&mut self, record: &Record) {
        match self.read(&record.partition).zip(self.offsets.get(&record.id)) {
            Some((read, &at)) if at >= read.to => self.unfinished.extend(record.transaction),
            Some((read, &at)) if at >= read.from && !record.partition.starts_with(TABLE) => {
                self.hidden.extend(record.transaction);
            }
            _ => {}
        }
    }

    fn read(&self, partition: &str) -> Option<&'a Read> {
        self.restored.reads.iter().find(|read| read.partition == partition)
    }

    fn is_flushed(&self, op: &Operation) -> bool {
        op.outcome == Outcome::Ok && op.end < self.moment.flushed
    }

    /// Returns an operation as it applies to the restored data, or `None` if it cannot.
    fn of(&self, op: &Operation) -> Option<Operation> {
        let is_deletion = matches!(op.action, Action::DeleteRecords { .. });
        if matches!(op.action, Action::Read(_)) || (op.start > self.moment.copied && !is_deletion) {
            return None;
        }
        let is_required = |transaction: Option<u64>| {
            transaction.map_or(self.is_flushed(op), |id| self.required.contains(&id))
        };
        let mut expected = op.clone();
        let is_required = match &mut expected.action {
            Action::Produce(record) => {
                let end = self.read(&record.partition)?.to;
                match self.offsets.get(&record.id) {
                    Some(&at) if at >= end && !is_required(record.transaction) => return None,
                    Some(&at) if op.outcome != Outcome::Ok => {
                        (record.offset, expected.outcome) = (Some(at), Outcome::Ok);
                        expected.end = Time::MAX;
                        true
                    }
                    Some(&at) => {
                        record.offset = Some(at);
                        true
                    }
                    None => is_required(record.transaction),
                }
            }
            Action::CommitOffset(commit) => is_required(commit.transaction),
            Action::CommitTransaction { transaction: id, .. } => {
                let is_aborted = self.hidden.contains(id) || self.unfinished.contains(id);
                Some(is_required(Some(*id))).filter(|&is_required| is_required || !is_aborted)?
            }
            Action::DeleteRecords { partition, before } => {
                *before = self.read(partition)?.from;
                true
            }
            Action::Compacted { .. } => true,
            _ => return None,
        };
        if !is_required && expected.outcome == Outcome::Ok {
            expected.outcome = Outcome::Unknown;
        }
        Some(expected)
    }
}
