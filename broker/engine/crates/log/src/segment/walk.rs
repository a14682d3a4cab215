//! Sequential, validated batch reads from a segment file.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use headrace_env::DiskFile;
use headrace_wire::batch::{BatchError, BatchHeader, HEADER_BYTES};

use super::TermStart;
use crate::pack::{self, StoredBatches};
use crate::StoreError;

pub(crate) struct LocatedBatch {
    /// The first index of a range. Meaningful only after [`Walker::with_cursor`].
    pub(crate) index: u64,
    pub(crate) header: BatchHeader,
    /// The whole batch; shares the chunk's memory.
    pub(crate) batch: Bytes,
    /// File position of the batch or its enclosing pack.
    pub(crate) position: u64,
    pub(crate) is_packed: bool,
}

impl LocatedBatch {
    pub(crate) fn next_index(&self) -> u64 {
        self.index + self.header.entry_count()
    }
}

/// Returns the end offset of the entry at `index`, if the batch at `first` has it or a later one.
/// The offsets of a range count as those of its last entry.
pub(crate) fn end_offset_within(first: u64, header: &BatchHeader, index: u64) -> Option<i64> {
    let last = first + header.entry_count() - 1;
    (last >= index).then(|| if last == index { header.next_offset() } else { header.base_offset })
}

/// A unit of storage in a segment file.
pub(crate) enum Frame {
    Batch(LocatedBatch),
    /// The encoded pack and its unpacked batches.
    Pack(Bytes, Vec<LocatedBatch>),
}

impl Frame {
    pub(crate) fn stored(self) -> StoredBatches {
        match self {
            Frame::Batch(entry) => StoredBatches::single(entry.batch, entry.header),
            Frame::Pack(bytes, entries) => StoredBatches {
                bytes,
                headers: entries.into_iter().map(|entry| entry.header).collect(),
            },
        }
    }
}

pub(crate) enum Next<T = LocatedBatch> {
    Batch(T),
    /// The next batch exceeds the size limit and was not read.
    TooLarge,
    End,
}

/// Expected values for the batch fields that the CRC does not cover.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogCursor {
    /// The next batch's index.
    pub(crate) index: u64,
    /// Its offset, if that is known.
    pub(crate) offset: Option<i64>,
    /// The first entry of each term; empty if unknown.
    pub(crate) terms: Vec<TermStart>,
}

impl LogCursor {
    pub(super) fn check(&mut self, header: &BatchHeader) -> Result<(), BatchError> {
        if self.offset.is_some_and(|offset| offset != header.base_offset) {
            return Err(BatchError::Inconsistent("unexpected base offset"));
        }
        let term = self.terms.iter().rev().find(|mark| mark.index <= self.index);
        if term.is_some_and(|mark| i32::try_from(mark.term) != Ok(header.leader_epoch)) {
            return Err(BatchError::Inconsistent("unexpected leader epoch"));
        }
        self.index += header.entry_count();
        self.offset = Some(header.next_offset());
        Ok(())
    }
}

/// Reads from `position` to `end`, validating each batch's header, CRC, offset and epoch.
pub(crate) struct Walker {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    position: u64,
    end: u64,
    chunk_bytes: usize,
    /// The position and contents of the last read.
    buffer: (u64, Bytes),
    /// The rest of it, starting at `position`.
    chunk: Bytes,
    /// Remaining batches of the current pack.
    unpacked: VecDeque<LocatedBatch>,
    cursor: LogCursor,
}

impl Walker {
    pub(crate) fn new(
        path: &Path,
        file: Arc<dyn DiskFile>,
        position: u64,
        end: u64,
        chunk_bytes: usize,
    ) -> Walker {
        let path = path.to_path_buf();
        let (buffer, chunk, unpacked, cursor) = Default::default();
        Walker { path, file, position, end, chunk_bytes, buffer, chunk, unpacked, cursor }
    }

    /// Sets the expected log position of the first batch.
    pub(crate) fn with_cursor(self, cursor: LogCursor) -> Walker {
        Walker { cursor, ..self }
    }

    /// Returns the next batch's index. Meaningful only after [`Walker::with_cursor`].
    pub(crate) fn index(&self) -> u64 {
        self.unpacked.front().map_or(self.cursor.index, |entry| entry.index)
    }

    /// Returns the base offset that the next stored batch or pack must have, if it is known.
    pub(crate) fn offset(&self) -> Option<i64> {
        self.cursor.offset
    }

    /// Returns the next batch, or `None` at the end. Fails with `Corrupt` for an invalid batch.
    pub(crate) fn next(&mut self) -> Result<Option<LocatedBatch>, StoreError> {
        match self.next_within(usize::MAX)? {
            Next::Batch(entry) => Ok(Some(entry)),
            Next::TooLarge | Next::End => Ok(None),
        }
    }

    /// Like [`Walker::next`], but reads at most `max_bytes` from disk.
    pub(crate) fn next_within(&mut self, max_bytes: usize) -> Result<Next, StoreError> {
        loop {
            if let Some(entry) = self.unpacked.pop_front() {
                return Ok(Next::Batch(entry));
            }
            match self.next_frame(max_bytes)? {
                Next::Batch(Frame::Batch(entry)) => return Ok(Next::Batch(entry)),
                Next::Batch(Frame::Pack(_, batches)) => self.unpacked = batches.into(),
                Next::TooLarge => return Ok(Next::TooLarge),
                Next::End => return Ok(Next::End),
            }
        }
    }

    /// Returns the next batch or pack in its on-disk form.
    pub(crate) fn next_stored(&mut self) -> Result<Option<StoredBatches>, StoreError> {
        match self.next_frame(usize::MAX)? {
            Next::Batch(frame) => Ok(Some(frame.stored())),
            Next::TooLarge | Next::End => Ok(None),
        }
    }

    pub(crate) fn next_frame(&mut self, max_bytes: usize) -> Result<Next<Frame>, StoreError> {
        if self.position >= self.end {
            return Ok(Next::End);
        }
        let corrupt = |error| StoreError::batch(&self.path, self.position, &error);
        let header = match BatchHeader::parse(&self.chunk) {
            Ok(header) => header,
            Err(BatchError::Truncated { need, .. }) => {
                let remaining = self.end - self.position;
                if need as u64 > remaining {
                    let have = usize::try_from(remaining).unwrap_or(usize::MAX);
                    return Err(corrupt(BatchError::Truncated { have, need }));
                }
                if need > max_bytes {
                    return Ok(Next::TooLarge);
                }
                self.fill(need.max(HEADER_BYTES), max_bytes)?;
                return self.next_frame(max_bytes);
            }
            Err(error) => return Err(corrupt(error)),
        };
        header.verify_crc(&self.chunk).map_err(corrupt)?;
        let batch = self.chunk.slice(..header.size_bytes);
        let (position, index) = (self.position, self.cursor.index);
        let frame = match pack::unpack(&header, &batch).map_err(corrupt)? {
            None => {
                self.cursor.check(&header).map_err(corrupt)?;
                Frame::Batch(LocatedBatch { index, header, batch, position, is_packed: false })
            }
            Some(batches) => {
                let (mut cursor, mut entries) =
                    (self.cursor.clone(), Vec::with_capacity(batches.len()));
                for (batch, header) in batches {
                    let index = cursor.index;
                    cursor.check(&header).map_err(corrupt)?;
                    entries.push(LocatedBatch { index, header, batch, position, is_packed: true });
                }
                self.cursor = cursor;
                Frame::Pack(batch, entries)
            }
        };
        self.position += header.size_bytes as u64;
        self.chunk.advance(header.size_bytes);
        Ok(Next::Batch(frame))
    }

    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the position and contents of the read that holds the last batch.
    pub(crate) fn buffer(&self) -> (u64, &Bytes) {
        (self.buffer.0, &self.buffer.1)
    }

    /// Prefetches the next chunk for the consumer's next fetch.
    pub(crate) fn read_ahead(&self) {
        let len = self.end.saturating_sub(self.position).min(self.chunk_bytes as u64);
        self.file.prefetch(self.position, len);
    }

    /// Reads a chunk that begins at `position` and holds at least `need` bytes, which the caller
    /// has checked to be within the file.
    fn fill(&mut self, need: usize, max_bytes: usize) -> Result<(), StoreError> {
        let remaining = usize::try_from(self.end - self.position).unwrap_or(usize::MAX);
        let len = self.chunk_bytes.min(max_bytes).max(need).min(remaining);
        // A bad sector further on must not make this batch unreadable.
        let read = self.file.read_vec_at(len, self.position);
        let read = read.or_else(|_| self.file.read_vec_at(need, self.position));
        self.chunk = Bytes::from(read.map_err(StoreError::read(&self.path, self.position))?);
        self.buffer = (self.position, self.chunk.clone());
        Ok(())
    }
}
