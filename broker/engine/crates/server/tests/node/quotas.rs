//! Throttling of clients that exceed their quota.

use std::time::{Duration, Instant};

use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::alter_client_quotas::{EntityData, EntryData, OpData};
use headrace_wire::messages::*;
use headrace_wire::Str;

use crate::harness::{batch, produce_request, topic_id, Client, TestBroker};
use crate::share;

async fn set_quota(client: &mut Client, kind: &str, key: &str, value: f64) {
    let entity = EntityData { entity_type: Str::from(kind), entity_name: None };
    let op = OpData { key: Str::from(key), value, remove: false };
    let entry = EntryData { entity: vec![entity], ops: vec![op] };
    let request = AlterClientQuotasRequest { entries: vec![entry], validate_only: false };
    let response = client.call(1, &request).await;
    assert_eq!(response.entries[0].error_code, 0, "{response:?}");
}

fn produce(value: &str) -> ProduceRequest {
    produce_request("t", 0, batch(&[value]), -1)
}

#[test]
fn producer_over_quota_is_throttled() {
    simulate(async {
        let broker = TestBroker::start().await;
        let (mut client, mut other) = (broker.client().await, broker.client().await);
        client.create_topic("t", 1, &[]).await;
        assert_eq!(client.call(9, &produce("a")).await.throttle_time_ms, 0);
        set_quota(&mut client, "client-id", "producer_byte_rate", 1_000.0).await;
        // One window allows a burst of 10,000 bytes.
        let response = client.call(9, &produce(&"a".repeat(11_000))).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0, "it is written");
        let throttle_ms = response.throttle_time_ms;
        assert!((1_000..3_000).contains(&throttle_ms), "{throttle_ms}");
        let started = Instant::now();
        client.call(3, &ApiVersionsRequest::default()).await;
        let min_delay = Duration::from_millis(throttle_ms.unsigned_abs().into()) / 2;
        assert!(started.elapsed() >= min_delay, "the connection is muted");
        assert!(other.call(9, &produce("a")).await.throttle_time_ms > 0, "the same client id");
        broker.stop().await;
    });
}

#[test]
fn pipelined_requests_are_not_read_ahead_of_the_quota() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        client.create_topic("t", 1, &[]).await;
        set_quota(&mut client, "client-id", "producer_byte_rate", 100.0).await;
        let started = Instant::now();
        for _ in 0..20 {
            client.send(9, &produce(&"a".repeat(300))).await;
        }
        for _ in 0..20 {
            let throttle_ms = client.receive::<ProduceRequest>(9).await.1.throttle_time_ms;
            assert!(throttle_ms < 5_000, "{throttle_ms} is more than one request takes");
        }
        assert!(started.elapsed() > Duration::from_secs(50), "{:?}", started.elapsed());
        broker.stop().await;
    });
}

#[test]
fn share_consumer_over_quota_is_throttled() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        client.create_topic("t", 1, &[]).await;
        let id = topic_id(&mut client, "t").await;
        share::fetch(&mut client, &share::request("a", id, 0, &[])).await;
        client.produce("t", 0, batch(&[&"a".repeat(11_000)])).await;
        set_quota(&mut client, "user", "consumer_byte_rate", 1_000.0).await;
        assert!(client.call(2, &share::request("a", id, 1, &[])).await.throttle_time_ms >= 1_000);
        let mut other = broker.client().await;
        other.produce("t", 0, batch(&["b"])).await;
        let fetched = share::fetch(&mut other, &share::request("b", id, 0, &[])).await;
        assert_eq!(fetched, [], "a muted member could not acknowledge them");
        assert_eq!(share::fetch(&mut other, &share::request("b", id, 1, &[])).await, [(1, 1, 1)]);
        broker.stop().await;
    });
}

#[test]
fn consumer_over_quota_is_capped_and_throttled() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        client.create_topic("t", 1, &[]).await;
        for _ in 0..4 {
            client.produce("t", 0, batch(&[&"a".repeat(5_500)])).await;
        }
        set_quota(&mut client, "user", "consumer_byte_rate", 1_000.0).await;
        let read = client.fetch("t", 0).await;
        let records = read.records.expect("some").len();
        assert!((5_500..10_000).contains(&records), "{records}: limited to one window");
        let started = Instant::now();
        assert_eq!(client.fetch("t", 1).await.error_code, 0);
        client.call(3, &ApiVersionsRequest::default()).await;
        assert!(
            started.elapsed() >= Duration::from_millis(500),
            "it has read more than a window allows"
        );
        broker.stop().await;
    });
}

#[test]
fn mutations_over_quota_are_rejected() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        set_quota(&mut client, "user", "controller_mutation_rate", 1.0).await;
        let topic = |name: &str| create_topics::CreatableTopic {
            name: Str::from(name),
            num_partitions: 20,
            replication_factor: 1,
            ..Default::default()
        };
        let request = |name: &str| CreateTopicsRequest {
            topics: vec![topic(name)],
            timeout_ms: 10_000,
            ..Default::default()
        };
        let response = client.call(7, &request("a")).await;
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
        assert!(response.throttle_time_ms > 5_000, "20 partitions exceed the burst of 11");
        let mut another = broker.client().await;
        assert_eq!(another.call(7, &request("b")).await.topics[0].error_code, 89);
        broker.stop().await;
    });
}
