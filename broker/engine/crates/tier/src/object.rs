//! A records object: an [`Index`] frame, followed by blocks of whole batches as the log has them.

use std::ops::Range;

use bytes::Bytes;
use headrace_wire::batch::BatchHeader;
use headrace_wire::marker::Marker;
use serde::{Deserialize, Serialize};

use crate::frame::{self, document, FormatError};
use crate::keys::ObjectId;
use crate::manifest::Link;
use crate::span::{Aborted, Span};

/// A timestamp further ahead than this does not delay retention.
const MAX_AHEAD_MS: i64 = 3_600_000;

/// The unit of a download.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Block {
    #[serde(flatten)]
    pub span: Span,
    pub crc: u32,
}

impl Block {
    /// # Errors
    /// If `data` is not this block.
    pub fn verify(&self, data: &[u8]) -> Result<(), FormatError> {
        match data.len() as u64 == self.span.bytes && crc32c::crc32c(data) == self.crc {
            true => Ok(()),
            false => Err(FormatError::Corrupt("checksum mismatch in a block of records")),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    pub blocks: Vec<Block>,
    /// The overlapping transactions that were aborted by the end of the object's revision.
    pub aborted: Vec<Aborted>,
}

document!(Index, b"HRRECORD");

impl Index {
    /// Returns the position of a block in the object that `link` names.
    pub fn range(&self, link: &Link, block: usize) -> Range<u64> {
        let before = Span::of(0, self.blocks[..block].iter().map(|block| &block.span));
        let start = before.bytes.saturating_add(link.size.into());
        start..start.saturating_add(self.blocks[block].span.bytes)
    }
}

/// Collects consecutive batches.
pub struct ObjectBuilder {
    block_bytes: usize,
    now_ms: i64,
    blocks: Vec<Block>,
    parts: Vec<Bytes>,
    open: Span,
    buffer: Vec<u8>,
    start: i64,
    /// The number of records and markers.
    records: i64,
    /// Each leader epoch with its first offset.
    pub epochs: Vec<(i32, i64)>,
}

impl ObjectBuilder {
    pub fn new(start: i64, block_bytes: usize, now_ms: i64) -> ObjectBuilder {
        let (blocks, parts, buffer, epochs) = Default::default();
        let open = Span::empty(start);
        ObjectBuilder {
            block_bytes,
            now_ms,
            blocks,
            parts,
            open,
            buffer,
            start,
            records: 0,
            epochs,
        }
    }

    pub fn end(&self) -> i64 {
        self.open.end
    }

    pub fn bytes(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum::<usize>() + self.buffer.len()
    }

    /// Returns whether compaction or damage has removed any record.
    pub fn has_gaps(&self) -> bool {
        self.records < self.end() - self.start
    }

    /// Adds a batch that ends after [`Self::end`].
    pub fn push(&mut self, header: &BatchHeader, batch: &Bytes) {
        if self.buffer.len() + batch.len() > self.block_bytes {
            self.close_block();
        }
        if self.epochs.last().is_none_or(|&(epoch, _)| epoch < header.leader_epoch) {
            self.epochs.push((header.leader_epoch, self.end()));
        }
        let has_records = !header.is_control() && header.record_count > 0;
        let time_ms = header.max_timestamp_ms;
        let is_plausible = (0..=self.now_ms.saturating_add(MAX_AHEAD_MS)).contains(&time_ms);
        let is_commit = header.is_control() && Marker::parse(header, batch).is_ok_and(|m| m.commit);
        self.open = self.open.join(&Span {
            start: self.end(),
            end: header.next_offset(),
            bytes: batch.len() as u64,
            newest_ms: if has_records { time_ms } else { -1 },
            dated_ms: if is_plausible { time_ms } else { self.now_ms },
            commits_ms: is_commit.then_some((time_ms, time_ms)),
        });
        self.records += i64::from(header.record_count);
        self.buffer.extend_from_slice(batch);
    }

    fn close_block(&mut self) {
        if !self.buffer.is_empty() {
            self.blocks.push(Block { span: self.open, crc: crc32c::crc32c(&self.buffer) });
            self.parts.push(std::mem::take(&mut self.buffer).into_boxed_slice().into());
            self.open = Span::empty(self.end());
        }
    }

    /// Returns the link to the object, and its content.
    pub fn finish(mut self, id: ObjectId, aborted: Vec<Aborted>) -> (Link, Vec<Bytes>) {
        self.close_block();
        let span = Span::of(self.start, self.blocks.iter().map(|block| &block.span));
        let (index, crc) = frame::encode(&Index { blocks: self.blocks, aborted });
        let link = Link { id, level: 0, size: index.len() as u32, crc, span };
        self.parts.insert(0, index);
        (link, self.parts)
    }
}
