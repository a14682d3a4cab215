//! What a cluster takes while nodes of an older release may be in it.
//!
//! Every node applies a command for itself and must come to the same outcome. So what a release
//! takes and the one before refuses, or the other way round, holds from a feature level on, which
//! the cluster reaches when all its nodes know it (docs/operate/rolling.md). A test holds level 1
//! to what release 0.1.0 decides.

use super::{Honour, Kind, Property};

/// From here on a key that is not known can be deleted, too.
pub(super) const ANY_KEY_CAN_BE_DELETED: i32 = 2;
/// From here on the shortest compaction lag must not be longer than the longest.
pub(super) const LAGS_ARE_COMPARED: i32 = 2;
/// From here on a non-incremental AlterConfigs keeps the protected properties that it omits.
pub(super) const PROTECTED_KEYS_SURVIVE_REPLACE: i32 = 3;

/// The keys that came with level 2.
const NEW_IN_2: &[&str] = &[
    "allow.everyone.if.no.acl.found",
    "audit.log.enable",
    "authorization",
    "confluent.key.schema.validation",
    "confluent.key.subject.name.strategy",
    "confluent.value.schema.validation",
    "confluent.value.subject.name.strategy",
    "consumer.assignment.interval.ms",
    "controller.voter",
    "feature.level.auto.raise",
    "follower.replication.throttled.rate",
    "group.consumer.assignment.interval.ms",
    "group.consumer.max.assignment.interval.ms",
    "group.consumer.min.assignment.interval.ms",
    "group.share.assignment.interval.ms",
    "group.share.delivery.count.limit",
    "group.share.heartbeat.interval.ms",
    "group.share.max.assignment.interval.ms",
    "group.share.min.assignment.interval.ms",
    "group.share.partition.max.record.locks",
    "group.share.record.lock.duration.ms",
    "group.share.session.timeout.ms",
    "group.streams.assignment.interval.ms",
    "group.streams.heartbeat.interval.ms",
    "group.streams.initial.rebalance.delay.ms",
    "group.streams.max.assignment.interval.ms",
    "group.streams.min.assignment.interval.ms",
    "group.streams.num.standby.replicas",
    "group.streams.session.timeout.ms",
    "leader.replication.throttled.rate",
    "partition.balancer.enable",
    "partition.move.max.bytes.per.second",
    "redpanda.key.schema.id.validation",
    "redpanda.key.subject.name.strategy",
    "redpanda.leaders.preference",
    "redpanda.value.schema.id.validation",
    "redpanda.value.subject.name.strategy",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "share.assignment.interval.ms",
    "streams.assignment.interval.ms",
    "super.users",
];

/// Keys of which level 1 takes the default only, beside all that have no effect.
const SETTABLE_SINCE_2: &[&str] = &[
    "auto.leader.rebalance.enable",
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
];

/// Whether a cluster at this level knows the key.
pub(super) fn check_key(level: i32, key: &str) -> Result<(), String> {
    match level < 2 && NEW_IN_2.contains(&key) {
        true => Err(wait(key)),
        false => Ok(()),
    }
}

/// Whether a cluster at this level takes a value that is otherwise good; gives it back.
pub(super) fn check(level: i32, property: &Property, value: String) -> Result<String, String> {
    let only_default =
        matches!(property.honour, Honour::NoEffect(_)) || SETTABLE_SINCE_2.contains(&property.name);
    let needs_one = matches!(property.kind, Kind::AnyOf(_)) && value.is_empty();
    match level < 2 && ((only_default && value != property.default) || needs_one) {
        true => Err(wait(property.name)),
        false => Ok(value),
    }
}

fn wait(key: &str) -> String {
    format!("{key} can be set so once all nodes run this release or a newer one")
}
