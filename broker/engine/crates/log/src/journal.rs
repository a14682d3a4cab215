//! Preallocated, recycled journal files. Each round takes one write and one fdatasync.
//!
//! The first block holds the header (magic, version, sequence number, length, checksum). Aligned
//! rounds follow. Each carries a checksum and the file's sequence number, so stale data in a
//! recycled file is ignored. Only one round is in flight at a time, so an invalid round followed by
//! a valid one means corruption rather than a torn write.
//!
//! Writes bypass the page cache: the journal is read only at startup, and copying into fresh pages
//! would cost more than the rest of the round (docs/decisions/0006).

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use headrace_env::{Disk, DiskFile, OpenMode, DIRECT_BLOCK_BYTES};

use crate::codec;
use crate::frame::Change;
use crate::segment::Segment;
use crate::sync_cost::SyncCost;
use crate::{LogId, StoreError};

const MAGIC: &[u8; 8] = b"HRJOURNL";
/// Version 1, with a 512-byte header and unaligned rounds, is still readable.
const VERSION: u16 = 2;
/// Size of the checksummed part of the header.
const HEADER_BYTES: u64 = 512;
const ROUND_MAGIC: u32 = 0x4852_4e44;
const ROUND_HEADER_BYTES: u64 = 32;
/// Size of each write during preallocation.
const ZERO_STEP_BYTES: u64 = 1 << 20;
static PADDING: [u8; DIRECT_BLOCK_BYTES as usize] = [0; DIRECT_BLOCK_BYTES as usize];

/// Position of the first round, and round alignment.
#[derive(Clone, Copy)]
struct Layout {
    first: u64,
    block: u64,
}

impl Layout {
    const NEWEST: Layout = Layout { first: DIRECT_BLOCK_BYTES, block: DIRECT_BLOCK_BYTES };

    fn of(version: u16) -> Option<Layout> {
        match version {
            1 => Some(Layout { first: HEADER_BYTES, block: 1 }),
            VERSION => Some(Layout::NEWEST),
            _ => None,
        }
    }
}

pub(crate) struct JournalFile {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn DiskFile>,
    /// 0 while the file is spare.
    pub(crate) seq: u64,
    layout: Layout,
    /// Position of the next round.
    position: u64,
    /// Bytes allocated on disk.
    allocated: u64,
    /// Whether the header is corrupt, or the file is shorter than its header states.
    pub(crate) is_damaged: bool,
    unwritten_header: Option<Bytes>,
}

impl JournalFile {
    /// Releases before 0.4.0 write 0 for `allocated`, and ignore it.
    fn header(seq: u64, allocated: u64) -> Bytes {
        let mut out = BytesMut::with_capacity(HEADER_BYTES as usize);
        out.put_slice(MAGIC);
        out.put_u16(VERSION);
        out.put_u64(seq);
        out.put_u64(allocated);
        out.put_bytes(0, HEADER_BYTES as usize - 4 - out.len());
        let mut block = BytesMut::from(codec::with_checksum(out));
        block.resize(DIRECT_BLOCK_BYTES as usize, 0);
        block.freeze()
    }

    fn new(path: PathBuf, file: Arc<dyn DiskFile>, allocated: u64) -> Self {
        let layout = Layout::NEWEST;
        let position = layout.first;
        let (seq, is_damaged, unwritten_header) = (0, false, None);
        JournalFile { path, file, seq, layout, position, allocated, is_damaged, unwritten_header }
    }

    /// Creates an empty file. Its first round must sync the directory.
    pub(crate) fn create(disk: &dyn Disk, dir: &Path, name: &str) -> Result<Self, StoreError> {
        let path = dir.join(name);
        let file = disk.open(&path, OpenMode::Direct).map_err(StoreError::io("create", &path))?;
        Ok(JournalFile::new(path, file, 0))
    }

    /// Opens a file and reads its sequence number, from the first round if the header is corrupt.
    pub(crate) fn open(disk: &dyn Disk, path: PathBuf) -> Result<Self, StoreError> {
        let file = disk.open(&path, OpenMode::Direct).map_err(StoreError::io("open", &path))?;
        let allocated = file.len().map_err(StoreError::io("read", &path))?;
        let mut journal = JournalFile::new(path, file, allocated);
        if allocated < HEADER_BYTES {
            return Ok(journal);
        }
        let head = journal.file.read_vec_at(HEADER_BYTES as usize, 0);
        let head = head.map_err(StoreError::io("read", &journal.path))?;
        if head.iter().all(|&byte| byte == 0) {
            return Ok(journal);
        }
        if let Some((layout, seq, expected)) = Self::read_header(Bytes::from(head)) {
            (journal.layout, journal.seq, journal.is_damaged) = (layout, seq, allocated < expected);
            return Ok(journal);
        }
        journal.is_damaged = true;
        journal.seq = journal.first_round_seq()?;
        Ok(journal)
    }

    /// Returns the sequence number that the first round carries, or 0 if that round is invalid.
    pub(crate) fn first_round_seq(&self) -> Result<u64, StoreError> {
        let first = self.read_round(self.layout.first, self.allocated, &(1..=u64::MAX))?;
        Ok(first.map_or(0, |round| round.seq))
    }

    /// Whether a round after the first carries `seq` or a later sequence number. Such a round was
    /// written only after the file's header was durable.
    pub(crate) fn was_active_since(&self, seq: u64) -> Result<bool, StoreError> {
        if (1..seq).contains(&self.first_round_seq()?) {
            return Ok(false);
        }
        Ok(self.next_valid_round(self.layout.first, self.allocated, &(seq..=u64::MAX))?.is_some())
    }

    fn read_header(head: Bytes) -> Option<(Layout, u64, u64)> {
        let mut head = codec::verify_checksum(head).ok()?;
        let magic = head.split_to(8);
        let version = codec::u16(&mut head).ok()?;
        let layout = Layout::of(version).filter(|_| magic == MAGIC[..])?;
        Some((layout, codec::counter(&mut head).ok()?, codec::u64(&mut head).ok()?))
    }

    /// Makes a spare file active. The first round writes the header.
    pub(crate) fn activate(&mut self, seq: u64) {
        self.seq = seq;
        self.layout = Layout::NEWEST;
        self.position = self.layout.first;
        self.unwritten_header = Some(Self::header(seq, self.allocated));
    }

    /// Durably clears the header so that the file can be recycled.
    pub(crate) fn retire(&mut self) -> Result<(), StoreError> {
        self.seq = 0;
        self.allocated = self.allocated.max(DIRECT_BLOCK_BYTES);
        let blank = || {
            self.file.write_all_at(&PADDING, 0)?;
            // The next header states this length, which a failed sync may have left unsynced.
            self.file.set_len(self.allocated)?;
            self.file.sync_data()
        };
        blank().map_err(StoreError::io("write", &self.path))
    }

    /// Whether the file has no rounds yet.
    pub(crate) fn is_fresh(&self) -> bool {
        self.position == self.layout.first
    }

    pub(crate) fn written_bytes(&self) -> u64 {
        self.position
    }

    /// Whether at least `limit` bytes are preallocated.
    pub(crate) fn is_preallocated(&self, limit: u64) -> bool {
        self.allocated >= limit
    }

    /// Zero-fills the file up to `limit` so that later syncs need not allocate blocks. This is
    /// slow: call it only on spare files, from a background thread.
    pub(crate) fn preallocate(&mut self, limit: u64) -> Result<(), StoreError> {
        let zeros = vec![0; ZERO_STEP_BYTES as usize];
        let mut position = self.allocated / DIRECT_BLOCK_BYTES * DIRECT_BLOCK_BYTES;
        while position < limit {
            let step = (limit - position).next_multiple_of(DIRECT_BLOCK_BYTES).min(ZERO_STEP_BYTES);
            let write = self.file.write_all_at(&zeros[..step as usize], position);
            write.map_err(StoreError::io("write", &self.path))?;
            position += step;
            self.allocated = position;
        }
        self.file.sync_data().map_err(StoreError::io("sync", &self.path))
    }

    /// Encodes a round and reserves its space at the end of the file.
    pub(crate) fn round(
        &mut self,
        number: u64,
        changes: &[(LogId, Change)],
        poisoned: &Arc<AtomicBool>,
    ) -> Round {
        let mut parts = vec![Bytes::new()];
        let mut frames = BytesMut::with_capacity(64 * changes.len());
        for (log_id, change) in changes {
            if let Some(batch) = change.encode(*log_id, &mut frames) {
                parts.push(frames.split().freeze());
                parts.push(batch);
            }
        }
        parts.push(frames.freeze());
        let len: usize = parts.iter().map(Bytes::len).sum();
        let mut head = BytesMut::with_capacity(ROUND_HEADER_BYTES as usize);
        head.put_u32(ROUND_MAGIC);
        head.put_u32(0);
        head.put_u64(self.seq);
        head.put_u64(number);
        head.put_u32(u32::try_from(len).expect("a round is far below 4 GiB"));
        head.put_u32(u32::try_from(changes.len()).expect("a round's changes are bounded"));
        let mut crc = crc32c::crc32c(&head[8..]);
        for part in &parts {
            crc = crc32c::crc32c_append(crc, part);
        }
        head[4..8].copy_from_slice(&crc.to_be_bytes());
        parts[0] = head.freeze();
        let (file, path, position) = (self.file.clone(), self.path.clone(), self.position);
        let end = position + ROUND_HEADER_BYTES + len as u64;
        self.position = end.next_multiple_of(self.layout.block);
        self.allocated = self.allocated.max(self.position);
        let padding = usize::try_from(self.position - end).expect("less than a block");
        parts.push(Bytes::from_static(&PADDING[..padding]));
        let (poisoned, first) = (poisoned.clone(), Prerequisites::default());
        let header = self.unwritten_header.take();
        Round { file, path, header, position, parts, number, poisoned, first, sync_cost: None }
    }

    /// Calls `apply` for each valid round, in order. With `skip_corrupt`, scans the rest of the
    /// file for valid rounds after an invalid one.
    pub(crate) fn replay(
        &self,
        skip_corrupt: bool,
        mut apply: impl FnMut(Vec<(LogId, Change)>) -> Result<(), StoreError>,
    ) -> Result<ReplaySummary, StoreError> {
        let len = self.file.len().map_err(StoreError::io("read", &self.path))?;
        let mut rounds = ReplaySummary::default();
        let mut position = self.layout.first;
        let seq = self.seq..=self.seq;
        loop {
            let Some(StoredRound { number, payload, .. }) = self.read_round(position, len, &seq)?
            else {
                // Only one round is in flight at a time, so a later valid round rules out a torn
                // write.
                let next =
                    if skip_corrupt { self.next_valid_round(position, len, &seq)? } else { None };
                let Some(next) = next else { return Ok(rounds) };
                rounds.damaged_at.get_or_insert(position);
                position = next;
                continue;
            };
            let size = payload.len() as u64;
            let mut changes = Change::decode_all(payload)
                .map_err(|_| StoreError::NewerFormat(self.path.clone()))?;
            for (_, change) in changes.iter_mut().filter(|_| position > self.layout.first) {
                if let Change::Baseline(summary) = change {
                    *change = Change::Synced(summary.clone());
                }
            }
            if rounds.next.is_some_and(|next| next != number) {
                rounds.damaged_at.get_or_insert(position);
            }
            rounds.first.get_or_insert(number);
            rounds.next = Some(number + 1);
            position = (position + ROUND_HEADER_BYTES + size).next_multiple_of(self.layout.block);
            apply(changes)?;
        }
    }

    /// Reads the round at `position` if it is valid and carries one of `seqs`.
    fn read_round(
        &self,
        position: u64,
        len: u64,
        seqs: &RangeInclusive<u64>,
    ) -> Result<Option<StoredRound>, StoreError> {
        if position + ROUND_HEADER_BYTES > len {
            return Ok(None);
        }
        let read = StoreError::io("read", &self.path);
        let mut head = vec![0; ROUND_HEADER_BYTES as usize];
        if let Err(error) = self.file.read_exact_at(&mut head, position) {
            return Err(read(error));
        }
        let mut from = Bytes::from(head.clone());
        let fields = (|| {
            let (magic, crc) = (codec::u32(&mut from)?, codec::u32(&mut from)?);
            let (seq, number) = (codec::counter(&mut from)?, codec::counter(&mut from)?);
            Ok::<_, codec::Malformed>((magic, crc, seq, number, codec::u32(&mut from)?))
        })();
        let Ok((magic, crc, seq, number, size)) = fields else { return Ok(None) };
        let fits = position + ROUND_HEADER_BYTES + u64::from(size) <= len;
        if magic != ROUND_MAGIC || !seqs.contains(&seq) || !fits {
            return Ok(None);
        }
        let mut payload = vec![0; size as usize];
        if let Err(error) = self.file.read_exact_at(&mut payload, position + ROUND_HEADER_BYTES) {
            return Err(read(error));
        }
        let actual_crc = crc32c::crc32c_append(crc32c::crc32c(&head[8..]), &payload);
        Ok((actual_crc == crc).then(|| StoredRound { seq, number, payload: payload.into() }))
    }

    /// Returns the position of the next valid round after `from`.
    fn next_valid_round(
        &self,
        from: u64,
        len: u64,
        seqs: &RangeInclusive<u64>,
    ) -> Result<Option<u64>, StoreError> {
        const CHUNK_BYTES: u64 = 1 << 20;
        let magic = ROUND_MAGIC.to_be_bytes();
        let step = usize::try_from(self.layout.block).expect("the block size fits in usize");
        let mut chunk = vec![0; (CHUNK_BYTES + ROUND_HEADER_BYTES) as usize];
        let mut position = from;
        while position < len {
            let size = (len - position).min(chunk.len() as u64) as usize;
            let read = self.file.read_exact_at(&mut chunk[..size], position);
            read.map_err(StoreError::io("read", &self.path))?;
            for offset in (0..size).step_by(step) {
                let candidate = position + offset as u64;
                let has_magic = candidate > from && chunk[offset..size].starts_with(&magic);
                if has_magic && self.read_round(candidate, len, seqs)?.is_some() {
                    return Ok(Some(candidate));
                }
            }
            position += CHUNK_BYTES;
        }
        Ok(None)
    }

    /// Renames a corrupt file so that it is kept for inspection but never replayed.
    pub(crate) fn quarantine(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        let renamed = disk.rename(&self.path, &self.path.with_extension("damaged"));
        renamed.map_err(StoreError::io("rename", &self.path))
    }
}

struct StoredRound {
    seq: u64,
    number: u64,
    payload: Bytes,
}

/// Files that must be durable before a round is written.
#[derive(Default)]
pub(crate) struct Prerequisites {
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) directories: Vec<(Arc<dyn Disk>, PathBuf)>,
}

impl Prerequisites {
    fn sync(&self) -> Result<(), StoreError> {
        // The other segments are written while the first sync waits.
        self.segments.iter().skip(1).for_each(|segment| segment.file.start_writeback(0, 0));
        self.segments.iter().try_for_each(|segment| segment.sync())?;
        for (disk, path) in &self.directories {
            disk.sync_dir(path).map_err(StoreError::io("sync", path))?;
        }
        Ok(())
    }
}

/// Summary of a replayed file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplaySummary {
    /// Number of the first round.
    pub(crate) first: Option<u64>,
    /// One past the number of the last round.
    pub(crate) next: Option<u64>,
    /// Position of the first gap that is followed by valid rounds.
    pub(crate) damaged_at: Option<u64>,
}

/// A shard's staged changes, encoded as one journal write.
pub struct Round {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    /// The file's header, if this is its first round.
    header: Option<Bytes>,
    position: u64,
    parts: Vec<Bytes>,
    number: u64,
    poisoned: Arc<AtomicBool>,
    pub(crate) first: Prerequisites,
    pub(crate) sync_cost: Option<Arc<SyncCost>>,
}

impl std::fmt::Debug for Round {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Round({}, {} bytes)", self.number, self.size_bytes())
    }
}

impl Round {
    /// Returns the round number to pass to `Store::round_done`.
    pub fn seq(&self) -> u64 {
        self.number
    }

    pub fn size_bytes(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum()
    }

    /// Writes and syncs the round, after which its changes may be acknowledged. Blocks the journal
    /// thread. A failure poisons the store.
    pub fn write_and_sync(&self) -> Result<(), StoreError> {
        let write = || {
            self.header.iter().try_for_each(|header| self.file.write_all_at(header, 0))?;
            self.file.write_vectored_all_at(&self.parts, self.position)?;
            self.file.sync_data()
        };
        let write = || self.sync_cost.as_ref().map_or_else(write, |cost| cost.measure(write));
        let synced = self.first.sync();
        let written = synced.and_then(|()| write().map_err(StoreError::io("write", &self.path)));
        written.inspect_err(|_| self.poisoned.store(true, Ordering::Release))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::HardState;

    #[test]
    fn version_1_files_are_readable() {
        let sim = headrace_env::sim::SimEnv::new(1);
        let path = PathBuf::from("/000001.wal");
        let file = sim.disk.open(&path, OpenMode::Create).unwrap();
        let mut head = JournalFile::header(7, 0)[..HEADER_BYTES as usize - 4].to_vec();
        head[MAGIC.len()..MAGIC.len() + 2].copy_from_slice(&1u16.to_be_bytes());
        file.write_all_at(&codec::with_checksum(BytesMut::from(&head[..])), 0).unwrap();
        let mut old = JournalFile::new(path.clone(), file, 0);
        (old.seq, old.layout) = (7, Layout::of(1).unwrap());
        old.position = old.layout.first;
        let change = |n| (n, Change::Hard(HardState { term: n, vote: 0, commit: 0 }));
        let poisoned = Arc::new(AtomicBool::new(false));
        for number in 1..=3 {
            old.round(number, &[change(number)], &poisoned).write_and_sync().unwrap();
        }
        let opened = JournalFile::open(&sim.disk, path).unwrap();
        assert_eq!(opened.seq, 7);
        let mut seen = Vec::new();
        let rounds = opened.replay(true, |changes| {
            seen.extend(changes);
            Ok(())
        });
        assert_eq!(seen, vec![change(1), change(2), change(3)]);
        let expected = ReplaySummary { first: Some(1), next: Some(4), damaged_at: None };
        assert_eq!(rounds.unwrap(), expected);
    }
}
