//! Checks that everything clients attempted works once the faults have ended.

use std::collections::BTreeMap;

use crate::{Action, Anomaly, Operation, Report};

pub(crate) fn check(history: &[Operation], report: &mut Report) {
    let ended = history.iter().find(|op| matches!(op.action, Action::FaultsEnded));
    let Some(ended) =
        ended.filter(|_| history.iter().any(|op| matches!(op.action, Action::Produce(_))))
    else {
        // Without this rule, a truncated history would pass.
        let evidence = "the history has no produce or no faults_ended operation".to_owned();
        return report.add(Anomaly::NoProgress, evidence);
    };
    let mut goals: BTreeMap<(&str, &str), bool> = BTreeMap::new();
    for op in history {
        let mut expect = |goal, is_reached: bool| {
            *goals.entry(goal).or_default() |= is_reached && op.is_ok() && op.start > ended.start;
        };
        match &op.action {
            Action::Produce(record) => {
                expect(("produce by", &op.client), true);
                expect(("produce to", &record.partition), true);
                expect(("final read of", &record.partition), false);
                if record.transaction.is_some() {
                    expect(("transaction by", &op.client), false);
                }
            }
            Action::Read(read) => expect(("final read of", &read.partition), read.is_final),
            Action::CommitTransaction { .. } => expect(("transaction by", &op.client), true),
            Action::CommitOffset(commit) => {
                expect(("offset commit of", &commit.group), true);
                expect(("offset fetch of", &commit.group), false);
            }
            Action::FetchOffset { group, .. } => expect(("offset fetch of", group), true),
            Action::InitProducer { .. }
            | Action::DeleteRecords { .. }
            | Action::Compacted { .. }
            | Action::FaultsEnded => {}
        }
    }
    for ((goal, name), _) in goals.into_iter().filter(|(_, is_reached)| !is_reached) {
        report.add(Anomaly::NoProgress, format!("no {goal} {name} after the faults ended"));
    }
}
