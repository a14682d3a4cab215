//! Starts a node's shards and routes their output.

use std::path::PathBuf;
use std::sync::Arc;

use headrace_log::{SharedJournal, StoreConfig};
use headrace_rpc::frame::kind;

use super::inner::Inner;
use super::repair;
use crate::clocks::ClusterTime;
use crate::config::NodeConfig;
use crate::error::StartError;
use crate::image::{NodeId, CONTROLLER_GROUP};
use crate::rpc::heartbeat;
use crate::runtime::{start_shard, JournalWriters, ShardOutput, ShardQueues};
use crate::shard::{shard_queue, Frame, ShardConfig, ShardEvent};

/// More ticks per heartbeat make timeouts more precise.
const TICKS_PER_HEARTBEAT: u64 = 3;
/// The number of entries after which the controller log is snapshotted and truncated.
const MACHINE_LOG_ENTRIES: u64 = 1_000;
/// Idle time after which a replica group quiesces.
const IDLE_MS: i64 = 2_000;
/// A quiescent group wakes after this long as a safety net. With thousands of partitions, these
/// wakeups are most of an idle node's work.
const MAX_QUIESCENCE_MS: i64 = 300_000;

/// Starts the shards' threads, unless the node has no ID yet.
pub(super) fn start(inner: &Arc<Inner>) -> Result<(), StartError> {
    let Some(node) = inner.node_id() else { return Ok(()) };
    let NodeConfig { shards, journal_bytes, tail_cache_bytes, write_once_bytes, .. } = inner.config;
    let count = inner.data_dir.shard_count(shards)?;
    let write_buffer_bytes = inner.config.write_buffer_bytes / count as u64;
    let path = inner.config.data_dir.clone();
    let journal = SharedJournal::open(&inner.env, &path, count, journal_bytes)
        .map_err(|error| StartError::Storage { path, reason: error.to_string() })?;
    let journal = Arc::new(journal);
    inner.shards.journal.store(Some(journal.clone()));
    let queues = Vec::from_iter((0..count).map(|_| shard_queue()));
    let senders = queues.iter().map(|(sender, _)| sender.clone()).collect();
    let writers =
        JournalWriters::start(&inner.env, journal.clone(), inner.metrics.clone(), senders);
    let writers = Arc::new(writers?);
    let mut opening = Vec::new();
    for (index, (sender, receiver)) in queues.into_iter().enumerate() {
        let dir = inner.data_dir.create_shard_dir(index)?;
        let config = shard_config(inner, node, dir, journal.clone());
        let store =
            StoreConfig { journal_bytes, tail_cache_bytes, write_once_bytes, write_buffer_bytes };
        let (metrics, output) = (inner.metrics.clone(), Arc::new(Output(Arc::downgrade(inner))));
        let queues = ShardQueues { sender, receiver, shared_journal: writers.clone() };
        opening.push(start_shard(&inner.env, index, config, store, metrics, output, queues)?);
    }
    // The shards recover in parallel. All must have finished before a failure is reported.
    let opened: Vec<_> = opening.into_iter().map(|wait| wait()).collect();
    for (index, shard) in opened.into_iter().enumerate() {
        let (thread, report, groups) = shard?;
        tracing::info!(shard = index, groups = groups.len(), ?report, "shard opened");
        inner.replicas.stored().extend(groups);
        inner.shards.add(thread, count);
    }
    inner.data_dir.record_shard_count(count)?;
    Ok(())
}

fn shard_config(
    inner: &Inner,
    node: NodeId,
    dir: PathBuf,
    journal: Arc<SharedJournal>,
) -> ShardConfig {
    let config = &inner.config;
    let tick_ms = (config.heartbeat_ms / TICKS_PER_HEARTBEAT).max(1);
    let election_ticks = (config.election_timeout_ms / tick_ms) as usize;
    ShardConfig {
        node,
        dir,
        journal: Some(journal),
        seed: inner.data_dir.initial_members().first().map_or(0, |f| f.node_uuid.as_u64_pair().0),
        tick_ms,
        election_ticks,
        heartbeat_ticks: TICKS_PER_HEARTBEAT as usize,
        replica_lag_ms: config.replica_lag_ms,
        leader_balancing: config.leader_balancing,
        max_inflight_appends: config.max_inflight_appends,
        max_inflight_bytes: config.max_inflight_bytes,
        machine_log_entries: MACHINE_LOG_ENTRIES,
        idle_ms: IDLE_MS,
        max_quiescence_ms: MAX_QUIESCENCE_MS,
        states_interval_ms: config.states_interval_ms,
        throttle: inner.throttle.clone(),
        space: inner.space.clone(),
        holds: inner.holds.clone(),
        io: inner.io.clone(),
        windows: inner.links.windows.clone(),
    }
}

/// Routes shard output to the node. Weak, so that shard threads do not keep the node alive.
struct Output(std::sync::Weak<Inner>);

impl ShardOutput for Output {
    fn frame(&self, shard: usize, Frame { to, channel, parts, charge }: Frame) {
        if let Some(inner) = self.0.upgrade() {
            inner.links.send_raft(to, channel, shard, parts, charge);
        }
    }

    fn shard_heartbeat(&self, to: NodeId, shard: usize) {
        if let Some(inner) = self.0.upgrade() {
            let shards = inner.shards.all().len();
            inner.links.send(
                to,
                kind::SHARD_HEARTBEAT,
                heartbeat::encode(shard as u64, shards as u64),
            );
        }
    }

    fn clock_is_confirmed(&self, now_ms: i64) -> bool {
        self.0.upgrade().is_some_and(|inner| inner.clock_is_confirmed(now_ms))
    }

    fn cluster_time(&self) -> Option<ClusterTime> {
        Some(self.0.upgrade()?.cluster_time())
    }

    fn event(&self, event: ShardEvent) {
        let Some(inner) = self.0.upgrade() else { return };
        match event {
            ShardEvent::Leadership { group, info, serving, epoch } => {
                let Some(local_id) = inner.node_id() else { return };
                if inner.leaders.update_local(local_id, group, info, serving, epoch) {
                    inner.gossip_wakeup.notify_one();
                }
            }
            // The shard has logged it; the handle shows it.
            ShardEvent::Fenced { group, .. } => inner.leaders.remove(group),
            ShardEvent::RepairNeeded { group, gaps } => {
                headrace_env::spawn_on(&inner.rt, repair::fetch(inner.clone(), group, gaps));
            }
            ShardEvent::StateNeeded { group } => {
                headrace_env::spawn_on(&inner.rt, repair::fetch_state(inner.clone(), group));
            }
            ShardEvent::LogIncomplete { group } => {
                headrace_env::spawn_on(&inner.rt, repair::compare_logs(inner.clone(), group));
            }
            // A running node must not see its metadata go back to the start.
            ShardEvent::Discarded { group: CONTROLLER_GROUP } => inner.health.require_restart(
                "the cluster metadata was replaced, for example by a forced recovery; restart the \
                 node"
                    .into(),
            ),
            ShardEvent::Discarded { group } => {
                headrace_env::spawn_on(&inner.rt, repair::reopen(inner.clone(), group));
            }
            ShardEvent::Losses { group, ranges } => inner.losses.set_local(group, ranges),
            ShardEvent::CacheLoss { partition, offset, .. } => {
                tracing::error!(%partition, from_offset = offset, "cached records may be lost");
                inner.metrics.cache_losses.inc();
            }
            ShardEvent::StoreFailed { reason } => inner.health.require_restart(format!(
                "a journal failed ({reason}); check the disk, then restart the node"
            )),
        }
    }
}
