//! Share sessions: the partitions that each member fetches from this broker (KIP-932).

use std::collections::{BTreeSet, HashMap};

use headrace_wire::ErrorCode;
use uuid::Uuid;

/// The epoch of a request that opens a session.
pub const OPEN: i32 = 0;
/// The epoch of a request that closes a session.
pub const CLOSE: i32 = -1;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MemberKey {
    pub group: String,
    pub member: String,
}

/// A topic ID and partition index.
pub type TopicIdPartition = (Uuid, i32);

#[derive(Debug)]
struct Session {
    epoch: i32,
    connection: u64,
    partitions: BTreeSet<TopicIdPartition>,
    /// The index of the partition to fetch first. Rotates for fairness.
    rotation: usize,
}

/// The sessions of one broker.
#[derive(Debug)]
pub struct Sessions {
    sessions: HashMap<MemberKey, Session>,
    limit: usize,
}

impl Sessions {
    pub fn new(limit: usize) -> Self {
        Sessions { sessions: HashMap::new(), limit }
    }

    /// Validates and advances the session epoch, or opens a session for [`OPEN`].
    ///
    /// # Errors
    /// `SHARE_SESSION_NOT_FOUND`, `INVALID_SHARE_SESSION_EPOCH` or `SHARE_SESSION_LIMIT_REACHED`.
    pub fn advance(
        &mut self,
        key: &MemberKey,
        epoch: i32,
        connection: u64,
    ) -> Result<(), ErrorCode> {
        if epoch == OPEN {
            if !self.sessions.contains_key(key) && self.sessions.len() >= self.limit {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            let session =
                Session { epoch: 1, connection, partitions: BTreeSet::new(), rotation: 0 };
            self.sessions.insert(key.clone(), session);
            return Ok(());
        }
        let session = self.sessions.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch == CLOSE {
            return Ok(());
        }
        if epoch != session.epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        session.connection = connection;
        Ok(())
    }

    /// Adds and removes partitions.
    pub fn update_partitions(
        &mut self,
        key: &MemberKey,
        added: impl IntoIterator<Item = TopicIdPartition>,
        forgotten: impl IntoIterator<Item = TopicIdPartition>,
    ) {
        if let Some(session) = self.sessions.get_mut(key) {
            session.partitions.extend(added);
            for partition in forgotten {
                session.partitions.remove(&partition);
            }
        }
    }

    /// Returns the session's partitions, rotated by one on each call.
    pub fn partitions(&mut self, key: &MemberKey) -> Vec<TopicIdPartition> {
        let Some(session) = self.sessions.get_mut(key) else { return Vec::new() };
        let mut partitions: Vec<TopicIdPartition> = session.partitions.iter().copied().collect();
        if !partitions.is_empty() {
            session.rotation = (session.rotation + 1) % partitions.len();
            partitions.rotate_left(session.rotation);
        }
        partitions
    }

    /// Closes a session. Returns whether it existed.
    pub fn close(&mut self, key: &MemberKey) -> bool {
        self.sessions.remove(key).is_some()
    }

    /// Closes the sessions of a lost connection and returns their members.
    pub fn disconnected(&mut self, connection: u64) -> Vec<MemberKey> {
        let lost = self.sessions.iter().filter(|(_, session)| session.connection == connection);
        let lost: Vec<MemberKey> = lost.map(|(key, _)| key.clone()).collect();
        for key in &lost {
            self.sessions.remove(key);
        }
        lost
    }

    /// Returns whether any member of the group has a session.
    pub fn has_group(&self, group: &str) -> bool {
        self.sessions.keys().any(|key| key.group == group)
    }
}
