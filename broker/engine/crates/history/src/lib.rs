//! Checks what Kafka clients observed against the guarantees of the Kafka protocol.
//!
//! The checker knows nothing about brokers. It reads a list of [`Operation`]s, from simulated or
//! real clients, and reports only what no correct cluster could have produced.

mod offsets;
mod operation;
mod progress;
mod records;
mod transactions;

pub use operation::{Action, Commit, Operation, Outcome, Read, Record, Time};

use transactions::Transactions;

// Makes Cargo compile the workspace again for another checkout: docs/decisions/0001.
const _: &str = env!("HEADRACE_CHECKOUT", "run Cargo in broker/engine");

/// A broken guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Anomaly {
    /// An acknowledged or previously read record is missing.
    LostRecord,
    /// A record that was sent with at-most-once semantics has two offsets.
    Duplicate,
    /// Two records have the same offset.
    ConflictingOffset,
    Reordered,
    /// A client read a record or committed offset that was never written, or was rejected.
    Phantom,
    /// A client read data of a transaction before its commit was requested, if it ever was.
    AbortedRead,
    /// Part of a committed transaction is missing.
    TornTransaction,
    /// A producer committed after its successor was initialized.
    ZombieProducer,
    /// Compaction left an outdated value as a key's latest.
    ResurrectedKey,
    LostOffset,
    /// Two members of a group owned a partition in the same generation.
    SharedPartition,
    /// The cluster did not recover after the faults ended.
    NoProgress,
}

/// An anomaly and the evidence for it.
#[derive(Clone, Debug)]
pub struct Violation {
    pub anomaly: Anomaly,
    pub evidence: String,
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}: {}", self.anomaly, self.evidence)
    }
}

#[derive(Default)]
struct Report(Vec<Violation>);

impl Report {
    fn add(&mut self, anomaly: Anomaly, evidence: String) {
        self.0.push(Violation { anomaly, evidence });
    }
}

/// Returns the violations in a history, whose operations may be in any order.
pub fn check(history: &[Operation]) -> Vec<Violation> {
    let mut report = Report::default();
    let transactions = Transactions::resolve(history, &mut report);
    records::check(history, &transactions, &mut report);
    offsets::check(history, &transactions, &mut report);
    progress::check(history, &mut report);
    report.0.sort_by_key(|violation| violation.anomaly);
    report.0
}

/// Formats the first few violations of each kind, one per line.
pub fn summarize(violations: &[Violation]) -> String {
    const EXAMPLES: usize = 3;
    let mut text = String::new();
    for kind in violations.chunk_by(|a, b| a.anomaly == b.anomaly) {
        text.extend(kind.iter().take(EXAMPLES).map(|violation| format!("{violation}\n")));
        if kind.len() > EXAMPLES {
            text += &format!("{:?}: {} more\n", kind[0].anomaly, kind.len() - EXAMPLES);
        }
    }
    text
}
