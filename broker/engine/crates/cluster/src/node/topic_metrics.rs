//! Per-topic metrics, computed at scrape time to keep counters off the append path.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::inner::Inner;
use crate::image::{Image, Partition};

/// Totals over a topic's locally led partitions.
#[derive(Default)]
struct TopicTotals {
    records: i64,
    bytes: u64,
}

fn sums<'i>(inner: &Inner, image: &'i Image) -> BTreeMap<&'i str, TopicTotals> {
    let mut topics: BTreeMap<&str, TopicTotals> = BTreeMap::new();
    let handles = inner.handles();
    for handle in handles.iter().filter(|handle| handle.offsets().is_leader) {
        let Some((topic, _, _)) = image.group(handle.group()) else { continue };
        let sum = topics.entry(&topic.name).or_default();
        sum.records += handle.offsets().log_end;
        sum.bytes += handle.size_bytes();
    }
    topics
}

/// Returns the sum of the log end offsets of locally led partitions, by topic.
pub(super) fn end_offsets(inner: &Inner) -> BTreeMap<String, i64> {
    let image = inner.view.image();
    let sums = sums(inner, &image).into_iter();
    sums.map(|(topic, sum)| (topic.to_owned(), sum.records)).collect()
}

/// Returns OpenMetrics text without the closing `# EOF`.
pub(super) fn text(inner: &Inner) -> String {
    let image = inner.view.image();
    let topics = sums(inner, &image);
    let mut text = String::new();
    let _ = text.write_str(
        "# HELP headrace_topic_records Records appended to partitions led by this node\n\
         # TYPE headrace_topic_records counter\n",
    );
    for (topic, sum) in &topics {
        let _ = writeln!(text, "headrace_topic_records_total{{topic=\"{topic}\"}} {}", sum.records);
    }
    let _ = text.write_str(
        "# HELP headrace_topic_size_bytes Log size of partitions led by this node\n\
         # TYPE headrace_topic_size_bytes gauge\n\
         # UNIT headrace_topic_size_bytes bytes\n",
    );
    for (topic, sum) in &topics {
        let _ = writeln!(text, "headrace_topic_size_bytes{{topic=\"{topic}\"}} {}", sum.bytes);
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
