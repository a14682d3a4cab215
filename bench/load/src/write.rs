//! A closed-loop load at maximum throughput.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Barrier, Mutex};
use std::time::{Duration, Instant};

use clap::Args;
use rdkafka::producer::{Producer, PurgeConfig};

use crate::clients::{producer, DeliveryStats, Records, STALL_TIMEOUT};
use crate::latency::Latency;
use crate::{Span, Target};

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    span: Span,
    /// Number of producers, each with its own connections.
    #[arg(long, default_value_t = 1)]
    producers: usize,
    /// Stop early after this many records, split evenly between the producers.
    #[arg(long)]
    records: Option<u64>,
}

/// Measures acknowledged throughput within the measurement window.
pub fn run(options: &Options) -> Result<serde_json::Value, String> {
    let start = Instant::now();
    let stats = Arc::new(DeliveryStats {
        from_ns: u64::MAX.into(),
        ..DeliveryStats::default()
    });
    let limit = options
        .records
        .map_or(u64::MAX, |all| all.div_ceil(options.producers as u64));
    let connected = Barrier::new(options.producers);
    let results = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..options.producers {
            scope.spawn(|| {
                let outcome = produce(options, start, &connected, limit, &stats);
                results.lock().expect("lock poisoned").push(outcome);
            });
        }
    });
    let outcomes: Result<Vec<Duration>, String> = results
        .into_inner()
        .expect("lock poisoned")
        .into_iter()
        .collect();
    let last = outcomes?.into_iter().max().unwrap_or_default();
    stats.check()?;
    let from = Duration::from_nanos(stats.from_ns.load(Ordering::Relaxed));
    let seconds = last
        .saturating_sub(from)
        .as_secs_f64()
        .min(options.span.seconds);
    let arrived = stats.arrived.load(Ordering::Relaxed);
    let bytes = arrived as f64 * options.target.bytes as f64;
    let latency: &Latency = &stats.latency.lock().expect("lock poisoned");
    Ok(serde_json::json!({
        "records": arrived,
        "seconds": seconds,
        "records_s": arrived as f64 / seconds,
        "mb_s": bytes / 1e6 / seconds,
        "latency": latency.summary(),
    }))
}

/// Runs one producer and returns its finish time relative to `start`. The warm-up begins once all
/// producers have metadata, because connecting 50 of them can take longer than a short run.
fn produce(
    options: &Options,
    start: Instant,
    connected: &Barrier,
    limit: u64,
    stats: &Arc<DeliveryStats>,
) -> Result<Duration, String> {
    let topic = &options.target.topic;
    let client = producer(&options.target, start, stats).and_then(|client| {
        let metadata = client.client().fetch_metadata(Some(topic), STALL_TIMEOUT);
        metadata.map(|_| client).map_err(|e| e.to_string())
    });
    let first = connected.wait().is_leader();
    let began = start.elapsed();
    if first {
        let from = began + options.span.from();
        stats
            .from_ns
            .store(from.as_nanos() as u64, Ordering::Relaxed);
    }
    let client = client?;
    let until = began + options.span.until();
    let mut records = Records::new(&options.target);
    let mut sent = 0;
    while sent < limit && start.elapsed() < until {
        records.send(&client, topic, start.elapsed().as_nanos() as u64)?;
        sent += 1;
    }
    if sent == limit {
        client
            .flush(STALL_TIMEOUT)
            .map_err(|e| format!("flush failed: {e}"))?;
    } else {
        client.purge(PurgeConfig::default().queue().inflight());
    }
    Ok(start.elapsed())
}
