//! Runs the files in `scenarios/`. Each command is followed by its indented expected effects.
//!
//! After an intended change, run `HEADRACE_RECORD=1 cargo test -p headrace-groups` to update the
//! files, and review the diff. `script/mod.rs` documents the syntax.

use std::fs;
use std::path::PathBuf;

use headrace_groups::{Config, Coordinator};

use crate::script::Script;

fn scenario_dir() -> PathBuf {
    PathBuf::from("tests/groups/scenarios")
}

/// Runs a scenario and returns its text with the actual effects.
fn replay(text: &str) -> String {
    let mut script = Script::new();
    let mut out = String::new();
    for line in text.lines() {
        if line.starts_with("  ") {
            continue;
        }
        out.push_str(line);
        out.push('\n');
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        for effect in script.run(line) {
            out.push_str("  ");
            out.push_str(&effect);
            out.push('\n');
        }
    }
    script.finish();
    out
}

#[test]
fn scenarios_match_recorded_output() {
    let record = std::env::var_os("HEADRACE_RECORD").is_some();
    let mut files: Vec<PathBuf> = fs::read_dir(scenario_dir())
        .expect("directory")
        .map(|entry| entry.expect("entry").path())
        .collect();
    files.sort();
    assert!(files.len() >= 8, "scenario files are missing");
    let mut mismatches = Vec::new();
    for file in files {
        let text = fs::read_to_string(&file).expect("text");
        let actual = replay(&text);
        if actual == text {
            continue;
        }
        if record {
            fs::write(&file, &actual).expect("recorded");
        }
        let differs = text.lines().zip(actual.lines()).position(|(old, new)| old != new);
        let line = differs.unwrap_or(text.lines().count().min(actual.lines().count()));
        mismatches.push(format!(
            "{}:{}\n  expected {:?}\n  found    {:?}",
            file.display(),
            line + 1,
            text.lines().nth(line),
            actual.lines().nth(line)
        ));
    }
    assert!(record || mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[test]
fn expiry_is_not_postponed_by_the_clock_at_which_the_replay_began() {
    let mut coordinator = Coordinator::new(Config::default(), 30 * 86_400_000);
    coordinator.loaded(0);
    assert_eq!(coordinator.next_tick_ms(), Coordinator::new(Config::default(), 0).next_tick_ms());
}
