//! The persistent state of a streams group member.

use std::collections::BTreeMap;

use super::tasks::Held;
pub(crate) use crate::consumer::member::MemberState;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Profile {
    pub(crate) rack_id: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) topology_epoch: i32,
    /// Identifies the application instance, which may have several members.
    pub(crate) process_id: String,
    /// The host and port for interactive queries.
    pub(crate) endpoint: Option<(String, u16)>,
    pub(crate) tags: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Current {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: Held,
    /// Tasks whose revocation has not been acknowledged.
    pub(crate) revoking: Held,
}

impl Current {
    /// Advances the epoch. The previous epoch is kept because the response may be lost.
    pub(crate) fn enter(&mut self, epoch: i32) {
        if self.epoch != epoch {
            self.previous_epoch = self.epoch;
            self.epoch = epoch;
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Member {
    pub(crate) profile: Profile,
    pub(crate) current: Current,
}

impl Member {
    /// Returns whether the member owns the standby task, even if its revocation is pending.
    pub(crate) fn stands_by(&self, subtopology: &str, partition: i32) -> bool {
        let has = |held: &Held| super::tasks::has(&held.standby, subtopology, partition);
        has(&self.current.assigned) || has(&self.current.revoking)
    }

    /// Returns whether the member owns the active task, even if its revocation is pending.
    pub(crate) fn runs(&self, subtopology: &str, partition: i32) -> bool {
        let has = |held: &Held| held.has_active(subtopology, partition);
        has(&self.current.assigned) || has(&self.current.revoking)
    }
}
