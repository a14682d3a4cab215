//! Keeps group IDs unique across group types. Share groups are hosted separately from the others.

use headrace_wire::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, StreamsGroupDescribeRequest,
};
use headrace_wire::{ErrorCode, Str};

use crate::context::{ApiError, RequestContext};
use crate::share::reservations::{GroupHost, Reservation};

/// The state of a group that does not exist.
const DEAD: &str = "Dead";

/// Keeps `group` from becoming a share group while a request that `may_create` it is in progress.
///
/// # Errors
/// `GROUP_ID_NOT_FOUND` if it is a share group, or a retriable coordinator error.
pub(super) async fn exclude_share<'c>(
    cx: &'c RequestContext,
    group: &str,
    group_type: &str,
    may_create: bool,
) -> Result<Option<Reservation<'c>>, ApiError> {
    if !may_create {
        return Ok(None);
    }
    let shares = &cx.broker.shares;
    let reservation = shares.reservations.reserve(group, GroupHost::Coordinator)?;
    match shares.group_host(group).await?.read(|groups| groups.contains(group)) {
        true => Err(wrong_type(group, group_type)),
        false => Ok(Some(reservation)),
    }
}

/// Reserves `group` for a new share group.
///
/// # Errors
/// `GROUP_ID_NOT_FOUND` if it is a group of another type, or a retriable coordinator error.
pub(super) async fn reserve_for_share<'c>(
    cx: &'c RequestContext,
    group: &Str,
) -> Result<Reservation<'c>, ApiError> {
    // Checked first as well, so that a misconfigured client does not disturb an existing group.
    check_unused(cx, group).await?;
    let reservation = cx.broker.shares.reservations.reserve(group, GroupHost::Share)?;
    check_unused(cx, group).await?;
    Ok(reservation)
}

async fn check_unused(cx: &RequestContext, group: &Str) -> Result<(), ApiError> {
    let coordinators = &cx.broker.coordinators;
    let ids = || vec![group.clone()];
    let request = DescribeGroupsRequest { groups: ids(), ..Default::default() };
    let classic = coordinators.describe_groups(cx.caller(), request).await.groups;
    let request = ConsumerGroupDescribeRequest { group_ids: ids(), ..Default::default() };
    let consumer = coordinators.consumer_group_describe(cx.caller(), request).await.groups;
    let request = StreamsGroupDescribeRequest { group_ids: ids(), ..Default::default() };
    let streams = coordinators.streams_group_describe(cx.caller(), request).await.groups;
    let codes = classic
        .iter()
        .filter(|group| group.error_code != 0 || group.group_state != *DEAD)
        .map(|group| group.error_code)
        .chain(consumer.iter().map(|group| group.error_code))
        .chain(streams.iter().map(|group| group.error_code));
    for code in codes {
        match ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => return Err(wrong_type(group, "share")),
            ErrorCode::GroupIdNotFound | ErrorCode::InvalidGroupId => {}
            // A loading coordinator cannot tell whether the group exists.
            error => return Err(error.into()),
        }
    }
    Ok(())
}

fn wrong_type(group: &str, group_type: &str) -> ApiError {
    ApiError::new(ErrorCode::GroupIdNotFound, format!("Group {group} is not a {group_type} group."))
}
