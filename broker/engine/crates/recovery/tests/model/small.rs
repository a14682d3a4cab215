//! The searches that run with the other tests.

use crate::config::{Budget, Config, Network, Safeguard};
use crate::properties::Event::*;
use crate::properties::{
    KEEPS_QUORUM, NO_LOSS, NO_RACK_RISK, NO_REVIVED_KEY, NO_SILENT_LOSS, RECOVERY_WINS,
};
use crate::{refute, verify};

fn reductions() -> Config {
    Config {
        target_sizes: &[1, 2],
        max_down: 1,
        budget: Budget { elections: 1, targets: 1, ..Budget::default() },
        reaches: &[VoterRemoved, Transfer, Finalized, ChangeWaits],
        ..Config::default()
    }
}

#[test]
fn reductions_with_a_node_down() {
    verify(reductions());
}

#[test]
fn without_the_quorum_guard_a_reduction_loses_its_majority() {
    refute(KEEPS_QUORUM, Config { disabled: Some(Safeguard::QuorumGuard), ..reductions() });
}

fn racks() -> Config {
    Config {
        nodes: 5,
        target_sizes: &[3],
        max_down: 1,
        stops_during_reassignments: false,
        budget: Budget { elections: 1, targets: 1, ..Budget::default() },
        reaches: &[LearnerAdded, Promotion, VoterRemoved, Transfer, Finalized],
        ..Config::default()
    }
}

#[test]
fn moves_between_racks() {
    verify(racks());
}

#[test]
fn with_early_promotions_a_move_depends_on_one_rack() {
    refute(NO_RACK_RISK, Config { disabled: Some(Safeguard::LatePromotion), ..racks() });
}

fn tombstones() -> Config {
    Config {
        network: Network::Splitting,
        is_compacted: true,
        budget: Budget { writes: 2, restores: 1, ..Budget::default() },
        reaches: &[BelowHorizon, StaleCopy, Recovered],
        ..Config::default()
    }
}

#[test]
fn a_restored_node_and_expired_tombstones() {
    verify(tombstones());
}

#[test]
fn without_the_horizon_a_restored_node_revives_a_key() {
    refute(NO_REVIVED_KEY, Config { disabled: Some(Safeguard::Horizon), ..tombstones() });
}

fn forced_recovery() -> Config {
    Config {
        max_down: 2,
        network: Network::Lossy,
        budget: Budget { elections: 1, writes: 1, recoveries: 1, ..Budget::default() },
        reaches: &[Overruled, LossReported],
        ..Config::default()
    }
}

#[test]
fn a_forced_recovery_and_returning_nodes() {
    verify(forced_recovery());
}

#[test]
fn without_recovery_numbers_the_overruled_history_wins() {
    refute(
        RECOVERY_WINS,
        Config { disabled: Some(Safeguard::RecoveryNumber), ..forced_recovery() },
    );
}

#[test]
fn a_move_with_a_node_down() {
    verify(Config {
        nodes: 4,
        target_sizes: &[3],
        max_down: 1,
        budget: Budget { elections: 1, targets: 1, ..Budget::default() },
        reaches: &[LearnerAdded, Promotion, VoterRemoved, Transfer, Finalized],
        ..Config::default()
    });
}

#[test]
fn changed_targets_and_stale_metadata() {
    verify(Config {
        nodes: 4,
        target_sizes: &[3],
        has_stale_metadata: true,
        budget: Budget { targets: 2, ..Budget::default() },
        reaches: &[LearnerRemoved, Finalized],
        ..Config::default()
    });
}

#[test]
fn damage_to_one_of_three_replicas() {
    verify(Config {
        network: Network::Lossy,
        budget: Budget { elections: 1, writes: 1, damages: 1, ..Budget::default() },
        reaches: &[Recovered],
        ..Config::default()
    });
}

#[test]
fn damage_to_two_replicas() {
    verify(Config {
        nodes: 2,
        replicas: 2,
        network: Network::Lossy,
        budget: Budget { elections: 2, writes: 1, damages: 2, ..Budget::default() },
        reaches: &[VoteForLongest, WaitForOperator, Recovered],
        ..Config::default()
    });
}

#[test]
fn damage_during_a_reduction() {
    verify(Config {
        nodes: 2,
        replicas: 2,
        target_sizes: &[1],
        network: Network::Lossy,
        budget: Budget { elections: 1, writes: 1, targets: 1, damages: 1, ..Budget::default() },
        reaches: &[VoteForLongest, WaitForOperator],
        ..Config::default()
    });
}

#[test]
fn damage_and_a_forced_recovery() {
    verify(Config {
        nodes: 2,
        replicas: 2,
        budget: Budget { elections: 2, writes: 1, damages: 2, recoveries: 1, ..Budget::default() },
        reaches: &[VoteForLongest, WaitForOperator],
        ..Config::default()
    });
}

#[test]
fn a_restored_node_in_an_election() {
    verify(Config {
        max_down: 1,
        budget: Budget { elections: 1, writes: 1, restores: 1, ..Budget::default() },
        reaches: &[Divergence, LossReported],
        ..Config::default()
    });
}

#[test]
fn a_forced_recovery_and_stale_metadata() {
    verify(Config {
        max_down: 2,
        has_stale_metadata: true,
        budget: Budget { elections: 1, recoveries: 1, ..Budget::default() },
        reaches: &[Overruled],
        ..Config::default()
    });
}

// The known limits of README.md. If one of these tests fails, the limit may be gone.

#[test]
fn limit_a_learner_fails_between_two_promotions() {
    refute(
        NO_RACK_RISK,
        Config {
            nodes: 5,
            target_sizes: &[5],
            max_down: 1,
            budget: Budget { targets: 1, ..Budget::default() },
            ..Config::default()
        },
    );
}

#[test]
fn limit_a_voter_and_a_learner_fail_during_a_move() {
    refute(
        NO_RACK_RISK,
        Config {
            nodes: 5,
            target_sizes: &[3],
            max_down: 1,
            budget: Budget { targets: 1, ..Budget::default() },
            ..Config::default()
        },
    );
}

#[test]
fn limit_the_target_changes_between_two_removals() {
    refute(
        NO_RACK_RISK,
        Config {
            nodes: 4,
            target_sizes: &[1, 3],
            budget: Budget { targets: 2, ..Budget::default() },
            ..Config::default()
        },
    );
}

#[test]
fn limit_a_paused_leader_commits_with_a_replica_that_lost_its_vote() {
    refute(
        NO_LOSS,
        Config {
            network: Network::Lossy,
            has_paused_leaders: true,
            budget: Budget { elections: 1, writes: 1, damages: 1, ..Budget::default() },
            ..Config::default()
        },
    );
}

#[test]
fn limit_only_the_restored_node_knew_that_a_record_was_committed() {
    refute(
        NO_SILENT_LOSS,
        Config {
            network: Network::Lossy,
            budget: Budget { elections: 1, writes: 1, restores: 1, ..Budget::default() },
            ..Config::default()
        },
    );
}

#[test]
fn limit_a_restored_log_is_cut_before_it_is_compacted() {
    refute(
        NO_REVIVED_KEY,
        Config {
            is_compacted: true,
            budget: Budget { writes: 2, damages: 1, restores: 1, ..Budget::default() },
            ..Config::default()
        },
    );
}
