//! Determines which transactions committed, and checks isolation and fencing.

use std::collections::BTreeMap;

use crate::{Action, Anomaly, Operation, Outcome, Report, Time};

pub(crate) struct Transactions {
    /// The start of each commit request that may have taken effect.
    requested: BTreeMap<u64, Time>,
    /// The earliest time at which each transaction was known to be committed.
    committed: BTreeMap<u64, Time>,
}

impl Transactions {
    /// A transaction is committed if the commit was acknowledged or any of its data was read.
    pub fn resolve(history: &[Operation], report: &mut Report) -> Transactions {
        let mut this = Transactions { requested: BTreeMap::new(), committed: BTreeMap::new() };
        let (mut of_record, mut of_commit) = (BTreeMap::new(), BTreeMap::new());
        for op in history {
            match &op.action {
                Action::CommitTransaction { transaction, .. } => {
                    if op.outcome != Outcome::Rejected {
                        this.requested.insert(*transaction, op.start);
                    }
                    if op.is_ok() {
                        this.committed.insert(*transaction, op.end);
                    }
                }
                Action::Produce(record) => {
                    of_record.extend(record.transaction.map(|id| (record.id, id)));
                }
                Action::CommitOffset(commit) => {
                    let key = (&commit.group, &commit.partition, &commit.value);
                    of_commit.extend(commit.transaction.map(|id| (key, id)));
                }
                _ => {}
            }
        }
        for op in history {
            match &op.action {
                Action::Read(read) if read.read_committed => {
                    for (offset, id) in &read.records {
                        let Some(&transaction) = of_record.get(id) else { continue };
                        let what = || format!("record {id} at {}@{offset}", read.partition);
                        this.observe(transaction, op, what, report);
                    }
                }
                Action::FetchOffset { group, partition, value: Some(value) } => {
                    let Some(&id) = of_commit.get(&(group, partition, value)) else { continue };
                    this.observe(
                        id,
                        op,
                        || format!("offset {value} of {group} in {partition}"),
                        report,
                    );
                }
                _ => {}
            }
        }
        this.check_fencing(history, report);
        this
    }

    fn observe(&mut self, id: u64, by: &Operation, what: impl Fn() -> String, report: &mut Report) {
        if self.requested.get(&id).is_some_and(|&requested| requested <= by.end) {
            let known = self.committed.entry(id).or_insert(by.end);
            *known = by.end.min(*known);
        } else {
            let (client, what, time) = (&by.client, what(), by.end);
            let evidence =
                format!("{client} read {what} of uncommitted transaction {id} at {time}");
            report.add(Anomaly::AbortedRead, evidence);
        }
    }

    fn check_fencing(&self, history: &[Operation], report: &mut Report) {
        let mut instances = BTreeMap::new();
        let mut by_id: BTreeMap<&String, Vec<&Operation>> = BTreeMap::new();
        for op in history.iter().filter(|op| op.is_ok()) {
            if let Action::InitProducer { transactional_id, instance } = &op.action {
                instances.insert(instance, (transactional_id, op));
                by_id.entry(transactional_id).or_default().push(op);
            }
        }
        for op in history {
            let Action::CommitTransaction { transaction, instance } = &op.action else { continue };
            let Some((name, init)) = instances.get(instance) else { continue };
            let fences = |other: &&&Operation| init.end < other.start && other.end < op.start;
            if let (Some(successor), true) =
                (by_id[name].iter().find(fences), self.is_committed(Some(*transaction)))
            {
                let (client, time) = (&successor.client, successor.end);
                let evidence = format!(
                    "transaction {transaction} committed after {client} took over {name} at {time}"
                );
                report.add(Anomaly::ZombieProducer, evidence);
            }
        }
    }

    /// Returns when the data was first known to be committed; 0 if it is not transactional.
    pub fn committed_at(&self, transaction: Option<u64>) -> Option<Time> {
        transaction.map_or(Some(0), |id| self.committed.get(&id).copied())
    }

    pub fn is_committed(&self, transaction: Option<u64>) -> bool {
        self.committed_at(transaction).is_some()
    }

    pub fn may_be_committed(&self, transaction: Option<u64>) -> bool {
        transaction.is_none_or(|id| self.requested.contains_key(&id))
    }
}
