//! `sim-nodes [link] SEED [HISTORY_FILE]` runs one simulation and checks its history.

mod clients;
mod faults;
mod machine;
mod migration;
mod network;
mod process;
mod recorder;
mod system;
mod world;

use std::process::ExitCode;

use headrace_history::{check, summarize, Outcome};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::EnvFilter;

use recorder::Recorder;
use world::World;

/// Ends a run in which a task spins or blocks, since simulated time then stands still.
const REAL_TIME_LIMIT_S: u32 = 600;

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1).peekable();
    let has_link = arguments.next_if_eq("link").is_some();
    let Some(seed) = arguments.next().and_then(|seed| seed.parse().ok()) else {
        eprintln!("usage: [RUST_LOG=info] sim-nodes [link] SEED [HISTORY_FILE]");
        return ExitCode::from(2);
    };
    system::seed(seed);
    // SAFETY: `alarm` has no preconditions.
    unsafe { libc::alarm(REAL_TIME_LIMIT_S) };
    fail_on_panic();
    log_with_simulated_time();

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
    let violations = check(&history);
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

/// A node survives most panics, but in a simulation each of them is a bug.
fn fail_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        eprintln!("the panic happened at {} ms", system::now_ms());
        std::process::exit(1);
    }));
}

fn log_with_simulated_time() {
    let timer: fn(&mut Writer<'_>) -> std::fmt::Result =
        |out| write!(out, "{:6}", system::now_ms());
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("off"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_timer(timer)
        .with_target(false)
        .with_writer(std::io::stderr)
        .init();
}
