//! The small, checksummed files in a log's directory.

use std::path::{Path, PathBuf};

use bytes::{BufMut, Bytes, BytesMut};
use headrace_env::{Disk, OpenMode};

use crate::segment::read_file;
use crate::{codec, StoreError};

/// Holds the latest [`TruncationMarker`].
const TRUNCATION_FILE: &str = "cut";

/// Records that a conflict truncates the log at `index` in journal round `round`. It is synced
/// before the truncation, so that recovery does not mistake the missing, uncommitted entries for
/// damage if a crash loses the round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TruncationMarker {
    pub(crate) index: u64,
    pub(crate) round: u64,
}

impl TruncationMarker {
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Option<TruncationMarker> {
        let mut data = MetadataFile::read(disk, &dir.join(TRUNCATION_FILE)).ok()??;
        Some(TruncationMarker {
            index: codec::counter(&mut data).ok()?,
            round: codec::counter(&mut data).ok()?,
        })
    }

    /// Writes the marker durably.
    pub(crate) fn write(self, disk: &dyn Disk, dir: &Path) -> Result<(), StoreError> {
        let mut out = BytesMut::new();
        out.put_u64(self.index);
        out.put_u64(self.round);
        MetadataFile::new(dir, TRUNCATION_FILE, codec::with_checksum(out)).write(disk)?;
        disk.sync_dir(dir).map_err(StoreError::io("sync", dir))
    }

    /// Removes the marker, and returns whether it existed. The caller syncs the directory.
    pub(crate) fn remove(disk: &dyn Disk, dir: &Path) -> Result<bool, StoreError> {
        let path = dir.join(TRUNCATION_FILE);
        let exists = disk.exists(&path);
        if exists {
            disk.remove_file(&path).map_err(StoreError::io("remove", &path))?;
        }
        Ok(exists)
    }
}

/// A small metadata file that is written atomically.
pub(crate) struct MetadataFile {
    dir: PathBuf,
    name: &'static str,
    content: Bytes,
}

impl MetadataFile {
    pub(crate) fn new(dir: &Path, name: &'static str, content: Bytes) -> MetadataFile {
        MetadataFile { dir: dir.to_path_buf(), name, content }
    }

    pub(crate) fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Bytes>, StoreError> {
        Ok(read_file(disk, path)?.and_then(|data| codec::verify_checksum(data).ok()))
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Writes, syncs and renames the file. The caller syncs the directory.
    pub(crate) fn write(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        let path = self.dir.join(self.name);
        let temporary = path.with_extension("tmp");
        let write = || {
            let file = disk.open(&temporary, OpenMode::Create)?;
            file.set_len(0)?;
            file.write_all_at(&self.content, 0)?;
            file.sync_data()?;
            disk.rename(&temporary, &path)
        };
        write().map_err(StoreError::io("write", &path))
    }
}

#[cfg(test)]
mod tests {
    use headrace_env::sim::SimEnv;

    use super::*;

    #[test]
    fn a_marker_that_could_overflow_is_ignored() {
        let (disk, dir) = (SimEnv::new(1).env.disk, Path::new("/log"));
        disk.create_dir_all(dir).unwrap();
        for (index, round, is_valid) in [(1, 1, true), (1, u64::MAX, false), (u64::MAX, 1, false)] {
            TruncationMarker { index, round }.write(&*disk, dir).unwrap();
            assert_eq!(TruncationMarker::read(&*disk, dir).is_some(), is_valid);
        }
    }
}
