//! Runs each seed in its own process, because the simulation replaces the process's clock.

use std::io::Write;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Mutex;

use headrace_cluster::DAMAGE_ACTIONS;

const PROGRAM: &str = env!("CARGO_BIN_EXE_sim-nodes");
const DEFAULT_SEEDS: u64 = 24;
/// A run of this length must reach every decision of the damage policy, and every kind of restore.
const LONG_RUN_SEEDS: usize = 2_000;

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().expect("a number"))
}

/// Returns the run's summary, which includes a checksum of its history.
fn try_simulate(scenario: &[&str], seed: u64) -> Result<String, String> {
    let output = Command::new(PROGRAM).args(scenario).arg(seed.to_string()).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() {
        return Ok(text);
    }
    let (status, scenario) = (output.status, scenario.join(" "));
    Err(format!("{text}{status}; replay it with: RUST_LOG=info {PROGRAM} {scenario} {seed}"))
}

fn simulate(scenario: &[&str], seed: u64) -> String {
    try_simulate(scenario, seed).unwrap_or_else(|failure| panic!("{failure}"))
}

/// Runs one in `divisor` of the requested number of seeds, and returns their summaries.
fn simulate_seeds(scenario: &[&str], divisor: u64) -> Vec<String> {
    let first = variable("PROPTEST_RNG_SEED").unwrap_or(0);
    let count = variable("HEADRACE_SIM_SEEDS").unwrap_or(DEFAULT_SEEDS).div_ceil(divisor);
    let (next, summaries) = (AtomicU64::new(first), Mutex::new(Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().unwrap().get() {
            let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
            let seeds = seeds.take_while(move |seed| *seed < first + count);
            let finished = seeds.map(|seed| {
                // Unlike `eprintln!`, this is not held back until a run of an hour ends.
                let report = |failure: &String| drop(writeln!(std::io::stderr(), "{failure}"));
                try_simulate(scenario, seed).inspect_err(report).map_err(|_| seed)
            });
            scope.spawn(|| finished.for_each(|summary| summaries.lock().unwrap().push(summary)));
        }
    });
    let summaries = summaries.into_inner().unwrap();
    let failed: Vec<_> = summaries.iter().filter_map(|summary| summary.as_ref().err()).collect();
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
    summaries.into_iter().flatten().collect()
}

/// Returns whether a summary has a number other than 0 before `unit`.
fn is_counted(summary: &str, unit: &str) -> bool {
    summary.match_indices(unit).any(|(at, _)| !summary[..at].ends_with(" 0"))
}

#[test]
fn random_faults_violate_no_guarantee() {
    let summaries = simulate_seeds(&[], 1);
    let has_healed = summaries.iter().any(|text| text.contains(", healed"));
    assert!(has_healed || summaries.len() < LONG_RUN_SEEDS, "no seed healed a node");
    for goal in [" evicted records", " records of a topic", " commits aborted"] {
        let has_reached = summaries.iter().any(|text| is_counted(text, goal));
        assert!(has_reached || summaries.len() < LONG_RUN_SEEDS, "no seed reports any{goal}");
    }
    for goal in ["restored after a disaster", "restored after a flush"] {
        let has_reached = summaries.iter().any(|text| text.contains(goal));
        assert!(has_reached || summaries.len() < LONG_RUN_SEEDS, "no seed {goal}");
    }
    for action in DAMAGE_ACTIONS {
        let count = summaries.iter().filter(|text| text.contains(&format!("{action:?}"))).count();
        match action {
            // An intact copy of each record exists.
            "write_fillers" => assert_eq!(count, 0),
            _ => assert!(count > 0 || summaries.len() < LONG_RUN_SEEDS, "no seed reached {action}"),
        }
    }
}

#[test]
fn linked_clusters_violate_no_guarantee() {
    simulate_seeds(&["link"], 2);
}

#[test]
fn a_salvaged_tiered_partition_reports_the_epochs_that_consumers_read() {
    let summary = simulate(&[], 4_199_772_366);
    assert!(summary.contains("salvage") && is_counted(&summary, " evicted records"), "{summary}");
}

#[test]
fn a_corrupt_download_does_not_undo_a_flush() {
    let summary = simulate(&[], 4_199_772_458);
    assert!(summary.contains("BadBucket") && summary.contains("after a disaster"), "{summary}");
}

#[test]
fn a_flush_finishes_after_a_coordinators_clock_moves_back() {
    let summary = simulate(&[], 4_199_773_217);
    assert!(summary.contains("ClockJump") && summary.contains("after a disaster"), "{summary}");
}

#[test]
fn coordinators_whose_clocks_disagree_do_not_undo_a_flush() {
    let summary = simulate(&[], 4_268_216_231);
    assert!(summary.contains("ClockJump") && summary.contains("after a disaster"), "{summary}");
}

#[test]
fn the_audit_waits_for_a_write_that_the_network_still_holds() {
    let summary = simulate(&[], 4_268_215_632);
    assert!(summary.contains("CutClient"), "{summary}");
}

#[test]
fn a_follower_that_cannot_read_past_a_deleted_entry_catches_up() {
    let summary = simulate(&[], 4_078_724_858);
    assert!(summary.contains("LoseRack") && summary.contains("fetch_snapshot"), "{summary}");
}

#[test]
fn a_leader_repairs_a_partly_deleted_gap_while_a_follower_waits_for_it() {
    let summary = simulate(&[], 4_078_726_333);
    assert!(summary.contains("DamageEverywhere") && summary.contains("trim_prefix"), "{summary}");
}

#[test]
fn a_failback_follows_a_leader_change_in_the_promoted_cluster() {
    for seed in [4_078_724_463, 4_078_724_597] {
        let summary = simulate(&["link"], seed);
        assert!(summary.contains("and failback"), "{summary}");
    }
}

#[test]
fn a_failback_saves_a_deletion_whose_tombstone_only_some_replicas_keep() {
    let summary = simulate(&["link"], 4_268_215_452);
    assert!(is_counted(&summary, " deletions"), "{summary}");
}

#[test]
fn a_seed_replays_identically() {
    for (scenario, seed) in [(&[][..], 0), (&[], 1), (&["link"], 0)] {
        assert_eq!(simulate(scenario, seed), simulate(scenario, seed));
    }
}
