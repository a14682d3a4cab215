//! Consumer groups (KIP-848): members heartbeat and the coordinator assigns partitions.
//!
//! ```text
//!  subscription, members or topics change ─▶ bump the group epoch
//!  group epoch > target epoch             ─▶ compute a new target assignment
//!  member epoch < target epoch            ─▶ one step per heartbeat: revoke, wait, assign
//! ```
//!
//! [`ConsumerState`] mirrors the log. Requests modify a copy and the diff is written ([`records`]).
//! Node-local state, such as session deadlines, lives in [`ConsumerGroup`].

pub(crate) mod assignor;
pub(crate) mod batch;
pub(crate) mod classic;
mod describe;
pub(crate) mod heartbeat;
pub(crate) mod member;
mod migrate;
mod offsets;
mod reconcile;
pub(crate) mod records;
mod regexes;
mod timers;
mod visibility;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use headrace_wire::ErrorCode;
use uuid::Uuid;

use crate::api::{GroupRequestContext, Request, Response, Token};
use crate::config::Config;
use crate::records::{Record, RecordError};
use crate::topics::{hash, Topics};
use assignor::{MemberSpec, MemberSpecs, PartitionCounts};
use member::{Member, MemberState, PartitionEpochs, Partitions};
pub(crate) use migrate::Conversion;
use regexes::ResolvedRegex;
use timers::Timers;
use visibility::MemberFilters;

/// The epoch sent by a member that leaves permanently.
pub(crate) const LEAVE_EPOCH: i32 = -1;
/// The epoch sent by a static member that leaves temporarily.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

/// The error code and message for a rejected request.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Rejection {
    pub(crate) code: ErrorCode,
    pub(crate) message: String,
}

impl Rejection {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Rejection { code, message: message.into() }
    }
}

/// The inputs to request handling other than the group's own state.
#[derive(Clone, Copy)]
pub(crate) struct GroupContext<'a> {
    pub(crate) group_id: &'a str,
    pub(crate) config: &'a Config,
    pub(crate) topics: &'a dyn Topics,
    pub(crate) now_ms: i64,
}

/// The persistent state of a consumer group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ConsumerState {
    /// Bumped by every change that requires a new target assignment.
    pub(crate) epoch: i32,
    /// A hash of the subscribed topics' metadata, used to detect changes.
    pub(crate) metadata_hash: i64,
    /// The group epoch at which the target assignment was computed.
    pub(crate) target_epoch: i32,
    /// When the target assignment was computed (Unix time).
    pub(crate) target_ms: i64,
    pub(crate) members: BTreeMap<String, Arc<Member>>,
    pub(crate) targets: BTreeMap<String, Arc<Partitions>>,
    /// Topics that match each regular expression in use.
    pub(crate) regexes: BTreeMap<String, Arc<ResolvedRegex>>,
}

/// The runtime state of a consumer group on this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConsumerGroup {
    pub(crate) state: Arc<ConsumerState>,
    /// The state to restore if the in-flight write fails; `None` if there is no such write.
    durable: Option<Arc<ConsumerState>>,
    /// Requests queued behind the in-flight write.
    pub(crate) waiting: VecDeque<(GroupRequestContext, Request)>,
    timers: BTreeMap<String, Timers>,
    /// Whether topics may have changed since the hash was computed.
    stale: bool,
    filters: MemberFilters,
}

/// A response that is deferred until its state change is durable.
#[derive(Debug)]
pub(crate) struct PendingResponse {
    pub(crate) token: Token,
    pub(crate) request: Request,
    pub(crate) version: i16,
    pub(crate) response: Response,
}

impl ConsumerState {
    /// Returns the state name reported to clients.
    pub(crate) fn name(&self) -> &'static str {
        let is_reconciled = |(id, member): (&String, &Arc<Member>)| {
            let current = &member.current;
            current.state == MemberState::Stable
                && (current.epoch == self.target_epoch || !self.targets.contains_key(id))
        };
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch > self.target_epoch {
            "Assigning"
        } else if self.members.iter().all(is_reconciled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    pub(crate) fn static_member(&self, instance_id: &str) -> Option<(&String, &Arc<Member>)> {
        self.members
            .iter()
            .find(|(_, member)| member.subscription.instance_id.as_deref() == Some(instance_id))
    }

    fn set(&mut self, id: &str, member: Member) {
        self.members.insert(id.to_owned(), Arc::new(member));
    }

    /// Removes a member, and its regular expression if no other member uses it.
    pub(crate) fn remove(&mut self, id: &str) {
        self.members.remove(id);
        self.targets.remove(id);
        self.drop_unused_regexes();
    }

    /// Returns the names of a member's subscribed topics, including nonexistent ones.
    pub(crate) fn subscribed<'a>(&'a self, member: &'a Member) -> BTreeSet<&'a str> {
        let mut names: BTreeSet<&str> =
            member.subscription.topics.iter().map(String::as_str).collect();
        if let Some(resolved) = self.regexes.get(&member.subscription.regex) {
            names.extend(resolved.topics.iter().map(String::as_str));
        }
        names
    }

    /// Returns whether any member subscribes to the topic.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.members.values().any(|member| self.subscribed(member).contains(topic))
    }

    fn subscribed_ids(&self, member: &Member, topics: &dyn Topics) -> BTreeSet<Uuid> {
        let names = self.subscribed(member).into_iter();
        names.filter_map(|name| topics.find(name)).map(|metadata| metadata.id).collect()
    }

    /// Returns a hash that changes when a subscribed topic is created, deleted or expanded.
    fn hash(&self, topics: &dyn Topics) -> i64 {
        let members = self.members.values();
        hash(members.flat_map(|member| self.subscribed(member)).collect(), topics)
    }

    /// Bumps the group epoch and refreshes the metadata hash.
    pub(crate) fn bump_epoch(&mut self, topics: &dyn Topics) {
        self.epoch = self.epoch.saturating_add(1);
        self.metadata_hash = self.hash(topics);
    }

    /// Returns the assignor that most members prefer, or the configured default.
    pub(crate) fn assignor<'a>(&'a self, config: &'a Config) -> &'a str {
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            let preferred = member.subscription.assignor.as_deref();
            if let Some(name) = preferred.filter(|name| config.consumer.has_assignor(name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        let best = votes.into_iter().max_by_key(|(name, count)| (*count, std::cmp::Reverse(*name)));
        best.map(|(name, _)| name).unwrap_or_else(|| config.consumer.default_assignor())
    }

    /// Recomputes the target assignment if it is older than the group epoch.
    fn compute_targets(&mut self, ctx: GroupContext, filters: &MemberFilters) {
        if self.epoch <= self.target_epoch {
            return;
        }
        let mut counts = PartitionCounts::new();
        let mut candidates = MemberSpecs::new();
        for (id, member) in &self.members {
            let mut topic_ids = BTreeSet::new();
            let mut names = self.subscribed(member);
            names.retain(|&name| {
                member.subscription.topics.contains(name) || filters.allows(id, name) != Some(false)
            });
            for metadata in names.iter().filter_map(|name| ctx.topics.find(name)) {
                counts.insert(metadata.id, metadata.partitions);
                topic_ids.insert(metadata.id);
            }
            let previous = self.targets.get(id).map(|target| (**target).clone());
            let previous = previous.unwrap_or_default();
            candidates.insert(id.clone(), MemberSpec { topics: topic_ids, previous });
        }
        let targets = assignor::assign(self.assignor(ctx.config), &candidates, &counts);
        for (id, target) in targets {
            if self.targets.get(&id).is_none_or(|previous| **previous != target) {
                self.targets.insert(id, Arc::new(target));
            }
        }
        self.target_epoch = self.epoch;
        self.target_ms = ctx.now_ms;
    }

    /// Returns whether any member owns the partition, even if its revocation is pending.
    fn is_held(&self, id: Uuid, partition: i32) -> bool {
        let holds =
            |held: &PartitionEpochs| held.get(&id).is_some_and(|p| p.contains_key(&partition));
        let mut members = self.members.values();
        members.any(|m| holds(&m.current.assigned) || holds(&m.current.revoking))
    }

    fn target(&self, id: &str) -> Arc<Partitions> {
        self.targets.get(id).cloned().unwrap_or_default()
    }

    /// Returns the member after one reconciliation step.
    fn reconciled(
        &self,
        id: &str,
        member: &Member,
        topics: &dyn Topics,
        owned: Option<&Partitions>,
        resubscribed: bool,
    ) -> Member {
        let up_to_date = member.current.state == MemberState::Stable
            && member.current.epoch == self.target_epoch
            && !resubscribed;
        if up_to_date {
            return member.clone();
        }
        let reconciler = reconcile::Reconciler {
            target_epoch: self.target_epoch,
            target: &self.target(id),
            subscribed: &self.subscribed_ids(member, topics),
            owned,
            resubscribed,
            is_held: &|id, partition| self.is_held(id, partition),
        };
        reconciler.step(member)
    }
}

impl ConsumerGroup {
    pub(crate) fn new(state: ConsumerState) -> Self {
        ConsumerGroup { state: Arc::new(state), stale: true, ..ConsumerGroup::default() }
    }

    /// Replays a log record.
    pub(crate) fn load(
        &mut self,
        entry: records::Entry,
        value: Option<&[u8]>,
    ) -> Result<(), RecordError> {
        self.edit().load(entry, value)
    }

    pub(crate) fn durable(&self) -> &ConsumerState {
        self.durable.as_ref().unwrap_or(&self.state)
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.durable.is_some()
    }

    /// Makes the next heartbeat recheck topic metadata.
    pub(crate) fn topics_changed(&mut self) {
        self.stale = true;
    }

    /// Dequeues requests up to the first one that deletes or converts the group.
    pub(crate) fn take_batch(&mut self) -> Vec<(GroupRequestContext, Request)> {
        let empty = self.state.members.is_empty();
        let ends_group = |request: &Request| match request {
            Request::Delete(_) => true,
            Request::Join(_) => empty,
            _ => false,
        };
        let count = self.waiting.iter().take_while(|(_, request)| !ends_group(request)).count();
        self.waiting.drain(..count).collect()
    }

    /// Clears the state and returns the tombstones to write.
    pub(crate) fn clear(&mut self, group: &str) -> Vec<Record> {
        let previous = std::mem::take(&mut self.state);
        let records = previous.changes(group, &self.state);
        self.durable = Some(previous);
        records
    }

    /// Returns the state for modification, cloning it if it is shared.
    fn edit(&mut self) -> &mut ConsumerState {
        Arc::make_mut(&mut self.state)
    }

    /// Stores a member, avoiding the state clone if it is unchanged.
    fn put(&mut self, id: &str, member: Member) {
        if self.state.members.get(id).is_none_or(|existing| **existing != member) {
            self.edit().set(id, member);
        }
    }
}
