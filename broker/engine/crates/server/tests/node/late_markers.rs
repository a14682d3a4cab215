//! Markers that arrive again during the next transaction of a producer that predates KIP-890.

use std::time::Duration;

use bytes::{Buf, Bytes};
use headrace_sim_runtime::scenario::{network, simulate};
use headrace_wire::messages::*;
use headrace_wire::{ApiKey, ErrorCode, Request, Str};

use crate::groups::find_coordinator;
use crate::harness::{fetch_request, fetched, produce_request, produced, TestBroker, TIMEOUT};
use crate::transactions::batch_of;

const ID: Str = Str::from_static("id");
/// Enough partitions and groups that some are not led by the transaction coordinator's node.
const PARTITIONS: [i32; 3] = [0, 1, 2];
const GROUPS: [&str; 3] = ["a", "b", "c"];

/// Sends the request to each node in turn until a response is `accepted`.
async fn call<Q: Request>(
    nodes: &[TestBroker],
    version: i16,
    request: &Q,
    accepted: impl Fn(&Q::Response) -> bool,
) -> Q::Response {
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    loop {
        for node in nodes {
            let response = node.client().await.call(version, request).await;
            if accepted(&response) {
                return response;
            }
            assert!(tokio::time::Instant::now() < deadline, "{request:?}: {response:?}");
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Writes one record to each partition, and `number` as each group's offset.
async fn write(nodes: &[TestBroker], producer: (i64, i16), number: i32) {
    let (producer_id, producer_epoch) = producer;
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: ID,
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: producer_epoch,
        v3_and_below_topics: vec![add_partitions_to_txn::AddPartitionsToTxnTopic {
            name: Str::from("t"),
            partitions: PARTITIONS.to_vec(),
        }],
        ..Default::default()
    };
    call(nodes, 3, &add, |r| {
        r.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code == 0
    })
    .await;
    for partition in PARTITIONS {
        let mut request = produce_request("t", partition, batch_of(producer, number, "value"), -1);
        request.transactional_id = Some(ID);
        call(nodes, 9, &request, |r| produced(r).error_code == 0).await;
    }
    for group_id in GROUPS.map(Str::from) {
        let add =
            AddOffsetsToTxnRequest { transactional_id: ID, producer_id, producer_epoch, group_id };
        call(nodes, 3, &add, |r| r.error_code == 0).await;
        let offset = txn_offset_commit::TxnOffsetCommitRequestPartition {
            committed_offset: number.into(),
            ..Default::default()
        };
        let topics = vec![txn_offset_commit::TxnOffsetCommitRequestTopic {
            name: Str::from("t"),
            partitions: vec![offset],
            ..Default::default()
        }];
        let commit = TxnOffsetCommitRequest {
            transactional_id: ID,
            group_id: add.group_id,
            producer_id,
            producer_epoch,
            topics,
            ..Default::default()
        };
        call(nodes, 3, &commit, |r| r.topics[0].partitions[0].error_code == 0).await;
    }
}

async fn assert_open_everywhere(nodes: &[TestBroker]) {
    for partition in PARTITIONS {
        let request = FetchRequest { isolation_level: 1, ..fetch_request("t", partition, 0) };
        let data = fetched(call(nodes, 10, &request, |r| fetched(r.clone()).error_code == 0).await);
        assert_eq!(data.last_stable_offset, data.high_watermark - 1, "partition {partition}");
    }
    for group_id in GROUPS.map(Str::from) {
        let topic = offset_fetch::OffsetFetchRequestTopic {
            name: Str::from("t"),
            partition_indexes: vec![0],
        };
        let request = OffsetFetchRequest {
            group_id,
            topics: Some(vec![topic]),
            require_stable: true,
            ..Default::default()
        };
        let response = call(nodes, 7, &request, |r| r.error_code == 0).await;
        assert_eq!(
            response.topics[0].partitions[0].error_code,
            ErrorCode::UnstableOffsetCommit.code()
        );
    }
}

/// Returns the WriteTxnMarkers requests that nodes have sent to each other, with their receivers.
fn delivered_markers() -> Vec<(i32, Bytes)> {
    const FORWARD: u8 = 9;
    let mut markers = Vec::new();
    for (receiver, data) in network().captured() {
        let Some(mut frames) = data.strip_prefix(b"HRR\x01") else { continue };
        while let (Ok(len), Ok(_crc)) = (frames.try_get_u32_le(), frames.try_get_u32_le()) {
            let Some(frame) = frames.split_off(..len as usize) else { break };
            if frame.starts_with(&[FORWARD, 0, ApiKey::WriteTxnMarkers as u8]) {
                markers.push((receiver.into(), Bytes::copy_from_slice(&frame[1..])));
            }
        }
    }
    markers
}

#[test]
fn a_repeated_marker_does_not_end_the_next_transaction() {
    simulate(async {
        network().capture();
        let nodes = TestBroker::start_three().await;
        let mut client = nodes[0].client().await;
        client.create_replicated("t", 3, 3, &[]).await;
        find_coordinator(&mut client, GROUPS[0]).await;
        let find = FindCoordinatorRequest { key_type: 1, key: ID, ..Default::default() };
        call(&nodes, 3, &find, |r| r.error_code == 0).await;
        let init = InitProducerIdRequest {
            transactional_id: Some(ID),
            transaction_timeout_ms: 120_000,
            ..Default::default()
        };
        let InitProducerIdResponse { producer_id, producer_epoch, .. } =
            call(&nodes, 2, &init, |r| r.error_code == 0).await;
        write(&nodes, (producer_id, producer_epoch), 0).await;
        let mut delivered = 0;
        for (number, committed) in [(1, false), (2, true)] {
            let end =
                EndTxnRequest { transactional_id: ID, producer_id, producer_epoch, committed };
            call(&nodes, 3, &end, |r| r.error_code == 0).await;
            write(&nodes, (producer_id, producer_epoch), number).await;
            let markers = delivered_markers();
            assert!(markers.len() > delivered, "no new marker was sent to another node");
            delivered = 2 * markers.len();
            for (receiver, frame) in markers {
                let sender = &nodes[usize::from(receiver == 0)].node;
                sender.forward(receiver, frame, TIMEOUT).await.expect("a response");
            }
            assert_open_everywhere(&nodes).await;
        }
        for node in nodes {
            node.stop().await;
        }
    });
}
