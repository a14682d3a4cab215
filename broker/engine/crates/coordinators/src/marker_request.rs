//! WriteTxnMarkers with an extension that identifies the transaction of each marker.
//!
//! Before KIP-890, one producer epoch spans many transactions, so a marker is indistinguishable
//! from a delayed duplicate. After deciding the outcome, the coordinator therefore reads each
//! partition's high watermark and sends it with the marker. The next transaction cannot have begun
//! by then, so it starts at or above that offset under any later leader, and the partition rejects
//! the stale marker.

use headrace_wire::messages::write_txn_markers::WritableTxnMarker;
use headrace_wire::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use headrace_wire::{
    ApiKey, DecodeError, EncodeError, Message, Reader, Request, TaggedFields, Writer,
};

/// A tagged field (KIP-482) far above those of Apache Kafka. Older nodes skip it.
const TAG_BEGAN_BEFORE: u32 = 10_000;
const TAG_DECIDED_MS: u32 = 10_001;
const MIN_MARKER_BYTES: usize = 17;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct MarkerRequest {
    pub markers: Vec<WritableTxnMarker>,
    /// For each partition in request order, an offset below which its transaction began; or empty.
    pub began_before: Vec<i64>,
    /// See [`headrace_wire::marker::Marker::decided_ms`].
    pub decided_ms: Option<i64>,
}

impl Message for MarkerRequest {
    const NAME: &'static str = WriteTxnMarkersRequest::NAME;
    const MIN_VERSION: i16 = WriteTxnMarkersRequest::MIN_VERSION;
    const MAX_VERSION: i16 = WriteTxnMarkersRequest::MAX_VERSION;

    fn decode(buf: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let markers =
            buf.array(true, MIN_MARKER_BYTES, |buf| WritableTxnMarker::decode(buf, version))?;
        let (mut began_before, mut decided_ms) = (Vec::new(), None);
        buf.tagged_fields(|tag, field| {
            match tag {
                TAG_BEGAN_BEFORE => {
                    began_before = field.array(true, size_of::<i64>(), Reader::i64)?;
                }
                TAG_DECIDED_MS => decided_ms = Some(field.i64()?),
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(MarkerRequest { markers, began_before, decided_ms })
    }

    fn encode(&self, out: &mut Writer, version: i16) -> Result<(), EncodeError> {
        out.array(&self.markers, true, |out, marker| marker.encode(out, version))?;
        let mut tags = TaggedFields::default();
        tags.put(TAG_BEGAN_BEFORE, |field| {
            field.array(&self.began_before, true, |field, offset| {
                field.i64(*offset);
                Ok(())
            })
        })?;
        if let Some(decided_ms) = self.decided_ms {
            tags.put(TAG_DECIDED_MS, |field| {
                field.i64(decided_ms);
                Ok(())
            })?;
        }
        out.tagged_fields(tags);
        Ok(())
    }
}

impl Request for MarkerRequest {
    const KEY: ApiKey = ApiKey::WriteTxnMarkers;
    type Response = WriteTxnMarkersResponse;
}
