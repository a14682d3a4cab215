//! Pending transaction verifications (KIP-890). Without verification, a delayed batch could start a
//! hanging transaction.

use std::collections::BTreeMap;

/// Maximum number of producers with a pending verification.
const MAX_PENDING: usize = 10_000;
/// How long a verification guard stays valid.
pub(crate) const GUARD_TTL_MS: i64 = 60_000;

#[derive(Clone, Copy, Debug)]
struct Pending {
    epoch: i16,
    guard: u64,
    /// The lowest sequence awaiting verification. Higher ones must not overtake it.
    lowest_sequence: i32,
    since_ms: i64,
}

/// The result of checking a guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Admitted,
    /// The guard is unknown or stale.
    Unknown,
    /// An earlier batch is also awaiting verification.
    OutOfOrder,
}

/// A partition's pending verifications.
#[derive(Debug, Default)]
pub(crate) struct Verifications {
    by_producer: BTreeMap<i64, Pending>,
    last_guard: u64,
}

impl Verifications {
    /// Starts a verification and returns its guard, or `None` if too many are pending.
    pub fn begin(&mut self, id: i64, epoch: i16, sequence: i32, now_ms: i64) -> Option<u64> {
        let same = |pending: &&mut Pending| pending.epoch == epoch;
        if let Some(pending) = self.by_producer.get_mut(&id).filter(same) {
            pending.lowest_sequence = pending.lowest_sequence.min(sequence);
            pending.since_ms = now_ms;
            return Some(pending.guard);
        }
        if self.by_producer.len() >= MAX_PENDING {
            return None;
        }
        self.last_guard += 1;
        let guard = self.last_guard;
        let pending = Pending { epoch, guard, lowest_sequence: sequence, since_ms: now_ms };
        self.by_producer.insert(id, pending);
        Some(guard)
    }

    /// Returns whether a batch may begin a transaction under `guard`.
    pub fn admits(&self, id: i64, epoch: i16, sequence: i32, guard: u64) -> Admission {
        match self.by_producer.get(&id) {
            Some(pending) if pending.guard == guard && pending.epoch == epoch => {
                match sequence > pending.lowest_sequence {
                    true => Admission::OutOfOrder,
                    false => Admission::Admitted,
                }
            }
            _ => Admission::Unknown,
        }
    }

    /// Invalidates the guard after the transaction starts or a marker is written.
    pub fn end(&mut self, id: i64) {
        self.by_producer.remove(&id);
    }

    /// Removes verifications started before `before_ms`.
    pub fn expire(&mut self, before_ms: i64) {
        self.by_producer.retain(|_, pending| pending.since_ms >= before_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guard_admits_the_lowest_sequence_until_invalidated() {
        let mut pending = Verifications::default();
        let guard = pending.begin(1, 0, 5, 0).expect("has capacity");
        assert_eq!(pending.begin(1, 0, 4, 10), Some(guard), "both batches share a guard");
        assert_eq!(pending.admits(1, 0, 5, guard), Admission::OutOfOrder);
        assert_eq!(pending.admits(1, 0, 4, guard), Admission::Admitted);
        assert_eq!(pending.admits(1, 1, 4, guard), Admission::Unknown);
        pending.end(1);
        assert_eq!(pending.admits(1, 0, 4, guard), Admission::Unknown);
        let next = pending.begin(1, 0, 4, 20).expect("has capacity");
        assert_ne!(next, guard);
        pending.expire(21);
        assert_eq!(pending.admits(1, 0, 4, next), Admission::Unknown);
    }

    #[test]
    fn pending_verifications_are_bounded() {
        let mut pending = Verifications::default();
        let granted = (0..20_000).filter(|id| pending.begin(*id, 0, 0, 0).is_some()).count();
        assert_eq!(granted, MAX_PENDING);
    }
}
