//! Shard heartbeats, which replace the per-group heartbeats of quiescent groups.

use bytes::Bytes;
use headrace_raft::{DecodeError, FrameDecoder, FrameWriter};

/// Encodes the sender's shard index and shard count.
pub fn encode(shard: u64, shards: u64) -> Vec<Bytes> {
    let mut out = FrameWriter::new();
    out.put_varint(shard);
    out.put_varint(shards);
    out.into_chunks()
}

/// Decodes the output of [`encode`].
///
/// # Errors
/// [`DecodeError`] if it is truncated.
pub fn decode(body: Bytes) -> Result<(u64, u64), DecodeError> {
    let mut input = FrameDecoder::new(body);
    Ok((input.varint()?, input.varint()?))
}
