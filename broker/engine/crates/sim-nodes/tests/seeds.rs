//! Runs each seed in its own process, because the simulation replaces the process's clock.

use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

const PROGRAM: &str = env!("CARGO_BIN_EXE_sim-nodes");
const DEFAULT_SEEDS: u64 = 24;

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().expect("a number"))
}

/// Returns the run's summary, which includes a checksum of its history.
fn simulate(seed: u64) -> String {
    let output = Command::new(PROGRAM).arg(seed.to_string()).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(
        output.status.success(),
        "{text}{}; replay it with: RUST_LOG=info {PROGRAM} {seed}",
        output.status
    );
    text
}

#[test]
fn random_faults_violate_no_guarantee() {
    let first = variable("PROPTEST_RNG_SEED").unwrap_or(0);
    let (next, end) =
        (AtomicU64::new(first), first + variable("HEADRACE_SIM_SEEDS").unwrap_or(DEFAULT_SEEDS));
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().unwrap().get() {
            let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
            scope.spawn(move || seeds.take_while(|seed| *seed < end).map(simulate).for_each(drop));
        }
    });
}

#[test]
fn a_seed_replays_identically() {
    for seed in 0..3 {
        assert_eq!(simulate(seed), simulate(seed));
    }
}
