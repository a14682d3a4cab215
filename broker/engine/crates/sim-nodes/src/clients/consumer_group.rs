//! A member of a group that uses the consumer protocol (KIP-848).

use headrace_sim_runtime::system::sleep_between;
use headrace_wire::messages::consumer_group_heartbeat::TopicPartitions;
use headrace_wire::messages::ConsumerGroupHeartbeatRequest;
use uuid::Uuid;

use super::connection::Coordinator;
use super::offsets::Member;
use super::{Client, EVENTS};

const GROUP: &str = "consumer";

pub async fn run(mut client: Client) {
    let mut member = Member { id: client.name.into(), generation: 0, ..Member::none(GROUP) };
    let mut topic_id = Uuid::nil();
    loop {
        let owned = TopicPartitions { topic_id, partitions: member.partitions.clone() };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: member.id.clone(),
            member_epoch: member.generation,
            rebalance_timeout_ms: 6_000,
            subscribed_topic_names: Some(vec![EVENTS.into()]),
            topic_partitions: Some(Vec::from_iter(
                (!member.partitions.is_empty()).then_some(owned),
            )),
            ..Default::default()
        };
        let heartbeat =
            client.call_coordinator(Coordinator::Group(GROUP), (1, &request), |r| r.error_code);
        let Ok(response) = heartbeat.await else {
            (member.generation, member.partitions) = (0, Vec::new());
            continue;
        };
        member.generation = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topic = assignment.topic_partitions.into_iter().next().unwrap_or_default();
            (topic_id, member.partitions) = (topic.topic_id, topic.partitions);
        }
        let is_last_round = client.recorder.faults_ended();
        if member.consume(&mut client).await && is_last_round {
            return;
        }
        sleep_between(100, 600).await;
    }
}
