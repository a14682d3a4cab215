//! Starting, replacing, canceling and finishing reassignments.

use super::Cluster;
use crate::command::Reassignment;
use crate::image::{ForcedRecovery, NodeId};
use crate::{ControllerCommand, ControllerReply, State, FEATURE_LEVEL_MAX};

fn reassign(cluster: &mut Cluster, replicas: Option<&[NodeId]>, allow_factor_change: bool) -> i16 {
    let change = Reassignment {
        topic: "t".into(),
        partition: 0,
        replicas: replicas.map(<[NodeId]>::to_vec),
    };
    let command = ControllerCommand::AlterReassignments {
        changes: vec![change],
        allow_factor_change,
        automatic: false,
    };
    match cluster.ok(command) {
        ControllerReply::Reassignments(results) => results[0].as_ref().map_or(0, |e| e.code.0),
        other => panic!("unexpected {other:?}"),
    }
}

/// Returns the replicas, adding, removing and initial members of `t`'s partition.
fn assignment(cluster: &Cluster) -> [Vec<NodeId>; 4] {
    let image = cluster.state.image();
    let p = image.partition("t", 0).expect("exists").clone();
    [p.replicas, p.adding, p.removing, p.initial_members]
}

/// Five nodes and `t` on 0, 1 and 2.
fn setup() -> (Cluster, u64) {
    setup_at_level(FEATURE_LEVEL_MAX)
}

fn setup_at_level(level: i32) -> (Cluster, u64) {
    let mut cluster = Cluster::at_level(level, &["-"; 5]);
    let mut topic = cluster.topic("t", -1, -1);
    let replicas = vec![0, 1, 2];
    topic.assignments = vec![crate::command::Assignment { partition: 0, replicas }];
    let group = cluster.create(vec![topic])[0].groups[0];
    (cluster, group)
}

fn version(cluster: &Cluster) -> u64 {
    cluster.state.image().partition("t", 0).expect("exists").target_version
}

fn finish_version(cluster: &mut Cluster, group: u64, replicas: &[NodeId], version: u64) -> bool {
    let (replicas, version) = (replicas.to_vec(), Some(version));
    cluster
        .run(ControllerCommand::FinishReassignment { group, replicas, version, recovery: 0 })
        .is_ok()
}

fn finish(cluster: &mut Cluster, group: u64, replicas: &[NodeId]) -> bool {
    let version = version(cluster);
    finish_version(cluster, group, replicas, version)
}

#[test]
fn replicas_are_added_before_others_leave() {
    let (mut cluster, group) = setup();
    assert_eq!(reassign(&mut cluster, Some(&[3, 0, 4]), false), 0);
    let moving = [vec![3, 0, 4, 1, 2], vec![3, 4], vec![1, 2], vec![0, 1, 2]];
    assert_eq!(assignment(&cluster), moving);
    let restored = State::restore(&cluster.state.snapshot()).expect("valid");
    assert_eq!(restored.image().partition("t", 0), cluster.state.image().partition("t", 0));
    assert!(!finish(&mut cluster, group, &[0, 1, 2]), "not the target");
    assert!(finish(&mut cluster, group, &[3, 0, 4]));
    assert_eq!(assignment(&cluster), [vec![3, 0, 4], vec![], vec![], vec![0, 1, 2]]);
    assert!(!finish(&mut cluster, group, &[3, 0, 4]), "once");
    assert_eq!(reassign(&mut cluster, Some(&[0, 1, 2]), false), 0);
    assert_eq!(assignment(&cluster)[3], [0, 1, 2], "the initial members never change");
}

#[test]
fn reassignment_can_be_replaced_or_canceled() {
    let (mut cluster, _) = setup();
    assert_eq!(reassign(&mut cluster, None, true), 85);
    assert_eq!(reassign(&mut cluster, Some(&[0, 1, 3]), true), 0);
    assert_eq!(reassign(&mut cluster, Some(&[0, 1, 4]), true), 0);
    let next = [vec![0, 1, 4, 3, 2], vec![4], vec![3, 2], vec![0, 1, 2]];
    assert_eq!(assignment(&cluster), next, "node 3 may have joined, so it must be removed");
    assert_eq!(reassign(&mut cluster, None, true), 0);
    let reverted = [vec![0, 1, 2, 4, 3], vec![2], vec![4, 3], vec![0, 1, 2]];
    assert_eq!(assignment(&cluster), reverted, "reverts to the original replicas");
}

#[test]
fn replicas_whose_removal_is_abandoned_are_added_until_the_leader_reports_them() {
    let (all, reordered) = (&[0, 1, 2][..], &[2, 1, 0][..]);
    for (next, target, adding) in [
        (None, all, &[1, 2][..]),
        (Some(all), all, &[1, 2][..]),
        (Some(reordered), reordered, &[2, 1][..]),
        (Some(&[0, 1][..]), &[0, 1][..], &[1][..]),
    ] {
        let (mut cluster, group) = setup();
        assert_eq!(reassign(&mut cluster, Some(&[0]), true), 0);
        for _repeated in 0..2 {
            assert_eq!(reassign(&mut cluster, next, true), 0);
            assert_eq!(assignment(&cluster)[1], adding, "{next:?}");
        }
        assert!(finish(&mut cluster, group, target));
        assert_eq!(assignment(&cluster), [target, &[], &[], all].map(<[NodeId]>::to_vec));
    }
}

#[test]
fn recommissioned_node_is_added_again() {
    let (mut cluster, group) = setup();
    cluster.ok(ControllerCommand::Decommission { node_id: 2, on: true });
    assert_eq!(reassign(&mut cluster, Some(&[0, 1]), true), 0);
    cluster.ok(ControllerCommand::Decommission { node_id: 2, on: false });
    assert_eq!(assignment(&cluster), [vec![0, 1, 2], vec![2], vec![], vec![0, 1, 2]]);
    assert!(finish(&mut cluster, group, &[0, 1, 2]));
}

#[test]
fn replication_factor_cannot_grow_to_need_a_node_that_is_leaving() {
    for (level, code) in [(4, 0), (5, crate::error::ErrorCode::INVALID_REPLICATION_FACTOR.0)] {
        let (mut cluster, _) = setup_at_level(level);
        cluster.ok(ControllerCommand::Decommission { node_id: 2, on: true });
        assert_eq!(reassign(&mut cluster, Some(&[0, 1, 2, 3]), true), 0);
        assert_eq!(reassign(&mut cluster, Some(&[0, 1, 2, 3, 4]), true), code);
        let mut topic = cluster.topic("wide", -1, -1);
        let replicas = vec![0, 1, 2, 3, 4];
        topic.assignments = vec![crate::command::Assignment { partition: 0, replicas }];
        cluster.create(vec![topic]);
        assert_eq!(cluster.state.image().topic("wide").is_some(), code == 0);
    }
}

/// Release 0.3.0 applies the same commands at this level.
#[test]
fn canceled_removal_adds_nothing_at_level_3() {
    let (mut cluster, _) = setup_at_level(3);
    assert_eq!(reassign(&mut cluster, Some(&[0]), true), 0);
    assert_eq!(reassign(&mut cluster, None, true), 0);
    assert_eq!(assignment(&cluster), [vec![0, 1, 2], vec![], vec![], vec![0, 1, 2]]);
}

#[test]
fn finishing_a_stale_target_version_is_rejected() {
    let (mut cluster, group) = setup();
    assert_eq!(version(&cluster), 0);
    assert_eq!(reassign(&mut cluster, Some(&[0, 1, 3]), true), 0);
    let older = version(&cluster);
    assert_eq!(reassign(&mut cluster, Some(&[0, 1, 4]), true), 0);
    assert_eq!(reassign(&mut cluster, Some(&[0, 1, 3]), true), 0);
    assert!(version(&cluster) > older && older > 0);
    assert!(!finish_version(&mut cluster, group, &[0, 1, 3], older));
    assert!(finish(&mut cluster, group, &[0, 1, 3]));
}

#[test]
fn invalid_reassignments_are_rejected() {
    let (mut cluster, _) = setup();
    for bad in [&[][..], &[0, 0, 1], &[0, 1, 9], &[-1, 0, 1]] {
        assert_eq!(reassign(&mut cluster, Some(bad), true), 39, "{bad:?}");
    }
    assert_eq!(reassign(&mut cluster, Some(&[0, 1]), false), 38);
    assert_eq!(reassign(&mut cluster, Some(&[0, 1]), true), 0);
    let change = Reassignment { topic: "t".into(), partition: 7, replicas: Some(vec![0]) };
    let changes = vec![change];
    let unknown = ControllerCommand::AlterReassignments {
        changes,
        allow_factor_change: true,
        automatic: false,
    };
    let ControllerReply::Reassignments(results) = cluster.ok(unknown) else { panic!() };
    assert_eq!(results[0].as_ref().map(|e| e.code.0), Some(3));
}

#[test]
fn a_recovery_is_abandoned_while_an_earlier_history_completes_reassignments() {
    let (mut cluster, group) = setup();
    let recovery = ForcedRecovery {
        number: 1,
        last_term: 3,
        last_index: 9,
        end_offset: 5,
        first_gap: None,
        is_abandoned: false,
    };
    cluster.ok(ControllerCommand::RecordRecovery { group, recovery });
    for (node, recovery, is_abandoned) in
        [(0, 1, false), (1, 0, true), (2, 1, false), (3, 2, false)]
    {
        assert_eq!(reassign(&mut cluster, Some(&[node]), true), 0);
        let (replicas, version) = (vec![node], None);
        cluster.ok(ControllerCommand::FinishReassignment { group, replicas, version, recovery });
        let image = cluster.state.image();
        assert_eq!(
            image.partition("t", 0).expect("exists").recoveries[0].is_abandoned,
            is_abandoned
        );
    }
}
