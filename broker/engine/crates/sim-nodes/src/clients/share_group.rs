//! The member of a share group. It receives every record, and none again once it has accepted it.

use std::collections::BTreeSet;
use std::time::Duration;

use headrace_sim_runtime::system::{now_ms, sleep_between};
use headrace_wire::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, PartitionData,
};
use headrace_wire::messages::{ShareFetchRequest, ShareGroupHeartbeatRequest};

use super::connection::Coordinator;
use super::{Client, TopicPartition, EVENTS};

pub(super) const GROUP: &str = "share";
const ACCEPT: i8 = 1;
/// By this time after the faults, every deposed leader has resigned. Until then, one may redeliver.
const SETTLE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Progress {
    delivered: BTreeSet<i64>,
    accepted: BTreeSet<i64>,
}

pub async fn run(mut client: Client) {
    let (mut progress, partition) = (Progress::default(), TopicPartition::events(0).to_string());
    while !client.recorder.faults_ended() {
        consume(&mut client, GROUP, &mut progress, false).await;
    }
    tokio::time::sleep(SETTLE).await;
    let mut missing = client.recorder.acknowledged_offsets(&partition);
    while !missing.is_empty() {
        consume(&mut client, GROUP, &mut progress, true).await;
        let first = client.recorder.first_kept(&partition);
        missing.retain(|offset| *offset >= first && !progress.delivered.contains(offset));
        tracing::debug!(?missing, "not delivered to the share group");
    }
}

/// Joins the group, and then acquires and accepts records in one session.
pub(super) async fn consume(
    client: &mut Client,
    group: &'static str,
    progress: &mut Progress,
    is_settled: bool,
) -> Option<()> {
    sleep_between(100, 800).await;
    let join = ShareGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: client.name.into(),
        subscribed_topic_names: Some(vec![EVENTS.into()]),
        ..Default::default()
    };
    client.call_coordinator(Coordinator::Group(group), (1, &join), |r| r.error_code).await.ok()?;
    let acquired = fetch(client, group, 0, Vec::new()).await?.acquired_records;
    let offsets = || acquired.iter().flat_map(|range| range.first_offset..=range.last_offset);
    let repeated = offsets().find(|offset| is_settled && progress.accepted.contains(offset));
    assert_eq!(repeated, None, "an accepted record was delivered again at {} ms", now_ms());
    progress.delivered.extend(offsets());
    let batches = acquired.iter().map(|range| AcknowledgementBatch {
        first_offset: range.first_offset,
        last_offset: range.last_offset,
        acknowledge_types: vec![ACCEPT],
    });
    let closed = fetch(client, group, -1, batches.collect()).await?;
    (closed.acknowledge_error_code == 0).then(|| progress.accepted.extend(offsets()))
}

async fn fetch(
    client: &mut Client,
    group: &str,
    share_session_epoch: i32,
    acknowledgement_batches: Vec<AcknowledgementBatch>,
) -> Option<PartitionData> {
    let (topic_id, leader) = client.locate(EVENTS).await?;
    let partitions = vec![FetchPartition { partition_index: 0, acknowledgement_batches }];
    let request = ShareFetchRequest {
        group_id: Some(group.into()),
        member_id: Some(client.name.into()),
        share_session_epoch,
        max_wait_ms: 100,
        min_bytes: 1,
        max_bytes: 1 << 20,
        max_records: 200,
        batch_size: 200,
        topics: vec![FetchTopic { topic_id, partitions }],
        ..Default::default()
    };
    let data = client.call(leader, 2, &request).await?.responses.pop();
    let data = data.and_then(|mut topic| topic.partitions.pop()).filter(|p| p.error_code == 0);
    if data.is_none() {
        client.backoff().await;
    }
    data
}
