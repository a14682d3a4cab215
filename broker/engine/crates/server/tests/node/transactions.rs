//! Transaction version 2 (KIP-890) at the protocol level. Real clients are tested in tests/clients.

use std::time::Duration;

use bytes::Bytes;
use headrace_sim_runtime::scenario::{disk, simulate};
use headrace_wire::messages::*;
use headrace_wire::records::BatchBuilder;
use headrace_wire::Str;

use crate::harness::*;

const ID: &str = "id";
const CONCURRENT: i16 = 51;

/// Sends a request until it returns anything but a retriable coordinator error.
pub async fn call_with_retries<Q: headrace_wire::Request>(
    client: &mut Client,
    version: i16,
    request: &Q,
    code: impl Fn(&Q::Response) -> i16,
) -> Q::Response {
    for _ in 0..200 {
        let response = client.call(version, request).await;
        if ![14, 15, 16, CONCURRENT].contains(&code(&response)) {
            return response;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("retries exhausted");
}

pub async fn init(client: &mut Client) -> (i64, i16) {
    let find = FindCoordinatorRequest {
        key_type: 1,
        coordinator_keys: vec![Str::from(ID)],
        ..Default::default()
    };
    let located =
        call_with_retries(client, 4, &find, |located| located.coordinators[0].error_code).await;
    assert_eq!(located.coordinators[0].error_code, 0);
    let request = InitProducerIdRequest {
        transactional_id: Some(Str::from(ID)),
        transaction_timeout_ms: 60_000,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    let producer = call_with_retries(client, 5, &request, |producer| producer.error_code).await;
    assert_eq!(producer.error_code, 0);
    (producer.producer_id, producer.producer_epoch)
}

pub fn batch_of((id, epoch): (i64, i16), sequence: i32, value: &str) -> Bytes {
    let now_ms = headrace_env::real().clock.now_ms();
    let mut builder = BatchBuilder::new().producer(id, epoch, sequence).transactional();
    builder.push(now_ms, None, Some(value.as_bytes()), &[]);
    builder.build().expect("a record")
}

pub async fn write(client: &mut Client, producer: (i64, i16), sequence: i32, value: &str) -> i16 {
    let batch = batch_of(producer, sequence, value);
    let mut request = produce_request("t", 0, batch, -1);
    request.transactional_id = Some(Str::from(ID));
    produced(&client.call(12, &request).await).error_code
}

pub async fn end(client: &mut Client, producer: (i64, i16), committed: bool) -> (i16, (i64, i16)) {
    let request = EndTxnRequest {
        transactional_id: Str::from(ID),
        producer_id: producer.0,
        producer_epoch: producer.1,
        committed,
    };
    let ended = call_with_retries(client, 5, &request, |ended| ended.error_code).await;
    (ended.error_code, (ended.producer_id, ended.producer_epoch))
}

async fn committed(client: &mut Client) -> fetch::PartitionData {
    let request = FetchRequest { isolation_level: 1, ..fetch_request("t", 0, 0) };
    fetched(client.call(11, &request).await)
}

/// Waits for the last stable offset, since markers are written after the EndTxn response.
pub async fn stable(client: &mut Client, offset: i64) -> fetch::PartitionData {
    for _ in 0..200 {
        let data = committed(client).await;
        if data.last_stable_offset == offset {
            return data;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("the last stable offset never reached {offset}");
}

/// Returns the transaction's state and epoch once its coordinator knows that every marker is
/// written, which readers may see a moment earlier.
async fn complete(client: &mut Client) -> (String, i16) {
    let describe = DescribeTransactionsRequest { transactional_ids: vec![Str::from(ID)] };
    for _ in 0..200 {
        let state = client.call(0, &describe).await.transaction_states.remove(0);
        if !state.transaction_state.starts_with("Prepare") {
            return (state.transaction_state.to_string(), state.producer_epoch);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("never complete");
}

#[test]
fn v2_transactions_commit_abort_and_fence() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        let c = &mut client;
        c.create_topic("t", 1, &[]).await;
        let first = init(c).await;
        assert_eq!(write(c, first, 0, "a").await, 0, "its partition is added by the batch");
        assert_eq!(write(c, first, 1, "b").await, 0);
        let open = committed(c).await;
        assert_eq!((open.high_watermark, open.last_stable_offset), (2, 0));
        assert!(open.records.is_none_or(|records| records.is_empty()));
        let producers = DescribeProducersRequest {
            topics: vec![describe_producers::TopicRequest {
                name: Str::from("t"),
                partition_indexes: vec![0],
            }],
        };
        let state = c.call(0, &producers).await.topics[0].partitions[0].active_producers[0].clone();
        assert_eq!((state.producer_id, state.current_txn_start_offset), (first.0, 0));

        let (code, second) = end(c, first, true).await;
        assert_eq!((code, second), (0, (first.0, first.1 + 1)), "the epoch is bumped");
        let data = stable(c, 3).await;
        assert_eq!(data.aborted_transactions, Some(Vec::new()));
        assert_eq!(end(c, first, true).await, (0, second), "a retry is idempotent");
        assert_eq!(write(c, first, 2, "late").await, 47, "INVALID_PRODUCER_EPOCH");

        assert_eq!(write(c, second, 5, "gap").await, 45, "each transaction begins with 0");
        assert_eq!(write(c, second, 0, "c").await, 0);
        let (code, third) = end(c, second, false).await;
        assert_eq!((code, third), (0, (first.0, first.1 + 2)));
        let data = stable(c, 5).await;
        let aborted = data.aborted_transactions.expect("a list");
        assert_eq!((aborted[0].producer_id, aborted[0].first_offset), (first.0, 3));

        assert_eq!(complete(c).await, ("CompleteAbort".to_owned(), third.1));
        let list = ListTransactionsRequest {
            transactional_id_pattern: Some(Str::from("i.")),
            ..Default::default()
        };
        assert_eq!(c.call(2, &list).await.transaction_states.len(), 1);
        let next = init(c).await;
        assert_eq!(write(c, next, 0, "d").await, 0, "the next instance");
        broker.stop().await;
    });
}

#[test]
fn the_new_partitions_of_a_request_are_added_together() {
    simulate(async {
        const PARTITIONS: i32 = 50;
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        client.create_topic("t", PARTITIONS, &[]).await;
        let producer = init(&mut client).await;
        let mut request = produce_request("t", 0, batch_of(producer, 0, "a"), -1);
        request.transactional_id = Some(Str::from(ID));
        let first = request.topic_data[0].partition_data[0].clone();
        let others =
            (1..PARTITIONS).map(|index| produce::PartitionProduceData { index, ..first.clone() });
        request.topic_data[0].partition_data.extend(others);
        let response = client.call(12, &request).await;
        let partitions = &response.responses[0].partition_responses;
        assert!(partitions.iter().all(|partition| partition.error_code == 0), "{response:?}");
        let image = broker.node.image();
        let state = image.topic("__transaction_state").expect("created");
        let replicas = state.partitions.iter().filter_map(|p| broker.node.partition(p.group));
        let writes: i64 = replicas.map(|replica| replica.offsets().log_end).sum();
        // InitProducerId, the partitions that the shard returns first, and the rest.
        assert!((2..=3).contains(&writes), "{writes} writes of the coordinator");
        broker.stop().await;
    });
}

#[test]
fn pipelined_transactional_requests_keep_their_order_and_share_syncs() {
    const REQUESTS: i32 = 60;
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        client.create_topic("t", 3, &[]).await;
        let producer = init(&mut client).await;
        let syncs_before = disk().stats().syncs;
        // The first batch of each partition has to wait for the coordinator.
        for n in 0..REQUESTS {
            let mut request = produce_request("t", n % 3, batch_of(producer, n / 3, "v"), -1);
            request.transactional_id = Some(Str::from(ID));
            client.send(12, &request).await;
        }
        for n in 0..REQUESTS {
            let partition = produced(&client.receive::<ProduceRequest>(12).await.1);
            assert_eq!((partition.error_code, partition.base_offset), (0, i64::from(n / 3)));
        }
        let syncs = disk().stats().syncs - syncs_before;
        assert!(syncs < REQUESTS as u64 / 2, "{syncs} syncs");
        broker.stop().await;
    });
}
