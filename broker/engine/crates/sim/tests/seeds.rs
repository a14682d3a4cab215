//! Simulation runs. `HEADRACE_SIM_SEEDS=1000` runs more seeds, and `PROPTEST_RNG_SEED=<seed>
//! HEADRACE_SIM_SEEDS=1` replays a failing one.

#[path = "common/seeds.rs"]
mod common;

use common::seeds;
use headrace_sim::{Plan, World};

/// Enough for every variant that a test derives from its seed. `make gate` runs many fresh seeds.
const SAMPLE: u64 = 4;

#[test]
fn invariants_hold_for_many_seeds() {
    for seed in seeds(SAMPLE) {
        let summary = World::new(seed, Plan::from_seed(seed)).run();
        assert!(summary.commits > 0, "seed {seed} committed nothing");
    }
}

/// A power loss during an unsynced conflict truncation must not be reported as damage.
#[test]
fn crash_during_truncation_is_not_damage() {
    for seed in [354, 493] {
        let base = Plan { damage_interval_ms: 0, delete_interval_ms: 0, ..Plan::from_seed(seed) };
        let plan = Plan { compact: false, ..base };
        World::new(seed, plan).run();
    }
}

/// A damaged replica must not count as recovered while the leader still has its old match index.
#[test]
fn lost_entries_do_not_count_toward_commit() {
    let base = Plan { pause_interval_ms: 0, delete_interval_ms: 0, ..Plan::from_seed(77) };
    let plan = Plan { compact: false, ..base };
    World::new(77, plan).run();
}

/// A deletion must hold on later leaders even if retention had already removed the records locally.
#[test]
fn deleted_records_stay_deleted_after_leader_change() {
    World::new(961, Plan::from_seed(961)).run();
}

/// A damaged replica that receives a snapshot of the whole log recovers without further writes.
#[test]
fn snapshot_completes_recovery_in_an_idle_group() {
    World::new(449_571_357, Plan::from_seed(449_571_357)).run();
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in [3, 11] {
        let run = || World::new(seed, Plan::from_seed(seed)).run();
        assert_eq!(run(), run(), "seed {seed}");
    }
}

fn fault_free() -> Plan {
    Plan {
        nodes: 3,
        groups: 3,
        fault_phase_ms: 4_000,
        converge_timeout_ms: 5_000,
        idle_ms: 0,
        crash_interval_ms: 0,
        partition_interval_ms: 0,
        inbound_block_interval_ms: 0,
        pause_interval_ms: 0,
        loss: 0,
        duplicates: 0,
        delay_ms: 1,
        sync_ms: 2,
        retention_bytes: -1,
        retention_ms: -1,
        clock_ahead_ms: 0,
        damage_interval_ms: 0,
        reassign_interval_ms: 0,
        delete_interval_ms: 0,
        free_space_interval_ms: 0,
        compact: false,
        write_caching: false,
        kill_percent: 0,
        may_lose_last_copy: false,
        blackout: false,
        throttle_rate: None,
    }
}

/// Disks fill and free up amid crashes and partitions. No acknowledged record is lost, and lagging
/// replicas catch up.
#[test]
fn full_disks_lose_nothing() {
    for seed in seeds(SAMPLE) {
        let summary =
            World::new(seed, Plan { free_space_interval_ms: 300, ..Plan::from_seed(seed) }).run();
        assert!(summary.commits > 0, "seed {seed} committed nothing");
    }
}

fn throttled_plan(seed: u64, rate: u64) -> Plan {
    let plan = Plan { crash_interval_ms: 400, ..Plan::from_seed(seed) };
    let reassigning = Plan { nodes: 5, reassign_interval_ms: 400, ..plan };
    let plan = if seed % 4 == 3 { reassigning } else { plan };
    // Allow time to copy entire logs at the throttled rate.
    let plan = Plan { converge_timeout_ms: 100_000, ..plan };
    Plan { throttle_rate: Some(rate), retention_bytes: -1, delete_interval_ms: 0, ..plan }
}

/// Lagging replicas catch up under a throttle, but not at a rate of zero.
#[test]
fn throttled_replicas_lose_nothing_and_catch_up() {
    let mut throttled = 0;
    for seed in seeds(SAMPLE) {
        throttled += World::new(seed, throttled_plan(seed, 50_000)).run().throttled;
    }
    assert!(throttled > 0, "no replica was throttled");
    // Probes are not throttled, so an election can let a follower catch up even at a rate of 0.
    let fails =
        |seed| std::panic::catch_unwind(|| World::new(seed, throttled_plan(seed, 0)).run()).err();
    let stuck = (1..=32).find_map(fails).expect("a rate of 0 never stopped a follower");
    let message = stuck.downcast_ref::<String>().unwrap();
    assert!(message.contains("not converged"), "{message}");
}

/// With write caching, acknowledged records survive process crashes on any number of nodes.
#[test]
fn cached_writes_survive_process_crashes() {
    // Two of three voters lose power during a reassignment, and one of them is damaged too.
    for seed in seeds(SAMPLE).chain([4_199_773_239]) {
        let base = Plan::from_seed(seed);
        let crash_interval_ms = base.crash_interval_ms.max(400);
        let plan = Plan { write_caching: true, kill_percent: 100, crash_interval_ms, ..base };
        let reassigning = Plan { nodes: 5, reassign_interval_ms: 400, ..plan };
        let summary = World::new(seed, if seed % 4 == 3 { reassigning } else { plan }).run();
        assert!(summary.commits > 0, "seed {seed} committed nothing");
        assert!(plan.damage_interval_ms > 0 || summary.cache_losses == 0, "seed {seed}");
    }
}

/// Repeated power loss on a minority must never elect a leader that lacks acknowledged entries.
#[test]
fn cached_writes_survive_minority_power_loss() {
    for seed in seeds(SAMPLE) {
        let base = Plan::from_seed(seed);
        let crash_interval_ms = base.crash_interval_ms.max(400);
        let plan = Plan { write_caching: true, kill_percent: 30, crash_interval_ms, ..base };
        let summary =
            World::new(seed, Plan { partition_interval_ms: 500, sync_ms: 30, ..plan }).run();
        assert!(summary.commits > 0, "seed {seed} committed nothing");
    }
}

/// A cluster-wide power loss drops only the newest records, which the new leaders report.
#[test]
fn blackout_loses_only_the_newest_cached_writes() {
    let mut lost = 0;
    // One seed in ten loses records. A change in timing may require other fixed ones.
    for seed in seeds(SAMPLE).chain([25, 29, 37, 38]) {
        let base = Plan { damage_interval_ms: 0, compact: false, ..Plan::from_seed(seed) };
        let plan = Plan { retention_bytes: -1, delete_interval_ms: 0, sync_ms: 30, ..base };
        let plan = Plan { write_caching: true, blackout: true, kill_percent: 100, ..plan };
        let reassigning = Plan { nodes: 5, reassign_interval_ms: 400, ..plan };
        lost += World::new(seed, if seed % 2 == 1 { reassigning } else { plan }).run().lost;
    }
    assert!(lost > 0, "no blackout came between a write and its sync");
}

#[test]
fn a_healthy_cluster_reports_the_cached_writes_that_a_blackout_drops() {
    for nodes in [1, 3] {
        let plan = Plan { nodes, sync_ms: 30, write_caching: true, blackout: true, ..fault_free() };
        let plan = Plan { fault_phase_ms: 2_000, ..plan };
        let lost: u64 = (0..20).map(|seed| World::new(seed, plan).run().lost).sum();
        assert!(lost > 0, "no power loss came between a write and its sync");
    }
}

/// Replicas compact independently under crashes, reassignments, deletions, retention and damage.
#[test]
fn compacted_partitions_keep_the_newest_of_every_key() {
    let mut emptied = 0;
    for seed in seeds(SAMPLE) {
        let plan = Plan { compact: true, ..Plan::from_seed(seed) };
        let reassigning = Plan { nodes: 5, reassign_interval_ms: 400, ..plan };
        let summary =
            World::new(seed, if seed.is_multiple_of(2) { plan } else { reassigning }).run();
        assert!(summary.commits > 0, "seed {seed} committed nothing");
        emptied += summary.emptied;
    }
    assert!(emptied > 0, "compaction never ran");
}

#[test]
fn fault_free_run_elects_once_per_group() {
    let summary = World::new(1, fault_free()).run();
    assert_eq!(summary.elections, 3, "one leader per group");
    assert!(summary.acknowledged > 500, "{summary:?}");
}

#[test]
fn idle_groups_quiesce_and_wake_without_an_election() {
    let summary = World::new(2, Plan { pause_interval_ms: 500, ..fault_free() }).run();
    assert_eq!(summary.elections, 3, "one leader per group");
    assert!(summary.quiescent_ms > 2_000, "{summary:?}");
}

/// A leader wakes its followers at the maximum quiescence time, without triggering an election.
#[test]
fn long_idle_period_keeps_leaders() {
    let summary = World::new(3, Plan { idle_ms: 400_000, ..fault_free() }).run();
    assert_eq!(summary.elections, 3, "one leader per group");
    assert!(summary.quiescent_ms > 400_000, "{summary:?}");
}

/// Quiescent groups must detect failed leaders despite lost heartbeats.
#[test]
fn quiescent_groups_survive_crashes_and_partitions() {
    let faulty = Plan {
        groups: 12,
        pause_interval_ms: 200,
        crash_interval_ms: 600,
        loss: 20,
        ..fault_free()
    };
    for plan in [faulty, Plan { crash_interval_ms: 0, partition_interval_ms: 400, ..faulty }] {
        let quiescent_ms: u64 = (0..10).map(|seed| World::new(seed, plan).run().quiescent_ms).sum();
        assert!(quiescent_ms > 1_000, "{quiescent_ms} ms quiescent: {plan:?}");
    }
}

/// One node, sometimes the leader, has a clock that is off by a week. Retention must not use it.
#[test]
fn clock_skew_does_not_delete_records_early() {
    let mut deleted = 0;
    for seed in seeds(SAMPLE) {
        let base = Plan { retention_bytes: -1, delete_interval_ms: 0, ..Plan::from_seed(seed) };
        let clock_ahead_ms = if seed.is_multiple_of(4) { -604_800_000 } else { 604_800_000 };
        // Compaction would remove records before they expire.
        let plan = Plan { retention_ms: 1_500, clock_ahead_ms, compact: false, ..base };
        deleted += World::new(seed, plan).run().deleted;
    }
    assert!(deleted > 0, "retention never deleted anything");
}

/// A leader that can send but not receive fails over as fast as a crashed one, even if the wall
/// clocks jump.
#[test]
fn leader_that_cannot_receive_steps_down() {
    const DAY_MS: i64 = 86_400_000;
    for (quiescent, clock_step_ms) in [(false, 0), (true, 0), (false, -DAY_MS), (true, -DAY_MS)] {
        for seed in 0..20 {
            let plan = Plan { groups: 6, fault_phase_ms: 1_000, ..fault_free() };
            let (led, taken_over) =
                World::new(seed, plan).isolate_leader(quiescent, clock_step_ms).unwrap();
            let context = format!(
                "seed {seed}, clock step {clock_step_ms} ms: step-down {led}, failover \
                 {taken_over}"
            );
            assert!(led < 2.5 && taken_over < 3.0, "{context}");
        }
    }
}

fn reassigning(seed: u64) -> World {
    let plan = Plan { nodes: 5, reassign_interval_ms: 400, ..Plan::from_seed(seed) };
    World::new(seed, plan)
}

/// A leader applies its own removal while it still has unsynced entries.
#[test]
fn a_leader_that_was_removed_steps_down() {
    for seed in [46, 1034] {
        reassigning(seed).run();
    }
}

/// A leader with stale metadata must not promote nodes whose replicas were deleted.
#[test]
fn leader_never_reverts_to_a_superseded_target() {
    reassigning(745).run();
}

/// A replica discards its log while a heartbeat from before its last acknowledgment is under way.
#[test]
fn a_replica_that_was_added_again_catches_up() {
    let seed = 220_322_483;
    let plan = Plan { nodes: 5, reassign_interval_ms: 400, compact: true, ..Plan::from_seed(seed) };
    World::new(seed, plan).run();
}

fn cutting_logs(seed: u64) -> Plan {
    let plan = Plan { nodes: 5, reassign_interval_ms: 400, ..Plan::from_seed(seed) };
    let plan = Plan { fault_phase_ms: 3_000, damage_interval_ms: 100, kill_percent: 100, ..plan };
    Plan { write_caching: seed.is_multiple_of(3), ..plan }
}

/// Two of three voters lose power, and the third returns just before their wait for it ends.
#[test]
fn a_replica_that_returns_in_time_keeps_its_cached_records() {
    let seed = 4_078_725_870;
    World::new(seed, Plan { write_caching: true, ..cutting_logs(seed) }).run();
}

/// A compacted replica loses the entry that added it, and must not take it for a missed removal.
#[test]
fn a_cut_log_is_not_discarded() {
    World::new(11_493, Plan { nodes: 4, ..cutting_logs(11_493) }).run();
}

/// A repaired replica is elected while its quarantined files are still being removed.
#[test]
fn a_leader_serves_only_with_a_current_high_watermark() {
    World::new(12_822, Plan { nodes: 4, ..cutting_logs(12_822) }).run();
}

#[test]
fn reassignments_complete_although_logs_are_cut() {
    for seed in seeds(SAMPLE) {
        let plan = cutting_logs(seed);
        // Write caching survives only a minority's power loss. Two of five nodes can be a majority
        // of a partition's voters, whereas only one of four may lack entries at a time.
        World::new(seed, Plan { nodes: if plan.write_caching { 4 } else { 5 }, ..plan }).run();
    }
}

/// Two of five nodes may lack entries at a time, which can be a majority of a partition's voters.
#[test]
fn a_cached_record_is_lost_only_with_its_last_copy_and_a_report() {
    for seed in seeds(SAMPLE).chain([4_199_772_285, 4_199_773_779]) {
        losing_last_copies(seed).run();
    }
    // A change in timing may require another seed.
    assert!(losing_last_copies(84).run().needs_operator, "no partition has stopped");
}

fn losing_last_copies(seed: u64) -> World {
    World::new(seed, Plan { write_caching: true, may_lose_last_copy: true, ..cutting_logs(seed) })
}

/// One node at a time loses power, while slow syncs keep records cached across membership changes.
#[test]
fn cached_writes_survive_one_power_loss_during_a_reassignment() {
    for seed in seeds(SAMPLE) {
        let plan = Plan { nodes: 4, reassign_interval_ms: 300, ..Plan::from_seed(seed) };
        let plan = Plan { write_caching: true, sync_ms: 100, crash_interval_ms: 300, ..plan };
        World::new(seed, Plan { damage_interval_ms: 0, ..plan }).run();
    }
}

#[test]
fn reassignments_complete_under_load_and_crashes() {
    let mut moves = 0;
    for seed in seeds(SAMPLE) {
        let summary = reassigning(seed).run();
        assert!(summary.commits > 0, "seed {seed} committed nothing");
        moves += summary.reassignments;
    }
    assert!(moves > 0, "no replica was moved");
}
