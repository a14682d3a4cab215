//! The data directory: its lock, the node's identity and the shard directories.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use headrace_env::{Disk, DiskFile, Env};

use crate::config::NodeConfig;
use crate::error::StartError;
use crate::identity::{self, Identity, IdentityError, InitialMember};
use crate::image::NodeId;

const LOCK_FILE: &str = "lock";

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

    /// Durably stores the node's identity.
    pub fn set_identity(&self, identity: Identity) -> Result<(), IdentityError> {
        identity::write(self.disk.as_ref(), &self.path, &identity)?;
        self.identity.store(Arc::new(identity));
        Ok(())
    }

    /// Returns the shard count, which is fixed at first use because each group lives in one shard.
    pub fn shard_count(&self, configured: usize) -> Result<usize, StartError> {
        let names = self.disk.list(&self.path).map_err(io_error("list", &self.path))?;
        let found = names.iter().filter(|name| name.starts_with("shard-")).count();
        if found > 0 && found != configured {
            tracing::info!(found, wanted = configured, "keeping the existing shard count");
        }
        Ok(if found > 0 { found } else { configured })
    }

    /// Durably creates a shard's directory, if it is missing, and returns its path.
    pub fn create_shard_dir(&self, index: usize) -> Result<PathBuf, StartError> {
        let dir = self.path.join(format!("shard-{index}"));
        let created = self.disk.create_dir_all(&dir).and_then(|()| self.disk.sync_dir(&self.path));
        created.map_err(io_error("create", &dir))?;
        Ok(dir)
    }

    pub fn unlock(&self) {
        self.lock.lock().unwrap_or_else(|e| e.into_inner()).take();
    }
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
