//! The files of the shared journal: a sequence of aligned, checksummed writes.
//!
//! The write in the first block only identifies the file. Each later one holds rounds of any
//! shards, and names the last write that was durable when it began. Writes overlap, so a valid
//! write after an invalid one is evidence of corruption only if it names that one.

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use headrace_env::{Disk, DiskFile, OpenMode, DIRECT_BLOCK_BYTES};

use crate::journal_blocks::{find_aligned, padding, RoundHeader, ROUND_HEADER_BYTES};
use crate::StoreError;

/// Ends with the journal's version.
const MAGIC: [u8; 4] = *b"HRW3";
const HEADER_BYTES: u64 = 48;
/// A shard's index precedes each round.
const SHARD_BYTES: usize = 4;
pub(super) const FIRST_POSITION: u64 = DIRECT_BLOCK_BYTES;

/// Identifies one use of a recycled file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileId {
    /// Drawn at random when the node starts.
    pub(crate) run: u64,
    pub(crate) seq: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct WriteHeader {
    pub(super) file: FileId,
    /// Counts from 0 in each file.
    pub(super) number: u64,
    /// All writes up to this one were durable. Write 0 has the file's length here instead.
    pub(super) durable: u64,
    /// The journal continues in the next file.
    pub(super) is_last: bool,
}

/// Returns the size on disk of a write with this many bytes of rounds.
pub(super) fn write_bytes(rounds: usize, round_bytes: u64) -> u64 {
    let payload = (rounds * SHARD_BYTES) as u64 + round_bytes;
    (HEADER_BYTES + payload).next_multiple_of(DIRECT_BLOCK_BYTES)
}

impl WriteHeader {
    /// The first part of each round is its header. The checksum covers only that part, which has
    /// the checksum of the others.
    pub(super) fn encode<'a>(
        &self,
        rounds: impl Iterator<Item = (u32, &'a [Bytes])>,
    ) -> Vec<Bytes> {
        let (mut parts, mut crc) = (vec![Bytes::new()], 0);
        for (shard, round) in rounds {
            let shard = Bytes::copy_from_slice(&shard.to_be_bytes());
            crc = crc32c::crc32c_append(crc32c::crc32c_append(crc, &shard), &round[0]);
            parts.push(shard);
            parts.extend_from_slice(round);
        }
        let len: usize = parts.iter().map(Bytes::len).sum();
        let mut head = BytesMut::with_capacity(HEADER_BYTES as usize);
        head.put_slice(&MAGIC);
        [self.file.run, self.file.seq, self.number, self.durable]
            .into_iter()
            .for_each(|field| head.put_u64(field));
        head.put_u32(u32::try_from(len).expect("a write is far below 4 GiB"));
        head.put_u32(self.is_last.into());
        head.put_u32(crc32c::crc32c_append(crc, &head));
        parts[0] = head.freeze();
        parts.push(padding(HEADER_BYTES + len as u64, DIRECT_BLOCK_BYTES));
        parts
    }
}

/// A shard, and the sequence number of its own journal file.
pub(super) type Owner = (u32, u64);

struct StoredWrite {
    header: WriteHeader,
    /// The position of each round.
    rounds: Vec<(Owner, u64)>,
    end: u64,
}

/// A file that was found at startup.
pub(super) struct StoredFile {
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) len: u64,
    /// `None` if the file is unused or unrecognizable.
    pub(super) id: Option<FileId>,
    pub(super) has_writes: bool,
    /// The first block is invalid, or the file is shorter than it states.
    has_bad_header: bool,
}

#[derive(Default)]
pub(super) struct Contents {
    /// The positions of the valid rounds, in order.
    pub(super) rounds: HashMap<Owner, Vec<u64>>,
    pub(super) is_continued: bool,
    /// The position of the first write that is lost although it was durable.
    pub(super) damaged_at: Option<u64>,
}

impl StoredFile {
    pub(super) fn open(disk: &dyn Disk, path: PathBuf) -> Result<StoredFile, StoreError> {
        let file = disk.open(&path, OpenMode::Direct).map_err(StoreError::io("open", &path))?;
        let len = file.len().map_err(StoreError::io("read", &path))?;
        let mut stored =
            StoredFile { path, file, len, id: None, has_writes: false, has_bad_header: false };
        let read = |position| stored.read(position, None);
        let writes = read(0).and_then(|header| Ok((header, read(FIRST_POSITION)?)));
        let (header, first) = writes.map_err(StoreError::io("read", &stored.path))?;
        let [header, first] = [header, first].map(|write| write.map(|write| write.header));
        stored.id = header.or(first).map(|header| header.file);
        stored.has_writes = first.is_some_and(|first| Some(first.file) == stored.id);
        stored.has_bad_header = header.is_none_or(|header| len < header.durable);
        Ok(stored)
    }

    /// Finds the rounds that recovery must replay. Those after a torn write were never
    /// acknowledged, and are left out.
    pub(super) fn scan(&self) -> Result<Contents, StoreError> {
        // A killed process may not have synced its last writes.
        self.file.sync_data().map_err(StoreError::io("sync", &self.path))?;
        let writes = self.valid_writes().map_err(StoreError::io("read", &self.path))?;
        let intact = writes.iter().zip(1..).take_while(|(w, n)| w.header.number == *n).count();
        let is_corrupt = writes.iter().any(|write| write.header.durable > intact as u64);
        let gap = writes[..intact].last().map_or(FIRST_POSITION, |write| write.end);
        let damaged_at = self.has_bad_header.then_some(0).or(is_corrupt.then_some(gap));
        let mut contents = Contents { damaged_at, ..Contents::default() };
        for write in &writes[..if is_corrupt { writes.len() } else { intact }] {
            contents.is_continued |= write.header.is_last;
            for &(owner, position) in &write.rounds {
                contents.rounds.entry(owner).or_default().push(position);
            }
        }
        Ok(contents)
    }

    fn valid_writes(&self) -> io::Result<Vec<StoredWrite>> {
        let (mut writes, mut position) = (Vec::new(), FIRST_POSITION);
        loop {
            let read = |position| self.read(position, self.id);
            let next = match read(position)? {
                None => {
                    find_aligned(&*self.file, position..self.len, DIRECT_BLOCK_BYTES, MAGIC, read)?
                }
                write => write,
            };
            let Some(write) = next else { return Ok(writes) };
            let is_last = write.header.is_last;
            position = write.end;
            writes.push(write);
            if is_last {
                return Ok(writes);
            }
        }
    }

    /// Reads the write at `position` if it is valid, and belongs to `id` if that is given.
    fn read(&self, position: u64, id: Option<FileId>) -> io::Result<Option<StoredWrite>> {
        let start = position + HEADER_BYTES;
        if start > self.len {
            return Ok(None);
        }
        let head = self.file.read_vec_at(HEADER_BYTES as usize, position)?;
        let Some(mut fields) = head.strip_prefix(&MAGIC) else { return Ok(None) };
        let file = FileId { run: fields.get_u64(), seq: fields.get_u64() };
        let (number, durable, len) = (fields.get_u64(), fields.get_u64(), fields.get_u32());
        let header = WriteHeader { file, number, durable, is_last: fields.get_u32() != 0 };
        let end = start + u64::from(len);
        if end > self.len || id.is_some_and(|id| id != file) {
            return Ok(None);
        }
        let payload = self.file.read_vec_at(len as usize, start)?;
        let (mut rest, mut rounds, mut crc) = (&payload[..], Vec::new(), 0);
        while !rest.is_empty() {
            let round_position = end - rest.len() as u64 + SHARD_BYTES as u64;
            let Some((owner, label, after)) = split_round(rest) else { return Ok(None) };
            crc = crc32c::crc32c_append(crc, label);
            rounds.push((owner, round_position));
            rest = after;
        }
        let is_valid = crc32c::crc32c_append(crc, &head[..head.len() - 4]) == fields.get_u32();
        let end = end.next_multiple_of(DIRECT_BLOCK_BYTES);
        Ok(is_valid.then_some(StoredWrite { header, rounds, end }))
    }
}

/// Verifies the first round. Returns its owner, its shard index and header, and what follows it.
fn split_round(bytes: &[u8]) -> Option<(Owner, &[u8], &[u8])> {
    let (label, rest) = bytes.split_at_checked(SHARD_BYTES + ROUND_HEADER_BYTES as usize)?;
    let (mut shard, head) = label.split_at(SHARD_BYTES);
    let header = RoundHeader::parse(head)?;
    let (frames, rest) = rest.split_at_checked(header.size as usize)?;
    header.matches(frames).then(|| ((shard.get_u32(), header.seq), label, rest))
}
