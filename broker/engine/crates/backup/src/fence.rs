//! Keeps nodes that a forced recovery has given up away from the bucket. They can form a majority
//! among themselves, and would take the recovered history's objects for leftovers.

use headrace_cluster::recovery_number;
use headrace_tier::ObjectId;

use crate::error::{unavailable, Result};

/// Returns whether the history of `epoch` is later than the one that wrote `id`.
pub(crate) fn overrules(epoch: i32, id: ObjectId) -> bool {
    recovery_number(epoch.unsigned_abs().into()) > recovery_number(id.term.into())
}

/// Fails if a later history than that of `term` has written one of `ids`.
pub(crate) fn check(term: u32, ids: &[ObjectId]) -> Result<()> {
    let number = |term: u32| recovery_number(term.into());
    match ids.iter().any(|id| number(id.term) > number(term)) {
        true => Err(unavailable(
            "the bucket belongs to a forced recovery that this node has missed; reconnect it to \
             the recovered node",
        )),
        false => Ok(()),
    }
}
