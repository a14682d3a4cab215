//! The metrics of a node whose cluster has a bucket.

use std::sync::atomic::{AtomicU64, Ordering};

use headrace_cluster::remote::REQUEST_KINDS;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use crate::service::Service;
use crate::status;

pub(crate) fn text(service: &Service) -> String {
    if service.node().image().storage().url.is_none() {
        return String::new();
    }
    let (status, remote) = (status::local(service), service.node().remote());
    let topics = || status.topics.values();
    let mut registry = Registry::with_prefix("headrace_storage");
    let mut gauge = |name, help, value: f64| registry.register(name, help, ConstGauge::new(value));
    let age_ms = topics().filter_map(|topic| topic.unsaved_age_ms).max().unwrap_or(0);
    gauge(
        "unsaved_seconds",
        "Age of the oldest record that this leader has not uploaded",
        age_ms as f64 / 1e3,
    );
    let unsaved = topics().map(|topic| topic.unsaved_bytes).sum::<u64>();
    gauge("unsaved_bytes", "Size of the records that this leader has not uploaded", unsaved as f64);
    let stored = topics().map(|topic| topic.uploaded_bytes).sum::<u64>();
    gauge(
        "bucket_bytes",
        "Size of the records in the bucket, for the partitions that this node leads",
        stored as f64,
    );
    gauge("cache_bytes", "Memory used for downloaded records", remote.trim_cache() as f64);
    let damaged = topics().map(|topic| topic.damaged_partitions).sum::<usize>();
    gauge("damaged_partitions", "Led partitions whose evicted records are missing", damaged as f64);
    gauge("failed_sweeps", "This node's sweeps whose last run failed", status.failed_sweeps as f64);
    if let Some((age_ms, ..)) = status.checkpoint {
        let age_ms = age_ms.unwrap_or(service.now_ms() - service.checkpoints.borrow().since_ms);
        gauge(
            "checkpoint_age_seconds",
            "Age of the last complete backup, reported by the controller",
            age_ms as f64 / 1e3,
        );
        let is_contested = u8::from(service.checkpoints.borrow().is_contested);
        gauge("contested", "1 if a copy of this cluster writes to its bucket", is_contested.into());
    }
    let (counts, load) = (&remote.counts, |count: &AtomicU64| count.load(Ordering::Relaxed));
    for (name, help, count) in [
        ("uploaded_bytes", "Bytes written to the bucket", &counts.uploaded_bytes),
        ("downloaded_bytes", "Bytes read from the bucket", &counts.downloaded_bytes),
        ("deleted_objects", "Objects that sweeps have deleted", &service.swept_objects),
    ] {
        registry.register(name, help, ConstCounter::new(load(count)));
    }
    for (name, help, counts) in [
        ("requests", "Requests to the bucket", &counts.requests),
        ("request_failures", "Requests to the bucket that failed or timed out", &counts.failures),
    ] {
        let family = Family::<[(&str, &str); 1], Counter>::default();
        for (kind, count) in REQUEST_KINDS.into_iter().zip(counts) {
            family.get_or_create(&[("operation", kind)]).inc_by(load(count));
        }
        registry.register(name, help, family);
    }
    let mut text = String::new();
    encode_registry(&mut text, &registry).expect("writing to a string cannot fail");
    text
}
