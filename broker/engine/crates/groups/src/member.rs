//! Classic group members.

use bytes::Bytes;

use crate::api::Token;
use crate::records::MemberValue;

/// A parked JoinGroup or SyncGroup request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Waiter {
    pub(crate) token: Token,
    pub(crate) version: i16,
}

/// A classic group member. Owns its data, because slices of a request would pin whole network
/// buffers.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) id: String,
    /// `group.instance.id` of a static member (KIP-345).
    pub(crate) instance_id: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) session_timeout_ms: i32,
    pub(crate) rebalance_timeout_ms: i32,
    /// Protocol names and metadata, in order of preference.
    pub(crate) protocols: Vec<(String, Bytes)>,
    pub(crate) assignment: Bytes,
    /// The JoinGroup request waiting for the join phase to end.
    pub(crate) join: Option<Waiter>,
    /// The SyncGroup request waiting for the leader's assignment.
    pub(crate) sync: Option<Waiter>,
    /// Whether the member has yet to complete a join. See [`crate::NEW_MEMBER_JOIN_TIMEOUT_MS`].
    pub(crate) is_new: bool,
    /// Whether the member has sent SyncGroup in this generation.
    pub(crate) synced: bool,
    /// The session deadline.
    pub(crate) deadline_ms: i64,
}

impl Member {
    /// Returns when the session expires. An established member cannot expire while it is waiting
    /// for the coordinator to respond.
    pub(crate) fn expires_ms(&self) -> i64 {
        if !self.is_new && (self.join.is_some() || self.sync.is_some()) {
            return i64::MAX;
        }
        self.deadline_ms
    }

    pub(crate) fn renew_session(&mut self, now_ms: i64) {
        self.deadline_ms = now_ms.saturating_add(i64::from(self.session_timeout_ms));
    }

    pub(crate) fn has_protocols(&self, protocols: &[(String, Bytes)]) -> bool {
        self.protocols == protocols
    }

    /// Returns the metadata for `protocol`, or empty bytes if the member does not support it.
    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        let entry = self.protocols.iter().find(|(name, _)| name == protocol);
        entry.map(|(_, metadata)| metadata.clone()).unwrap_or_default()
    }

    /// Returns the member's preferred protocol among `candidates`.
    pub(crate) fn vote<'a>(&'a self, candidates: &[&str]) -> Option<&'a str> {
        let mut names = self.protocols.iter().map(|(name, _)| name.as_str());
        names.find(|name| candidates.contains(name))
    }

    pub(crate) fn to_value(&self, protocol: Option<&str>, assignment: Bytes) -> MemberValue {
        MemberValue {
            member_id: self.id.clone(),
            instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            subscription: protocol.map(|name| self.metadata(name)).unwrap_or_default(),
            assignment,
        }
    }

    /// Restores a member using the group's `protocol`. Its session starts when loading finishes.
    pub(crate) fn from_value(value: MemberValue, protocol: Option<&str>) -> Self {
        let protocols = protocol.map(|name| (name.to_owned(), value.subscription));
        Member {
            id: value.member_id,
            instance_id: value.instance_id,
            client_id: value.client_id,
            client_host: value.client_host,
            session_timeout_ms: value.session_timeout_ms,
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            protocols: protocols.into_iter().collect(),
            assignment: value.assignment,
            join: None,
            sync: None,
            is_new: false,
            synced: true,
            deadline_ms: 0,
        }
    }
}
