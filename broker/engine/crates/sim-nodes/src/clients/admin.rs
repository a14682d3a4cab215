//! Creates the topics, reassigns their partitions and deletes old records.

use std::ops::Range;
use std::time::Duration;

use headrace_history::Action;
use headrace_sim_runtime::network::Host;
use headrace_sim_runtime::system::{between, now_ms, one_in, pick, sample, sleep_between};
use headrace_wire::messages::alter_partition_reassignments::{
    ReassignablePartition, ReassignableTopic,
};
use headrace_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use headrace_wire::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use headrace_wire::messages::delete_topics::DeleteTopicState;
use headrace_wire::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use headrace_wire::messages::{
    AlterPartitionReassignmentsRequest, CreateTopicsRequest, DeleteRecordsRequest,
    DeleteTopicsRequest, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use headrace_wire::ErrorCode;

use super::connection::{error_code, Coordinator};
use super::{
    consumer, probe, share_group, Client, TopicPartition, EVENTS, RETENTION_BYTES, TABLE, TOPICS,
    VALIDATED,
};

const TOPIC_RESOURCE: i8 = 2;
const GROUP_RESOURCE: i8 = 32;

pub(super) async fn create_topic(
    client: &mut Client,
    name: &'static str,
    num_partitions: i32,
    configs: &[(&str, &str)],
) {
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
            Some(ErrorCode::None | ErrorCode::TopicAlreadyExists) => return,
            code => tracing::warn!(name, ?code, "topic not created"),
        }
        client.backoff().await;
    }
}

async fn configure(
    client: &mut Client,
    (resource_type, name): (i8, &str),
    (key, value): (&str, &str),
) {
    let config =
        AlterableConfig { name: key.into(), config_operation: 0, value: Some(value.into()) };
    let resource =
        AlterConfigsResource { resource_type, resource_name: name.into(), configs: vec![config] };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let is_done = |r: IncrementalAlterConfigsResponse| r.responses[0].error_code == 0;
    while !client.call(client.any_node(), 1, &request).await.is_some_and(is_done) {
        client.backoff().await;
    }
}

/// Prepares what only the scenario with one cluster uses.
pub async fn prepare_features(mut client: Client) {
    create_topic(&mut client, probe::TOPIC, probe::PARTITIONS, &[]).await;
    for setting in [("share.auto.offset.reset", "earliest"), ("share.delivery.count.limit", "10")] {
        configure(&mut client, (GROUP_RESOURCE, share_group::GROUP), setting).await;
    }
}

/// Gives the uncompacted topics so little local retention that most reads need the bucket.
pub async fn enable_tiering(client: &mut Client) {
    for name in [EVENTS, VALIDATED] {
        let (ms, bytes) = ("local.retention.ms", "local.retention.bytes");
        let limit = pick(&[(ms, "1"), (ms, "5000"), (bytes, "1"), (bytes, "4000")]);
        for setting in [limit, ("remote.storage.enable", "true")] {
            configure(client, (TOPIC_RESOURCE, name), setting).await;
        }
    }
    client.recorder.enable_tiering();
}

pub async fn delete_topic(client: &mut Client, name: &str) {
    let topics = vec![DeleteTopicState { name: Some(name.into()), ..Default::default() }];
    let request = DeleteTopicsRequest { topics, timeout_ms: 1_000, ..Default::default() };
    loop {
        let response = client.call(client.any_node(), 6, &request).await;
        match response.map(|response| error_code(response.responses[0].error_code)) {
            Some(ErrorCode::None | ErrorCode::UnknownTopicOrPartition) => return,
            _ => client.backoff().await,
        }
    }
}

/// Limits the size of a topic.
pub async fn run_retention(mut client: Client) {
    let limit = RETENTION_BYTES.to_string();
    configure(&mut client, (TOPIC_RESOURCE, VALIDATED), ("retention.bytes", &limit)).await;
}

pub async fn create_topics(mut client: Client) {
    for (name, num_partitions) in TOPICS {
        let configs: &[(&str, &str)] = match name {
            TABLE => &[("cleanup.policy", "compact"), ("segment.ms", "1000")],
            VALIDATED => &[("confluent.value.schema.validation", "true")],
            _ => &[("internal.segment.bytes", "16384")],
        };
        create_topic(&mut client, name, num_partitions, configs).await;
    }
    let partition = format!("{TABLE}-0");
    client.recorder.observe(client.name, client.recorder.now(), Action::Compacted { partition });
    // These create the internal topics.
    client.coordinator(Coordinator::Group("any")).await;
    client.coordinator(Coordinator::Transaction("any")).await;
}

/// How far the operator reduces the replication factor of some partitions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reduction {
    None,
    /// This node is often the preferred leader.
    ToTwo(i32),
    ToNode(i32),
}

/// Moves partitions, including those of coordinators, during a period.
pub async fn run_reassignments(mut client: Client, reduction: Reduction, period_ms: Range<u64>) {
    tokio::time::sleep(Duration::from_millis(period_ms.start.saturating_sub(now_ms()))).await;
    while now_ms() < period_ms.end {
        sleep_between(0, 4_000).await;
        let topic = pick(&client.metadata().await.topics);
        if topic.partitions.is_empty() {
            continue;
        }
        let needs_majority = topic.is_internal || topic.name.as_deref() == Some(probe::TOPIC);
        let nodes = client.nodes.clone().map(|host| client.recorder.node_id(host as Host));
        let replicas = match if needs_majority || one_in(4) { Reduction::None } else { reduction } {
            Reduction::ToNode(node) => Some(vec![node]),
            Reduction::ToTwo(node) if one_in(2) => {
                Some(vec![node, pick(&Vec::from_iter(nodes.filter(|&other| other != node)))])
            }
            Reduction::ToTwo(_) => Some(sample(nodes.collect(), 2)),
            // Without replicas, the request cancels the partition's reassignment.
            Reduction::None => (!one_in(8)).then(|| sample(nodes.collect(), 3)),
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

/// Advances log start offsets, so that segments are removed and lagging replicas need snapshots.
pub async fn run_deletions(mut client: Client) {
    while !client.recorder.faults_ended() {
        sleep_between(0, 4_000).await;
        let partition = TopicPartition::events(between(0, TOPICS[0].1 as u64 - 1) as i32);
        let Some(end) = consumer::high_watermark(&mut client, partition).await else { continue };
        // The newest records remain, so that the audit has something to find.
        let offset = end - between(20, 200) as i64;
        if offset <= client.recorder.first_kept(&partition.to_string()) {
            continue;
        }
        client.recorder.begin_deletion(client.name, partition.to_string(), offset);
        let partitions = vec![DeleteRecordsPartition { partition_index: partition.index, offset }];
        let topics = vec![DeleteRecordsTopic { name: partition.name(), partitions }];
        let leader = client.leader(partition).await;
        client.call(leader, 2, &DeleteRecordsRequest { topics, timeout_ms: 1_000 }).await;
    }
}
