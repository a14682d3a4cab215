//! Errors that carry a message. Those that several group types report use Apache Kafka's wording.

use headrace_wire::ErrorCode;

/// The error code and message for a rejected request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection(pub ErrorCode, pub String);

pub(crate) fn invalid<T>(message: impl Into<String>) -> Result<T, Rejection> {
    Err(Rejection(ErrorCode::InvalidRequest, message.into()))
}

impl Rejection {
    pub(crate) fn group_not_found(group: &str) -> Self {
        Rejection(ErrorCode::GroupIdNotFound, format!("Group {group} not found."))
    }

    pub(crate) fn wrong_group_type(group: &str, expected: &str) -> Self {
        Rejection(ErrorCode::GroupIdNotFound, format!("Group {group} is not a {expected} group."))
    }

    pub(crate) fn group_full(group_type: &str, limit: usize) -> Self {
        let message =
            format!("The {group_type} group has reached its maximum capacity of {limit} members.");
        Rejection(ErrorCode::GroupMaxSizeReached, message)
    }

    pub(crate) fn unknown_member(group: &str, id: &str) -> Self {
        let message = format!("Member {id} is not a member of group {group}.");
        Rejection(ErrorCode::UnknownMemberId, message)
    }

    pub(crate) fn unknown_instance(instance: &str) -> Self {
        Rejection(ErrorCode::UnknownMemberId, format!("Instance id {instance} is unknown."))
    }

    pub(crate) fn fenced_instance(owner: &str, id: &str, instance: &str) -> Self {
        let message =
            format!("Static member {id} with instance id {instance} was fenced by member {owner}.");
        Rejection(ErrorCode::FencedInstanceId, message)
    }

    /// `units` names what the group assigns: partitions or tasks.
    pub(crate) fn fenced_epoch(group_type: &str, units: &str, epoch: i32, current: i32) -> Self {
        let comparison = if epoch > current { "greater" } else { "smaller" };
        let message = format!(
            "The {group_type} group member has a {comparison} member epoch ({epoch}) than the one \
             known by the group coordinator ({current}). The member must abandon all its {units} \
             and rejoin."
        );
        Rejection(ErrorCode::FencedMemberEpoch, message)
    }
}
