//! Damage to the files of a data directory.

use std::path::{Path, PathBuf};

use headrace_cluster::ReplicaGroupId;
use headrace_env::sim::SimDisk;
use headrace_env::{Disk, OpenMode, Random};
use headrace_sim_runtime::system::{between, hash, one_in, pick, random, Stream};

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

/// Damage to a random file. Its own stream picks the same file and position whenever it happens.
pub struct PendingDamage(Damage, Stream);

/// Returns the damage to one or more files.
pub fn draw(kinds: &[Damage]) -> Vec<PendingDamage> {
    (0..pick(&[1, 1, 2, 8])).map(|_| PendingDamage(pick(kinds), Stream::fork())).collect()
}

impl PendingDamage {
    pub fn inflict(self, disk: &SimDisk) {
        let _stream = self.1.enter();
        if let Some(path) = pick_file(disk) {
            inflict_on(self.0, disk, &path);
        }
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
    let (group, file) = (group_of(path), path.file_name().unwrap_or_default().display());
    tracing::warn!(group, "{damage:?} {file} at byte {position} of {used}");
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

/// Picks a segment half of the time. Otherwise, every kind of file is equally likely. Other files
/// affect the choice as little as possible, so that it survives the shrinking of a plan.
pub fn pick_file(disk: &SimDisk) -> Option<PathBuf> {
    let (seed, prefers_segment) = (random().next_u64(), one_in(2));
    let rank = |path: &PathBuf| {
        let kind = path.extension().or(path.file_name()).unwrap_or_default().to_string_lossy();
        let kind = kind.replace(char::is_numeric, "");
        let directory = path.parent().and_then(Path::file_name).unwrap_or_default();
        (
            prefers_segment && kind == "log",
            hash(seed, &kind),
            hash(seed, &directory.to_string_lossy()),
        )
    };
    let mut files = disk.files(Path::new(DATA_DIR));
    // A node that has lost both identity files must be replaced, which is not simulated.
    files.retain(|path| !path.ends_with("identity.json.copy"));
    let best = files.iter().map(rank).max()?;
    files.retain(|path| rank(path) == best);
    Some(pick(&files))
}

/// Returns the group whose log has this file.
fn group_of(path: &Path) -> Option<ReplicaGroupId> {
    u64::from_str_radix(path.parent()?.file_name()?.to_str()?, 16).ok()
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
            let group = group_of(&pair[0]).filter(|_| pair[0].parent() == pair[1].parent())?;
            let offset = |path: &Path| path.file_stem()?.to_str()?.split_once('-')?.0.parse().ok();
            let (base_offset, end_offset) = (offset(&pair[0])?, offset(&pair[1])?);
            Some(ClosedSegment { path: pair[0].clone(), group, base_offset, end_offset })
        };
        segments.windows(2).filter_map(closed).collect()
    }
}
