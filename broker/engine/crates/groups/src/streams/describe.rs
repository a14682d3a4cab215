//! StreamsGroupDescribe handling.

use headrace_wire::messages::streams_group_describe::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member as DescribedMember, Subtopology,
    TaskIds as DescribedTaskIds, TaskOffset, TopicInfo, Topology,
};
use headrace_wire::messages::streams_group_topology_record as persisted;
use headrace_wire::messages::StreamsGroupTopologyValue;
use headrace_wire::Str;

use super::description::Description;
use super::member::Member;
use super::tasks::{TaskIds, TaskOffsets, Tasks};
use super::topology::{configure, ConfiguredTopology};
use super::StreamsGroup;
use crate::modern::GroupContext;

/// The name of the only assignor (KIP-1357).
const ASSIGNOR: &str = "sticky";
/// Topology description statuses.
const NOT_STORED: i8 = 1;
const AVAILABLE: i8 = 3;

impl StreamsGroup {
    /// Describes the durable state, if any, always with the topology description.
    pub(crate) fn describe(&self, ctx: GroupContext) -> Option<DescribedGroup> {
        let state = self.durable()?;
        let members = state.members.iter().map(|(id, member)| {
            let reported = self.local.task_offsets.get(id);
            let [task_offsets, task_end_offsets] =
                reported.map(|both| both.each_ref().map(describe_offsets)).unwrap_or_default();
            let member = describe_member(id, member, &state.target(id));
            DescribedMember { task_offsets, task_end_offsets, ..member }
        });
        let (topology_description, topology_description_status) = match &self.local.description {
            Description::Stored(description) => (Some(description.clone()), AVAILABLE),
            _ => (None, NOT_STORED),
        };
        Some(DescribedGroup {
            group_id: ctx.group_id.into(),
            group_state: state.name().into(),
            group_epoch: state.epoch,
            assignment_epoch: state.target_epoch,
            topology: state
                .protocol
                .topology
                .as_ref()
                .map(|topology| describe_topology(topology, ctx)),
            members: members.collect(),
            topology_description,
            topology_description_status,
            assignor_name: Some(ASSIGNOR.into()),
            ..Default::default()
        })
    }
}

fn describe_offsets(offsets: &TaskOffsets) -> Vec<TaskOffset> {
    let entries = offsets.iter().map(|((id, partition), offset)| TaskOffset {
        subtopology_id: id.into(),
        partition: *partition,
        offset: *offset,
    });
    entries.collect()
}

fn describe_member(id: &str, member: &Member, target: &Tasks) -> DescribedMember {
    let profile = &member.profile;
    let tag = |(key, value): (&String, &String)| KeyValue { key: key.into(), value: value.into() };
    DescribedMember {
        member_id: id.into(),
        member_epoch: member.current.epoch,
        instance_id: profile.instance_id.as_ref().map(Str::from),
        rack_id: profile.rack_id.as_ref().map(Str::from),
        client_id: (&profile.client_id).into(),
        client_host: (&profile.client_host).into(),
        topology_epoch: profile.topology_epoch,
        process_id: (&profile.process_id).into(),
        user_endpoint: profile
            .endpoint
            .as_ref()
            .map(|(host, port)| Endpoint { host: host.into(), port: *port }),
        client_tags: profile.tags.iter().map(tag).collect(),
        assignment: describe_tasks(&member.current.assigned.tasks()),
        target_assignment: describe_tasks(target),
        ..Default::default()
    }
}

fn describe_tasks(tasks: &Tasks) -> Assignment {
    let ids = |ids: &TaskIds| -> Vec<DescribedTaskIds> {
        let entries = ids.iter().map(|(id, partitions)| DescribedTaskIds {
            subtopology_id: id.into(),
            partitions: partitions.iter().copied().collect(),
        });
        entries.collect()
    };
    Assignment {
        active_tasks: ids(&tasks.active),
        standby_tasks: ids(&tasks.standby),
        warmup_tasks: Vec::new(),
    }
}

/// Includes the computed partition counts where they are known.
fn describe_topology(topology: &StreamsGroupTopologyValue, ctx: GroupContext) -> Topology {
    let configured = configure(topology, ctx.topics).unwrap_or_default();
    let subtopologies = topology.subtopologies.iter().map(|subtopology| Subtopology {
        subtopology_id: subtopology.subtopology_id.clone(),
        source_topics: subtopology.source_topics.clone(),
        repartition_sink_topics: subtopology.repartition_sink_topics.clone(),
        state_changelog_topics: describe_topics(&subtopology.state_changelog_topics, &configured),
        repartition_source_topics: describe_topics(
            &subtopology.repartition_source_topics,
            &configured,
        ),
    });
    Topology { epoch: topology.epoch, subtopologies: Some(subtopologies.collect()) }
}

fn describe_topics(
    topics: &[persisted::TopicInfo],
    configured: &ConfiguredTopology,
) -> Vec<TopicInfo> {
    let entries = topics.iter().map(|topic| TopicInfo {
        name: topic.name.clone(),
        partitions: configured.sizes.get(&*topic.name).copied().unwrap_or(topic.partitions),
        replication_factor: topic.replication_factor,
        topic_configs: topic
            .topic_configs
            .iter()
            .map(|config| KeyValue { key: config.key.clone(), value: config.value.clone() })
            .collect(),
    });
    entries.collect()
}
