//! Entry payloads and their encoding as record batches.
//!
//! Client entries are stored unchanged. Other entries become Raft-only batches
//! (`wire::batch::raft_only`) that start with a kind byte. A membership change adds an action byte,
//! the peer ID and the goal version (0 if absent). A log start change and a tombstone horizon add
//! the offset, and a tier change the application's bytes. Integers are 8 bytes, big-endian.

use bytes::{BufMut, Bytes, BytesMut};
use headrace_log::LogEntry;
use headrace_wire::batch::{self, BatchHeader, HEADER_BYTES};
use raft::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType};

use crate::source::SourceError;
use crate::PeerId;

const KIND_EMPTY: u8 = batch::NO_CHANGE[0];
const KIND_MEMBERSHIP: u8 = 1;
const KIND_START: u8 = 2;
const KIND_TIER: u8 = 3;
const KIND_HORIZON: u8 = 4;
/// Starts the context of a tier change. That of a log start change is a non-negative integer.
const TIER_CONTEXT: u8 = 0xff;
const HORIZON_CONTEXT: u8 = 0xfe;
const MEMBERSHIP_BYTES: usize = 17;
/// Kafka's value for "no timestamp".
const NO_TIMESTAMP_MS: i64 = -1;

/// A single-peer membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    /// Adds a voter or promotes a learner.
    AddVoter(PeerId),
    /// Adds a non-voting member.
    AddLearner(PeerId),
    Remove(PeerId),
}

impl Membership {
    /// Encodes the change for a log that ends at `offset`. Fails if `term` exceeds `i32::MAX`.
    pub fn into_batch(self, offset: i64, term: u64) -> Result<Bytes, SourceError> {
        Payload::Membership { change: self, goal: 0 }.into_batch(offset, term)
    }

    /// Decodes a stored entry, if it is a membership change.
    pub fn from_batch(batch: &Bytes) -> Option<Membership> {
        match Payload::from_batch(batch) {
            Ok((Payload::Membership { change, .. }, _)) => Some(change),
            _ => None,
        }
    }

    pub fn peer(self) -> PeerId {
        let (Membership::AddVoter(peer) | Membership::AddLearner(peer) | Membership::Remove(peer)) =
            self;
        peer
    }

    pub(crate) fn encode(self, goal: u64) -> Bytes {
        let (action, peer) = match self {
            Membership::AddVoter(peer) => (0, peer),
            Membership::AddLearner(peer) => (1, peer),
            Membership::Remove(peer) => (2, peer),
        };
        let mut out = BytesMut::with_capacity(MEMBERSHIP_BYTES);
        out.put_u8(action);
        out.put_u64(peer);
        out.put_u64(goal);
        out.freeze()
    }

    pub(crate) fn decode(data: &[u8]) -> Option<Payload> {
        let (action, rest) = data.split_first()?;
        let (peer, goal) = rest.split_first_chunk()?;
        let goal = match goal {
            [] => 0,
            goal => u64::from_be_bytes(goal.try_into().ok()?),
        };
        let peer = PeerId::from_be_bytes(*peer);
        let change = match action {
            _ if peer == 0 => return None,
            0 => Membership::AddVoter(peer),
            1 => Membership::AddLearner(peer),
            2 => Membership::Remove(peer),
            _ => return None,
        };
        Some(Payload::Membership { change, goal })
    }

    pub(crate) fn conf_change(self) -> ConfChange {
        let (kind, peer) = match self {
            Membership::AddVoter(peer) => (ConfChangeType::AddNode, peer),
            Membership::AddLearner(peer) => (ConfChangeType::AddLearnerNode, peer),
            Membership::Remove(peer) => (ConfChangeType::RemoveNode, peer),
        };
        let mut change = ConfChange::default();
        change.set_change_type(kind);
        change.node_id = peer;
        change
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The first entry of a term, or a barrier.
    Empty,
    Membership {
        change: Membership,
        /// Version of the replica goal that prompted the change.
        goal: u64,
    },
    /// Advances the log start offset, deleting the records below it.
    Start(i64),
    /// Changes which records are in the bucket. Opaque to this crate.
    Tier(Bytes),
    /// Every member has compacted its log up to this offset, so tombstones below it may expire.
    Horizon(i64),
    /// A whole record batch, stamped with its offset and the term.
    Batch(Bytes),
    /// Committed entries that compaction has removed. Only appends have it.
    Range { entries: u64, end_offset: i64 },
}

impl Payload {
    /// raft-rs parses a proposed membership change's `data` as protobuf, so membership and log
    /// start payloads use `context` instead. Network input is never parsed as protobuf.
    pub(crate) fn from_entry(entry: &Entry) -> Option<Payload> {
        if entry.get_entry_type() != EntryType::EntryNormal {
            return Membership::decode(&entry.context);
        }
        if entry.data.is_empty() {
            return match entry.context.first() {
                None => Some(Payload::Empty),
                Some(&TIER_CONTEXT) => Some(Payload::Tier(entry.context.slice(1..))),
                Some(&HORIZON_CONTEXT) => decode_offset(&entry.context[1..]).map(Payload::Horizon),
                Some(_) => decode_offset(&entry.context).map(Payload::Start),
            };
        }
        Some(Payload::Batch(entry.data.clone()))
    }

    /// Like [`Payload::from_entry`], but moves a batch out of the entry.
    pub(crate) fn take_from(entry: &mut Entry) -> Option<Payload> {
        match entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty() {
            true => Some(Payload::Batch(std::mem::take(&mut entry.data))),
            false => Payload::from_entry(entry),
        }
    }

    pub(crate) fn into_entry(self, index: u64, term: u64) -> Entry {
        let mut entry = Entry { index, term, ..Entry::default() };
        match self {
            Payload::Empty | Payload::Range { .. } => {}
            Payload::Membership { change, goal } => {
                entry.set_entry_type(EntryType::EntryConfChange);
                entry.context = change.encode(goal);
            }
            Payload::Start(offset) => entry.context = offset.to_be_bytes().to_vec().into(),
            Payload::Tier(change) => entry.context = [&[TIER_CONTEXT], &*change].concat().into(),
            Payload::Horizon(offset) => entry.context = tagged(HORIZON_CONTEXT, offset),
            Payload::Batch(batch) => entry.data = batch,
        }
        entry
    }

    /// Encodes consecutive entries, given as index, term and payload, for a log that ends at
    /// `offset`.
    pub(crate) fn to_stored(
        entries: impl Iterator<Item = Result<(u64, u64, Payload), SourceError>>,
        mut previous_term: Option<u64>,
        mut offset: i64,
    ) -> Result<Vec<LogEntry>, SourceError> {
        let mut stored = Vec::with_capacity(entries.size_hint().0);
        for entry in entries {
            let (index, term, payload) = entry?;
            let batch = payload
                .into_batch_after(previous_term.replace(term), offset, term)
                .map_err(|error| SourceError::Corrupt(format!("entry {index}: {error}")))?;
            let header = BatchHeader::parse(&batch)
                .map_err(|_| SourceError::corrupt("an entry is not a batch"))?;
            offset = header.next_offset();
            stored.push(LogEntry { index, term, batch });
        }
        Ok(stored)
    }

    /// Like [`Payload::into_batch`], but the first entry of a term records the previous term.
    fn into_batch_after(
        self,
        previous_term: Option<u64>,
        offset: i64,
        term: u64,
    ) -> Result<Bytes, SourceError> {
        let epochs = (previous_term.map(i32::try_from), i32::try_from(term));
        match (&self, epochs) {
            (Payload::Empty, (Some(Ok(previous)), Ok(epoch))) if previous < epoch => {
                Ok(batch::begin_epoch(offset, epoch, previous).into())
            }
            _ => self.into_batch(offset, term),
        }
    }

    /// Encodes the payload for storage. `offset` is the previous entry's end offset.
    pub(crate) fn into_batch(self, offset: i64, term: u64) -> Result<Bytes, SourceError> {
        let epoch = i32::try_from(term)
            .map_err(|_| SourceError::corrupt("term exceeds the maximum leader epoch"))?;
        let payload = match self {
            Payload::Batch(batch) => {
                let header = BatchHeader::parse(&batch)
                    .map_err(|_| SourceError::corrupt("an entry is not a batch"))?;
                if header.base_offset != offset || header.is_raft_only() || header.is_range() {
                    let reason = format!(
                        "batch in term {term} has base offset {}, but the log ends at {offset}",
                        header.base_offset
                    );
                    return Err(SourceError::Corrupt(reason));
                }
                return Ok(batch);
            }
            Payload::Range { entries, end_offset } => {
                let offsets = i32::try_from(end_offset - offset).ok().filter(|&count| count >= 0);
                let offsets = offsets.ok_or(SourceError::corrupt("a range has invalid offsets"))?;
                return Ok(batch::range(offset, epoch, entries, offsets).into());
            }
            Payload::Empty => Bytes::from_static(&[KIND_EMPTY]),
            Payload::Membership { change, goal } => {
                let mut out = BytesMut::with_capacity(1 + MEMBERSHIP_BYTES);
                out.put_u8(KIND_MEMBERSHIP);
                out.extend_from_slice(&change.encode(goal));
                out.freeze()
            }
            Payload::Start(start) => tagged(KIND_START, start),
            Payload::Horizon(horizon) => tagged(KIND_HORIZON, horizon),
            Payload::Tier(change) => [&[KIND_TIER], &*change].concat().into(),
        };
        Ok(Bytes::from(batch::raft_only(offset, epoch, NO_TIMESTAMP_MS, &payload)))
    }

    /// Reads an entry back from the log.
    pub(crate) fn from_batch(batch: &Bytes) -> Result<(Payload, BatchHeader), SourceError> {
        let header = BatchHeader::parse(batch)
            .map_err(|_| SourceError::corrupt("a stored entry is not a batch"))?;
        if header.is_range() {
            let (entries, end_offset) = (header.entry_count(), header.next_offset());
            return Ok((Payload::Range { entries, end_offset }, header));
        }
        if !header.is_raft_only() {
            return Ok((Payload::Batch(batch.clone()), header));
        }
        let payload = &batch[HEADER_BYTES..header.size_bytes];
        let parsed = match payload.split_first() {
            Some((&KIND_EMPTY, [])) => Some(Payload::Empty),
            Some((&KIND_MEMBERSHIP, rest)) => Membership::decode(rest),
            Some((&KIND_START, rest)) => decode_offset(rest).map(Payload::Start),
            Some((&KIND_HORIZON, rest)) => decode_offset(rest).map(Payload::Horizon),
            Some((&KIND_TIER, rest)) => Some(Payload::Tier(Bytes::copy_from_slice(rest))),
            _ => None,
        };
        let payload = parsed.ok_or(SourceError::corrupt("unknown Raft-only batch kind"))?;
        Ok((payload, header))
    }
}

fn tagged(tag: u8, offset: i64) -> Bytes {
    [&[tag], &offset.to_be_bytes()[..]].concat().into()
}

fn decode_offset(data: &[u8]) -> Option<i64> {
    Some(i64::from_be_bytes(data.try_into().ok()?)).filter(|&offset| offset >= 0)
}

/// Converts a stored entry to a raft-rs entry. A range becomes its last entry before `high`.
pub(crate) fn from_stored(stored: &LogEntry, high: u64) -> Result<Entry, SourceError> {
    let (payload, header) = Payload::from_batch(&stored.batch)?;
    Ok(payload.into_entry(high.min(stored.index + header.entry_count()) - 1, stored.term))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raft_only_entries_round_trip() {
        let payloads = [
            Payload::Empty,
            Payload::Membership { change: Membership::AddVoter(7), goal: 0 },
            Payload::Membership { change: Membership::AddLearner(u64::MAX), goal: u64::MAX },
            Payload::Membership { change: Membership::Remove(1), goal: 3 },
            Payload::Start(77),
            Payload::Tier(Bytes::from_static(b"7 bytes")),
            Payload::Horizon(i64::MAX),
        ];
        for payload in payloads {
            let batch = payload.clone().into_batch(55, 3).unwrap();
            let (decoded, header) = Payload::from_batch(&batch).unwrap();
            assert_eq!(decoded, payload);
            assert_eq!(Payload::from_entry(&decoded.into_entry(1, 3)), Some(payload));
            assert_eq!((header.next_offset(), header.leader_epoch), (55, 3));
        }
    }

    #[test]
    fn invalid_client_batch_is_rejected() {
        let batch = Bytes::from(batch::raft_only(10, 1, 0, b""));
        assert!(Payload::Batch(batch).into_batch(10, 1).is_err(), "takes no offset");
        assert!(Payload::Batch(Bytes::from_static(b"junk")).into_batch(0, 1).is_err());
    }

    #[test]
    fn legacy_membership_change_has_goal_zero() {
        let batch = Bytes::from(batch::raft_only(0, 1, 0, b"\x01\x02\0\0\0\0\0\0\0\x04"));
        let (payload, _) = Payload::from_batch(&batch).unwrap();
        assert_eq!(payload, Payload::Membership { change: Membership::Remove(4), goal: 0 });
    }

    #[test]
    fn unknown_kinds_are_rejected() {
        for payload in [
            &b""[..],
            b"\x09",
            b"\x01",
            b"\x01\x05\0\0\0\0\0\0\0\x01",
            b"\x01\x01\0\0\0\0\0\0\0\x01\0",
            b"\x00x",
            b"\x02",
            b"\x02\xff\0\0\0\0\0\0\0",
        ] {
            let batch = Bytes::from(batch::raft_only(0, 1, 0, payload));
            assert!(Payload::from_batch(&batch).is_err(), "{payload:?}");
        }
    }
}
