//! `identity.json`, which binds a data directory to a node and cluster.
//!
//! It is the first file that a node writes and reads. A directory that belongs to another cluster
//! or node is rejected before any log is opened, because a replica running under the wrong ID would
//! violate Raft's guarantees.
//!
//! The file is JSON with a format version and a CRC-32C. It is replaced atomically (write, fsync,
//! rename, fsync the directory). A backup copy is used if it is corrupt or missing.

use std::io;
use std::path::{Path, PathBuf};

use headrace_env::{Disk, Env, OpenMode, Random};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::image::{HostPort, NodeId};

pub const FILE_NAME: &str = "identity.json";
/// Exists in a data directory that was refused as a duplicate.
pub const REFUSED_NAME: &str = "refused";
const KEEP_ORIGINAL: &str = "if this is the copy, empty its data_directory to join as a new node; \
    if it is the original, stop the copy and delete the file \"refused\" in data_directory";
const BACKUP_NAME: &str = "identity.json.copy";
const TEMPORARY_NAME: &str = "identity.json.new";
const FORMAT: u32 = 1;
/// Far larger than any valid file.
const MAX_FILE_BYTES: u64 = 64 * 1024;

/// One of the controller group's initial voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitialMember {
    pub node_id: NodeId,
    /// The UUID of its data directory.
    pub node_uuid: Uuid,
    pub rpc: HostPort,
}

/// The owner of a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Generated when the directory is first used.
    pub node_uuid: Uuid,
    /// `None` until an ID is assigned.
    pub node_id: Option<NodeId>,
    /// The cluster, once the node belongs to one.
    pub cluster_uuid: Option<Uuid>,
    /// The controller group's initial voters. Empty until known.
    pub initial_members: Vec<InitialMember>,
    /// The configured node ID, if the node lost its data and rejoined under a new ID.
    pub replaces_id: Option<NodeId>,
}

/// The reason a data directory is unusable.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("cannot use the data directory: {path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    /// The file is corrupt.
    #[error(
        "{path} is damaged ({reason}); restore it from a backup, or empty the data directory so \
         that the node rejoins under a new ID and replicates its data from its peers"
    )]
    Damaged { path: PathBuf, reason: String },
    /// A newer release wrote it.
    #[error("{path} has format {found}, but this version supports only up to {FORMAT}")]
    Newer { path: PathBuf, found: u32 },
    /// The data belongs to another cluster.
    #[error(
        "the data directory belongs to cluster {found}, but the seeds belong to cluster \
         {expected}; set a different data_directory or correct the seeds"
    )]
    OtherCluster {
        /// The cluster recorded in the directory.
        found: Uuid,
        /// The cluster that the node was about to join.
        expected: Uuid,
    },
    /// The node was decommissioned.
    #[error(
        "this node was decommissioned and its replicas were reassigned; start it with an empty \
         data_directory to join as a new node"
    )]
    Decommissioned,
    /// The data directory is a copy of a running node's.
    #[error(
        "another process with this node's identity is running at {address}, so one data directory \
         is a copy of the other; {KEEP_ORIGINAL}"
    )]
    Duplicate { address: String },
    /// The data directory was refused as a duplicate, and must not replace a restarting original.
    #[error("this data directory was refused because a copy of it was running; {KEEP_ORIGINAL}")]
    Refused,
    /// The data belongs to another node of the cluster.
    #[error(
        "the data directory belongs to node {found}, but this node is configured as {expected}; \
         set a different data_directory or correct node_id"
    )]
    OtherNode {
        /// The node ID recorded in the directory.
        found: NodeId,
        expected: NodeId,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    format: u32,
    node_uuid: Uuid,
    node_id: Option<NodeId>,
    cluster_uuid: Option<Uuid>,
    #[serde(rename = "founders")]
    initial_members: Vec<InitialMember>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "instead_of")]
    replaces_id: Option<NodeId>,
    crc32c: u32,
}

#[derive(Deserialize)]
struct FormatHeader {
    format: u32,
}

impl Identity {
    /// Creates an identity with a random UUID and no cluster.
    pub fn generate(random: &dyn Random) -> Identity {
        Identity {
            node_uuid: random_uuid(random),
            node_id: None,
            cluster_uuid: None,
            initial_members: Vec::new(),
            replaces_id: None,
        }
    }

    /// Returns this identity bound to `cluster_uuid` and `node_id`.
    ///
    /// # Errors
    /// [`IdentityError::OtherCluster`] or [`IdentityError::OtherNode`] if it is already bound to
    /// different values.
    pub fn joined(self, cluster_uuid: Uuid, node_id: NodeId) -> Result<Identity, IdentityError> {
        self.check_cluster(cluster_uuid)?;
        self.check_node(node_id)?;
        Ok(Identity { cluster_uuid: Some(cluster_uuid), node_id: Some(node_id), ..self })
    }

    /// Checks that the directory is not bound to another cluster.
    ///
    /// # Errors
    /// [`IdentityError::OtherCluster`].
    pub fn check_cluster(&self, expected: Uuid) -> Result<(), IdentityError> {
        match self.cluster_uuid {
            Some(found) if found != expected => {
                Err(IdentityError::OtherCluster { found, expected })
            }
            _ => Ok(()),
        }
    }

    /// Checks that the directory is not bound to another node.
    ///
    /// # Errors
    /// [`IdentityError::OtherNode`].
    pub fn check_node(&self, expected: NodeId) -> Result<(), IdentityError> {
        match self.node_id {
            _ if self.replaces_id == Some(expected) => Ok(()),
            Some(found) if found != expected => Err(IdentityError::OtherNode { found, expected }),
            _ => Ok(()),
        }
    }

    fn checksum(&self) -> u32 {
        let mut text = format!(
            "{FORMAT}/{}/{}/{}",
            self.node_uuid,
            self.node_id.map_or("-".to_string(), |id| id.to_string()),
            self.cluster_uuid.map_or("-".to_string(), |uuid| uuid.to_string()),
        );
        for member in &self.initial_members {
            text += &format!("/{}/{}/{}", member.node_id, member.node_uuid, member.rpc);
        }
        if let Some(replaced_id) = self.replaces_id {
            text += &format!("/instead of {replaced_id}");
        }
        crc32c::crc32c(text.as_bytes())
    }
}

/// Generates a version 4 UUID from `random`.
pub fn random_uuid(random: &dyn Random) -> Uuid {
    let bits = (u128::from(random.next_u64()) << 64) | u128::from(random.next_u64());
    uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid()
}

/// Reads the identity. Returns `None` for a missing or unused directory.
///
/// # Errors
/// See [`IdentityError`].
pub fn read(disk: &dyn Disk, data_dir: &Path) -> Result<Option<Identity>, IdentityError> {
    let read = |name| {
        let path = data_dir.join(name);
        match disk.exists(&path) {
            true => parse(&read_file(disk, &path)?, &path).map(Some),
            false => Ok(None),
        }
    };
    match read(FILE_NAME) {
        Ok(Some(identity)) => Ok(Some(identity)),
        primary @ (Ok(None) | Err(IdentityError::Damaged { .. } | IdentityError::Io { .. })) => {
            match read(BACKUP_NAME) {
                Ok(Some(copy)) => {
                    let path = data_dir.join(FILE_NAME);
                    tracing::warn!(path = %path.display(), "using the identity file backup");
                    Ok(Some(copy))
                }
                Err(error) if primary.is_ok() => Err(error),
                _ => primary,
            }
        }
        newer => newer,
    }
}

fn read_file(disk: &dyn Disk, path: &Path) -> Result<Vec<u8>, IdentityError> {
    let io_error = |source| IdentityError::Io { path: path.to_path_buf(), source };
    let file = disk.open(path, OpenMode::Read).map_err(io_error)?;
    let len = file.len().map_err(io_error)?;
    if len > MAX_FILE_BYTES {
        let reason = format!("too large at {len} bytes");
        return Err(IdentityError::Damaged { path: path.to_path_buf(), reason });
    }
    let mut bytes = vec![0; usize::try_from(len).unwrap_or(0)];
    file.read_exact_at(&mut bytes, 0).map_err(io_error)?;
    Ok(bytes)
}

fn parse(bytes: &[u8], path: &Path) -> Result<Identity, IdentityError> {
    let damaged = |reason: String| IdentityError::Damaged { path: path.to_path_buf(), reason };
    let FormatHeader { format } =
        serde_json::from_slice(bytes).map_err(|e| damaged(e.to_string()))?;
    match parse_current(bytes) {
        Err(_) if format > FORMAT => {
            Err(IdentityError::Newer { path: path.to_path_buf(), found: format })
        }
        // The checksum includes the format, so the number itself is corrupt.
        Ok(_) if format > FORMAT => Err(damaged("checksum mismatch".to_string())),
        parsed => parsed.map_err(damaged),
    }
}

fn parse_current(bytes: &[u8]) -> Result<Identity, String> {
    let file: File = serde_json::from_slice(bytes).map_err(|e| e.to_string())?;
    let identity = Identity {
        node_uuid: file.node_uuid,
        node_id: file.node_id,
        cluster_uuid: file.cluster_uuid,
        initial_members: file.initial_members,
        replaces_id: file.replaces_id,
    };
    if identity.checksum() != file.crc32c {
        return Err("checksum mismatch".to_string());
    }
    Ok(identity)
}

/// Durably writes the identity and its backup.
///
/// # Errors
/// [`IdentityError::Io`]. The directory then holds either the old or the new identity.
pub fn write(disk: &dyn Disk, data_dir: &Path, identity: &Identity) -> Result<(), IdentityError> {
    let file = File {
        format: FORMAT,
        node_uuid: identity.node_uuid,
        node_id: identity.node_id,
        cluster_uuid: identity.cluster_uuid,
        initial_members: identity.initial_members.clone(),
        replaces_id: identity.replaces_id,
        crc32c: identity.checksum(),
    };
    let temporary = data_dir.join(TEMPORARY_NAME);
    let write = |name| -> io::Result<()> {
        let mut bytes = serde_json::to_vec_pretty(&file)?;
        bytes.push(b'\n');
        if !disk.exists(data_dir) {
            disk.create_dir_all(data_dir)?;
            // The directory entry must be durable too, or a crash could lose the file with it.
            if let Some(parent) = data_dir.parent().filter(|p| !p.as_os_str().is_empty()) {
                disk.sync_dir(parent)?;
            }
        }
        let handle = disk.open(&temporary, OpenMode::Create)?;
        handle.set_len(0)?;
        handle.write_all_at(&bytes, 0)?;
        handle.sync_data()?;
        disk.rename(&temporary, &data_dir.join(name))?;
        disk.sync_dir(data_dir)
    };
    let written = write(FILE_NAME).and_then(|()| write(BACKUP_NAME));
    written.map_err(|source| IdentityError::Io { path: temporary.clone(), source })
}

/// Loads the identity, creating one if the directory has none.
///
/// # Errors
/// See [`IdentityError`].
pub fn load_or_create(env: &Env, data_dir: &Path) -> Result<Identity, IdentityError> {
    let disk = env.disk.as_ref();
    let identity = match read(disk, data_dir)? {
        Some(identity) if backup_matches(disk, data_dir) => return Ok(identity),
        Some(identity) => identity,
        None => Identity::generate(env.random.as_ref()),
    };
    write(disk, data_dir, &identity)?;
    Ok(identity)
}

/// Returns whether the file and its backup are identical.
fn backup_matches(disk: &dyn Disk, data_dir: &Path) -> bool {
    let read = |name| read_file(disk, &data_dir.join(name)).ok();
    read(FILE_NAME).is_some_and(|file| read(BACKUP_NAME) == Some(file))
}

#[cfg(test)]
mod tests {
    use super::*;
    use headrace_env::sim::SimEnv;

    fn dir() -> PathBuf {
        PathBuf::from("/data")
    }

    fn overwrite(disk: &dyn Disk, name: &str, bytes: &[u8]) {
        let file = disk.open(&dir().join(name), OpenMode::ReadWrite).unwrap();
        file.set_len(0).unwrap();
        file.write_all_at(bytes, 0).unwrap();
    }

    #[test]
    fn identity_is_created_once_and_persists() {
        let sim = SimEnv::new(7);
        let first = load_or_create(&sim.env, &dir()).unwrap();
        assert_eq!(load_or_create(&sim.env, &dir()).unwrap(), first);
        let cluster = random_uuid(sim.env.random.as_ref());
        let mut member = first.clone().joined(cluster, 2).unwrap();
        let rpc = HostPort { host: "::1".into(), port: 33145 };
        member.initial_members =
            vec![InitialMember { node_id: 2, node_uuid: first.node_uuid, rpc }];
        member.replaces_id = Some(1);
        write(sim.env.disk.as_ref(), &dir(), &member).unwrap();
        assert_eq!(load_or_create(&sim.env, &dir()).unwrap(), member);
        assert_ne!(Identity::generate(sim.env.random.as_ref()).node_uuid, first.node_uuid);
    }

    #[test]
    fn mismatched_cluster_or_node_is_rejected() {
        let sim = SimEnv::new(1);
        let cluster = random_uuid(sim.env.random.as_ref());
        let member = Identity::generate(sim.env.random.as_ref()).joined(cluster, 2).unwrap();
        let other_cluster = random_uuid(sim.env.random.as_ref());
        let message = member.clone().joined(other_cluster, 2).unwrap_err().to_string();
        assert!(message.contains(&cluster.to_string()), "{message}");
        assert!(message.contains(&other_cluster.to_string()), "{message}");
        assert!(matches!(
            member.clone().joined(cluster, 3),
            Err(IdentityError::OtherNode { found: 2, expected: 3 })
        ));
        assert_eq!(member.clone().joined(cluster, 2).unwrap(), member);
        let rejoined = Identity { replaces_id: Some(0), ..member };
        assert!(rejoined.check_node(0).is_ok() && rejoined.check_node(2).is_ok());
        assert!(rejoined.check_node(1).is_err(), "other node IDs are still rejected");
    }

    #[test]
    fn corrupt_or_newer_file_is_rejected() {
        let sim = SimEnv::new(3);
        let disk = sim.env.disk.as_ref();
        load_or_create(&sim.env, &dir()).unwrap();
        let good = String::from_utf8(read_file(disk, &dir().join(FILE_NAME)).unwrap()).unwrap();
        for bad in ["", "{}", "not json", &good[..good.len() / 2], &good.replace("null", "1")] {
            overwrite(disk, FILE_NAME, bad.as_bytes());
            let copied = read(disk, &dir()).expect("the backup is readable").expect("exists");
            assert_eq!(copied, load_or_create(&sim.env, &dir()).unwrap(), "{bad}");
            assert_eq!(read_file(disk, &dir().join(FILE_NAME)).unwrap(), good.as_bytes(), "{bad}");
            overwrite(disk, FILE_NAME, bad.as_bytes());
            overwrite(disk, BACKUP_NAME, bad.as_bytes());
            let outcome = read(disk, &dir());
            assert!(matches!(outcome, Err(IdentityError::Damaged { .. })), "{bad}: {outcome:?}");
            overwrite(disk, BACKUP_NAME, good.as_bytes());
        }
        disk.remove_file(&dir().join(FILE_NAME)).unwrap();
        assert!(read(disk, &dir()).unwrap().is_some(), "the backup replaces a missing file");
        load_or_create(&sim.env, &dir()).unwrap();
        let renumbered = good.replace("\"format\": 1", "\"format\": 2");
        overwrite(disk, FILE_NAME, renumbered.as_bytes());
        assert!(read(disk, &dir()).unwrap().is_some(), "a corrupt number is not a newer format");
        overwrite(disk, FILE_NAME, renumbered.replace("crc32c", "sha256").as_bytes());
        assert!(matches!(read(disk, &dir()), Err(IdentityError::Newer { found: 2, .. })));
        overwrite(disk, FILE_NAME, good.as_bytes());
        assert!(read(disk, &dir()).unwrap().is_some());
    }

    #[test]
    fn a_power_cut_leaves_the_old_identity_or_the_new_one() {
        for step in 0..12 {
            let sim = SimEnv::new(step);
            let old = load_or_create(&sim.env, &dir()).unwrap();
            let new = old.clone().joined(random_uuid(sim.env.random.as_ref()), 1).unwrap();
            sim.disk.cut_power_after(step);
            let written = write(sim.env.disk.as_ref(), &dir(), &new);
            sim.disk.crash(sim.env.random.as_ref());
            let recovered = read(sim.env.disk.as_ref(), &dir()).unwrap().unwrap();
            if written.is_ok() {
                assert_eq!(recovered, new, "step {step}");
            } else {
                assert!(recovered == old || recovered == new, "step {step}");
            }
        }
    }
}
