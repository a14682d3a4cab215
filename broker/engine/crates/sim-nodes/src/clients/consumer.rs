//! Consumers that read from leaders and followers.

use std::collections::BTreeMap;

use headrace_history::{Action, Read};
use headrace_sim_runtime::system::{between, one_in, pick, sleep_between};
use headrace_wire::aborted::AbortedFilter;
use headrace_wire::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use headrace_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use headrace_wire::messages::{FetchRequest, ListOffsetsRequest};
use headrace_wire::records::{batches, Record, RecordIter};
use headrace_wire::ErrorCode;

use super::{Client, TopicPartition, RETENTION_BYTES, VALIDATED};

pub(super) const EARLIEST: i64 = -2;

/// Follows all partitions, and sometimes reads old records again.
pub async fn run(mut client: Client, read_committed: bool) {
    let mut positions: BTreeMap<TopicPartition, i64> = BTreeMap::new();
    while !client.recorder.faults_ended() {
        let partition = pick(&TopicPartition::all());
        let node = match client.placement(partition).await {
            (Some(leader), _) if !one_in(3) => leader,
            (_, replicas) if !replicas.is_empty() => pick(&replicas),
            _ => client.any_node(),
        };
        let position = positions.entry(partition).or_default();
        let from = if one_in(10) { between(0, *position as u64) as i64 } else { *position };
        *position = read(&mut client, node, partition, from, read_committed)
            .await
            .unwrap_or(0)
            .max(*position);
        sleep_between(0, 150).await;
    }
}

/// Records one fetch and returns the next position.
pub(super) async fn read(
    client: &mut Client,
    node: i32,
    partition: TopicPartition,
    from: i64,
    read_committed: bool,
) -> Option<i64> {
    let start = client.recorder.now();
    let from = from.max(client.recorder.first_kept(&partition.to_string()));
    let mut read = Read {
        partition: partition.to_string(),
        read_committed,
        from,
        to: from,
        ..Read::default()
    };
    fetch(client, node, partition, &mut read, pick(&[500, 20_000])).await?;
    let to = read.to;
    if to > from {
        client.recorder.observe(client.name, start, Action::Read(read));
    }
    Some(to)
}

/// Reads every replica from the start, since each of them could become the leader.
pub async fn read_all_replicas(client: Client) {
    audit(client, false).await;
}

/// Unless the validated topic `is_limited_by_time`, only its size limit may have trimmed it.
pub async fn audit(mut client: Client, is_limited_by_time: bool) {
    for partition in TopicPartition::all() {
        while read_replicas(&mut client, partition, is_limited_by_time).await.is_none() {
            client.backoff().await;
        }
    }
}

async fn read_replicas(
    client: &mut Client,
    partition: TopicPartition,
    is_limited_by_time: bool,
) -> Option<()> {
    let (leader, replicas) = client.placement(partition).await;
    let from = client.recorder.first_kept(&partition.to_string());
    let empty = Read {
        partition: partition.to_string(),
        from,
        to: from,
        read_committed: true,
        is_final: true,
        ..Read::default()
    };
    let end = fetch(client, leader?, partition, &mut empty.clone(), 1).await?.high_watermark;
    for node in replicas {
        let (start, mut read, mut bytes) = (client.recorder.now(), empty.clone(), 0);
        while read.to < end {
            // An open transaction or a lagging replica makes the caller try again.
            let data = fetch(client, node, partition, &mut read, 1 << 20).await?;
            (data.last_stable_offset >= end).then_some(())?;
            bytes += data.records.unwrap_or_default().into_bytes().len();
        }
        // Retention also counts headers and Raft's own entries, which no fetch returns.
        let is_trimmed = partition.topic == VALIDATED && from > 0 && !is_limited_by_time;
        assert!(!is_trimmed || bytes >= RETENTION_BYTES / 2, "retention kept {bytes} bytes");
        client.recorder.observe(
            &format!("{} of node {node}", client.name),
            start,
            Action::Read(read),
        );
    }
    Some(())
}

/// Returns the high watermark, according to the leader.
pub(super) async fn high_watermark(client: &mut Client, partition: TopicPartition) -> Option<i64> {
    let to = client.recorder.first_kept(&partition.to_string());
    let (leader, mut read) = (client.leader(partition).await, Read { to, ..Read::default() });
    Some(fetch(client, leader, partition, &mut read, 1).await?.high_watermark)
}

pub(super) async fn list_offset(
    client: &mut Client,
    partition: TopicPartition,
    timestamp: i64,
) -> Option<i64> {
    let query =
        ListOffsetsPartition { partition_index: partition.index, timestamp, ..Default::default() };
    let topics = vec![ListOffsetsTopic { name: partition.name(), partitions: vec![query] }];
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let leader = client.leader(partition).await;
    let listed = client.call(leader, 8, &request).await?.topics.pop()?.partitions.pop()?;
    (listed.error_code == 0).then_some(listed.offset)
}

/// Records what retention has deleted. The audit checks that it has kept enough.
async fn follow_retention(client: &mut Client, partition: TopicPartition) -> Option<()> {
    let start = list_offset(client, partition, EARLIEST).await?;
    let is_new = start > client.recorder.first_kept(&partition.to_string());
    is_new.then(|| client.recorder.begin_deletion("retention", partition.to_string(), start))
}

/// Fetches from `read.to` and extends `read`.
pub(super) async fn fetch(
    client: &mut Client,
    node: i32,
    partition: TopicPartition,
    read: &mut Read,
    max_bytes: i32,
) -> Option<PartitionData> {
    let wanted = FetchPartition {
        partition: partition.index,
        fetch_offset: read.to,
        partition_max_bytes: max_bytes,
        ..Default::default()
    };
    let request = FetchRequest {
        max_wait_ms: 50,
        min_bytes: 1,
        max_bytes,
        isolation_level: read.read_committed.into(),
        topics: vec![FetchTopic {
            topic: partition.name(),
            partitions: vec![wanted],
            ..Default::default()
        }],
        ..Default::default()
    };
    let data = client.call(node, 12, &request).await?.responses.pop()?.partitions.pop()?;
    if data.error_code != 0 {
        tracing::debug!(client.name, node, %partition, data.error_code, "fetch failed");
        if partition.topic == VALIDATED && data.error_code == ErrorCode::OffsetOutOfRange.code() {
            follow_retention(client, partition).await;
        }
        client.backoff().await;
        return None;
    }
    let aborted = data.aborted_transactions.iter().flatten();
    let mut filter = AbortedFilter::new(aborted.map(|txn| (txn.first_offset, txn.producer_id)));
    let from = read.to;
    for batch in batches(data.records.clone().unwrap_or_default().into_bytes()) {
        let (header, bytes) = batch.expect("a complete batch");
        header.verify_crc(&bytes).expect("an intact batch");
        read.to = header.next_offset().max(from);
        if filter.accepts(&header) {
            for record in RecordIter::new(header, &bytes).expect("a valid batch") {
                let record = record.expect("a valid record");
                read.records
                    .extend((record.offset >= from).then(|| (record.offset, record_id(&record))));
            }
        }
    }
    Some(data)
}

pub fn record_id(record: &Record) -> u64 {
    let id = record.headers[0].value.as_deref().and_then(|id| id.try_into().ok());
    u64::from_be_bytes(id.expect("an ID"))
}
