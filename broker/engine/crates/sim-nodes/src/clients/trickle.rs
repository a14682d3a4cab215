//! Writes one record to each of several kinds of topic in every upload interval.

use headrace_wire::records::BatchBuilder;

use super::daily::{batch, write};
use super::{admin, Client};

type Configs = &'static [(&'static str, &'static str)];

const TIERED: (&str, &str) = ("remote.storage.enable", "true");
const LOCAL_DAY: (&str, &str) = ("local.retention.ms", "86400000");
const KEYS: u64 = 100;
/// It gets only the first record.
const IDLE: &str = "idle";
pub const UNLIMITED: &str = "tiered-without-limit";
pub const TOPICS: [(&str, Configs); 5] = [
    ("local-for-a-week", &[]),
    ("compacted", &[("cleanup.policy", "compact")]),
    ("tiered-for-a-week", &[TIERED, LOCAL_DAY]),
    (UNLIMITED, &[TIERED, LOCAL_DAY, ("retention.ms", "-1")]),
    (IDLE, &[("retention.ms", "-1")]),
];

pub async fn create_topics(mut client: Client) -> Client {
    for (name, configs) in TOPICS {
        admin::create_topic(&mut client, name, 1, configs).await;
    }
    client
}

pub async fn write_records(mut client: Client, interval: u64) -> Client {
    let (key, value) = (format!("key-{}", interval % KEYS), format!("{interval:0100}"));
    let record = [batch(BatchBuilder::new(), &key, Some(value.as_bytes()))];
    for (name, _) in TOPICS.into_iter().filter(|(name, _)| interval == 0 || *name != IDLE) {
        write(&mut client, None, name, &record).await.expect("only a transaction can fail");
    }
    client
}
