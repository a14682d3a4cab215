//! The bounds of one search. They limit what can happen, but never the order.

use headrace_raft::{first_term, recovery_number, PeerId};

use crate::properties::Event;

/// Separates the histories if terms have no recovery number.
const TERM_JUMP: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    /// All running nodes reach each other. Only a replica that is down or copying lags.
    Reliable,
    /// Any message can be lost, so any node can lag or miss an election.
    Lossy,
    /// An append can also end after any entry.
    Splitting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safeguard {
    /// Without it, a change is proposed whether or not the remaining voters are ready.
    QuorumGuard,
    /// Without it, a follower continues a log that ends below the tombstone horizon.
    Horizon,
    /// Without it, a forced recovery only jumps ahead in the term.
    RecoveryNumber,
    /// Without it, each learner is promoted as soon as it has caught up, and removals come last.
    LatePromotion,
}

/// How often each thing can still happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    /// Includes transfers of leadership, but not the first leader's election.
    pub elections: u8,
    pub writes: u8,
    pub targets: u8,
    /// Cut logs and lost journals.
    pub damages: u8,
    pub restores: u8,
    pub recoveries: u8,
}

#[derive(Clone, Debug)]
pub struct Config {
    pub nodes: usize,
    /// The first nodes are the initial voters, and node 1 leads them.
    pub replicas: usize,
    /// The operator can choose any set of nodes that has one of these sizes.
    pub target_sizes: &'static [usize],
    /// How many nodes can be down at once. They stop and start any number of times.
    pub max_down: usize,
    pub stops_during_reassignments: bool,
    pub network: Network,
    /// Whether each node learns of a new assignment at a time of its own.
    pub has_stale_metadata: bool,
    /// Whether the records are values and tombstones of one key.
    pub is_compacted: bool,
    /// Whether a replaced leader can miss its quorum check for as long as another node restarts.
    pub has_paused_leaders: bool,
    pub budget: Budget,
    pub disabled: Option<Safeguard>,
    /// The search fails unless it reaches all of these.
    pub reaches: &'static [Event],
    /// The search fails unless it finds counterexamples to exactly these properties.
    pub violates: &'static [&'static str],
}

impl Default for Config {
    fn default() -> Config {
        Config {
            nodes: 3,
            replicas: 3,
            target_sizes: &[],
            max_down: 0,
            stops_during_reassignments: true,
            network: Network::Reliable,
            has_stale_metadata: false,
            is_compacted: false,
            has_paused_leaders: false,
            budget: Budget::default(),
            disabled: None,
            reaches: &[],
            violates: &[],
        }
    }
}

impl Config {
    pub fn has(&self, safeguard: Safeguard) -> bool {
        self.disabled != Some(safeguard)
    }

    /// Returns the term in which `node` begins forced recovery `number`.
    pub fn first_term(&self, number: u64, node: PeerId) -> u64 {
        match self.has(Safeguard::RecoveryNumber) {
            true => first_term(number, node),
            false => number * TERM_JUMP,
        }
    }

    /// Returns the last forced recovery that a replica in `term` has heard of.
    pub fn history(&self, term: u64) -> u64 {
        match self.has(Safeguard::RecoveryNumber) {
            true => recovery_number(term),
            false => term / TERM_JUMP,
        }
    }
}
