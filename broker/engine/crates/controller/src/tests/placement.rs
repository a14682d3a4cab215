//! Placement invariants across cluster layouts and topic sequences.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::{registration, Cluster, ControllerCommand};
use crate::image::{Image, NodeId};

fn rack_of(image: &Image, node: NodeId) -> String {
    let node = image.node(node).unwrap();
    node.rack.clone().unwrap_or_else(|| format!("alone-{}", node.id))
}

/// Returns the minimum rack count per partition and the replica and leader imbalance across nodes.
fn spread(image: &Image, topic: &str) -> (usize, usize, usize) {
    let topic = image.topic(topic).unwrap();
    let mut min_racks = usize::MAX;
    let mut replicas: BTreeMap<NodeId, usize> = image.nodes().map(|n| (n.id, 0)).collect();
    let mut leaders = replicas.clone();
    for partition in &topic.partitions {
        let racks: BTreeSet<String> =
            partition.replicas.iter().map(|n| rack_of(image, *n)).collect();
        min_racks = min_racks.min(racks.len());
        *leaders.get_mut(&partition.replicas[0]).unwrap() += 1;
        for node in &partition.replicas {
            *replicas.get_mut(node).unwrap() += 1;
        }
    }
    let gap = |m: &BTreeMap<NodeId, usize>| m.values().max().unwrap() - m.values().min().unwrap();
    (min_racks, gap(&replicas), gap(&leaders))
}

/// Each row is (racks, partitions, factor, expected result of `spread`).
#[test]
fn placement_has_the_expected_spread() {
    type Row = (&'static [&'static str], i32, i16, (usize, usize, usize));
    let table: &[Row] = &[
        (&["a", "b", "c"], 12, 3, (3, 0, 0)),
        (&["a", "b", "c"], 12, 2, (2, 0, 0)),
        (&["a", "b", "c"], 7, 2, (2, 1, 1)),
        (&["-", "-", "-"], 12, 3, (3, 0, 0)),
        (&["-", "-", "-"], 50, 1, (1, 1, 1)),
        (&["a", "a", "b", "b", "c", "c"], 12, 3, (3, 0, 0)),
        (&["a", "a", "b", "b"], 8, 2, (2, 0, 0)),
        (&["a", "a", "b", "b"], 8, 3, (2, 0, 0)),
        (&["a", "a", "a"], 9, 3, (1, 0, 0)),
        (&["a", "b", "c", "d", "e"], 5, 3, (3, 0, 0)),
    ];
    for (racks, partitions, factor, expected) in table {
        let mut cluster = Cluster::with_racks(racks);
        let topic = cluster.topic("t", *partitions, *factor);
        cluster.create(vec![topic]);
        let actual = spread(&cluster.state.image(), "t");
        assert_eq!(actual, *expected, "{racks:?} {partitions} {factor}");
    }
}

#[test]
fn many_single_partition_topics_even_out() {
    let mut cluster = Cluster::with_racks(&["a", "b", "c"]);
    for n in 0..30 {
        let topic = cluster.topic(&format!("t{n}"), 1, 1);
        cluster.create(vec![topic]);
    }
    let mut count = BTreeMap::new();
    for topic in cluster.state.image().topics() {
        *count.entry(topic.partitions[0].replicas[0]).or_insert(0) += 1;
    }
    assert_eq!(count, BTreeMap::from([(0, 10), (1, 10), (2, 10)]));
}

/// Returns (maximum per shard, fair share) for leaders and for replicas.
fn busiest_shard(image: &Image, shards: u64) -> [(usize, usize); 2] {
    let mut leaders: BTreeMap<(NodeId, u64), usize> = BTreeMap::new();
    let mut replicas = leaders.clone();
    for partition in image.partitions() {
        let shard = partition.group % shards;
        *leaders.entry((partition.replicas[0], shard)).or_default() += 1;
        for node in &partition.replicas {
            *replicas.entry((*node, shard)).or_default() += 1;
        }
    }
    let total_shards = image.nodes().count() * usize::try_from(shards).unwrap();
    [leaders, replicas].map(|by_shard| {
        let fair = by_shard.values().sum::<usize>().div_ceil(total_shards);
        (by_shard.into_values().max().unwrap(), fair)
    })
}

/// With plain round-robin, these node and shard counts would concentrate leaders on few shards.
#[test]
fn leaders_are_spread_across_shards() {
    for (nodes, shards) in [(3, 3), (3, 6), (4, 4), (4, 8), (5, 5), (6, 4), (6, 12), (3, 8)] {
        for partitions in [1, 12, 4 * nodes * shards] {
            let mut cluster = Cluster::with_racks(&vec!["-"; nodes]);
            for id in 0..i32::try_from(nodes).unwrap() {
                let mut node = registration(id, None);
                node.shards = shards as u64;
                cluster.ok(ControllerCommand::RegisterNode(node));
            }
            for n in 0..4 * nodes * shards / partitions {
                let topic = cluster.topic(&format!("t{n}"), i32::try_from(partitions).unwrap(), 3);
                cluster.create(vec![topic]);
            }
            for (busiest, fair) in busiest_shard(&cluster.state.image(), shards as u64) {
                assert!(
                    busiest <= fair + 3,
                    "{nodes} {shards} {partitions}: {busiest}, not {fair}"
                );
            }
        }
    }
}

#[test]
fn dead_nodes_are_used_only_if_needed() {
    let mut cluster = Cluster::with_racks(&["a", "b", "c"]);
    for (name, factor, uses_dead) in [("two", 2, false), ("three", 3, true)] {
        let topics = vec![cluster.topic(name, 6, factor)];
        let command =
            ControllerCommand::CreateTopics { topics, validate_only: false, avoid: vec![1] };
        cluster.topics(command);
        let image = cluster.state.image();
        let partitions = &image.topic(name).unwrap().partitions;
        assert_eq!(partitions.iter().any(|p| p.replicas.contains(&1)), uses_dead);
        assert!(partitions.iter().all(|p| p.replicas[0] != 1), "a dead node must not lead");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn placement_is_rack_aware_and_balanced_on_any_cluster(
        racks in proptest::collection::vec(prop_oneof!["a", "b", "c", "-"], 1..9),
        topics in proptest::collection::vec((1i32..40, 1i16..6), 1..12),
    ) {
        let racks: Vec<&str> = racks.iter().map(String::as_str).collect();
        let mut cluster = Cluster::with_racks(&racks);
        for (n, (partitions, factor)) in topics.iter().enumerate() {
            let name = format!("t{n}");
            let topic = cluster.topic(&name, *partitions, *factor);
            let result = cluster.create(vec![topic]).remove(0);
            let image = cluster.state.image();
            if usize::from(factor.unsigned_abs()) > racks.len() {
                prop_assert!(result.error.is_some());
                continue;
            }
            prop_assert_eq!(&result.error, &None);
            let distinct: BTreeSet<String> =
                image.nodes().map(|n| rack_of(&image, n.id)).collect();
            let factor = usize::from(factor.unsigned_abs());
            let (min_racks, _, leader_gap) = spread(&image, &name);
            prop_assert_eq!(min_racks, factor.min(distinct.len()));
            for partition in &image.topic(&name).unwrap().partitions {
                let nodes: BTreeSet<_> = partition.replicas.iter().collect();
                prop_assert_eq!(nodes.len(), factor);
            }
            if factor == racks.len() {
                prop_assert!(leader_gap <= 1, "leaders uneven by {}", leader_gap);
            }
        }
    }

    #[test]
    fn equal_racks_are_filled_equally(
        per_rack in 1usize..4, rack_count in 1usize..5, partitions in 1i32..60, factor in 1i16..5,
    ) {
        prop_assume!(usize::from(factor.unsigned_abs()) <= per_rack * rack_count);
        let names = ["a", "b", "c", "d"];
        let racks: Vec<&str> =
            (0..per_rack * rack_count).map(|n| names[n % rack_count]).collect();
        let mut cluster = Cluster::with_racks(&racks);
        let topic = cluster.topic("t", partitions, factor);
        cluster.create(vec![topic]);
        let (_, replica_gap, leader_gap) = spread(&cluster.state.image(), "t");
        prop_assert!(replica_gap <= 2, "replicas uneven by {replica_gap}");
        prop_assert!(leader_gap <= 1, "leaders uneven by {leader_gap}");
    }
}
