//! The persistent state of a streams group member.

use std::collections::BTreeMap;

use super::tasks::{contains_task, AssignedTasks};
use super::Streams;
use crate::modern;

pub(crate) type Member = modern::Member<Streams>;
pub(crate) type CurrentAssignment = modern::CurrentAssignment<Streams>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct MemberMetadata {
    /// `group.instance.id` of a static member.
    pub(crate) instance_id: Option<String>,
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

impl MemberMetadata {
    /// Returns whether a change from `previous` needs a new assignment. A static member that only
    /// restarts, possibly on another host, does not.
    pub(crate) fn needs_rebalance(&self, previous: &Self) -> bool {
        match self.instance_id {
            None => self != previous,
            Some(_) => {
                (self.topology_epoch, &self.rack_id, &self.tags, &self.process_id)
                    != (
                        previous.topology_epoch,
                        &previous.rack_id,
                        &previous.tags,
                        &previous.process_id,
                    )
            }
        }
    }
}

impl Member {
    /// Returns whether the member owns the standby task, even if its revocation is pending.
    pub(crate) fn owns_standby(&self, subtopology: &str, partition: i32) -> bool {
        let has = |held: &AssignedTasks| contains_task(&held.standby, subtopology, partition);
        has(&self.current.assigned) || has(&self.current.revoking)
    }

    /// Returns whether the member owns the active task, even if its revocation is pending.
    pub(crate) fn owns_active(&self, subtopology: &str, partition: i32) -> bool {
        let has = |held: &AssignedTasks| held.has_active(subtopology, partition);
        has(&self.current.assigned) || has(&self.current.revoking)
    }
}
