//! Healing of whole clusters, in simulated time.

use std::time::Duration;

use headrace_cluster::controller::healing::HealingState;
use headrace_cluster::{ControllerCommand, NodeConfig};
use headrace_sim_runtime::scenario::simulate;
use tokio::time::sleep;

use crate::harness::{batch, new_address, read_values, start, Cluster};

const DELAY: Duration = Duration::from_secs(20);

/// Starts four nodes, creates a topic for each replication factor, and stops node 0, a voter.
async fn without_first_node(factors: &[i16], move_bytes_per_second: u64) -> Cluster {
    let mut cluster = Cluster::new(4, false);
    for index in 0..4 {
        let mut config: NodeConfig = cluster.config(index);
        config.cluster_properties.extend([
            ("partition.healing.delay.ms".into(), DELAY.as_millis().to_string()),
            ("partition.move.max.bytes.per.second".into(), move_bytes_per_second.to_string()),
        ]);
        cluster.nodes[index] = Some(start(config));
    }
    cluster.ready().await;
    for &factor in factors {
        for group in cluster.create_topic(0, &format!("t{factor}"), 8, factor, &[]).await {
            cluster.append(group, batch("kept")).await;
        }
    }
    cluster.stop(0).await;
    cluster
}

async fn assert_state(cluster: &Cluster, state: HealingState, text: &str) {
    for node in cluster.up() {
        let status = node.healing().await;
        let matches = status.iter().map(|s| (s.node_id, s.state, s.message.contains(text)));
        assert!(matches.eq([(0, state, true)]), "{status:?}");
    }
}

#[test]
fn a_lost_node_is_replaced_after_maintenance_and_refilled_when_it_returns() {
    simulate(async {
        let mut cluster = without_first_node(&[3], 1 << 20).await;
        sleep(DELAY / 2).await;
        assert_state(&cluster, HealingState::Waiting, "1 min").await;
        for (on, state, replicas) in
            [(true, HealingState::Paused, 6), (false, HealingState::Finished, 0)]
        {
            let command = ControllerCommand::SetMaintenance { node_id: 0, on };
            cluster.node(1).controller_request(command).await.unwrap();
            sleep(DELAY).await;
            assert_state(&cluster, state, "").await;
            assert_eq!(cluster.node(1).image().replica_count(0), replicas);
        }
        assert_eq!(cluster.node(1).controller_voters(), [1, 2, 3]);
        let command = ControllerCommand::Decommission { node_id: 3, on: true };
        let error = cluster.node(1).controller_request(command).await.unwrap_err();
        assert!(error.to_string().contains("only 2 nodes would remain"), "{error}");
        cluster.start(0);
        sleep(3 * DELAY).await;
        let image = cluster.node(1).image();
        assert_eq!([0, 1, 2, 3].map(|id| image.replica_count(id)), [6; 4]);
        for partition in image.partitions() {
            for &id in &partition.replicas {
                assert_eq!(read_values(cluster.node(id as usize), partition.group), ["kept"]);
            }
        }
        cluster.stop_all().await;
    });
}

#[test]
fn a_node_that_returns_during_the_copy_keeps_its_replicas() {
    simulate(async {
        let mut cluster = without_first_node(&[3], 1_000).await;
        let before = cluster.node(1).image();
        for partition in before.partitions() {
            for _ in 0..4 {
                cluster.append(partition.group, batch(&"x".repeat(600_000))).await;
            }
        }
        sleep(DELAY * 3 / 2).await;
        assert_state(&cluster, HealingState::Rebuilding, "6 left").await;
        cluster.start(0);
        sleep(DELAY).await;
        for (now, before) in cluster.node(1).image().partitions().zip(before.partitions()) {
            assert_eq!(now.replicas, before.replicas);
        }
        cluster.stop_all().await;
    });
}

#[test]
fn replicas_that_cannot_be_rebuilt_do_not_stop_the_balancer() {
    simulate(async {
        let mut cluster = without_first_node(&[1, 2, 3], 1 << 20).await;
        sleep(2 * DELAY).await;
        assert_state(&cluster, HealingState::Paused, "no leader").await;
        let (address, data_dir) = (new_address(), cluster.data_dir(4));
        let (rpc_listen, rpc_advertised) = (address.clone(), address);
        let config = NodeConfig { data_dir, rpc_listen, rpc_advertised, ..cluster.config(1) };
        cluster.nodes.push(Some(start(config)));
        sleep(3 * DELAY).await;
        let image = cluster.node(1).image();
        let partitions = &image.topic("t3").unwrap().partitions;
        assert_eq!(partitions.iter().filter(|p| p.replicas.contains(&4)).count(), 6);
        cluster.stop_all().await;
    });
}
