//! Creates the topics and reassigns their partitions.

use std::ops::Range;
use std::time::Duration;

use headrace_history::Action;
use headrace_sim_runtime::system::{now_ms, one_in, pick, sample, sleep_between};
use headrace_wire::messages::alter_partition_reassignments::{
    ReassignablePartition, ReassignableTopic,
};
use headrace_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use headrace_wire::messages::{AlterPartitionReassignmentsRequest, CreateTopicsRequest};
use headrace_wire::ErrorCode;

use super::connection::{error_code, Coordinator};
use super::{Client, TABLE, TOPICS, VALIDATED};

pub async fn create_topics(mut client: Client) {
    for (name, num_partitions) in TOPICS {
        let configs: &[(&str, &str)] = match name {
            TABLE => &[("cleanup.policy", "compact"), ("segment.ms", "1000")],
            VALIDATED => &[("confluent.value.schema.validation", "true")],
            _ => &[("internal.segment.bytes", "16384")],
        };
        let config = |&(name, value): &(&str, &str)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        };
        let configs = configs.iter().map(config).collect();
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions,
            replication_factor: 3,
            configs,
            ..Default::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: 1_000, ..Default::default() };
        loop {
            let response = client.call(client.any_node(), 7, &request).await;
            match response.map(|response| error_code(response.topics[0].error_code)) {
                Some(ErrorCode::None | ErrorCode::TopicAlreadyExists) => break,
                code => tracing::warn!(name, ?code, "topic not created"),
            }
            client.backoff().await;
        }
    }
    let partition = format!("{TABLE}-0");
    client.recorder.observe(client.name, client.recorder.now(), Action::Compacted { partition });
    // These create the internal topics.
    client.coordinator(Coordinator::Group("any")).await;
    client.coordinator(Coordinator::Transaction("any")).await;
}

/// Moves partitions, including those of coordinators, during a period. If `single_replica` is set,
/// some partitions are reduced to that node.
pub async fn run_reassignments(
    mut client: Client,
    single_replica: Option<i32>,
    period_ms: Range<u64>,
) {
    tokio::time::sleep(Duration::from_millis(period_ms.start.saturating_sub(now_ms()))).await;
    while now_ms() < period_ms.end {
        sleep_between(0, 4_000).await;
        let topic = pick(&client.metadata().await.topics);
        if topic.partitions.is_empty() {
            continue;
        }
        let replicas = match single_replica.filter(|_| !topic.is_internal && !one_in(4)) {
            Some(node) => Some(vec![node]),
            // Without replicas, the request cancels the partition's reassignment.
            None => (!one_in(8)).then(|| sample(client.nodes.clone().collect(), 3)),
        };
        let partition_index = pick(&topic.partitions).partition_index;
        let name = topic.name.unwrap_or_default();
        tracing::warn!(%name, partition_index, ?replicas, "reassigning a partition");
        let request = AlterPartitionReassignmentsRequest {
            topics: vec![ReassignableTopic {
                name,
                partitions: vec![ReassignablePartition { partition_index, replicas }],
            }],
            ..Default::default()
        };
        client.call(client.any_node(), 1, &request).await;
    }
}
