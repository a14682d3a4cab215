// Written by generate.py from Kafka's message descriptions; do not edit.
//! `streams_group_topology_description_update`: [`StreamsGroupTopologyDescriptionUpdateRequest`] and [`StreamsGroupTopologyDescriptionUpdateResponse`].
#![allow(missing_docs)]

use crate::message::{Message, Request};
use crate::writer::Writer;
use crate::{ApiKey, DecodeError, EncodeError, Reader, Str};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsGroupTopologyDescriptionUpdateRequest {
    pub group_id: Str,
    pub member_id: Str,
    pub topology_epoch: i32,
    pub topology_description: TopologyDescription,
}

impl StreamsGroupTopologyDescriptionUpdateRequest {
    pub const MIN_VERSION: i16 = 0;
    pub const MAX_VERSION: i16 = 0;
    pub fn decode(buf: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        if !(Self::MIN_VERSION..=Self::MAX_VERSION).contains(&version) {
            return Err(DecodeError::Version {
                message: "StreamsGroupTopologyDescriptionUpdateRequest",
                version,
            });
        }
        let group_id = buf.string(true)?;
        let member_id = buf.string(true)?;
        let topology_epoch = buf.i32()?;
        let topology_description = TopologyDescription::decode(buf, version)?;
        buf.skip_tagged_fields()?;
        Ok(Self { group_id, member_id, topology_epoch, topology_description })
    }

    pub fn encode(&self, out: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if !(Self::MIN_VERSION..=Self::MAX_VERSION).contains(&version) {
            return Err(EncodeError::Version {
                message: "StreamsGroupTopologyDescriptionUpdateRequest",
                version,
            });
        }
        out.string(&self.group_id, true)?;
        out.string(&self.member_id, true)?;
        out.i32(self.topology_epoch);
        self.topology_description.encode(out, version)?;
        out.no_tagged_fields();
        Ok(())
    }
}
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopologyDescription {
    pub subtopologies: Vec<TopologyDescriptionSubtopology>,
    pub global_stores: Vec<TopologyDescriptionGlobalStore>,
}

impl TopologyDescription {
    pub fn decode(buf: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let subtopologies =
            buf.array(true, 3, |buf| TopologyDescriptionSubtopology::decode(buf, version))?;
        let global_stores =
            buf.array(true, 15, |buf| TopologyDescriptionGlobalStore::decode(buf, version))?;
        buf.skip_tagged_fields()?;
        Ok(Self { subtopologies, global_stores })
    }

    pub fn encode(&self, out: &mut Writer, version: i16) -> Result<(), EncodeError> {
        out.array(&self.subtopologies, true, |out, value| value.encode(out, version))?;
        out.array(&self.global_stores, true, |out, value| value.encode(out, version))?;
        out.no_tagged_fields();
        Ok(())
    }
}
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopologyDescriptionSubtopology {
    pub subtopology_id: Str,
    pub nodes: Vec<TopologyDescriptionNode>,
}

impl TopologyDescriptionSubtopology {
    pub fn decode(buf: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let subtopology_id = buf.string(true)?;
        let nodes = buf.array(true, 7, |buf| TopologyDescriptionNode::decode(buf, version))?;
        buf.skip_tagged_fields()?;
        Ok(Self { subtopology_id, nodes })
    }

    pub fn encode(&self, out: &mut Writer, version: i16) -> Result<(), EncodeError> {
        out.string(&self.subtopology_id, true)?;
        out.array(&self.nodes, true, |out, value| value.encode(out, version))?;
        out.no_tagged_fields();
        Ok(())
    }
}
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopologyDescriptionNode {
    pub name: Str,
    pub node_type: i8,
    pub source_topics: Vec<Str>,
    pub sink_topic: Option<Str>,
    pub stores: Vec<Str>,
    pub successors: Vec<Str>,
}

impl TopologyDescriptionNode {
    pub fn decode(buf: &mut Reader, _version: i16) -> Result<Self, DecodeError> {
        let name = buf.string(true)?;
        let node_type = buf.i8()?;
        let source_topics = buf.array(true, 1, |buf| buf.string(true))?;
        let sink_topic = buf.nullable_string(true)?;
        let stores = buf.array(true, 1, |buf| buf.string(true))?;
        let successors = buf.array(true, 1, |buf| buf.string(true))?;
        buf.skip_tagged_fields()?;
        Ok(Self { name, node_type, source_topics, sink_topic, stores, successors })
    }

    pub fn encode(&self, out: &mut Writer, _version: i16) -> Result<(), EncodeError> {
        out.string(&self.name, true)?;
        out.i8(self.node_type);
        out.array(&self.source_topics, true, |out, value| out.string(value, true))?;
        out.nullable_string(self.sink_topic.as_deref(), true)?;
        out.array(&self.stores, true, |out, value| out.string(value, true))?;
        out.array(&self.successors, true, |out, value| out.string(value, true))?;
        out.no_tagged_fields();
        Ok(())
    }
}
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopologyDescriptionGlobalStore {
    pub source: TopologyDescriptionNode,
    pub processor: TopologyDescriptionNode,
}

impl TopologyDescriptionGlobalStore {
    pub fn decode(buf: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let source = TopologyDescriptionNode::decode(buf, version)?;
        let processor = TopologyDescriptionNode::decode(buf, version)?;
        buf.skip_tagged_fields()?;
        Ok(Self { source, processor })
    }

    pub fn encode(&self, out: &mut Writer, version: i16) -> Result<(), EncodeError> {
        self.source.encode(out, version)?;
        self.processor.encode(out, version)?;
        out.no_tagged_fields();
        Ok(())
    }
}
impl Message for StreamsGroupTopologyDescriptionUpdateRequest {
    const NAME: &'static str = "StreamsGroupTopologyDescriptionUpdateRequest";
    const MIN_VERSION: i16 = Self::MIN_VERSION;
    const MAX_VERSION: i16 = Self::MAX_VERSION;
    fn decode(buf: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        Self::decode(buf, version)
    }
    fn encode(&self, out: &mut Writer, version: i16) -> Result<(), EncodeError> {
        self.encode(out, version)
    }
}
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsGroupTopologyDescriptionUpdateResponse {
    pub throttle_time_ms: i32,
    pub error_code: i16,
    pub error_message: Option<Str>,
}

impl StreamsGroupTopologyDescriptionUpdateResponse {
    pub const MIN_VERSION: i16 = 0;
    pub const MAX_VERSION: i16 = 0;
    pub fn decode(buf: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        if !(Self::MIN_VERSION..=Self::MAX_VERSION).contains(&version) {
            return Err(DecodeError::Version {
                message: "StreamsGroupTopologyDescriptionUpdateResponse",
                version,
            });
        }
        let throttle_time_ms = buf.i32()?;
        let error_code = buf.i16()?;
        let error_message = buf.nullable_string(true)?;
        buf.skip_tagged_fields()?;
        Ok(Self { throttle_time_ms, error_code, error_message })
    }

    pub fn encode(&self, out: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if !(Self::MIN_VERSION..=Self::MAX_VERSION).contains(&version) {
            return Err(EncodeError::Version {
                message: "StreamsGroupTopologyDescriptionUpdateResponse",
                version,
            });
        }
        out.i32(self.throttle_time_ms);
        out.i16(self.error_code);
        out.nullable_string(self.error_message.as_deref(), true)?;
        out.no_tagged_fields();
        Ok(())
    }
}
impl Message for StreamsGroupTopologyDescriptionUpdateResponse {
    const NAME: &'static str = "StreamsGroupTopologyDescriptionUpdateResponse";
    const MIN_VERSION: i16 = Self::MIN_VERSION;
    const MAX_VERSION: i16 = Self::MAX_VERSION;
    fn decode(buf: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        Self::decode(buf, version)
    }
    fn encode(&self, out: &mut Writer, version: i16) -> Result<(), EncodeError> {
        self.encode(out, version)
    }
}
impl Request for StreamsGroupTopologyDescriptionUpdateRequest {
    const KEY: ApiKey = ApiKey::StreamsGroupTopologyDescriptionUpdate;
    type Response = StreamsGroupTopologyDescriptionUpdateResponse;
}
