//! Reports requests that the ACLs deny, in the node's log and in the audit log.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use headrace_cluster::controller::properties::Authorization;

use super::Access;
use crate::audit::{Activity, Actor, Target};
use crate::log_limiter::LogLimiter;
use crate::resource::{Operation, Resource};

/// Repetitions of a denial within this time are counted instead of reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const MAX_TRACKED: usize = 10_000;

/// Recently reported denials, keyed by a hash because clients choose the length of names.
#[derive(Default)]
pub(super) struct Denials {
    recent: Mutex<HashMap<u64, LogLimiter>>,
    hasher: RandomState,
}

impl Denials {
    /// Returns the number of suppressed repetitions if this denial is due to be reported.
    fn due(&self, denial: impl Hash) -> Option<u64> {
        let key = self.hasher.hash_one(denial);
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        if recent.len() >= MAX_TRACKED && !recent.contains_key(&key) {
            // Reporting one denial twice is better than letting a flood hide another.
            recent.clear();
        }
        recent.entry(key).or_insert_with(|| LogLimiter::every(REPORT_INTERVAL)).allow()
    }
}

impl Access {
    /// Reports that a request was denied or, in `report` mode, would have been.
    pub fn report_denial(
        &self,
        actor: Actor<'_>,
        api: &str,
        op: Operation,
        resource: Resource<'_>,
        mode: Authorization,
    ) {
        let (enforced, reason) = match mode {
            Authorization::Off => return,
            Authorization::On => (true, "denied by ACLs"),
            Authorization::Report => {
                (false, "would be denied by ACLs; allowed because authorization is 'report'")
            }
        };
        let Actor { name: principal, host, listener } = actor;
        let denial = (principal, host, listener, api, op as u8, resource.pattern(), enforced);
        let Some(suppressed) = self.denials.due((denial, self.audit.is_enabled())) else { return };
        tracing::info!(
            %principal, %host, ?op, ?resource, refused = enforced, more = suppressed, api,
            "denied by ACLs"
        );
        let operation = &format!("{op:?}");
        let resources = &[Target::from(resource)];
        let activity = Activity { api, operation, resources, count: suppressed + 1, changed: None };
        self.audit.record_request(actor, &activity, Some(reason));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_distinct_denial_is_reported_with_bounded_memory() {
        let denials = Denials::default();
        for denial in 0..3 * MAX_TRACKED {
            assert_eq!((denials.due(denial), denials.due(denial)), (Some(0), None));
        }
        assert!(denials.recent.lock().expect("lock is not poisoned").len() <= MAX_TRACKED);
    }
}
