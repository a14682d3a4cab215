//! StreamsGroupDescribe handling.

use headrace_wire::messages::streams_group_describe::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member as DescribedMember, Subtopology,
    TaskIds as DescribedTaskIds, TopicInfo, Topology,
};
use headrace_wire::messages::streams_group_topology_record as persisted;
use headrace_wire::messages::StreamsGroupTopologyValue;
use headrace_wire::Str;

use super::member::Member;
use super::tasks::{TaskIds, Tasks};
use super::topology::{configure, ConfiguredTopology};
use super::StreamsState;
use crate::modern::GroupContext;

impl StreamsState {
    pub(crate) fn describe(&self, ctx: GroupContext) -> DescribedGroup {
        let members =
            self.members.iter().map(|(id, member)| describe_member(id, member, &self.target(id)));
        DescribedGroup {
            group_id: ctx.group_id.into(),
            group_state: self.name().into(),
            group_epoch: self.epoch,
            assignment_epoch: self.target_epoch,
            topology: self
                .protocol
                .topology
                .as_ref()
                .map(|topology| describe_topology(topology, ctx)),
            members: members.collect(),
            ..Default::default()
        }
    }
}

fn describe_member(id: &str, member: &Member, target: &Tasks) -> DescribedMember {
    let profile = &member.profile;
    let tag = |(key, value): (&String, &String)| KeyValue { key: key.into(), value: value.into() };
    DescribedMember {
        member_id: id.into(),
        member_epoch: member.current.epoch,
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
