//! Topology descriptions (KIP-1331): the processing graph that a member pushes for tools to show.
//!
//! A description is kept only in memory. A new coordinator requests it again.

use headrace_wire::messages::streams_group_describe::TopologyDescription;
use headrace_wire::messages::streams_group_topology_description_update as update;
use headrace_wire::messages::StreamsGroupTopologyDescriptionUpdateRequest;
use headrace_wire::{ErrorCode, Reader, Writer};

use super::StreamsGroup;
use crate::modern::GroupContext;
use crate::rejection::{invalid, Rejection};

/// Limits the memory that one group's description takes.
const MAX_ENCODED_BYTES: usize = 1 << 20;
/// How long a member has to push the description before it is requested again.
const REQUEST_INTERVAL_MS: i64 = 30_000;
/// The first StreamsGroupDescribe version with descriptions.
const DESCRIBE_VERSION: i16 = 1;
/// Node types.
const SOURCE: i8 = 1;
const PROCESSOR: i8 = 2;
const SINK: i8 = 3;

#[derive(Debug, Default)]
pub(super) enum Description {
    #[default]
    Missing,
    Requested {
        until_ms: i64,
    },
    /// Not requested again, because every member would push the same description.
    TooLarge,
    Stored(TopologyDescription),
}

impl Description {
    /// Returns whether to request the description now. One member is asked at a time.
    pub(super) fn request(&mut self, now_ms: i64) -> bool {
        let is_due = match self {
            Description::Missing => true,
            Description::Requested { until_ms } => *until_ms <= now_ms,
            Description::TooLarge | Description::Stored(_) => false,
        };
        if is_due {
            *self = Description::Requested { until_ms: now_ms.saturating_add(REQUEST_INTERVAL_MS) };
        }
        is_due
    }
}

/// Performs the validation that does not depend on group state.
pub(crate) fn check(
    request: &StreamsGroupTopologyDescriptionUpdateRequest,
) -> Result<(), Rejection> {
    if request.member_id.is_empty() {
        return invalid("MemberId can't be empty.");
    }
    if request.group_id.trim().is_empty() {
        return invalid("GroupId can't be empty.");
    }
    Ok(())
}

impl StreamsGroup {
    pub(crate) fn update_description(
        &mut self,
        ctx: GroupContext,
        request: &StreamsGroupTopologyDescriptionUpdateRequest,
    ) -> Result<(), Rejection> {
        let state = self.durable().ok_or_else(|| Rejection::group_not_found(ctx.group_id))?;
        if !state.members.contains_key(&*request.member_id) {
            return Err(Rejection::unknown_member(ctx.group_id, &request.member_id));
        }
        let epoch = state.protocol.topology.as_ref().map_or(-1, |topology| topology.epoch);
        if request.topology_epoch != epoch {
            let described = request.topology_epoch;
            return invalid(format!("The group's topology epoch is {epoch}, not {described}."));
        }
        check_node_types(&request.topology_description)?;
        let Some(description) = owned(&request.topology_description) else {
            if !matches!(self.local.description, Description::Stored(_)) {
                self.local.description = Description::TooLarge;
            }
            let message = format!("The description is larger than {MAX_ENCODED_BYTES} bytes.");
            return Err(Rejection(ErrorCode::StreamsTopologyDescriptionUpdateFailed, message));
        };
        self.local.description = Description::Stored(description);
        Ok(())
    }
}

/// Rejects node types that clients could not describe.
fn check_node_types(description: &update::TopologyDescription) -> Result<(), Rejection> {
    let mut nodes = description.subtopologies.iter().flat_map(|subtopology| &subtopology.nodes);
    if let Some(node) = nodes.find(|node| !(SOURCE..=SINK).contains(&node.node_type)) {
        return invalid(format!("Node type {} is unknown.", node.node_type));
    }
    let mut stores = description.global_stores.iter();
    match stores.all(|s| (s.source.node_type, s.processor.node_type) == (SOURCE, PROCESSOR)) {
        true => Ok(()),
        false => invalid("A global store must consist of a source node and a processor node."),
    }
}

/// Copies a description out of its request, unless it is too large. Both APIs use one encoding.
fn owned(description: &update::TopologyDescription) -> Option<TopologyDescription> {
    let mut out = Writer::new();
    description.encode(&mut out, 0).ok().filter(|()| out.len() <= MAX_ENCODED_BYTES)?;
    TopologyDescription::decode(&mut Reader::new(out.into_bytes()), DESCRIBE_VERSION).ok()
}
