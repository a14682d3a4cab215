//! Reads restored topics and offsets, and checks lookups among records that are in the bucket.

use std::collections::{BTreeMap, BTreeSet};

use headrace_history::Read;
use headrace_sim_runtime::system::{between, sample};
use headrace_wire::marker::Marker;
use headrace_wire::messages::offset_for_leader_epoch::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use headrace_wire::messages::{FindCoordinatorRequest, OffsetForLeaderEpochRequest};
use headrace_wire::records::{batches, RecordIter};

use super::consumer::{fetch, list_offset, EARLIEST};
use super::{offsets, Client, TopicPartition, TABLE};

const LATEST: i64 = -1;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LOOKUPS: u64 = 4;

/// Reads the committed records of `topic`, and names its partitions after `source`. Each read ends
/// before any final abort markers, which a restore appends for open transactions.
pub async fn read_topic(
    client: &mut Client,
    topic: &'static str,
    (source, partitions): (&str, i32),
) -> Vec<Read> {
    let mut reads = Vec::new();
    while reads.len() < partitions as usize {
        let index = reads.len() as i32;
        match read_partition(client, TopicPartition { topic, index }).await {
            Some(read) => reads.push(Read { partition: format!("{source}-{index}"), ..read }),
            None => client.backoff().await,
        }
    }
    reads
}

async fn read_partition(client: &mut Client, partition: TopicPartition) -> Option<Read> {
    let from = list_offset(client, partition, EARLIEST).await?;
    let end = list_offset(client, partition, LATEST).await?;
    let leader = client.leader(partition).await;
    let mut read = Read { from, to: from, read_committed: true, ..Read::default() };
    let mut to = from;
    while read.to < end {
        let data = fetch(client, leader, partition, &mut read, 1 << 20).await?;
        for (header, batch) in batches(data.records.unwrap_or_default().into_bytes()).flatten() {
            if !header.is_control() || Marker::parse(&header, &batch).expect("a marker").commit {
                to = header.next_offset();
            }
        }
    }
    Some(Read { to, ..read })
}

/// Returns the offset and metadata by group and partition, from a cluster of one node.
pub async fn group_offsets(
    client: &mut Client,
    groups: BTreeSet<String>,
) -> BTreeMap<(String, String), Option<(i64, String)>> {
    let mut all = BTreeMap::new();
    for group in groups {
        let find = FindCoordinatorRequest { key: group.as_str().into(), ..Default::default() };
        let partitions = loop {
            let response = client.call(0, 7, &offsets::fetch_request(&group)).await;
            let topic = response.filter(|r| r.error_code == 0).and_then(|mut r| r.topics.pop());
            match topic.filter(|topic| topic.partitions.iter().all(|p| p.error_code == 0)) {
                Some(topic) => break topic.partitions,
                // This creates the offsets topic if no group had an offset.
                None => drop(client.call(0, 3, &find).await),
            }
            client.backoff().await;
        };
        for fetched in partitions {
            let partition = TopicPartition::events(fetched.partition_index).to_string();
            let value =
                (fetched.committed_offset, fetched.metadata.unwrap_or_default().to_string());
            all.insert((group.clone(), partition), Some(value).filter(|(offset, _)| *offset >= 0));
        }
    }
    all
}

/// Compares lookups by timestamp and epoch with the records. Returns how many of those are evicted.
pub async fn check_lookups(client: &mut Client) -> usize {
    let mut evicted = 0;
    for partition in TopicPartition::all().into_iter().filter(|p| p.topic != TABLE) {
        evicted += loop {
            match check_partition(client, partition).await {
                Some(count) => break count,
                None => client.backoff().await,
            }
        };
    }
    evicted
}

/// Returns `None` if a request fails or the log changes.
async fn check_partition(client: &mut Client, partition: TopicPartition) -> Option<usize> {
    let start = list_offset(client, partition, EARLIEST).await?;
    let local_start = list_offset(client, partition, EARLIEST_LOCAL).await?;
    let end = list_offset(client, partition, LATEST).await?;
    let leader = client.leader(partition).await;
    let (mut read, mut records) = (Read { to: start, ..Read::default() }, Vec::new());
    let mut epochs = BTreeMap::new();
    while read.to < end {
        let data = fetch(client, leader, partition, &mut read, 1 << 20).await?;
        for (header, batch) in batches(data.records.unwrap_or_default().into_bytes()).flatten() {
            epochs.entry(header.leader_epoch).or_insert(header.base_offset);
            let all = RecordIter::new(header, &batch).expect("a valid batch").flatten();
            let visible = all.filter(|record| !header.is_control() && record.offset >= start);
            records.extend(visible.map(|record| (record.offset, record.timestamp_ms)));
        }
    }
    let first_from = |ms| records.iter().find(|(_, at_ms)| *at_ms >= ms).map_or(-1, |r| r.0);
    let newest_ms = records.iter().map(|(_, ms)| *ms).max().unwrap_or(0);
    let mut lookups = vec![(MAX_TIMESTAMP, first_from(newest_ms))];
    for (_, ms) in sample(records.clone(), LOOKUPS) {
        let ms = ms + between(0, 1) as i64;
        lookups.push((ms, first_from(ms)));
    }
    let mut results = Vec::new();
    for (ms, expected) in lookups {
        results.push((format!("time {ms}"), list_offset(client, partition, ms).await?, expected));
    }
    let ends = epochs.keys().copied().zip(epochs.values().copied().skip(1)).collect();
    for (epoch, expected) in sample(ends, LOOKUPS) {
        let actual = epoch_end(client, partition, epoch).await?;
        results.push((format!("the end of epoch {epoch}"), actual, expected));
    }
    (list_offset(client, partition, EARLIEST).await? == start).then_some(())?;
    (list_offset(client, partition, LATEST).await? == end).then_some(())?;
    for (query, actual, expected) in results {
        assert_eq!(actual, expected, "{query} in {partition}, which is local from {local_start}");
    }
    Some(records.iter().filter(|(offset, _)| *offset < local_start).count())
}

async fn epoch_end(client: &mut Client, partition: TopicPartition, epoch: i32) -> Option<i64> {
    let query = OffsetForLeaderPartition {
        partition: partition.index,
        current_leader_epoch: -1,
        leader_epoch: epoch,
    };
    let topics = vec![OffsetForLeaderTopic { topic: partition.name(), partitions: vec![query] }];
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };
    let leader = client.leader(partition).await;
    let end = client.call(leader, 4, &request).await?.topics.pop()?.partitions.pop()?;
    (end.error_code == 0).then_some(end.end_offset)
}
