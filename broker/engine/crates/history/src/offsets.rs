//! Checks that each committed offset behaves like a register that only its owner can write.

use std::collections::BTreeMap;

use crate::transactions::Transactions;
use crate::{Action, Anomaly, Commit, Operation, Outcome, Report, Time};

struct Write<'a> {
    op: &'a Operation,
    commit: &'a Commit,
    /// The time by which it had certainly taken effect.
    completed: Time,
}

/// The committed offset of one group and partition.
#[derive(Default)]
struct Register<'a> {
    writes: BTreeMap<&'a str, Write<'a>>,
    fetches: Vec<(&'a Operation, Option<&'a str>)>,
}

pub(crate) fn check(history: &[Operation], transactions: &Transactions, report: &mut Report) {
    let mut registers: BTreeMap<(&str, &str), Register<'_>> = BTreeMap::new();
    for op in history {
        match &op.action {
            Action::CommitOffset(commit) if op.outcome != Outcome::Rejected => {
                let committed = transactions.committed_at(commit.transaction).unwrap_or(Time::MAX);
                let write = Write { op, commit, completed: op.completed().max(committed) };
                let register = registers.entry((&commit.group, &commit.partition)).or_default();
                register.writes.insert(&commit.value, write);
            }
            Action::FetchOffset { group, partition, value } => {
                let register = registers.entry((group, partition)).or_default();
                register.fetches.push((op, value.as_deref()));
            }
            _ => {}
        }
    }
    for ((group, partition), mut register) in registers {
        let name = format!("{group} in {partition}");
        register.check_ownership(&name, report);
        register.check_fetches(&name, report);
    }
}

impl Write<'_> {
    /// Returns whether `earlier` cannot have taken effect after this write.
    fn replaces(&self, earlier: &Write<'_>) -> bool {
        let generations = earlier.commit.generation.zip(self.commit.generation);
        let fences =
            self.op.client != earlier.op.client && generations.is_some_and(|(old, new)| old < new);
        fences || earlier.completed < self.op.start
    }
}

impl Register<'_> {
    fn check_ownership(&self, name: &str, report: &mut Report) {
        let mut owners = BTreeMap::new();
        for Write { op, commit, .. } in self.writes.values().filter(|write| write.op.is_ok()) {
            let Some(generation) = commit.generation else { continue };
            let (owner, client) = (*owners.entry(generation).or_insert(&op.client), &op.client);
            if owner != client {
                let evidence =
                    format!("{owner} and {client} committed for {name} in generation {generation}");
                report.add(Anomaly::SharedPartition, evidence);
            }
        }
    }

    fn check_fetches(&mut self, name: &str, report: &mut Report) {
        for (fetch, value) in &self.fetches {
            if let Some(write) = value.and_then(|value| self.writes.get_mut(value)) {
                write.completed = write.completed.min(fetch.end);
            }
        }
        let mut writes: Vec<&Write<'_>> = self.writes.values().collect();
        writes.sort_by_key(|write| write.completed);
        let mut writes = writes.into_iter().peekable();
        self.fetches.sort_by_key(|(fetch, _)| fetch.start);
        // Of the writes completed so far: the one that started last, and the newest generation.
        let mut newest: [Option<&Write<'_>>; 2] = [None, None];
        for (fetch, value) in &self.fetches {
            while let Some(write) = writes.next_if(|write| write.completed < fetch.start) {
                newest[0] =
                    newest[0].filter(|other| other.op.start > write.op.start).or(Some(write));
                newest[1] = newest[1]
                    .filter(|other| other.commit.generation > write.commit.generation)
                    .or(Some(write));
            }
            let read = value
                .and_then(|value| self.writes.get(value))
                .filter(|write| write.op.start <= fetch.end);
            let what = format!(
                "{} fetched {} for {name} at {}",
                fetch.client,
                value.unwrap_or("no offset"),
                fetch.end
            );
            if value.is_some() && read.is_none() {
                report.add(Anomaly::Phantom, format!("{what}, which was rejected or not sent"));
            } else if let Some(lost) =
                newest.iter().flatten().find(|write| read.is_none_or(|read| write.replaces(read)))
            {
                report.add(
                    Anomaly::LostOffset,
                    format!("{what}, after {} was committed", lost.commit.value),
                );
            }
        }
    }
}
