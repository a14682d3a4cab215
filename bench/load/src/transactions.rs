//! A sequential transaction load.

use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use rdkafka::producer::Producer;

use crate::clients::{transactional, unique, DeliveryStats, Records, STALL_TIMEOUT};
use crate::latency::Latency;
use crate::{Span, Target};

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    span: Span,
    /// Records per transaction.
    #[arg(long, default_value_t = 10)]
    records: u64,
}

/// Measures transactions per second and the latency from begin to commit.
pub fn run(options: &Options) -> Result<serde_json::Value, String> {
    let start = Instant::now();
    let stats = Arc::new(DeliveryStats::default());
    let client = transactional(&options.target, &unique("bench"), start, &stats)?;
    client
        .init_transactions(STALL_TIMEOUT)
        .map_err(|e| e.to_string())?;
    let mut records = Records::new(&options.target);
    let mut latency = Latency::default();
    let began = Instant::now();
    let (from, until) = (options.span.from(), options.span.until());
    let (mut count, mut sent) = (0u64, 0u64);
    while began.elapsed() < until {
        let txn_start = Instant::now();
        client.begin_transaction().map_err(|e| e.to_string())?;
        for _ in 0..options.records {
            records.send(
                &client,
                &options.target.topic,
                start.elapsed().as_nanos() as u64,
            )?;
        }
        sent += options.records;
        await_acknowledgements(&stats, sent)?;
        client
            .commit_transaction(STALL_TIMEOUT)
            .map_err(|e| e.to_string())?;
        if began.elapsed() >= from {
            latency.record(txn_start.elapsed().as_nanos() as u64);
            count += 1;
        }
    }
    stats.check()?;
    Ok(serde_json::json!({
        "transactions_s": count as f64 / (began.elapsed() - from).as_secs_f64(),
        "latency": latency.summary(),
    }))
}

/// Waits for acknowledgments before the commit, whose own flush polls only every 100 ms.
fn await_acknowledgements(stats: &DeliveryStats, sent: u64) -> Result<(), String> {
    let started = Instant::now();
    while stats.acknowledged.load(Ordering::Relaxed) < sent {
        stats.check()?;
        if started.elapsed() > STALL_TIMEOUT {
            return Err("records of a transaction were not acknowledged for a minute".into());
        }
        std::thread::sleep(Duration::from_micros(100));
    }
    Ok(())
}
