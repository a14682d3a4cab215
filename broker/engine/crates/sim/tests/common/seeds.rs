//! Seed selection for randomized tests.

/// Yields `count` seeds (or `HEADRACE_SIM_SEEDS`), starting at `PROPTEST_RNG_SEED`, which proptest
/// and pytest also use. Prints each seed, so the last one printed reproduces a failure.
pub fn seeds(count: u64) -> impl Iterator<Item = u64> {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse().ok());
    let first: u64 = number("PROPTEST_RNG_SEED").unwrap_or(0);
    let all = first..first + number("HEADRACE_SIM_SEEDS").unwrap_or(count);
    all.inspect(|seed| eprintln!("seed {seed}"))
}
