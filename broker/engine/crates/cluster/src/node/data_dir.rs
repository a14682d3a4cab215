//! The data directory: its lock, the node's identity and the shard directories.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use headrace_env::{Disk, DiskFile, Env, OpenMode};

use crate::config::NodeConfig;
use crate::error::StartError;
use crate::identity::{self, Identity, IdentityError, InitialMember};
use crate::image::NodeId;

const LOCK_FILE: &str = "lock";
/// Separate from the identity file, because earlier releases reject unknown fields there.
const SHARD_COUNT_FILE: &str = "shards";
const REJOIN: &str = "put it back if it was moved or unmounted, but never use an older copy; \
    or empty the data directory so that the node rejoins under a new ID and replicates its data \
    from its peers";

pub(crate) struct DataDir {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    lock: Mutex<Option<Arc<dyn DiskFile>>>,
    identity: ArcSwap<Identity>,
}

impl DataDir {
    /// Creates and locks the directory, and checks that its identity matches the configuration.
    pub fn open(env: &Env, config: &NodeConfig) -> Result<DataDir, StartError> {
        let (path, disk) = (config.data_dir.clone(), env.disk.clone());
        let lock = Mutex::new(Some(lock(disk.as_ref(), &path)?));
        if disk.exists(&path.join(identity::REFUSED_NAME)) {
            return Err(IdentityError::Refused.into());
        }
        let has_logs = !shard_indexes(disk.as_ref(), &path)?.is_empty();
        if has_logs && identity::read(disk.as_ref(), &path)?.is_none() {
            // Under a new identity, the logs' votes would count for another node.
            let reason = format!("{} is missing; {REJOIN}", identity::FILE_NAME);
            return Err(StartError::Storage { path, reason });
        }
        let identity = identity::load_or_create(env, &path)?;
        if let Some(configured) = config.node_id {
            identity.check_node(configured)?;
        }
        if identity.node_id.is_some() && identity.initial_members.is_empty() {
            let path = path.join(identity::FILE_NAME);
            let reason = "it has a node ID but no initial members".to_string();
            return Err(IdentityError::Damaged { path, reason }.into());
        }
        Ok(DataDir { path, disk, lock, identity: ArcSwap::from_pointee(identity) })
    }

    pub fn identity(&self) -> Identity {
        Identity::clone(&self.identity.load())
    }

    pub fn node_id(&self) -> Option<NodeId> {
        self.identity.load().node_id
    }

    pub fn initial_members(&self) -> Vec<InitialMember> {
        self.identity.load().initial_members.clone()
    }

    /// Keeps the directory from starting again until an operator has chosen between its copies.
    pub fn mark_refused(&self) -> io::Result<()> {
        self.disk.open(&self.path.join(identity::REFUSED_NAME), OpenMode::Create)?.sync_data()?;
        self.disk.sync_dir(&self.path)
    }

    /// Durably stores the node's identity.
    pub fn set_identity(&self, identity: Identity) -> Result<(), IdentityError> {
        identity::write(self.disk.as_ref(), &self.path, &identity)?;
        self.identity.store(Arc::new(identity));
        Ok(())
    }

    /// Returns the shard count, which is fixed at first use because each group lives in one shard.
    /// Fails if a shard's data is gone, since its replicas would vote as if they were new.
    pub fn shard_count(&self, configured: usize) -> Result<usize, StartError> {
        let existing = shard_indexes(self.disk.as_ref(), &self.path)?;
        let recorded = self.recorded_shard_count()?;
        let Some(count) = recorded.or(existing.last().map(|last| last + 1)) else {
            return Ok(configured);
        };
        for index in 0..count {
            let dir = self.shard_dir(index);
            // Until the count is recorded, a crash can leave a directory without a store.
            let has_store =
                ["groups", "journal"].iter().any(|name| self.disk.exists(&dir.join(name)));
            if !existing.contains(&index) || (recorded.is_some() && !has_store) {
                let reason =
                    format!("this is one of {count} shards, but it is missing or empty; {REJOIN}");
                return Err(StartError::Storage { path: dir, reason });
            }
        }
        if count != configured {
            tracing::info!(found = count, wanted = configured, "keeping the existing shard count");
        }
        Ok(count)
    }

    /// Returns `None` if the file is missing, as it is before 0.4.0, or corrupt.
    fn recorded_shard_count(&self) -> Result<Option<usize>, StartError> {
        let path = self.path.join(SHARD_COUNT_FILE);
        if !self.disk.exists(&path) {
            return Ok(None);
        }
        let read = |file: Arc<dyn DiskFile>| file.read_vec_at(file.len()?.min(64) as usize, 0);
        let bytes = self.disk.open(&path, OpenMode::Read).and_then(read);
        let text = String::from_utf8(bytes.map_err(io_error("read", &path))?).unwrap_or_default();
        let count = text.split(' ').next().and_then(|count| count.parse().ok());
        Ok(count.filter(|&count| text == shard_count_text(count)))
    }

    /// Durably records the shard count, once all shards have their stores.
    pub fn record_shard_count(&self, count: usize) -> Result<(), StartError> {
        if self.recorded_shard_count()? == Some(count) {
            return Ok(());
        }
        let path = self.path.join(SHARD_COUNT_FILE);
        // A torn write fails the checksum, and is repeated at the next start.
        let write = |file: Arc<dyn DiskFile>| {
            file.set_len(0)?;
            file.write_all_at(shard_count_text(count).as_bytes(), 0)?;
            file.sync_data()?;
            self.disk.sync_dir(&self.path)
        };
        self.disk.open(&path, OpenMode::Create).and_then(write).map_err(io_error("write", &path))
    }

    fn shard_dir(&self, index: usize) -> PathBuf {
        self.path.join(format!("shard-{index}"))
    }

    /// Durably creates a shard's directory, if it is missing, and returns its path.
    pub fn create_shard_dir(&self, index: usize) -> Result<PathBuf, StartError> {
        let dir = self.shard_dir(index);
        let created = self.disk.create_dir_all(&dir).and_then(|()| self.disk.sync_dir(&self.path));
        created.map_err(io_error("create", &dir))?;
        Ok(dir)
    }

    pub fn unlock(&self) {
        self.lock.lock().unwrap_or_else(|e| e.into_inner()).take();
    }
}

/// Returns the indexes of the shard directories. Other names, such as `shard-0.bak`, are ignored.
fn shard_indexes(disk: &dyn Disk, data_dir: &Path) -> Result<BTreeSet<usize>, StartError> {
    let names = disk.list(data_dir).map_err(io_error("list", data_dir))?;
    let index = |name: &String| {
        let index = name.strip_prefix("shard-")?.parse().ok()?;
        (*name == format!("shard-{index}")).then_some(index)
    };
    Ok(names.iter().filter_map(index).collect())
}

fn shard_count_text(count: usize) -> String {
    format!("{count} {:08x}\n", crc32c::crc32c(count.to_string().as_bytes()))
}

fn io_error<'a>(action: &'a str, path: &'a Path) -> impl Fn(io::Error) -> StartError + 'a {
    move |source| StartError::Io {
        operation: format!("cannot {action} {}", path.display()),
        source,
    }
}

/// The errors of an ancestor that the node may not open, or whose file system has no fsync, such as
/// a read-only root image. Any other error is a disk failure.
const CANNOT_SYNC: [io::ErrorKind; 4] = [
    io::ErrorKind::PermissionDenied,
    io::ErrorKind::ReadOnlyFilesystem,
    io::ErrorKind::InvalidInput,
    io::ErrorKind::Unsupported,
];

fn lock(disk: &dyn Disk, dir: &Path) -> Result<Arc<dyn DiskFile>, StartError> {
    let unusable = io_error("use the data directory", dir);
    disk.create_dir_all(dir).map_err(&unusable)?;
    if !disk.exists(&dir.join(identity::FILE_NAME)) {
        // A new directory survives a power loss only once its parent is synced.
        for parent in dir.ancestors().skip(1) {
            // The last ancestor of a relative path is empty.
            let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
            match disk.sync_dir(parent) {
                Err(error) if CANNOT_SYNC.contains(&error.kind()) => {}
                synced => synced.map_err(io_error("sync", parent))?,
            }
        }
    }
    let path = dir.join(LOCK_FILE);
    disk.lock_exclusive(&path).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => StartError::Locked { path },
        _ => unusable(error),
    })
}
