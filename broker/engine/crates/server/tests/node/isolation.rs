//! Responses from a node that a network partition has isolated.

use std::collections::BTreeSet;

use headrace_sim_runtime::scenario::{network, simulate};
use headrace_wire::messages::{
    DescribeClusterRequest, FindCoordinatorRequest, MetadataRequest, MetadataResponse,
};
use headrace_wire::{ErrorCode, Str};

use crate::harness::{TestBroker, TIMEOUT};

fn all_topics() -> MetadataRequest {
    MetadataRequest { topics: None, ..Default::default() }
}

async fn metadata(broker: &TestBroker) -> MetadataResponse {
    broker.client().await.call(12, &all_topics()).await
}

fn ids(metadata: &MetadataResponse) -> BTreeSet<i32> {
    metadata.brokers.iter().map(|broker| broker.node_id).collect()
}

async fn wait_until(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    let condition = async {
        while !condition().await {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, condition)
        .await
        .unwrap_or_else(|_| panic!("timed out: {description}"));
}

#[test]
fn isolated_node_lists_all_brokers_and_disconnects() {
    simulate(async {
        let brokers = TestBroker::start_three().await;
        wait_until("all nodes to be listed", async || ids(&metadata(&brokers[0]).await).len() == 3)
            .await;
        // Otherwise the remaining nodes would have no quorum without node 0.
        wait_until("all to vote", async || brokers[1].node.controller_voters().len() == 3).await;
        let mut client = brokers[0].client().await;
        client.create_topic("t", 3, &[]).await;
        for other in [1, 2] {
            network().cut((other, 0));
            network().cut((0, other));
        }
        wait_until("node 0 to notice", async || !brokers[0].node.has_quorum()).await;
        let isolated: MetadataResponse = client.call(12, &all_topics()).await;
        assert_eq!(ids(&isolated), BTreeSet::from([0, 1, 2]));
        assert!(
            isolated.controller_id != 0,
            "an isolated node must not claim to be the controller"
        );
        let leads = |id| isolated.topics[0].partitions.iter().filter(|p| p.leader_id == id).count();
        assert_eq!((leads(0), leads(-1)), (1, 2), "it still leads its unreplicated partition");
        let missing = isolated.topics[0].partitions.iter().filter(|p| p.leader_id == -1);
        for partition in missing {
            assert_eq!(partition.error_code, ErrorCode::LeaderNotAvailable.code());
        }
        assert!(
            client.receive_bytes().await.is_none(),
            "the connection is closed to force a failover"
        );

        let cluster = brokers[0].client().await.call(1, &DescribeClusterRequest::default()).await;
        assert_eq!(cluster.brokers.len(), 3);
        assert_eq!(cluster.controller_id, isolated.controller_id);
        let request = FindCoordinatorRequest {
            coordinator_keys: vec![Str::from("group")],
            ..Default::default()
        };
        let response = brokers[0].client().await.call(4, &request).await;
        assert_eq!(response.coordinators[0].error_code, ErrorCode::CoordinatorNotAvailable.code());

        let others = BTreeSet::from([1, 2]);
        wait_until("the others to drop node 0", async || {
            ids(&metadata(&brokers[1]).await) == others
        })
        .await;
        network().heal();
        wait_until("node 0 to be back", async || ids(&metadata(&brokers[1]).await).len() == 3)
            .await;
        wait_until("node 0 to reconnect", async || brokers[0].node.has_quorum()).await;
        for broker in brokers {
            broker.stop().await;
        }
    });
}
