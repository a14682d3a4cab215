//! Journal frames. A round contains one frame per change.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::codec::{self, Decoded, Malformed};
use crate::types::{HardState, LogEnd, LogEntry, LogMeta, LogStart, UNKNOWN_TERM};
use crate::LogId;

/// A change to one log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Create(LogMeta),
    Remove,
    /// Appends an entry, first truncating any entries at or after its index.
    Append(LogEntry),
    Hard(HardState),
    /// Replaces the log with an empty one.
    Reset(LogStart, HardState),
    /// Advances the log start and replaces the application state.
    Start(LogStart),
    /// Advances the log start for retention, keeping the application state.
    Retain(LogStart),
    /// The state of the log at the beginning of a journal file.
    Baseline(Summary),
    /// Replaces the round's appends, which were synced in the segments with all earlier entries.
    /// It is encoded as a baseline in any round but a file's first. Releases that do not know this
    /// still recover the entries, because they keep valid batches beyond the journal.
    Synced(Summary),
}

/// A log's state without its entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) meta: LogMeta,
    pub(crate) hard: HardState,
    pub(crate) start: LogStart,
    pub(crate) end: LogEnd,
}

/// Legacy baseline that records only the last index. No longer written.
const SHORT_BASELINE: u8 = 8;

impl Change {
    fn kind(&self) -> u8 {
        match self {
            Change::Create(_) => 1,
            Change::Remove => 2,
            Change::Append(_) => 3,
            Change::Hard(_) => 4,
            Change::Reset(..) => 5,
            Change::Start(_) => 6,
            Change::Retain(_) => 7,
            Change::Baseline(_) | Change::Synced(_) => 9,
        }
    }

    /// Encodes the frame. For an append, returns the batch that the caller must write after it.
    pub(crate) fn encode(&self, log_id: LogId, out: &mut BytesMut) -> Option<Bytes> {
        out.put_u8(self.kind());
        out.put_u64(log_id);
        match self {
            Change::Create(meta) => codec::put_meta(out, *meta),
            Change::Remove => {}
            Change::Append(entry) => {
                out.put_u64(entry.index);
                out.put_u64(entry.term);
                out.put_u32(u32::try_from(entry.batch.len()).expect("a batch is below 2 GiB"));
                return Some(entry.batch.clone());
            }
            Change::Hard(hard) => codec::put_hard_state(out, *hard),
            Change::Reset(start, hard) => {
                codec::put_start(out, start);
                codec::put_hard_state(out, *hard);
            }
            Change::Start(start) => codec::put_start(out, start),
            Change::Retain(start) => codec::put_start_position(out, start),
            Change::Baseline(summary) | Change::Synced(summary) => {
                codec::put_meta(out, summary.meta);
                codec::put_hard_state(out, summary.hard);
                codec::put_start_position(out, &summary.start);
                codec::put_end(out, summary.end);
            }
        }
        None
    }

    pub(crate) fn decode(input: &mut Bytes) -> Decoded<(LogId, Change)> {
        let kind = codec::u8(input)?;
        let log_id = codec::u64(input)?;
        let change = match kind {
            1 => Change::Create(codec::meta(input)?),
            2 => Change::Remove,
            3 => {
                let (index, term) = (codec::counter(input)?, codec::u64(input)?);
                Change::Append(LogEntry { index, term, batch: codec::bytes(input)? })
            }
            4 => Change::Hard(codec::hard_state(input)?),
            5 => Change::Reset(codec::start(input)?, codec::hard_state(input)?),
            6 => Change::Start(codec::start(input)?),
            7 => Change::Retain(codec::start_position(input)?),
            SHORT_BASELINE | 9 => Change::Baseline(Summary {
                meta: codec::meta(input)?,
                hard: codec::hard_state(input)?,
                start: codec::start_position(input)?,
                end: match kind {
                    SHORT_BASELINE => {
                        LogEnd { index: codec::counter(input)?, term: UNKNOWN_TERM, offset: -1 }
                    }
                    _ => codec::end(input)?,
                },
            }),
            _ => return Err(Malformed),
        };
        Ok((log_id, change))
    }

    /// Decodes all frames of a round.
    pub(crate) fn decode_all(mut payload: Bytes) -> Decoded<Vec<(LogId, Change)>> {
        let mut out = Vec::new();
        while payload.has_remaining() {
            out.push(Self::decode(&mut payload)?);
        }
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_round_trip() {
        let start = LogStart { index: 4, term: 2, offset: 9, app: Bytes::from_static(b"app") };
        let position = LogStart { app: Bytes::new(), ..start.clone() };
        let hard = HardState { term: 3, vote: 1, commit: 4 };
        let entry = LogEntry { index: 5, term: 2, batch: Bytes::from_static(b"batch") };
        let meta = LogMeta { partition: 3, ..LogMeta::default() };
        let changes = vec![
            Change::Create(meta),
            Change::Append(entry),
            Change::Hard(hard),
            Change::Reset(start.clone(), hard),
            Change::Start(start),
            Change::Retain(position.clone()),
            Change::Baseline(Summary {
                meta,
                hard,
                start: position,
                end: LogEnd { index: 8, term: 3, offset: 20 },
            }),
            Change::Remove,
        ];
        let mut payload = Vec::new();
        for (log_id, change) in (1..).zip(&changes) {
            let mut out = BytesMut::new();
            let batch = change.encode(log_id, &mut out);
            payload.extend_from_slice(&out);
            payload.extend_from_slice(&batch.unwrap_or_default());
        }
        let payload = Bytes::from(payload);
        let decoded = Change::decode_all(payload.clone()).unwrap();
        assert_eq!(decoded, (1..).zip(changes).collect::<Vec<_>>());
        for len in 1..payload.len() {
            // A truncated payload must never cause a panic.
            let _ = Change::decode_all(payload.slice(..len));
        }
    }

    #[test]
    fn legacy_baseline_is_decoded() {
        let mut out = BytesMut::new();
        out.put_u8(SHORT_BASELINE);
        out.put_u64(5);
        codec::put_meta(&mut out, LogMeta::default());
        codec::put_hard_state(&mut out, HardState::default());
        codec::put_start_position(&mut out, &LogStart::default());
        out.put_u64(8);
        let (log_id, change) = Change::decode(&mut out.freeze()).unwrap();
        let end = LogEnd { index: 8, term: UNKNOWN_TERM, offset: -1 };
        let end_matches = matches!(&change, Change::Baseline(summary) if summary.end == end);
        assert!(log_id == 5 && end_matches, "{change:?}");
    }
}
