//! Properties, determinism and snapshots.

use std::collections::BTreeMap;

use proptest::prelude::*;
use uuid::Uuid;

use super::super::command::{
    ConfigChange, ConfigOp, ConfigOpKind, ConfigResource, NewPartitions, NewTopic, TopicRef,
};
use super::super::error::ErrorCode;
use super::super::properties::{
    cluster_property, describe_cluster, describe_topic, table::CLUSTER_WIDE, ConfigSource, Layers,
    Scope, Support, TopicConfig, CLUSTER, CONTROLLER_VOTER, TOPIC,
};
use super::super::{ControllerCommand, ControllerReply, SnapshotError, State, FEATURE_LEVEL_MAX};
use super::{registration, Cluster};

#[test]
fn default_factor_follows_node_count_if_enabled_at_bootstrap() {
    let key = "default.replication.factor";
    let describe = |state: &State| {
        let all = describe_cluster(state.image().layers(None));
        let entry = all.into_iter().find(|e| e.name == key).unwrap();
        (entry.value, entry.source)
    };
    for (replicated, expected) in [(true, ["1", "2", "3", "3"]), (false, ["1"; 4])] {
        let mut state = State::new();
        let name = ControllerCommand::SetClusterUuid {
            cluster_uuid: Uuid::from_u128(1),
            seed_nodes: 1,
            replicated_by_default: replicated,
        };
        state.apply(1, name).unwrap();
        for (id, factor) in (0..).zip(expected) {
            let index = state.applied_index() + 1;
            let node = super::registration(id, None);
            state.apply(index, ControllerCommand::RegisterNode(node)).unwrap();
            assert_eq!(describe(&state), (factor.to_string(), ConfigSource::Default));
            let replicas = state.image().automatic_replication_factor();
            assert_eq!(replicas.map(|n| n.to_string()), replicated.then(|| factor.to_string()));
            state = State::restore(&state.snapshot()).unwrap();
        }
        let ops =
            vec![ConfigOp { key: key.into(), op: ConfigOpKind::Set, value: Some("2".into()) }];
        let changes = vec![ConfigChange { resource: ConfigResource::Cluster, ops }];
        let set = ControllerCommand::AlterConfigs { changes, validate_only: false, replace: false };
        state.apply(state.applied_index() + 1, set).unwrap();
        assert_eq!(describe(&state), ("2".to_string(), ConfigSource::Cluster));
        assert_eq!(state.image().automatic_replication_factor(), None);
    }
}

#[test]
fn values_are_checked_by_table() {
    let table: &[(Scope, &str, &str, Result<&str, &str>)] = &[
        (Scope::Topic, "retention.ms", "60000", Ok("60000")),
        (Scope::Topic, "retention.ms", " -1 ", Ok("-1")),
        (Scope::Topic, "retention.ms", "-2", Err("at least -1")),
        (Scope::Topic, "retention.ms", "soon", Err("an integer")),
        (Scope::Topic, "segment.bytes", "1048576", Ok("1048576")),
        (Scope::Topic, "segment.bytes", "14", Err("between 1048576")),
        (Scope::Topic, "internal.segment.bytes", "14", Ok("14")),
        (Scope::Topic, "internal.segment.bytes", "small", Err("an integer")),
        (Scope::Cluster, "internal.segment.bytes", "14", Err("unknown cluster property")),
        (Scope::Topic, "min.insync.replicas", "0", Err("between 1")),
        (Scope::Topic, "message.timestamp.type", "LogAppendTime", Ok("LogAppendTime")),
        (Scope::Topic, "message.timestamp.type", "logappendtime", Err("CreateTime, LogAppendTime")),
        (Scope::Topic, "cleanup.policy", "delete", Ok("delete")),
        (Scope::Topic, "cleanup.policy", "compact", Ok("compact")),
        (Scope::Topic, "cleanup.policy", "compact,delete", Ok("compact,delete")),
        (Scope::Topic, "min.cleanable.dirty.ratio", "0.01", Ok("0.01")),
        (Scope::Topic, "cleanup.policy", "", Ok("")),
        (Scope::Topic, "flush.ms", "1000", Ok("1000")),
        (Scope::Topic, "flush.ms", "-1", Err("at least 0")),
        (Scope::Topic, "segment.jitter.ms", "5", Ok("5")),
        (Scope::Topic, "preallocate", "true", Ok("true")),
        (Scope::Group, "share.assignment.interval.ms", "0", Ok("0")),
        (Scope::Cluster, "group.share.record.lock.duration.ms", "20000", Ok("20000")),
        (Scope::Topic, "cleanup.policy", "shred", Err("list of delete, compact")),
        (Scope::Topic, "compression.type", "producer", Ok("producer")),
        (Scope::Topic, "compression.type", "zstd", Ok("zstd")),
        (Scope::Topic, "compression.gzip.level", "-1", Ok("-1")),
        (Scope::Topic, "compression.gzip.level", "0", Err("between 1 and 9 or equal to -1")),
        (Scope::Topic, "compression.zstd.level", "-131072", Ok("-131072")),
        (Scope::Topic, "compression.lz4.level", "18", Err("between 1 and 17")),
        (Scope::Topic, "compression.type", "rar", Err("one of")),
        (Scope::Topic, "unclean.leader.election.enable", "FALSE", Ok("false")),
        (Scope::Topic, "unclean.leader.election.enable", "true", Err("not supported")),
        (Scope::Topic, "unclean.leader.election.enable", "perhaps", Err("true or false")),
        (Scope::Topic, "min.cleanable.dirty.ratio", "0.5", Ok("0.5")),
        (Scope::Topic, "min.cleanable.dirty.ratio", "NaN", Err("between 0 and 1")),
        (Scope::Topic, "retention.sm", "1", Err("did you mean retention.ms?")),
        (Scope::Topic, "no.such.thing.at.all", "1", Err("unknown topic property")),
        (Scope::Cluster, "num.partitions", "12", Ok("12")),
        (Scope::Cluster, "controller.voter", "true", Err("on a specific broker")),
        (Scope::Node, "controller.voter", "true", Ok("true")),
        (Scope::Cluster, "log.retention.ms", "1", Ok("1")),
        (Scope::Cluster, "log.retention.hours", "1", Err("set log.retention.ms")),
        (Scope::Cluster, "log.dirs", "/tmp", Err("headrace.yaml")),
        (Scope::Cluster, "num.partitons", "1", Err("did you mean num.partitions?")),
        (Scope::Cluster, "default.replication.factor", "40000", Err("between 1 and 32767")),
        (Scope::Cluster, "log.cleaner.backoff.ms", "15000", Ok("15000")),
        (Scope::Node, "log.cleaner.backoff.ms", "0", Ok("0")),
        (Scope::Node, "log.cleaner.backoff.ms", "-1", Err("at least 0")),
        (Scope::Node, "log.retention.hours", "1", Err("set log.retention.ms")),
        (Scope::Node, "log.dirs", "/tmp", Err("headrace.yaml")),
        (Scope::Node, "num.partitions", "12", Err("is cluster-wide")),
        (Scope::Node, "min.insync.replicas", "1", Err("is cluster-wide")),
        (Scope::Node, "mesage.max.bytes", "1", Err("did you mean message.max.bytes?")),
    ];
    for (scope, key, value, expected) in table {
        let actual = scope.check(FEATURE_LEVEL_MAX, key, value);
        match expected {
            Ok(normal) => assert_eq!(actual.as_deref(), Ok(*normal), "{key}={value}"),
            Err(fragment) => {
                let error = actual.expect_err(key);
                assert_eq!(error.code, ErrorCode::INVALID_CONFIG);
                assert!(error.message.contains(fragment), "{key}={value}: {}", error.message);
            }
        }
    }
}

#[test]
fn group_properties_respect_cluster_bounds() {
    let key = "streams.session.timeout.ms";
    let set = |value: &str, cluster: &[(&str, &str)]| {
        let op = ConfigOp { key: key.into(), op: ConfigOpKind::Set, value: Some(value.into()) };
        let cluster = cluster.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
        let changed = Scope::Group.change(FEATURE_LEVEL_MAX, &BTreeMap::new(), &[op], &cluster);
        changed.map(|next| next[key].clone()).map_err(|error| error.message)
    };
    let lower = [("group.streams.min.session.timeout.ms", "100")];
    assert_eq!(set("45000", &[]).as_deref(), Ok("45000"));
    assert_eq!(set("10000", &lower).as_deref(), Ok("10000"));
    let rejected = set("44999", &[]).unwrap_err();
    assert!(rejected.contains("at least 45000 (set by group.streams.min.session"), "{rejected}");
    let rejected = set("60001", &lower).unwrap_err();
    assert!(rejected.contains("at most 60000 (set by group.streams.max.session"), "{rejected}");
}

#[test]
fn every_default_is_valid_and_described() {
    for p in TOPIC {
        let checked = Scope::Topic.check(FEATURE_LEVEL_MAX, p.name, p.default);
        assert_eq!(checked.as_deref(), Ok(p.default), "{}", p.name);
        let Some(key) = p.broker_key else {
            let is_vendor_key =
                ["confluent.", "redpanda."].iter().any(|prefix| p.name.starts_with(prefix));
            assert!(
                is_vendor_key
                    || matches!(p.name, "write.caching" | "errors.deadletterqueue.group.enable"),
                "{} inherits from the cluster",
                p.name
            );
            continue;
        };
        assert_eq!(cluster_property(key).unwrap().default, p.default);
    }
    for p in CLUSTER {
        let scope = if p.name == CONTROLLER_VOTER { Scope::Node } else { Scope::Cluster };
        let checked = scope.check(FEATURE_LEVEL_MAX, p.name, p.default);
        assert_eq!(checked.as_deref(), Ok(p.default));
    }
    for p in TOPIC.iter().chain(CLUSTER) {
        assert!(p.doc.ends_with('.'), "{}: the description must end with a period", p.name);
        if let Support::OnlyDefault(reason) | Support::NoEffect(reason) = p.support {
            assert!(reason.len() > 10, "{}: the reason is missing", p.name);
        }
    }
    assert!(CLUSTER_WIDE.iter().all(|key| cluster_property(key).is_some()));
    for table in [TOPIC, CLUSTER] {
        assert!(table.windows(2).all(|w| w[0].name < w[1].name), "sorted and unique");
    }
    let none = BTreeMap::new();
    assert_eq!(describe_topic(&none, Layers::cluster(&none), 1).len(), TOPIC.len());
    let described = describe_cluster(Layers::cluster(&none));
    assert!(described.windows(2).all(|w| w[0].name < w[1].name), "sorted and unique");
}

#[test]
fn described_value_reports_its_source() {
    let topic = BTreeMap::from([("retention.ms".to_string(), "1".to_string())]);
    let cluster = BTreeMap::from([("log.retention.ms".to_string(), "2".to_string())]);
    let node = BTreeMap::from([("log.retention.ms".to_string(), "3".to_string())]);
    let none = BTreeMap::new();
    let find = |topic: &BTreeMap<_, _>, node: &BTreeMap<_, _>, cluster: &BTreeMap<_, _>| {
        let all = describe_topic(topic, Layers { node, ..Layers::cluster(cluster) }, 1);
        all.into_iter().find(|e| e.name == "retention.ms").unwrap()
    };
    let entry = find(&topic, &node, &cluster);
    assert_eq!((entry.value.as_str(), entry.source), ("1", ConfigSource::Topic));
    let synonyms: Vec<_> = entry.synonyms.iter().map(|(k, v, _)| format!("{k}={v}")).collect();
    let inherited = ["log.retention.ms=3", "log.retention.ms=2", "log.retention.ms=604800000"];
    assert_eq!(
        (&*synonyms[0], &synonyms[1..]),
        ("retention.ms=1", &inherited.map(String::from)[..])
    );
    assert_eq!(find(&none, &node, &cluster).source, ConfigSource::Node);
    assert_eq!(find(&none, &none, &cluster).source, ConfigSource::Cluster);
    assert_eq!(find(&none, &none, &none).source, ConfigSource::Default);
}

/// Kafka Streams' purge tests set this property and read it back.
#[test]
fn internal_property_is_described_only_if_set() {
    let set = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
        pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
    };
    let (none, cluster) = (BTreeMap::new(), set(&[("log.segment.bytes", "3000000")]));
    let small = set(&[("internal.segment.bytes", "2000"), ("segment.bytes", "1048576")]);
    let described = describe_topic(&small, Layers::cluster(&cluster), 1);
    let entry = described.iter().find(|e| e.name == "internal.segment.bytes").unwrap();
    assert_eq!((entry.value.as_str(), entry.source), ("2000", ConfigSource::Topic));
    assert_eq!(entry.synonyms.len(), 1);
    assert_eq!(described.len(), TOPIC.len() + 1);
    assert_eq!(TopicConfig::effective(&small, &cluster).segment_bytes, 2000);
    assert_eq!(TopicConfig::effective(&none, &cluster).segment_bytes, 3_000_000);
    assert!(describe_topic(&none, Layers::cluster(&cluster), 1)
        .iter()
        .all(|e| !e.name.starts_with("internal.")));
}

fn op(key: &str, op: ConfigOpKind, value: Option<&str>) -> ConfigOp {
    ConfigOp { key: key.into(), op, value: value.map(String::from) }
}

#[test]
fn client_metrics_errors_use_kafka_codes() {
    let check = |value| Scope::ClientMetrics.check(FEATURE_LEVEL_MAX, "interval.ms", value);
    let code = |value| check(value).map_err(|e| e.code);
    assert_eq!(code("soon"), Err(ErrorCode::INVALID_CONFIG));
    assert_eq!(code("5"), Err(ErrorCode::INVALID_REQUEST));
    assert_eq!(code("500").as_deref(), Ok("500"));
}

#[test]
fn changes_are_atomic() {
    use ConfigOpKind::{Append, Delete, Set, Subtract};
    let mut cluster = Cluster::with_racks(&["-"]);
    let topics = vec![cluster.topic("t", 1, 1), cluster.topic("__consumer_offsets", 1, 1)];
    cluster.create(topics);
    let mut alter = |topic: &str, ops: Vec<ConfigOp>, replace: bool| {
        let changes = vec![ConfigChange { resource: ConfigResource::Topic(topic.into()), ops }];
        let command = ControllerCommand::AlterConfigs { changes, validate_only: false, replace };
        let ControllerReply::Configs(mut results) = cluster.ok(command) else { panic!() };
        let error = results.remove(0).error.map(|e| e.code);
        let image = cluster.state.image();
        let overrides = image.topic(topic).map(|t| t.overrides.clone()).unwrap_or_default();
        let text: Vec<String> = overrides.iter().map(|(k, v)| format!("{k}={v}")).collect();
        (error, text.join(" "))
    };
    let ok = |text: &str| (None, text.to_string());
    let both = vec![op("retention.ms", Set, Some("5")), op("segment.ms", Set, Some("7"))];
    assert_eq!(alter("t", both, false), ok("retention.ms=5 segment.ms=7"));
    let partly_invalid = vec![op("retention.ms", Delete, None), op("segment.ms", Set, Some("x"))];
    let unchanged = "retention.ms=5 segment.ms=7".to_string();
    assert_eq!(
        alter("t", partly_invalid, false),
        (Some(ErrorCode::INVALID_CONFIG), unchanged.clone())
    );
    let twice = vec![op("retention.ms", Set, Some("1")), op("retention.ms", Set, Some("2"))];
    assert_eq!(alter("t", twice, false), (Some(ErrorCode::INVALID_REQUEST), unchanged.clone()));
    let append = vec![op("retention.ms", Append, Some("1"))];
    assert_eq!(alter("t", append, false), (Some(ErrorCode::INVALID_CONFIG), unchanged.clone()));
    let empty = vec![op("retention.ms", Set, None)];
    assert_eq!(alter("t", empty, false), (Some(ErrorCode::INVALID_CONFIG), unchanged));
    let lags = ["min.compaction.lag.ms", "max.compaction.lag.ms"].into_iter().zip(["9", "8"]);
    let lags = lags.map(|(key, value)| op(key, Set, Some(value))).collect();
    assert_eq!(
        alter("t", lags, false).0,
        Some(ErrorCode::INVALID_CONFIG),
        "the minimum lag exceeds the maximum"
    );
    let unset = vec![op("segment.bytes", Delete, None), op("leader.throttled", Delete, None)];
    assert_eq!(alter("t", unset, false), ok("retention.ms=5 segment.ms=7"), "keys were unset");
    assert_eq!(alter("t", vec![op("segment.ms", Delete, None)], false), ok("retention.ms=5"));
    assert_eq!(alter("t", vec![op("segment.ms", Set, Some("9"))], true), ok("segment.ms=9"));
    let internal = "__consumer_offsets";
    let compact = vec![op("cleanup.policy", Append, Some("compact"))];
    assert_eq!(alter(internal, compact, false), ok("cleanup.policy=delete,compact"));
    let only = vec![op("cleanup.policy", Subtract, Some("delete"))];
    assert_eq!(alter(internal, only, false), ok("cleanup.policy=compact"));
    let caching = |value| vec![op("write.caching", Set, Some(value))];
    let rejected = alter(internal, caching("true"), false);
    assert_eq!(rejected, (Some(ErrorCode::INVALID_CONFIG), "cleanup.policy=compact".to_string()));
    assert_eq!(alter("t", caching("disabled"), false).0, Some(ErrorCode::INVALID_CONFIG));
    assert_eq!(alter("t", caching("true"), false), ok("segment.ms=9 write.caching=true"));
    let missing = alter("no", vec![], false);
    assert_eq!(missing.0, Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
}

#[test]
fn list_operations_start_from_the_current_value() {
    let key = "log.cleanup.policy";
    let present = BTreeMap::from([(key.to_string(), "compact".to_string())]);
    let none = BTreeMap::new();
    let append = [op(key, ConfigOpKind::Append, Some("delete"))];
    let change = |present, ops| Scope::Cluster.change(FEATURE_LEVEL_MAX, present, ops, &none);
    let longer = change(&present, &append).unwrap();
    assert_eq!(longer[key], "compact,delete");
    let subtract = [op(key, ConfigOpKind::Subtract, Some("compact"))];
    assert_eq!(change(&longer, &subtract).unwrap()[key], "delete");
}

/// Alters cluster or node properties and returns the error code and node 1's overrides.
fn alter_broker(
    cluster: &mut Cluster,
    resource: ConfigResource,
    ops: Vec<ConfigOp>,
    (validate_only, replace): (bool, bool),
) -> (Option<ErrorCode>, String) {
    let changes = vec![ConfigChange { resource, ops }];
    let command = ControllerCommand::AlterConfigs { changes, validate_only, replace };
    let ControllerReply::Configs(mut results) = cluster.ok(command) else { panic!() };
    let image = cluster.state.image();
    let set = image.layers(Some(1)).node.iter().map(|(key, value)| format!("{key}={value}"));
    (results.remove(0).error.map(|e| e.code), set.collect::<Vec<_>>().join(" "))
}

#[test]
fn node_overrides_can_be_altered() {
    use ConfigOpKind::{Append, Delete, Set, Subtract};
    let mut cluster = Cluster::with_racks(&["-", "-"]);
    let mut alter = |resource, key: &str, kind, value: &str, flags| {
        let value = (kind != Delete).then_some(value);
        alter_broker(&mut cluster, resource, vec![op(key, kind, value)], flags)
    };
    let (incremental, cluster_wide, node) =
        ((false, false), ConfigResource::Cluster, ConfigResource::Node);
    let ok = |text: &str| (None, text.to_string());
    let bad = |text: &str| (Some(ErrorCode::INVALID_CONFIG), text.to_string());
    let policy = "log.cleanup.policy";
    assert_eq!(alter(cluster_wide.clone(), policy, Set, "compact", incremental), ok(""));
    assert_eq!(alter(node(0), "message.max.bytes", Set, "1", incremental), ok(""));
    assert_eq!(alter(node(1), "message.max.bytes", Set, "7", (true, false)), ok(""));
    assert_eq!(
        alter(node(1), "message.max.bytes", Set, "7", incremental),
        ok("message.max.bytes=7")
    );
    assert_eq!(
        alter(node(1), "message.max.bytes", Set, "x", incremental),
        bad("message.max.bytes=7")
    );
    assert_eq!(
        alter(node(1), "message.max.bytes", Append, "8", incremental),
        bad("message.max.bytes=7")
    );
    let both = "log.cleanup.policy=compact,delete message.max.bytes=7";
    assert_eq!(
        alter(node(1), policy, Append, "delete", incremental),
        ok(both),
        "extends the inherited list"
    );
    let less = "log.cleanup.policy=delete message.max.bytes=7";
    assert_eq!(
        alter(node(1), policy, Subtract, "compact", incremental),
        ok(less),
        "edits the override"
    );
    let rest = "log.cleanup.policy=delete";
    assert_eq!(alter(node(1), "message.max.bytes", Delete, "", incremental), ok(rest));
    let replaced = "log.retention.ms=5";
    assert_eq!(alter(node(1), "log.retention.ms", Set, "5", (false, true)), ok(replaced));
    let unknown = Some(ErrorCode::BROKER_ID_NOT_REGISTERED);
    assert_eq!(
        alter(node(9), "message.max.bytes", Set, "7", incremental),
        (unknown, replaced.into())
    );
    let saved = State::restore(&cluster.state.snapshot()).unwrap();
    assert_eq!(saved.image().layers(Some(1)).node["log.retention.ms"], "5");
    cluster.ok(ControllerCommand::UnregisterNode { node_id: 1 });
    assert!(
        cluster.state.image().layers(Some(1)).node.is_empty(),
        "overrides are removed with the node"
    );
}

/// The replicated state is identical on all nodes, but the effective configuration is per node.
#[test]
fn node_overrides_apply_only_on_that_node() {
    let mut cluster = Cluster::with_racks(&["-", "-"]);
    cluster.state = cluster.state.for_node(1);
    let topics = vec![cluster.topic("t", 1, 1)];
    cluster.create(topics);
    let set = |cluster: &mut Cluster, resource, value: &str| {
        let ops = [("log.retention.ms", value), ("log.cleaner.backoff.ms", value)]
            .map(|(key, value)| op(key, ConfigOpKind::Set, Some(value)));
        assert_eq!(alter_broker(cluster, resource, ops.to_vec(), (false, false)).0, None);
    };
    let effective = |state: &State| {
        let image = state.image();
        let retention_ms = image.topic("t").unwrap().config.retention_ms;
        assert_eq!(retention_ms, image.local_config().log_cleaner_backoff_ms);
        retention_ms
    };
    set(&mut cluster, ConfigResource::Cluster, "5");
    assert_eq!(effective(&cluster.state), 5);
    set(&mut cluster, ConfigResource::Node(1), "7");
    assert_eq!(effective(&cluster.state), 7);
    set(&mut cluster, ConfigResource::Node(0), "8");
    set(&mut cluster, ConfigResource::Cluster, "6");
    assert_eq!(effective(&cluster.state), 7, "the node override takes precedence");
    let topic = cluster.topic("later", 1, 1);
    let described = cluster.create(vec![topic]).remove(0).configs;
    let entry = described.iter().find(|e| e.name == "retention.ms").unwrap();
    assert_eq!(entry.value, "6", "the reply is the same on every node");
    let image = cluster.state.image();
    assert_eq!(image.topic("later").unwrap().config.retention_ms, 7);
    assert_eq!(image.cluster().log_cleaner_backoff_ms, 6);
    let restored = State::restore(&cluster.state.snapshot()).unwrap();
    assert_eq!(effective(&restored), 6);
    assert_eq!(effective(&restored.clone().for_node(0)), 8);
    assert_eq!(effective(&restored.for_node(1)), 7);
}

#[test]
fn new_topic_applies_its_overrides() {
    let mut cluster = Cluster::with_racks(&["-"]);
    let mut topic = cluster.topic("t", 1, 1);
    topic.configs = vec![("max.message.bytes".into(), Some("1000".into()))];
    let result = cluster.create(vec![topic]).remove(0);
    let entry = result.configs.iter().find(|e| e.name == "max.message.bytes").unwrap();
    assert_eq!((entry.value.as_str(), entry.source), ("1000", ConfigSource::Topic));
    assert_eq!(cluster.state.image().topic("t").unwrap().config.max_message_bytes, 1000);
    for configs in [
        vec![("max.message.bytes".to_string(), None)],
        vec![("compression.type".to_string(), Some("rar".to_string()))],
        vec![
            ("retention.ms".to_string(), Some("1".to_string())),
            ("retention.ms".to_string(), Some("1".to_string())),
        ],
    ] {
        let bad = NewTopic { configs, ..cluster.topic("bad", 1, 1) };
        let error = cluster.create(vec![bad]).remove(0).error.unwrap();
        assert_eq!(error.code, ErrorCode::INVALID_CONFIG);
    }
}

#[test]
fn commands_from_a_newer_release_are_rejected() {
    let command = ControllerCommand::AllocateProducerIds { node_id: 1 };
    let text = String::from_utf8(command.encode().to_vec()).unwrap();
    let newer = text.replace("\"v\":1", "\"v\":2");
    let code = |bytes: &[u8]| ControllerCommand::decode(bytes).unwrap_err().code;
    assert_eq!(code(newer.as_bytes()), ErrorCode::UNSUPPORTED_VERSION);
    for bad in ["", "{}", "[1]", "{\"v\":1,\"command\":{\"dance\":{}}}"] {
        assert_eq!(code(bad.as_bytes()), ErrorCode::INVALID_REQUEST, "{bad}");
    }
}

#[test]
fn an_index_is_applied_once() {
    let mut cluster = Cluster::with_racks(&["-"]);
    let command = ControllerCommand::AllocateProducerIds { node_id: 0 };
    let index = cluster.state.applied_index();
    assert!(cluster.state.apply(index, command.clone()).is_err());
    cluster.state.skip(index + 5);
    assert!(cluster.state.apply(index + 5, command.clone()).is_err());
    assert!(cluster.state.apply(index + 6, command).is_ok());
}

#[test]
fn corrupt_snapshot_is_rejected() {
    let good = Cluster::with_racks(&["a", "b"]).state.snapshot();
    assert!(State::restore(&good).is_ok());
    for end in 0..good.len() {
        assert!(State::restore(&good[..end]).is_err(), "cut at {end}");
    }
    for position in 0..good.len() {
        let mut bad = good.to_vec();
        bad[position] ^= 1;
        assert!(State::restore(&bad).is_err(), "flipped at {position}");
    }
    let mut newer = good.to_vec();
    newer[8] = 9;
    assert_eq!(State::restore(&newer).unwrap_err(), SnapshotError::Newer(9));
}

fn any_command() -> impl Strategy<Value = ControllerCommand> {
    let name = prop_oneof!["[a-c]{1,2}", "[a.b_]{1,3}"];
    let new_topic =
        (name.clone(), any::<u128>(), -2i32..9, -2i16..5).prop_map(|(n, id, p, f)| NewTopic {
            partitions: p,
            replication_factor: f,
            ..NewTopic::with_defaults(n, Uuid::from_u128(id))
        });
    let key = prop_oneof![Just("retention.ms"), Just("cleanup.policy"), Just("log.retention.ms")];
    let kind = prop_oneof![
        Just(ConfigOpKind::Set),
        Just(ConfigOpKind::Delete),
        Just(ConfigOpKind::Append)
    ];
    let resource = prop_oneof![
        2 => name.clone().prop_map(ConfigResource::Topic),
        1 => Just(ConfigResource::Cluster),
        1 => (0i32..3).prop_map(ConfigResource::Node),
    ];
    let change =
        (resource, key, kind, "[0-9]{1,4}|delete").prop_map(|(resource, key, kind, value)| {
            ConfigChange { resource, ops: vec![op(key, kind, Some(&value))] }
        });
    prop_oneof![
        4 => proptest::collection::vec(new_topic, 1..4).prop_map(|topics| {
            ControllerCommand::CreateTopics { topics, validate_only: false, avoid: vec![1] }
        }),
        2 => name.clone().prop_map(|n| ControllerCommand::DeleteTopics {
            topics: vec![TopicRef::Name(n)]
        }),
        2 => (name, 1i32..20).prop_map(|(name, total)| ControllerCommand::CreatePartitions {
            topics: vec![NewPartitions { name, total, assignments: vec![] }],
            validate_only: false,
            avoid: vec![],
        }),
        2 => change.prop_map(|c| ControllerCommand::AlterConfigs {
            changes: vec![c], validate_only: false, replace: false,
        }),
        1 => (0i32..5).prop_map(|id| ControllerCommand::RegisterNode(registration(id, None))),
        1 => (0i32..5, any::<bool>()).prop_map(|(node_id, on)| {
            ControllerCommand::SetMaintenance { node_id, on }
        }),
        1 => (0i32..5).prop_map(|node_id| ControllerCommand::UnregisterNode { node_id }),
        1 => Just(ControllerCommand::AllocateProducerIds { node_id: 0 }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    /// Nodes that apply the same commands converge, regardless of snapshot restores and per-node
    /// overrides.
    #[test]
    fn all_nodes_converge_to_the_same_state(
        commands in proptest::collection::vec(any_command(), 1..40),
        restart_at in 0usize..40,
    ) {
        let start = Cluster::with_racks(&["a", "b", "-"]).state;
        let (mut first, mut second) = (start.clone().for_node(0), start.for_node(1));
        for (at, command) in commands.into_iter().enumerate() {
            if at == restart_at {
                second = State::restore(&second.snapshot()).unwrap().for_node(1);
            }
            let index = first.applied_index() + 1;
            prop_assert_eq!(first.apply(index, command.clone()), second.apply(index, command));
            check_maps(&first);
        }
        prop_assert_eq!(first.snapshot(), second.snapshot());
        let restored = State::restore(&first.snapshot()).unwrap().for_node(0);
        check_maps(&restored);
        let (a, b) = (first.image(), restored.image());
        prop_assert!(a.topics().eq(b.topics()), "effective configurations included");
        prop_assert_eq!(a.local_config(), b.local_config());
        prop_assert!(a.groups().eq(b.groups()));
    }
}

/// Asserts that the forward and reverse indexes agree.
fn check_maps(state: &State) {
    let image = state.image();
    let partitions: usize = image.topics().map(|t| t.partitions.len()).sum();
    assert_eq!(image.groups().len(), partitions);
    for topic in image.topics() {
        assert_eq!(image.topic_by_id(topic.id).unwrap().name, topic.name);
        for (position, partition) in (0..).zip(&topic.partitions) {
            let (owner, index, _) = image.group(partition.group).unwrap();
            assert_eq!((&owner.name, index), (&topic.name, position));
            assert!(partition.group < image.next_group());
        }
    }
}

#[test]
fn an_inherited_min_insync_replicas_is_described_as_at_least_a_majority() {
    let set = |value: Option<&str>| {
        value
            .map(|value| ("min.insync.replicas".to_owned(), value.to_owned()))
            .into_iter()
            .collect()
    };
    for (topic, cluster, replicas, expected) in [
        (None, None, 1, "1"),
        (None, None, 2, "2"),
        (None, Some("2"), 5, "3"),
        (None, Some("3"), 3, "3"),
        (Some("1"), None, 3, "1"),
    ] {
        let entries = describe_topic(&set(topic), Layers::cluster(&set(cluster)), replicas);
        let entry = entries.iter().find(|entry| entry.name == "min.insync.replicas").unwrap();
        assert_eq!(entry.value, expected);
    }
}
