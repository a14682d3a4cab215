//! Replaces adjacent segments with one.
//!
//! The rename to `SEGMENT.END_INDEX.merged` commits a merge. Another thread then removes the old
//! files and gives the new one its final name. Whatever changes those files first, including
//! recovery, completes the merge instead.

use std::path::{Path, PathBuf};

use headrace_env::Disk;

use super::Segment;
use crate::StoreError;

const SUFFIX: &str = ".merged";

/// Returns the name under which `segment` waits to replace the segments that it covers.
pub(super) fn committed_path(segment: &Segment) -> PathBuf {
    segment.path.with_extension(format!("{:020}{SUFFIX}", segment.next_index()))
}

/// Returns the base index in the name of a segment or its index file.
pub(crate) fn base_index(name: &str) -> Option<u64> {
    name.get(21..41)?.parse().ok()
}

/// Completes the merges that are committed in `dir`.
pub(crate) fn complete_merges(disk: &dyn Disk, dir: &Path) -> Result<(), StoreError> {
    let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
    let sync = || disk.sync_dir(dir).map_err(StoreError::io("sync", dir));
    for name in &names {
        let parse = || {
            let (stem, end) = name.strip_suffix(SUFFIX)?.split_once('.')?;
            Some((format!("{stem}.log"), base_index(stem)?..end.parse().ok()?))
        };
        let Some((target, indexes)) = parse() else { continue };
        sync()?;
        let is_replaced = |name: &&String| {
            (name.ends_with(".log") || name.ends_with(".idx"))
                && base_index(name).is_some_and(|index| indexes.contains(&index))
                && **name != target
        };
        for path in names.iter().filter(is_replaced).map(|name| dir.join(name)) {
            disk.remove_file(&path).map_err(StoreError::io("remove", &path))?;
        }
        sync()?;
        let path = dir.join(name);
        disk.rename(&path, &dir.join(target)).map_err(StoreError::io("rename", &path))?;
        sync()?;
    }
    Ok(())
}

impl Segment {
    /// Completes the merge that produced this segment, if that is still to be done.
    pub(crate) fn complete_merge(&self) -> Result<(), StoreError> {
        let mut is_merging = self.is_merging.lock().expect("lock poisoned");
        if *is_merging {
            let dir = self.path.parent().expect("a segment has a parent directory");
            complete_merges(&*self.disk, dir)?;
            *is_merging = false;
        }
        Ok(())
    }
}
