//! The files of the store under test.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use headrace_env::sim::SimEnv;
use headrace_env::{Disk, OpenMode};
use headrace_log::LogId;

pub const LOG: LogId = 9;
pub const DATA_DIR: &str = "/data";

pub type Files = BTreeMap<PathBuf, Vec<u8>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    Journal,
    Segment,
    /// An index, start or marker file, which ends with its checksum.
    Metadata,
}

impl FileKind {
    pub fn of(path: &Path) -> FileKind {
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("wal") => FileKind::Journal,
            Some("log") => FileKind::Segment,
            _ => FileKind::Metadata,
        }
    }
}

pub fn shard_dir() -> PathBuf {
    Path::new(DATA_DIR).join("shard-0")
}

pub fn read_files(sim: &SimEnv) -> Files {
    let mut files = Files::new();
    for dir in [shard_dir().join("journal"), shard_dir().join(format!("groups/{LOG:016x}"))] {
        for name in sim.disk.list(&dir).unwrap_or_default() {
            let file = sim.disk.open(&dir.join(&name), OpenMode::Read).expect("listed");
            let data = file.len().and_then(|len| file.read_vec_at(len as usize, 0));
            files.insert(dir.join(name), data.expect("the disk works"));
        }
    }
    files
}
