//! A fetch that names an unknown topic or partition still waits for its other partitions.

use std::time::Duration;

use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::{FetchRequest, ShareFetchRequest};
use headrace_wire::ErrorCode;
use uuid::Uuid;

use crate::harness::{batch, fetch_request, topic_id, values, TestBroker};
use crate::share;

/// Longer than a test client waits for a response.
const MAX_WAIT_MS: i32 = 60_000;
const UNKNOWN_ID: Uuid = Uuid::from_u128(77);

/// Produces late enough that a fetch which does not wait misses the record.
async fn produce_later(broker: &TestBroker) {
    tokio::time::sleep(Duration::from_millis(100)).await;
    broker.client().await.produce("t", 0, batch(&["late"])).await;
}

#[test]
fn a_fetch_waits_for_its_live_partitions() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        client.create_topic("t", 1, &[]).await;
        let id = topic_id(&mut client, "t").await;
        for (offset, version, topic, error) in [
            (0, 4, "deleted", ErrorCode::UnknownTopicOrPartition),
            (1, 12, "t", ErrorCode::UnknownTopicOrPartition),
            (2, 16, "deleted", ErrorCode::UnknownTopicId),
        ] {
            let mut request =
                FetchRequest { max_wait_ms: MAX_WAIT_MS, ..fetch_request(topic, 5, 0) };
            request.topics[0].topic_id = UNKNOWN_ID;
            let alone = client.call(version, &request).await;
            assert_eq!(alone.responses[0].partitions[0].error_code, error.code());
            request.topics.extend(fetch_request("t", 0, offset).topics);
            request.topics[1].topic_id = id;
            let (response, ()) =
                tokio::join!(client.call(version, &request), produce_later(&broker));
            let partitions: Vec<_> =
                response.responses.iter().flat_map(|t| &t.partitions).collect();
            assert_eq!(partitions[0].error_code, error.code());
            assert_eq!(values(partitions[1]), [(offset, "late".to_owned())]);
        }
        broker.stop().await;
    });
}

#[test]
fn a_share_fetch_waits_for_its_live_partitions() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        client.create_topic("t", 1, &[]).await;
        let id = topic_id(&mut client, "t").await;
        share::join(&mut client, "a").await;
        assert_eq!(share::fetch(&mut client, &share::request("a", id, 0, &[])).await, []);
        let request = ShareFetchRequest {
            max_wait_ms: MAX_WAIT_MS,
            ..share::request("a", UNKNOWN_ID, 1, &[])
        };
        let (response, ()) = tokio::join!(client.call(2, &request), produce_later(&broker));
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let outcomes: Vec<_> =
            partitions.map(|p| (p.error_code, p.acquired_records.len())).collect();
        assert_eq!(outcomes, [(ErrorCode::UnknownTopicId.code(), 0), (0, 1)]);
        broker.stop().await;
    });
}
