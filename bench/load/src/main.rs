//! A Kafka load generator. Prints its results as one JSON object.
//!
//! All times come from one monotonic clock. `open` avoids coordinated omission: record i is due at
//! start + i / rate, and its latency is measured from then, even if the client sends it late.

mod clients;
mod floor;
mod latency;
mod open;
mod raw;
mod read;
mod relay;
mod transactions;
mod volume;
mod write;

use std::time::Duration;

use clap::{Args, Parser, Subcommand};

#[derive(Parser)]
#[command(about = "Generate load on a Kafka cluster and print the results as JSON")]
struct Cli {
    #[command(subcommand)]
    mode: Mode,
}

#[derive(Subcommand)]
enum Mode {
    /// Produce at maximum throughput.
    Write(write::Options),
    /// Produce at a fixed rate and measure acknowledgment and end-to-end latency.
    Open(open::Options),
    /// Consume a topic from the beginning with one or more groups.
    Read(read::Options),
    /// Run transactions sequentially.
    Transactions(transactions::Options),
    /// Measure a loopback and disk baseline without a broker.
    Floor(floor::Options),
    /// Produce and fetch prepared batches without a client library.
    Raw(raw::Options),
    /// Forward loopback connections with a delay and a bandwidth limit, until killed.
    Relay(relay::Options),
    /// Serve a file with the latency and limits of a cloud volume, until it is unmounted.
    Volume(volume::Options),
}

/// Options shared by the librdkafka loads.
#[derive(Args, Clone)]
pub struct Target {
    /// host:port,…
    #[arg(long)]
    bootstrap: String,
    /// An existing topic.
    #[arg(long)]
    topic: String,
    /// Record value size in bytes.
    #[arg(long, default_value_t = 1024)]
    bytes: usize,
    /// The producer's linger.ms.
    #[arg(long, default_value_t = 5.0)]
    linger_ms: f64,
    /// Maximum unacknowledged records per producer, including queued ones.
    #[arg(long, default_value_t = 1_000_000)]
    in_flight: u64,
    /// Number of distinct keys, or 0 for no keys.
    #[arg(long, default_value_t = 0)]
    keys: u64,
}

/// The measurement window.
#[derive(Args, Clone, Copy)]
pub struct Span {
    /// Measurement duration in seconds.
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// Warm-up duration in seconds.
    #[arg(long, default_value_t = 3.0)]
    warm_seconds: f64,
}

impl Span {
    /// Returns the start of the window, relative to the start of the run.
    fn from(self) -> Duration {
        Duration::from_secs_f64(self.warm_seconds)
    }

    /// Returns the end of the window, relative to the start of the run.
    fn until(self) -> Duration {
        self.from() + Duration::from_secs_f64(self.seconds)
    }
}

fn main() {
    let outcome = match Cli::parse().mode {
        Mode::Write(options) => write::run(&options),
        Mode::Open(options) => open::run(&options),
        Mode::Read(options) => read::run(&options),
        Mode::Transactions(options) => transactions::run(&options),
        Mode::Floor(options) => floor::run(&options),
        Mode::Raw(options) => raw::run(&options).map_err(|error| error.to_string()),
        Mode::Relay(options) => relay::run(&options).map_err(|error| error.to_string()),
        Mode::Volume(options) => volume::run(&options).map_err(|error| error.to_string()),
    };
    match outcome {
        Ok(metrics) => println!("{metrics}"),
        Err(error) => {
            eprintln!("load: {error}");
            std::process::exit(1);
        }
    }
}
