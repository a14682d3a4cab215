//! Runs each seed in its own process, because the simulation replaces the process's clock.

use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

const PROGRAM: &str = env!("CARGO_BIN_EXE_sim-nodes");
const DEFAULT_SEEDS: u64 = 24;

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().expect("a number"))
}

/// Returns the run's summary, which includes a checksum of its history.
fn simulate(scenario: &[&str], seed: u64) -> String {
    let output = Command::new(PROGRAM).args(scenario).arg(seed.to_string()).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(
        output.status.success(),
        "{text}{}; replay it with: RUST_LOG=info {PROGRAM} {} {seed}",
        output.status,
        scenario.join(" ")
    );
    text
}

/// Runs one in `divisor` of the requested number of seeds.
fn simulate_seeds(scenario: &[&str], divisor: u64) {
    let first = variable("PROPTEST_RNG_SEED").unwrap_or(0);
    let count = variable("HEADRACE_SIM_SEEDS").unwrap_or(DEFAULT_SEEDS).div_ceil(divisor);
    let next = AtomicU64::new(first);
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().unwrap().get() {
            let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
            let seeds = seeds.take_while(move |seed| *seed < first + count);
            scope.spawn(move || seeds.for_each(|seed| drop(simulate(scenario, seed))));
        }
    });
}

#[test]
fn random_faults_violate_no_guarantee() {
    simulate_seeds(&[], 1);
}

#[test]
fn linked_clusters_violate_no_guarantee() {
    simulate_seeds(&["link"], 2);
}

#[test]
fn a_seed_replays_identically() {
    for (scenario, seed) in [(&[][..], 0), (&[], 1), (&["link"], 0)] {
        assert_eq!(simulate(scenario, seed), simulate(scenario, seed));
    }
}
