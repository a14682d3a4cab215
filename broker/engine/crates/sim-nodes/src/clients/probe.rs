//! Writes to one node without pause, so that the world can tell when a partition is available.

use std::time::Duration;

use headrace_sim_runtime::system::sleep_between;

use super::{producer, Client};

pub const TOPIC: &str = "probe";
pub const PARTITIONS: i32 = 2;

pub async fn run(mut client: Client) {
    client.request_timeout = Duration::from_secs(8);
    let topic_id = loop {
        match client.locate(TOPIC).await {
            Some((topic_id, _)) => break topic_id,
            None => client.backoff().await,
        }
    };
    while !client.recorder.faults_ended() {
        for index in 0..PARTITIONS {
            let node = client.any_node();
            if producer::write(&mut client, node, (topic_id, index), b"probe").await.is_some() {
                client.recorder.record_probe(index);
            }
        }
        sleep_between(500, 1_000).await;
    }
}
