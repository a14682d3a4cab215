//! Automatic partition balancing.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::{registration, Cluster};
use crate::balance::{plan, plan_for, BalanceGoal, BalanceInputs, PartitionLoad};
use crate::command::{
    Assignment, ConfigChange, ConfigOp, ConfigOpKind, ConfigResource, Reassignment,
};
use crate::image::{Image, NodeId, ReplicaGroupId};
use crate::{ControllerCommand, ControllerReply};

pub(super) struct Fixture {
    pub cluster: Cluster,
    pub sizes: HashMap<ReplicaGroupId, PartitionLoad>,
    pub disks: BTreeMap<NodeId, u64>,
    pub dead: Vec<NodeId>,
}

impl Fixture {
    pub fn new(racks: &[&str]) -> Fixture {
        let (sizes, disks, dead) = Default::default();
        Fixture { cluster: Cluster::with_racks(racks), sizes, disks, dead }
    }

    pub fn create(&mut self, name: &str, partitions: i32, factor: i16) {
        let topic = self.cluster.topic(name, partitions, factor);
        assert_eq!(self.cluster.create(vec![topic])[0].error, None);
    }

    pub fn image(&self) -> Image {
        self.cluster.state.image()
    }

    pub fn next(&self, budget: usize, rebalance: bool) -> Vec<Reassignment> {
        self.with_inputs(true, |inputs| plan(inputs, budget, rebalance))
    }

    pub fn with_inputs<T>(
        &self,
        preserve_manual: bool,
        run: impl FnOnce(&BalanceInputs<'_>) -> T,
    ) -> T {
        let image = self.image();
        let (can_receive, has_leader) = (|id| !self.dead.contains(&id), |_| true);
        let (disks, sizes) = (&self.disks, &self.sizes);
        let (can_receive, has_leader) = (&can_receive, &has_leader);
        run(&BalanceInputs {
            image: &image,
            sizes,
            disks,
            can_receive,
            has_leader,
            preserve_manual,
        })
    }

    pub fn start(&mut self, changes: Vec<Reassignment>) {
        let (allow_factor_change, automatic) = (false, true);
        let command =
            ControllerCommand::AlterReassignments { changes, allow_factor_change, automatic };
        let ControllerReply::Reassignments(errors) = self.cluster.ok(command) else { panic!() };
        assert!(errors.iter().all(Option::is_none), "{errors:?}");
    }

    /// Finishes all reassignments and returns the number of replicas moved.
    pub fn finish(&mut self) -> usize {
        let mut copied = 0;
        for p in self.image().partitions().filter(|p| p.is_reassigning()) {
            copied += p.adding.len();
            let (group, replicas, version) = (p.group, p.target(), Some(p.target_version));
            self.cluster.ok(ControllerCommand::FinishReassignment {
                group,
                replicas,
                version,
                recovery: 0,
            });
        }
        copied
    }

    /// Applies plans until none is left and returns the number of replicas moved.
    pub fn settle(&mut self, rebalance: bool) -> usize {
        let (mut copied, mut layouts) = (0, BTreeSet::new());
        for _ in 0..500 {
            copied += self.finish();
            let layout: Vec<_> = self.image().partitions().map(|p| p.replicas.clone()).collect();
            assert!(layouts.insert(layout), "the balancer oscillates");
            let changes = self.next(16, rebalance);
            if changes.is_empty() {
                return copied;
            }
            self.start(changes);
        }
        panic!("the balancer did not converge");
    }

    /// Returns each node's replica count and leader count.
    pub fn counts(&self) -> Vec<(usize, usize)> {
        let image = self.image();
        let all = || image.partitions();
        let count = |id: NodeId| {
            let leads = all().filter(|p| p.replicas[0] == id).count();
            (all().filter(|p| p.replicas.contains(&id)).count(), leads)
        };
        image.nodes().map(|node| count(node.id)).collect()
    }
}

#[test]
fn decommissioning_drains_the_node_and_respects_racks() {
    let mut fixture = Fixture::new(&["a", "b", "c", "a", "b"]);
    fixture.create("t", 50, 3);
    fixture.cluster.ok(ControllerCommand::Decommission { node_id: 1, on: true });
    assert_eq!(fixture.next(5, false).len(), 5, "limited by the budget");
    fixture.settle(false);
    let counts = fixture.counts();
    assert_eq!(counts[1], (0, 0));
    // Rack b has node 4 only, which holds a replica of each partition.
    assert_eq!(counts[4].0, 50, "{counts:?}");
    fixture.cluster.ok(ControllerCommand::UnregisterNode { node_id: 1 });
    let again = fixture.cluster.run(ControllerCommand::RegisterNode(registration(1, None)));
    assert!(again.unwrap_err().message.contains("decommissioned"));
}

#[test]
fn decommission_requires_enough_remaining_nodes() {
    let mut fixture = Fixture::new(&["-"; 3]);
    fixture.create("t", 1, 3);
    let decommission = ControllerCommand::Decommission { node_id: 0, on: true };
    let rejected = fixture.cluster.run(decommission.clone()).unwrap_err();
    assert!(rejected.message.contains("topic 't' has 3 replicas"), "{rejected}");
    fixture.cluster.ok(ControllerCommand::RegisterNode(registration(3, None)));
    fixture.cluster.ok(decommission.clone());
    assert!(fixture.cluster.run(ControllerCommand::Decommission { node_id: 1, on: true }).is_err());
    // Canceling the decommission reverts its reassignments.
    let before = fixture.image().partition("t", 0).unwrap().replicas.clone();
    let changes = fixture.next(16, false);
    fixture.start(changes);
    assert!(fixture.image().partition("t", 0).unwrap().is_reassigning());
    fixture.cluster.ok(ControllerCommand::Decommission { node_id: 0, on: false });
    assert_eq!(fixture.image().partition("t", 0).unwrap().target(), before);
}

#[test]
fn balancing_converges_after_a_node_joins() {
    let mut fixture = Fixture::new(&["a", "b", "c"]);
    fixture.create("t", 60, 3);
    assert_eq!(fixture.settle(true), 0, "it was placed evenly");
    fixture.cluster.ok(ControllerCommand::RegisterNode(registration(3, Some("a".into()))));
    let copied = fixture.settle(true);
    let counts = fixture.counts();
    // Nodes 0 and 3 share rack a, so replicas can move only between them.
    assert_eq!(counts.iter().map(|c| c.0).sum::<usize>(), 180);
    assert!(counts[3].0.abs_diff(30) <= 4 && copied == counts[3].0, "{counts:?} {copied}");
    let led: Vec<usize> = counts.iter().map(|c| c.1).collect();
    assert!(led.iter().all(|led| (12..=18).contains(led)), "{led:?}");
    assert_eq!(fixture.settle(true), 0);
}

#[test]
fn disk_usage_is_balanced() {
    let mut fixture = Fixture::new(&["-"; 4]);
    fixture.create("t", 40, 2);
    let image = fixture.image();
    for p in &image.topic("t").unwrap().partitions {
        let bytes = if p.replicas.contains(&0) { 5_000_000_000 } else { 500_000_000 };
        fixture.sizes.insert(p.group, PartitionLoad { bytes, bytes_per_second: 0 });
    }
    assert!(fixture.settle(true) > 0);
    let image = fixture.image();
    let on_node = |id: NodeId| {
        let hosted = image.partitions().filter(|p| p.replicas.contains(&id));
        hosted.map(|p| fixture.sizes[&p.group].bytes as f64).sum::<f64>()
    };
    let mean = (0..4).map(on_node).sum::<f64>() / 4.0;
    assert!(
        (0..4).all(|id| (on_node(id) / mean - 1.0).abs() < 0.25),
        "{:?}",
        [0, 1, 2, 3].map(on_node)
    );
}

#[test]
fn replicas_spread_across_racks_unless_manually_assigned() {
    let mut fixture = Fixture::new(&["a", "a", "b"]);
    fixture.create("loose", 1, 2);
    let changes =
        vec![Reassignment { topic: "loose".into(), partition: 0, replicas: Some(vec![1, 0]) }];
    fixture.start(changes);
    fixture.settle(false);
    fixture.cluster.ok(ControllerCommand::ReleasePartitions);
    let mut placed = fixture.cluster.topic("placed", -1, -1);
    placed.assignments = vec![Assignment { partition: 0, replicas: vec![0, 1] }];
    fixture.cluster.create(vec![placed]);
    fixture.settle(true);
    let replicas_of =
        |fixture: &Fixture, topic| fixture.image().partition(topic, 0).unwrap().replicas.clone();
    assert_eq!(
        (replicas_of(&fixture, "loose"), replicas_of(&fixture, "placed")),
        (vec![1, 2], vec![0, 1])
    );
    fixture.cluster.ok(ControllerCommand::ReleasePartitions);
    fixture.settle(true);
    assert_eq!(replicas_of(&fixture, "placed"), [0, 2]);
}

#[test]
fn leaders_move_to_preferred_racks() {
    let mut fixture = Fixture::new(&["a", "b", "c"]);
    fixture.create("near", 9, 3);
    let (key, value) = ("redpanda.leaders.preference".into(), Some("racks:b".into()));
    let ops = vec![ConfigOp { key, op: ConfigOpKind::Set, value }];
    let changes = vec![ConfigChange { resource: ConfigResource::Topic("near".into()), ops }];
    let (validate_only, replace) = (false, false);
    fixture.cluster.ok(ControllerCommand::AlterConfigs { changes, validate_only, replace });
    assert_eq!(fixture.settle(true), 0, "nothing is copied");
    assert_eq!(fixture.counts(), [(9, 0), (9, 9), (9, 0)]);
}

#[test]
fn down_nodes_receive_no_replicas() {
    let mut fixture = Fixture::new(&["-"; 5]);
    fixture.create("t", 10, 3);
    fixture.dead = vec![4];
    fixture.cluster.ok(ControllerCommand::Decommission { node_id: 0, on: true });
    let before = fixture.counts()[4].0;
    fixture.settle(false);
    assert_eq!((fixture.counts()[0].0, fixture.counts()[4].0), (0, before));
}

#[test]
fn plans_meet_the_requested_goal() {
    let mut fixture = Fixture::new(&["a", "b", "c", "a"]);
    fixture.create("t", 12, 2);
    let replicas = |goal: &BalanceGoal| {
        let changes = fixture.with_inputs(false, |inputs| plan_for(inputs, goal, 100));
        changes.into_iter().map(|change| change.replicas.unwrap()).collect::<Vec<_>>()
    };
    let emptied = replicas(&BalanceGoal::Drain(1));
    let image = fixture.image();
    let on_node = image.topic("t").unwrap().partitions.iter().filter(|p| p.replicas.contains(&1));
    assert_eq!(emptied.len(), on_node.count());
    assert!(emptied.iter().all(|nodes| nodes.len() == 2 && !nodes.contains(&1)));
    let more = replicas(&BalanceGoal::ReplicationFactor("t".into(), 3));
    let racks = |nodes: &Vec<NodeId>| nodes.contains(&1) && nodes.contains(&2);
    assert!(more.len() == 12 && more.iter().all(racks), "one in each rack: {more:?}");
    let less = replicas(&BalanceGoal::ReplicationFactor("t".into(), 1));
    let leaders: Vec<_> =
        image.topic("t").unwrap().partitions.iter().map(|p| p.replicas[0]).collect();
    assert_eq!(less.concat(), leaders, "leaders keep their replicas");
    assert!(
        replicas(&BalanceGoal::ReplicationFactor("t".into(), 2)).is_empty()
            && replicas(&BalanceGoal::Rebalance).is_empty()
    );
}
