//! Creates internal topics on first use and maps group and transactional IDs to their partitions.

use std::time::Duration;

use headrace_cluster::controller::command::{NewTopic, TopicResult};
use headrace_cluster::controller::internal_topics::DEFAULT_REPLICATION_FACTOR;
use headrace_cluster::controller::names::{
    AUDIT_LOG, SCHEMAS, SHARE_GROUP_STATE, TRANSACTION_STATE, TRANSFORMS, TRANSFORM_LOGS,
};
use headrace_cluster::controller::{self, ControllerCommand, ControllerReply};
use headrace_cluster::image::Image;
use headrace_cluster::{identity, Node, NodeId};
use headrace_env::{BoxFuture, Env};
use headrace_wire::ErrorCode;
use tokio::sync::Mutex;

/// How long one FindCoordinator waits for a partition to get its first leader.
const LEADER_WAIT: Duration = Duration::from_millis(1_500);
const LEADER_POLL: Duration = Duration::from_millis(25);
/// Default retention of event topics: one week.
const EVENT_RETENTION_MS: &str = "604800000";

/// Java's `String.hashCode`, which Apache Kafka and its tools use to place groups.
fn java_hash(text: &str) -> i32 {
    text.encode_utf16()
        .fold(0, |hash: i32, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// Returns a group's partition, using Apache Kafka's formula.
pub(crate) fn partition_for(group: &str, partitions: i32) -> i32 {
    // Kafka maps `i32::MIN`, which has no absolute value, to 0.
    java_hash(group).checked_abs().unwrap_or(0) % partitions.max(1)
}

/// Returns the partition for a key, or `None` if the internal topic does not exist yet.
pub(crate) fn partition_for_key(image: &Image, topic: &str, key: &str) -> Option<i32> {
    let topic = image.topic(topic)?;
    Some(partition_for(key, i32::try_from(topic.partitions.len()).ok()?))
}

/// A topic that nodes create for their own use.
pub struct InternalTopic {
    pub name: &'static str,
    node: Node,
    env: Env,
    /// Serializes attempts to create the topic.
    creating: Mutex<()>,
}

impl InternalTopic {
    pub fn new(name: &'static str, node: Node, env: Env) -> Self {
        InternalTopic { name, node, env, creating: Mutex::default() }
    }

    /// Returns the leader of the partition for `key`; creates the topic on first use.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` while the topic cannot be created or its partition has no
    /// leader.
    pub fn find<'a>(&'a self, key: &'a str) -> BoxFuture<'a, Result<NodeId, ErrorCode>> {
        Box::pin(async move {
            self.ensure_exists().await?;
            self.leader(key).await
        })
    }

    /// Returns the leader of the partition for `key`, waiting briefly for an election.
    pub fn leader<'a>(&'a self, key: &'a str) -> BoxFuture<'a, Result<NodeId, ErrorCode>> {
        Box::pin(async move {
            let (node, topic) = (&self.node, self.name);
            let deadline = tokio::time::Instant::now() + LEADER_WAIT;
            loop {
                let image = node.image();
                let partition = partition_for_key(&image, topic, key);
                let partition = partition.ok_or(ErrorCode::CoordinatorNotAvailable)?;
                let metadata = image.partition(topic, partition);
                let leader = metadata.and_then(|metadata| node.leader(metadata.group));
                match leader.filter(|info| node.is_alive(info.leader)) {
                    Some(info) => return Ok(info.leader),
                    None if tokio::time::Instant::now() >= deadline || !node.has_quorum() => {
                        return Err(ErrorCode::CoordinatorNotAvailable);
                    }
                    None => tokio::time::sleep(LEADER_POLL).await,
                }
            }
        })
    }

    /// Creates the topic from the cluster's properties if it does not exist.
    async fn ensure_exists(&self) -> Result<(), ErrorCode> {
        let (node, env, topic) = (&self.node, &self.env, self.name);
        let exists = || node.image().topic(topic).is_some();
        if exists() {
            return Ok(());
        }
        if !node.has_quorum() {
            // This node is isolated, so the client should try another one.
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let _guard = self.creating.lock().await;
        if exists() {
            return Ok(());
        }
        let image = node.image();
        match node
            .controller_request(create_command(node, &image, definition(&image, env, topic)))
            .await
        {
            Ok(ControllerReply::Topics(results)) => check_created(topic, &results),
            Ok(other) => {
                tracing::error!(?other, "unexpected controller response to topic creation");
                Err(ErrorCode::CoordinatorNotAvailable)
            }
            Err(error) => {
                tracing::warn!(%error, topic, "cannot create internal topic yet");
                Err(ErrorCode::CoordinatorNotAvailable)
            }
        }
    }
}

/// Returns the partitions and configuration of a topic that nodes create for their own use.
pub fn definition(image: &Image, env: &Env, name: &str) -> NewTopic {
    let mut topic = NewTopic::with_defaults(name, identity::random_uuid(env.random.as_ref()));
    let config = |key: &str, value: &str| (key.to_owned(), Some(value.to_owned()));
    if matches!(name, AUDIT_LOG | TRANSFORM_LOGS) {
        // A single partition keeps events ordered.
        topic.partitions = 1;
        topic.configs =
            vec![config("cleanup.policy", "delete"), config("retention.ms", EVENT_RETENTION_MS)];
        return topic;
    }
    if matches!(name, SCHEMAS | TRANSFORMS) {
        topic.partitions = 1;
        topic.replication_factor = image.capped_factor(DEFAULT_REPLICATION_FACTOR);
        topic.configs = vec![config("cleanup.policy", "compact")];
        return topic;
    }
    let segment_bytes = match name {
        TRANSACTION_STATE => image.cluster().transaction_topic_segment_bytes,
        _ => image.cluster().offsets_topic_segment_bytes,
    };
    let segment_bytes = segment_bytes.to_string();
    topic.configs = vec![config("segment.bytes", &segment_bytes)];
    // Updates to a share partition have the same key, so compaction would lose some.
    topic.configs.extend(match name {
        SHARE_GROUP_STATE => vec![config("cleanup.policy", "delete"), config("retention.ms", "-1")],
        _ => vec![config("cleanup.policy", "compact")],
    });
    let in_sync = match name {
        TRANSACTION_STATE => Some(image.cluster().transaction_topic_min_in_sync),
        SHARE_GROUP_STATE => Some(image.cluster().share_topic_min_in_sync),
        _ => None,
    };
    topic.configs.extend(in_sync.map(|n| config("min.insync.replicas", &n.to_string())));
    topic
}

pub(crate) fn create_command(node: &Node, image: &Image, topic: NewTopic) -> ControllerCommand {
    let dead = image.nodes().map(|info| info.id).filter(|id| !node.is_alive(*id));
    ControllerCommand::CreateTopics {
        topics: vec![topic],
        validate_only: false,
        avoid: dead.collect(),
    }
}

fn check_created(topic: &str, results: &[TopicResult]) -> Result<(), ErrorCode> {
    match results.first().and_then(|result| result.error.as_ref()) {
        None => Ok(()),
        // Another node created it first.
        Some(error) if error.code == controller::ErrorCode::TOPIC_ALREADY_EXISTS => Ok(()),
        Some(error) => {
            tracing::warn!(%error, topic, "cannot create internal topic yet");
            Err(ErrorCode::CoordinatorNotAvailable)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values on the right were computed with Java.
    #[test]
    fn group_placement_matches_apache_kafka() {
        assert_eq!(java_hash(""), 0);
        assert_eq!(java_hash("a"), 97);
        assert_eq!(java_hash("hello"), 99_162_322);
        assert_eq!(java_hash("console-consumer-12345"), 158_455_506);
        assert_eq!(java_hash("größe"), 98_762_257);
        assert_eq!(java_hash("\u{1F600}"), 1_772_899);
        assert_eq!(java_hash("polygenelubricants"), i32::MIN);
        assert_eq!(partition_for("polygenelubricants", 50), 0);
        assert_eq!(partition_for("hello", 50), 22);
        assert!((0..50).contains(&partition_for("console-consumer-12345", 50)));
    }
}
