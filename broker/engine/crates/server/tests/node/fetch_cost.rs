//! Fetches read no more than they must, and send nothing that is not verified.

use std::path::Path;
use std::time::Duration;

use headrace_sim_runtime::scenario::{disk, simulate};
use headrace_wire::messages::FetchRequest;
use tokio::io::AsyncReadExt;

use crate::harness::*;

#[test]
fn a_waiting_fetch_reads_its_records_once_there_are_enough() {
    simulate(async {
        let broker = TestBroker::start().await;
        let (mut producer, mut consumer) = (broker.client().await, broker.client().await);
        producer.create_topic("t", 1, &[]).await;
        producer.create_topic("other", 3, &[]).await;
        let (small, large) = (batch(&[&"x".repeat(400)]), batch(&[&"x".repeat(900_000)]));
        let min_bytes = 100 * small.len() as i32;
        let request = FetchRequest { min_bytes, max_wait_ms: 60_000, ..fetch_request("t", 0, 0) };
        consumer.send(11, &request).await;
        producer.produce("t", 0, small.clone()).await;
        // Pushes that batch out of the tail cache.
        for number in 0..33 {
            producer.produce("other", number % 3, large.clone()).await;
        }
        let before = disk().stats().read_bytes;
        for _ in 1..110 {
            producer.produce("t", 0, small.clone()).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(records(&fetched(consumer.receive::<FetchRequest>(11).await.1)).len(), 100);
        assert_eq!((disk().stats().read_bytes - before) / min_bytes as u64, 1);
        broker.stop().await;
    });
}

#[test]
fn pages_that_are_reloaded_during_a_response_are_verified_again() {
    simulate(async {
        let broker = TestBroker::start().await;
        let (mut client, value) = (broker.client().await, "x".repeat(900_000));
        client.create_topic("t", 1, &[]).await;
        for (offset, flipped_bits) in [(0, 0), (1, 1)] {
            client.produce("t", 0, batch(&[&value])).await;
            client.send(11, &fetch_request("t", 0, offset)).await;
            // The socket takes only the start of the batch.
            tokio::time::sleep(Duration::from_secs(1)).await;
            for path in disk().files(Path::new("/")) {
                if path.extension().is_some_and(|extension| extension == "log") {
                    disk().tamper(&path, |bytes| {
                        bytes.get_mut(1_700_000).into_iter().for_each(|byte| *byte ^= flipped_bits);
                    });
                }
            }
            if flipped_bits == 0 {
                let data = fetched(client.receive::<FetchRequest>(11).await.1);
                assert_eq!(values(&data), [(0, value.clone())]);
            }
        }
        let received = client.stream.read_to_end(&mut Vec::new()).await.expect("is closed");
        assert!(received < 800_000, "the corrupt byte was sent");
        broker.stop().await;
    });
}
