//! The searches of the release gate.

use crate::config::{Budget, Config, Network};
use crate::properties::Event::*;
use crate::properties::{NO_RACK_RISK, NO_SILENT_LOSS};
use crate::verify;

#[test]
#[ignore = "runs in the release gate"]
fn five_nodes_and_any_target() {
    verify(Config {
        nodes: 5,
        target_sizes: &[1, 2, 3, 4, 5],
        max_down: 1,
        violates: &[NO_RACK_RISK],
        budget: Budget { elections: 1, targets: 1, ..Budget::default() },
        reaches: &[Promotion, VoterRemoved, ChangeWaits],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn five_voters_are_reduced() {
    verify(Config {
        nodes: 5,
        replicas: 5,
        target_sizes: &[3, 4],
        max_down: 1,
        budget: Budget { elections: 1, targets: 1, ..Budget::default() },
        reaches: &[VoterRemoved, Transfer],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn two_racks_down_before_a_move() {
    verify(Config {
        nodes: 5,
        target_sizes: &[3, 4, 5],
        max_down: 2,
        stops_during_reassignments: false,
        budget: Budget { elections: 1, targets: 1, ..Budget::default() },
        reaches: &[Promotion, VoterRemoved],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn two_targets_with_a_node_down() {
    verify(Config {
        target_sizes: &[1, 2, 3],
        max_down: 1,
        violates: &[NO_RACK_RISK],
        budget: Budget { elections: 1, targets: 2, ..Budget::default() },
        reaches: &[LearnerAdded, ChangeWaits],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn two_targets_and_stale_metadata() {
    verify(Config {
        target_sizes: &[1, 2, 3],
        has_stale_metadata: true,
        budget: Budget { elections: 2, writes: 1, targets: 2, ..Budget::default() },
        reaches: &[LearnerRemoved, Transfer],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn a_move_with_lost_messages() {
    verify(Config {
        nodes: 4,
        target_sizes: &[3],
        network: Network::Lossy,
        budget: Budget { elections: 1, writes: 1, targets: 1, ..Budget::default() },
        reaches: &[Promotion, Transfer],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn damage_during_a_move() {
    verify(Config {
        nodes: 4,
        target_sizes: &[3, 4],
        budget: Budget { elections: 2, writes: 1, targets: 1, damages: 1, ..Budget::default() },
        reaches: &[Promotion, Recovered],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn damage_during_a_reduction() {
    verify(Config {
        target_sizes: &[1, 2],
        network: Network::Lossy,
        budget: Budget { elections: 1, writes: 1, targets: 1, damages: 1, ..Budget::default() },
        reaches: &[VoteForLongest, WaitForOperator],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn damage_during_growth_from_one_replica() {
    verify(Config {
        nodes: 2,
        replicas: 1,
        target_sizes: &[1, 2],
        network: Network::Lossy,
        has_stale_metadata: true,
        budget: Budget { elections: 2, writes: 1, targets: 2, damages: 1, ..Budget::default() },
        reaches: &[Promotion, VoteForLongest, WaitForOperator],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn damage_between_elections() {
    verify(Config {
        network: Network::Lossy,
        budget: Budget { elections: 2, writes: 2, damages: 1, ..Budget::default() },
        reaches: &[Recovered],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn damage_to_two_of_three_replicas() {
    verify(Config {
        network: Network::Lossy,
        budget: Budget { elections: 2, writes: 1, damages: 2, ..Budget::default() },
        reaches: &[VoteForLongest, WaitForOperator],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn damage_to_a_compacted_log() {
    verify(Config {
        network: Network::Splitting,
        is_compacted: true,
        budget: Budget { elections: 1, writes: 2, damages: 1, ..Budget::default() },
        reaches: &[Recovered],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn a_restored_node_between_elections() {
    verify(Config {
        max_down: 1,
        budget: Budget { elections: 2, writes: 2, restores: 1, ..Budget::default() },
        reaches: &[Divergence, LossReported, StaleCopy],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn a_restored_node_of_a_compacted_log() {
    verify(Config {
        max_down: 1,
        is_compacted: true,
        budget: Budget { elections: 1, writes: 2, restores: 1, ..Budget::default() },
        reaches: &[BelowHorizon, Divergence],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn a_restored_node_with_lost_messages() {
    verify(Config {
        network: Network::Splitting,
        is_compacted: true,
        violates: &[NO_SILENT_LOSS],
        budget: Budget { elections: 1, writes: 2, restores: 1, ..Budget::default() },
        reaches: &[BelowHorizon, Divergence],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn a_restored_node_during_a_move() {
    verify(Config {
        nodes: 4,
        target_sizes: &[3],
        is_compacted: true,
        budget: Budget { writes: 2, targets: 1, restores: 1, ..Budget::default() },
        reaches: &[BelowHorizon, Promotion],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn a_forced_recovery_with_split_appends() {
    verify(Config {
        max_down: 2,
        network: Network::Splitting,
        budget: Budget { elections: 2, writes: 1, recoveries: 1, ..Budget::default() },
        reaches: &[Overruled, LossReported],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn a_forced_recovery_with_stale_metadata() {
    verify(Config {
        max_down: 2,
        has_stale_metadata: true,
        budget: Budget { elections: 2, writes: 1, recoveries: 1, ..Budget::default() },
        reaches: &[Overruled, LossReported],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn a_forced_recovery_of_a_compacted_log() {
    verify(Config {
        max_down: 2,
        is_compacted: true,
        budget: Budget { elections: 1, writes: 2, recoveries: 1, ..Budget::default() },
        reaches: &[Overruled, LossReported],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn a_forced_recovery_during_a_reassignment() {
    verify(Config {
        target_sizes: &[1, 3],
        max_down: 2,
        violates: &[NO_RACK_RISK],
        budget: Budget { elections: 1, writes: 1, targets: 1, recoveries: 1, ..Budget::default() },
        reaches: &[Overruled, LossReported],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn a_forced_recovery_and_damage_with_two_replicas() {
    verify(Config {
        nodes: 2,
        replicas: 2,
        max_down: 1,
        network: Network::Lossy,
        has_stale_metadata: true,
        budget: Budget { elections: 2, writes: 1, damages: 1, recoveries: 1, ..Budget::default() },
        reaches: &[Overruled, VoteForLongest],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn two_forced_recoveries() {
    verify(Config {
        max_down: 2,
        budget: Budget { elections: 2, writes: 1, recoveries: 2, ..Budget::default() },
        reaches: &[Overruled, LossReported],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn overruled_nodes_are_assigned_again() {
    verify(Config {
        target_sizes: &[3],
        max_down: 2,
        stops_during_reassignments: false,
        network: Network::Splitting,
        budget: Budget { elections: 2, writes: 1, targets: 1, recoveries: 1, ..Budget::default() },
        reaches: &[Overruled, Divergence, Promotion],
        violates: &[NO_RACK_RISK],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn a_forced_recovery_after_damage() {
    verify(Config {
        budget: Budget { elections: 2, writes: 2, damages: 2, recoveries: 1, ..Budget::default() },
        reaches: &[Overruled, Divergence, LossReported],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn a_reduction_with_lost_messages() {
    verify(Config {
        target_sizes: &[1, 2],
        network: Network::Lossy,
        budget: Budget { elections: 2, writes: 1, targets: 1, ..Budget::default() },
        reaches: &[VoterRemoved, Transfer],
        ..Config::default()
    });
}

#[test]
#[ignore = "runs in the release gate"]
fn an_overruled_leader_completes_a_reassignment() {
    verify(Config {
        reaches: &[LossReported],
        target_sizes: &[2],
        max_down: 2,
        stops_during_reassignments: false,
        network: Network::Lossy,
        budget: Budget { elections: 2, writes: 1, targets: 1, recoveries: 1, ..Budget::default() },
        ..Config::default()
    });
}
