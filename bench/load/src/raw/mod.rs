//! A client that speaks the Kafka protocol directly, so that the broker limits the result.
//!
//! It never retries: any error code, including a leader change, fails the run.

/// Returns an error with the formatted message unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(std::io::Error::other(format!($($message)+)));
        }
    };
}

mod batch;
mod fetch;
mod leaders;
mod produce;
mod stream;
mod wire;

use std::io;
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use clap::Args;

use batch::Batch;
use leaders::Leader;

#[derive(Args, Clone)]
pub struct Options {
    /// host:port,… Only the first address is used.
    #[arg(long)]
    bootstrap: String,
    /// An existing topic without other producers.
    #[arg(long)]
    topic: String,
    /// Approximate batch size in bytes.
    #[arg(long, default_value_t = 131_072)]
    #[arg(value_parser = clap::value_parser!(u32).range(128..=1_000_000))]
    bytes: u32,
    /// Batches per partition.
    #[arg(long)]
    batches: usize,
    /// Stop producing after this time, even if batches remain.
    #[arg(long, conflicts_with = "readers")]
    seconds: Option<f64>,
    /// Partitions in each produce request, with one batch each.
    #[arg(long, default_value = "1")]
    per_request: NonZeroUsize,
    /// Use TLS, and trust the certificate authority in this PEM file.
    #[arg(long)]
    ca: Option<PathBuf>,
    /// Producer connections per leader.
    #[arg(long, default_value = "4")]
    connections: NonZeroUsize,
    /// Maximum unacknowledged requests per connection.
    #[arg(long, default_value = "5")]
    in_flight: NonZeroUsize,
    /// Produce requests per second (open loop). Default: as fast as they are acknowledged.
    #[arg(long)]
    rate: Option<NonZeroU32>,
    /// Number of readers, each of which fetches every batch.
    #[arg(long, default_value_t = 0)]
    readers: usize,
    /// Maximum bytes per partition in a fetch response.
    #[arg(long, default_value_t = 1 << 20)]
    fetch_bytes: i32,
    /// Do not produce. Fetch the last --batches of an earlier run this many times.
    #[arg(long, requires = "readers")]
    replays: Option<NonZeroUsize>,
}

/// What the producer and the readers share.
struct Load {
    options: Options,
    batch: Batch,
    leaders: Vec<Leader>,
    /// The offset of the run's first batch, by partition.
    first_offsets: Vec<i64>,
}

impl Load {
    /// Returns the base offset of a partition's n-th batch in this run.
    fn offset(&self, partition: usize, n: usize) -> i64 {
        self.first_offsets[partition] + (n * self.batch.records) as i64
    }
}

/// Runs the load. The result counts the bytes fetched or, without readers, the bytes produced.
pub fn run(options: &Options) -> io::Result<serde_json::Value> {
    let batch = Batch::new(options.bytes as usize);
    let leaders = leaders::discover(options)?;
    let mut first_offsets = leaders::end_offsets(&leaders, options)?;
    if options.replays.is_some() {
        for offset in &mut first_offsets {
            *offset -= (options.batches * batch.records) as i64;
            ensure!(
                *offset >= 0,
                "a partition has fewer than {} batches",
                options.batches
            );
        }
    }
    let load = Arc::new(Load {
        options: options.clone(),
        batch,
        leaders,
        first_offsets,
    });
    let producer = options
        .replays
        .is_none()
        .then(|| produce::Producer::connect(&load))
        .transpose()?;

    let start = Instant::now();
    // The threads are not scoped, so that a failed producer does not wait for its readers.
    let readers: Vec<_> = (0..options.readers * load.leaders.len())
        .map(|index| {
            let load = Arc::clone(&load);
            std::thread::spawn(move || {
                fetch::read(&load, &load.leaders[index % load.leaders.len()])
            })
        })
        .collect();
    let (batches, latency) = producer.map(produce::Producer::run).transpose()?.unzip();
    let mut bytes = batches.unwrap_or(0) * load.batch.bytes.len();
    if !readers.is_empty() {
        let results = readers
            .into_iter()
            .map(|reader| reader.join().expect("a reader panicked"));
        bytes = results.sum::<io::Result<usize>>()?;
    }
    let seconds = start.elapsed().as_secs_f64();
    Ok(serde_json::json!({
        "bytes": bytes,
        "seconds": seconds,
        "mb_s": bytes as f64 / 1e6 / seconds,
        "latency": latency.map(|latency| latency.summary()),
    }))
}
