//! Cluster health and the restart probe.

use std::collections::BTreeMap;

use super::super::command::{ConfigChange, ConfigOp, ConfigOpKind, ConfigResource};
use super::super::health::{overview, partition_states, restart_probe, ClusterView, Leadership};
use super::super::ControllerCommand;
use super::Cluster;
use crate::image::{Image, NodeId, ReplicaGroupId, CONTROLLER_GROUP};

/// Three nodes with one RF 3 topic and one RF 1 topic on node 0.
pub(super) struct FakeView {
    image: Image,
    leaders: BTreeMap<ReplicaGroupId, Leadership>,
    pub dead: Vec<NodeId>,
    full: Vec<NodeId>,
    wrong_clocks: Vec<NodeId>,
}

impl ClusterView for FakeView {
    fn image(&self) -> &Image {
        &self.image
    }

    fn leadership(&self, group: ReplicaGroupId) -> Option<Leadership> {
        self.leaders.get(&group).cloned()
    }

    fn is_alive(&self, node: NodeId) -> bool {
        !self.dead.contains(&node)
    }

    fn controller_voters(&self) -> Vec<NodeId> {
        vec![0, 1, 2]
    }

    fn degraded_reason(&self, node: NodeId) -> Option<String> {
        self.full.contains(&node).then(|| "the disk is full".to_string())
    }

    fn skewed_clocks(&self) -> Vec<NodeId> {
        self.wrong_clocks.clone()
    }
}

pub(super) fn fake_view(min_in_sync: &str) -> FakeView {
    let mut cluster = Cluster::with_racks(&["a", "b", "c"]);
    let topics = vec![cluster.topic("three", 1, 3)];
    cluster.create(topics);
    let mut single = cluster.topic("single", -1, -1);
    single.assignments =
        vec![super::super::command::Assignment { partition: 0, replicas: vec![0] }];
    cluster.create(vec![single]);
    cluster.ok(ControllerCommand::AlterConfigs {
        changes: vec![ConfigChange {
            resource: ConfigResource::Topic("three".into()),
            ops: vec![ConfigOp {
                key: "min.insync.replicas".into(),
                op: ConfigOpKind::Set,
                value: Some(min_in_sync.into()),
            }],
        }],
        validate_only: false,
        replace: false,
    });
    let leadership =
        |leader, in_sync: &[NodeId]| Leadership { leader, epoch: 4, in_sync: in_sync.to_vec() };
    let leaders = BTreeMap::from([
        (CONTROLLER_GROUP, leadership(1, &[0, 1, 2])),
        (1, leadership(2, &[0, 1, 2])),
        (2, leadership(0, &[0])),
    ]);
    FakeView {
        image: cluster.state.image(),
        leaders,
        dead: vec![],
        full: vec![],
        wrong_clocks: vec![],
    }
}

#[test]
fn degraded_node_is_reported_with_its_reason() {
    let mut view = fake_view("1");
    (view.full, view.dead) = (vec![1, 2], vec![2]);
    let report = overview(&view, 10);
    let degraded: Vec<_> = report
        .nodes_out_of_service
        .iter()
        .map(|node| (node.node_id, node.reason.as_str()))
        .collect();
    assert_eq!(degraded, [(1, "the disk is full")]);
    assert!(report.unhealthy_reasons.contains(&"nodes_out_of_service"));
}

#[test]
fn fully_replicated_cluster_is_healthy() {
    let report = overview(&fake_view("1"), 10);
    assert!(report.is_healthy, "{report:?}");
    assert_eq!((report.controller_id, report.partitions), (Some(1), 2));
    let states: Vec<_> = partition_states(&fake_view("1"), Some("three")).collect();
    assert_eq!(states.len(), 1);
    assert_eq!((states[0].leader_id, states[0].leader_epoch), (Some(2), Some(4)));
    assert_eq!(states[0].in_sync, states[0].replicas);
}

#[test]
fn unhealthy_reasons_are_reported() {
    let mut view = fake_view("1");
    view.dead = vec![2];
    let report = overview(&view, 10);
    let reasons = ["nodes_down", "leaderless_partitions", "under_replicated_partitions"];
    assert_eq!(report.unhealthy_reasons, reasons);
    assert_eq!(report.leaderless_partitions, ["kafka/three/0"]);
    assert_eq!(report.under_replicated_partitions, ["headrace/controller/0"]);
    assert_eq!(report.under_replicated_count, 0, "the controller is not a partition");
    view.leaders.clear();
    let report = overview(&view, 1);
    assert!(report.unhealthy_reasons.contains(&"no_elected_controller"));
    assert_eq!((report.leaderless_count, report.leaderless_partitions.len()), (2, 1));
}

#[test]
fn clock_skew_is_reported_but_not_unhealthy() {
    let report = overview(&FakeView { wrong_clocks: vec![1], ..fake_view("1") }, 10);
    assert!(report.is_healthy);
    assert_eq!(report.nodes_with_wrong_clock, [1]);
}

#[test]
fn restart_probe_reports_the_impact_of_stopping_a_node() {
    // (min.insync.replicas, lagging replica, node) -> rf1, unavailable, full acks, in sync
    type Row = (&'static str, Option<NodeId>, NodeId, (usize, usize, usize, usize));
    let table: &[Row] = &[
        ("1", None, 1, (0, 0, 0, 2)),
        ("2", None, 1, (0, 0, 0, 2)),
        ("3", None, 1, (0, 0, 1, 2)),
        ("4", None, 1, (0, 0, 1, 2)), // capped at the replica count
        ("1", None, 0, (1, 0, 0, 3)),
        ("1", Some(0), 1, (0, 1, 0, 2)),
        ("1", Some(1), 1, (0, 0, 0, 1)), // the lagging node itself is safe to stop
    ];
    for (min_in_sync, lagging, node, expected) in table {
        let mut view = fake_view(min_in_sync);
        if let Some(lagging) = lagging {
            view.leaders.get_mut(&1).unwrap().in_sync.retain(|n| n != lagging);
        }
        let report = restart_probe(&view, *node, 10);
        let outcome = (
            report.risks.rf1_offline.len(),
            report.risks.unavailable.len(),
            report.risks.full_acks_produce_unavailable.len(),
            report.replicas_in_sync,
        );
        assert_eq!(outcome, *expected, "{min_in_sync} {lagging:?} {node}: {report:?}");
        assert_eq!(report.safe, expected.0 + expected.1 + expected.2 == 0);
        assert_eq!(report.is_controller, *node == 1);
        // The risk is transient if a replica can still catch up.
        let transient = if expected.1 > 0 { vec!["kafka/three/0"] } else { vec![] };
        assert_eq!(report.transient_risks, transient);
    }
    let leader_probe = restart_probe(&fake_view("1"), 2, 10);
    assert_eq!((leader_probe.leaders, leader_probe.replicas), (1, 2));
}

#[test]
fn losing_a_second_controller_is_a_risk() {
    let mut view = fake_view("1");
    view.leaders.get_mut(&CONTROLLER_GROUP).unwrap().in_sync = vec![1, 2];
    let report = restart_probe(&view, 2, 10);
    assert_eq!(report.risks.unavailable, ["headrace/controller/0"]);
    assert_eq!((report.transient_risks.len(), report.replicas_leaderless), (1, 0));
    view.leaders.clear();
    assert_eq!(restart_probe(&view, 2, 10).replicas_leaderless, 2);
}
