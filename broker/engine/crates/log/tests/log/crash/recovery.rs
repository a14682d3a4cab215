//! Crashes during recovery.

use super::*;

/// An unsynced marker, a partly removed tail, and a start file from before a discard.
const REGRESSIONS: [u64; 3] = [660, 7_683, 13_104];

/// Simulates a power loss or a process crash.
fn end_process(sim: &SimEnv) {
    match below(&sim.random, 2) {
        0 => sim.disk.crash(&*sim.random),
        _ => sim.disk.kill(),
    }
}

fn interrupt_recovery(sim: &SimEnv, config: &StoreConfig, is_sharing: bool) {
    for _ in 0..=below(&sim.random, 3) {
        sim.disk.cut_power_after(below(&sim.random, 60));
        drop(open_store(sim, config, is_sharing));
        end_process(sim);
    }
}

#[test]
fn synced_rounds_survive_interrupted_recoveries() {
    for seed in REGRESSIONS.into_iter().chain(seeds(20)) {
        let mut run = Run::new(seed);
        for _ in 0..6 {
            let (sim, config, is_sharing) = (run.sim.clone(), run.config.clone(), run.is_sharing);
            sim.disk.cut_power_after(below(&sim.random, 400));
            let _ = (0..300).all(|_| run.step());
            run.restart(|_| {
                end_process(&sim);
                interrupt_recovery(&sim, &config, is_sharing);
            });
        }
    }
}
