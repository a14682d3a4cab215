//! The progress of linked partitions, as reported to operators and Prometheus.

use std::sync::atomic::{AtomicU64, Ordering};

use headrace_cluster::controller::links::MirrorState;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use schemars::JsonSchema;
use serde::Serialize;

use crate::direct_writers::SourceWriter;
use crate::lock;
use crate::messages::Backlog;
use crate::registry::Registry;

/// The progress of a partition that this node leads.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct LinkPartitionStatus {
    pub link: String,
    pub topic: String,
    pub partition: i32,
    /// The local high watermark.
    pub end: i64,
    /// The source's high watermark, as last seen.
    pub source_end: Option<i64>,
    /// The offsets that remain to be copied, in the current direction.
    pub lag: i64,
    /// If not, `lag` is only a lower bound.
    pub lag_known: bool,
    /// When the source last responded, in Unix milliseconds.
    pub contact_ms: Option<i64>,
    /// Compaction gaps are being checked for missed tombstones.
    pub verifying: bool,
    pub has_transactions: bool,
    /// The time since the copy was last known to be complete.
    pub lag_ms: u64,
    pub error: Option<String>,
    /// Offsets that the source deleted before they were mirrored.
    pub skipped: i64,
    /// How long the last change of owner held writes.
    pub pause_ms: Option<u64>,
    /// The producers that wrote directly to the source in the last minute.
    pub writers: Vec<SourceWriter>,
    /// How long this leader has been looking for such producers.
    pub observed_ms: u64,
}

pub(crate) fn collect(registry: &Registry) -> Vec<LinkPartitionStatus> {
    let image = registry.deps.node.image();
    let statuses = registry.partitions().into_iter().filter_map(|partition| {
        let mirror = image.topic(&partition.remote.topic)?.mirror.as_ref()?;
        let is_paused = image.links().get(&mirror.link)?.paused;
        let (end, state) = (partition.handle.offsets().high_watermark, partition.state());
        let known = state.checkpoint;
        let ahead = known.source_end.map_or(0, |source_end| source_end - end);
        let (lag, is_copying) = match mirror.state {
            MirrorState::Mirroring | MirrorState::Switching => (ahead.max(0), true),
            MirrorState::Reversed | MirrorState::Returning => ((-ahead).max(0), true),
            _ => (0, false),
        };
        let error = mirror.error.clone().or_else(|| state.error.clone().filter(|_| !is_paused));
        let is_unfinished = image.topic(&partition.remote.topic)?.awaits_failback();
        let error =
            error.or_else(|| is_unfinished.then(|| "its failback is unfinished".to_owned()));
        let is_unknown = is_paused || !state.is_in_contact(mirror);
        let is_behind = lag > 0 || (is_copying && is_unknown);
        let stored_ms = known.complete_ms.filter(|_| !state.has_caught_up);
        let stored_ms = stored_ms.map_or(0, |ms| partition.now_ms().saturating_sub(ms).max(0));
        let behind_ms = (stored_ms as u64).max(state.caught_up.elapsed().as_millis() as u64);
        let verifying = is_copying && *partition.unverified.borrow() > 0;
        Some(LinkPartitionStatus {
            link: mirror.link.clone(),
            topic: partition.remote.topic.to_string(),
            partition: partition.remote.index,
            end,
            source_end: known.source_end,
            lag_known: !(is_copying && is_unknown),
            contact_ms: known.contact_ms,
            verifying,
            has_transactions: state.has_transactions,
            lag,
            lag_ms: if is_behind { behind_ms } else { 0 },
            error,
            skipped: state.skipped,
            pause_ms: state.last_pause.map(|pause| pause.as_millis() as u64),
            writers: state.direct_writers.recent(),
            observed_ms: state.observed.map_or(0, |(since, _)| since.elapsed().as_millis() as u64),
        })
    });
    statuses.collect()
}

/// Returns the backlogs of a link's mirrored partitions that this node leads.
pub(crate) fn backlogs(registry: &Registry, link: &str) -> Vec<Backlog> {
    let image = registry.deps.node.image();
    let backlogs = registry.partitions().into_iter().filter_map(|partition| {
        let mirror = image.topic(&partition.remote.topic)?.mirror.as_ref()?;
        let (end, state) = (partition.handle.offsets().high_watermark, partition.state());
        let source_end = state.checkpoint.source_end.filter(|_| state.is_in_contact(mirror));
        let lag = source_end.map(|source_end| (source_end - end).max(0).unsigned_abs());
        (mirror.link == link && mirror.state == MirrorState::Mirroring).then(|| Backlog {
            partition: partition.remote.to_string(),
            has_caught_up: state.has_caught_up,
            records: if state.has_caught_up { Some(0) } else { lag },
            error: mirror.error.clone().or_else(|| state.error.clone()),
        })
    });
    backlogs.collect()
}

type Labels = Vec<(&'static str, String)>;

/// Returns Prometheus text without the final `# EOF`; empty without links.
pub(crate) fn metrics_text(registry: &Registry) -> String {
    let (mut out, clients) = (String::new(), registry.clients());
    if clients.is_empty() {
        return out;
    }
    let [lag, failing, unsynced] = [(); 3].map(|()| Family::<Labels, Gauge>::default());
    let seconds = Family::<Labels, Gauge<f64, AtomicU64>>::default();
    for status in collect(registry) {
        let labels = vec![("link", status.link), ("topic", status.topic)];
        lag.get_or_create(&labels).inc_by(status.lag);
        failing.get_or_create(&labels).inc_by(status.error.is_some().into());
        let longest = seconds.get_or_create(&labels);
        longest.set(longest.get().max(status.lag_ms as f64 / 1e3));
    }
    let [mirrored, forwarded] = [(); 2].map(|()| Family::<Labels, Counter>::default());
    let image = registry.deps.node.image();
    for client in clients {
        let labels = vec![("link", client.name.clone())];
        let is_active = image.links().get(&client.name).is_some_and(|link| !link.paused);
        let errors: usize =
            lock(&client.group_report).errors.values().map(|g| g.len().max(1)).sum();
        unsynced.get_or_create(&labels).set(if is_active { errors as i64 } else { 0 });
        mirrored.get_or_create(&labels).inc_by(client.mirrored_bytes.load(Ordering::Relaxed));
        forwarded.get_or_create(&labels).inc_by(client.forwarded_bytes.load(Ordering::Relaxed));
    }
    let mut metrics = prometheus_client::registry::Registry::with_prefix("headrace_link");
    metrics.register("lag_records", "Offsets not yet copied, in partitions led by this node", lag);
    metrics.register("lag_seconds", "Longest time since a partition was caught up", seconds);
    metrics.register("failing_partitions", "Partitions that the link cannot copy", failing);
    metrics.register("failing_groups", "Groups whose offsets the link cannot copy", unsynced);
    metrics.register("mirrored_bytes", "Bytes copied from the source", mirrored);
    metrics.register("forwarded_bytes", "Bytes of writes forwarded to the source", forwarded);
    // Writing to a String cannot fail.
    let _ = encode(&mut out, &metrics);
    out.truncate(out.trim_end_matches("# EOF\n").len());
    out
}
