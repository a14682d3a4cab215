//! Fetch sessions (KIP-227), as a consumer uses them.

use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::{fetch, FetchRequest, FetchResponse};
use headrace_wire::Str;

use crate::harness::{batch, fetch_request, values, TestBroker};

/// Builds an incremental fetch that does not wait.
fn incremental(
    session_id: i32,
    session_epoch: i32,
    topics: Vec<fetch::FetchTopic>,
) -> FetchRequest {
    FetchRequest {
        max_bytes: 10 << 20,
        min_bytes: 1,
        session_id,
        session_epoch,
        topics,
        ..Default::default()
    }
}

fn partitions(response: &FetchResponse) -> Vec<i32> {
    let all = response.responses.iter().flat_map(|topic| &topic.partitions);
    all.map(|data| data.partition_index).collect()
}

#[test]
fn session_exchanges_only_changes() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        client.create_topic("t", 2, &[]).await;
        let mut first = fetch_request("t", 0, 0);
        first.session_epoch = 0;
        first.topics[0].partitions.push(fetch::FetchPartition {
            partition: 1,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        });
        let opened = client.call(11, &first).await;
        assert_eq!((opened.error_code, partitions(&opened)), (0, vec![0, 1]));
        let id = opened.session_id;
        assert_ne!(id, 0);
        let quiet = client.call(11, &incremental(id, 1, Vec::new())).await;
        assert_eq!((quiet.session_id, partitions(&quiet)), (id, vec![]));

        client.produce("t", 1, batch(&["x", "y"])).await;
        let updated = client.call(11, &incremental(id, 2, Vec::new())).await;
        assert_eq!(partitions(&updated), [1]);
        assert_eq!(values(&updated.responses[0].partitions[0]).len(), 2);
        let position = fetch::FetchPartition {
            partition: 1,
            fetch_offset: 2,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let moved = fetch::FetchTopic {
            topic: Str::from("t"),
            partitions: vec![position],
            ..Default::default()
        };
        let read = client.call(11, &incremental(id, 3, vec![moved])).await;
        assert!(partitions(&read).is_empty(), "the high watermark was already sent");

        // Version 13 uses topic IDs, but this session uses names.
        assert_eq!(client.call(13, &incremental(id, 4, Vec::new())).await.error_code, 106);
        assert_eq!(client.call(11, &incremental(id, 9, Vec::new())).await.error_code, 71);
        let forget = fetch::ForgottenTopic {
            topic: Str::from("t"),
            partitions: vec![0, 1],
            ..Default::default()
        };
        let last =
            FetchRequest { forgotten_topics_data: vec![forget], ..incremental(id, 4, Vec::new()) };
        let closed = client.call(11, &last).await;
        assert_eq!((closed.error_code, closed.session_id), (0, 0), "an empty session is closed");
        assert_eq!(client.call(11, &incremental(id, 5, Vec::new())).await.error_code, 70);
        broker.stop().await;
    });
}

#[test]
fn a_record_in_an_idle_partition_ends_the_long_poll() {
    simulate(async {
        let broker = TestBroker::start().await;
        let (mut consumer, mut producer) = (broker.client().await, broker.client().await);
        producer.create_topic("t", 1, &[]).await;
        producer.produce("t", 0, batch(&["x"])).await;
        let first = FetchRequest { session_epoch: 0, ..fetch_request("t", 0, 1) };
        let id = consumer.call(11, &first).await.session_id;
        assert!(partitions(&consumer.call(11, &incremental(id, 1, Vec::new())).await).is_empty());
        // A response at the deadline would contain the record too, so this must never be reached.
        let poll = FetchRequest { max_wait_ms: i32::MAX, ..incremental(id, 2, Vec::new()) };
        let produce = async {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            producer.produce("t", 0, batch(&["y"])).await
        };
        let (response, _) = tokio::join!(consumer.call(11, &poll), produce);
        assert_eq!(values(&response.responses[0].partitions[0]).len(), 1);
        broker.stop().await;
    });
}
