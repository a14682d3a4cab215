//! Writes the compacted, merged or repaired version of a segment to a temporary file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use headrace_env::{Disk, DiskFile, OpenMode};
use headrace_wire::batch::BatchHeader;

use super::{merge, Header, Segment, SegmentState, REWRITE_BYTES};
use crate::pack::{Pack, StoredBatches};
use crate::space::Reservation;
use crate::StoreError;

/// Extension of the temporary files. Recovery removes them.
const REWRITE_SUFFIX: &str = "cleaned";

/// Each has its own file name, because the steps of a pass and of a repair can alternate.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    Compaction,
    Repair,
}

/// Removed when it is dropped, so that no failure leaves it behind.
struct TemporaryFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        // It no longer exists after a rename or a reset.
        let _ = self.disk.remove_file(&self.path);
    }
}

/// A segment in a temporary file.
pub(crate) struct Replacement {
    /// Has the final path, not the temporary one.
    segment: Segment,
    temporary: TemporaryFile,
}

impl Replacement {
    /// Renames the file over the original, or commits a merge. The caller syncs the directory.
    pub(crate) fn install(self, is_merge: bool) -> Result<Segment, StoreError> {
        let Segment { path, .. } = &self.segment;
        let target = if is_merge { merge::committed_path(&self.segment) } else { path.clone() };
        let renamed = self.temporary.disk.rename(&self.temporary.path, &target);
        renamed.map_err(StoreError::io("rename", path))?;
        self.segment.file.share_descriptor(&target);
        *self.segment.is_merging.lock().expect("lock poisoned") = is_merge;
        Ok(self.segment)
    }
}

/// A replacement that is being written.
pub(crate) struct Rewrite {
    out: Replacement,
    reservation: Reservation,
    pending: Vec<StoredBatches>,
    pending_bytes: usize,
    pack: Pack,
}

impl Rewrite {
    pub(crate) fn start(
        disk: &Arc<dyn Disk>,
        old: &Segment,
        purpose: Purpose,
        cleaned_ms: u64,
        reservation: Reservation,
    ) -> Result<Rewrite, StoreError> {
        let extension = match purpose {
            Purpose::Compaction => REWRITE_SUFFIX.to_owned(),
            Purpose::Repair => format!("repair.{REWRITE_SUFFIX}"),
        };
        let path = old.path.with_extension(extension);
        let temporary = TemporaryFile { disk: disk.clone(), path: path.clone() };
        let header = Header { cleaned_ms, ..old.header };
        let file = disk.open(&path, OpenMode::Create).map_err(StoreError::io("create", &path))?;
        let written = file.set_len(0).and_then(|()| file.write_all_at(&header.encode(), 0));
        written.map_err(StoreError::io("write", &path))?;
        let interval = u32::try_from(old.with(|body| body.interval_bytes)).unwrap_or(u32::MAX);
        let body = SegmentState::empty(&header, interval);
        let segment = Segment::new(&**disk, old.path.clone(), file, header, body);
        let (out, pack) = (Replacement { segment, temporary }, Pack::default());
        Ok(Rewrite { out, reservation, pending: Vec::new(), pending_bytes: 0, pack })
    }

    /// Appends the next batch.
    pub(crate) fn put(&mut self, batch: Bytes) -> Result<(), StoreError> {
        let header = BatchHeader::parse(&batch);
        let header = header.map_err(|e| StoreError::batch(&self.out.segment.path, 0, &e))?;
        let before = self.pending.len();
        // Only compacted segments use packs.
        match self.out.segment.header.cleaned_ms {
            0 => self.pending.push(StoredBatches::single(batch, header)),
            _ => self.pack.push(batch, header, &mut self.pending),
        }
        self.count_pending(before);
        if self.pending_bytes >= REWRITE_BYTES {
            self.write()?;
        }
        Ok(())
    }

    fn count_pending(&mut self, from: usize) {
        self.pending_bytes += self.pending[from..].iter().map(|s| s.bytes.len()).sum::<usize>();
    }

    fn write(&mut self) -> Result<(), StoreError> {
        self.out.segment.append_stored(&std::mem::take(&mut self.pending))?;
        self.reservation.consume(std::mem::take(&mut self.pending_bytes) as u64);
        Ok(())
    }

    /// Flushes and syncs the file, and gives it the modification time of `old`.
    pub(crate) fn finish(mut self, old: &Segment) -> Result<Replacement, StoreError> {
        let before = self.pending.len();
        self.pending.extend(self.pack.finish());
        self.count_pending(before);
        self.write()?;
        let Replacement { segment, temporary } = self.out;
        segment.sync()?;
        segment.take_dirty();
        Ok(Replacement { segment: segment.with_mtime_of(old)?, temporary })
    }
}

/// Removes temporary files left by an interrupted pass.
pub(crate) fn remove_leftovers(
    disk: &dyn Disk,
    dir: &Path,
    names: &[String],
) -> Result<(), StoreError> {
    for name in names.iter().filter(|name| name.ends_with(REWRITE_SUFFIX)) {
        let path = dir.join(name);
        disk.remove_file(&path).map_err(StoreError::io("remove", &path))?;
    }
    Ok(())
}
