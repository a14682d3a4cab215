//! Deletes and recreates a topic. Each incarnation holds its own records, and no others.

use headrace_sim_runtime::system::sleep_between;
use headrace_wire::messages::delete_topics::DeleteTopicState;
use headrace_wire::messages::fetch::{FetchPartition, FetchTopic};
use headrace_wire::messages::{DeleteTopicsRequest, FetchRequest};
use headrace_wire::records::read_all;
use uuid::Uuid;

use super::{admin, producer, Client};
use crate::plan::SCRATCH;

const TIERED: &[(&str, &str)] =
    &[("remote.storage.enable", "true"), ("local.retention.ms", "1"), ("segment.ms", "100")];

pub async fn run(mut client: Client) {
    loop {
        let is_last_round = client.recorder.faults_ended();
        let configs = if client.recorder.has_tiering() { TIERED } else { &[] };
        admin::create_topic(&mut client, SCRATCH, 1, configs).await;
        client.backoff().await;
        let Some((topic_id, leader)) = client.locate(SCRATCH).await else { continue };
        let written = producer::write(&mut client, leader, (topic_id, 0), topic_id.as_bytes());
        let Some(offset) = written.await else { continue };
        sleep_between(0, 3_000).await;
        if check(&mut client, topic_id, offset).await.is_some() && is_last_round {
            return;
        }
        let topics = vec![DeleteTopicState { name: None, topic_id }];
        let request = DeleteTopicsRequest { topics, timeout_ms: 1_000, ..Default::default() };
        client.call(client.any_node(), 6, &request).await;
    }
}

/// Returns `None` unless the record at `offset` could be read.
async fn check(client: &mut Client, topic_id: Uuid, offset: i64) -> Option<()> {
    let (_, leader) = client.locate(SCRATCH).await?;
    let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic_id, partitions, ..Default::default() }];
    let request = FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: 1 << 20,
        topics,
        ..Default::default()
    };
    let data = client.call(leader, 13, &request).await?.responses.pop()?.partitions.pop()?;
    let records = read_all(data.records?.into_bytes()).expect("valid records");
    for (expected, record) in (0..).zip(&records) {
        assert_eq!(record.offset, expected, "a gap in topic {topic_id}");
        let value = record.value.as_deref();
        assert_eq!(value, Some(&topic_id.as_bytes()[..]), "a record of a deleted topic");
    }
    (records.len() as i64 > offset).then_some(())
}
