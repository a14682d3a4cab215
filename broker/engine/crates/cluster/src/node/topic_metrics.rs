//! Per-topic metrics, collected from the local replicas at scrape time.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::PoisonError;

use super::inner::Inner;
use crate::image::{Image, Partition};
use crate::shard::PartitionHandle;

/// Adds the replicas' new records to their topics' counters, which outlive the replicas.
pub(super) fn collect(inner: &Inner, handles: &[PartitionHandle]) {
    let mut counters = inner.metrics.topic_records.lock().unwrap_or_else(PoisonError::into_inner);
    let image = inner.view.image();
    for handle in handles {
        if let Some((topic, _, _)) = image.group(handle.group()) {
            *counters.entry(topic.id).or_default() += handle.take_appended_records();
        }
    }
}

/// Returns the records appended as leader since startup, by topic. Followers report zero, so that
/// Prometheus sees the first increase after an election.
pub(super) fn appended_records(inner: &Inner) -> BTreeMap<String, u64> {
    collect(inner, &inner.replicas.handles());
    let mut counters = inner.metrics.topic_records.lock().unwrap_or_else(PoisonError::into_inner);
    let (image, mut by_name) = (inner.view.image(), BTreeMap::new());
    counters.retain(|id, count| {
        let Some(topic) = image.topic_by_id(*id) else { return false };
        by_name.insert(topic.name.to_string(), *count);
        true
    });
    by_name
}

/// Returns the log size of the locally led partitions, by topic.
fn sizes<'i>(inner: &Inner, image: &'i Image) -> BTreeMap<&'i str, u64> {
    let mut topics: BTreeMap<&str, u64> = BTreeMap::new();
    let handles = inner.replicas.handles();
    for handle in handles.iter().filter(|handle| handle.offsets().is_leader) {
        let Some((topic, _, _)) = image.group(handle.group()) else { continue };
        *topics.entry(&topic.name).or_default() += handle.size_bytes();
    }
    topics
}

/// Returns OpenMetrics text without the closing `# EOF`.
pub(super) fn text(inner: &Inner) -> String {
    let image = inner.view.image();
    let mut text = String::new();
    let _ = text.write_str(
        "# HELP headrace_topic_records Records appended by this node as leader\n\
         # TYPE headrace_topic_records counter\n",
    );
    for (topic, records) in appended_records(inner) {
        let _ = writeln!(text, "headrace_topic_records_total{{topic=\"{topic}\"}} {records}");
    }
    let _ = text.write_str(
        "# HELP headrace_topic_size_bytes Log size of partitions led by this node\n\
         # TYPE headrace_topic_size_bytes gauge\n\
         # UNIT headrace_topic_size_bytes bytes\n",
    );
    for (topic, bytes) in sizes(inner, &image) {
        let _ = writeln!(text, "headrace_topic_size_bytes{{topic=\"{topic}\"}} {bytes}");
    }
    let moving = image.partitions().filter(|p| Partition::is_reassigning(p));
    let _ = writeln!(
        text,
        "# HELP headrace_moving_partitions Partitions being reassigned in the cluster\n\
         # TYPE headrace_moving_partitions gauge\nheadrace_moving_partitions {}",
        moving.count()
    );
    text
}
