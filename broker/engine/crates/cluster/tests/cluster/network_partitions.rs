//! Symmetric and asymmetric network partitions between nodes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::image::CONTROLLER_GROUP;
use headrace_cluster::{Node, ReplicaGroupId};
use headrace_env::{Connecting, Env, Listener, Network, OnClose};
use headrace_sim_runtime::scenario::{env, network, simulate};

use crate::harness::{batch, Cluster, WAIT};

/// Waits until all `groups` are led by nodes other than node 0.
async fn wait_for_failover(cluster: &Cluster, groups: &[ReplicaGroupId]) {
    let serves = |node: &Node, group: ReplicaGroupId| {
        node.partition(group).is_some_and(|handle| handle.offsets().is_leader)
    };
    cluster
        .until("others to take over", |c| {
            let all = groups.iter().all(|&g| (1..3).any(|index| serves(c.node(index), g)));
            all.then_some(())
        })
        .await;
}

#[test]
fn leader_that_can_send_but_not_receive_is_replaced() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let groups = cluster.create_topic(0, "t", 6, 3, &[]).await;
        for &group in &groups {
            cluster.append(group, batch("x")).await;
        }
        let all: Vec<ReplicaGroupId> = groups.iter().copied().chain([CONTROLLER_GROUP]).collect();
        for node in [1, 2] {
            network().cut((node, 0));
        }
        wait_for_failover(&cluster, &all).await;
        cluster.until("node 0 to notice", |c| (!c.node(0).has_quorum()).then_some(())).await;
        let isolated = cluster.node(0);
        assert!(
            [0, 1, 2].iter().all(|&id| isolated.is_advertised(id)),
            "all brokers are still advertised"
        );
        assert!(groups.iter().all(|&g| !isolated
            .partition(g)
            .expect("hosted")
            .offsets()
            .is_leader));
        cluster.create_topic(1, "u", 1, 2, &[]).await;
        network().heal();
        for &group in &groups {
            cluster.append(group, batch("y")).await;
            cluster.caught_up(group).await;
        }
        cluster.until("node 0 to be back", |c| c.node(0).has_quorum().then_some(())).await;
        cluster.stop_all().await;
    });
}

#[test]
fn nodes_reconnect_soon_after_a_long_network_partition() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        for route in [(0, 1), (1, 0), (0, 2), (2, 0)] {
            network().cut(route);
        }
        // TCP would next retransmit after 25 simulated seconds.
        tokio::time::sleep(Duration::from_secs(14)).await;
        network().heal();
        tokio::time::sleep(Duration::from_secs(6)).await;
        assert!(cluster.node(0).has_quorum());
        cluster.stop_all().await;
    });
}

#[test]
fn a_partition_without_a_majority_is_leaderless_everywhere() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 3, 2, &[]).await;
        let image = cluster.node(0).image();
        for &group in &group {
            cluster.append(group, batch("x")).await;
        }
        cluster.stop(1).await;
        let is_affected = |group: &&ReplicaGroupId| {
            image.group(**group).is_some_and(|(_, _, partition)| partition.replicas.contains(&1))
        };
        let affected: Vec<ReplicaGroupId> = group.iter().filter(is_affected).copied().collect();
        assert!(!affected.is_empty());
        let gauge = |leaderless: usize| format!("headrace_leaderless_partitions {leaderless}\n");
        cluster
            .until("all nodes to report leaderless partitions", |c| {
                let reports = |node: &Node| {
                    let leaderless = affected.iter().all(|&group| {
                        node.leader(group).is_none_or(|info| !node.is_alive(info.leader))
                    });
                    leaderless && node.metrics_text().contains(&gauge(affected.len()))
                };
                c.up().all(reports).then_some(())
            })
            .await;
        cluster.start(1);
        for &group in &group {
            cluster.append(group, batch("y")).await;
        }
        cluster
            .until("leaders to be shown again", |c| {
                let recovered = |node: &Node| node.metrics_text().contains(&gauge(0));
                c.up().all(recovered).then_some(())
            })
            .await;
        cluster.stop_all().await;
    });
}

/// Like a proxy, delivers the data of a connection even after its sender has reset it.
#[derive(Debug)]
struct Proxied(Arc<dyn Network>);

impl Network for Proxied {
    fn listen(&self, host: &str, port: u16) -> io::Result<Box<dyn Listener>> {
        self.0.listen(host, port)
    }

    fn connect<'a>(&'a self, host: &'a str, port: u16, _: OnClose) -> Connecting<'a> {
        self.0.connect(host, port, OnClose::Deliver)
    }
}

#[test]
fn a_request_that_timed_out_is_not_executed_when_it_arrives() {
    simulate(async {
        let mut cluster = Cluster::new(3, false);
        cluster.start_in(0, Env { network: Arc::new(Proxied(env(0).network)), ..env(0) });
        cluster.start_all();
        cluster.ready().await;
        let (executed, log) = std::sync::mpsc::channel();
        cluster.node(1).on_forward(Box::new(move |request| {
            executed.send(request.clone()).expect("the test is running");
            Box::pin(async { Ok(request) })
        }));
        let caller = cluster.node(0);
        caller.forward(1, "before".into(), WAIT).await.expect("a response");
        network().cut((0, 1));
        caller
            .forward(1, "stalled".into(), Duration::from_millis(200))
            .await
            .expect_err("times out");
        network().heal();
        network().capture();
        let is_stalled = |(_, data): &(_, Vec<u8>)| data.ends_with(b"stalled");
        cluster.until("the request", |_| network().captured().into_iter().find(is_stalled)).await;
        caller.forward(1, "after".into(), WAIT).await.expect("a response");
        assert_eq!(log.try_iter().collect::<Vec<_>>(), ["before", "after"]);
        cluster.stop_all().await;
    });
}

#[test]
fn a_node_that_cannot_register_leads_nothing() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let groups = cluster.create_topic(0, "t", 18, 3, &[]).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        cluster.nodes[0] = None;
        let controller: headrace_sim_runtime::network::Host =
            cluster.leader(CONTROLLER_GROUP).await.try_into().expect("a host");
        network().cut((0, controller));
        network().cut((controller, 0));
        // Node 0 can take its partition back only from a leader that it reaches.
        let (image, reachable) = (cluster.node(1).image(), 3 - i32::from(controller));
        let prefers_node_0 = |&group: &_| {
            image.group(group).is_some_and(|(.., partition)| partition.replicas[0] == 0)
        };
        let group = groups.iter().copied().find(prefers_node_0).expect("a partition");
        while cluster.leader(group).await == usize::from(controller) {
            // A transfer is refused until the new leader has heard from the target.
            let _ = cluster.node(1).transfer_leadership(group, Some(reachable)).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        cluster.start(0);
        tokio::time::sleep(Duration::from_secs(15)).await;
        wait_for_failover(&cluster, &groups).await;
        network().heal();
        let leads =
            |c: &Cluster, group| c.node(0).partition(group).filter(|r| r.offsets().is_leader);
        cluster.until("node 0 to lead again", |c| groups.iter().find_map(|&g| leads(c, g))).await;
        cluster.stop_all().await;
    });
}
