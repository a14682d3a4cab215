//! What a partition's Raft group has decided about its objects, and the entries that change it.
//!
//! Both are encoded as a kind byte followed by 64-bit big-endian integers.

use std::sync::Arc;

use bytes::{BufMut, Bytes};

use crate::keys::ObjectId;
use crate::manifest::{Base, Head};
use crate::span::Span;

const UPLOADED: u8 = 1;
const EVICT: u8 = 2;
/// Stands for a span without commit markers.
const NO_COMMITS: (i64, i64) = (i64::MAX, i64::MIN);

/// Identifies a manifest and its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pointer {
    pub id: ObjectId,
    pub size: u32,
    pub crc: u32,
}

/// A committed revision. Its size does not depend on the number of objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uploaded {
    pub manifest: Pointer,
    pub head: Head,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Uploaded(Arc<Uploaded>),
    /// Replicas may remove their copies of the uploaded records below this offset.
    Evict(i64),
}

impl Change {
    pub fn encode(&self) -> Bytes {
        let (kind, numbers) = match self {
            Change::Uploaded(uploaded) => (UPLOADED, uploaded.numbers()),
            Change::Evict(offset) => (EVICT, vec![*offset]),
        };
        let mut out = vec![kind];
        numbers.into_iter().for_each(|number| out.put_i64(number));
        out.into()
    }

    pub fn decode(data: &[u8]) -> Option<Change> {
        let (&kind, rest) = data.split_first()?;
        let (numbers, []) = rest.as_chunks() else { return None };
        let numbers: Vec<i64> = numbers.iter().map(|number| i64::from_be_bytes(*number)).collect();
        match (kind, &numbers[..]) {
            (UPLOADED, _) => Some(Change::Uploaded(Uploaded::from_numbers(&numbers)?.into())),
            (EVICT, &[offset]) => Some(Change::Evict(offset)),
            _ => None,
        }
    }
}

impl Uploaded {
    fn numbers(&self) -> Vec<i64> {
        let (Pointer { id, size, crc }, head) = (self.manifest, &self.head);
        let mut out = vec![id.term.into(), id.revision as i64, id.nonce as i64];
        out.extend([
            size.into(),
            crc.into(),
            head.generation.into(),
            head.written_ms,
            head.forked_ms,
        ]);
        out.extend([head.base.end, head.base.commit_ms, head.base.newest_ms, head.base.written_ms]);
        for span in [head.all, head.oldest] {
            let (first, last) = span.commits_ms.unwrap_or(NO_COMMITS);
            out.extend([span.start, span.end, span.bytes as i64, span.newest_ms, span.dated_ms]);
            out.extend([first, last]);
        }
        out.extend(head.epochs.iter().flat_map(|&(epoch, start)| [epoch.into(), start]));
        out
    }

    fn from_numbers(numbers: &[i64]) -> Option<Uploaded> {
        let (&[term, revision, nonce, size, crc, generation, written_ms, forked_ms], rest) =
            numbers.split_first_chunk()?;
        let (&[end, commit_ms, newest_ms, base_ms], rest) = rest.split_first_chunk()?;
        let (&all, rest) = rest.split_first_chunk()?;
        let (&oldest, rest) = rest.split_first_chunk()?;
        let (epochs, []) = rest.as_chunks() else { return None };
        let span = |[start, end, bytes, newest_ms, dated_ms, first, last]: [i64; 7]| {
            let commits_ms = Some((first, last)).filter(|commits| *commits != NO_COMMITS);
            Span { start, end, bytes: bytes as u64, newest_ms, dated_ms, commits_ms }
        };
        let id = ObjectId { term: term as u32, revision: revision as u64, nonce: nonce as u64 };
        let head = Head {
            generation: generation as u32,
            written_ms,
            forked_ms,
            all: span(all),
            oldest: span(oldest),
            epochs: epochs.iter().map(|&[epoch, start]| (epoch as i32, start)).collect(),
            base: Base { end, commit_ms, newest_ms, written_ms: base_ms },
        };
        Some(Uploaded { manifest: Pointer { id, size: size as u32, crc: crc as u32 }, head })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TierState {
    pub uploaded: Option<Arc<Uploaded>>,
    /// Records below this offset are read from the bucket.
    pub evicted_before: i64,
}

impl TierState {
    /// Applies a committed entry. Records below `deleted_before` are deleted.
    pub fn apply(&mut self, change: Change, deleted_before: i64) {
        match change {
            Change::Evict(offset) => {
                self.evicted_before = self.evicted_before.max(offset.min(self.end()));
            }
            Change::Uploaded(new) => {
                // Of two revisions that extend the same one, the first wins.
                let is_next = self
                    .uploaded
                    .as_ref()
                    .is_none_or(|old| old.manifest.id.revision < new.manifest.id.revision);
                let only_remote = self.log_start(deleted_before, 0)..self.evicted_before;
                let Span { start, end, .. } = new.head.all;
                let loses_records =
                    !only_remote.is_empty() && (start > only_remote.start || end < only_remote.end);
                if is_next && !loses_records {
                    self.uploaded = Some(new);
                }
            }
        }
    }

    /// Returns the offset after the last uploaded record, or 0.
    pub fn end(&self) -> i64 {
        self.uploaded.as_ref().map_or(0, |uploaded| uploaded.head.all.end)
    }

    /// Returns the first readable offset of a replica whose own log starts at `stored_start`.
    pub fn log_start(&self, deleted_before: i64, stored_start: i64) -> i64 {
        let local_start = deleted_before.max(self.evicted_before).max(stored_start);
        match &self.uploaded {
            Some(uploaded) if uploaded.head.all.end >= local_start => {
                uploaded.head.all.start.clamp(deleted_before, local_start)
            }
            _ => local_start,
        }
    }
}
