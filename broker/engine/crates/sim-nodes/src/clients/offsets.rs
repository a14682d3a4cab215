//! Commits and fetches offsets, for both group protocols.

use std::collections::BTreeMap;

use headrace_history::{Action, Commit, Outcome};
use headrace_sim_runtime::system::{one_in, pick, sleep_between};
use headrace_wire::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headrace_wire::messages::offset_fetch::OffsetFetchRequestTopic;
use headrace_wire::messages::{OffsetCommitRequest, OffsetFetchRequest};
use headrace_wire::{CollectOrdered, ErrorCode, Str};

use super::connection::{error_code, Coordinator};
use super::{consumer, topics, Client, TopicPartition, EVENTS};

const STANDALONE: &str = "standalone";

pub struct Member {
    pub group: &'static str,
    pub id: Str,
    /// The generation or member epoch.
    pub generation: i32,
    /// The assigned partitions of the events topic.
    pub partitions: Vec<i32>,
}

impl Member {
    pub fn none(group: &'static str) -> Member {
        Member { group, id: Str::default(), generation: -1, partitions: Vec::new() }
    }

    /// Consumes an assigned partition from its committed offset. Returns whether that succeeded.
    pub async fn consume(&self, client: &mut Client) -> bool {
        if self.partitions.is_empty() {
            return false;
        }
        let partition = TopicPartition::events(pick(&self.partitions));
        let Some(offsets) = fetch(client, self).await else { return false };
        let (from, leader) = (offsets[&partition.index].max(0), client.leader(partition).await);
        let read = consumer::read(client, leader, partition, from, true).await;
        if one_in(40) {
            // The application stalls, possibly until it is no longer a member.
            sleep_between(0, 12_000).await;
        }
        self.commit(client, partition, read.unwrap_or(from)).await
    }

    pub(super) async fn commit(
        &self,
        client: &mut Client,
        partition: TopicPartition,
        offset: i64,
    ) -> bool {
        let node = client.coordinator(Coordinator::Group(self.group)).await;
        let id = client.recorder.next_id().to_string();
        let commit = Commit {
            group: self.group.into(),
            partition: partition.to_string(),
            value: format!("{offset}/{id}"),
            generation: Some(self.generation),
            transaction: None,
        };
        let pending = client.recorder.begin(client.name, Action::CommitOffset(commit));
        let outcome = self.send_commit(client, node, partition, (offset, id)).await;
        client.recorder.finish(pending, outcome);
        outcome == Outcome::Ok
    }

    async fn send_commit(
        &self,
        client: &mut Client,
        node: i32,
        partition: TopicPartition,
        (offset, metadata): (i64, String),
    ) -> Outcome {
        let offset = OffsetCommitRequestPartition {
            partition_index: partition.index,
            committed_offset: offset,
            committed_metadata: Some(metadata.into()),
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: self.group.into(),
            generation_id_or_member_epoch: self.generation,
            member_id: self.id.clone(),
            topics: vec![OffsetCommitRequestTopic {
                name: partition.name(),
                partitions: vec![offset],
                ..Default::default()
            }],
            ..Default::default()
        };
        let Some(response) = client.call(node, 9, &request).await else { return Outcome::Unknown };
        match error_code(response.topics[0].partitions[0].error_code) {
            ErrorCode::None => Outcome::Ok,
            ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
            | ErrorCode::StaleMemberEpoch
            | ErrorCode::RebalanceInProgress => Outcome::Rejected,
            code => {
                tracing::debug!(client = client.name, node, ?code, "offset commit failed");
                client.backoff().await;
                Outcome::Unknown
            }
        }
    }
}

/// Consumes without joining the group, as with `assign()`. Its offsets can therefore expire.
pub async fn run_standalone(mut client: Client) {
    let member = Member { partitions: (0..topics()[0].1).collect(), ..Member::none(STANDALONE) };
    loop {
        let is_last_round = client.recorder.faults_ended();
        if member.consume(&mut client).await && is_last_round {
            return;
        }
        sleep_between(500, 3_000).await;
    }
}

/// Reads that consumer's offsets before and after their coordinator has checked for expired ones.
pub async fn audit(mut client: Client) {
    for delay_ms in [0, 1_500] {
        sleep_between(delay_ms, delay_ms).await;
        while fetch(&mut client, &Member::none(STANDALONE)).await.is_none() {
            client.backoff().await;
        }
    }
}

pub(super) fn fetch_request(group: &str) -> OffsetFetchRequest {
    let topic = OffsetFetchRequestTopic {
        name: EVENTS.into(),
        partition_indexes: (0..topics()[0].1).collect(),
    };
    OffsetFetchRequest {
        group_id: group.into(),
        topics: Some(vec![topic]),
        require_stable: true,
        ..Default::default()
    }
}

/// Returns that consumer's offsets, outside of the history.
pub async fn of_standalone(mut client: Client) -> BTreeMap<i32, i64> {
    let (coordinator, request) = (Coordinator::Group(STANDALONE), fetch_request(STANDALONE));
    let response = client.call_coordinator(coordinator, (7, &request), |r| r.error_code).await;
    let partitions = response.expect("no permanent error").topics.remove(0).partitions;
    partitions.iter().map(|p| (p.partition_index, p.committed_offset)).collect_map()
}

/// Returns the group's stable offsets for all partitions of the events topic.
pub async fn fetch(client: &mut Client, member: &Member) -> Option<BTreeMap<i32, i64>> {
    let node = client.coordinator(Coordinator::Group(member.group)).await;
    // A successful write proves that the coordinator was not deposed before `start`.
    let (start, (topic, _)) = (client.recorder.now(), topics()[topics().len() - 1]);
    let unrelated = TopicPartition { topic, index: 0 };
    if member.send_commit(client, node, unrelated, (0, String::new())).await != Outcome::Ok {
        return None;
    }
    let request = fetch_request(member.group);
    let response =
        client.call(node, 7, &request).await.filter(|response| response.error_code == 0)?;
    let partitions = &response.topics[0].partitions;
    for fetched in partitions.iter().filter(|fetched| fetched.error_code == 0) {
        let (offset, metadata) =
            (fetched.committed_offset, fetched.metadata.as_deref().unwrap_or_default());
        let action = Action::FetchOffset {
            group: member.group.into(),
            partition: TopicPartition::events(fetched.partition_index).to_string(),
            value: (offset >= 0).then(|| format!("{offset}/{metadata}")),
        };
        client.recorder.observe(client.name, start, action);
    }
    partitions
        .iter()
        .map(|p| (p.error_code == 0).then_some((p.partition_index, p.committed_offset)))
        .collect()
}
