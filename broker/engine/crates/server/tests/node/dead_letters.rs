//! Dead-letter topics of share groups: creation, refusal, size limits and recovery.

use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::controller::names::CONSUMER_OFFSETS;
use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::*;
use headrace_wire::records::BatchBuilder;
use headrace_wire::Str;
use uuid::Uuid;

use crate::clocks::{assert_since, create_on, now_ms, start_with_wrong_clock, HOUR_MS};
use crate::harness::{batch, records, topic_id, Client, TestBroker};
use crate::share::{fetch, join, request};

pub const TOPIC: i8 = 2;
const BROKER: i8 = 4;
pub const GROUP: i8 = 32;
const REJECT: i8 = 3;
const ENABLE: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

async fn set(client: &mut Client, resource: (i8, &str), key: &str, value: &str) {
    configure(client, resource, (&format!("errors.deadletterqueue.{key}"), value)).await;
}

pub async fn configure(
    client: &mut Client,
    (resource_type, name): (i8, &str),
    (key, value): (&str, &str),
) {
    let config = incremental_alter_configs::AlterableConfig {
        name: key.into(),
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
    let id = acquire(&mut client, batch(values)).await;
    (broker, client, id)
}

/// Produces `batch` to the topic `t` and acquires it. Returns the topic's ID.
async fn acquire(client: &mut Client, batch: Bytes) -> Uuid {
    let id = topic_id(client, "t").await;
    join(client, "a").await;
    set(client, (GROUP, "shared"), "copy.record.enable", "true").await;
    fetch(client, &request("a", id, 0, &[])).await;
    client.produce("t", 0, batch).await;
    assert_eq!(fetch(client, &request("a", id, 1, &[])).await.len(), 1);
    id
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

async fn restart_with_a_pending_letter(delete_source: bool) {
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
    if delete_source {
        let group = broker.node.image().partition("t", 0).expect("exists").group;
        let source = broker.node.partition(group).expect("is hosted");
        source.delete_records(1).await.expect("the leader");
    }
    let broker = broker.restart().await;
    let mut client = broker.client().await;
    assert!(broker.node.image().topic("dlq.late").is_none());
    assert_eq!(client.call(1, &replicas("1")).await.responses[0].error_code, 0);
    join(&mut client, "b").await;
    await_start_offset(&mut client, 0).await;
    assert_eq!(fetch(&mut client, &request("b", id, 0, &[])).await, [], "not redelivered");
    await_start_offset(&mut client, 1).await;
    assert_eq!(value_lengths(&mut client, "dlq.late").await, [(!delete_source).then_some(1)]);
    broker.stop().await;
}

#[test]
fn pending_dead_letters_survive_a_restart() {
    simulate(restart_with_a_pending_letter(false));
}

#[test]
fn pending_dead_letters_of_deleted_records_survive_a_restart() {
    simulate(restart_with_a_pending_letter(true));
}

/// Rejects a batch of keys and values, and returns those of the dead letters.
async fn reject_to(
    config: (&str, &str),
    source: &[(Option<&str>, Option<&str>)],
) -> Vec<(Option<Bytes>, Option<Bytes>)> {
    let mut builder = BatchBuilder::new();
    for (key, value) in source {
        builder.push(now_ms(), key.map(str::as_bytes), value.map(str::as_bytes), &[]);
    }
    let broker = TestBroker::start().await;
    let c = &mut broker.client().await;
    c.create_topic("t", 1, &[]).await;
    c.create_topic("dlq.t", 1, &[ENABLE, config]).await;
    let id = acquire(c, builder.build().expect("records")).await;
    set(c, (GROUP, "shared"), "topic.name", "dlq.t").await;
    let end = source.len() as i64;
    fetch(c, &request("a", id, 2, &[(0, end - 1, REJECT)])).await;
    await_start_offset(c, end).await;
    let letters = records(&c.fetch("dlq.t", 0).await);
    letters.into_iter().map(|letter| (letter.key, letter.value)).collect()
}

fn bytes(
    (key, value): (Option<&'static str>, Option<&'static str>),
) -> (Option<Bytes>, Option<Bytes>) {
    (key.map(Bytes::from), value.map(Bytes::from))
}

#[test]
fn letters_without_a_key_get_one_in_a_compacted_topic() {
    simulate(async {
        let source = [(Some("k"), Some("a")), (None, Some("b")), (None, None)];
        let letters =
            [source[0], (Some("shared:t:0:1"), Some("b")), (Some("shared:t:0:2"), Some(""))];
        assert_eq!(reject_to(("cleanup.policy", "compact"), &source).await, letters.map(bytes));
    });
}

#[test]
fn invalid_record_is_not_copied_and_does_not_affect_the_other_letters() {
    simulate(async {
        let source = [(Some("a"), None), (Some("b"), Some("no schema ID")), (Some("c"), None)];
        let letters = reject_to(("confluent.value.schema.validation", "true"), &source).await;
        assert_eq!(letters, [source[0], (None, None), source[2]].map(bytes));
    });
}

/// Rejects a record on `source`, and returns the timestamp of its dead letter on `target`.
async fn letter_timestamp_ms(source: &TestBroker, target: &TestBroker, max_age_ms: &str) -> i64 {
    create_on(target, &["dlq.t"]).await;
    create_on(source, &["t", CONSUMER_OFFSETS]).await;
    let c = &mut source.client().await;
    let id = acquire(c, batch(&["v"])).await;
    configure(c, (TOPIC, "dlq.t"), ("message.timestamp.before.max.ms", max_age_ms)).await;
    configure(c, (TOPIC, "dlq.t"), ENABLE).await;
    set(c, (GROUP, "shared"), "topic.name", "dlq.t").await;
    fetch(c, &request("a", id, 2, &[(0, 0, REJECT)])).await;
    await_start_offset(c, 1).await;
    let letters = records(&target.client().await.fetch("dlq.t", 0).await);
    letters.first().expect("a dead letter").timestamp_ms
}

#[test]
fn letter_from_a_fast_clock_has_the_time_of_the_majority() {
    simulate(async {
        let [fast, target, _third] = start_with_wrong_clock(2 * HOUR_MS).await;
        let since_ms = now_ms();
        assert_since(letter_timestamp_ms(&fast, &target, "60000").await, since_ms, "dead letter");
    });
}

#[test]
fn letter_to_a_slow_clock_has_the_time_of_the_majority() {
    simulate(async {
        let [slow, source, _third] = start_with_wrong_clock(-2 * HOUR_MS).await;
        let since_ms = now_ms();
        assert_since(letter_timestamp_ms(&source, &slow, "60000").await, since_ms, "dead letter");
    });
}

#[test]
fn letter_has_no_timestamp_if_the_topic_rejects_it() {
    simulate(async {
        let [_third, source, target] = start_with_wrong_clock(HOUR_MS).await;
        assert_eq!(letter_timestamp_ms(&source, &target, "0").await, -1);
    });
}
