//! Fairness of response memory with slow readers.

use std::time::Duration;

use headrace_env::Task;
use headrace_server::ServerConfig;
use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::FetchRequest;
use tokio::io::AsyncReadExt;

use crate::harness::*;

const BATCHES: i64 = 24;
const MEMORY_BYTES: usize = 32 << 20;

/// Builds a fetch without size limits.
fn greedy(offset: i64) -> FetchRequest {
    let mut request = fetch_request("t", 0, offset);
    request.max_bytes = i32::MAX;
    request.topics[0].partitions[0].partition_max_bytes = i32::MAX;
    request
}

#[test]
fn slow_readers_do_not_block_others() {
    simulate(async {
        let config = ServerConfig {
            queued_max_response_bytes: MEMORY_BYTES,
            fetch_max_bytes: MEMORY_BYTES,
            ..ServerConfig::default()
        };
        let broker = TestBroker::start_with(config).await;
        let mut client = broker.client().await;
        client.create_topic("t", 1, &[]).await;
        let large = "x".repeat(900_000);
        for _ in 0..BATCHES {
            client.produce("t", 0, batch(&[&large])).await;
        }
        let mut readers = Vec::new();
        for _ in 0..10 {
            let mut reader = broker.client().await;
            reader.send(11, &greedy(0)).await;
            readers.push(reader);
        }
        readers[0].stream.read_u32().await.expect("the first response has started");
        let slow = readers.into_iter().map(|mut reader| {
            headrace_env::spawn(async move {
                // 128 KiB a second
                let mut piece = vec![0; 16 << 10];
                while reader.stream.read_exact(&mut piece).await.is_ok() {
                    tokio::time::sleep(Duration::from_millis(125)).await;
                }
            })
        });
        let slow: Vec<_> = slow.collect();
        let mut next = 0;
        while next < BATCHES {
            let read = fetched(client.call(11, &greedy(next)).await);
            next += i64::try_from(records(&read).len()).expect("few");
        }
        assert_eq!(next, BATCHES);
        slow.iter().for_each(Task::abort);
        broker.stop().await;
    });
}
