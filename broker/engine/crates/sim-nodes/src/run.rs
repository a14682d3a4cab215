//! Runs one plan in this process, whose clock and entropy it replaces for good.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;

use headrace_history::{check, summarize, Outcome};
use headrace_sim_runtime::system;
use serde::{Deserialize, Serialize};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::plan::{Fault, Plan, Scenario};
use crate::recorder::Recorder;
use crate::world::World;
use crate::{clients, links, single, timeline};

/// Ends a run in which a task spins. The longest ones take a few seconds.
const CPU_LIMIT_S: u64 = 120;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub failure: Option<Failure>,
    /// Ends with a checksum of the history, so that two runs can be compared.
    pub summary: String,
    /// The faults that were injected, at their actual times.
    pub faults: Vec<Fault>,
    pub reached: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Failure {
    /// The same for all runs that fail in this way.
    pub kind: String,
    pub text: String,
    pub timeline: String,
}

impl Report {
    fn new(summary: String, failure: Option<(String, String)>) -> Report {
        let (faults, reached) = timeline::coverage();
        let explain =
            |(kind, text): (_, String)| Failure { kind, timeline: timeline::explain(&text), text };
        Report { failure: failure.map(explain), summary, faults, reached }
    }
}

/// Passes the result to `finish`, even after a panic.
pub fn run(plan: &Plan, history_file: Option<File>, finish: fn(Report) -> !) -> ! {
    system::start(plan.seed);
    let limit = libc::rlimit { rlim_cur: CPU_LIMIT_S, rlim_max: CPU_LIMIT_S };
    // SAFETY: `limit` is valid for reads.
    unsafe { libc::setrlimit(libc::RLIMIT_CPU, &limit) };
    let seed = plan.seed;
    std::panic::set_hook(Box::new(move |panic| {
        let (backtrace, text) = (Backtrace::capture(), panic.to_string());
        if backtrace.status() == BacktraceStatus::Captured {
            eprintln!("{backtrace}");
        }
        let kind = format!("panic at {}", panic.location().expect("every panic has a location"));
        finish(Report::new(
            format!("seed {seed}: panic at {} ms", system::now_ms()),
            Some((kind, text)),
        ))
    }));
    tracing_subscriber::registry().with(system::log_layer()).with(timeline::layer()).init();

    clients::use_topics_of(plan);
    let recorder = Recorder::default();
    let outcome = match plan.scenario {
        Scenario::Cluster => {
            let hosts = 0..plan.nodes.len() as u8;
            single::run(&mut World::new(plan, recorder.clone(), &[hosts]))
        }
        _ => links::run(&mut World::new(plan, recorder.clone(), &[links::SOURCE, links::TARGET])),
    };
    let history = recorder.take();
    let lines = history.iter().map(|op| serde_json::to_string(op).expect("plain data") + "\n");
    let text: String = lines.collect();
    if let Some(mut file) = history_file {
        file.write_all(text.as_bytes()).expect("the disk has space");
    }
    let violations = check(&history);
    // A run that cannot finish also makes no progress, so its own reason says more.
    let anomaly = violations.first().map(|violation| violation.anomaly);
    let anomaly =
        anomaly.filter(|&a| outcome.is_ok() || a != headrace_history::Anomaly::NoProgress);
    let (evidence, reason) = (summarize(&violations), outcome.clone().err());
    let failure = match (anomaly, reason) {
        (Some(anomaly), reason) => {
            Some((format!("{anomaly:?}"), evidence + &reason.unwrap_or_default()))
        }
        (None, reason) => reason.map(|reason| (kind_of(&reason), reason)),
    };
    let summary = format!(
        "seed {seed}: {}{} faults; {} of {} operations ok in {} s; history {:08x}",
        outcome.unwrap_or_default(),
        timeline::coverage().0.len(),
        history.iter().filter(|op| op.outcome == Outcome::Ok).count(),
        history.len(),
        system::now_ms() / 1000,
        crc32c::crc32c(text.as_bytes()),
    );
    finish(Report::new(summary, failure))
}

/// Returns the words that a reason begins with, without its numbers and details.
fn kind_of(reason: &str) -> String {
    let start = reason.split([':', '{', '[', '/', '\n']).next().unwrap_or_default();
    let words = start.split_whitespace().filter(|word| !word.contains(char::is_numeric));
    words.collect::<Vec<_>>().join(" ")
}
