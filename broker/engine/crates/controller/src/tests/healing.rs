//! When healing starts and pauses, and the warnings about quorums.

use uuid::Uuid;

use super::balance::Fixture;
use crate::balance::{plan_healing, plan_internal_racks, Obstacle};
use crate::command::{
    Assignment, ConfigChange, ConfigOp, ConfigOpKind, ConfigResource, NewPartitions,
};
use crate::healing::{assess, HealingState::*};
use crate::image::NodeId;
use crate::names::CONSUMER_OFFSETS;
use crate::properties::{describe_cluster, HEALING_ENABLE};
use crate::{quorum_risks, ControllerCommand, State};

const DELAY_MS: i64 = 900_000;

fn set(fixture: &mut Fixture, key: &str, value: &str) {
    let ops = vec![ConfigOp { key: key.into(), op: ConfigOpKind::Set, value: Some(value.into()) }];
    let changes = vec![ConfigChange { resource: ConfigResource::Cluster, ops }];
    let (validate_only, replace) = (false, false);
    fixture.cluster.ok(ControllerCommand::AlterConfigs { changes, validate_only, replace });
}

fn heal(fixture: &mut Fixture, lost: NodeId, budget: usize) -> Option<Obstacle> {
    fixture.dead.push(lost);
    let (changes, obstacles) = fixture.with_inputs(true, |i| plan_healing(i, &[lost], budget));
    fixture.start(changes);
    obstacles.get(&lost).copied()
}

#[test]
fn only_new_clusters_heal_by_default() {
    for (level, expected) in [(3, false), (4, true)] {
        let (mut state, cluster_uuid) = (State::new(), Uuid::from_u128(1));
        let (seed_nodes, replicated_by_default) = (1, true);
        let commands = [
            ControllerCommand::SetFeatureLevel { level },
            ControllerCommand::SetClusterUuid { cluster_uuid, seed_nodes, replicated_by_default },
            ControllerCommand::SetFeatureLevel { level: 4 },
        ];
        (1..).zip(commands).for_each(|(index, command)| drop(state.apply(index, command).unwrap()));
        let image = State::restore(&state.snapshot()).unwrap().image();
        let entries = describe_cluster(image.layers(None));
        let described = entries.iter().find(|entry| entry.name == HEALING_ENABLE).unwrap();
        assert_eq!((image.is_healing_enabled(), described.value == "true"), (expected, expected));
    }
}

#[test]
fn healing_waits_and_says_why() {
    let mut fixture = Fixture::new(&["-"; 5]);
    fixture.create("t", 10, 3);
    let check = |fixture: &Fixture, down: &[(NodeId, i64)], state, text: &str| {
        let status = assess(&fixture.image(), &down.iter().copied().collect()).remove(0);
        assert!(status.state == state && status.message.contains(text), "{status:?}");
    };
    let (one, two) = (&[(0, DELAY_MS)], &[(0, DELAY_MS), (1, 1)]);
    check(&fixture, one, Disabled, HEALING_ENABLE);
    set(&mut fixture, HEALING_ENABLE, "true");
    check(&fixture, &[(0, DELAY_MS - 1)], Waiting, "1 min");
    check(&fixture, one, Rebuilding, "6 left");
    check(&fixture, two, Paused, "2 of 5 nodes");
    for (on, state, text) in [(true, Paused, "node 3 is in maintenance"), (false, Rebuilding, "")] {
        fixture.cluster.ok(ControllerCommand::SetMaintenance { node_id: 3, on });
        check(&fixture, one, state, text);
    }
    for (duration_ms, state, text) in [(1, Paused, "a roll holds"), (0, Rebuilding, "")] {
        let (holder, node_id, now_ms) = ("a roll".into(), None, 0);
        fixture.cluster.ok(ControllerCommand::TakePermit { holder, node_id, now_ms, duration_ms });
        check(&fixture, one, state, text);
    }
    heal(&mut fixture, 1, 100);
    fixture.finish();
    check(&fixture, &two[1..], Finished, "decommission 1");
    // Replicas that can never be rebuilt do not keep a node in the count.
    fixture.create("pairs", 10, 2);
    check(&fixture, two, Rebuilding, "");
}

#[test]
fn healing_needs_a_spare_node_with_space() {
    let mut fixture = Fixture::new(&["-"; 3]);
    fixture.create("t", 10, 3);
    fixture.set_sizes(&[1]);
    assert_eq!(heal(&mut fixture, 0, 100), Some(Obstacle::NoNode));
    fixture.add_node("-");
    fixture.disks.insert(3, 5_000_000_000);
    for _ in 0..2 {
        assert_eq!(heal(&mut fixture, 0, 100), Some(Obstacle::NoSpace));
        assert_eq!(fixture.image().replica_count(3), 4, "copies in progress count");
    }
    // The substitute's disk fills up during the copy.
    fixture.disks.insert(3, 0);
    fixture.dead.push(3);
    assert_eq!(heal(&mut fixture, 0, 100), Some(Obstacle::NoSpace));
    fixture.add_node("-");
    assert_eq!((heal(&mut fixture, 0, 100), fixture.finish()), (None, 10));
    assert_eq!([0, 3, 4].map(|id| fixture.image().replica_count(id)), [0, 0, 10]);
}

#[test]
fn a_node_that_is_out_of_service_with_a_full_disk_is_relieved() {
    let mut fixture = Fixture::new(&["-"; 4]);
    fixture.create("t", 20, 3);
    fixture.set_sizes(&[1]);
    (fixture.dead, fixture.disks) = (vec![3], [(3, 15_000_000_000)].into());
    fixture.settle(true);
    assert_eq!(fixture.image().replica_count(3), 12);
}

#[test]
fn a_manual_assignment_regains_the_rack_that_healing_cost_it() {
    let mut fixture = Fixture::new(&["a", "b", "c", "a"]);
    let mut topic = fixture.cluster.topic("t", -1, -1);
    topic.assignments = vec![Assignment { partition: 0, replicas: vec![0, 1, 2] }];
    fixture.cluster.create(vec![topic]);
    heal(&mut fixture, 2, 1);
    fixture.dead.clear();
    assert_eq!(fixture.settle(true), 2);
    assert_eq!(fixture.image().partition("t", 0).unwrap().replicas, [0, 1, 2]);
}

#[test]
fn a_reassignment_to_a_lost_node_returns_to_its_source() {
    let mut fixture = Fixture::new(&["-"; 5]);
    fixture.create("t", 1, 3);
    let partition = |fixture: &Fixture, index| fixture.image().partition("t", index).cloned();
    let before = partition(&fixture, 0).unwrap().replicas;
    heal(&mut fixture, before[1], 1);
    fixture.dead.clear();
    let added = partition(&fixture, 0).unwrap().adding[0];
    heal(&mut fixture, added, 0);
    assert_eq!(partition(&fixture, 0).unwrap().target(), before);
    let topics = vec![NewPartitions { name: "t".into(), total: 2, assignments: Vec::new() }];
    let (validate_only, avoid) = (false, Vec::new());
    fixture.cluster.ok(ControllerCommand::CreatePartitions { topics, validate_only, avoid });
    assert_eq!(partition(&fixture, 1).unwrap().replicas.len(), 3, "not the temporary four");
}

#[test]
fn only_avoidable_majorities_are_reported() {
    let mut fixture = Fixture::new(&["a", "a", "b"]);
    fixture.create("t", 4, 3);
    fixture.create("single", 4, 1);
    fixture.create(CONSUMER_OFFSETS, 2, 3);
    let risks = |fixture: &Fixture, voters: &[NodeId]| -> Vec<_> {
        let risks = quorum_risks::find(&fixture.image(), voters, &[], 9).into_iter();
        risks.map(|risk| (risk.domain, risk.controller, risk.partition_count)).collect()
    };
    assert_eq!(risks(&fixture, &[0, 1, 2]), []);
    fixture.add_node("-");
    assert_eq!(risks(&fixture, &[0, 1, 2]), [("rack a".into(), true, 6)]);
    let changes = fixture.with_inputs(true, |inputs| plan_internal_racks(inputs, 16));
    fixture.start(changes);
    assert_eq!(risks(&fixture, &[0, 2, 3]), [("rack a".into(), false, 4)]);
    fixture.settle(true);
    assert_eq!(risks(&fixture, &[3]), [("node 3".into(), true, 0)]);
}
