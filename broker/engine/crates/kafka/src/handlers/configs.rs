//! DescribeConfigs, IncrementalAlterConfigs and AlterConfigs.

use std::collections::{BTreeMap, HashSet};

use headrace_access::{config_diff, Operation, Resource, Target};
use headrace_cluster::controller::command::{ConfigChange, ConfigOp, ConfigOpKind, ConfigResource};
use headrace_cluster::controller::{names, properties, ControllerCommand, ControllerReply};
use headrace_cluster::image::{HostPort, Image, Listener};
use headrace_wire::messages::alter_configs::{AlterConfigsResource, AlterConfigsResourceResponse};
use headrace_wire::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult,
    DescribeConfigsSynonym,
};
use headrace_wire::messages::incremental_alter_configs as incremental;
use headrace_wire::messages::list_config_resources::ConfigResource as ListedResource;
use headrace_wire::messages::{
    AlterConfigsRequest, AlterConfigsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, ListConfigResourcesRequest,
    ListConfigResourcesResponse,
};
use headrace_wire::{ErrorCode, Str};
use properties::{ConfigEntry, ConfigSource, ConfigType};

use crate::config::ListenerConfig;
use crate::context::RequestContext;
use crate::error::{controller_error, wire_code, ApiError};
use crate::telemetry::client_pattern;

/// Kafka's config resource type codes.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;
/// The release from which `headrace-wire` is generated. Consoles derive their features from it.
const KAFKA_VERSION: &str = "4.4";

pub(crate) async fn describe_configs(
    cx: RequestContext,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let image = cx.image();
    let describe_resource = |resource: &DescribeConfigsResource| {
        let described = describe(&cx, &image, resource);
        let (entries, error) = match described {
            Ok(entries) => (entries, None),
            Err(error) => (Vec::new(), Some(error)),
        };
        let is_requested = |entry: &ConfigEntry| match &resource.configuration_keys {
            Some(keys) if !keys.is_empty() => keys.iter().any(|key| **key == *entry.name),
            _ => true,
        };
        let entries = entries.into_iter().filter(is_requested);
        DescribeConfigsResult {
            error_code: error.as_ref().map_or(0, |error| cx.code(error.code)),
            error_message: error.and_then(|error| error.text()),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            configs: entries.map(|entry| config_result(entry, &request)).collect(),
        }
    };
    let results = request.resources.iter().map(describe_resource).collect();
    DescribeConfigsResponse { results, ..Default::default() }
}

fn describe(
    cx: &RequestContext,
    image: &Image,
    resource: &DescribeConfigsResource,
) -> Result<Vec<ConfigEntry>, ApiError> {
    let name = &*resource.resource_name;
    // Topic and group defaults include this node's overrides.
    let layers = image.layers(cx.node().node_id());
    match resource.resource_type {
        TOPIC => {
            cx.authorize(Operation::DescribeConfigs, Resource::Topic(name))?;
            let unknown = match names::check(name).is_ok() {
                true => ErrorCode::UnknownTopicOrPartition,
                false => ErrorCode::InvalidTopicException,
            };
            let topic = image.topic(name).ok_or(unknown)?;
            Ok(properties::describe_topic(&topic.overrides, layers, topic.replication_factor()))
        }
        BROKER => {
            cx.authorize(Operation::DescribeConfigs, Resource::Cluster)?;
            if name.is_empty() {
                // An empty name selects the explicitly set cluster-wide defaults.
                let mut entries = properties::describe_cluster(image.layers(None));
                entries.retain(|entry| entry.source == ConfigSource::Cluster);
                if let Some([key]) = resource.configuration_keys.as_deref() {
                    entries.extend(exported_entries(cx, image, key)?);
                }
                return Ok(entries);
            }
            let id = broker_id(image, name)?;
            let mut entries = properties::describe_cluster(image.layers(Some(id)));
            entries.extend(in_other_units(&entries));
            entries.extend(node_entries(cx, image, id));
            Ok(entries)
        }
        CLIENT_METRICS => {
            cx.authorize(Operation::DescribeConfigs, Resource::Cluster)?;
            let overrides = image.client_metrics().get(require_name(name)?);
            Ok(properties::describe_client_metrics(overrides.unwrap_or(&BTreeMap::new())))
        }
        GROUP => {
            cx.authorize(Operation::DescribeConfigs, Resource::Group(name))?;
            let overrides = image.group_config(require_name(name)?);
            Ok(properties::describe_group(overrides.unwrap_or(&BTreeMap::new()), layers))
        }
        other => Err(unknown_type(other)),
    }
}

/// Returns the pieces of a key that only the links of release 0.4.0 request.
fn exported_entries(
    cx: &RequestContext,
    image: &Image,
    key: &str,
) -> Result<Vec<ConfigEntry>, ApiError> {
    let Some(pieces) = headrace_links::legacy::export(image, key) else { return Ok(Vec::new()) };
    // They contain ACLs.
    cx.authorize(Operation::Describe, Resource::Cluster)?;
    let entry = |value| ConfigEntry {
        name: key.to_owned(),
        synonyms: Vec::new(),
        value,
        source: ConfigSource::Cluster,
        read_only: true,
        kind: ConfigType::String,
        doc: String::new(),
    };
    Ok(pieces.into_iter().map(entry).collect())
}

fn require_name(name: &str) -> Result<&str, ApiError> {
    match name.is_empty() {
        true => Err(ApiError::new(ErrorCode::InvalidRequest, "the resource name is empty")),
        false => Ok(name),
    }
}

fn unknown_type(resource_type: i8) -> ApiError {
    let reason = format!("unsupported config resource type {resource_type}");
    ApiError::new(ErrorCode::InvalidRequest, reason)
}

fn broker_id(image: &Image, name: &str) -> Result<i32, ApiError> {
    let node_id = name.parse().ok().filter(|&id| image.node(id).is_some());
    node_id.ok_or_else(|| {
        ApiError::new(ErrorCode::InvalidRequest, format!("broker {name:?} not found"))
    })
}

/// Returns read-only entries for Kafka's keys in hours and minutes, which tools read. They are
/// rounded up.
fn in_other_units(entries: &[ConfigEntry]) -> Vec<ConfigEntry> {
    let convert = |&(name, key): &(&str, &str)| {
        let entry = entries.iter().find(|entry| entry.name == key)?;
        let unit_ms = if name.ends_with("minutes") { 60_000 } else { 3_600_000 };
        let count = |ms: u64| i32::try_from(ms.div_ceil(unit_ms)).unwrap_or(i32::MAX);
        let value = entry.value.parse().map_or(-1, count).to_string();
        // A tool that copies dynamic settings must not try to set this one.
        let source = match entry.source {
            ConfigSource::Default => ConfigSource::Default,
            _ => ConfigSource::NodeFile,
        };
        let (name, doc) = (name.to_owned(), format!("Derived from {key}."));
        let synonyms = vec![(name.clone(), value.clone(), source)];
        Some(ConfigEntry {
            name,
            synonyms,
            value,
            source,
            read_only: true,
            kind: ConfigType::Int,
            doc,
        })
    };
    properties::ALTERNATIVE_KEYS.iter().filter_map(convert).collect()
}

/// Returns the static node settings that clients and tools commonly read.
fn node_entries(cx: &RequestContext, image: &Image, id: i32) -> Vec<ConfigEntry> {
    use ConfigType::{Int, List, String as Text};
    let entry = |name: &str, value: String, kind: ConfigType, doc: &str| ConfigEntry {
        name: name.to_owned(),
        synonyms: vec![(name.to_owned(), value.clone(), ConfigSource::NodeFile)],
        value,
        source: ConfigSource::NodeFile,
        read_only: true,
        kind,
        doc: doc.to_owned(),
    };
    let uri = |name: &str, host: &str, port: u16| {
        format!("{}://{}", name.to_uppercase(), HostPort { host: host.to_owned(), port })
    };
    let mut entries = vec![
        entry("broker.id", id.to_string(), Int, "The node ID."),
        entry("node.id", id.to_string(), Int, "The node ID."),
        entry(
            "inter.broker.protocol.version",
            KAFKA_VERSION.into(),
            Text,
            "The release of Apache Kafka whose API the node implements.",
        ),
        entry("process.roles", "broker,controller".into(), List, "Every node has both roles."),
    ];
    if let Some(node) = image.node(id) {
        let endpoint = |l: &Listener| uri(&l.name, &l.host, l.port);
        let listeners = node.listeners.iter().map(endpoint).collect::<Vec<_>>().join(",");
        let rack = node.rack.clone().unwrap_or_default();
        entries.extend([
            entry("advertised.listeners", listeners, List, "Addresses advertised to clients."),
            entry("broker.rack", rack, Text, "The node's rack."),
        ]);
    }
    if cx.node().node_id() != Some(id) {
        return entries;
    }
    let config = &cx.broker.config;
    let endpoint = |l: &ListenerConfig| uri(&l.name, &l.host, l.port);
    let listeners = config.listeners.iter().map(endpoint).collect::<Vec<_>>().join(",");
    let data_dir = cx.node().data_dir().to_string_lossy().into_owned();
    let count = |name: &str, value: usize, doc: &str| entry(name, value.to_string(), Int, doc);
    entries.extend([
        entry("listeners", listeners, List, "Addresses that the node listens on."),
        entry("log.dirs", data_dir, List, "The node's data directory."),
        count(
            "socket.request.max.bytes",
            config.socket_request_max_bytes,
            "Maximum request size in bytes.",
        ),
        count("fetch.max.bytes", config.fetch_max_bytes, "Maximum bytes per fetch response."),
        count("max.connections", config.max_connections, "Connection limit across all listeners."),
        count(
            "max.incremental.fetch.session.cache.slots",
            config.max_fetch_sessions,
            "Maximum number of cached fetch sessions.",
        ),
    ]);
    entries
}

fn config_result(
    entry: ConfigEntry,
    request: &DescribeConfigsRequest,
) -> DescribeConfigsResourceResult {
    let synonyms = entry.synonyms.into_iter().map(|(name, value, source)| DescribeConfigsSynonym {
        name: Str::from(name),
        value: Some(Str::from(value)),
        source: source as i8,
    });
    DescribeConfigsResourceResult {
        name: Str::from(entry.name),
        value: Some(Str::from(entry.value)),
        read_only: entry.read_only,
        config_source: entry.source as i8,
        is_sensitive: false,
        synonyms: if request.include_synonyms { synonyms.collect() } else { Vec::new() },
        config_type: entry.kind as i8,
        documentation: request.include_documentation.then(|| Str::from(entry.doc)),
    }
}

pub(crate) async fn incremental_alter_configs(
    cx: RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let requested = request.resources.iter().map(|resource| {
        let ops = resource.configs.iter().map(|config| {
            let kind = match config.config_operation {
                0 => ConfigOpKind::Set,
                1 => ConfigOpKind::Delete,
                2 => ConfigOpKind::Append,
                3 => ConfigOpKind::Subtract,
                other => {
                    let reason = format!("unknown config operation {other}");
                    return Err(ApiError::new(ErrorCode::InvalidRequest, reason));
                }
            };
            if kind != ConfigOpKind::Delete && config.value.is_none() {
                return Err(no_value(&config.name));
            }
            Ok(op(&config.name, kind, config.value.as_ref()))
        });
        (resource.resource_type, resource.resource_name.clone(), ops.collect())
    });
    let results = alter(&cx, requested.collect(), request.validate_only, false).await;
    let responses = results.into_iter().map(|(resource_type, resource_name, result)| {
        let (error_code, error_message) = outcome(&cx, result);
        incremental::AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type,
            resource_name,
        }
    });
    IncrementalAlterConfigsResponse { responses: responses.collect(), ..Default::default() }
}

/// The non-incremental API, which replaces all of a resource's overrides.
pub(crate) async fn alter_configs(
    cx: RequestContext,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let requested = request.resources.iter().map(|resource: &AlterConfigsResource| {
        let ops = resource.configs.iter().map(|config| match &config.value {
            Some(value) => Ok(op(&config.name, ConfigOpKind::Set, Some(value))),
            None => Err(no_value(&config.name)),
        });
        (resource.resource_type, resource.resource_name.clone(), ops.collect())
    });
    let results = alter(&cx, requested.collect(), request.validate_only, true).await;
    let responses = results.into_iter().map(|(resource_type, resource_name, result)| {
        let (error_code, error_message) = outcome(&cx, result);
        AlterConfigsResourceResponse { error_code, error_message, resource_type, resource_name }
    });
    AlterConfigsResponse { responses: responses.collect(), ..Default::default() }
}

/// Lists configurable resources (KIP-1142). Version 0 lists only client metrics subscriptions.
pub(crate) async fn list_config_resources(
    cx: RequestContext,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    if let Err(error) = cx.authorize(Operation::DescribeConfigs, Resource::Cluster) {
        return ListConfigResourcesResponse { error_code: cx.code(error), ..Default::default() };
    }
    const ALL: &[i8] = &[TOPIC, BROKER, CLIENT_METRICS, GROUP];
    let kinds: &[i8] = match &request.resource_types[..] {
        _ if cx.version == 0 => &[CLIENT_METRICS],
        [] => ALL,
        requested => requested,
    };
    if kinds.iter().any(|kind| !ALL.contains(kind)) {
        let error_code = cx.code(ErrorCode::UnsupportedVersion);
        return ListConfigResourcesResponse { error_code, ..Default::default() };
    }
    let image = cx.image();
    let names = |kind: i8| -> Vec<Str> {
        match kind {
            TOPIC => image.topics().map(|topic| Str::from(&*topic.name)).collect(),
            BROKER => image.nodes().map(|node| Str::from(node.id.to_string())).collect(),
            CLIENT_METRICS => image.client_metrics().keys().map(Str::from).collect(),
            _ => image.configured_groups().map(Str::from).collect(),
        }
    };
    let config_resources = ALL
        .iter()
        .filter(|kind| kinds.contains(kind))
        .flat_map(|&resource_type| {
            let names = names(resource_type).into_iter();
            names.map(move |resource_name| ListedResource { resource_name, resource_type })
        })
        .collect();
    ListConfigResourcesResponse { config_resources, ..Default::default() }
}

fn no_value(key: &Str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, format!("the value of '{key}' must not be null"))
}

fn op(key: &Str, op: ConfigOpKind, value: Option<&Str>) -> ConfigOp {
    ConfigOp { key: key.to_string(), op, value: value.map(|value| value.to_string()) }
}

fn outcome(cx: &RequestContext, result: Result<(), ApiError>) -> (i16, Option<Str>) {
    match result {
        Ok(()) => (ErrorCode::None.code(), None),
        Err(error) => (cx.code(error.code), error.text()),
    }
}

type RequestedChange = (i8, Str, Result<Vec<ConfigOp>, ApiError>);
type ChangeResult = (i8, Str, Result<(), ApiError>);

/// Submits the valid changes in one controller command and returns a result per resource.
async fn alter(
    cx: &RequestContext,
    requested: Vec<RequestedChange>,
    validate_only: bool,
    replace: bool,
) -> Vec<ChangeResult> {
    let image = cx.image();
    let mut seen = HashSet::new();
    let mut changes = Vec::new();
    let mut results: Vec<ChangeResult> = Vec::with_capacity(requested.len());
    let mut sent = Vec::new();
    let mut differences = BTreeMap::new();
    for (kind, name, ops) in requested {
        let first = seen.insert((kind, name.clone()));
        let change = resource(cx, kind, &name, first).and_then(|resource| {
            let ops = ops?;
            if kind == BROKER {
                authorize_protected(cx, &resource, &ops, replace)?;
            }
            check_patterns(kind, &ops)?;
            let size_check = cx.sizes(&image).check_change(&resource, &ops);
            size_check.map_err(|reason| ApiError::new(ErrorCode::InvalidConfig, reason))?;
            Ok((resource, ops))
        });
        match change {
            Ok((resource, ops)) => {
                sent.push(results.len());
                differences.insert(results.len(), config_diff(&image, &resource, &ops, replace));
                changes.push(ConfigChange { resource, ops });
                results.push((kind, name, Ok(())));
            }
            Err(error) => results.push((kind, name, Err(error))),
        }
    }
    if !changes.is_empty() {
        let command = ControllerCommand::AlterConfigs { changes, validate_only, replace };
        submit(cx, command, &mut results, &sent).await;
    }
    for (index, (kind, name, result)) in results.iter().enumerate().filter(|_| !validate_only) {
        let outcome = result.as_ref().map_or_else(|error| error.code, |()| ErrorCode::None);
        let changed = differences.remove(&index).flatten().filter(|_| result.is_ok());
        let target = audit_target(*kind, name);
        cx.session.audit(cx.api, Operation::AlterConfigs, target, outcome, changed.as_ref());
    }
    results
}

/// Sends the command and stores the controller's errors at the positions `sent` of `results`.
async fn submit(
    cx: &RequestContext,
    command: ControllerCommand,
    results: &mut [ChangeResult],
    sent: &[usize],
) {
    match cx.node().controller_request(command).await {
        Ok(ControllerReply::Configs(replies)) => {
            for (&index, reply) in sent.iter().zip(replies) {
                if let Some(error) = reply.error {
                    results[index].2 = Err(ApiError::new(wire_code(error.code), error.message));
                }
            }
        }
        Ok(other) => {
            tracing::error!(?other, "unexpected controller response to AlterConfigs");
            fail(results, sent, || ErrorCode::UnknownServerError.into());
        }
        Err(error) => {
            let ApiError { code, message } = controller_error(error);
            fail(results, sent, || ApiError { code, message: message.clone() });
        }
    }
}

fn audit_target(kind: i8, name: &str) -> Target {
    match kind {
        TOPIC => Resource::Topic(name).into(),
        GROUP => Resource::Group(name).into(),
        BROKER if !name.is_empty() => Target::new("node", name),
        CLIENT_METRICS => Target::new("client_metrics", name),
        _ => Resource::Cluster.into(),
    }
}

/// Requires ALTER on the cluster if the change names or would drop a protected property.
fn authorize_protected(
    cx: &RequestContext,
    resource: &ConfigResource,
    ops: &[ConfigOp],
    replace: bool,
) -> Result<(), ApiError> {
    let image = cx.image();
    let present = image.overrides(resource).into_iter().flat_map(BTreeMap::keys);
    let level = image.feature_level();
    let dropped = present.filter(|key| replace && !properties::survives_replace(level, key));
    let mut keys = ops.iter().map(|op| &op.key).chain(dropped);
    let Some(key) = keys.find(|key| properties::PROTECTED.contains(&key.as_str())) else {
        return Ok(());
    };
    cx.authorize(Operation::Alter, Resource::Cluster).map_err(|code| {
        ApiError::new(code, format!("changing {key} requires ALTER on the cluster"))
    })
}

/// Validates client match patterns here, because the controller has no regex support.
fn check_patterns(kind: i8, ops: &[ConfigOp]) -> Result<(), ApiError> {
    let matches = ops.iter().filter(|op| kind == CLIENT_METRICS && op.key == "match");
    let items = matches.filter_map(|op| op.value.as_deref()).flat_map(|value| value.split(','));
    for (_, pattern) in items.filter_map(|item| item.split_once('=')) {
        if let Err(error) = client_pattern(pattern) {
            let reason = format!("illegal client matching pattern {pattern:?}: {error}");
            return Err(ApiError::new(ErrorCode::InvalidRequest, reason));
        }
    }
    Ok(())
}

fn fail(results: &mut [ChangeResult], sent: &[usize], error: impl Fn() -> ApiError) {
    for &index in sent {
        results[index].2 = Err(error());
    }
}

fn resource(
    cx: &RequestContext,
    kind: i8,
    name: &str,
    first: bool,
) -> Result<ConfigResource, ApiError> {
    if !first {
        let reason = "duplicate resource in request";
        return Err(ApiError::new(ErrorCode::InvalidRequest, reason));
    }
    match kind {
        TOPIC => {
            cx.authorize(Operation::AlterConfigs, Resource::Topic(name))?;
            Ok(ConfigResource::Topic(name.to_owned()))
        }
        BROKER => {
            cx.authorize(Operation::AlterConfigs, Resource::Cluster)?;
            if name.is_empty() {
                return Ok(ConfigResource::Cluster);
            }
            broker_id(&cx.image(), name).map(ConfigResource::Node)
        }
        CLIENT_METRICS => {
            cx.authorize(Operation::AlterConfigs, Resource::Cluster)?;
            Ok(ConfigResource::ClientMetrics(require_name(name)?.to_owned()))
        }
        GROUP => {
            cx.authorize(Operation::AlterConfigs, Resource::Group(name))?;
            Ok(ConfigResource::Group(require_name(name)?.to_owned()))
        }
        other => Err(unknown_type(other)),
    }
}
