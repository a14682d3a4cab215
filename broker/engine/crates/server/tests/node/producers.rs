//! Producer IDs, first batches and the bound on producer state.

use std::time::Duration;

use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use headrace_wire::messages::*;
use headrace_wire::records::BatchBuilder;
use headrace_wire::ErrorCode;
use tokio::time::sleep;

use crate::harness::{Client, TestBroker};

const RETRY: Result<i64, i16> = Err(ErrorCode::NotEnoughReplicas as i16);
const BROKER_RESOURCE: i8 = 4;

/// Returns the offset or the error code.
async fn send(client: &mut Client, partition: i32, id: i64, sequence: i32) -> Result<i64, i16> {
    let mut builder = BatchBuilder::new().producer(id, 0, sequence);
    builder.push(headrace_env::real().clock.now_ms(), None, Some(b"x"), &[]);
    let response = client.produce("t", partition, builder.build().unwrap()).await;
    (response.error_code == 0).then_some(response.base_offset).ok_or(response.error_code)
}

#[test]
fn ids_are_issued_without_a_controller() {
    simulate(async {
        let [first, second, last] = TestBroker::start_three().await;
        first.client().await.create_topic("t", 1, &[]).await;
        sleep(Duration::from_secs(2)).await;
        first.stop().await;
        second.stop().await;
        let mut client = last.client().await;
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        // The refill that starts halfway must not hold up the rest.
        for _ in 0..1_000 {
            assert_eq!(client.call(4, &request).await.error_code, 0);
        }
        last.stop().await;
    });
}

#[test]
fn an_empty_partition_waits_for_the_first_batch() {
    simulate(async {
        let broker = TestBroker::start().await;
        let client = &mut broker.client().await;
        client.create_topic("t", 3, &[]).await;
        for (id, sequence, expected) in
            [(1, 1, RETRY), (2, 0, Ok(0)), (1, 2, RETRY), (1, 0, Ok(1)), (1, 1, Ok(2))]
        {
            assert_eq!(send(client, 0, id, sequence).await, expected);
        }
        // After a topic is recreated, there is no batch with sequence 0.
        assert_eq!(send(client, 1, 1, 70).await, RETRY);
        sleep(Duration::from_millis(80)).await;
        for (sequence, expected) in [(71, RETRY), (70, Ok(0)), (71, Ok(1))] {
            assert_eq!(send(client, 1, 1, sequence).await, expected);
        }
        // A producer that gives up on a batch is not locked out.
        assert_eq!(send(client, 2, 1, 70).await, RETRY);
        sleep(Duration::from_secs(3)).await;
        assert_eq!(send(client, 2, 1, 71).await, Ok(0));
        broker.stop().await;
    });
}

#[test]
fn a_flood_of_producers_is_bounded_and_spares_other_partitions() {
    simulate(async {
        let broker = TestBroker::start().await;
        let client = &mut broker.client().await;
        client.create_topic("t", 3, &[]).await;
        let (name, value) = ("producer.state.max.entries".into(), Some("50".into()));
        let configs = vec![AlterableConfig { name, config_operation: 0, value }];
        let resource =
            AlterConfigsResource { resource_type: BROKER_RESOURCE, configs, ..Default::default() };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        assert_eq!(client.call(1, &request).await.responses[0].error_code, 0);
        for (partition, producers) in [(1, 8), (2, 8), (0, 200)] {
            for id in 0..producers {
                assert_eq!(send(client, partition, id, 0).await, Ok(id));
            }
        }
        sleep(Duration::from_secs(5)).await;
        assert!(broker.node.metrics_text().contains("headrace_producer_states 50\n"));
        for (partition, id, offset) in [(1, 0, 0), (2, 0, 0), (0, 199, 199), (0, 0, 200)] {
            assert_eq!(send(client, partition, id, 0).await, Ok(offset));
        }
        broker.stop().await;
    });
}
