//! The list of a partition's objects. Runs of links are folded into pages, so a manifest grows only
//! with the logarithm of the number of objects.

use std::collections::VecDeque;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::frame::{self, document};
use crate::keys::{ObjectId, PartitionKeys};
use crate::span::{Aborted, Span};

const LINKS_PER_PAGE: usize = 64;
/// Fewer objects are not worth the requests of a merge.
const MERGED_OBJECTS_MIN: usize = 8;
/// Bounds the replicated state. Older epochs end where the oldest known one starts.
const MAX_EPOCHS: usize = 32;

/// Refers to a records object (level 0) or a page. Batches beyond its span do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub id: ObjectId,
    pub level: u8,
    /// The size and checksum of the index or page frame.
    pub size: u32,
    pub crc: u32,
    #[serde(flatten)]
    pub span: Span,
}

impl Link {
    /// Drops the records from `end` on. The size of the rest is unknown and counts as 0, because
    /// too large a size makes retention delete early.
    pub fn shorten(&mut self, end: i64) {
        if end < self.span.end {
            (self.span.end, self.span.bytes) = (end, 0);
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    pub links: Vec<Link>,
}

document!(Page, b"HRLINKPG");

/// The part of a compacted partition that was uploaded after compaction. It has the right value for
/// each key only together with all of its commits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    pub end: i64,
    /// The largest timestamp of its commit markers, or -1.
    pub commit_ms: i64,
    /// The largest timestamp of its records, or -1.
    pub newest_ms: i64,
    pub written_ms: i64,
}

/// What every replica knows about the uploaded records without reading the bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// Changes when the cluster starts over in another bucket.
    pub generation: u32,
    pub written_ms: i64,
    /// When the partition last left a longer history, as after a forced recovery, or 0.
    pub forked_ms: i64,
    /// All records. `start` may lie inside the oldest object.
    pub all: Span,
    /// The oldest object.
    pub oldest: Span,
    /// The latest leader epochs, each with its first offset.
    pub epochs: Vec<(i32, i64)>,
    pub base: Base,
}

impl Head {
    /// Returns the epoch of the record at `offset`, or -1 if that is no longer known.
    pub fn epoch_at(&self, offset: i64) -> i32 {
        self.epochs.iter().rfind(|&&(_, start)| start <= offset).map_or(-1, |&(epoch, _)| epoch)
    }

    /// Returns the largest epoch up to `epoch` and its end offset, if a later one is uploaded.
    pub fn epoch_end(&self, epoch: i32, log_start: i64) -> Option<(i32, i64)> {
        let next = self.epochs.iter().position(|&(later, _)| later > epoch)?;
        let end = self.epochs[next].1.max(log_start);
        let previous = next.checked_sub(1).filter(|_| end > log_start);
        Some((previous.map_or(epoch, |previous| self.epochs[previous].0), end))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub id: ObjectId,
    pub partition: PartitionKeys,
    pub head: Head,
    /// In offset order. The first one is always a records object.
    pub links: VecDeque<Link>,
    /// Aborted transactions that were still open at the end of an earlier revision.
    pub late_aborts: Vec<Aborted>,
}

document!(Manifest, b"HRMANIFS");

impl Manifest {
    pub fn empty(partition: PartitionKeys, generation: u32, start: i64) -> Manifest {
        let head = Head {
            generation,
            written_ms: 0,
            forked_ms: 0,
            all: Span::empty(start),
            oldest: Span::empty(start),
            epochs: Vec::new(),
            base: Base { end: start, commit_ms: -1, newest_ms: -1, written_ms: 0 },
        };
        let (id, links, late_aborts) = Default::default();
        Manifest { id, partition, head, links, late_aborts }
    }

    /// Appends a records object. Returns the pages that must be written with the manifest.
    ///
    /// # Panics
    /// If the object does not begin where the manifest ends.
    pub fn push(
        &mut self,
        link: Link,
        epochs: &[(i32, i64)],
        mut new_id: impl FnMut() -> ObjectId,
    ) -> Vec<(ObjectId, Bytes)> {
        assert_eq!(link.span.start, self.head.all.end, "objects are contiguous");
        self.head.all = self.head.all.join(&link.span);
        let last_epoch = self.head.epochs.last().map(|&(epoch, _)| epoch);
        self.head.epochs.extend(epochs.iter().filter(|(epoch, _)| Some(*epoch) > last_epoch));
        self.links.push_back(link);
        let (mut pages, mut level) = (Vec::new(), 0);
        while let Some(from @ 1..) = self.links.len().checked_sub(LINKS_PER_PAGE) {
            if self.links.range(from..).any(|link| link.level != level) {
                break;
            }
            let page = Page { links: self.links.split_off(from).into() };
            let span = Span::of(page.links[0].span.start, page.links.iter().map(|l| &l.span));
            let ((content, crc), id) = (frame::encode(&page), new_id());
            level += 1;
            self.links.push_back(Link { id, level, size: content.len() as u32, crc, span });
            pages.push((id, content));
        }
        pages
    }

    /// Returns the newest objects if they should become one of at most `max_bytes`, with records
    /// that are at most `max_ms` apart. None is larger than the later ones together, so a record is
    /// rewritten only when its object doubles.
    pub fn mergeable(&self, max_bytes: u64, max_ms: i64) -> Vec<Link> {
        let (mut from, mut bytes) = (self.links.len(), 0);
        let last_ms = self.links.back().map_or(0, |link| link.span.dated_ms);
        // An object's records are dated by its predecessor too, so the first one is never merged.
        for index in (1..self.links.len()).rev() {
            let (Link { level, span, .. }, previous) = (self.links[index], self.links[index - 1]);
            let is_near = |ms: i64| ms.abs_diff(last_ms) <= max_ms.unsigned_abs();
            let fits = bytes + span.bytes <= max_bytes && is_near(previous.span.dated_ms);
            // A shortened object has lost its size.
            if level > 0 || span.bytes == 0 || !fits {
                break;
            }
            if span.bytes <= bytes {
                from = index;
            }
            bytes += span.bytes;
        }
        let is_worthwhile = self.links.len() - from >= MERGED_OBJECTS_MIN;
        self.links.range(from..).copied().filter(|_| is_worthwhile).collect()
    }

    /// Replaces the newest objects with one that has their records.
    ///
    /// # Panics
    /// If `merged` has other offsets than they do.
    pub fn merge(&mut self, merged: Link) {
        let from = self.links.partition_point(|link| link.span.start < merged.span.start);
        let replaced = (self.links[from].span.start, self.head.all.end);
        assert_eq!(replaced, (merged.span.start, merged.span.end), "a merge keeps all offsets");
        self.links.truncate(from);
        self.links.push_back(merged);
    }

    /// Drops links from the front while `is_removed` accepts their span and the remaining size.
    /// Returns a page that the caller must [`Self::unfold`] before calling again.
    pub fn drop_oldest(&mut self, is_removed: impl Fn(&Span, u64) -> bool) -> Option<Link> {
        while let Some(&link) = self.links.front() {
            if !is_removed(&link.span, self.head.all.bytes) {
                return Some(link).filter(|link| link.level > 0);
            }
            self.links.pop_front();
            self.head.all.start = self.head.all.start.max(link.span.end);
            self.head.all.bytes = self.head.all.bytes.saturating_sub(link.span.bytes);
        }
        None
    }

    /// Replaces the first link with the links of its page.
    pub fn unfold(&mut self, page: &Page) {
        self.links.pop_front();
        page.links.iter().rev().for_each(|&link| self.links.push_front(link));
    }

    /// Drops the records from `end` on. Returns a page that the caller must [`Self::unfold_newest`]
    /// before calling again.
    pub fn drop_newest(&mut self, end: i64) -> Option<Link> {
        let Span { start, end: old_end, .. } = self.head.all;
        let end = end.clamp(start, old_end);
        self.links.retain(|link| link.span.start < end);
        if let Some(last) = self.links.back_mut().filter(|last| last.span.end > end) {
            if last.level > 0 {
                return Some(*last);
            }
            last.shorten(end);
        }
        self.head.all = Span { end, ..Span::of(start, self.links.iter().map(|link| &link.span)) };
        self.head.epochs.retain(|&(_, from)| from < end);
        None
    }

    /// Replaces the last link with the links of its page.
    pub fn unfold_newest(&mut self, page: &Page) {
        self.links.pop_back();
        self.links.extend(&page.links);
    }

    /// Names the revision, and derives its head for a log that starts at `log_start`.
    pub fn seal(&mut self, id: ObjectId, log_start: i64, now_ms: i64) {
        let Span { start, end, .. } = self.head.all;
        let start = start.max(log_start).min(end);
        let head = &mut self.head;
        (self.id, head.written_ms) = (id, now_ms);
        head.all = Span { end, ..Span::of(start, self.links.iter().map(|link| &link.span)) };
        head.oldest = self.links.front().map_or(head.all, |link| link.span);
        let deleted = head.epochs.iter().skip(1).take_while(|&&(_, from)| from <= start).count();
        head.epochs.drain(..deleted.max(head.epochs.len().saturating_sub(MAX_EPOCHS)));
        self.late_aborts.retain(|aborted| aborted.overlaps(&(start..end)));
    }
}
