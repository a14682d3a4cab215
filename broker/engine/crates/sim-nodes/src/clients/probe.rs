//! Writes to one node without pause, so that the world can tell when a partition is available.

use std::time::Duration;

use headrace_sim_runtime::system::sleep_between;

use super::{producer, Client};
use crate::plan::PROBE;

pub async fn run(mut client: Client, partitions: i32) {
    client.request_timeout = Duration::from_secs(8);
    let topic_id = loop {
        match client.locate(PROBE).await {
            Some((topic_id, _)) => break topic_id,
            None => client.backoff().await,
        }
    };
    while !client.recorder.faults_ended() {
        for index in 0..partitions {
            let node = client.any_node();
            if producer::write(&mut client, node, (topic_id, index), b"probe").await.is_some() {
                client.recorder.record_probe(index);
            }
        }
        sleep_between(500, 1_000).await;
    }
}
