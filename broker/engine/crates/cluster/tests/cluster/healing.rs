//! Healing of whole clusters, in simulated time.

use std::time::Duration;

use headrace_cluster::controller::healing::HealingState;
use headrace_cluster::{ControllerCommand, NodeConfig};
use headrace_sim_runtime::scenario::simulate;
use tokio::time::sleep;

use crate::harness::{batch, read_values, start, Cluster};

const DELAY: Duration = Duration::from_secs(20);

/// Starts four nodes and stops node 0, a voter.
async fn without_first_node() -> Cluster {
    let mut cluster = Cluster::new(4, false);
    for index in 0..4 {
        let mut config: NodeConfig = cluster.config(index);
        let delay = DELAY.as_millis().to_string();
        config.cluster_properties.insert("partition.healing.delay.ms".into(), delay);
        cluster.nodes[index] = Some(start(config));
    }
    cluster.ready().await;
    for group in cluster.create_topic(0, "t", 8, 3, &[]).await {
        cluster.append(group, batch("kept")).await;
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
        let mut cluster = without_first_node().await;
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
