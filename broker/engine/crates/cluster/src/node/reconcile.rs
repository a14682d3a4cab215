//! Opens, configures and removes local replicas to match the metadata.
//!
//! Reconciliation is level-triggered. Each pass compares the desired and actual state, so the next
//! pass retries any missed or failed step.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headrace_env::TaskSet;
use headrace_log::{LogConfig, LogMeta};
use headrace_raft::{recovery_number, ConfState};
use headrace_recovery::Peers;
use uuid::Uuid;

use super::controller_machine::ControllerMachine;
use super::inner::Inner;
use super::replicas::HostedReplica;
use super::{throttle, topic_metrics};
use crate::controller::health;
use crate::error::PartitionError;
use crate::identity::InitialMember;
use crate::image::{
    Image, NodeId, Partition, ReplicaGroupId, TimestampType, Topic, CONTROLLER_GROUP,
};
use crate::partition::in_sync::peer_of;
use crate::partition::shared::PartitionShared;
use crate::partition::PartitionConfig;
use crate::shard::{Input, NewReplica, PartitionHandle, Removal, ReplicaSettings, Tiering};

/// Interval between passes when the metadata has not changed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Once converged, unchanged metadata is rechecked only at this interval.
const RESYNC_INTERVAL: Duration = Duration::from_secs(10);
/// How long replicas wait for the replay of the local metadata, which corruption can stall.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of replicas opened concurrently.
const MAX_CONCURRENT_OPENS: usize = 256;
/// The feature level from which the shards share one journal.
const SHARED_JOURNAL_LEVEL: i32 = 5;
const RANGES_LEVEL: i32 = 5;
/// Small, because the controller state is small.
const CONTROLLER_SEGMENT_BYTES: u64 = 16 << 20;

struct DesiredReplica {
    name: Arc<str>,
    topic_id: Uuid,
    partition: i32,
    initial_members: Vec<NodeId>,
    joining: bool,
    peers: Peers,
    settings: Arc<ReplicaSettings>,
}

fn settings(image: &Image, topic: &Topic, partition: &Partition) -> ReplicaSettings {
    let replicas = &partition.target();
    let config = &topic.config;
    let is_open = !topic.is_cleanup_suspended();
    let (retention_ms, retention_bytes) = match config.cleanup_policy.delete && is_open {
        true => (config.retention_ms, config.retention_bytes),
        false => (-1, -1),
    };
    let compaction = (config.cleanup_policy.compact && is_open).then_some(config.compaction);
    let moving = partition.replicas.iter().filter(|_| partition.is_reassigning());
    ReplicaSettings {
        preferred: replicas.first().copied(),
        log: LogConfig {
            segment_bytes: config.segment_bytes,
            segment_ms: match compaction {
                // A record in the open segment cannot be compacted.
                Some(rules) => config.segment_ms.min(rules.max_lag_ms),
                None => config.segment_ms,
            },
            retention_ms,
            retention_bytes,
            index_interval_bytes: config.index_interval_bytes,
            compaction,
            may_bypass_journal: image.feature_level() >= 3,
            removes_history: image.feature_level() >= RANGES_LEVEL,
        },
        config: PartitionConfig {
            log_append_time: config.timestamp_type == TimestampType::LogAppendTime,
            // Capped at the replica count, as in Apache Kafka.
            min_insync_replicas: usize::try_from(config.min_insync_replicas)
                .unwrap_or(1)
                .min(replicas.len()),
            producer_expiration_ms: image.local_config().producer_id_expiration_ms,
            write_caching: config.write_caching && !topic.internal,
            internal: topic.internal,
            follower_reads: image.local_config().rack_aware_reads,
        },
        goal: Some(partition.goal()),
        initial_term: topic.initial_term.unwrap_or(0),
        racks: moving.filter_map(|&id| Some((id, image.node(id)?.rack.clone()?))).collect(),
        recoveries: partition.recoveries.clone(),
        tiering: Tiering {
            local_limits: (topic.is_tiered() && image.storage().url.is_some())
                .then_some((config.local_retention_ms, config.local_retention_bytes)),
            deletes_remote: config.deletes_remote_records,
        },
    }
}

/// Returns the replicas assigned to this node.
fn desired_replicas(image: &Image, local_id: NodeId) -> BTreeMap<ReplicaGroupId, DesiredReplica> {
    let mut replicas = BTreeMap::new();
    for topic in image.topics() {
        for (partition, p) in topic.partitions.iter().enumerate() {
            if p.replicas.contains(&local_id) {
                let partition = i32::try_from(partition).unwrap_or(i32::MAX);
                let desired = DesiredReplica {
                    name: health::name(topic, partition).into(),
                    topic_id: topic.id,
                    partition,
                    initial_members: p.initial_voters().to_vec(),
                    joining: p.adding.contains(&local_id),
                    peers: if p.replicas == [local_id] { Peers::None } else { Peers::Some },
                    settings: settings(image, topic, p).into(),
                };
                replicas.insert(p.group, desired);
            }
        }
    }
    replicas
}

/// Returns the controller group's initial Raft configuration.
pub(super) fn initial_conf_state(members: &[InitialMember]) -> ConfState {
    voters(members.iter().map(|member| member.node_id))
}

/// Returns a Raft configuration in which all `nodes` vote.
pub(super) fn voters(nodes: impl Iterator<Item = NodeId>) -> ConfState {
    let mut voters: Vec<u64> = nodes.map(peer_of).collect();
    voters.sort_unstable();
    ConfState { voters, learners: Vec::new() }
}

/// Reopens a closed local replica.
pub(super) async fn reopen(inner: &Arc<Inner>, group: ReplicaGroupId) -> Result<(), String> {
    if group == CONTROLLER_GROUP {
        return open_controller(inner).await;
    }
    let local_id = inner.node_id().ok_or("the node has no id")?;
    let desired = desired_replicas(&inner.view.image(), local_id).remove(&group);
    let desired = desired.ok_or("this node has no replica of the partition")?;
    open(inner, prepare(local_id, group, &desired)).await
}

/// Opens the local controller replica.
pub(crate) async fn open_controller(inner: &Arc<Inner>) -> Result<(), String> {
    let members = inner.data_dir.initial_members();
    let settings = ReplicaSettings {
        preferred: None,
        log: LogConfig {
            segment_bytes: CONTROLLER_SEGMENT_BYTES,
            retention_ms: -1,
            retention_bytes: -1,
            may_bypass_journal: false,
            ..LogConfig::default()
        },
        config: PartitionConfig {
            log_append_time: false,
            min_insync_replicas: 1,
            producer_expiration_ms: i64::MAX,
            write_caching: false,
            internal: true,
            follower_reads: false,
        },
        goal: None,
        initial_term: 0,
        racks: BTreeMap::new(),
        recoveries: Vec::new(),
        tiering: Tiering::default(),
    };
    let local_id = inner.node_id().ok_or("the node has no id")?;
    let replica = NewReplica {
        group: CONTROLLER_GROUP,
        name: health::CONTROLLER_NAME.into(),
        topic_id: Uuid::nil(),
        partition: 0,
        members: initial_conf_state(&members),
        settings: Arc::new(settings),
        machine: Some(Box::new(ControllerMachine::new(local_id, inner.view.clone()))),
        campaign: members.first().is_some_and(|f| f.node_id == local_id),
        joining: false,
        // With more seeds, a lost log entry may have made another node a voter.
        peers: match (members.len(), inner.config.seeds.len()) {
            (1, 1) => Peers::None,
            _ => Peers::Some,
        },
    };
    open(inner, replica).await
}

/// The inputs of the last pass that found nothing to do.
struct Converged {
    image: Arc<Image>,
    registered: bool,
    checked_at: Instant,
}

impl Converged {
    /// Returns whether another pass can be skipped.
    fn is_current(&self, image: &Arc<Image>, registered: bool) -> bool {
        let same = Arc::ptr_eq(&self.image, image) && self.registered == registered;
        same && self.checked_at.elapsed() < RESYNC_INTERVAL
    }
}

/// Reconciles until the node stops.
pub(crate) async fn run(inner: Arc<Inner>) {
    let mut changes = inner.view.changes();
    // Only a replica that opens with write caching knows that it may have lost cached records.
    let stored = durable_version(&inner);
    let _ = tokio::time::timeout(REPLAY_TIMEOUT, changes.wait_for(|&at| at >= stored)).await;
    let mut converged: Option<Converged> = None;
    let mut caching = PendingCaching::new();
    loop {
        // Order matters: an image read after registration is up to date.
        let (registered, image) = (inner.lifecycle.is_registered(), inner.view.image());
        if !converged.as_ref().is_some_and(|last| last.is_current(&image, registered)) {
            let unchanged = reconcile(&inner, &image, registered, &mut caching).await;
            let checked_at = Instant::now();
            converged =
                unchanged.then(|| Converged { image: image.clone(), registered, checked_at });
        }
        if image.feature_level() >= SHARED_JOURNAL_LEVEL {
            inner.shards.journal.load().iter().for_each(|journal| journal.enable());
        }
        inner.broadcast_draining();
        let config = image.local_config();
        // If a queue is full, the next pass sends it again.
        inner.shards.broadcast(|| Input::Housekeeping {
            cleaner_backoff_ms: config.log_cleaner_backoff_ms,
            retention_check_ms: config.log_retention_check_interval_ms,
            leader_balancing: inner.config.leader_balancing && config.auto_leader_rebalance,
        });
        let (limit, shards) = (config.max_producer_states, inner.shards.all().len());
        inner.shards.broadcast(|| Input::ProducerLimit { limit, shards });
        if let Some(local_id) = inner.node_id() {
            inner.throttle.set(throttle::rates(&image, local_id, &inner.leaders));
        }
        // The channel cannot close while `inner` is alive.
        let _ = tokio::time::timeout(POLL_INTERVAL, changes.changed()).await;
        changes.mark_unchanged();
    }
}

/// Returns the metadata version with which this node would start after a power loss.
fn durable_version(inner: &Inner) -> u64 {
    let controller = inner.replicas.get(CONTROLLER_GROUP);
    controller.map_or(0, |handle| handle.shared().durable_commit.load(Ordering::Relaxed))
}

/// The metadata version that must be durable before an open replica starts to cache.
type PendingCaching = BTreeMap<ReplicaGroupId, u64>;

/// Keeps write caching off until the replica would also have it after a power loss.
fn postpone_caching(
    inner: &Inner,
    version: u64,
    desired: &mut BTreeMap<ReplicaGroupId, DesiredReplica>,
    earlier: &PendingCaching,
) -> PendingCaching {
    let (hosted, durable) = (inner.replicas.hosted(), durable_version(inner));
    let mut pending = PendingCaching::new();
    for (group, replica) in desired.iter_mut().filter(|(_, r)| r.settings.config.write_caching) {
        let is_off = hosted.get(group).is_some_and(|open| !open.settings.config.write_caching);
        let needed = earlier.get(group).copied().unwrap_or(version);
        if is_off && durable < needed {
            Arc::make_mut(&mut replica.settings).config.write_caching = false;
            pending.insert(*group, needed);
        }
    }
    pending
}

/// Runs one pass. Returns whether there was nothing to do.
async fn reconcile(
    inner: &Arc<Inner>,
    image: &Image,
    registered: bool,
    caching: &mut PendingCaching,
) -> bool {
    let Some(local_id) = inner.node_id() else { return false };
    let mut desired = desired_replicas(image, local_id);
    *caching = postpone_caching(inner, image.version(), &mut desired, caching);
    let (missing, changed, mut obsolete) = compare(inner, image, local_id, &desired, registered);
    let is_overruled = registered && is_overruled(inner);
    // Without a lost controller entry, later partitions can have other IDs and replicas. So nothing
    // is deleted until an operator has acknowledged the loss.
    if !is_overruled && inner.losses.any_has_lost_metadata(|node| image.node(node).is_some()) {
        obsolete.clear();
    }
    let converged = missing.is_empty() && changed.is_empty() && obsolete.is_empty();
    for group in changed {
        configure(inner, group, &desired[&group]);
    }
    for chunk in missing.chunks(MAX_CONCURRENT_OPENS) {
        let mut opening = TaskSet::new();
        for &group in chunk {
            let (inner, replica) = (inner.clone(), prepare(local_id, group, &desired[&group]));
            let peers = if registered { replica.peers } else { Peers::Unknown };
            let replica = NewReplica { peers, ..replica };
            opening.spawn(async move { open(&inner, replica).await });
        }
        for outcome in opening.join_all().await {
            if let Err(reason) = outcome {
                tracing::debug!(why = reason, "cannot open a replica");
            }
        }
    }
    for (group, moved) in obsolete {
        remove(inner, image, group, Removal { moved, is_overruled }).await;
    }
    converged && caching.is_empty()
}

/// Whether a forced recovery of the controller has undone metadata that this node had.
fn is_overruled(inner: &Inner) -> bool {
    let controller = inner.replicas.get(CONTROLLER_GROUP);
    let term = controller.map_or(0, |handle| handle.shared().reader.last_term());
    recovery_number(term) > 0 && inner.losses.has_had_other_metadata()
}

/// Groups to open, to configure and to remove. The flag means reassigned rather than deleted.
type Differences = (Vec<ReplicaGroupId>, Vec<ReplicaGroupId>, Vec<(ReplicaGroupId, bool)>);

fn compare(
    inner: &Inner,
    image: &Image,
    local_id: NodeId,
    desired: &BTreeMap<ReplicaGroupId, DesiredReplica>,
    registered: bool,
) -> Differences {
    let hosted = inner.replicas.hosted();
    let missing = desired.keys().copied().filter(|group| !hosted.contains_key(group)).collect();
    let changed = |(group, hosted): (&ReplicaGroupId, &HostedReplica)| {
        desired.get(group).filter(|w| w.settings != hosted.settings).map(|_| *group)
    };
    let changed = hosted.iter().filter_map(changed).collect();
    // Group IDs increase and are never reused. An unknown ID below `next_group` was deleted; a
    // higher one has not reached this node's metadata yet.
    let deleted = |group: ReplicaGroupId| {
        group != CONTROLLER_GROUP && group < image.next_group() && image.group(group).is_none()
    };
    // Before registration the metadata may be stale, and the replica may have been reassigned back
    // to this node.
    let moved = |group: ReplicaGroupId| {
        let elsewhere = |p: &Partition| !p.replicas.contains(&local_id);
        registered && image.group(group).is_some_and(|(_, _, p)| elsewhere(p))
    };
    let stored = inner.replicas.stored();
    let local = hosted.keys().chain(stored.iter()).copied();
    let mut obsolete: Vec<(ReplicaGroupId, bool)> = local
        .map(|group| (group, moved(group)))
        .filter(|&(group, moved)| moved || deleted(group))
        .collect();
    obsolete.sort_unstable();
    obsolete.dedup();
    (missing, changed, obsolete)
}

fn prepare(local_id: NodeId, group: ReplicaGroupId, desired: &DesiredReplica) -> NewReplica {
    NewReplica {
        group,
        name: desired.name.clone(),
        topic_id: desired.topic_id,
        partition: desired.partition,
        members: voters(desired.initial_members.iter().copied()),
        settings: desired.settings.clone(),
        machine: None,
        campaign: desired.settings.preferred == Some(local_id),
        joining: desired.joining,
        peers: desired.peers,
    }
}

async fn open(inner: &Arc<Inner>, replica: NewReplica) -> Result<(), String> {
    let (group, settings, replica) = (replica.group, replica.settings.clone(), Box::new(replica));
    inner.env.threads.simulate_latency().await;
    let to_text = |error: PartitionError| error.to_string();
    let (shard, node) = (inner.shards.owner(group).map_err(to_text)?, Arc::downgrade(inner));
    // The shard thread registers the handle. This task could run after the replica has been
    // announced as leader, and requests would fail until then.
    let remote = (
        inner.remote.clone(),
        LogMeta { topic_id: replica.topic_id, partition: replica.partition },
    );
    let register = move |shared: Arc<PartitionShared>| {
        shared.remote.get_or_init(|| remote);
        let handle = PartitionHandle::new(shared, shard);
        node.upgrade().inspect(|inner| inner.replicas.insert(HostedReplica { handle, settings }));
    };
    let opened = inner.shards.call(group, |reply| Input::Open {
        replica,
        on_open: Box::new(move |opened| drop(reply.send(opened.map(register)))),
    });
    opened.await.map_err(to_text)?.map_err(to_text)
}

fn configure(inner: &Inner, group: ReplicaGroupId, desired: &DesiredReplica) {
    let input = Input::Configure { group, settings: desired.settings.clone() };
    if inner.shards.send(group, input).is_ok() {
        inner.replicas.set_settings(group, desired.settings.clone());
    }
}

async fn remove(inner: &Inner, image: &Image, group: ReplicaGroupId, removal: Removal) {
    let recoveries = image.group(group).map_or(Vec::new(), |(.., p)| p.recoveries.clone());
    match inner
        .shards
        .call(group, |reply| Input::Remove { group, removal, recoveries, reply })
        .await
    {
        Ok(Ok(())) => {
            topic_metrics::collect(inner, inner.replicas.remove(group).as_slice());
            inner.leaders.remove(group);
        }
        Ok(Err(error)) => {
            tracing::warn!(partition = %inner.name_of(group), %error, "cannot remove a partition");
        }
        // The queue is full or the shard has stopped.
        Err(_) => {}
    }
}
