//! Produce requests to topics that validate schemas. The test stands in for the registry, which is
//! written in Python, so that it can decide when a verdict arrives.

use std::time::Duration;

use bytes::Bytes;
use headrace_server::SchemaVerdict;
use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::ProduceRequest;
use headrace_wire::records::BatchBuilder;
use headrace_wire::ErrorCode;

use crate::harness::{batch, produce_request, Client, TestBroker};

async fn start() -> (TestBroker, Client) {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    client.create_topic("plain", 1, &[]).await;
    client.create_topic("checked", 1, &[("confluent.value.schema.validation", "true")]).await;
    (broker, client)
}

/// Returns one record for each schema ID and payload; `None` is a tombstone.
fn batch_of(values: impl IntoIterator<Item = Option<(i32, Vec<u8>)>>) -> Bytes {
    let (mut builder, now_ms) = (BatchBuilder::new(), headrace_env::real().clock.now_ms());
    for value in values {
        let value = value.map(|(id, payload)| [&[0][..], &id.to_be_bytes(), &payload].concat());
        builder.push(now_ms, Some(b"key"), value.as_deref(), &[]);
    }
    builder.build().expect("records")
}

async fn resolve_lookup(broker: &TestBroker, verdict: SchemaVerdict) {
    let registry = broker.server.schemas();
    let lookup = registry.next_lookup().await;
    // Gives later requests the chance to overtake.
    tokio::time::sleep(Duration::from_millis(50)).await;
    registry.complete_lookup(lookup, verdict);
}

#[test]
fn no_request_overtakes_one_that_waits_for_the_registry() {
    simulate(async {
        let (broker, mut client) = start().await;
        let mut next_offset = 0;
        for new_schema in 1..=3 {
            let pipelined = [Some(new_schema), None, Some(1), Some(new_schema)];
            for schema in pipelined {
                let checked = batch_of([schema.map(|id| (id, vec![0]))]);
                let mut request = produce_request("plain", 0, batch(&["x"]), -1);
                request.topic_data.extend(produce_request("checked", 0, checked, -1).topic_data);
                client.send(9, &request).await;
            }
            resolve_lookup(&broker, SchemaVerdict::All(true)).await;
            for schema in pipelined {
                for topic in client.receive::<ProduceRequest>(9).await.1.responses {
                    assert_eq!(topic.partition_responses[0].base_offset, next_offset, "{schema:?}");
                }
                next_offset += 1;
            }
        }
        broker.stop().await;
    });
}

#[test]
fn a_verdict_is_cached_until_schemas_are_deleted() {
    simulate(async {
        let (broker, mut client) = start().await;
        // The second and the first message of a Protobuf file.
        let records = || batch_of([Some((7, vec![2, 2])), Some((7, vec![0]))]);
        let (first, ()) = tokio::join!(
            client.produce("checked", 0, records()),
            resolve_lookup(&broker, SchemaVerdict::All(true))
        );
        assert_eq!(first.error_code, 0);
        assert_eq!(client.produce("checked", 0, records()).await.error_code, 0);
        for (verdict, culprit) in
            [(SchemaVerdict::Messages(vec![vec![1]]), 1), (SchemaVerdict::All(false), 0)]
        {
            broker.server.schemas().clear_lookup_cache();
            let (rejected, ()) = tokio::join!(
                client.produce("checked", 0, records()),
                resolve_lookup(&broker, verdict)
            );
            assert_eq!(rejected.error_code, ErrorCode::InvalidRecord.code());
            assert_eq!(rejected.record_errors[0].batch_index, culprit);
        }
        broker.stop().await;
    });
}
