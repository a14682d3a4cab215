//! A per-session cache of authorization decisions.

use std::collections::HashMap;

use crate::resource::{Operation, Resource};

/// The cache for a resource type is cleared when it reaches this size.
const MAX_NAMES: usize = 10_000;

/// Decisions for one version of the ACLs.
#[derive(Default)]
pub struct DecisionCache {
    version: u64,
    /// Keyed by resource type, then name.
    by_name: HashMap<i8, HashMap<Box<str>, OperationBits>>,
}

/// Bit `n` represents the operation with code `n`.
#[derive(Clone, Copy, Default)]
struct OperationBits {
    decided: u16,
    allowed: u16,
}

impl DecisionCache {
    /// Returns the cached decision, calling `decide` on a miss.
    pub fn get(
        &mut self,
        version: u64,
        op: Operation,
        resource: Resource<'_>,
        decide: impl FnOnce() -> bool,
    ) -> bool {
        if self.version != version {
            *self = DecisionCache { version, ..Default::default() };
        }
        let ((kind, name), bit) = (resource.pattern(), 1 << op as u16);
        let names = self.by_name.entry(kind).or_default();
        if let Some(cached) = names.get_mut(name) {
            if cached.decided & bit == 0 {
                cached.decided |= bit;
                cached.allowed |= if decide() { bit } else { 0 };
            }
            return cached.allowed & bit != 0;
        }
        if names.len() >= MAX_NAMES {
            names.clear();
        }
        let allowed = if decide() { bit } else { 0 };
        names.insert(name.into(), OperationBits { decided: bit, allowed });
        allowed != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decision_is_computed_once_per_version() {
        let mut cache = DecisionCache::default();
        let topic = Resource::Topic("a");
        assert!(!cache.get(1, Operation::Read, topic, || false));
        assert!(!cache.get(1, Operation::Read, topic, || unreachable!("cached")));
        assert!(cache.get(1, Operation::Write, topic, || true));
        assert!(!cache.get(1, Operation::Read, topic, || unreachable!("cached")));
        assert!(!cache.get(1, Operation::Write, Resource::Group("a"), || false));
        assert!(cache.get(2, Operation::Read, topic, || true));
    }

    #[test]
    fn memory_is_bounded() {
        let mut cache = DecisionCache::default();
        for index in 0..3 * MAX_NAMES {
            assert!(cache.get(1, Operation::Read, Resource::Topic(&index.to_string()), || true));
        }
        assert!(cache.by_name[&2].len() <= MAX_NAMES);
    }
}
