//! Properties of the placement model on random clusters, and its cost on a large one.

use std::time::Instant;

use proptest::collection::vec;
use proptest::prelude::*;

use super::balance::Fixture;
use super::registration;
use crate::balance::{plan_healing, PartitionLoad};
use crate::command::Assignment;
use crate::image::{Image, NodeId, Partition};
use crate::{quorum_risks, ControllerCommand};

const GB: u64 = 1_000_000_000;

impl Fixture {
    pub fn add_node(&mut self, rack: &str) {
        let id = self.image().nodes().len() as NodeId;
        let rack = (rack != "-").then(|| rack.to_owned());
        self.cluster.ok(ControllerCommand::RegisterNode(registration(id, rack)));
    }

    pub fn set_sizes(&mut self, gigabytes: &[u64]) {
        for (partition, size) in self.image().partitions().zip(gigabytes.iter().cycle()) {
            let load = PartitionLoad { bytes: size * GB, bytes_per_second: size % 7 * 1_000_000 };
            self.sizes.insert(partition.group, load);
        }
    }

    fn bytes_on(&self, id: NodeId) -> u64 {
        let image = self.image();
        let hosted = image.partitions().filter(|p| p.replicas.contains(&id));
        hosted.map(|p| self.sizes[&p.group].bytes).sum()
    }
}

/// Creates the topics on the first three nodes, and then adds the others.
fn grown(racks: &[&str], topics: &[(i32, i16)]) -> Fixture {
    let mut fixture = Fixture::new(&racks[..3]);
    for (number, &(partitions, factor)) in topics.iter().enumerate() {
        fixture.create(&format!("t{number}"), partitions, factor);
    }
    racks[3..].iter().for_each(|rack| fixture.add_node(rack));
    fixture
}

/// Asserts that each node holds and leads its share, within 10% or `slack`.
fn assert_even<'a>(image: &Image, partitions: impl Iterator<Item = &'a Partition>, slack: f64) {
    let partitions: Vec<_> = partitions.collect();
    // A node leads only what it holds, and no data is copied for the sake of one leader.
    for (width, extra) in [(usize::MAX, 1e-9), (1, 1.0)] {
        let ids: Vec<_> = partitions.iter().flat_map(|p| p.replicas.iter().take(width)).collect();
        let fair = ids.len() as f64 / image.nodes().len() as f64;
        for node in image.nodes() {
            let count = ids.iter().filter(|id| ***id == node.id).count() as f64;
            assert!(
                (count - fair).abs() <= slack.max(0.1 * fair) + extra,
                "{count} of {fair} ({width})"
            );
        }
    }
}

fn racks() -> impl Strategy<Value = Vec<&'static str>> {
    vec(proptest::sample::select(&["a", "b", "c", "d", "-"][..]), 4..12)
}

fn topics() -> impl Strategy<Value = Vec<(i32, i16)>> {
    vec((prop_oneof![1..4, 1..60], 1i16..4), 1..10)
}

proptest! {
    /// `settle` fails if a layout recurs.
    #[test]
    fn balancing_converges_and_overfills_no_disk(
        racks in racks(), topics in topics(), sizes in vec(0u64..30, 1..20),
        disks in vec(50u64..1_500, 12), leaving in proptest::option::of(0..4),
    ) {
        let mut fixture = grown(&racks, &topics);
        fixture.set_sizes(&sizes);
        fixture.disks = (0..).zip(disks.iter().map(|size| size * GB)).collect();
        if let Some(node_id) = leaving {
            fixture.cluster.ok(ControllerCommand::Decommission { node_id, on: true });
            fixture.settle(true);
            fixture.cluster.ok(ControllerCommand::UnregisterNode { node_id });
        }
        let before: Vec<u64> = (0..12).map(|id| fixture.bytes_on(id)).collect();
        fixture.settle(true);
        for (id, before) in (0..).zip(before) {
            prop_assert!(fixture.bytes_on(id) <= before.max(fixture.disks[&id] / 10 * 9));
        }
    }

    #[test]
    fn racks_are_safe_after_growth_healing_and_a_return(
        racks in racks(), topics in topics(), sizes in vec(0u64..30, 1..20), lost in 0..4,
    ) {
        let mut fixture = grown(&racks, &topics);
        fixture.set_sizes(&sizes);
        fixture.settle(true);
        prop_assert_eq!(quorum_risks::find(&fixture.image(), &[], &[], 9), []);
        let replicas = fixture.image().replica_count(lost);
        let (changes, _) = fixture.with_inputs(true, |i| plan_healing(i, &[lost], usize::MAX));
        fixture.start(changes);
        prop_assert_eq!(fixture.finish(), replicas, "only the lost replicas are copied");
        prop_assert_eq!(quorum_risks::find(&fixture.image(), &[], &[lost], 9), []);
        fixture.settle(true);
        prop_assert_eq!(quorum_risks::find(&fixture.image(), &[], &[], 9), []);
    }

    #[test]
    fn added_nodes_get_their_share_of_every_topic(
        nodes in 4usize..12, has_racks: bool, topics in topics(),
    ) {
        let racks = if has_racks { ["a", "b", "c"].repeat(nodes / 2) } else { vec!["-"; nodes] };
        let topics: Vec<_> = topics.iter().map(|&(partitions, _)| (partitions, 3)).collect();
        let mut fixture = grown(&racks, &topics);
        let (copied, image) = (fixture.settle(true), fixture.image());
        image.topics().for_each(|topic| assert_even(&image, topic.partitions.iter(), 1.0));
        assert_even(&image, image.partitions(), 2.0);
        let needed: usize = fixture.counts()[3..].iter().map(|counts| counts.0).sum();
        prop_assert!(copied <= needed + needed / 10 + 2, "{copied} copies for {needed} replicas");
    }
}

#[test]
fn a_node_that_cannot_be_relieved_does_not_stop_the_others() {
    let mut fixture = grown(&["a", "b", "c", "a", "a", "b", "b"], &[(90, 3)]);
    fixture.settle(true);
    let replicas: Vec<_> = fixture.counts().iter().map(|counts| counts.0).collect();
    assert_eq!(replicas, [30, 30, 90, 30, 30, 30, 30]);
}

#[test]
fn the_smallest_partitions_even_out_the_counts() {
    let mut fixture = grown(&["-"; 4], &[(24, 1)]);
    for (number, p) in (0..).zip(fixture.image().partitions()) {
        let bytes = if number < 12 { 1_000_000 } else { 1 };
        fixture.sizes.insert(p.group, PartitionLoad { bytes, bytes_per_second: 0 });
    }
    assert_eq!((fixture.settle(true), fixture.bytes_on(3)), (6, 6));
}

#[test]
fn headroom_outranks_even_counts_but_not_racks() {
    let mut fixture = Fixture::new(&["a", "a", "b", "c"]);
    fixture.create("t", 20, 3);
    fixture.set_sizes(&[1]);
    fixture.disks = (0..).zip([5, 100, 21, 100].map(|size| size * GB)).collect();
    fixture.settle(true);
    assert_eq!([0, 1, 2, 3].map(|id| fixture.image().replica_count(id)), [4, 16, 20, 20]);
    fixture.cluster.ok(ControllerCommand::SetLowOnSpace { nodes: vec![0, 2] });
    fixture.create("new", 10, 3);
    assert_eq!([0, 1, 2, 3].map(|id| fixture.image().replica_count(id)), [4, 26, 30, 30]);
}

fn resident_mib(field: &str) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let kib = status.split(field).nth(1).and_then(|rest| rest.split_whitespace().next());
    kib.unwrap().parse::<u64>().unwrap() >> 10
}

fn measure(name: &str, step: impl FnOnce() -> usize) -> usize {
    let started = Instant::now();
    let changes = step();
    let (elapsed, peak) = (started.elapsed(), resident_mib("VmHWM:"));
    println!("{name}: {changes} changes in {elapsed:.2?}, peak {peak} MiB");
    changes
}

#[test]
#[ignore = "measures the planner: docs/plan/sizing.md"]
fn a_million_partitions() {
    let mut fixture = Fixture::new(&["a", "b", "c"].repeat(333));
    let mut topics = Vec::new();
    for number in 0..1_000 {
        let mut topic = fixture.cluster.topic(&format!("t{number}"), -1, -1);
        let assign = |partition: i32| {
            let (first, stride) = (number + partition, 1 + 3 * (number % 100));
            let replicas = (0..3).map(|position| (first + position * stride) % 999).collect();
            Assignment { partition, replicas }
        };
        topic.assignments = (0..1_000).map(assign).collect();
        topics.push(topic);
        if topics.len() == 10 {
            fixture.cluster.create(std::mem::take(&mut topics));
        }
    }
    assert_eq!(fixture.image().groups().len(), 1_000_000);
    fixture.cluster.ok(ControllerCommand::ReleasePartitions);
    fixture.set_sizes(&[1, 2, 3, 4, 5, 6, 9]);
    println!("metadata and sizes: {} MiB", resident_mib("VmRSS:"));
    assert_eq!(measure("balanced", || fixture.next(16, true).len()), 0);
    let heal = || fixture.with_inputs(true, |i| plan_healing(i, &[0], usize::MAX)).0.len();
    assert_eq!(measure("healing", heal), fixture.image().replica_count(0));
    fixture.set_sizes(&[1]);
    fixture.disks = (0..999).map(|id| (id, [10_000 * GB, 40_000 * GB][id as usize % 2])).collect();
    assert!(measure("unequal disks", || fixture.next(16, true).len()) >= 16);
    fixture.disks.clear();
    fixture.add_node("a");
    assert!(measure("added node", || fixture.next(10_000, true).len()) >= 2_700);
    measure("creation", || {
        fixture.create("new", 10_000, 3);
        10_000
    });
}
