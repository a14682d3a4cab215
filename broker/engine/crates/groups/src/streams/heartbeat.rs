//! StreamsGroupHeartbeat handling.

use std::collections::BTreeMap;
use std::sync::Arc;

use headrace_wire::messages::streams_group_heartbeat::{
    EndpointToPartitions, Status as MemberStatus, StreamsGroupHeartbeatResponseEndpoint,
    StreamsGroupHeartbeatResponseTaskIds as ResponseTaskIds, TaskIds as RequestTaskIds, TaskOffset,
    TopicPartition, Topology,
};
use headrace_wire::messages::streams_group_topology_record as persisted;
use headrace_wire::messages::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, StreamsGroupTopologyValue,
};
use headrace_wire::{ErrorCode, Message, Str};

use super::member::{CurrentAssignment, Member, MemberMetadata};
use super::reconcile::Reconciler;
use super::tasks::{iter_tasks, TaskIds, Tasks};
use super::topology::{sources_of, ConfiguredTopology, Status};
use super::{
    AssignmentInputs, StreamsGroup, StreamsState, RACK_AWARE_TAGS, STANDBY_REPLICAS, STREAMS,
};
use crate::api::{GroupRequestContext, Response};
use crate::config::MAX_NAME_BYTES;
use crate::modern::{GroupContext, LEAVE_EPOCH, STATIC_LEAVE_EPOCH};
use crate::rejection::{invalid, Rejection};

/// The first version with topology descriptions and the status for missing client tags.
const DESCRIPTIONS_FROM: i16 = 1;
/// How often members report their task offsets, and the lag at which they consider a task caught
/// up. Apache Kafka has the same values and no public settings for them.
const TASK_OFFSET_INTERVAL_MS: i32 = 60_000;
const ACCEPTABLE_RECOVERY_LAG: i64 = 10_000;

/// Performs the validation that does not depend on group state.
pub(crate) fn check(request: &StreamsGroupHeartbeatRequest) -> Result<(), Rejection> {
    check_supported(request)?;
    if request.member_id.is_empty() {
        return invalid("MemberId can't be empty.");
    }
    if request.group_id.trim().is_empty() {
        return invalid("GroupId can't be empty.");
    }
    if request.instance_id.as_deref().is_some_and(str::is_empty) {
        return invalid("InstanceId can't be empty.");
    }
    if request.rack_id.as_deref().is_some_and(str::is_empty) {
        return invalid("RackId can't be empty.");
    }
    check_lengths(request)?;
    match request.member_epoch {
        0 => check_join(request)?,
        STATIC_LEAVE_EPOCH if request.instance_id.is_none() => {
            return invalid("InstanceId can't be null.")
        }
        ..STATIC_LEAVE_EPOCH => {
            let epoch = request.member_epoch;
            return invalid(format!(
                "MemberEpoch is {epoch}, but must be greater than or equal to -2."
            ));
        }
        STATIC_LEAVE_EPOCH | LEAVE_EPOCH | 1.. if request.topology.is_some() => {
            return invalid("Topology can only be provided when (re-)joining.");
        }
        STATIC_LEAVE_EPOCH | LEAVE_EPOCH | 1.. => {}
    }
    let reported = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let reported = reported.iter().filter(|tasks| tasks.is_some()).count();
    match reported {
        0 | 3 => Ok(()),
        _ => invalid("If one task-type is non-null, all must be non-null."),
    }
}

/// Rejects protocol features that Apache Kafka does not support yet either.
fn check_supported(request: &StreamsGroupHeartbeatRequest) -> Result<(), Rejection> {
    let subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    if subtopologies.into_iter().any(|s| !s.source_topic_regex.is_empty()) {
        return invalid("Regular expressions for source topics are not supported yet.");
    }
    Ok(())
}

/// Rejects strings that are too long to store in a record.
fn check_lengths(request: &StreamsGroupHeartbeatRequest) -> Result<(), Rejection> {
    let tags = request.client_tags.iter().flatten().flat_map(|tag| [&tag.key, &tag.value]);
    let endpoint = request.user_endpoint.iter().map(|endpoint| &endpoint.host);
    let ids = [&request.member_id, &request.group_id];
    let names =
        request.rack_id.iter().chain(&request.instance_id).chain(&request.process_id).chain(ids);
    match names.chain(tags).chain(endpoint).any(|name| name.len() > MAX_NAME_BYTES) {
        true => invalid("An ID, client tag or endpoint host is too long."),
        false => Ok(()),
    }
}

fn check_join(request: &StreamsGroupHeartbeatRequest) -> Result<(), Rejection> {
    if request.rebalance_timeout_ms == -1 {
        return invalid("RebalanceTimeoutMs must be provided in first request.");
    }
    let non_empty =
        |tasks: &Option<Vec<RequestTaskIds>>| tasks.as_ref().is_some_and(|tasks| !tasks.is_empty());
    if non_empty(&request.active_tasks) {
        return invalid("ActiveTasks must be empty when (re-)joining.");
    }
    if non_empty(&request.standby_tasks) {
        return invalid("StandbyTasks must be empty when (re-)joining.");
    }
    if non_empty(&request.warmup_tasks) {
        return invalid("WarmupTasks must be empty when (re-)joining.");
    }
    let Some(topology) = &request.topology else {
        return invalid("Topology must be non-null when (re-)joining.");
    };
    let mut changelogs = topology.subtopologies.iter().flat_map(|s| &s.state_changelog_topics);
    let Some(sized) = changelogs.find(|topic| topic.partitions != 0) else { return Ok(()) };
    let (name, partitions) = (&sized.name, sized.partitions);
    let message = format!(
        "Changelog topic {name} must have an undefined partition count, but it is set to \
         {partitions}."
    );
    Err(Rejection(ErrorCode::StreamsInvalidTopology, message))
}

impl StreamsGroup {
    pub(super) fn heartbeat(
        &mut self,
        ctx: GroupContext,
        caller: &GroupRequestContext,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<Response, Rejection> {
        let id: &str = &request.member_id;
        match request.instance_id.as_deref() {
            Some(instance) if request.member_epoch == 0 => {
                self.claim_instance(ctx, id, instance)?
            }
            Some(instance) => self.check_instance(id, instance)?,
            None => {}
        }
        if matches!(request.member_epoch, LEAVE_EPOCH | STATIC_LEAVE_EPOCH) {
            return self
                .leave(ctx, request)
                .map(|response| Response::StreamsHeartbeat(response, Vec::new()));
        }
        let owned = owned_tasks(request);
        let previous = self.resolve_member(ctx, id, request.member_epoch, owned.as_ref())?;
        let mut member = previous.clone();
        update(&mut member.profile, caller, request);
        if previous.profile.endpoint.is_some()
            && previous.profile.endpoint != member.profile.endpoint
        {
            self.local.endpoint_epoch = self.local.endpoint_epoch.wrapping_add(1);
        }
        let mut statuses = Vec::new();
        let was_empty = self.state.members.is_empty();
        let changed = !self.state.members.contains_key(id)
            || member.profile.needs_rebalance(&previous.profile);
        self.put(id, member);
        self.register_topology(request)?;
        let group_epoch =
            self.state.protocol.topology.as_ref().map_or(0, |topology| topology.epoch);
        let member_epoch = self.state.members[id].profile.topology_epoch;
        if member_epoch < group_epoch {
            statuses.push(Status::StaleTopology.with_detail(format!(
                "The member's topology epoch {member_epoch} is behind the group's topology epoch \
                 {group_epoch}."
            )));
        }
        let configured = self.configure(ctx)?;
        if let (Some(owned), true) = (&owned, configured.is_ready()) {
            check_tasks(&configured, owned, request)?;
        }
        self.record_task_offsets(request, &configured);
        self.update_group_epoch(ctx, &configured, changed);
        if was_empty {
            self.start_initial_delay(ctx);
        }
        statuses.extend(self.update_targets(ctx, &configured));
        self.reconcile(id, owned.as_ref());
        self.renew_timers(ctx, id);
        if request.shutdown_application {
            self.local.shutdown_by = Some(id.to_owned());
        }
        statuses.extend(self.group_statuses(&configured));
        let mut response = self.respond(ctx, request, &previous.current, &configured);
        if caller.version >= DESCRIPTIONS_FROM {
            statuses.extend(missing_tags(ctx, &self.state.members[id].profile));
            response.topology_description_required =
                member_epoch == group_epoch && self.local.description.request(ctx.now_ms);
        }
        response.status = Some(statuses);
        Ok(Response::StreamsHeartbeat(response, configured.missing.clone()))
    }

    /// Returns the statuses that apply to every member.
    fn group_statuses(&self, configured: &ConfiguredTopology) -> Vec<MemberStatus> {
        let problem = configured.problem.iter().map(|(status, text)| status.with_detail(text));
        let shutdown = self.local.shutdown_by.iter().map(|requester| {
            Status::ShutdownApplication.with_detail(format!(
                "Streams group member {requester} encountered a fatal error and requested a \
                 shutdown for the entire application."
            ))
        });
        problem.chain(shutdown).collect()
    }

    /// Validates and returns the existing member, or returns a new one on join.
    fn resolve_member(
        &self,
        ctx: GroupContext,
        id: &str,
        epoch: i32,
        owned: Option<&Tasks>,
    ) -> Result<Member, Rejection> {
        let limit = ctx.config.max_streams_members;
        let Some(member) = self.state.members.get(id) else {
            return match epoch {
                0 if self.state.members.len() < limit => Ok(Member::default()),
                0 => Err(Rejection::group_full(STREAMS, limit)),
                _ => Err(Rejection::unknown_member(ctx.group_id, id)),
            };
        };
        let current = &member.current;
        match current.accepts_epoch(epoch, || owned.is_some_and(|o| current.assigned.covers(o))) {
            true => Ok((**member).clone()),
            false => Err(Rejection::fenced_epoch(STREAMS, "tasks", epoch, current.epoch)),
        }
    }

    /// Keeps the reported offsets of the topology's tasks, for describe requests.
    fn record_task_offsets(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        configured: &ConfiguredTopology,
    ) {
        let exists = |task: &&TaskOffset| {
            let spec = configured.specs.as_ref().and_then(|specs| specs.get(&*task.subtopology_id));
            spec.is_some_and(|spec| (0..spec.tasks).contains(&task.partition))
        };
        let reported = [&request.task_offsets, &request.task_end_offsets];
        for (index, tasks) in reported.into_iter().enumerate() {
            let Some(tasks) = tasks else { continue };
            let offsets = tasks.iter().filter(exists);
            let offsets = offsets.map(|t| ((t.subtopology_id.to_string(), t.partition), t.offset));
            let stored = self.local.task_offsets.entry(request.member_id.to_string()).or_default();
            stored[index] = offsets.collect();
        }
    }

    /// Stores the group's first topology. Topology updates are not supported.
    fn register_topology(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<(), Rejection> {
        let Some(requested) = &request.topology else { return Ok(()) };
        let Some(requested) = persisted(requested) else {
            return invalid("A name in the topology is too long.");
        };
        match &self.state.protocol.topology {
            None => {
                self.edit().protocol.topology = Some(Arc::new(requested));
                self.local.configured = None;
                Ok(())
            }
            Some(current) if current.epoch > requested.epoch || **current == requested => Ok(()),
            Some(_) => invalid("Topology updates are not supported yet."),
        }
    }

    /// Bumps the group epoch if any input to the assignment has changed.
    fn update_group_epoch(
        &mut self,
        ctx: GroupContext,
        configured: &ConfiguredTopology,
        changed: bool,
    ) {
        let hash = self.state.hash(ctx.topics);
        let epoch = self.state.protocol.topology.as_ref().map(|topology| topology.epoch);
        let replicas = ctx.topics.streams_num_standby_replicas(ctx.group_id);
        let mut inputs = AssignmentInputs {
            validated_epoch: epoch.filter(|_| configured.is_ready()).unwrap_or(-1),
            settings: BTreeMap::from([(STANDBY_REPLICAS.to_owned(), replicas.to_string())]),
        };
        let tags = ctx.topics.streams_rack_aware_tags(ctx.group_id);
        if !tags.is_empty() {
            inputs.settings.insert(RACK_AWARE_TAGS.to_owned(), tags.join(","));
        }
        if changed || hash != self.state.metadata_hash || inputs != self.state.protocol.inputs {
            let state = self.edit();
            (state.metadata_hash, state.protocol.inputs) = (hash, inputs);
            state.bump_epoch();
        }
    }

    /// Starts the initial rebalance delay, so that members starting together share one assignment.
    fn start_initial_delay(&mut self, ctx: GroupContext) {
        let delay_ms = ctx.topics.streams_initial_rebalance_delay_ms(ctx.group_id);
        if delay_ms > 0 {
            let until_ms = ctx.now_ms.saturating_add(i64::from(delay_ms));
            self.local.delayed_until_ms.get_or_insert(until_ms);
        }
    }

    /// Recomputes a stale target assignment, unless the initial rebalance delay is running.
    fn update_targets(
        &mut self,
        ctx: GroupContext,
        configured: &ConfiguredTopology,
    ) -> Option<MemberStatus> {
        if !self.state.needs_targets() {
            return None;
        }
        if self.local.delayed_until_ms.is_some() {
            let message = "Assignment delayed due to the configured initial rebalance delay.";
            return Some(Status::AssignmentDelayed.with_detail(message));
        }
        self.edit().compute_targets(ctx, configured);
        None
    }

    /// Performs one reconciliation step for the member.
    fn reconcile(&mut self, id: &str, owned: Option<&Tasks>) {
        let Some(member) = self.state.members.get(id) else { return };
        let others = self.state.members.iter().filter(|(other, _)| *other != id);
        let others: Vec<&Member> = others.map(|(_, member)| &**member).collect();
        let is_delayed = self.local.delayed_until_ms.is_some() && self.state.needs_targets();
        let (target, target_epoch) = match is_delayed {
            true => (Arc::default(), self.state.target_epoch.max(1)),
            false => (self.state.target(id), self.state.target_epoch),
        };
        let next =
            Reconciler { target_epoch, target: &target, owned, others: &others }.step(member);
        self.put(id, next);
    }

    fn respond(
        &mut self,
        ctx: GroupContext,
        request: &StreamsGroupHeartbeatRequest,
        previous: &CurrentAssignment,
        configured: &ConfiguredTopology,
    ) -> StreamsGroupHeartbeatResponse {
        let member = Arc::clone(&self.state.members[&*request.member_id]);
        let tasks = member.current.assigned.tasks();
        let mut response = StreamsGroupHeartbeatResponse {
            member_id: request.member_id.clone(),
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: ctx.topics.streams_heartbeat_interval_ms(ctx.group_id),
            task_offset_interval_ms: TASK_OFFSET_INTERVAL_MS,
            acceptable_recovery_lag: ACCEPTABLE_RECOVERY_LAG,
            ..Default::default()
        };
        if request.member_epoch == 0 || tasks != previous.assigned.tasks() {
            response.active_tasks = Some(to_response_tasks(&tasks.active));
            response.standby_tasks = Some(to_response_tasks(&tasks.standby));
            response.warmup_tasks = Some(Vec::new());
            if member.profile.endpoint.is_some() {
                self.local.endpoint_epoch = self.local.endpoint_epoch.wrapping_add(1);
            }
        }
        response.endpoint_information_epoch = self.local.endpoint_epoch;
        if self.local.endpoint_epoch != request.endpoint_information_epoch {
            response.partitions_by_user_endpoint = Some(self.state.endpoints(ctx, configured));
        }
        response
    }

    fn leave(
        &mut self,
        ctx: GroupContext,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<StreamsGroupHeartbeatResponse, Rejection> {
        let id: &str = &request.member_id;
        if !self.state.members.contains_key(id) {
            return Err(Rejection::unknown_member(ctx.group_id, id));
        }
        if request.shutdown_application {
            self.local.shutdown_by = Some(id.to_owned());
        }
        match request.member_epoch {
            STATIC_LEAVE_EPOCH => self.leave_temporarily(ctx, id),
            _ => self.remove(id),
        }
        Ok(StreamsGroupHeartbeatResponse {
            member_id: request.member_id.clone(),
            member_epoch: request.member_epoch,
            status: Some(Vec::new()),
            ..Default::default()
        })
    }
}

impl StreamsState {
    /// Returns the partitions served by each interactive query endpoint.
    fn endpoints(
        &self,
        ctx: GroupContext,
        configured: &ConfiguredTopology,
    ) -> Vec<EndpointToPartitions> {
        let Some(topology) = self.protocol.topology.as_ref().filter(|_| configured.is_ready())
        else {
            return Vec::new();
        };
        let partitions = |tasks: &TaskIds| -> Vec<TopicPartition> {
            let topics = tasks.iter().flat_map(|(subtopology, partitions)| {
                sources_of(topology, subtopology).map(move |topic| {
                    let size = ctx.topics.find(topic).map_or(0, |metadata| metadata.partitions);
                    let partitions = partitions.iter().copied().filter(|p| *p < size);
                    TopicPartition { topic: topic.clone(), partitions: partitions.collect() }
                })
            });
            topics.filter(|topic| !topic.partitions.is_empty()).collect()
        };
        let endpoints = self.members.values().filter_map(|member| {
            let (host, port) = member.profile.endpoint.as_ref()?;
            let tasks = member.current.assigned.tasks();
            Some(EndpointToPartitions {
                user_endpoint: StreamsGroupHeartbeatResponseEndpoint {
                    host: host.into(),
                    port: *port,
                },
                active_partitions: partitions(&tasks.active),
                standby_partitions: partitions(&tasks.standby),
            })
        });
        endpoints.collect()
    }
}

fn missing_tags(ctx: GroupContext, profile: &MemberMetadata) -> Option<MemberStatus> {
    let mut keys = ctx.topics.streams_rack_aware_tags(ctx.group_id);
    keys.retain(|key| !profile.tags.contains_key(*key));
    (!keys.is_empty()).then(|| {
        Status::MissingClientTags.with_detail(format!(
            "Rack-aware standby assignment needs the client tags [{}]; set client.tag.<key>.",
            keys.join(", ")
        ))
    })
}

/// Checks that the reported tasks exist in the topology.
fn check_tasks(
    configured: &ConfiguredTopology,
    owned: &Tasks,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(), Rejection> {
    let Some(specs) = &configured.specs else { return Ok(()) };
    let warmup = request.warmup_tasks.iter().flatten();
    let warmup = warmup.flat_map(|ids| ids.partitions.iter().map(|p| (&*ids.subtopology_id, *p)));
    for (id, partition) in iter_tasks(&owned.active).chain(iter_tasks(&owned.standby)).chain(warmup)
    {
        match specs.get(id) {
            None => return invalid(format!("Subtopology {id} does not exist in the topology.")),
            Some(spec) if !(0..spec.tasks).contains(&partition) => {
                return invalid(format!("Task {partition} of subtopology {id} does not exist."));
            }
            Some(_) => {}
        }
    }
    Ok(())
}

fn update(
    profile: &mut MemberMetadata,
    caller: &GroupRequestContext,
    request: &StreamsGroupHeartbeatRequest,
) {
    if let Some(instance) = &request.instance_id {
        // In a join, a null field is unset. Otherwise, it is unchanged.
        if request.member_epoch == 0 {
            (profile.rack_id, profile.endpoint, profile.tags) = Default::default();
        }
        profile.instance_id = Some(instance.to_string());
    }
    if let Some(rack) = &request.rack_id {
        profile.rack_id = Some(rack.to_string());
    }
    if request.rebalance_timeout_ms != -1 {
        profile.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(topology) = &request.topology {
        profile.topology_epoch = topology.epoch;
    }
    if let Some(process) = &request.process_id {
        profile.process_id = process.to_string();
    }
    if let Some(endpoint) = &request.user_endpoint {
        profile.endpoint = Some((endpoint.host.to_string(), endpoint.port));
    }
    if let Some(tags) = &request.client_tags {
        let tags = tags.iter().map(|tag| (tag.key.to_string(), tag.value.to_string()));
        profile.tags = tags.collect();
    }
    profile.client_id.clone_from(&caller.client_id);
    profile.client_host.clone_from(&caller.client_host);
}

/// Returns the tasks that the member reports owning, if the request includes them.
fn owned_tasks(request: &StreamsGroupHeartbeatRequest) -> Option<Tasks> {
    let ids = |tasks: &[RequestTaskIds]| {
        let mut ids = TaskIds::new();
        for task in tasks {
            let partitions = ids.entry(task.subtopology_id.to_string()).or_default();
            partitions.extend(task.partitions.iter().copied());
        }
        ids
    };
    let (active, standby) = (request.active_tasks.as_ref()?, request.standby_tasks.as_ref()?);
    Some(Tasks { active: ids(active), standby: ids(standby) })
}

fn to_response_tasks(tasks: &TaskIds) -> Vec<ResponseTaskIds> {
    let entries = tasks.iter().map(|(id, partitions)| ResponseTaskIds {
        subtopology_id: id.into(),
        partitions: partitions.iter().copied().collect(),
    });
    entries.collect()
}

/// Converts the topology to an owned record value. Returns `None` if it cannot be encoded.
fn persisted(topology: &Topology) -> Option<StreamsGroupTopologyValue> {
    let info = |topics: &[headrace_wire::messages::streams_group_heartbeat::TopicInfo]| {
        let infos = topics.iter().map(|topic| persisted::TopicInfo {
            name: topic.name.clone(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            topic_configs: topic
                .topic_configs
                .iter()
                .map(|config| persisted::TopicConfig {
                    key: config.key.clone(),
                    value: config.value.clone(),
                })
                .collect(),
        });
        infos.collect::<Vec<_>>()
    };
    let mut subtopologies: Vec<_> = topology
        .subtopologies
        .iter()
        .map(|subtopology| persisted::Subtopology {
            subtopology_id: subtopology.subtopology_id.clone(),
            source_topics: subtopology.source_topics.clone(),
            source_topic_regex: Vec::<Str>::new(),
            state_changelog_topics: info(&subtopology.state_changelog_topics),
            repartition_sink_topics: subtopology.repartition_sink_topics.clone(),
            repartition_source_topics: info(&subtopology.repartition_source_topics),
            copartition_groups: subtopology
                .copartition_groups
                .iter()
                .map(|group| persisted::CopartitionGroup {
                    source_topics: group.source_topics.clone(),
                    source_topic_regex: Vec::new(),
                    repartition_source_topics: group.repartition_source_topics.clone(),
                })
                .collect(),
        })
        .collect();
    subtopologies.sort_by(|a, b| a.subtopology_id.as_str().cmp(b.subtopology_id.as_str()));
    let value = StreamsGroupTopologyValue { epoch: topology.epoch, subtopologies };
    StreamsGroupTopologyValue::from_bytes(value.to_bytes(0).ok()?, 0).ok()
}
