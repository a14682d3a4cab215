//! Reads a topic from its start.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use clap::Args;
use rdkafka::consumer::Consumer;

use crate::clients::{consumer, unique, STALL_TIMEOUT};
use crate::Target;

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    target: Target,
    /// Records to consume per group.
    #[arg(long)]
    records: u64,
    /// Number of concurrent single-consumer groups.
    #[arg(long, default_value_t = 1)]
    groups: usize,
}

/// Measures throughput from a group's first record to its last.
pub fn run(options: &Options) -> Result<serde_json::Value, String> {
    let results = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..options.groups {
            scope.spawn(|| {
                let outcome = consume(options);
                results.lock().expect("lock poisoned").push(outcome);
            });
        }
    });
    let outcomes: Result<Vec<(f64, u64)>, String> = results
        .into_inner()
        .expect("lock poisoned")
        .into_iter()
        .collect();
    let outcomes = outcomes?;
    let slowest = outcomes
        .iter()
        .map(|(seconds, _)| *seconds)
        .fold(0.0, f64::max);
    let bytes: u64 = outcomes.iter().map(|(_, bytes)| bytes).sum();
    Ok(serde_json::json!({
        "bytes": bytes,
        "seconds": slowest,
        "records_s": (options.records * options.groups as u64) as f64 / slowest,
        "mb_s": bytes as f64 / 1e6 / slowest,
    }))
}

/// Returns the elapsed seconds and the value bytes consumed.
fn consume(options: &Options) -> Result<(f64, u64), String> {
    let reader = consumer(&options.target, &unique("read"), "earliest")?;
    reader
        .subscribe(&[&options.target.topic])
        .map_err(|e| e.to_string())?;
    let (mut count, mut bytes) = (0, 0);
    let (mut first, mut last) = (None, Instant::now());
    while count < options.records {
        let Some(message) = reader.poll(Duration::from_millis(200)) else {
            if last.elapsed() > STALL_TIMEOUT {
                return Err(format!(
                    "stalled after {count} of {} records",
                    options.records
                ));
            }
            continue;
        };
        let message = message.map_err(|e| e.to_string())?;
        last = Instant::now();
        first.get_or_insert(last);
        count += 1;
        bytes += message.payload_len() as u64;
    }
    let first = first.ok_or("--records must be at least 1")?;
    Ok((first.elapsed().as_secs_f64(), bytes))
}
