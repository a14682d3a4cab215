//! Consumer groups (KIP-848): members heartbeat and the coordinator assigns partitions.
//!
//! The group epoch is bumped when the members, their subscriptions or the subscribed topics change.

mod assignor;
mod batch;
pub(crate) mod classic;
mod describe;
pub(crate) mod heartbeat;
pub(crate) mod member;
mod reconcile;
mod records;
mod regexes;
mod visibility;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use headrace_wire::CollectOrdered;
use uuid::Uuid;

use crate::config::Config;
use crate::member::most_voted;
use crate::modern::{GroupContext, MemberState, ModernGroup, Protocol, State};
use crate::record::{Entry, Record, RecordError};
use crate::topics::{hash, Topics};
use assignor::{MemberSpec, MemberSpecs, PartitionCounts};
use member::{holds, CurrentAssignment, Member, PartitionEpochs, Partitions, Subscription};
pub(crate) use records::key_has_name;
use regexes::ResolvedRegex;
use visibility::MemberFilters;

pub(crate) type ConsumerState = State<Consumer>;
pub(crate) type ConsumerGroup = ModernGroup<Consumer>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Consumer {
    /// Topics that match each regular expression in use.
    regexes: BTreeMap<String, Arc<ResolvedRegex>>,
}

#[derive(Debug)]
pub(crate) struct Local {
    /// Whether topics may have changed since the hash was computed.
    pub(crate) stale: bool,
    filters: MemberFilters,
}

impl Default for Local {
    fn default() -> Self {
        Local { stale: true, filters: MemberFilters::default() }
    }
}

impl Protocol for Consumer {
    type Profile = Subscription;
    type Assigned = PartitionEpochs;
    type Target = Partitions;
    type Local = Local;

    fn changes(group: &str, previous: &ConsumerState, next: &ConsumerState) -> Vec<Record> {
        records::changes(group, previous, next)
    }

    fn load(state: &mut State<Self>, key: Entry, value: Option<&[u8]>) -> Result<(), RecordError> {
        records::load(state, key, value)
    }

    fn on_revert(local: &mut Local) {
        *local = Local::default();
    }

    fn session_timeout_ms(profile: &Subscription, ctx: GroupContext) -> i32 {
        match &profile.classic {
            Some(classic) => classic.session_timeout_ms,
            None => ctx.topics.consumer_session_timeout_ms(ctx.group_id),
        }
    }

    fn rebalance_timeout_ms(profile: &Subscription) -> i32 {
        profile.rebalance_timeout_ms
    }

    fn is_same_revocation(started: &CurrentAssignment, now: &CurrentAssignment) -> bool {
        started.revoking == now.revoking
    }

    fn assignment_epoch(
        &self,
        held: &PartitionEpochs,
        (_, id): (&str, Uuid),
        index: i32,
    ) -> Option<i32> {
        held.get(&id)?.get(&index).copied()
    }

    fn is_classic(profile: &Subscription) -> bool {
        profile.classic.is_some()
    }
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
        } else if self.needs_targets() {
            "Assigning"
        } else if self.members.iter().all(is_reconciled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    fn static_member(&self, instance_id: &str) -> Option<(String, Arc<Member>)> {
        let mut members = self.members.iter();
        let owner = members.find(|(_, m)| m.profile.instance_id.as_deref() == Some(instance_id));
        owner.map(|(id, member)| (id.clone(), Arc::clone(member)))
    }

    pub(crate) fn has_only_classic_members(&self) -> bool {
        self.members.values().all(|member| member.is_classic())
    }

    /// Returns the names of a member's subscribed topics, including nonexistent ones.
    pub(crate) fn subscribed<'a>(&'a self, member: &'a Member) -> BTreeSet<&'a str> {
        let mut names: BTreeSet<&str> =
            member.profile.topics.iter().map(String::as_str).collect_set();
        if let Some(resolved) = self.protocol.regexes.get(&member.profile.regex) {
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
        names.filter_map(|name| topics.find(name)).map(|metadata| metadata.id).collect_set()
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
        let preferred = self.members.values().filter_map(|m| m.profile.assignor.as_deref());
        let votes = preferred.filter(|name| config.consumer.has_assignor(name));
        most_voted(votes).unwrap_or_else(|| config.consumer.default_assignor())
    }

    fn compute_targets(&mut self, ctx: GroupContext, filters: &MemberFilters) {
        let mut counts = PartitionCounts::new();
        let mut candidates = MemberSpecs::new();
        for (id, member) in &self.members {
            let mut topic_ids = BTreeSet::new();
            let mut names = self.subscribed(member);
            names.retain(|&name| {
                member.profile.topics.contains(name) || filters.allows(id, name) != Some(false)
            });
            for metadata in names.iter().filter_map(|name| ctx.topics.find(name)) {
                counts.insert(metadata.id, metadata.partitions);
                topic_ids.insert(metadata.id);
            }
            let previous = (*self.target(id)).clone();
            candidates.insert(id.clone(), MemberSpec { topics: topic_ids, previous });
        }
        let targets = assignor::assign(self.assignor(ctx.config), &candidates, &counts);
        self.set_targets(targets, ctx.now_ms);
    }

    /// Returns whether any member owns the partition, even if its revocation is pending.
    fn is_held(&self, id: Uuid, partition: i32) -> bool {
        let mut held =
            self.members.values().flat_map(|m| [&m.current.assigned, &m.current.revoking]);
        held.any(|held| holds(held, id, partition))
    }
}
