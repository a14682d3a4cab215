//! Damage to the files of a data directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use headrace_cluster::ReplicaGroupId;
use headrace_env::sim::SimDisk;
use headrace_env::{Disk, OpenMode};
use headrace_sim_runtime::system::{between, one_in, pick};

pub const DATA_DIR: &str = "/data";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    FlipBit,
    ZeroSector,
    Cut,
    Remove,
    /// Copies a shard's directory next to it, as an operator might before a repair.
    CopyShard,
}

impl Damage {
    pub const WHILE_RUNNING: &[Damage] = &[Self::FlipBit, Self::ZeroSector];
    pub const ANY: &[Damage] =
        &[Self::FlipBit, Self::ZeroSector, Self::Cut, Self::Cut, Self::Remove, Self::CopyShard];
}

const SECTOR_BYTES: usize = 512;

/// Damages a random file.
pub fn inflict(damage: Damage, disk: &SimDisk) {
    if let Some(path) = pick_file(disk) {
        inflict_on(damage, disk, &path);
    }
}

pub fn inflict_on(damage: Damage, disk: &SimDisk, path: &Path) {
    let read = |file: std::sync::Arc<dyn headrace_env::DiskFile>| {
        file.read_vec_at(file.len()? as usize, 0)
    };
    let contents = disk.open(path, OpenMode::Read).and_then(read).unwrap_or_default();
    // Most of a preallocated file is unused.
    let used = contents.iter().rposition(|&byte| byte != 0).unwrap_or(0) as u64;
    let first = if one_in(3) { used.saturating_sub(300) } else { 0 };
    let (position, bit) = (between(first, used) as usize, 1 << between(0, 7));
    tracing::warn!(?damage, path = %path.display(), position, used, "damaging a file");
    match damage {
        Damage::FlipBit => disk.tamper(path, |bytes| {
            bytes.get_mut(position).into_iter().for_each(|byte| *byte ^= bit);
        }),
        Damage::ZeroSector => disk.tamper(path, |bytes| {
            let sector = bytes.chunks_mut(SECTOR_BYTES).nth(position / SECTOR_BYTES);
            sector.unwrap_or_default().fill(0);
        }),
        Damage::Cut => disk.tamper(path, |bytes| bytes.truncate(position)),
        Damage::Remove => drop(disk.remove_file(path)),
        Damage::CopyShard => drop(disk.create_dir_all(&Path::new(DATA_DIR).join("shard-0.bak"))),
    }
}

/// Picks a segment half of the time. Otherwise, every kind of file is equally likely.
pub fn pick_file(disk: &SimDisk) -> Option<PathBuf> {
    let mut kinds: BTreeMap<String, Vec<PathBuf>> = BTreeMap::new();
    // A node that has lost both identity files must be replaced, which is not simulated.
    for path in
        disk.files(Path::new(DATA_DIR)).into_iter().filter(|p| !p.ends_with("identity.json.copy"))
    {
        let kind = path.extension().or(path.file_name())?.to_string_lossy();
        kinds.entry(kind.replace(char::is_numeric, "")).or_default().push(path);
    }
    let segments = kinds.get("log").filter(|_| one_in(2));
    let others: Vec<_> = kinds.values().collect();
    segments.or_else(|| (!others.is_empty()).then(|| pick(&others))).map(|files| pick(files))
}

pub struct ClosedSegment {
    pub path: PathBuf,
    pub group: ReplicaGroupId,
    pub base_offset: i64,
    pub end_offset: i64,
}

impl ClosedSegment {
    pub fn all(disk: &SimDisk) -> Vec<ClosedSegment> {
        let mut segments = disk.files(Path::new(DATA_DIR));
        segments.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
        let closed = |pair: &[PathBuf]| {
            let dir = pair[0].parent().filter(|&dir| Some(dir) == pair[1].parent())?;
            let group = u64::from_str_radix(dir.file_name()?.to_str()?, 16).ok()?;
            let offset = |path: &Path| path.file_stem()?.to_str()?.split_once('-')?.0.parse().ok();
            let (base_offset, end_offset) = (offset(&pair[0])?, offset(&pair[1])?);
            Some(ClosedSegment { path: pair[0].clone(), group, base_offset, end_offset })
        };
        segments.windows(2).filter_map(closed).collect()
    }
}
