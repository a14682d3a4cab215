//! Damage to the files of a data directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use headrace_cluster::shard::StatesFile;
use headrace_cluster::ReplicaGroupId;
use headrace_env::sim::SimDisk;
use headrace_env::{Disk, OpenMode};
use headrace_sim_runtime::system::{between, one_in, pick};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    FlipBit,
    ZeroSector,
    Cut,
    Remove,
    /// Copies a shard's directory next to it, as an operator might before a repair.
    CopyShard,
}

const SECTOR_BYTES: usize = 512;
const SEGMENT_HEADER_BYTES: u64 = 64;

/// Damages a random file below `data_dir`.
pub fn inflict(damage: Damage, disk: &SimDisk, data_dir: &Path) {
    let Some(path) = pick_file(disk, data_dir) else { return };
    let read = |file: std::sync::Arc<dyn headrace_env::DiskFile>| {
        file.read_vec_at(file.len()? as usize, 0)
    };
    let contents = disk.open(&path, OpenMode::Read).and_then(read).unwrap_or_default();
    // Most of a preallocated file is unused.
    let used = contents.iter().rposition(|&byte| byte != 0).unwrap_or(0) as u64;
    let first = if one_in(3) { used.saturating_sub(300) } else { 0 };
    let (position, bit) = (between(first, used) as usize, 1 << between(0, 7));
    tracing::warn!(?damage, path = %path.display(), position, used, "damaging a file");
    match damage {
        Damage::FlipBit => disk.tamper(&path, |bytes| {
            bytes.get_mut(position).into_iter().for_each(|byte| *byte ^= bit);
        }),
        Damage::ZeroSector => disk.tamper(&path, |bytes| {
            let sector = bytes.chunks_mut(SECTOR_BYTES).nth(position / SECTOR_BYTES);
            sector.unwrap_or_default().fill(0);
        }),
        Damage::Cut => disk.tamper(&path, |bytes| bytes.truncate(position)),
        Damage::Remove => drop(disk.remove_file(&path)),
        Damage::CopyShard => drop(disk.create_dir_all(&data_dir.join("shard-0.bak"))),
    }
}

/// Picks a segment half of the time. Otherwise, every kind of file is equally likely.
pub fn pick_file(disk: &SimDisk, data_dir: &Path) -> Option<PathBuf> {
    let mut kinds: BTreeMap<String, Vec<PathBuf>> = BTreeMap::new();
    // A node that has lost both identity files must be replaced, which is not simulated.
    for path in disk.files(data_dir).into_iter().filter(|p| !p.ends_with("identity.json.copy")) {
        let kind = path.extension().or(path.file_name())?.to_string_lossy();
        kinds.entry(kind.replace(char::is_numeric, "")).or_default().push(path);
    }
    let segments = kinds.get("log").filter(|_| one_in(2));
    let others: Vec<_> = kinds.values().collect();
    segments.or_else(|| (!others.is_empty()).then(|| pick(&others))).map(|files| pick(files))
}

/// A closed segment that no start reads, because it has an index file and a later saved state.
pub struct ColdSegment {
    path: PathBuf,
    pub group: ReplicaGroupId,
    pub end_offset: i64,
}

impl ColdSegment {
    pub fn all(disk: &SimDisk, data_dir: &Path) -> Vec<ColdSegment> {
        let mut segments = disk.files(data_dir);
        segments.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
        let cold = |pair: &[PathBuf]| {
            let dir = pair[0].parent().filter(|&dir| Some(dir) == pair[1].parent())?;
            let group = u64::from_str_radix(dir.file_name()?.to_str()?, 16).ok()?;
            let (offset, index) = pair[1].file_stem()?.to_str()?.split_once('-')?;
            let (end_offset, end_index) = (offset.parse().ok()?, index.parse::<u64>().ok()?);
            let saved = StatesFile::read(disk, dir.parent()?.parent()?)?.indices;
            let is_saved = saved.iter().any(|state| state.0 == group && state.1 >= end_index);
            // An index that was written before the segment was closed covers only a part of it.
            let has_index = pair.iter().all(|path| disk.exists(&path.with_extension("idx")));
            (is_saved && has_index).then(|| ColdSegment {
                path: pair[0].clone(),
                group,
                end_offset,
            })
        };
        segments.windows(2).filter_map(cold).collect()
    }

    /// Flips a bit in a batch. Returns `None` if the disk is failing or the segment is empty.
    pub fn flip_bit(&self, disk: &SimDisk) -> Option<()> {
        // The segment is old enough for its index file to have been written back.
        disk.open(&self.path.with_extension("idx"), OpenMode::Read).ok()?.sync_data().ok()?;
        disk.sync_dir(self.path.parent()?).ok()?;
        let len = disk.open(&self.path, OpenMode::Read).and_then(|file| file.len()).ok()?;
        let last = len.checked_sub(1).filter(|&last| last >= SEGMENT_HEADER_BYTES)?;
        let (position, bit) = (between(SEGMENT_HEADER_BYTES, last) as usize, 1 << between(0, 7));
        tracing::warn!(path = %self.path.display(), position, "damaging a cold segment");
        disk.tamper(&self.path, |bytes| {
            bytes.get_mut(position).into_iter().for_each(|byte| *byte ^= bit);
        });
        Some(())
    }
}
