//! Dead-letter topics of share groups: creation, refusal, size limits and recovery.

use std::time::Duration;

use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::*;
use headrace_wire::Str;
use uuid::Uuid;

use crate::harness::{batch, records, topic_id, Client, TestBroker};
use crate::share::{fetch, join, request};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;
const REJECT: i8 = 3;
const ENABLE: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

async fn set(client: &mut Client, (resource_type, name): (i8, &str), key: &str, value: &str) {
    let config = incremental_alter_configs::AlterableConfig {
        name: format!("errors.deadletterqueue.{key}").into(),
        config_operation: 0,
        value: Some(value.into()),
    };
    let resource = incremental_alter_configs::AlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        configs: vec![config],
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let response = client.call(1, &request).await;
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

/// Starts a broker with a share group that has acquired `values` from the topic `t`.
async fn start(values: &[&str]) -> (TestBroker, Client, Uuid) {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    client.create_topic("t", 1, &[]).await;
    let id = topic_id(&mut client, "t").await;
    join(&mut client, "a").await;
    set(&mut client, (GROUP, "shared"), "copy.record.enable", "true").await;
    fetch(&mut client, &request("a", id, 0, &[])).await;
    client.produce("t", 0, batch(values)).await;
    assert_eq!(fetch(&mut client, &request("a", id, 1, &[])).await.len(), 1);
    (broker, client, id)
}

/// Waits until all records before `offset` are archived.
async fn await_start_offset(client: &mut Client, offset: i64) {
    let group = describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup {
        group_id: Str::from("shared"),
        topics: Some(vec![describe_share_group_offsets::DescribeShareGroupOffsetsRequestTopic {
            topic_name: Str::from("t"),
            partitions: vec![0],
        }]),
    };
    let describe = DescribeShareGroupOffsetsRequest { groups: vec![group] };
    for _ in 0..3_000 {
        let response = client.call(1, &describe).await;
        let mut partitions = response.groups[0].topics.iter().flat_map(|t| &t.partitions);
        if partitions.any(|partition| partition.start_offset == offset) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("the start offset never reached {offset}");
}

/// Returns the length of each dead letter's value.
async fn value_lengths(client: &mut Client, topic: &str) -> Vec<Option<usize>> {
    let letters = records(&client.fetch(topic, 0).await);
    letters.iter().map(|letter| letter.value.as_ref().map(|value| value.len())).collect()
}

#[test]
fn only_permitted_topics_get_dead_letters() {
    simulate(async {
        let (broker, mut client, id) = start(&["v"; 6]).await;
        let c = &mut client;
        c.create_topic("dlq.disabled", 1, &[]).await;
        c.create_topic("unprefixed", 1, &[ENABLE]).await;
        for (offset, topic, setting, letters) in [
            (0, "dlq.missing", None, None),
            (1, "dlq.disabled", None, Some(0)),
            (2, "unprefixed", None, Some(0)),
            (3, "unprefixed", Some(("topic.name.prefix", "")), Some(1)),
            (4, "created", Some(("auto.create.topics.enable", "true")), Some(1)),
            (5, "_schemas", None, None),
        ] {
            if let Some((key, value)) = setting {
                set(c, (BROKER, ""), key, value).await;
            }
            set(c, (GROUP, "shared"), "topic.name", topic).await;
            fetch(c, &request("a", id, 2 + offset as i32, &[(offset, offset, REJECT)])).await;
            await_start_offset(c, offset + 1).await;
            match letters {
                Some(count) => assert_eq!(value_lengths(c, topic).await.len(), count, "{topic}"),
                None => assert!(broker.node.image().topic(topic).is_none(), "{topic}"),
            }
        }
        broker.stop().await;
    });
}

#[test]
fn batches_fit_the_topic_and_oversized_records_are_not_copied() {
    simulate(async {
        let (medium, large) = ("m".repeat(1_200), "l".repeat(3_000));
        let (broker, mut client, id) = start(&[&medium, &medium, &large, &medium]).await;
        client.create_topic("dlq.small", 1, &[("max.message.bytes", "2000")]).await;
        set(&mut client, (TOPIC, "dlq.small"), "group.enable", "true").await;
        set(&mut client, (GROUP, "shared"), "topic.name", "dlq.small").await;
        fetch(&mut client, &request("a", id, 2, &[(0, 3, REJECT)])).await;
        await_start_offset(&mut client, 4).await;
        let lengths = value_lengths(&mut client, "dlq.small").await;
        assert_eq!(lengths, [Some(1_200), Some(1_200), None, Some(1_200)]);
        broker.stop().await;
    });
}

#[test]
fn pending_dead_letters_survive_a_restart() {
    simulate(async {
        let (broker, mut client, id) = start(&["v"]).await;
        // One node cannot host two replicas, so creating the topic keeps failing.
        let replicas = |count: &'static str| {
            let config = incremental_alter_configs::AlterableConfig {
                name: "default.replication.factor".into(),
                config_operation: 0,
                value: Some(count.into()),
            };
            let resource = incremental_alter_configs::AlterConfigsResource {
                resource_type: BROKER,
                configs: vec![config],
                ..Default::default()
            };
            IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
        };
        assert_eq!(client.call(1, &replicas("2")).await.responses[0].error_code, 0);
        set(&mut client, (BROKER, ""), "auto.create.topics.enable", "true").await;
        set(&mut client, (GROUP, "shared"), "topic.name", "dlq.late").await;
        fetch(&mut client, &request("a", id, 2, &[(0, 0, REJECT)])).await;
        let broker = broker.restart().await;
        let mut client = broker.client().await;
        assert!(broker.node.image().topic("dlq.late").is_none());
        assert_eq!(client.call(1, &replicas("1")).await.responses[0].error_code, 0);
        join(&mut client, "b").await;
        await_start_offset(&mut client, 0).await;
        assert_eq!(fetch(&mut client, &request("b", id, 0, &[])).await, [], "not redelivered");
        await_start_offset(&mut client, 1).await;
        assert_eq!(value_lengths(&mut client, "dlq.late").await, [Some(1)]);
        broker.stop().await;
    });
}
