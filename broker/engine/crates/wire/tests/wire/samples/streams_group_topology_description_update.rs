// Written by generate.py from Kafka's message descriptions; do not edit.
use super::{Draw, Sample};
use headrace_wire::messages::streams_group_topology_description_update::*;

impl Sample for StreamsGroupTopologyDescriptionUpdateRequest {
    fn sample(draw: &mut Draw, version: i16) -> Self {
        Self {
            group_id: draw.string(),
            member_id: draw.string(),
            topology_epoch: draw.i32(),
            topology_description: TopologyDescription::sample(draw, version),
        }
    }
}
impl Sample for TopologyDescription {
    fn sample(draw: &mut Draw, version: i16) -> Self {
        Self {
            subtopologies: draw.array(|draw| TopologyDescriptionSubtopology::sample(draw, version)),
            global_stores: draw.array(|draw| TopologyDescriptionGlobalStore::sample(draw, version)),
        }
    }
}
impl Sample for TopologyDescriptionSubtopology {
    fn sample(draw: &mut Draw, version: i16) -> Self {
        Self {
            subtopology_id: draw.string(),
            nodes: draw.array(|draw| TopologyDescriptionNode::sample(draw, version)),
        }
    }
}
impl Sample for TopologyDescriptionNode {
    fn sample(draw: &mut Draw, _version: i16) -> Self {
        Self {
            name: draw.string(),
            node_type: draw.i8(),
            source_topics: draw.array(|draw| draw.string()),
            sink_topic: draw.option(|draw| draw.string()),
            stores: draw.array(|draw| draw.string()),
            successors: draw.array(|draw| draw.string()),
        }
    }
}
impl Sample for TopologyDescriptionGlobalStore {
    fn sample(draw: &mut Draw, version: i16) -> Self {
        Self {
            source: TopologyDescriptionNode::sample(draw, version),
            processor: TopologyDescriptionNode::sample(draw, version),
        }
    }
}
impl Sample for StreamsGroupTopologyDescriptionUpdateResponse {
    fn sample(draw: &mut Draw, _version: i16) -> Self {
        Self {
            throttle_time_ms: draw.i32(),
            error_code: draw.i16(),
            error_message: draw.option(|draw| draw.string()),
        }
    }
}
