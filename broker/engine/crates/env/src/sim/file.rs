//! A simulated file with separate visible and durable contents.

use std::io;

use super::below;
use crate::Random;

/// The unit of atomic writes.
pub(super) const SECTOR_BYTES: u64 = 512;

enum Unsynced {
    Write { position: u64, data: Vec<u8> },
    SetLen(u64),
}

/// Reads return `current`; only `durable` is guaranteed to survive a power loss.
#[derive(Default)]
pub(super) struct FileData {
    current: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<Unsynced>,
    pub(super) created_ms: i64,
    pub(super) modified_ms: i64,
    pub(super) cache_epoch: u64,
}

impl FileData {
    pub(super) fn new(now_ms: i64) -> FileData {
        FileData { created_ms: now_ms, modified_ms: now_ms, ..FileData::default() }
    }

    pub(super) fn len(&self) -> u64 {
        self.current.len() as u64
    }

    pub(super) fn read_at(&self, buf: &mut [u8], position: u64) -> usize {
        let from = usize::try_from(position).unwrap_or(usize::MAX).min(self.current.len());
        let n = buf.len().min(self.current.len() - from);
        buf[..n].copy_from_slice(&self.current[from..from + n]);
        n
    }

    pub(super) fn write_at(&mut self, data: &[u8], position: u64) {
        put(&mut self.current, position, data);
        self.unsynced.push(Unsynced::Write { position, data: data.to_vec() });
    }

    pub(super) fn set_len(&mut self, len: u64) -> io::Result<()> {
        let size = usize::try_from(len).map_err(|_| io::ErrorKind::InvalidInput)?;
        self.cache_epoch += 1;
        self.current.resize(size, 0);
        self.unsynced.push(Unsynced::SetLen(len));
        Ok(())
    }

    pub(super) fn tamper(&mut self, change: impl Fn(&mut Vec<u8>)) {
        // Damage on the disk becomes visible when its pages are read again.
        self.cache_epoch += 1;
        change(&mut self.current);
        change(&mut self.durable);
    }

    pub(super) fn sync(&mut self) {
        for change in std::mem::take(&mut self.unsynced) {
            match change {
                Unsynced::Write { position, data } => put(&mut self.durable, position, &data),
                Unsynced::SetLen(len) => self.durable.resize(len as usize, 0),
            }
        }
    }

    /// Simulates a failed sync. As on Linux, pending writes stay readable but are never retried,
    /// and any subset of them may have reached the disk.
    pub(super) fn fail_sync(&mut self, random: &dyn Random) {
        self.persist_random_sectors(random);
    }

    /// Simulates a power loss, in which each unsynced sector is either kept or lost.
    pub(super) fn crash(&mut self, random: &dyn Random) {
        self.persist_random_sectors(random);
        self.current = self.durable.clone();
    }

    fn persist_random_sectors(&mut self, random: &dyn Random) {
        // Mode 0 loses every sector, mode 1 keeps every sector, and the others decide per sector.
        let mode = below(random, 4);
        for change in std::mem::take(&mut self.unsynced) {
            match change {
                Unsynced::Write { position, data } => {
                    let mut consumed = 0;
                    while consumed < data.len() {
                        let chunk_start = position + consumed as u64;
                        let in_sector = (SECTOR_BYTES - chunk_start % SECTOR_BYTES) as usize;
                        let end = (consumed + in_sector).min(data.len());
                        if survives(mode, random) {
                            put(&mut self.durable, chunk_start, &data[consumed..end]);
                        }
                        consumed = end;
                    }
                }
                Unsynced::SetLen(len) => {
                    if survives(mode, random) {
                        self.durable.resize(len as usize, 0);
                    }
                }
            }
        }
    }
}

fn survives(mode: u64, random: &dyn Random) -> bool {
    match mode {
        0 => false,
        1 => true,
        _ => below(random, 2) == 0,
    }
}

fn put(bytes: &mut Vec<u8>, position: u64, data: &[u8]) {
    let position = position as usize;
    let end = position + data.len();
    if bytes.len() < end {
        bytes.resize(end, 0);
    }
    bytes[position..end].copy_from_slice(data);
}
