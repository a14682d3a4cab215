//! An open-loop load: records are due at a fixed rate, regardless of broker latency.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use clap::Args;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::Producer;
use rdkafka::Message;

use crate::clients::{consumer, producer, unique, DeliveryStats, Records, STALL_TIMEOUT};
use crate::latency::Latency;
use crate::{Span, Target};

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    target: Target,
    /// Records per second across all producers.
    #[arg(long)]
    rate: f64,
    #[command(flatten)]
    span: Span,
    #[arg(long, default_value_t = 1)]
    producers: usize,
    /// Number of single-consumer groups that measure end-to-end latency.
    #[arg(long, default_value_t = 0)]
    groups: usize,
}

/// Measures the latency of the records due within the measurement window.
pub fn run(options: &Options) -> Result<serde_json::Value, String> {
    let readers: Vec<BaseConsumer> = (0..options.groups)
        .map(|_| reader(options))
        .collect::<Result<_, _>>()?;
    let start = Instant::now();
    let from_ns = options.span.from().as_nanos() as u64;
    let stats = Arc::new(DeliveryStats {
        from_ns: from_ns.into(),
        ..DeliveryStats::default()
    });
    let end_to_end = Mutex::new((Latency::default(), 0u64));
    let done = AtomicBool::new(false);
    let failures = Mutex::new(Vec::new());
    let record_failure = |outcome: Result<(), String>| {
        if let Err(error) = outcome {
            failures.lock().expect("lock poisoned").push(error);
        }
    };
    std::thread::scope(|scope| {
        for reader in &readers {
            scope.spawn(|| record_failure(tail(reader, start, from_ns, &done, &end_to_end)));
        }
        let senders: Vec<_> = (0..options.producers)
            .map(|index| {
                let stats = &stats;
                scope.spawn(move || send(options, index, start, stats))
            })
            .collect();
        for sender in senders {
            record_failure(
                sender
                    .join()
                    .unwrap_or_else(|_| Err("a sender panicked".into())),
            );
        }
        // Wait for the consumers to receive all acknowledged records.
        let count = stats.acknowledged.load(Ordering::Relaxed) * options.groups as u64;
        let started = Instant::now();
        while end_to_end.lock().expect("lock poisoned").1 < count
            && started.elapsed() < STALL_TIMEOUT
        {
            std::thread::sleep(Duration::from_millis(10));
        }
        done.store(true, Ordering::Release);
    });
    if let Some(error) = failures
        .into_inner()
        .expect("lock poisoned")
        .into_iter()
        .next()
    {
        return Err(error);
    }
    stats.check()?;
    let acknowledged = stats.acknowledged.load(Ordering::Relaxed);
    let (read, count) = end_to_end.into_inner().expect("lock poisoned");
    if count < acknowledged * options.groups as u64 {
        return Err(format!(
            "consumed {count} records in total; expected {acknowledged} per group"
        ));
    }
    let (_, longest_ns) = *stats.gaps.lock().expect("lock poisoned");
    let latency: &Latency = &stats.latency.lock().expect("lock poisoned");
    Ok(serde_json::json!({
        "records": acknowledged,
        "longest_pause_ms": longest_ns as f64 / 1e6,
        "latency": latency.summary(),
        "end_to_end": (options.groups > 0).then(|| read.summary()),
    }))
}

/// Sends this producer's share of the schedule: every n-th record, starting at `index`.
fn send(
    options: &Options,
    index: usize,
    start: Instant,
    stats: &Arc<DeliveryStats>,
) -> Result<(), String> {
    let client = producer(&options.target, start, stats)?;
    let mut records = Records::new(&options.target);
    // Fetch metadata before the first record is due.
    let metadata = client
        .client()
        .fetch_metadata(Some(&options.target.topic), STALL_TIMEOUT);
    metadata.map_err(|e| e.to_string())?;
    let total = (options.span.until().as_secs_f64() * options.rate) as u64;
    let connect_time = start.elapsed();
    if connect_time > options.span.from() {
        return Err(format!(
            "the client needed {} ms to connect",
            connect_time.as_millis()
        ));
    }
    for number in (index as u64..total).step_by(options.producers) {
        let due_ns = (number as f64 / options.rate * 1e9) as u64;
        let ahead = Duration::from_nanos(due_ns).saturating_sub(start.elapsed());
        if !ahead.is_zero() {
            std::thread::sleep(ahead);
        }
        records.send(&client, &options.target.topic, due_ns)?;
    }
    client
        .flush(STALL_TIMEOUT)
        .map_err(|e| format!("flush failed: {e}"))
}

/// Returns a consumer positioned at the end of its assigned partitions.
fn reader(options: &Options) -> Result<BaseConsumer, String> {
    let reader = consumer(&options.target, &unique("along"), "latest")?;
    reader
        .subscribe(&[&options.target.topic])
        .map_err(|e| e.to_string())?;
    let started = Instant::now();
    while reader.assignment().map_err(|e| e.to_string())?.count() == 0 {
        if started.elapsed() > STALL_TIMEOUT {
            return Err("a consumer got no partitions for a minute".into());
        }
        let _ = reader.poll(Duration::from_millis(100));
    }
    // Give it time to resolve the end offsets.
    let settled = Instant::now() + Duration::from_secs(1);
    while Instant::now() < settled {
        let _ = reader.poll(Duration::from_millis(100));
    }
    Ok(reader)
}

fn tail(
    reader: &BaseConsumer,
    start: Instant,
    from_ns: u64,
    done: &AtomicBool,
    totals: &Mutex<(Latency, u64)>,
) -> Result<(), String> {
    while !done.load(Ordering::Acquire) {
        let Some(message) = reader.poll(Duration::from_millis(50)) else {
            continue;
        };
        let message = message.map_err(|e| e.to_string())?;
        let head = message.payload().and_then(|p| p.first_chunk::<8>());
        let due_ns = u64::from_le_bytes(*head.ok_or("record has no due time")?);
        if due_ns >= from_ns {
            let nanos = (start.elapsed().as_nanos() as u64).saturating_sub(due_ns);
            let mut totals = totals.lock().expect("lock poisoned");
            totals.0.record(nanos);
            totals.1 += 1;
        }
    }
    Ok(())
}
