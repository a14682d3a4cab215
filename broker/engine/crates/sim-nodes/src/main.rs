//! `sim-nodes [link] SEED [HISTORY_FILE]` runs one simulation and checks its history.

mod clients;
mod damage;
mod faults;
mod machine;
mod migration;
mod operator;
mod placement;
mod recorder;
mod replicas;
mod scatter;
mod second_node;
mod world;

use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use headrace_history::{check, summarize, Anomaly, Outcome};
use headrace_sim_runtime::system;
use tracing::{Event, Subscriber};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::Layer;

use recorder::Recorder;
use world::World;

/// Whether a link has warned that it may have missed tombstones.
static MISSED_TOMBSTONES: AtomicBool = AtomicBool::new(false);

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1).peekable();
    let has_link = arguments.next_if_eq("link").is_some();
    let Some(seed) = arguments.next().and_then(|seed| seed.parse().ok()) else {
        eprintln!("usage: [RUST_LOG=info] sim-nodes [link] SEED [HISTORY_FILE]");
        return ExitCode::from(2);
    };
    system::start(seed);
    start_logging();

    let recorder = Recorder::default();
    let outcome = if has_link {
        migration::run(&mut World::new(recorder.clone(), &[migration::SOURCE, migration::TARGET]))
    } else {
        let hosts = 0..system::pick(&[3, 3, 3, 4, 5]);
        World::new(recorder.clone(), &[hosts]).run()
    };
    let history = recorder.take();
    let lines = history.iter().map(|op| serde_json::to_string(op).expect("plain data") + "\n");
    let text: String = lines.collect();
    if let Some(path) = arguments.next() {
        std::fs::write(path, &text).expect("the history file is writable");
    }
    let mut violations = check(&history);
    // Like any consumer, a link misses the tombstones that expire while it lags. It must say so.
    let (found, is_reported) = (violations.len(), MISSED_TOMBSTONES.load(Ordering::Relaxed));
    violations.retain(|v| !(is_reported && v.anomaly == Anomaly::ResurrectedKey));
    if violations.len() < found {
        println!("the link missed tombstones and reported it");
    }
    let (Ok(description) | Err(description)) = &outcome;
    let succeeded = history.iter().filter(|op| op.outcome == Outcome::Ok).count();
    println!(
        "{}seed {seed}: {description}; {succeeded} of {} operations ok in {} s; history {:08x}",
        summarize(&violations),
        history.len(),
        system::now_ms() / 1000,
        crc32c::crc32c(text.as_bytes()),
    );
    ExitCode::from(u8::from(outcome.is_err() || !violations.is_empty()))
}

fn start_logging() {
    let is_tombstone_warning = filter_fn(|metadata| {
        metadata.target() == "headrace_links::mirror"
            && metadata.fields().field("delete_retention_ms").is_some()
    });
    tracing_subscriber::registry()
        .with(system::log_layer())
        .with(TombstoneWarnings.with_filter(is_tombstone_warning))
        .init();
}

struct TombstoneWarnings;

impl<S: Subscriber> Layer<S> for TombstoneWarnings {
    fn on_event(&self, _: &Event<'_>, _: Context<'_, S>) {
        MISSED_TOMBSTONES.store(true, Ordering::Relaxed);
    }
}
