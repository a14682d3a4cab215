//! `__share_group_state` is pruned without losing the state of any share partition.

use std::time::Duration;

use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::{
    incremental_alter_configs as alter, initialize_share_group_state as initialize,
    read_share_group_state as read, write_share_group_state as write, FindCoordinatorRequest,
    IncrementalAlterConfigsRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    WriteShareGroupStateRequest,
};
use uuid::Uuid;

use crate::harness::{Client, TestBroker, TIMEOUT};

const STATE_TOPIC: &str = "__share_group_state";
const GROUP: &str = "g";
const TOPIC: Uuid = Uuid::from_u128(7);
const BUSY: i32 = 0;
const WRITES: i64 = 2_100;
const PARTITIONS: i32 = 4;

async fn until(mut condition: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, poll).await.expect("the condition is met in time");
}

async fn advance(client: &mut Client, partition: i32, start_offset: i64) {
    let partitions = vec![write::PartitionData { partition, start_offset, ..Default::default() }];
    let topics = vec![write::WriteStateData { topic_id: TOPIC, partitions }];
    let response =
        client.call(0, &WriteShareGroupStateRequest { group_id: GROUP.into(), topics }).await;
    assert_eq!(response.results[0].partitions[0].error_code, 0);
}

#[test]
fn pruning_keeps_busy_and_idle_share_partitions() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        // With one log, the idle share partitions are pruned along with the busy one.
        let config = alter::AlterableConfig {
            name: "share.coordinator.state.topic.num.partitions".into(),
            value: Some("1".into()),
            ..Default::default()
        };
        let resources = vec![alter::AlterConfigsResource {
            resource_type: 4,
            configs: vec![config],
            ..Default::default()
        }];
        let altered = client
            .call(1, &IncrementalAlterConfigsRequest { resources, ..Default::default() })
            .await;
        assert_eq!(altered.responses[0].error_code, 0, "{altered:?}");
        let coordinator_keys = vec![format!("{GROUP}:AAAAAAAAAAAAAAAAAAAABw:0").into()];
        client
            .call(
                6,
                &FindCoordinatorRequest { key_type: 2, coordinator_keys, ..Default::default() },
            )
            .await;
        for partition in 0..PARTITIONS {
            let partitions = vec![initialize::PartitionData { partition, ..Default::default() }];
            let topics = vec![initialize::InitializeStateData { topic_id: TOPIC, partitions }];
            let request = InitializeShareGroupStateRequest { group_id: GROUP.into(), topics };
            until(async || client.call(0, &request).await.results[0].partitions[0].error_code == 0)
                .await;
            advance(&mut client, partition, partition.into()).await;
        }
        let group = broker.node.image().partition(STATE_TOPIC, 0).expect("created").group;
        let log = broker.node.partition(group).expect("a local replica");
        for start_offset in 1..=WRITES {
            advance(&mut client, BUSY, start_offset).await;
        }
        until(async || log.offsets().log_start >= 2_000).await;

        let broker = broker.restart().await;
        let mut client = broker.client().await;
        for partition in 0..PARTITIONS {
            let partitions = vec![read::PartitionData { partition, leader_epoch: 0 }];
            let topics = vec![read::ReadStateData { topic_id: TOPIC, partitions }];
            let request = ReadShareGroupStateRequest { group_id: GROUP.into(), topics };
            until(async || client.call(0, &request).await.results[0].partitions[0].error_code == 0)
                .await;
            let start_offset = client.call(0, &request).await.results[0].partitions[0].start_offset;
            assert_eq!(start_offset, if partition == BUSY { WRITES } else { partition.into() });
        }
        broker.stop().await;
    });
}
