//! Bootstrap, joining, wiped nodes, reassignment and decommissioning.

use std::time::Duration;

use headrace_cluster::controller::command::Reassignment;
use headrace_cluster::controller::{internal_topics, names};
use headrace_cluster::identity::IdentityError;
use headrace_cluster::image::CONTROLLER_GROUP;
use headrace_cluster::{
    Acks, AppendOptions, ControllerCommand, ControllerReply, Node, NodeConfig, PartitionError,
    StartError,
};
use headrace_env::{Disk, OpenMode};
use headrace_sim_runtime::network::host_of;
use headrace_sim_runtime::scenario::{disk, network, simulate};

use crate::harness::{batch, new_address, read_values, read_values_except, start, Cluster, WAIT};

pub const ALL: AppendOptions = AppendOptions::new(Acks::All);

/// Returns the configuration of a non-seed node.
pub fn non_seed_config(cluster: &Cluster, name: &str) -> NodeConfig {
    let address = new_address();
    NodeConfig {
        data_dir: cluster.dir.join(name),
        rpc_listen: address.clone(),
        rpc_advertised: address,
        ..cluster.config(0)
    }
}

#[test]
fn first_seed_bootstraps_alone_and_the_others_become_voters() {
    simulate(async {
        let mut cluster = Cluster::new(3, true);
        cluster.start(0);
        cluster.ready().await;
        assert_eq!(cluster.node(0).controller_voters(), [0]);
        cluster.start_all();
        cluster.ready().await;
        let ids: Vec<_> = cluster.up().map(|n| n.node_id()).collect();
        assert_eq!(ids, [Some(0), Some(1), Some(2)]);
        cluster
            .until("three voters", |c| {
                c.up().all(|n| n.controller_voters() == [0, 1, 2]).then_some(())
            })
            .await;
        // The cluster no longer depends on the first seed.
        cluster.stop(0).await;
        cluster.until("another controller", |c| c.node(1).controller().filter(|&id| id != 0)).await;
        // Until it is detected as down, new replicas may be placed on it.
        cluster.until("node 0 to be down", |c| c.up().all(|n| !n.is_alive(0)).then_some(())).await;
        let group = cluster.create_topic(1, "t", 1, 2, &[]).await[0];
        cluster.append(group, batch("x")).await;
        cluster.stop_all().await;
    });
}

#[test]
fn ready_node_has_the_file_properties_and_all_initial_members() {
    simulate(async {
        let mut cluster = Cluster::new(3, false);
        for index in 0..3 {
            let cluster_properties =
                [("num.partitions", "6"), ("min.insync.replicas", "2"), ("log.roll.ms", "0")]
                    .map(|(key, value)| (key.to_string(), value.to_string()))
                    .into();
            cluster.nodes[index] =
                Some(start(NodeConfig { cluster_properties, ..cluster.config(index) }));
        }
        // Check each node as soon as it is ready, which is when clients can connect.
        let check = async |node: Node| {
            while !node.is_ready() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            let image = node.image();
            let overrides = &image.cluster().overrides;
            assert_eq!(overrides.get("min.insync.replicas").map(String::as_str), Some("2"));
            assert_eq!(overrides.get("log.roll.ms"), None, "only the invalid value is skipped");
            assert_eq!((image.nodes().len(), image.cluster().num_partitions), (3, 6));
        };
        let [a, b, c] = [0, 1, 2].map(|index| cluster.node(index).clone());
        let all = async { tokio::join!(check(a), check(b), check(c)) };
        tokio::time::timeout(WAIT, all).await.expect("in time");
        let groups = cluster.create_topic(1, "t", -1, -1, &[]).await;
        let image = cluster.node(1).image();
        assert_eq!((groups.len(), image.partition("t", 0).expect("exists").replicas.len()), (6, 3));
        cluster.stop_all().await;
    });
}

#[test]
fn non_seed_node_joins_and_hosts_replicas() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let config = non_seed_config(&cluster, "guest");
        let joiner = start(config.clone());
        joiner.wait_ready(WAIT).await.expect("joins");
        assert_eq!(joiner.node_id(), Some(3));
        assert_eq!(joiner.controller_voters(), [0, 1, 2]);
        cluster.nodes.push(Some(joiner));
        cluster.until("all to see it", |c| c.up().all(|n| n.is_alive(3)).then_some(())).await;
        let groups = cluster.create_topic(3, "t", 4, 4, &[]).await;
        for &group in &groups {
            cluster.append(group, batch("x")).await;
            cluster.caught_up(group).await;
        }
        cluster.stop(3).await;
        cluster.nodes[3] = Some(start(config));
        cluster.ready().await;
        assert_eq!(cluster.node(3).node_id(), Some(3), "the same id after a restart");
        cluster.stop_all().await;
    });
}

#[test]
fn a_wiped_seed_comes_back_under_a_new_id() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        cluster.append(group, batch("x")).await;
        cluster.stop(2).await;
        disk().remove_dir_all(&cluster.data_dir(2)).expect("is wiped");
        cluster.start(2);
        cluster.ready().await;
        let id = cluster.node(2).node_id().expect("has one");
        assert!(id > 2, "the old id {id} was reused");
        let voters = [0, 1, id];
        cluster
            .until("the new ID to replace the old voter", |c| {
                c.up().all(|n| n.controller_voters() == voters).then_some(())
            })
            .await;
        cluster.append(group, batch("y")).await;
        assert_eq!(cluster.read_all(group).await.len(), 2);
        cluster.stop_all().await;
    });
}

#[test]
fn data_from_another_cluster_is_rejected() {
    simulate(async {
        let mut other = Cluster::new(1, true);
        other.start_all();
        other.ready().await;
        let foreign = other.node(0).identity().expect("known").cluster_uuid;
        other.stop_all().await;
        let mut cluster = Cluster::started(3).await;
        let expected = cluster.node(0).identity().expect("known").cluster_uuid;
        let config =
            NodeConfig { data_dir: other.data_dir(0), ..non_seed_config(&cluster, "unused") };
        // The node is its old cluster's only voter, and elects itself before the seeds respond.
        let host = host_of(&config.rpc_listen.host).expect("an IP address");
        (0..host).for_each(|other| network().cut((other, host)));
        let foreign_node = start(config);
        foreign_node.wait_ready(Duration::from_millis(500)).await.expect_err("awaits the seeds");
        network().heal();
        let error = foreign_node.wait_ready(WAIT).await.expect_err("rejected");
        let failure = foreign_node.failure().expect("is final");
        assert!(error.0.contains(&foreign.to_string()), "{error}");
        let StartError::Identity(IdentityError::OtherCluster { found: f, expected: e }) = &*failure
        else {
            panic!("{failure:?}")
        };
        assert_eq!((*f, *e), (foreign, expected));
        foreign_node.shutdown().await;
        cluster.stop_all().await;
    });
}

#[test]
fn draining_node_transfers_all_leadership_and_receives_none() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let groups = cluster.create_topic(0, "t", 9, 3, &[]).await;
        for &group in &groups {
            cluster.append(group, batch("x")).await;
        }
        cluster.node(0).drain_leadership().await;
        let led = |c: &Cluster| {
            let led = |g: &&u64| c.node(0).partition(**g).is_some_and(|h| h.offsets().is_leader);
            groups.iter().filter(led).count()
        };
        assert_eq!(led(&cluster), 0);
        for &group in &groups {
            assert_ne!(cluster.leader(group).await, 0);
            cluster.append(group, batch("y")).await;
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(led(&cluster), 0, "leadership returned to a draining node");
        assert_ne!(cluster.node(1).controller(), Some(0));
        // After a restart it regains its preferred leaderships.
        cluster.stop(0).await;
        cluster.start(0);
        cluster.ready().await;
        cluster.until("the preferred leaders", |c| (led(c) == 3).then_some(())).await;
        cluster.stop_all().await;
    });
}

#[test]
fn leadership_transfers_to_the_requested_node() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        let old = cluster.leader(group).await;
        let to = (old + 1) % 3;
        let requester = (old + 2) % 3;
        cluster
            .until("gossip", |c| c.node(requester).leader(group).filter(|l| l.in_sync.len() == 3))
            .await;
        let target = cluster.node(requester).transfer_leadership(group, Some(to as i32)).await;
        assert_eq!(target, Ok(to as i32));
        cluster
            .until("the new leader", |c| {
                c.node(to).partition(group)?.offsets().is_leader.then_some(())
            })
            .await;
        let rejected = cluster.node(requester).transfer_leadership(group, Some(77)).await;
        assert_eq!(rejected, Err(PartitionError::NotEnoughReplicas));
        cluster.stop_all().await;
    });
}

#[test]
fn min_insync_replicas_counts_only_live_replicas() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[("min.insync.replicas", "3")]).await[0];
        let leader = cluster.leader(group).await;
        let handle = cluster.node(leader).partition(group).expect("hosted");
        let first = handle.append(batch("x"), ALL).await;
        assert_eq!(first.expect("waits for the followers of a new leader").base_offset, 0);
        let has_isr =
            |c: &Cluster, size| c.node(leader).leader(group).filter(|l| l.in_sync.len() == size);
        cluster.until("a full ISR", |c| has_isr(c, 3)).await;
        cluster.stop((leader + 1) % 3).await;
        cluster.until("the ISR to shrink", |c| has_isr(c, 2)).await;
        assert_eq!(handle.append(batch("y"), ALL).await, Err(PartitionError::NotEnoughReplicas));
        let leader_only = AppendOptions::new(Acks::Leader);
        assert_eq!(handle.append(batch("y"), leader_only).await.expect("appended").base_offset, 1);
        cluster
            .until("the gauge to show it", |c| {
                let text = c.node(leader).metrics_text();
                text.contains("under_replicated_partitions 1").then_some(())
            })
            .await;
        cluster.start((leader + 1) % 3);
        cluster.append(group, batch("z")).await;
        cluster.stop_all().await;
    });
}

#[test]
fn deleting_a_topic_removes_its_files_and_frees_its_name() {
    simulate(async {
        use headrace_cluster::controller::command::TopicRef;
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        cluster.append(group, batch("x")).await;
        cluster.stop(2).await;
        let command = ControllerCommand::DeleteTopics { topics: vec![TopicRef::Name("t".into())] };
        let reply = cluster.node(1).controller_request(command).await.expect("is deleted");
        let ControllerReply::Topics(results) = reply else { panic!("{reply:?}") };
        assert_eq!(results[0].error, None);
        let recreated = cluster.create_topic(0, "t", 1, 2, &[]).await[0];
        assert_ne!(recreated, group);
        assert_eq!(cluster.append(recreated, batch("y")).await.base_offset, 0);
        // The node that was offline also removes its replica.
        cluster.start(2);
        cluster.ready().await;
        let log_exists = |index: usize, group: u64| {
            (0..2).any(|shard| {
                let groups = cluster.data_dir(index).join(format!("shard-{shard}/groups"));
                disk().exists(&groups.join(format!("{group:016x}")))
            })
        };
        assert!((0..3).any(|index| log_exists(index, recreated)), "wrong log directory path");
        let old_log_exists = |index: usize| log_exists(index, group);
        for index in 0..3 {
            cluster
                .until("the files to be deleted", |_| (!old_log_exists(index)).then_some(()))
                .await;
            assert!(cluster.node(index).partition(group).is_none());
        }
        cluster.stop_all().await;
    });
}

/// Reassigns the topic's first partition.
pub async fn reassign(cluster: &Cluster, index: usize, topic: &str, replicas: Vec<i32>) {
    let change = Reassignment { topic: topic.into(), partition: 0, replicas: Some(replicas) };
    let command = ControllerCommand::AlterReassignments {
        changes: vec![change],
        allow_factor_change: true,
        automatic: false,
    };
    // A request that is forwarded to a node that has just stopped has an unknown outcome.
    let is_running = |&id: &i32| cluster.up().any(|node| node.node_id() == Some(id));
    cluster.until("a running controller", |c| c.node(index).controller().filter(is_running)).await;
    let reply = cluster.node(index).controller_request(command).await.expect("a response");
    assert_eq!(reply, ControllerReply::Reassignments(vec![None]));
}

pub async fn wait_for_voters(cluster: &Cluster, group: u64, count: usize) {
    let has_voters = |node: &Node| node.leader(group).is_some_and(|l| l.in_sync.len() == count);
    cluster.until("the voters", |c| c.up().all(has_voters).then_some(())).await;
}

/// Waits until exactly these nodes host the topic's first partition.
pub async fn wait_for_reassignment(cluster: &Cluster, topic: &str, group: u64, replicas: &[i32]) {
    cluster
        .until("the replicas to have moved", |c| {
            let converged = |node: &Node| {
                let image = node.image();
                let Some(p) = image.partition(topic, 0) else { return false };
                let hosts = node.partition(group).is_some();
                let assigned = node.node_id().is_some_and(|id| replicas.contains(&id));
                !p.is_reassigning() && p.replicas == replicas && hosts == assigned
            };
            c.up().all(converged).then_some(())
        })
        .await;
}

#[test]
fn replicas_move_to_other_nodes_and_back() {
    simulate(async {
        let mut cluster = Cluster::started(4).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        let before = cluster.node(0).image().partition("t", 0).expect("exists").replicas.clone();
        for n in 0..20 {
            cluster.append(group, batch(&format!("{n}"))).await;
        }
        let other = (0..4).find(|id| !before.contains(id)).expect("four nodes");
        // This also removes the preferred leader.
        let target = vec![other, before[1], before[2]];
        reassign(&cluster, 0, "t", target.clone()).await;
        wait_for_reassignment(&cluster, "t", group, &target).await;
        cluster.append(group, batch("after")).await;
        assert_eq!(cluster.read_all(group).await.len(), 21);
        reassign(&cluster, 1, "t", before.clone()).await;
        wait_for_reassignment(&cluster, "t", group, &before).await;
        cluster.append(group, batch("back")).await;
        cluster.caught_up(group).await;
        assert_eq!(cluster.read_all(group).await.len(), 22);
        cluster.stop_all().await;
    });
}

#[test]
fn reverted_reassignment_lasts_until_the_removed_voters_are_back() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        cluster.append(group, batch("x")).await;
        let leader = cluster.leader(group).await;
        let node = cluster.node(leader);
        let all = node.image().partition("t", 0).expect("exists").replicas.clone();
        let voters = async || {
            let members = node.progress(group).await.expect("a leader").members;
            members.iter().filter(|member| member.voter).count()
        };
        reassign(&cluster, leader, "t", vec![node.node_id().expect("has one")]).await;
        while voters().await == 3 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        // Unlike a cancellation, this is also valid if the removal has just finished.
        reassign(&cluster, leader, "t", all.clone()).await;
        let is_over = |_: &Cluster| {
            let image = node.image();
            let partition = image.partition("t", 0)?;
            (!partition.is_reassigning() && partition.replicas == all).then_some(())
        };
        cluster.until("the end of the reassignment", is_over).await;
        assert_eq!(voters().await, 3);
        cluster.stop_all().await;
    });
}

#[test]
fn a_partition_with_both_ids_of_a_wiped_node_gets_another_replica() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        cluster.stop(2).await;
        disk().remove_dir_all(&cluster.data_dir(2)).expect("is wiped");
        cluster.start(2);
        cluster.ready().await;
        let id = cluster.node(2).node_id().expect("has one");
        reassign(&cluster, 0, "t", vec![0, 2, id]).await;
        wait_for_reassignment(&cluster, "t", group, &[0, 1, id]).await;
        cluster.stop_all().await;
    });
}

/// Covers the documented remedy for a damaged data directory: empty it and restart the node.
#[test]
fn wiped_node_with_a_configured_id_rejoins_and_recovers_its_replicas() {
    simulate(async {
        let mut cluster = Cluster::new(3, false);
        let config_with_id = |cluster: &Cluster, index: usize| NodeConfig {
            node_id: i32::try_from(index).ok(),
            ..cluster.config(index)
        };
        for index in 0..3 {
            cluster.nodes[index] = Some(start(config_with_id(&cluster, index)));
        }
        cluster.ready().await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        cluster.append(group, batch("x")).await;
        cluster.stop(2).await;
        disk().remove_dir_all(&cluster.data_dir(2)).expect("is wiped");
        cluster.nodes[2] = Some(start(config_with_id(&cluster, 2)));
        cluster.ready().await;
        let id = cluster.node(2).node_id().expect("has one");
        assert!(id > 2, "the old id {id} was reused");
        cluster
            .until("the new ID to take over all replicas", |c| {
                let image = c.node(0).image();
                let mut replicas = image.partition("t", 0)?.target();
                replicas.sort_unstable();
                let in_sync = c.node(0).leader(group)?.in_sync;
                let recovered = replicas == [0, 1, id] && in_sync == replicas;
                (recovered && image.node(2).is_none()).then_some(())
            })
            .await;
        assert_eq!(cluster.read_all(group).await.len(), 1);
        // It restarts with the same configuration.
        cluster.stop(2).await;
        cluster.nodes[2] = Some(start(config_with_id(&cluster, 2)));
        cluster.ready().await;
        assert_eq!(cluster.node(2).node_id(), Some(id));
        // A different node configured with an ID that is in use is rejected.
        let config = NodeConfig { node_id: Some(0), ..non_seed_config(&cluster, "guest") };
        let joiner = start(config);
        let error = joiner.wait_ready(WAIT).await.expect_err("rejected").to_string();
        assert!(
            error.contains(&cluster.seeds[0].to_string()) && error.contains("node_id"),
            "{error}"
        );
        joiner.shutdown().await;
        cluster.stop_all().await;
    });
}

/// Starts `count` nodes that join the cluster.
async fn grow(cluster: &mut Cluster, count: usize) {
    for number in 0..count {
        let joiner = start(non_seed_config(cluster, &format!("guest-{number}")));
        joiner.wait_ready(WAIT).await.expect("joins");
        cluster.nodes.push(Some(joiner));
    }
}

/// Removes the journals and saved states of a stopped node.
pub fn lose_journals(cluster: &Cluster, index: usize) {
    for shard in ["shard-0", "shard-1"].map(|shard| cluster.data_dir(index).join(shard)) {
        disk().remove_dir_all(&shard.join("journal")).expect("exists");
        for states in ["states", "states.before"] {
            let _ = disk().remove_file(&shard.join(states));
        }
    }
}

#[test]
fn internal_topics_follow_the_size_of_the_cluster() {
    simulate(async {
        let mut cluster = Cluster::started(1).await;
        let mut groups = Vec::new();
        for topic in names::SYSTEM_TOPICS.into_iter().chain(["orders"]) {
            groups.push(cluster.create_topic(0, topic, 1, 1, &[]).await[0]);
            cluster.append(groups[groups.len() - 1], batch(topic)).await;
        }
        reassign(&cluster, 0, names::AUDIT_LOG, vec![0]).await;
        let warnings = |c: &Cluster| -> Vec<String> {
            internal_topics::below_target(&c.node(0).image())
                .into_iter()
                .map(|below| below.topic)
                .collect()
        };
        assert!(warnings(&cluster).is_empty());
        grow(&mut cluster, 2).await;
        cluster
            .until("all but the manually assigned topic", |c| {
                (warnings(c) == [names::AUDIT_LOG]).then_some(())
            })
            .await;
        cluster
            .node(0)
            .controller_request(ControllerCommand::ReleasePartitions)
            .await
            .expect("accepted");
        cluster.until("the released topic", |c| warnings(c).is_empty().then_some(())).await;
        let factors = |c: &Cluster| -> Vec<usize> {
            let image = c.node(1).image();
            groups
                .iter()
                .map(|&group| image.group(group).expect("exists").2.replicas.len())
                .collect()
        };
        cluster
            .until("three replicas", |c| (factors(c) == [3, 3, 3, 3, 3, 3, 3, 1]).then_some(()))
            .await;

        let decommission = ControllerCommand::Decommission { node_id: 0, on: true };
        cluster.node(1).controller_request(decommission).await.expect("accepted");
        cluster
            .until("node 0 to leave", |c| c.node(1).image().node(0).is_none().then_some(()))
            .await;
        cluster.stop(0).await;
        assert_eq!(factors(&cluster), [2, 2, 2, 2, 2, 2, 2, 1]);
        for (topic, &group) in names::SYSTEM_TOPICS.into_iter().zip(&groups) {
            assert_eq!(cluster.read_all(group).await, [topic]);
        }
        cluster.stop_all().await;
    });
}

#[test]
fn the_last_replica_leads_again_after_it_lost_its_journal() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        cluster.append(group, batch("before")).await;
        cluster
            .until("the topic", |c| c.up().all(|n| n.partition(group).is_some()).then_some(()))
            .await;
        // While these are replayed, the restarted node still sees the old assignment.
        for _ in 0..300 {
            let command = ControllerCommand::AllocateProducerIds { node_id: 0 };
            cluster.node(0).controller_request(command).await.expect("ids");
        }
        reassign(&cluster, 0, "t", vec![2]).await;
        wait_for_reassignment(&cluster, "t", group, &[2]).await;
        cluster.stop(2).await;
        lose_journals(&cluster, 2);
        cluster.start(2);
        cluster.append(group, batch("after")).await;
        assert_eq!(cluster.read_all(group).await, ["before", "after"]);
        cluster.stop_all().await;
    });
}

#[test]
fn initial_member_that_lost_its_journal_does_not_act_as_the_only_replica() {
    simulate(async {
        let mut cluster = Cluster::started(1).await;
        let group = cluster.create_topic(0, "t", 1, 1, &[]).await[0];
        cluster.append(group, batch("before")).await;
        grow(&mut cluster, 2).await;
        reassign(&cluster, 0, "t", vec![0, 1, 2]).await;
        wait_for_reassignment(&cluster, "t", group, &[0, 1, 2]).await;
        cluster
            .until("three voters", |c| {
                c.up().all(|n| n.controller_voters().len() == 3).then_some(())
            })
            .await;
        cluster.stop(0).await;
        cluster.append(group, batch("while offline")).await;
        let controller = cluster.leader(CONTROLLER_GROUP).await;
        cluster.create_topic(controller, "created-while-offline", 1, 1, &[]).await;
        lose_journals(&cluster, 0);
        cluster.start(0);
        cluster.ready().await;
        assert!(cluster.node(0).image().topic("created-while-offline").is_some());
        cluster.until("its replica", |c| c.node(0).partition(group)).await;
        cluster.caught_up(group).await;
        assert_eq!(read_values(cluster.node(0), group), ["before", "while offline"]);
        cluster.stop_all().await;
    });
}

#[test]
fn a_restarted_node_is_not_reported_as_leader_of_an_offline_partition() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 1, &[]).await[0];
        let leader = cluster.leader(group).await;
        let observer = (leader + 1) % 3;
        cluster.until("the gossip", |c| c.node(observer).leader(group)).await;
        cluster.stop(leader).await;
        // A replica with this marker never stands for election.
        let marker = format!("shard-{}/lost-log-{group}", group % 2);
        disk().open(&cluster.data_dir(leader).join(marker), OpenMode::Create).expect("writable");
        cluster.start(leader);
        cluster
            .until("no leader", |c| c.node(observer).leader(group).is_none().then_some(()))
            .await;
        cluster.stop_all().await;
    });
}

#[test]
fn a_cluster_that_shrank_to_one_node_starts_without_its_journal() {
    simulate(async {
        let mut cluster = Cluster::started(1).await;
        let group = cluster.create_topic(0, "t", 1, 1, &[]).await[0];
        cluster.append(group, batch("before")).await;
        grow(&mut cluster, 1).await;
        let decommission = ControllerCommand::Decommission { node_id: 1, on: true };
        cluster.node(0).controller_request(decommission).await.expect("accepted");
        cluster
            .until("node 1 to leave", |c| c.node(0).image().node(1).is_none().then_some(()))
            .await;
        let deadline = tokio::time::Instant::now() + WAIT;
        while cluster.node(0).progress(CONTROLLER_GROUP).await.expect("is leader").members.len() > 1
        {
            assert!(tokio::time::Instant::now() < deadline, "node 1 is still a controller member");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        cluster.stop_all().await;
        lose_journals(&cluster, 0);
        cluster.start(0);
        cluster.ready().await;
        assert_eq!(cluster.read_all(group).await, ["before"]);
        cluster.stop_all().await;
    });
}

async fn one_of_two_replicas_loses_its_journal(is_leader: bool) {
    let mut cluster = Cluster::started(3).await;
    let group = cluster.create_topic(0, "t", 1, 2, &[]).await[0];
    cluster.append(group, batch("before")).await;
    let leader = cluster.leader(group).await;
    let follows = |&n: &usize| n != leader && cluster.node(n).partition(group).is_some();
    let follower = (0..3).find(follows).expect("it has acknowledged a write");
    let victim = if is_leader { leader } else { follower };
    cluster.stop(leader).await;
    cluster.stop(follower).await;
    lose_journals(&cluster, victim);
    [leader, follower].into_iter().for_each(|node| cluster.start(node));
    cluster.append(group, batch("after")).await;
    assert_eq!(cluster.read_all(group).await, ["before", "after"]);
    cluster.stop_all().await;
}

#[test]
fn the_leader_of_two_replicas_loses_its_journal() {
    simulate(one_of_two_replicas_loses_its_journal(true));
}

#[test]
fn the_follower_of_two_replicas_loses_its_journal() {
    simulate(one_of_two_replicas_loses_its_journal(false));
}

#[test]
fn the_only_voter_loses_its_journal_during_a_reassignment() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 1, &[]).await[0];
        cluster.append(group, batch("before")).await;
        let voter = cluster.leader(group).await;
        cluster.stop(voter).await;
        lose_journals(&cluster, voter);
        reassign(&cluster, (voter + 1) % 3, "t", vec![0, 1, 2]).await;
        cluster.start(voter);
        tokio::time::sleep(WAIT).await;
        cluster.recover(group).await;
        cluster.append(group, batch("after")).await;
        wait_for_voters(&cluster, group, 3).await;
        assert_eq!(cluster.read_all(group).await, ["before", "after"]);
        cluster.stop_all().await;
    });
}

/// Cuts the last batch of a stopped node's replica.
pub fn truncate_segment(cluster: &Cluster, node: usize, group: u64) {
    let dir = cluster.data_dir(node).join(format!("shard-{}/groups/{group:016x}", group % 2));
    let is_segment = |path: &std::path::PathBuf| path.extension().is_some_and(|e| e == "log");
    let segment = disk().files(&dir).into_iter().filter(is_segment).max().expect("has a segment");
    disk().tamper(&segment, |bytes| bytes.truncate(bytes.len() - 1));
}

#[test]
fn the_only_voter_loses_a_batch_during_a_reassignment() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 1, &[]).await[0];
        cluster.append(group, batch("before")).await;
        cluster.append(group, batch("lost")).await;
        let voter = cluster.leader(group).await;
        cluster.stop(voter).await;
        truncate_segment(&cluster, voter, group);
        reassign(&cluster, (voter + 1) % 3, "t", vec![0, 1, 2]).await;
        cluster.start(voter);
        tokio::time::sleep(WAIT).await;
        cluster.recover(group).await;
        assert_eq!(cluster.append(group, batch("after")).await.base_offset, 2);
        wait_for_voters(&cluster, group, 3).await;
        cluster.caught_up(group).await;
        for node in cluster.up() {
            assert_eq!(read_values_except(node, group, Some(1)), ["before", "after"]);
        }
        cluster.stop_all().await;
    });
}
