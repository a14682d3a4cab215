//! Streams groups (KIP-1071). The coordinator stores the application's topology, requests its
//! internal topics and assigns its tasks.
//!
//! ```text
//!  members, topology, topics or settings change ─▶ bump the group epoch
//!  group epoch > target epoch                   ─▶ compute a new target assignment
//!  member epoch < target epoch                  ─▶ one reconciliation step per heartbeat
//! ```
//!
//! As with consumer groups, [`StreamsState`] mirrors the log: requests modify a copy and the diff
//! is written. Node-local state lives in [`StreamsGroup`].

pub(crate) mod assignor;
mod describe;
pub(crate) mod heartbeat;
mod member;
mod offsets;
mod reconcile;
pub(crate) mod records;
mod tasks;
mod topology;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use headrace_wire::messages::{StreamsGroupHeartbeatResponse, StreamsGroupTopologyValue};
use headrace_wire::ErrorCode;

use crate::api::{GroupRequestContext, Request, Response};
use crate::consumer::{GroupContext, PendingResponse, Rejection};
use crate::records::{Record, RecordError};
use crate::topics::{hash, Topics};
use assignor::{MemberSpec, SubtopologySpec};
use member::{Member, MemberState};
use records::GroupMetadata;
use tasks::Tasks;
use topology::ConfiguredTopology;

/// The group type and protocol type.
pub(crate) const STREAMS: &str = "streams";
/// The only setting that affects the assignment.
const STANDBY_REPLICAS: &str = "num.standby.replicas";
/// A group's first epoch. Members stay at epoch 1 during the initial rebalance delay.
const FIRST_EPOCH: i32 = 2;

/// The persistent state of a streams group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StreamsState {
    pub(crate) metadata: GroupMetadata,
    pub(crate) topology: Option<Arc<StreamsGroupTopologyValue>>,
    /// The group epoch at which the target assignment was computed.
    pub(crate) target_epoch: i32,
    /// When the target assignment was computed (Unix time).
    pub(crate) target_ms: i64,
    pub(crate) members: BTreeMap<String, Arc<Member>>,
    pub(crate) targets: BTreeMap<String, Arc<Tasks>>,
}

/// A member's deadlines, in Unix milliseconds.
#[derive(Clone, Copy, Debug)]
struct Timers {
    /// The deadline for the next heartbeat.
    session_ms: i64,
    /// The revocation deadline and the member epoch that it applies to.
    revoke: Option<(i64, i32)>,
}

/// The runtime state of a streams group on this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct StreamsGroup {
    pub(crate) state: Arc<StreamsState>,
    /// The state to restore if the in-flight write fails; `None` if there is no such write.
    durable: Option<Arc<StreamsState>>,
    /// Requests queued behind the in-flight write.
    pub(crate) waiting: VecDeque<(GroupRequestContext, Request)>,
    timers: BTreeMap<String, Timers>,
    /// The cached configured topology. Cleared when topics may have changed.
    configured: Option<Arc<ConfiguredTopology>>,
    /// The end of the initial rebalance delay.
    delayed_until_ms: Option<i64>,
    /// The member that requested an application shutdown.
    shutdown_by: Option<String>,
    /// Bumped when the tasks of a member with an endpoint change.
    endpoint_epoch: i32,
}

pub(crate) struct BatchOutcome {
    /// If empty, nothing changed and the responses can be sent immediately.
    pub(crate) records: Vec<Record>,
    pub(crate) responses: Vec<PendingResponse>,
}

impl StreamsState {
    /// Returns the state name reported to clients.
    pub(crate) fn name(&self) -> &'static str {
        let is_reconciled = |member: &Arc<Member>| {
            member.current.state == MemberState::Stable && member.current.epoch == self.target_epoch
        };
        let is_validated = |topology: &Arc<StreamsGroupTopologyValue>| {
            topology.epoch == self.metadata.validated_epoch
        };
        if self.members.is_empty() {
            "Empty"
        } else if !self.topology.as_ref().is_some_and(is_validated) {
            "NotReady"
        } else if self.metadata.epoch > self.target_epoch {
            "Assigning"
        } else if self.members.values().all(is_reconciled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Returns whether the running application consumes the topic.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        let reads = |topology: &Arc<StreamsGroupTopologyValue>| topology::reads(topology, topic);
        !self.members.is_empty() && self.topology.as_ref().is_some_and(reads)
    }

    fn bump_epoch(&mut self) {
        self.metadata.epoch = match self.metadata.epoch {
            0 => FIRST_EPOCH,
            epoch => epoch.saturating_add(1),
        };
    }

    fn hash(&self, topics: &dyn Topics) -> i64 {
        self.topology
            .as_ref()
            .map_or(0, |topology| hash(topology::required_topics(topology), topics))
    }

    /// Recomputes the target assignment, which is empty until the topology is ready.
    fn compute_targets(&mut self, ctx: GroupContext, configured: &ConfiguredTopology) {
        let empty = BTreeMap::<String, SubtopologySpec>::new();
        let specs = configured.specs.as_ref().filter(|_| configured.is_ready()).unwrap_or(&empty);
        let candidate = |(id, member): (&String, &Arc<Member>)| {
            let previous = self.targets.get(id).map(|target| (**target).clone());
            let process_id = member.profile.process_id.clone();
            (id.clone(), MemberSpec { process_id, previous: previous.unwrap_or_default() })
        };
        let candidates = self.members.iter().map(candidate).collect();
        let replicas = ctx.topics.streams_num_standby_replicas(ctx.group_id);
        let replicas = usize::try_from(replicas).unwrap_or(0);
        for (id, target) in assignor::assign(&candidates, specs, replicas) {
            if self.targets.get(&id).is_none_or(|previous| **previous != target) {
                self.targets.insert(id, Arc::new(target));
            }
        }
        self.target_epoch = self.metadata.epoch;
        self.target_ms = ctx.now_ms;
    }
}

impl StreamsGroup {
    /// Replays a log record.
    pub(crate) fn load(
        &mut self,
        entry: records::Entry,
        value: Option<&[u8]>,
    ) -> Result<(), RecordError> {
        self.edit().load(entry, value)
    }

    pub(crate) fn durable(&self) -> &StreamsState {
        self.durable.as_ref().unwrap_or(&self.state)
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.durable.is_some()
    }

    /// Makes the next heartbeat recheck topic metadata.
    pub(crate) fn topics_changed(&mut self) {
        self.configured = None;
    }

    /// Dequeues requests up to the first one that is not a heartbeat.
    pub(crate) fn take_batch(&mut self) -> Vec<(GroupRequestContext, Request)> {
        let is_heartbeat = |(_, request): &&(GroupRequestContext, Request)| {
            matches!(request, Request::StreamsHeartbeat(_))
        };
        let count = self.waiting.iter().take_while(is_heartbeat).count();
        self.waiting.drain(..count).collect()
    }

    /// Clears the state and returns the tombstones to write.
    pub(crate) fn clear(&mut self, group: &str) -> Vec<Record> {
        let previous = std::mem::take(&mut self.state);
        let records = previous.changes(group, &self.state);
        self.durable = Some(previous);
        records
    }

    /// Handles expired timers, then the requests.
    pub(crate) fn process_batch(
        &mut self,
        ctx: GroupContext,
        requests: impl IntoIterator<Item = (GroupRequestContext, Request)>,
    ) -> BatchOutcome {
        let previous = Arc::clone(&self.state);
        self.expire(ctx);
        if self.delayed_until_ms.is_some_and(|deadline_ms| deadline_ms <= ctx.now_ms) {
            self.delayed_until_ms = None;
            self.assign_after_delay(ctx);
        }
        let responses = requests.into_iter().map(|(caller, request)| {
            let response = self.handle(ctx, &caller, &request);
            PendingResponse { token: caller.token, version: caller.version, request, response }
        });
        let responses = responses.collect();
        let records = previous.changes(ctx.group_id, &self.state);
        if !records.is_empty() {
            self.durable = Some(previous);
        }
        BatchOutcome { records, responses }
    }

    /// Handles a request. A rejected request leaves the state unchanged.
    fn handle(
        &mut self,
        ctx: GroupContext,
        caller: &GroupRequestContext,
        request: &Request,
    ) -> Response {
        let previous = Arc::clone(&self.state);
        let Request::StreamsHeartbeat(heartbeat) = request else {
            return request.error_response(caller.version, ErrorCode::UnknownServerError);
        };
        let (response, missing_topics) =
            self.heartbeat(ctx, caller, heartbeat).unwrap_or_else(|rejection| {
                self.state = previous;
                self.configured = None;
                (error_response(rejection), Vec::new())
            });
        Response::StreamsHeartbeat(response, missing_topics)
    }

    /// Marks the current state as durable after a successful write.
    pub(crate) fn mark_durable(&mut self) {
        self.durable = None;
        self.drop_timers();
    }

    /// Restores the durable state after a failed write.
    pub(crate) fn revert(&mut self, ctx: GroupContext) {
        if let Some(durable) = self.durable.take() {
            self.state = durable;
            self.configured = None;
        }
        self.drop_timers();
        // Members restored by the rollback need new timers.
        let lacks_timers = |id: &&String| !self.timers.contains_key(*id);
        let ids: Vec<String> = self.state.members.keys().filter(lacks_timers).cloned().collect();
        ids.iter().for_each(|id| self.renew_session(ctx, id));
    }

    /// Starts new timers for all members.
    pub(crate) fn start_timers(&mut self, ctx: GroupContext) {
        let ids: Vec<String> = self.state.members.keys().cloned().collect();
        ids.iter().for_each(|id| self.renew_session(ctx, id));
    }

    /// Returns the next deadline. Timeouts are deferred while a write is in flight.
    pub(crate) fn next_deadline_ms(&self) -> Option<i64> {
        if self.is_writing() {
            return None;
        }
        let members = self.timers.values().map(Timers::next_ms);
        members.chain(self.delayed_until_ms).min()
    }

    /// Renews the member's session and starts or cancels its revocation timer.
    fn renew_session(&mut self, ctx: GroupContext, id: &str) {
        let Some(member) = self.state.members.get(id) else { return };
        let timeout_ms = ctx.topics.streams_session_timeout_ms(ctx.group_id);
        let session_ms = ctx.now_ms.saturating_add(i64::from(timeout_ms));
        let timers = Timers { session_ms, revoke: None };
        let timers = self.timers.entry(id.to_owned()).or_insert(timers);
        timers.session_ms = session_ms;
        let epoch = member.current.epoch;
        if member.current.state != MemberState::UnrevokedPartitions {
            timers.revoke = None;
        } else if timers.revoke.is_none_or(|(_, timer_epoch)| timer_epoch != epoch) {
            let timeout_ms = i64::from(member.profile.rebalance_timeout_ms.max(0));
            timers.revoke = Some((ctx.now_ms.saturating_add(timeout_ms), epoch));
        }
    }

    fn drop_timers(&mut self) {
        let members = &self.state.members;
        self.timers.retain(|id, _| members.contains_key(id));
    }

    /// Removes members that have timed out.
    fn expire(&mut self, ctx: GroupContext) {
        let overdue = self.timers.iter().filter(|(_, timers)| timers.next_ms() <= ctx.now_ms);
        let expired: Vec<String> = overdue.map(|(id, _)| id.clone()).collect();
        expired.iter().for_each(|id| self.remove(id));
    }

    /// Removes a member. Its tasks are redistributed on the next heartbeat.
    fn remove(&mut self, id: &str) {
        self.timers.remove(id);
        let state = self.edit();
        if state.members.remove(id).is_none() {
            return;
        }
        state.targets.remove(id);
        state.bump_epoch();
        if self.state.members.is_empty() {
            self.shutdown_by = None;
            self.delayed_until_ms = None;
        }
    }

    fn assign_after_delay(&mut self, ctx: GroupContext) {
        if self.state.members.is_empty() || self.state.metadata.epoch <= self.state.target_epoch {
            return;
        }
        // An invalid topology would have been rejected on join.
        if let Ok(configured) = self.configure(ctx) {
            self.edit().compute_targets(ctx, &configured);
        }
    }

    /// Resolves the topology against the current topics and caches the result.
    fn configure(&mut self, ctx: GroupContext) -> Result<Arc<ConfiguredTopology>, Rejection> {
        if let Some(configured) = &self.configured {
            return Ok(Arc::clone(configured));
        }
        let configured = match &self.state.topology {
            Some(topology) => topology::configure(topology, ctx.topics)?,
            None => ConfiguredTopology::default(),
        };
        let configured = Arc::new(configured);
        self.configured = Some(Arc::clone(&configured));
        Ok(configured)
    }

    /// Returns the state for modification, cloning it if it is shared.
    fn edit(&mut self) -> &mut StreamsState {
        Arc::make_mut(&mut self.state)
    }
}

impl Timers {
    fn next_ms(&self) -> i64 {
        self.revoke.map_or(self.session_ms, |(deadline_ms, _)| deadline_ms.min(self.session_ms))
    }
}

pub(crate) fn error_response(rejection: Rejection) -> StreamsGroupHeartbeatResponse {
    StreamsGroupHeartbeatResponse {
        error_code: rejection.code.code(),
        error_message: Some(rejection.message.into()),
        status: Some(Vec::new()),
        ..Default::default()
    }
}
