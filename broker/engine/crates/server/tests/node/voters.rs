//! Manual changes to the controller quorum (KIP-853).

use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::describe_quorum::{PartitionData, TopicData};
use headrace_wire::messages::{
    AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest, UnregisterControllerRequest,
};
use headrace_wire::Str;
use uuid::Uuid;

use crate::harness::{Client, TestBroker};

/// Returns the node and directory IDs of the voters and the observers.
async fn quorum(client: &mut Client) -> (Vec<(i32, Uuid)>, Vec<(i32, Uuid)>) {
    let topic = TopicData {
        topic_name: Str::from("__cluster_metadata"),
        partitions: vec![PartitionData { partition_index: 0 }],
    };
    let response = client.call(2, &DescribeQuorumRequest { topics: vec![topic] }).await;
    let partition = &response.topics[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    let ids = |states: &[headrace_wire::messages::describe_quorum::ReplicaState]| {
        states.iter().map(|state| (state.replica_id, state.replica_directory_id)).collect()
    };
    (ids(&partition.current_voters), ids(&partition.observers))
}

#[test]
fn voter_is_removed_and_added_back() {
    simulate(async {
        let brokers = TestBroker::start_three().await;
        let mut client = brokers[1].client().await;
        while quorum(&mut client).await.0.len() < 3 {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        let (voter_id, voter_directory_id) = quorum(&mut client).await.0[2];
        let remove = |voter_directory_id| RemoveRaftVoterRequest {
            voter_id,
            voter_directory_id,
            ..Default::default()
        };
        let add = |voter_directory_id| AddRaftVoterRequest {
            voter_id,
            voter_directory_id,
            timeout_ms: 20_000,
            ..Default::default()
        };
        assert_eq!(client.call(0, &remove(Uuid::nil())).await.error_code, 127);
        assert_eq!(client.call(1, &add(voter_directory_id)).await.error_code, 126);
        let unregister = UnregisterControllerRequest { controller_id: voter_id };
        assert_eq!(client.call(0, &unregister).await.error_code, 42, "still a voter");
        let removed = client.call(0, &remove(voter_directory_id)).await;
        assert_eq!(removed.error_code, 0, "{removed:?}");
        let (voters, observers) = quorum(&mut client).await;
        assert_eq!((voters.len(), &observers[..]), (2, &[(voter_id, voter_directory_id)][..]));
        assert_eq!(client.call(0, &remove(voter_directory_id)).await.error_code, 127);
        assert_eq!(client.call(0, &unregister).await.error_code, 0);
        assert_eq!(client.call(1, &add(Uuid::nil())).await.error_code, 42);
        let other =
            AddRaftVoterRequest { cluster_id: Some(Str::from("another")), ..add(Uuid::nil()) };
        assert_eq!(client.call(0, &other).await.error_code, 104);
        let added = client.call(1, &add(voter_directory_id)).await;
        assert_eq!(added.error_code, 0, "{added:?}");
        assert_eq!(quorum(&mut client).await.0.len(), 3);
        for broker in brokers {
            broker.stop().await;
        }
    });
}
