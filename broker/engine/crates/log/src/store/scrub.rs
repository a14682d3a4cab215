//! Verifies closed segments in small steps, so that corruption is found before a consumer meets it.

use std::path::Path;
use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use headrace_env::{Disk, DiskFile};

use crate::io_budget::Pacer;
use crate::log::MetadataFile;
use crate::segment::Segment;
use crate::{codec, LogId, Store};

/// Holds the scrubber's position, so that restarts do not keep it from reaching the last log.
const POSITION_FILE: &str = "scrub";
const SAVE_INTERVAL_BYTES: u64 = 256 << 20;
/// Delay before retrying when there are no closed segments.
const IDLE_MS: i64 = 60_000;
const CHUNK_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct Scrubber {
    /// The log and index at which the next step starts.
    pub(super) position: (LogId, u64),
    paused_until_ms: i64,
    /// The budget has scheduled the next step.
    is_scheduled: bool,
    unsaved_bytes: u64,
}

impl Scrubber {
    /// Starts at the saved position, or at the first log.
    pub(super) fn open(disk: &dyn Disk, dir: &Path) -> Scrubber {
        let read = || {
            let data = &mut MetadataFile::read(disk, &dir.join(POSITION_FILE)).ok()??;
            Some((codec::u64(data).ok()?, codec::u64(data).ok()?))
        };
        Scrubber { position: read().unwrap_or_default(), ..Scrubber::default() }
    }
}

/// Parts of this size are evicted again if they were not cached. The kernel drops only whole
/// folios, which are aligned and at most this large.
const EVICTION_BYTES: u64 = 2 << 20;

pub(super) struct ScrubStep {
    from_index: u64,
    bytes: u64,
    position_file: Option<MetadataFile>,
}

impl ScrubStep {
    /// Returns the index at which to continue, or `None` if the segment has unreadable entries.
    pub(super) fn run(self, disk: &dyn Disk, segment: &Segment, pacer: &Pacer) -> Option<u64> {
        if let Some(Err(error)) = self.position_file.map(|file| file.write(disk)) {
            tracing::warn!(%error, "cannot save the scrubber's position");
        }
        let mut walker = segment.walk(|mark| mark.index <= self.from_index, CHUNK_BYTES);
        let start = walker.position() / EVICTION_BYTES * EVICTION_BYTES;
        let end = segment.len().min(walker.position() + self.bytes);
        let parts = (start..end).step_by(EVICTION_BYTES as usize);
        let parts = parts.map(|from| from..end.min(from + EVICTION_BYTES));
        let cold: Vec<_> = parts.filter(|part| !segment.file.is_cached(part.clone())).collect();
        let mut left = self.bytes;
        while left > 0 {
            let Some(stored) = walker.next_stored().ok()? else { break };
            pacer.pace(stored.bytes.len());
            if walker.index() > self.from_index {
                left = left.saturating_sub(stored.bytes.len() as u64);
            }
        }
        // Old data must not displace what consumers are reading.
        for part in cold {
            let part_end = if part.end == end { end.max(walker.position()) } else { part.end };
            segment.file.evict(part.start..part_end);
        }
        (left == 0 || walker.index() == segment.next_index()).then(|| walker.index())
    }
}

impl Store {
    /// Returns the next step, unless that would exceed the node's scrub rate.
    pub(super) fn due_scrub(&mut self, now_ms: i64) -> Option<(LogId, Arc<Segment>, ScrubStep)> {
        let step_bytes = self.pacer.budget.scrub_step_bytes();
        if now_ms < self.scrubber.paused_until_ms || step_bytes == 0 {
            return None;
        }
        let Some((log_id, from_index, segment)) = self.next_to_scrub() else {
            self.scrubber.paused_until_ms = now_ms + IDLE_MS;
            return None;
        };
        let (scrubber, bytes) = (&mut self.scrubber, step_bytes.min(segment.len()));
        if !scrubber.is_scheduled {
            scrubber.paused_until_ms = self.pacer.budget.schedule_scrub(bytes, now_ms);
        }
        scrubber.is_scheduled = now_ms < scrubber.paused_until_ms;
        if scrubber.is_scheduled {
            return None;
        }
        // A step that fails hands the whole segment to the repair.
        scrubber.position = (log_id, segment.next_index());
        scrubber.unsaved_bytes += bytes;
        let position_file = (scrubber.unsaved_bytes >= SAVE_INTERVAL_BYTES).then(|| {
            scrubber.unsaved_bytes = 0;
            let mut out = BytesMut::new();
            out.put_u64(log_id);
            out.put_u64(from_index);
            MetadataFile::new(&self.dir, POSITION_FILE, codec::with_checksum(out))
        });
        Some((log_id, segment, ScrubStep { from_index, bytes, position_file }))
    }

    /// Returns the closed segment at or after the position, cycling through all logs.
    fn next_to_scrub(&self) -> Option<(LogId, u64, Arc<Segment>)> {
        let (log_id, index) = self.scrubber.position;
        let ids = self.log_ids();
        let from = ids.partition_point(|&id| id < log_id);
        let cycle = ids[from..].iter().chain(&ids[..from]).chain(ids.get(from));
        cycle.enumerate().find_map(|(ordinal, &id)| {
            let index = if ordinal == 0 && id == log_id { index } else { 0 };
            self.logs[&id].with(|state| {
                let (_active, closed) = state.segments.split_last()?;
                let done = closed.partition_point(|segment| segment.next_index() <= index);
                Some((id, index, closed.get(done)?.clone()))
            })
        })
    }
}
