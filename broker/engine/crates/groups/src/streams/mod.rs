//! Streams groups (KIP-1071). The coordinator stores the application's topology, requests its
//! internal topics and assigns its tasks.
//!
//! The group epoch is bumped when the members, the topology, its topics or the settings change.

mod assignor;
mod describe;
pub(crate) mod description;
pub(crate) mod heartbeat;
mod instances;
mod member;
mod reconcile;
mod records;
mod tasks;
mod topology;

use std::collections::BTreeMap;
use std::sync::Arc;

use headrace_wire::messages::StreamsGroupTopologyValue;
use headrace_wire::ErrorCode;
use uuid::Uuid;

use crate::api::{GroupRequestContext, Request, Response};
use crate::modern::{
    handle_all, GroupContext, ModernGroup, PendingResponse, Protocol, QueuedRequest, State,
};
use crate::record::{Entry, Record, RecordError};
use crate::rejection::Rejection;
use crate::responses::streams_heartbeat_error;
use crate::topics::{hash, Topics};
use assignor::{MemberSpec, SubtopologySpec};
use description::Description;
use member::{CurrentAssignment, Member, MemberMetadata};
pub(crate) use records::key_has_name;
use tasks::{AssignedTasks, TaskOffsets, Tasks};
use topology::{subtopology_of, ConfiguredTopology};

/// The group type and protocol type.
pub(crate) const STREAMS: &str = "streams";
/// The settings that affect the assignment.
const STANDBY_REPLICAS: &str = "num.standby.replicas";
const RACK_AWARE_TAGS: &str = "rack.aware.assignment.tags";
/// A group's first epoch. Members stay at epoch 1 during the initial rebalance delay.
const FIRST_EPOCH: i32 = 2;

pub(crate) type StreamsState = State<Streams>;
pub(crate) type StreamsGroup = ModernGroup<Streams>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Streams {
    topology: Option<Arc<StreamsGroupTopologyValue>>,
    inputs: AssignmentInputs,
}

/// Any change to these requires a new target assignment.
#[derive(Clone, Debug, PartialEq)]
struct AssignmentInputs {
    /// The epoch of the topology that was validated against the topics; -1 if none.
    validated_epoch: i32,
    /// The settings used for the last assignment.
    settings: BTreeMap<String, String>,
}

impl Default for AssignmentInputs {
    fn default() -> Self {
        AssignmentInputs { validated_epoch: -1, settings: BTreeMap::new() }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Local {
    /// The cached configured topology. Cleared when topics may have changed.
    pub(crate) configured: Option<Arc<ConfiguredTopology>>,
    /// The end of the initial rebalance delay.
    delayed_until_ms: Option<i64>,
    /// The member that requested an application shutdown.
    shutdown_by: Option<String>,
    /// Bumped when the tasks of a member with an endpoint change.
    endpoint_epoch: i32,
    description: Description,
    /// The offsets and end offsets that each member last reported.
    task_offsets: BTreeMap<String, [TaskOffsets; 2]>,
}

impl Protocol for Streams {
    type Profile = MemberMetadata;
    type Assigned = AssignedTasks;
    type Target = Tasks;
    type Local = Local;

    fn changes(group: &str, previous: &StreamsState, next: &StreamsState) -> Vec<Record> {
        records::changes(group, previous, next)
    }

    fn load(state: &mut State<Self>, key: Entry, value: Option<&[u8]>) -> Result<(), RecordError> {
        records::load(state, key, value)
    }

    fn on_revert(local: &mut Local) {
        local.configured = None;
    }

    fn session_timeout_ms(_: &MemberMetadata, ctx: GroupContext) -> i32 {
        ctx.topics.streams_session_timeout_ms(ctx.group_id)
    }

    fn rebalance_timeout_ms(profile: &MemberMetadata) -> i32 {
        profile.rebalance_timeout_ms
    }

    fn is_same_revocation(started: &CurrentAssignment, now: &CurrentAssignment) -> bool {
        started.epoch == now.epoch
    }

    fn assignment_epoch(
        &self,
        held: &AssignedTasks,
        (topic, _): (&str, Uuid),
        index: i32,
    ) -> Option<i32> {
        let subtopology = subtopology_of(self.topology.as_ref()?, topic)?;
        held.active.get(&*subtopology.subtopology_id)?.get(&index).copied()
    }

    fn group_deadline_ms(local: &Local) -> Option<i64> {
        local.delayed_until_ms
    }
}

impl StreamsState {
    /// Returns the state name reported to clients.
    pub(crate) fn name(&self) -> &'static str {
        let Streams { topology, inputs } = &self.protocol;
        if self.members.is_empty() {
            "Empty"
        } else if topology.as_ref().is_none_or(|topology| topology.epoch != inputs.validated_epoch)
        {
            "NotReady"
        } else if self.needs_targets() {
            "Assigning"
        } else if self.members.values().all(|m| m.current.is_reconciled(self.target_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Returns whether the running application consumes the topic.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        let reads = |topology: &Arc<_>| subtopology_of(topology, topic).is_some();
        !self.members.is_empty() && self.protocol.topology.as_ref().is_some_and(reads)
    }

    fn bump_epoch(&mut self) {
        self.epoch = match self.epoch {
            0 => FIRST_EPOCH,
            epoch => epoch.saturating_add(1),
        };
    }

    fn hash(&self, topics: &dyn Topics) -> i64 {
        let required = self.protocol.topology.as_deref().map(topology::required_topics);
        hash(required.unwrap_or_default(), topics)
    }

    /// Recomputes the target assignment, which is empty until the topology is ready.
    fn compute_targets(&mut self, ctx: GroupContext, configured: &ConfiguredTopology) {
        let empty = BTreeMap::<String, SubtopologySpec>::new();
        let specs = configured.specs.as_ref().filter(|_| configured.is_ready()).unwrap_or(&empty);
        let keys = ctx.topics.streams_rack_aware_tags(ctx.group_id);
        let candidate = |(id, member): (&String, &Arc<Member>)| {
            let process_id = member.profile.process_id.clone();
            let tags = keys.iter().map(|key| member.profile.tags.get(*key).cloned()).collect();
            (id.clone(), MemberSpec { process_id, tags, previous: (*self.target(id)).clone() })
        };
        let candidates = self.members.iter().map(candidate).collect();
        let replicas = ctx.topics.streams_num_standby_replicas(ctx.group_id);
        let replicas = usize::try_from(replicas).unwrap_or(0);
        self.set_targets(assignor::assign(&candidates, specs, replicas), ctx.now_ms);
    }
}

impl StreamsGroup {
    /// Handles expired timers, then the requests.
    pub(crate) fn process_batch(
        &mut self,
        ctx: GroupContext,
        requests: Vec<QueuedRequest>,
    ) -> Vec<PendingResponse> {
        self.overdue(ctx.now_ms).iter().for_each(|id| self.remove(id));
        if self.local.delayed_until_ms.take_if(|until_ms| *until_ms <= ctx.now_ms).is_some() {
            self.assign_after_delay(ctx);
        }
        handle_all(requests, |caller, request| self.handle(ctx, caller, request))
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
        self.heartbeat(ctx, caller, heartbeat).unwrap_or_else(|rejection| {
            self.state = previous;
            self.local.configured = None;
            streams_heartbeat_error(rejection)
        })
    }

    /// Removes a member. Its tasks are redistributed on the next heartbeat.
    fn remove(&mut self, id: &str) {
        self.timers.remove(id);
        self.local.task_offsets.remove(id);
        let state = self.edit();
        if state.members.remove(id).is_none() {
            return;
        }
        state.targets.remove(id);
        state.bump_epoch();
        if self.state.members.is_empty() {
            self.local.shutdown_by = None;
            self.local.delayed_until_ms = None;
        }
    }

    fn assign_after_delay(&mut self, ctx: GroupContext) {
        if self.state.members.is_empty() || !self.state.needs_targets() {
            return;
        }
        // An invalid topology would have been rejected on join.
        if let Ok(configured) = self.configure(ctx) {
            self.edit().compute_targets(ctx, &configured);
        }
    }

    /// Resolves the topology against the current topics and caches the result.
    fn configure(&mut self, ctx: GroupContext) -> Result<Arc<ConfiguredTopology>, Rejection> {
        if let Some(configured) = &self.local.configured {
            return Ok(Arc::clone(configured));
        }
        let configured = match &self.state.protocol.topology {
            Some(topology) => topology::configure(topology, ctx.topics)?,
            None => ConfiguredTopology::default(),
        };
        let configured = Arc::new(configured);
        self.local.configured = Some(Arc::clone(&configured));
        Ok(configured)
    }
}
