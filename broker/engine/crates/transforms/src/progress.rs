//! Shares the current record's offset with the node, which can read it after a hang or crash.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use rustix::fs::{fcntl_add_seals, ftruncate, memfd_create, MemfdFlags, SealFlags};

const BYTES: usize = 16;
/// No record is being processed.
const NONE: i64 = -1;

/// A worker's progress: memory that it shares with the node.
#[derive(Debug)]
pub(crate) struct Progress(pub File);

impl Progress {
    /// Seals the size so that a worker cannot use the file to bypass its memory limit.
    pub fn new() -> io::Result<Progress> {
        let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
        let memory = memfd_create("headrace-progress", flags)?;
        ftruncate(&memory, BYTES as u64)?;
        fcntl_add_seals(&memory, SealFlags::SHRINK | SealFlags::GROW | SealFlags::SEAL)?;
        let progress = Progress(File::from(memory));
        progress.set(0, None)?;
        Ok(progress)
    }

    /// `count` changes for every record, even when an offset is retried.
    pub fn set(&self, count: u64, offset: Option<i64>) -> io::Result<()> {
        let mut bytes = [0; BYTES];
        bytes[..8].copy_from_slice(&count.to_le_bytes());
        bytes[8..].copy_from_slice(&offset.unwrap_or(NONE).to_le_bytes());
        self.0.write_all_at(&bytes, 0)
    }

    /// Returns the record count and the current offset.
    pub fn get(&self) -> io::Result<(u64, Option<i64>)> {
        let mut count = [0; 8];
        let mut offset = [0; 8];
        self.0.read_exact_at(&mut count, 0)?;
        self.0.read_exact_at(&mut offset, 8)?;
        let offset = i64::from_le_bytes(offset);
        Ok((u64::from_le_bytes(count), Some(offset).filter(|offset| *offset >= 0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_read_back_and_cannot_grow() {
        let progress = Progress::new().unwrap();
        assert_eq!(progress.get().unwrap(), (0, None));
        progress.set(7, Some(41)).unwrap();
        assert_eq!(progress.get().unwrap(), (7, Some(41)));
        assert!(progress.0.write_all_at(&[1], 1 << 20).is_err());
    }
}
