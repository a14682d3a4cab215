//! Node-level replication metrics. There are no per-partition series.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use headrace_env::Space;
use headrace_recovery::{Action, COUNTED_ACTIONS, OTHER_LABELS};
use headrace_rpc::Counters;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{exponential_buckets, Histogram};
use prometheus_client::registry::{Registry, Unit};
use uuid::Uuid;

use crate::image::ReplicaGroupId;

/// Longer work on a shard thread is a stall.
const STALL: Duration = Duration::from_millis(10);

type Stalls = Family<[(&'static str, &'static str); 1], Histogram, fn() -> Histogram>;
type DamageActions = Family<[(&'static str, &'static str); 1], Counter>;

#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    pub(crate) rounds: Counter,
    pub(crate) round_seconds: Histogram,
    shard_stalls: Stalls,
    damage_actions: DamageActions,
    pub(crate) appended_batches: Counter,
    pub(crate) appended_bytes: Counter,
    /// Records appended as leader, by topic ID.
    pub(crate) topic_records: Mutex<HashMap<Uuid, u64>>,
    pub(crate) elections_won: Counter,
    pub(crate) leaderships_lost: Counter,
    pub(crate) cache_losses: Counter,
    pub(crate) journal_backlog_bytes: Gauge,
    pub(crate) group_quiescences: Counter,
    pub(crate) rpc: Counters,
    pub(crate) background_io_bytes: Counter,
    pub(crate) fenced_replicas: Counter,
    pub(crate) failed_journals: Gauge,
    pub(crate) disk_total_bytes: Gauge,
    pub(crate) disk_free_bytes: Gauge,
    pub(crate) disk_reserve_bytes: Gauge,
    pub(crate) replicas: Gauge,
    pub(crate) leaders: Gauge,
    pub(crate) under_replicated: Gauge,
    pub(crate) losses: Gauge,
    pub(crate) producer_states: Gauge,
    pub(crate) differing: Gauge,
    pub(crate) skewed_clocks: Gauge,
    pub(crate) leaderless: Gauge,
}

fn register_stalls(registry: &mut Registry) -> Stalls {
    let stalls = Stalls::new_with_constructor(|| Histogram::new(exponential_buckets(0.02, 4.0, 5)));
    let help = "Work that occupied a shard thread for more than 10 ms";
    registry.register_with_unit("shard_stall", help, Unit::Seconds, stalls.clone());
    stalls
}

fn register_rounds(registry: &mut Registry) -> Histogram {
    let seconds = Histogram::new(exponential_buckets(0.000_05, 2.0, 16));
    let help = "Time to write and fsync one journal round";
    registry.register_with_unit("journal_round", help, Unit::Seconds, seconds.clone());
    seconds
}

fn register_damage_actions(registry: &mut Registry) -> DamageActions {
    let actions = DamageActions::default();
    registry.register("damage_actions", "Responses to damaged or unreadable logs", actions.clone());
    // A series that begins at 1 shows no increase.
    for action in COUNTED_ACTIONS.into_iter().filter_map(Action::label).chain(OTHER_LABELS) {
        drop(actions.get_or_create(&[("action", action)]));
    }
    actions
}

fn counter(registry: &mut Registry, name: &str, help: &str) -> Counter {
    let counter = Counter::default();
    registry.register(name, help, counter.clone());
    counter
}

fn gauge(registry: &mut Registry, name: &str, help: &str) -> Gauge {
    let gauge = Gauge::default();
    registry.register(name, help, gauge.clone());
    gauge
}

fn register_rpc(r: &mut Registry) -> Counters {
    Counters {
        sent_bytes: counter(r, "rpc_sent_bytes", "Bytes sent to peers"),
        received_bytes: counter(r, "rpc_received_bytes", "Bytes received from peers"),
        dropped_frames: counter(
            r,
            "rpc_dropped_frames",
            "Frames dropped because a peer or shard was slow or unreachable",
        ),
        dropped_bytes: counter(r, "rpc_dropped_bytes", "Bytes in dropped frames"),
    }
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("headrace");
        let r = &mut registry;
        Metrics {
            shard_stalls: register_stalls(r),
            damage_actions: register_damage_actions(r),
            round_seconds: register_rounds(r),
            topic_records: Mutex::default(),
            rounds: counter(r, "journal_rounds", "Journal rounds written and fsynced"),
            appended_batches: counter(r, "appended_batches", "Batches appended as leader"),
            appended_bytes: counter(r, "appended_bytes", "Bytes appended as leader"),
            elections_won: counter(r, "elections_won", "Leader elections won"),
            leaderships_lost: counter(r, "leaderships_lost", "Times a local leader stepped down"),
            cache_losses: counter(r, "cache_losses", "Times cached records may have been lost"),
            journal_backlog_bytes: gauge(
                r,
                "journal_backlog_bytes",
                "Bytes waiting for a journal fsync",
            ),
            group_quiescences: counter(r, "group_sleeps", "Times a local replica quiesced"),
            rpc: register_rpc(r),
            background_io_bytes: counter(
                r,
                "background_io_bytes",
                "Disk I/O for catch-up, compaction, repair and scrubbing",
            ),
            fenced_replicas: counter(r, "fenced_replicas", "Replicas taken out of service"),
            failed_journals: gauge(r, "failed_journals", "Shards stopped by a disk error"),
            disk_total_bytes: gauge(r, "disk_total_bytes", "Capacity of the data volume"),
            disk_free_bytes: gauge(r, "disk_free_bytes", "Free space on the data volume"),
            disk_reserve_bytes: gauge(
                r,
                "disk_reserve_bytes",
                "Free space threshold below which produce requests are rejected",
            ),
            replicas: gauge(r, "replicas", "Replicas hosted on this node"),
            leaders: gauge(r, "leaders", "Leader replicas on this node"),
            under_replicated: gauge(
                r,
                "under_replicated_partitions",
                "Under-replicated partitions led by this node",
            ),
            producer_states: gauge(r, "producer_states", "Producers remembered by all replicas"),
            losses: gauge(
                r,
                "replicas_with_lost_offsets",
                "Replicas with unacknowledged data loss",
            ),
            differing: gauge(
                r,
                "partitions_with_differing_replicas",
                "Partitions in the cluster whose replicas differed at their last verification",
            ),
            skewed_clocks: gauge(
                r,
                "nodes_with_wrong_clock",
                "Nodes whose clock disagrees with the majority, as seen by this node",
            ),
            leaderless: gauge(
                r,
                "leaderless_partitions",
                "Partitions in the cluster without a live leader, as seen by this node",
            ),
            registry,
        }
    }
}

impl Metrics {
    pub(crate) fn record_disk_space(&self, space: Space, reserve: u64) {
        let bytes = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
        self.disk_total_bytes.set(bytes(space.total));
        self.disk_free_bytes.set(bytes(space.usable));
        self.disk_reserve_bytes.set(bytes(reserve));
    }

    pub(crate) fn record_shard_work(&self, activity: &'static str, elapsed: Duration) {
        if elapsed > STALL {
            self.shard_stalls
                .get_or_create(&[("activity", activity)])
                .observe(elapsed.as_secs_f64());
        }
    }

    pub(crate) fn record_damage_action(&self, group: ReplicaGroupId, action: &'static str) {
        tracing::debug!(
            name: "damage_decided",
            target: "decisions",
            { group, action },
            "handling damage"
        );
        self.damage_actions.get_or_create(&[("action", action)]).inc();
    }

    /// The Prometheus text format, without the closing `# EOF`.
    pub fn text(&self) -> String {
        let mut text = String::new();
        // Writing into a string does not fail.
        let _ = encode(&mut text, &self.registry);
        text.trim_end().trim_end_matches("# EOF").to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_work_above_ten_milliseconds_is_a_stall() {
        let metrics = Metrics::default();
        metrics.record_shard_work("timers", STALL);
        metrics.record_shard_work("log_write", 3 * STALL);
        let text = metrics.text();
        assert!(text.contains("headrace_shard_stall_seconds_count{activity=\"log_write\"} 1"));
        assert!(!text.contains("timers"), "{text}");
    }

    #[test]
    fn text_has_no_eof_marker() {
        let metrics = Metrics::default();
        metrics.rounds.inc();
        let text = metrics.text();
        assert!(text.contains("headrace_journal_rounds_total 1"), "{text}");
        assert!(!text.contains("# EOF"));
        assert!(text.ends_with('\n'));
    }
}
