//! What a node keeps for replica verification: its sessions, and the partitions that differed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use uuid::Uuid;

use crate::image::{Image, ReplicaGroupId};
use crate::shard::{GroupState, PartitionHandle};
use crate::verify::keys::KeyMap;

/// Bounds the memory of key maps. Another session ends the one that has been idle longest.
const MAX_SESSIONS: usize = 4;
const MAX_IDLE_MS: i64 = 180_000;

/// A local replica's part in one verification.
pub(crate) struct Session {
    pub replica: PartitionHandle,
    pub state: Mutex<Option<GroupState>>,
    pub keys: Mutex<Option<KeyMap>>,
}

#[derive(Default)]
pub(crate) struct Verifications {
    /// Each session, with the time of its last use.
    sessions: Mutex<BTreeMap<Uuid, (Arc<Session>, i64)>>,
    differing: Mutex<BTreeSet<ReplicaGroupId>>,
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(|e| e.into_inner())
}

impl Verifications {
    pub fn open(&self, id: Uuid, replica: PartitionHandle, now_ms: i64) {
        let mut sessions = lock(&self.sessions);
        let oldest = sessions.iter().min_by_key(|(_, (_, used_ms))| *used_ms).map(|(&id, _)| id);
        if let Some(oldest) = oldest.filter(|_| sessions.len() >= MAX_SESSIONS) {
            sessions.remove(&oldest);
        }
        let session = Session { replica, state: Mutex::default(), keys: Mutex::default() };
        sessions.insert(id, (Arc::new(session), now_ms));
    }

    pub fn session(&self, id: Uuid, now_ms: i64) -> Option<Arc<Session>> {
        let mut sessions = lock(&self.sessions);
        let (session, used_ms) = sessions.get_mut(&id)?;
        *used_ms = now_ms;
        Some(session.clone())
    }

    pub fn is_running(&self, group: ReplicaGroupId) -> bool {
        lock(&self.sessions).values().any(|(session, _)| session.replica.group() == group)
    }

    /// Ends a session. `differs` is `None` if the verification was inconclusive.
    pub fn finish(&self, id: Uuid, group: ReplicaGroupId, differs: Option<bool>) {
        lock(&self.sessions).remove(&id);
        match differs {
            Some(true) => lock(&self.differing).insert(group),
            Some(false) => lock(&self.differing).remove(&group),
            None => false,
        };
    }

    /// Forgets abandoned sessions and deleted partitions.
    pub fn expire(&self, image: &Image, now_ms: i64) {
        lock(&self.sessions).retain(|_, (_, used_ms)| now_ms - *used_ms < MAX_IDLE_MS);
        lock(&self.differing).retain(|&group| image.group(group).is_some());
    }

    /// Returns the number of partitions whose replicas differed at their last verification.
    pub fn differing_count(&self) -> usize {
        lock(&self.differing).len()
    }
}
