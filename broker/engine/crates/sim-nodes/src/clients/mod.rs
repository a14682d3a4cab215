//! Kafka clients that follow the protocol as the Java client does, and record what they observe.
//!
//! Each client runs until it has completed a round of work that began after the faults ended.

pub mod admin;
mod classic_group;
mod connection;
pub mod consumer;
mod consumer_group;
pub mod moving_group;
pub mod offsets;
pub mod probe;
mod producer;
mod share_group;
pub mod stored;
mod topic_churn;
mod transactional;

use std::future::Future;
use std::pin::Pin;

use headrace_wire::Str;

pub use connection::Client;
use producer::Failures;

use headrace_sim_runtime::system::{between, sample};

/// Written by all producers and consumed by the groups.
pub const EVENTS: &str = "events";
/// Compacted.
pub const TABLE: &str = "table";
/// Validates schema IDs, so that some appends wait for the registry. Retention may limit its size.
const VALIDATED: &str = "validated";
const RETENTION_BYTES: usize = 8 << 10;
pub const MAX_BATCH_RECORDS: usize = 3;
pub const TOPICS: [(&str, i32); 3] = [(EVENTS, 3), (TABLE, 1), (VALIDATED, 1)];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TopicPartition {
    topic: &'static str,
    index: i32,
}

impl TopicPartition {
    fn all() -> Vec<TopicPartition> {
        let partitions =
            |(topic, count)| (0..count).map(move |index| TopicPartition { topic, index });
        TOPICS.into_iter().flat_map(partitions).collect()
    }

    fn events(index: i32) -> TopicPartition {
        TopicPartition { topic: EVENTS, index }
    }

    fn name(self) -> Str {
        self.topic.into()
    }
}

impl std::fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

type Run = fn(Client) -> Pin<Box<dyn Future<Output = ()> + Send>>;

/// Returns the clients of a run. Rivals share a transactional ID and fence each other.
pub fn workload() -> Vec<(&'static str, Run)> {
    use transactional::Protocol::{V1, V2};
    let always: [(_, Run); 13] = [
        ("plain", |client| Box::pin(producer::run_plain(client, Failures::KeepOrder))),
        ("idempotent", |client| Box::pin(producer::run_idempotent(client))),
        ("transactional-v1", |client| Box::pin(transactional::run(client, "one", V1))),
        ("transactional-v1-b", |client| Box::pin(transactional::run(client, "three", V1))),
        ("transactional-v1-c", |client| Box::pin(transactional::run(client, "four", V1))),
        ("transactional-v2", |client| Box::pin(transactional::run(client, "two", V2))),
        ("read-committed", |client| Box::pin(consumer::run(client, true))),
        ("read-uncommitted", |client| Box::pin(consumer::run(client, false))),
        ("classic-a", |client| Box::pin(classic_group::run(client))),
        ("classic-b", |client| Box::pin(classic_group::run(client))),
        ("consumer-a", |client| Box::pin(consumer_group::run(client))),
        ("consumer-b", |client| Box::pin(consumer_group::run(client))),
        ("standalone", |client| Box::pin(offsets::run_standalone(client))),
    ];
    let sometimes: Vec<(_, Run)> = vec![
        ("rival-v1", |client| Box::pin(transactional::run_rival(client, "one", V1))),
        ("rival-v2", |client| Box::pin(transactional::run_rival(client, "two", V2))),
        ("deleter", |client| Box::pin(admin::run_deletions(client))),
        ("retention", |client| Box::pin(admin::run_retention(client))),
        ("share", |client| Box::pin(share_group::run(client))),
        ("topic-churn", |client| Box::pin(topic_churn::run(client))),
    ];
    always.into_iter().chain(sample(sometimes, between(0, 6))).collect()
}

/// Returns the clients that have moved to the target of a link.
pub fn migrated() -> Vec<(&'static str, Run)> {
    vec![
        ("plain", |client| Box::pin(producer::run_plain(client, Failures::MayArriveLate))),
        ("idempotent", |client| Box::pin(producer::run_idempotent(client))),
        ("idempotent-b", |client| Box::pin(producer::run_idempotent(client))),
        ("read-committed", |client| Box::pin(consumer::run(client, true))),
        ("read-uncommitted", |client| Box::pin(consumer::run(client, false))),
        ("classic-a", |client| Box::pin(classic_group::run(client))),
        ("consumer-a", |client| Box::pin(consumer_group::run(client))),
    ]
}

/// Returns the producers that remain at the source of a link.
pub fn direct_writers() -> Vec<(&'static str, Run)> {
    use transactional::Protocol::V2;
    vec![
        ("source-plain", |client| Box::pin(producer::run_plain(client, Failures::KeepOrder))),
        ("source-idempotent", |client| Box::pin(producer::run_idempotent(client))),
        ("source-transactional", |client| Box::pin(transactional::run(client, "two", V2))),
    ]
}

/// Returns the producers that start on a standby once it has taken over.
pub fn promoted() -> Vec<(&'static str, Run)> {
    use transactional::Protocol::V2;
    vec![
        ("plain", |client| Box::pin(producer::run_plain(client, Failures::KeepOrder))),
        ("idempotent", |client| Box::pin(producer::run_idempotent(client))),
        ("transactional", |client| Box::pin(transactional::run(client, "one", V2))),
    ]
}
