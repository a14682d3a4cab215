//! What a shard's journal and the shared one have in common: aligned blocks, preallocation and the
//! header of a round.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use headrace_env::{DiskFile, DIRECT_BLOCK_BYTES};

use crate::codec;

pub(crate) const ROUND_MAGIC: u32 = 0x4852_4e44;
pub(crate) const ROUND_HEADER_BYTES: u64 = 32;
/// Size of each write during preallocation.
const ZERO_STEP_BYTES: u64 = 1 << 20;
pub(crate) static PADDING: [u8; DIRECT_BLOCK_BYTES as usize] = [0; DIRECT_BLOCK_BYTES as usize];

/// Returns a random size between 75% and 100% of `journal_bytes`.
///
/// Replicas write at the same rate. With equal journal sizes they would all checkpoint at once and
/// slow down every quorum.
pub(crate) fn staggered(journal_bytes: u64, random: u64) -> u64 {
    journal_bytes - random % (journal_bytes / 4).max(1)
}

/// Returns the zeros that extend `len` bytes to a multiple of `block`.
pub(crate) fn padding(len: u64, block: u64) -> Bytes {
    Bytes::from_static(&PADDING[..(len.next_multiple_of(block) - len) as usize])
}

/// Writes zeros to the blocks that `range` touches, and returns their end.
pub(crate) fn zero_fill(file: &dyn DiskFile, range: Range<u64>) -> io::Result<u64> {
    let mut position = range.start / DIRECT_BLOCK_BYTES * DIRECT_BLOCK_BYTES;
    let end = range.end.next_multiple_of(DIRECT_BLOCK_BYTES);
    let zeros = vec![0; end.saturating_sub(position).min(ZERO_STEP_BYTES) as usize];
    while position < end {
        let step = (end - position).min(ZERO_STEP_BYTES);
        file.write_all_at(&zeros[..step as usize], position)?;
        position += step;
    }
    Ok(position)
}

/// Returns the first result of `read` for the positions in `range` that begin with `magic`. Tries
/// every `step` bytes.
pub(crate) fn find_aligned<T>(
    file: &dyn DiskFile,
    range: Range<u64>,
    step: u64,
    magic: [u8; 4],
    read: impl Fn(u64) -> io::Result<Option<T>>,
) -> io::Result<Option<T>> {
    const CHUNK_BYTES: u64 = 1 << 20;
    for position in range.clone().step_by(CHUNK_BYTES as usize) {
        let size = (range.end - position).min(CHUNK_BYTES + magic.len() as u64);
        let chunk = file.read_vec_at(size as usize, position)?;
        let offsets = (0..chunk.len()).step_by(step as usize);
        for offset in offsets.filter(|&offset| chunk[offset..].starts_with(&magic)) {
            if let Some(found) = read(position + offset as u64)? {
                return Ok(Some(found));
            }
        }
    }
    Ok(None)
}

pub(crate) struct RoundHeader {
    /// The sequence number of the shard's journal file.
    pub(crate) seq: u64,
    pub(crate) number: u64,
    /// The size of the frames.
    pub(crate) size: u32,
    crc: u32,
    header_crc: u32,
}

impl RoundHeader {
    pub(crate) fn parse(head: &[u8]) -> Option<RoundHeader> {
        let mut from = Bytes::copy_from_slice(head.strip_prefix(&ROUND_MAGIC.to_be_bytes())?);
        let (crc, header_crc) = (codec::u32(&mut from).ok()?, crc32c::crc32c(&from));
        let (seq, number) = (codec::counter(&mut from).ok()?, codec::counter(&mut from).ok()?);
        Some(RoundHeader { seq, number, size: codec::u32(&mut from).ok()?, crc, header_crc })
    }

    pub(crate) fn matches(&self, frames: &[u8]) -> bool {
        crc32c::crc32c_append(self.header_crc, frames) == self.crc
    }
}
