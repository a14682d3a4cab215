//! Real nodes that are cut off from each other, both ways or one.

mod common;

use std::time::Duration;

use common::proxy::Network;
use common::{batch, Cluster, WAIT};
use headrace_cluster::image::CONTROLLER_GROUP;
use headrace_cluster::{Node, NodeConfig, RaftGroupId};

/// Three nodes that reach each other through `network`.
async fn start(network: &Network) -> Cluster {
    let mut cluster = Cluster::new(3, false);
    let listening = cluster.seeds.clone();
    for (id, address) in (0..).zip(&listening) {
        cluster.seeds[id as usize] = network.way_to(id, address).await;
    }
    for (at, rpc_listen) in listening.into_iter().enumerate() {
        let config = NodeConfig { rpc_listen, ..cluster.config(at) };
        let node = Node::start(config, headrace_env::real()).expect("starts");
        cluster.nodes[at] = Some(node);
    }
    cluster.ready().await;
    cluster
}

/// Waits until others than node 0 serve all of `groups`.
async fn taken_over(cluster: &Cluster, groups: &[RaftGroupId]) {
    let serves = |node: &Node, group: RaftGroupId| {
        node.partition(group).is_some_and(|handle| handle.offsets().is_leader)
    };
    cluster
        .until("others to take over", |c| {
            let all = groups.iter().all(|&g| (1..3).any(|at| serves(c.node(at), g)));
            all.then_some(())
        })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_hears_nobody_is_replaced_though_its_heartbeats_arrive() {
    let network = Network::default();
    let mut cluster = start(&network).await;
    let groups = cluster.create_topic(0, "t", 6, 3, &[]).await;
    for &group in &groups {
        cluster.append(group, batch("x")).await;
    }
    let all: Vec<RaftGroupId> = groups.iter().copied().chain([CONTROLLER_GROUP]).collect();
    for node in [1, 2] {
        network.cut(node, 0);
    }
    taken_over(&cluster, &all).await;
    cluster.until("node 0 to notice", |c| (!c.node(0).is_in_touch()).then_some(())).await;
    let deaf = cluster.node(0);
    assert!([0, 1, 2].iter().all(|&id| deaf.is_known(id)), "it tells clients of all");
    assert!(groups.iter().all(|&g| !deaf.partition(g).expect("hosted").offsets().is_leader));
    cluster.create_topic(1, "u", 1, 2, &[]).await;
    network.heal();
    for &group in &groups {
        cluster.append(group, batch("y")).await;
        cluster.caught_up(group).await;
    }
    cluster.until("node 0 to be back", |c| c.node(0).is_in_touch().then_some(())).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_without_a_majority_is_leaderless_everywhere() {
    let mut cluster = Cluster::started(3).await;
    let group = cluster.create_topic(0, "t", 3, 2, &[]).await;
    let image = cluster.node(0).image();
    for &group in &group {
        cluster.append(group, batch("x")).await;
    }
    cluster.stop(1).await;
    let is_cut = |group: &&RaftGroupId| {
        image.group(**group).is_some_and(|(_, _, partition)| partition.replicas.contains(&1))
    };
    let cut: Vec<RaftGroupId> = group.iter().filter(is_cut).copied().collect();
    assert!(!cut.is_empty());
    let gauge = |leaderless: usize| format!("headrace_leaderless_partitions {leaderless}\n");
    cluster
        .until("all to know it", |c| {
            let told = |node: &Node| {
                let leaderless = cut.iter().all(|&group| {
                    node.leader(group).is_none_or(|info| !node.is_alive(info.leader))
                });
                leaderless && node.metrics_text().contains(&gauge(cut.len()))
            };
            c.up().all(told).then_some(())
        })
        .await;
    cluster.start(1);
    for &group in &group {
        cluster.append(group, batch("y")).await;
    }
    cluster
        .until("leaders to be shown again", |c| {
            let whole = |node: &Node| node.metrics_text().contains(&gauge(0));
            c.up().all(whole).then_some(())
        })
        .await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_timed_out_is_not_executed_when_it_arrives() {
    let network = Network::default();
    let mut cluster = start(&network).await;
    let (executed, log) = std::sync::mpsc::channel();
    cluster.node(1).on_forward(Box::new(move |request| {
        executed.send(request.clone()).expect("the test is running");
        Box::pin(async { Ok(request) })
    }));
    let caller = cluster.node(0);
    caller.forward(1, "before".into(), WAIT).await.expect("a response");
    network.cut(0, 1);
    caller.forward(1, "stalled".into(), Duration::from_millis(200)).await.expect_err("times out");
    network.heal();
    // Lets the stalled bytes arrive first.
    tokio::time::sleep(Duration::from_millis(200)).await;
    caller.forward(1, "after".into(), WAIT).await.expect("a response");
    assert_eq!(log.try_iter().collect::<Vec<_>>(), ["before", "after"]);
    cluster.stop_all().await;
}
