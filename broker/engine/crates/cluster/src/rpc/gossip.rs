//! Gossip messages, which carry a node's leaderships, ISRs and status.
//!
//! Changes are sent immediately and the full state periodically. A message without leaders is a
//! heartbeat.

use bytes::Bytes;
use headrace_raft::{DecodeError, FrameDecoder, FrameWriter};

use crate::image::{NodeId, ReplicaGroupId};
use crate::partition::LeaderInfo;

const FORMAT: u8 = 1;
const FLAG_DRAINING: u8 = 1;
const FLAG_COMPLETE: u8 = 2;
const FLAG_LOSSES: u8 = 4;
const FLAG_METADATA_LOSSES: u8 = 8;
const FLAG_MISSING_TOPICS: u8 = 16;
/// The minimum encoded size of a leader entry: group, epoch and ISR length.
const MIN_LEADER_BYTES: usize = 3;
const MAX_IN_SYNC: u64 = 1024;
const MAX_REASON_BYTES: usize = 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gossip {
    /// The sender must not be given leadership.
    pub draining: bool,
    /// `leaders` lists every group that the sender leads. Nodes before 0.3.0 never set it.
    pub complete: bool,
    /// The sender has lost offsets that no operator has acknowledged. Ignored before 0.4.0.
    pub has_losses: bool,
    /// They include entries of the controller's log.
    pub has_lost_metadata: bool,
    /// The sender has recently refused to create a topic automatically. Ignored before 0.5.0.
    pub has_missing_topics: bool,
    /// Groups that the sender leads. An empty ISR means that it stepped down in that epoch without
    /// a successor; older releases ignore such entries.
    pub leaders: Vec<(ReplicaGroupId, LeaderInfo)>,
    /// The sender's wall clock, Unix ms. Older releases omit and ignore this and later fields.
    pub now_ms: Option<i64>,
    /// The reason the sender is degraded, if it is.
    pub degraded_reason: Option<String>,
}

impl Gossip {
    pub fn encode(&self) -> Vec<Bytes> {
        let mut out = FrameWriter::new();
        out.put_u8(FORMAT);
        let flag = |set: bool, flag: u8| if set { flag } else { 0 };
        let status = flag(self.draining, FLAG_DRAINING)
            | flag(self.has_losses, FLAG_LOSSES)
            | flag(self.has_missing_topics, FLAG_MISSING_TOPICS)
            | flag(self.has_lost_metadata, FLAG_METADATA_LOSSES);
        out.put_u8(status | flag(self.complete, FLAG_COMPLETE));
        out.put_varint(self.leaders.len() as u64);
        for (group, info) in &self.leaders {
            out.put_varint(*group);
            out.put_varint(u64::try_from(info.epoch).unwrap_or(0));
            out.put_varint(info.in_sync.len() as u64);
            for &node in &info.in_sync {
                out.put_varint(u64::try_from(node).unwrap_or(0));
            }
        }
        let Some(now_ms) = self.now_ms else { return out.into_chunks() };
        out.put_varint(u64::try_from(now_ms).unwrap_or(0));
        if let Some(degraded_reason) = &self.degraded_reason {
            let truncated =
                &degraded_reason.as_bytes()[..degraded_reason.len().min(MAX_REASON_BYTES)];
            out.put_bytes(&Bytes::copy_from_slice(truncated));
        }
        out.into_chunks()
    }

    pub fn decode(data: Bytes, sender: NodeId) -> Result<Gossip, DecodeError> {
        let mut input = FrameDecoder::new(data);
        let format = input.u8()?;
        if format != FORMAT {
            return Err(DecodeError::Kind(format));
        }
        let flags = input.u8()?;
        let (draining, complete) = (flags & FLAG_DRAINING != 0, flags & FLAG_COMPLETE != 0);
        let count = input.varint()?;
        if count > (input.remaining() / MIN_LEADER_BYTES) as u64 {
            return Err(DecodeError::Truncated);
        }
        let mut leaders = Vec::with_capacity(count as usize);
        for _ in 0..count {
            let group = input.varint()?;
            let epoch = to_i32(input.varint()?)?;
            let replicas = input.varint()?;
            if replicas > MAX_IN_SYNC {
                return Err(DecodeError::Number);
            }
            let in_sync = (0..replicas).map(|_| to_i32(input.varint()?));
            let in_sync = in_sync.collect::<Result<Vec<NodeId>, _>>()?;
            leaders.push((group, LeaderInfo { leader: sender, epoch, in_sync }));
        }
        let now_ms = match input.remaining() {
            0 => None,
            _ => Some(i64::try_from(input.varint()?).map_err(|_| DecodeError::Number)?),
        };
        let degraded_reason = match input.remaining() {
            0 => None,
            _ => Some(String::from_utf8_lossy(&input.bytes()?).into_owned()),
        };
        let has_losses = flags & FLAG_LOSSES != 0;
        Ok(Gossip {
            draining,
            complete,
            has_losses,
            has_lost_metadata: flags & FLAG_METADATA_LOSSES != 0,
            has_missing_topics: flags & FLAG_MISSING_TOPICS != 0,
            leaders,
            now_ms,
            degraded_reason,
        })
    }
}

fn to_i32(number: u64) -> Result<i32, DecodeError> {
    i32::try_from(number).map_err(|_| DecodeError::Number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gossip_round_trips_and_truncation_is_detected() {
        let info = |epoch| LeaderInfo { leader: 3, epoch, in_sync: vec![0, 3, 900] };
        let leaders = vec![(0, info(1)), (9_999, info(70_000))];
        let old = Gossip {
            draining: true,
            complete: true,
            has_losses: true,
            has_lost_metadata: true,
            has_missing_topics: true,
            leaders,
            ..Gossip::default()
        };
        let old_len = old.encode().concat().len();
        let gossip = Gossip { now_ms: Some(1_800_000_000_000), ..old.clone() };
        let degraded = Gossip { degraded_reason: Some("full".into()), ..gossip.clone() };
        assert_eq!(Gossip::decode(degraded.encode().concat().into(), 3), Ok(degraded));
        let bytes = Bytes::from(gossip.encode().concat());
        assert_eq!(Gossip::decode(bytes.clone(), 3), Ok(gossip));
        assert_eq!(Gossip::decode(bytes.slice(..old_len), 3), Ok(old), "the older format");
        for len in (0..bytes.len()).filter(|&len| len != old_len) {
            assert!(Gossip::decode(bytes.slice(..len), 3).is_err());
        }
        let oversized = Bytes::from_static(&[1, 0, 0xff, 0xff, 0xff, 0xff, 0x0f]);
        assert_eq!(Gossip::decode(oversized, 3), Err(DecodeError::Truncated));
    }
}
