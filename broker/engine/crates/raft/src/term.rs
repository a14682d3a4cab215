//! The recovery number, which is part of every term.
//!
//! A forced recovery begins a new history of its group. Its number is the term divided by
//! [`TERMS_PER_RECOVERY`], so every message, entry and leader epoch carries it, and Raft rejects
//! the messages of earlier histories like those of any earlier term.

use crate::PeerId;

/// Leader epochs have 31 bits, which leaves room for 214 forced recoveries.
pub const TERMS_PER_RECOVERY: u64 = 10_000_000;

/// Returns how many forced recoveries precede `term`.
pub fn recovery_number(term: u64) -> u64 {
    term / TERMS_PER_RECOVERY
}

/// Returns the term in which `peer` begins recovery `number`. Two recoveries that know nothing of
/// each other can take the same number, and their entries must still differ in their terms.
pub fn first_term(number: u64, peer: PeerId) -> u64 {
    number * TERMS_PER_RECOVERY + peer % 1_000 * 1_000
}

/// Whether a log that ends in `last_term` may lead in `term`. An overruled log never may, although
/// its replica adopts the terms of the later history.
pub fn may_lead(last_term: u64, term: u64) -> bool {
    recovery_number(last_term) == recovery_number(term)
}
