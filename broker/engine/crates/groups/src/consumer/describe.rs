//! ConsumerGroupDescribe handling.

use headrace_wire::messages::consumer_group_describe::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use headrace_wire::Str;

use super::member::{without_epochs, Partitions};
use super::ConsumerState;
use crate::modern::GroupContext;

impl ConsumerState {
    pub(crate) fn describe(&self, ctx: GroupContext) -> DescribedGroup {
        let members = self.members.iter().map(|(id, member)| {
            let subscription = &member.profile;
            DescribedMember {
                member_id: id.into(),
                instance_id: subscription.instance_id.as_ref().map(Str::from),
                rack_id: subscription.rack_id.as_ref().map(Str::from),
                member_epoch: member.current.epoch,
                client_id: (&subscription.client_id).into(),
                client_host: (&subscription.client_host).into(),
                subscribed_topic_names: subscription.topics.iter().map(Str::from).collect(),
                subscribed_topic_regex: Some(&subscription.regex)
                    .filter(|r| !r.is_empty())
                    .map(Str::from),
                assignment: describe_assignment(&without_epochs(&member.current.assigned), ctx),
                target_assignment: describe_assignment(&self.target(id), ctx),
                // 0 is the classic protocol and 1 the consumer protocol.
                member_type: i8::from(!member.is_classic()),
            }
        });
        DescribedGroup {
            group_id: ctx.group_id.into(),
            group_state: self.name().into(),
            group_epoch: self.epoch,
            assignment_epoch: self.target_epoch,
            assignor_name: self.assignor(ctx.config).into(),
            members: members.collect(),
            ..Default::default()
        }
    }
}

/// Omits deleted topics, whose names are no longer known.
fn describe_assignment(partitions: &Partitions, ctx: GroupContext) -> Assignment {
    let topics = partitions.iter().filter_map(|(id, partitions)| {
        Some(TopicPartitions {
            topic_id: *id,
            topic_name: ctx.topics.name(*id)?.into(),
            partitions: partitions.iter().copied().collect(),
        })
    });
    Assignment { topic_partitions: topics.collect() }
}
