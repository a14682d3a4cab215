//! OffsetDelete handling. Deletes committed and pending offsets of unsubscribed topics.

use std::collections::BTreeSet;

use headrace_wire::messages::OffsetDeleteRequest;
use headrace_wire::ErrorCode;

use super::completion::Completion;
use super::{Context, Coordinator};
use crate::api::{GroupRequestContext, Response};
use crate::group::{Group, GroupState};
use crate::member::CONSUMER;
use crate::offsets::{tombstones, TopicPartition};
use crate::responses::{offset_delete_error, offset_delete_response};

impl Coordinator {
    pub(super) fn delete_offsets(
        &mut self,
        caller: &GroupRequestContext,
        request: OffsetDeleteRequest,
    ) {
        let pending = self.unstable_partitions(&request.group_id);
        self.create_if_pending(&request.group_id);
        let code = match self.groups.get_mut(&*request.group_id) {
            None => ErrorCode::GroupIdNotFound,
            Some(group) if group.is(GroupState::Dead) => ErrorCode::GroupIdNotFound,
            // Subscriptions are known only for the `consumer` protocol type.
            Some(group) if !group.members.is_empty() && !group.has_consumers() => {
                ErrorCode::NonEmptyGroup
            }
            Some(group) => {
                return group.delete_offsets(&mut self.context, caller, request, &pending)
            }
        };
        self.context.reply(caller.token, Response::DeleteOffsets(offset_delete_error(code)));
    }
}

impl Group {
    fn has_consumers(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        match (self.consumer_state(), self.streams_state()) {
            (Some(state), _) => state.is_subscribed_to(topic),
            (None, Some(state)) => state.is_subscribed_to(topic),
            // If subscriptions are unparsable or no protocol is selected, assume every topic is in
            // use.
            (None, None) => match self.subscribed() {
                Some(topics) => topics.iter().any(|name| name == topic),
                None => !self.members.is_empty(),
            },
        }
    }

    fn delete_offsets(
        &mut self,
        ctx: &mut Context,
        caller: &GroupRequestContext,
        request: OffsetDeleteRequest,
        pending: &BTreeSet<TopicPartition>,
    ) {
        let mut codes = Vec::new();
        let mut topic_partitions = Vec::new();
        for topic in &request.topics {
            let subscribed = self.is_subscribed_to(&topic.name);
            for partition in &topic.partitions {
                codes.push(match subscribed {
                    true => ErrorCode::GroupSubscribedToTopic,
                    false => ErrorCode::None,
                });
                let topic_partition = (topic.name.to_string(), partition.partition_index);
                let is_known =
                    self.offsets.has(&topic_partition) || pending.contains(&topic_partition);
                if !subscribed && is_known && !topic_partitions.contains(&topic_partition) {
                    topic_partitions.push(topic_partition);
                }
            }
        }
        if topic_partitions.is_empty() {
            let response = offset_delete_response(&request, &codes);
            return ctx.reply(caller.token, Response::DeleteOffsets(response));
        }
        for (topic, partition) in &topic_partitions {
            self.offsets.begin_write(topic, *partition);
        }
        let records = tombstones(&self.id, &topic_partitions);
        let completion =
            Completion::DeleteOffsets { token: caller.token, request, codes, topic_partitions };
        ctx.append(&self.id, records, completion);
    }
}
