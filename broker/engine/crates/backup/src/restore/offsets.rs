//! Replays the uploads of `__consumer_offsets` and `__share_group_state`, and gives the groups
//! their offsets in the restored topics. Members and leader epochs are left behind.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use headrace_cluster::controller::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE};
use headrace_groups::records::OffsetValue;
use headrace_groups::share::ShareStates;
use headrace_groups::{parse_key, Key};
use headrace_wire::batch::BatchHeader;
use headrace_wire::marker::Marker;
use headrace_wire::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use headrace_wire::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headrace_wire::messages::{AlterShareGroupOffsetsRequest, OffsetCommitRequest};
use headrace_wire::records::{Record, RecordIter};
use headrace_wire::{CollectOrdered, ErrorCode};
use uuid::Uuid;

use super::plan::{self, TopicPlan};
use super::reader::{Reader, Step};
use super::report::RestoreReport;
use super::source::Source;
use crate::error::{refusal, unavailable, BackupError, Result};
use crate::messages::{GroupOffset, Request};
use crate::service::{backoff, try_all, Service};

const CONCURRENT_GROUPS: usize = 32;
/// Keeps a commit below the batch size limit, even with the largest metadata.
const OFFSETS_PER_COMMIT: usize = 200;
const ATTEMPTS: u32 = 8;
const NAMED_GROUPS: usize = 20;

type ByGroup = BTreeMap<String, Vec<GroupOffset>>;

#[derive(Default)]
pub(super) struct Groups {
    consumers: ByGroup,
    shares: ByGroup,
}

/// The committed offsets in one partition of `__consumer_offsets`.
#[derive(Default)]
struct Commits {
    /// The latest record of each key. A tombstone stays, because it outranks earlier transactions.
    latest: BTreeMap<Bytes, Record>,
    open: BTreeMap<i64, Vec<Record>>,
}

impl Commits {
    fn replay(&mut self, header: BatchHeader, batch: &Bytes) -> Result<()> {
        let mut records = Vec::new();
        if header.is_control() {
            let pending = self.open.remove(&header.producer_id).unwrap_or_default();
            let restored = BatchHeader::parse(batch).map_err(unavailable)?;
            if Marker::parse(&restored, batch).map_err(unavailable)?.commit {
                records = pending;
            }
        } else {
            for record in RecordIter::new(header, batch).map_err(unavailable)? {
                let record = record.map_err(unavailable)?;
                // Copied, so that one record does not keep its whole block in memory.
                let copy = |field: Option<Bytes>| field.map(|bytes| Bytes::copy_from_slice(&bytes));
                if record
                    .key
                    .as_ref()
                    .is_some_and(|key| matches!(parse_key(key), Ok(Key::Offset { .. })))
                {
                    records.push(Record {
                        key: copy(record.key),
                        value: copy(record.value),
                        ..record
                    });
                }
            }
            if header.is_transactional() {
                self.open.entry(header.producer_id).or_default().append(&mut records);
            }
        }
        for record in records {
            let key = record.key.clone().unwrap_or_default();
            if self.latest.get(&key).is_none_or(|latest| latest.offset < record.offset) {
                self.latest.insert(key, record);
            }
        }
        Ok(())
    }
}

/// Calls `finish` with the state that `replay` builds from each partition of an internal topic.
async fn replay_topic<S: Default>(
    service: &Service,
    (source, name): (&Source, &str),
    replay: impl Fn(&mut S, BatchHeader, &Bytes) -> Result<()>,
    mut finish: impl FnMut(S),
) -> Result<Vec<String>> {
    let Some(saved) = source.backup.topics.iter().find(|topic| topic.name == name) else {
        return Ok(Vec::new());
    };
    let mut warnings = Vec::new();
    for (index, plan) in (0..).zip(plan::partitions(service, source, saved, None).await?) {
        let (mut state, mut cut) = (S::default(), plan.cut);
        // A later commit can be ahead of the output that its consumer wrote to another topic.
        if name == CONSUMER_OFFSETS && !saved.coverage.ends.is_empty() {
            cut.end = cut.end.min(cut.covered_end.max(plan.head.map_or(0, |head| head.base.end)));
            if cut.end > cut.covered_end {
                warnings.push(format!(
                    "partition {index} has offsets from after the checkpoint, so its groups may \
                     skip records whose output is not restored"
                ));
            }
        }
        warnings.extend(plan.warnings);
        let archive = source.archive(service, saved.id, index);
        if let Some(mut reader) = Reader::open(archive, cut, 0, source.point.is_some()).await? {
            while let Some(step) = reader.next().await? {
                match step {
                    Step::Batches(batches) => {
                        batches.iter().try_for_each(|(h, batch)| replay(&mut state, *h, batch))?;
                    }
                    Step::Damaged(_, error) if source.skips_damage => {
                        warnings.push(format!("groups may have older or no offsets: {error}"));
                    }
                    Step::Damaged(_, error) => return Err(refusal(error)),
                }
            }
        }
        finish(state);
    }
    Ok(warnings.into_iter().map(|warning| format!("topic '{name}': {warning}")).collect())
}

pub(super) async fn read(
    service: &Service,
    source: &Source,
    plans: &[TopicPlan],
    report: &mut RestoreReport,
) -> Result<Groups> {
    let by_name: BTreeMap<&str, &TopicPlan> =
        plans.iter().map(|plan| (&*plan.report.name, plan)).collect_map();
    let by_id: BTreeMap<Uuid, &TopicPlan> =
        plans.iter().map(|plan| (plan.restored.source.topic, plan)).collect_map();
    let (mut groups, mut lowered) = (Groups::default(), BTreeSet::new());
    let mut add =
        |all: &mut ByGroup, group: String, plan: &TopicPlan, (partition, offset, metadata)| {
            let Some(cut) = plan.restored.cuts.get(partition as usize) else { return };
            if offset > cut.end {
                lowered.insert(group.clone());
            }
            let (topic, topic_id) = (plan.report.name.clone(), plan.restored.topic.topic_id);
            let offset = cut.end.min(offset);
            all.entry(group).or_default().push(GroupOffset {
                topic,
                topic_id,
                partition,
                offset,
                metadata,
            });
        };
    let add_commits = |commits: Commits| {
        for (key, record) in commits.latest {
            let Ok(Key::Offset { group, topic, partition }) = parse_key(&key) else { continue };
            let Some(Ok(value)) = record.value.as_deref().map(OffsetValue::parse) else { continue };
            let is_same = |plan: &&&TopicPlan| {
                value.topic_id.is_nil() || value.topic_id == plan.restored.source.topic
            };
            if let Some(plan) = by_name.get(&*topic).filter(is_same) {
                add(&mut groups.consumers, group, plan, (partition, value.offset, value.metadata));
            }
        }
    };
    report.warnings.extend(
        replay_topic(service, (source, CONSUMER_OFFSETS), Commits::replay, add_commits).await?,
    );
    let load = |states: &mut ShareStates, header, batch: &Bytes| {
        for record in RecordIter::new(header, batch).map_err(unavailable)?.flatten() {
            states.load(&record.key.unwrap_or_default(), record.value.as_ref());
        }
        Ok(())
    };
    let add_states = |states: ShareStates| {
        let mut keys = Vec::from_iter(states.keys());
        keys.sort_by_key(|key| (key.topic, key.partition));
        for key in keys {
            let start = states.get(key).map(|state| state.start_offset).filter(|&start| start >= 0);
            if let Some((plan, start)) = by_id.get(&key.topic).zip(start) {
                add(
                    &mut groups.shares,
                    key.group.clone(),
                    plan,
                    (key.partition, start, String::new()),
                );
            }
        }
    };
    report
        .warnings
        .extend(replay_topic(service, (source, SHARE_GROUP_STATE), load, add_states).await?);
    report.groups = groups.consumers.len() + groups.shares.len();
    report.warnings.extend((!lowered.is_empty()).then(|| describe_lowered(&lowered)));
    Ok(groups)
}

fn describe_lowered(groups: &BTreeSet<String>) -> String {
    let names: Vec<&str> = groups.iter().take(NAMED_GROUPS).map(String::as_str).collect();
    let others = match groups.len() - names.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    format!(
        "these groups had read records that are not in the bucket, and continue from the \
         restored end: {}{others}",
        names.join(", ")
    )
}

/// Retries while a coordinator is being created or elected.
async fn patiently<F: Future<Output = Result<()>>>(attempt: impl Fn() -> F) -> Result<()> {
    let mut failures = 0;
    loop {
        match attempt().await {
            Err(BackupError::Unavailable(_)) if failures < ATTEMPTS => failures += 1,
            result => return result,
        }
        tokio::time::sleep(backoff(failures - 1)).await;
    }
}

fn check(group: &str, code: i16) -> Result<()> {
    let code = ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError);
    let message = format!("cannot restore the offsets of group '{group}': {}", code.name());
    match code {
        ErrorCode::None => Ok(()),
        _ if code.retriable() => Err(BackupError::Unavailable(message)),
        _ => Err(BackupError::Conflict(message)),
    }
}

async fn coordinator(service: &Service, group: &str) -> Result<headrace_cluster::NodeId> {
    let found = service.coordinators.groups.find(group).await;
    found
        .map_err(|code| unavailable(format!("group '{group}' has no coordinator: {}", code.name())))
}

/// Commits the offsets in the topics that are about to be created.
pub(super) async fn commit(
    service: &Arc<Service>,
    groups: &Groups,
    topics: &[TopicPlan],
) -> Result<()> {
    let ids: BTreeSet<Uuid> = topics.iter().map(|plan| plan.restored.topic.topic_id).collect_set();
    let mut commits = Vec::new();
    for (group, offsets) in &groups.consumers {
        let offsets: Vec<_> =
            offsets.iter().filter(|offset| ids.contains(&offset.topic_id)).cloned().collect();
        for offsets in offsets.chunks(OFFSETS_PER_COMMIT) {
            let (service, group) = (service.clone(), group.clone());
            let request =
                Request::ImportOffsets { group: group.clone(), offsets: offsets.to_vec() };
            commits.push(async move {
                patiently(|| async {
                    service.ask(coordinator(&service, &group).await?, &request).await
                })
                .await
            });
        }
    }
    try_all(CONCURRENT_GROUPS, commits).await.map(drop)
}

/// Runs on the group's coordinator.
pub(crate) async fn import_offsets(
    service: &Service,
    group: String,
    offsets: Vec<GroupOffset>,
) -> Result<()> {
    let topic = |offset: GroupOffset| OffsetCommitRequestTopic {
        name: offset.topic.into(),
        topic_id: offset.topic_id,
        partitions: vec![OffsetCommitRequestPartition {
            partition_index: offset.partition,
            committed_offset: offset.offset,
            committed_leader_epoch: -1,
            committed_metadata: Some(offset.metadata.into()),
        }],
    };
    let topics = offsets.into_iter().map(topic).collect();
    let request =
        OffsetCommitRequest { group_id: group.as_str().into(), topics, ..Default::default() };
    let response = service.coordinators.groups.import_offsets(request).await;
    if response.topics.is_empty() {
        return check(&group, ErrorCode::NotCoordinator.code());
    }
    response
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .try_for_each(|p| check(&group, p.error_code))
}

/// Share groups can be given offsets only in topics that exist, and only while they have no
/// members.
pub(super) async fn initialize_share_groups(
    service: &Service,
    groups: &Groups,
    topics: &BTreeSet<&str>,
    report: &mut RestoreReport,
) -> Result<()> {
    for (group, offsets) in &groups.shares {
        let topic = |offsets: &[GroupOffset]| AlterShareGroupOffsetsRequestTopic {
            topic_name: offsets[0].topic.as_str().into(),
            partitions: (offsets.iter())
                .map(|o| AlterShareGroupOffsetsRequestPartition {
                    partition_index: o.partition,
                    start_offset: o.offset,
                })
                .collect(),
        };
        let mut offsets = offsets.clone();
        offsets.retain(|offset| topics.contains(offset.topic.as_str()));
        if offsets.is_empty() {
            continue;
        }
        offsets.sort_by_key(|offset| offset.topic_id);
        let topics = offsets.chunk_by(|a, b| a.topic_id == b.topic_id).map(topic).collect();
        let request = AlterShareGroupOffsetsRequest { group_id: group.as_str().into(), topics };
        let attempt = || async {
            let response =
                service.deps.peers.send(coordinator(service, group).await?, 0, &request).await;
            let response = response.map_err(unavailable)?;
            let codes =
                response.responses.iter().flat_map(|topic| &topic.partitions).map(|p| p.error_code);
            [response.error_code].into_iter().chain(codes).try_for_each(|code| check(group, code))
        };
        match patiently(attempt).await {
            Err(BackupError::Conflict(reason)) => report.warnings.push(reason),
            result => result?,
        }
    }
    Ok(())
}
