//! A shard's own journal: preallocated, recycled files. Each round takes one write and one sync.
//!
//! The first block holds the header (magic, version, sequence number, length, checksum). Aligned
//! rounds follow. Each carries a checksum and the file's sequence number, so stale data in a
//! recycled file is ignored. Only one round is in flight at a time, so an invalid round followed by
//! a valid one means corruption rather than a torn write.
//!
//! A file's first round can state that all later ones are in the shared journal.
//!
//! Writes bypass the page cache: the journal is read only at startup, and copying into fresh pages
//! would cost more than the rest of the round (docs/decisions/0006).

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use headrace_env::{Disk, DiskFile, OpenMode, DIRECT_BLOCK_BYTES};

use crate::codec;
use crate::frame::Change;
use crate::journal_blocks::{
    find_aligned, padding, zero_fill, RoundHeader, PADDING, ROUND_HEADER_BYTES, ROUND_MAGIC,
};
use crate::round::{EncodedRound, OwnWrite};
use crate::shared_journal::{Continuation, FileId, SharedJournal};
use crate::{LogId, StoreError};

const MAGIC: &[u8; 8] = b"HRJOURNL";
/// Version 1, with a 512-byte header and unaligned rounds, is still readable.
const VERSION: u16 = 2;
/// Size of the checksummed part of the header.
const HEADER_BYTES: u64 = 512;
/// The kind of the frame that names a file of the shared journal. Releases before 0.5.0 do not know
/// it, and refuse to start.
const CONTINUES_IN: u8 = 10;
/// A recycled file keeps no more than this while it only holds baselines.
const BASELINE_FILE_BYTES: u64 = 4 << 20;

/// Reads the round at `position` if it is valid, ends by `len` and carries one of `seqs`.
fn read_round(
    file: &dyn DiskFile,
    position: u64,
    len: u64,
    seqs: &RangeInclusive<u64>,
) -> io::Result<Option<StoredRound>> {
    let start = position + ROUND_HEADER_BYTES;
    if start > len {
        return Ok(None);
    }
    let header = RoundHeader::parse(&file.read_vec_at(ROUND_HEADER_BYTES as usize, position)?);
    let fits = |h: &RoundHeader| seqs.contains(&h.seq) && start + u64::from(h.size) <= len;
    let Some(header) = header.filter(fits) else { return Ok(None) };
    let mut payload = Bytes::from(file.read_vec_at(header.size as usize, start)?);
    if !header.matches(&payload) {
        return Ok(None);
    }
    let mut continues_in = None;
    if payload.first() == Some(&CONTINUES_IN) && payload.len() > 16 {
        payload.advance(1);
        continues_in = Some(FileId { run: payload.get_u64(), seq: payload.get_u64() });
    }
    let (seq, number, end) = (header.seq, header.number, start + u64::from(header.size));
    Ok(Some(StoredRound { seq, number, end, continues_in, payload }))
}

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
    /// The first file of the shared journal that can have this file's rounds.
    pub(crate) continues_in: Option<FileId>,
    /// The shared journal and the shard's index, while it keeps files for this one.
    attachment: Option<(Arc<SharedJournal>, u32)>,
    /// Found at startup.
    pub(crate) continuation: Continuation,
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
        JournalFile {
            path,
            file,
            seq: 0,
            layout,
            position: layout.first,
            allocated,
            is_damaged: false,
            unwritten_header: None,
            continues_in: None,
            attachment: None,
            continuation: Continuation::default(),
        }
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

    /// Sets [`Self::continues_in`] from the first round.
    pub(crate) fn read_continues_in(&mut self) -> Result<(), StoreError> {
        let first = self.read_round(self.layout.first, self.allocated, &(self.seq..=self.seq))?;
        self.continues_in = first.and_then(|round| round.continues_in);
        Ok(())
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

    /// Sends all rounds but the first to the shared journal, if it accepts them. Call it before the
    /// first round.
    pub(crate) fn attach(&mut self, shared: &Arc<SharedJournal>, shard: u32) {
        self.continues_in = shared.attach(shard, self.seq);
        self.attachment = self.continues_in.map(|_| (shared.clone(), shard));
    }

    /// Durably clears the header so that the file can be recycled.
    pub(crate) fn retire(&mut self) -> Result<(), StoreError> {
        let seq = std::mem::take(&mut self.seq);
        (self.continues_in, self.continuation) = Default::default();
        self.allocated = self.allocated.max(DIRECT_BLOCK_BYTES);
        let blank = || {
            self.file.write_all_at(&PADDING, 0)?;
            // The next header states this length, which a failed sync may have left unsynced.
            self.file.set_len(self.allocated)?;
            self.file.sync_data()
        };
        blank().map_err(StoreError::io("write", &self.path))?;
        if let Some((shared, shard)) = self.attachment.take() {
            shared.release(shard, seq);
        }
        Ok(())
    }

    /// Frees the blocks of a retired file that a baseline does not need.
    pub(crate) fn shrink(&mut self) -> Result<(), StoreError> {
        if self.allocated <= BASELINE_FILE_BYTES {
            return Ok(());
        }
        self.allocated = DIRECT_BLOCK_BYTES;
        let shrunk = self.file.set_len(self.allocated).and_then(|()| self.file.sync_data());
        shrunk.map_err(StoreError::io("write", &self.path))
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
        let filled = zero_fill(&*self.file, self.allocated..limit);
        self.allocated = self.allocated.max(filled.map_err(StoreError::io("write", &self.path))?);
        self.file.sync_data().map_err(StoreError::io("sync", &self.path))
    }

    /// Encodes a round and reserves its space at the end of the file.
    pub(crate) fn round(&mut self, number: u64, changes: &[(LogId, Change)]) -> EncodedRound {
        let mut parts = Vec::with_capacity(2 * changes.len() + 3);
        parts.push(Bytes::new());
        let mut frames = BytesMut::with_capacity(64 * changes.len());
        if let Some(first) = self.continues_in.filter(|_| self.is_fresh()) {
            frames.put_u8(CONTINUES_IN);
            frames.put_u64(first.run);
            frames.put_u64(first.seq);
        }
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
        let (position, size) = (self.position, ROUND_HEADER_BYTES + len as u64);
        if self.continues_in.is_some() && !self.is_fresh() {
            // The round still counts toward the size at which the file is full.
            self.position += size;
            return EncodedRound { number, parts, own: None };
        }
        self.position = (position + size).next_multiple_of(self.layout.block);
        self.allocated = self.allocated.max(self.position);
        parts.push(padding(position + size, self.layout.block));
        let (file, path, header) =
            (self.file.clone(), self.path.clone(), self.unwritten_header.take());
        EncodedRound { number, parts, own: Some(OwnWrite { file, path, header, position }) }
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
            if let Some(round) = self.read_round(position, len, &seq)? {
                let end = round.end;
                apply(self.decode(round, position, &mut rounds)?)?;
                position = end.next_multiple_of(self.layout.block);
                continue;
            }
            // Only one round is in flight at a time, so a later valid round rules out a torn write.
            let scans = skip_corrupt && self.continues_in.is_none();
            let next = if scans { self.next_valid_round(position, len, &seq)? } else { None };
            let Some(next) = next else { break };
            rounds.damaged_at.get_or_insert(position);
            position = next;
        }
        for (path, file, positions) in &self.continuation.rounds {
            for &shared_position in positions {
                // The scan has verified this round, so only a failing disk returns other bytes.
                let read = read_round(&**file, shared_position, u64::MAX, &seq);
                let round = read.and_then(|round| round.ok_or(io::ErrorKind::InvalidData.into()));
                let round = round.map_err(StoreError::io("read", path))?;
                apply(self.decode(round, position, &mut rounds)?)?;
            }
        }
        Ok(rounds)
    }

    /// Returns a round's changes, and adds it to `rounds`.
    fn decode(
        &self,
        round: StoredRound,
        position: u64,
        rounds: &mut ReplaySummary,
    ) -> Result<Vec<(LogId, Change)>, StoreError> {
        let mut changes = Change::decode_all(round.payload)
            .map_err(|_| StoreError::NewerFormat(self.path.clone()))?;
        for (_, change) in changes.iter_mut().filter(|_| position > self.layout.first) {
            if let Change::Baseline(summary) = change {
                *change = Change::Synced(summary.clone());
            }
        }
        if rounds.next.is_some_and(|next| next != round.number) {
            rounds.damaged_at.get_or_insert(position);
        }
        rounds.first.get_or_insert(round.number);
        rounds.next = Some(round.number + 1);
        Ok(changes)
    }

    fn read_round(
        &self,
        position: u64,
        len: u64,
        seqs: &RangeInclusive<u64>,
    ) -> Result<Option<StoredRound>, StoreError> {
        read_round(&*self.file, position, len, seqs).map_err(StoreError::io("read", &self.path))
    }

    /// Returns the position of the next valid round after `from`.
    fn next_valid_round(
        &self,
        from: u64,
        len: u64,
        seqs: &RangeInclusive<u64>,
    ) -> Result<Option<u64>, StoreError> {
        let (file, block) = (&*self.file, self.layout.block);
        let read = |position| Ok(read_round(file, position, len, seqs)?.map(|_| position));
        let found = find_aligned(file, from + block..len, block, ROUND_MAGIC.to_be_bytes(), read);
        found.map_err(StoreError::io("read", &self.path))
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
    end: u64,
    continues_in: Option<FileId>,
    payload: Bytes,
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
        for number in 1..=3 {
            let round = old.round(number, &[change(number)]);
            round.own.unwrap().write_and_sync(&round.parts).unwrap();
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
