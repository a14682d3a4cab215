//! Topic name validation and the names of internal topics.

use std::collections::BTreeMap;

use super::error::{reject, ControllerError, ErrorCode};

/// Kafka's limit, which keeps the name usable as a directory name.
pub const MAX_NAME_BYTES: usize = 249;
/// Committed offsets and members of consumer groups.
pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";
/// Open transactions.
pub const TRANSACTION_STATE: &str = "__transaction_state";
/// Share groups' in-flight record state (KIP-932).
pub const SHARE_GROUP_STATE: &str = "__share_group_state";
/// The audit log, if enabled. An ordinary topic, except that only nodes write to it.
pub const AUDIT_LOG: &str = "__audit_log";
/// The schema registry's log. An ordinary topic, so that clients and other registries can copy it.
pub const SCHEMAS: &str = "_schemas";
/// Data transforms and their code. An ordinary topic, but only nodes write to it.
pub const TRANSFORMS: &str = "_headrace_transforms";
/// Log output of data transforms, under the name that Redpanda's tools expect.
pub const TRANSFORM_LOGS: &str = "_redpanda.transform_logs";
/// Every topic that nodes create for their own use.
pub const SYSTEM_TOPICS: [&str; 7] = [
    CONSUMER_OFFSETS,
    TRANSACTION_STATE,
    SHARE_GROUP_STATE,
    AUDIT_LOG,
    SCHEMAS,
    TRANSFORMS,
    TRANSFORM_LOGS,
];
/// Reserved: Kafka's name for the controller log.
const CLUSTER_METADATA: &str = "__cluster_metadata";

/// Returns whether a topic is internal in Kafka's sense.
pub fn is_internal(name: &str) -> bool {
    matches!(name, CONSUMER_OFFSETS | TRANSACTION_STATE | SHARE_GROUP_STATE)
}

/// Returns whether nodes create the topic for their own use, even if clients see it as ordinary.
pub fn is_system_topic(name: &str) -> bool {
    SYSTEM_TOPICS.contains(&name)
}

/// Rejects overrides that are not allowed on this topic.
///
/// # Errors
/// `INVALID_CONFIG`.
pub fn check_overrides(
    name: &str,
    overrides: &BTreeMap<String, String>,
) -> Result<(), ControllerError> {
    if is_internal(name) && overrides.get("write.caching").is_some_and(|value| value == "true") {
        let reason = format!("write.caching cannot be enabled on internal topic '{name}'");
        return reject(ErrorCode::INVALID_CONFIG, reason);
    }
    Ok(())
}

/// Validates the syntax of a topic name.
///
/// # Errors
/// `INVALID_TOPIC_EXCEPTION`, stating the violated rule.
pub fn check(name: &str) -> Result<(), ControllerError> {
    let invalid = |reason: String| reject(ErrorCode::INVALID_TOPIC_EXCEPTION, reason);
    if name.is_empty() {
        return invalid("a topic name must not be empty".into());
    }
    if name == "." || name == ".." {
        return invalid("a topic name must not be '.' or '..'".into());
    }
    if name.len() > MAX_NAME_BYTES {
        return invalid(format!(
            "the topic name is {} bytes long; the maximum is {MAX_NAME_BYTES}",
            name.len()
        ));
    }
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if let Some(bad) = name.chars().find(|c| !legal(*c)) {
        return invalid(format!(
            "topic name '{}' contains {bad:?}; only ASCII letters, digits, '.', '_' and '-' \
             are allowed",
            name.escape_debug()
        ));
    }
    if name == CLUSTER_METADATA {
        return invalid(format!("{CLUSTER_METADATA} is reserved"));
    }
    Ok(())
}

/// Returns whether two names differ only in '.' versus '_', which collide in Kafka's metric names.
pub fn collides(a: &str, b: &str) -> bool {
    let fold = |c: u8| if c == b'.' { b'_' } else { c };
    a.len() == b.len() && a.bytes().map(fold).eq(b.bytes().map(fold))
}
