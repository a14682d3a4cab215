//! Reads overlapping, corrupt segments as one log, so that each fills the gaps of the others.

use std::cmp::Reverse;
use std::iter::Peekable;
use std::path::PathBuf;

use bytes::Bytes;
use headrace_wire::batch::BatchHeader;

use super::LenientReader;
use crate::types::LogEnd;
use crate::StoreError;

type Entry = (u64, BatchHeader, Bytes);

pub(crate) struct MergedReader<I: Iterator> {
    /// In log order. Only overlapping segments are open at the same time.
    unopened: Peekable<I>,
    open: Vec<(Entry, LenientReader)>,
    /// Entries of earlier terms are skipped, because a later leader has replaced them.
    min_term: Option<u64>,
    previous_term: u64,
    /// The files that have been read to their end without a gap.
    pub(crate) intact: Vec<PathBuf>,
}

impl<I: Iterator<Item = Result<LenientReader, StoreError>>> MergedReader<I> {
    pub(crate) fn new(segments: I, min_term: Option<u64>) -> Self {
        MergedReader {
            unopened: segments.peekable(),
            open: Vec::new(),
            min_term,
            previous_term: 0,
            intact: Vec::new(),
        }
    }

    /// Returns the first readable entry after `end`. Fails on an I/O error.
    pub(crate) fn next_after(&mut self, end: LogEnd) -> Result<Option<Entry>, StoreError> {
        for (entry, reader) in std::mem::take(&mut self.open) {
            self.advance(Some(entry), reader, end)?;
        }
        loop {
            // Segments can disagree about uncommitted entries, and the later leader then wins.
            let order = |((index, header, _), _): &&(Entry, LenientReader)| {
                (header.base_offset, *index != end.index + 1, *index, Reverse(header.leader_epoch))
            };
            let first = self.open.iter().min_by_key(order);
            let overlaps = |reader: &I::Item| match (reader, first) {
                (Ok(reader), Some(((_, header, _), _))) => reader.base_offset <= header.base_offset,
                _ => true,
            };
            let Some(mut reader) = self.unopened.next_if(overlaps).transpose()? else {
                let Some((entry, reader)) = first else { return Ok(None) };
                // No checksum covers a term, so it takes two stored batches to raise the minimum.
                let term = if reader.has_packs { 0 } else { term_of(&entry.1) };
                let confirmed = term.min(std::mem::replace(&mut self.previous_term, term));
                self.min_term = self.min_term.map(|min_term| min_term.max(confirmed));
                return Ok(Some(entry.clone()));
            };
            self.advance(reader.next(), reader, end)?;
        }
    }

    fn advance(
        &mut self,
        mut entry: Option<Entry>,
        mut reader: LenientReader,
        end: LogEnd,
    ) -> Result<(), StoreError> {
        while let Some((index, header, _)) = &entry {
            let is_covered =
                header.base_offset < end.offset || (header.is_raft_only() && *index <= end.index);
            if !is_covered && Some(term_of(header)) >= self.min_term {
                break;
            }
            reader.intact &= is_covered;
            entry = reader.next();
        }
        reader.check_io()?;
        match entry {
            Some(entry) => self.open.push((entry, reader)),
            None => self.intact.extend(reader.intact.then_some(reader.path)),
        }
        Ok(())
    }
}

pub(crate) fn term_of(header: &BatchHeader) -> u64 {
    header.leader_epoch.try_into().unwrap_or(0)
}
