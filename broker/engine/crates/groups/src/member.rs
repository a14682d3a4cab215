//! Classic group members.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use headrace_wire::messages::JoinGroupRequest;
use headrace_wire::ErrorCode;

use crate::api::Token;
use crate::records::MemberValue;

/// The protocol type of Kafka consumers, which is also the name of the KIP-848 group type.
pub(crate) const CONSUMER: &str = "consumer";
/// The first version in which a new dynamic member must rejoin with its assigned ID (KIP-394).
pub(crate) const MEMBER_ID_REQUIRED_FROM: i16 = 4;

/// The error code and member ID for a rejected JoinGroup.
pub(crate) type JoinRejection = (ErrorCode, String);

/// Copies the protocol names and metadata out of the request's network buffer.
pub(crate) fn copy_protocols(request: &JoinGroupRequest) -> Vec<(String, Bytes)> {
    let protocols = request.protocols.iter();
    protocols.map(|p| (p.name.to_string(), Bytes::copy_from_slice(&p.metadata))).collect()
}

/// Returns the name with the most votes. Ties are broken by name for determinism.
pub(crate) fn most_voted<'a>(votes: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    votes.for_each(|name| *counts.entry(name).or_default() += 1);
    counts.into_iter().min_by_key(|(_, count)| Reverse(*count)).map(|(name, _)| name)
}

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
