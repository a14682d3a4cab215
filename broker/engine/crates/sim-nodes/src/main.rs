//! `sim-nodes [link] SEED [HISTORY_FILE]` runs one simulation and checks its history.

mod bucket;
mod clients;
mod damage;
mod faults;
mod links;
mod machine;
mod operator;
mod placement;
mod recorder;
mod replicas;
mod scatter;
mod second_node;
mod single;
mod storage;
mod witness;
mod world;

use std::process::ExitCode;

use headrace_history::{check, summarize, Outcome};
use headrace_sim_runtime::system;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use recorder::Recorder;
use world::World;

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1).peekable();
    let has_link = arguments.next_if_eq("link").is_some();
    let Some(seed) = arguments.next().and_then(|seed| seed.parse().ok()) else {
        eprintln!("usage: [RUST_LOG=info] sim-nodes [link] SEED [HISTORY_FILE]");
        return ExitCode::from(2);
    };
    system::start(seed);
    tracing_subscriber::registry().with(system::log_layer()).init();

    let recorder = Recorder::default();
    let outcome = if has_link {
        links::run(&mut World::new(recorder.clone(), &[links::SOURCE, links::TARGET]))
    } else {
        let hosts = 0..system::pick(&[3, 3, 3, 4, 5]);
        single::run(&mut World::new(recorder.clone(), &[hosts]))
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
