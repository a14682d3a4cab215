//! The names of objects, relative to the bucket's URL.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Objects are grouped into directories by revision, which bounds the size of one listing.
const REVISIONS_PER_DIRECTORY: u64 = 256;
/// Marks a nonce that holds a time, above its lowest [`UNIQUE_BITS`].
const DATED: u64 = 1 << 63;
const UNIQUE_BITS: u32 = 20;

/// Names an object. No name is written twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ObjectId {
    /// The Raft term of the leader that wrote it.
    pub term: u32,
    /// The manifest revision or backup that it was written for.
    pub revision: u64,
    pub nonce: u64,
}

impl ObjectId {
    /// Returns the name of a restore point. It holds its time, so one listing shows the history.
    #[must_use]
    pub fn dated(self, time_ms: i64) -> ObjectId {
        let unique = self.nonce % (1 << UNIQUE_BITS);
        ObjectId { nonce: DATED | time_ms.max(0).unsigned_abs() << UNIQUE_BITS | unique, ..self }
    }

    /// Returns the time of a backup that is a restore point.
    pub fn point_ms(self) -> Option<i64> {
        (self.nonce >= DATED).then(|| ((self.nonce - DATED) >> UNIQUE_BITS) as i64)
    }

    /// Returns whether the object was written for `committed` or an earlier revision. If that
    /// manifest does not reach it, no later one will.
    pub fn is_decided_by(self, committed: ObjectId) -> bool {
        (self.term, self.revision) <= (committed.term, committed.revision)
    }

    /// Returns whether an earlier term had a later revision than `committed`, which never happens
    /// within one history.
    pub fn contradicts(self, committed: ObjectId) -> bool {
        self.term < committed.term && self.revision > committed.revision
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:010}-{:012}-{:016x}", self.term, self.revision, self.nonce)
    }
}

impl FromStr for ObjectId {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<ObjectId, Self::Err> {
        let parse = || {
            let mut parts = name.split('-');
            let (term, revision) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
            Some(ObjectId { term, revision, nonce: u64::from_str_radix(parts.next()?, 16).ok()? })
        };
        parse().filter(|id| id.to_string() == name).ok_or("not an object name")
    }
}

impl From<ObjectId> for String {
    fn from(id: ObjectId) -> String {
        id.to_string()
    }
}

impl TryFrom<String> for ObjectId {
    type Error = &'static str;

    fn try_from(name: String) -> Result<ObjectId, Self::Error> {
        name.parse()
    }
}

pub fn backups(cluster: Uuid) -> String {
    format!("{cluster}/backups")
}

/// Written when the bucket is set. In a directory, it shows that the file system is mounted.
pub fn readme(cluster: Uuid) -> String {
    format!("{cluster}/README")
}

pub fn probes(cluster: Uuid) -> String {
    format!("{cluster}/probes")
}

pub fn topics(cluster: Uuid) -> String {
    format!("{cluster}/topics")
}

/// The directory of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionKeys {
    pub cluster: Uuid,
    pub topic: Uuid,
    pub partition: i32,
}

impl PartitionKeys {
    pub fn manifests(&self) -> String {
        format!("{}/{}/{}/manifests", topics(self.cluster), self.topic, self.partition)
    }

    pub fn manifest(&self, id: ObjectId) -> String {
        format!("{}/{id}", self.manifests())
    }

    /// Returns the parent of the directories that hold records and pages.
    pub fn objects(&self) -> String {
        format!("{}/{}/{}/objects", topics(self.cluster), self.topic, self.partition)
    }

    pub fn directory(&self, id: ObjectId) -> String {
        format!("{}/{}", self.objects(), id.revision / REVISIONS_PER_DIRECTORY)
    }

    pub fn object(&self, id: ObjectId) -> String {
        format!("{}/{id}", self.directory(id))
    }
}
