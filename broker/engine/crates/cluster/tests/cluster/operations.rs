//! Membership changes keep their quorum, and a forced recovery is final.

use headrace_cluster::controller::command::ControllerCommand;
use headrace_cluster::image::CONTROLLER_GROUP;
use headrace_cluster::ControllerReply;
use headrace_env::Disk;
use headrace_sim_runtime::scenario::{disk, network, simulate};
use tokio::time::sleep;

use crate::damage::{files, write_values, SETTLE, SMALL_SEGMENTS};
use crate::harness::{batch, read_values, Cluster};
use crate::membership::{reassign, wait_for_reassignment, wait_for_voters};

pub fn isolate(node: u8) {
    for other in (0..3).filter(|&other| other != node) {
        network().cut((node, other));
        network().cut((other, node));
    }
}

#[test]
fn a_reduction_waits_until_its_remaining_replicas_run() {
    simulate(async {
        for target in [vec![0, 2], vec![2], vec![2, 1]] {
            let mut cluster = Cluster::started(3).await;
            let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
            cluster.append(group, batch("before")).await;
            cluster.stop(2).await;
            sleep(SETTLE).await;
            reassign(&cluster, 0, "t", target.clone()).await;
            sleep(SETTLE).await;
            cluster.append(group, batch("while it waits")).await;
            cluster.start(2);
            wait_for_reassignment(&cluster, "t", group, &target).await;
            assert_eq!(cluster.read_all(group).await.len(), 2);
            cluster.stop_all().await;
        }
    });
}

#[test]
fn a_decommission_waits_until_the_controller_can_spare_the_node() {
    simulate(async {
        let mut cluster = Cluster::started(5).await;
        cluster.stop(0).await;
        cluster.stop(1).await;
        sleep(SETTLE).await;
        let decommission = ControllerCommand::Decommission { node_id: 3, on: true };
        cluster.node(4).controller_request(decommission).await.expect("is accepted");
        sleep(SETTLE).await;
        cluster.create_topic(4, "t", 1, 1, &[]).await;
        cluster.start_all();
        cluster
            .until("node 3 to leave", |c| c.node(4).image().node(3).is_none().then_some(()))
            .await;
        cluster.stop_all().await;
    });
}

#[test]
fn no_new_replica_votes_before_all_have_caught_up() {
    simulate(async {
        let mut cluster = Cluster::started(5).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        reassign(&cluster, 0, "t", vec![0, 1, 2]).await;
        wait_for_reassignment(&cluster, "t", group, &[0, 1, 2]).await;
        cluster.stop(4).await;
        reassign(&cluster, 0, "t", vec![2, 3, 4]).await;
        sleep(SETTLE).await;
        assert_eq!(cluster.node(2).partition(group).expect("is hosted").voters(), [0, 1, 2]);
        cluster.start(4);
        wait_for_reassignment(&cluster, "t", group, &[2, 3, 4]).await;
        cluster.stop_all().await;
    });
}

/// Nodes 0 and 1 have 20 more records than node 2, which is recovered without them.
async fn recovered_from_a_lagging_node() -> (Cluster, u64) {
    let mut cluster = Cluster::started(3).await;
    let group = cluster.create_topic(0, "t", 1, 3, &SMALL_SEGMENTS).await[0];
    write_values(&cluster, group, 40).await;
    sleep(SETTLE).await;
    cluster.stop(2).await;
    write_values(&cluster, group, 20).await;
    cluster.create_topic(0, "lost", 1, 1, &[]).await;
    cluster.node(0).controller_request(ALLOCATE).await.expect("is allocated");
    cluster.stop_all().await;
    cluster.start(2);
    sleep(SETTLE).await;
    cluster.recover(CONTROLLER_GROUP).await;
    cluster.ready().await;
    cluster.recover(group).await;
    cluster.append(group, batch("recovered")).await;
    assert_eq!(cluster.losses(group).await, [(40, 40)].into(), "the tail is unknown");
    (cluster, group)
}

const ALLOCATE: ControllerCommand = ControllerCommand::AllocateProducerIds { node_id: 0 };

async fn returning_nodes_lose(form_a_majority: bool, are_assigned_again: bool) {
    let (mut cluster, group) = recovered_from_a_lagging_node().await;
    if are_assigned_again {
        reassign(&cluster, 2, "t", vec![2, 0, 1]).await;
    }
    if form_a_majority {
        isolate(2);
    }
    cluster.start_all();
    sleep(SETTLE).await;
    if form_a_majority {
        cluster.append(group, batch("stray")).await;
        network().heal();
        sleep(SETTLE).await;
    }
    for node in 0..2 {
        assert!(cluster.node(node).fatal_error().is_some_and(|e| e.contains("forced recovery")));
        cluster.stop(node).await;
        cluster.start(node);
    }
    cluster.ready().await;
    sleep(SETTLE).await;
    cluster.node(2).acknowledge_losses(CONTROLLER_GROUP).await.expect("is acknowledged");
    sleep(SETTLE).await;
    wait_for_voters(&cluster, group, if are_assigned_again { 3 } else { 1 }).await;
    let values = cluster.read_all(group).await;
    assert_eq!((values.len(), &values[40][..]), (41, &b"recovered"[..]));
    assert!(cluster.losses(group).await.contains(&(40, 60 + i64::from(form_a_majority))));
    for node in 0..2 {
        let kept = files(&cluster, node, group, "aside").into_iter().flat_map(|path| read(&path));
        let kept = String::from_utf8_lossy(&kept.collect::<Vec<u8>>()).into_owned();
        assert_eq!(kept.matches("value-019").count(), 1, "only the tail is quarantined");
    }
    cluster.stop_all().await;
}

pub fn read(path: &std::path::Path) -> Vec<u8> {
    let file = disk().open(path, headrace_env::OpenMode::Read).unwrap();
    file.read_vec_at(file.len().unwrap() as usize, 0).unwrap()
}

#[test]
fn returning_nodes_quarantine_their_tail_when_their_replicas_are_removed() {
    simulate(returning_nodes_lose(false, false));
}

#[test]
fn returning_nodes_that_formed_a_majority_are_overruled() {
    simulate(returning_nodes_lose(true, false));
}

#[test]
fn returning_nodes_that_are_assigned_again_copy_the_recovered_history() {
    simulate(returning_nodes_lose(true, true));
}

/// Starts all nodes, and restarts those that a forced recovery has stopped.
async fn reunite(cluster: &mut Cluster) {
    cluster.start_all();
    sleep(SETTLE).await;
    for node in 0..3 {
        if cluster.node(node).fatal_error().is_some() {
            cluster.stop(node).await;
            cluster.start(node);
        }
    }
    cluster.ready().await;
    sleep(SETTLE).await;
}

fn is_quarantined(cluster: &Cluster, group: u64, value: &str) -> bool {
    let mut kept = (0..3).flat_map(|node| files(cluster, node, group, "aside"));
    kept.any(|path| String::from_utf8_lossy(&read(&path)).contains(value))
}

#[test]
fn a_topic_that_the_recovered_controller_lacks_is_reported_and_quarantined() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        cluster.stop(2).await;
        let group = cluster.create_topic(0, "t", 1, 2, &[]).await[0];
        cluster.append(group, batch("only copy")).await;
        cluster.stop_all().await;
        cluster.start(2);
        sleep(SETTLE).await;
        cluster.recover(CONTROLLER_GROUP).await;
        reunite(&mut cluster).await;
        assert_eq!(cluster.losses(group).await, [(0, 1)].into());
        for group in [CONTROLLER_GROUP, group] {
            cluster.node(2).acknowledge_losses(group).await.expect("is acknowledged");
        }
        sleep(SETTLE).await;
        assert!(is_quarantined(&cluster, group, "only copy"));
        cluster.stop_all().await;
    });
}

#[test]
fn of_two_independent_recoveries_the_losing_one_is_reported_and_quarantined() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        write_values(&cluster, group, 5).await;
        sleep(SETTLE).await;
        cluster.stop_all().await;
        for (node, value) in [(2, "first recovery"), (0, "second recovery")] {
            cluster.start(node);
            sleep(SETTLE).await;
            cluster.recover(CONTROLLER_GROUP).await;
            cluster.ready().await;
            cluster.recover(group).await;
            cluster.append(group, batch(value)).await;
            for group in [CONTROLLER_GROUP, group] {
                cluster.node(node).acknowledge_losses(group).await.expect("is acknowledged");
            }
            cluster.stop(node).await;
        }
        reunite(&mut cluster).await;
        assert!(cluster.losses(group).await.iter().any(|&(from, upto)| from <= 5 && upto == 6));
        let values = cluster.read_all(group).await;
        let lost = if values[5] == "first recovery" { "second recovery" } else { "first recovery" };
        assert!(is_quarantined(&cluster, group, lost));
        cluster.stop_all().await;
    });
}

#[test]
fn a_recovered_controller_reuses_no_group_or_producer_id() {
    simulate(async {
        let (mut cluster, group) = recovered_from_a_lagging_node().await;
        assert!(cluster.create_topic(2, "new", 1, 1, &[]).await[0] > group + 1);
        let ids = cluster.node(2).controller_request(ALLOCATE).await.expect("is allocated");
        assert!(matches!(ids, ControllerReply::ProducerIds { first, count } if first >= count));
        cluster.stop_all().await;
    });
}

#[test]
fn a_replaced_disk_costs_only_the_partitions_without_another_replica() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let mut groups = Vec::new();
        for (topic, replicas) in [("one", vec![2]), ("two", vec![2, 0])] {
            let group = cluster.create_topic(0, topic, 1, replicas.len() as i16, &[]).await[0];
            reassign(&cluster, 0, topic, replicas.clone()).await;
            wait_for_reassignment(&cluster, topic, group, &replicas).await;
            write_values(&cluster, group, 5).await;
            groups.push(group);
        }
        cluster.stop(2).await;
        disk().remove_dir_all(&cluster.data_dir(2)).expect("is wiped");
        sleep(SETTLE).await;
        cluster.start(2);
        cluster.ready().await;
        sleep(SETTLE).await;
        let new = cluster.node(2).node_id().expect("has one");
        assert_eq!(cluster.node(0).recover(groups[0], new).await, Ok(vec![new]));
        assert_eq!(cluster.node(1).recover(groups[1], 0).await, Ok(vec![0, new]));
        assert_eq!(cluster.append(groups[0], batch("new")).await.base_offset, 0);
        cluster
            .until("the old ID to leave", |c| c.node(0).image().node(2).is_none().then_some(()))
            .await;
        assert_eq!(read_values(cluster.node(2), groups[1]).len(), 5);
        assert_eq!(cluster.losses(groups[0]).await, [(0, 0)].into());
        assert_eq!(cluster.losses(groups[1]).await, [].into(), "the survivor had every record");
        cluster.stop_all().await;
    });
}
