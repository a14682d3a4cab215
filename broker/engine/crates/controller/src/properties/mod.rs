//! Table-driven validation and resolution of topic and cluster properties.
//!
//! [`Scope::check`] validates one value and [`Scope::change`] applies a set of changes.
//! [`describe_topic`] and [`describe_cluster`] serve DescribeConfigs. [`TopicConfig`] and
//! [`ClusterConfig`] hold the effective values. To add a key, add a row to the table.
//!
//! Precedence follows KIP-226: topic or group override, node override, cluster property, default.

mod effective;
mod levels;
mod named;
pub(super) mod table;

pub use table::ALTERNATIVE_KEYS;
mod value;

use std::collections::BTreeMap;

use headrace_log::Compaction;
use serde::{Deserialize, Serialize};

pub use effective::{
    Authorization, CleanupPolicy, ClusterConfig, SchemaValidation, SubjectNameStrategy,
    TimestampType, TopicConfig,
};
pub use named::{CLIENT_METRICS, GROUP};
pub use table::{CLUSTER, INTERNAL, TOPIC};

use super::error::{ControllerError, ErrorCode};

/// Whether a node votes in the controller's group.
pub const CONTROLLER_VOTER: &str = "controller.voter";
pub const DEFAULT_REPLICATION_FACTOR: &str = "default.replication.factor";
pub const HEALING_ENABLE: &str = "partition.healing.enable";

/// Whether the audit log is written.
pub const AUDIT_LOG_ENABLE: &str = "audit.log.enable";
/// Properties that control authorization, auditing or the controller quorum. Apache Kafka has no
/// dynamic equivalents, so ALTER_CONFIGS must not suffice: they also require ALTER on the cluster.
pub const PROTECTED: &[&str] = &[
    "allow.everyone.if.no.acl.found",
    AUDIT_LOG_ENABLE,
    "authorization",
    CONTROLLER_VOTER,
    "super.users",
];

/// Returns whether a property keeps its value when a non-incremental AlterConfigs request omits it.
pub fn survives_replace(level: i32, key: &str) -> bool {
    level >= levels::PROTECTED_KEYS_SURVIVE_REPLACE && PROTECTED.contains(&key)
}

/// Explicitly set values, by key.
pub type Overrides = BTreeMap<String, String>;

static NONE: Overrides = Overrides::new();

/// The overrides that topics and groups inherit.
#[derive(Clone, Copy, Debug)]
pub struct Layers<'a> {
    pub node: &'a Overrides,
    pub cluster: &'a Overrides,
    /// The default of `default.replication.factor`, which can depend on the node count.
    pub replicas: i16,
    /// The default of `partition.healing.enable`, which depends on when the cluster was created.
    pub heals: bool,
}

impl<'a> Layers<'a> {
    /// Returns layers without node overrides.
    pub fn cluster(cluster: &'a Overrides) -> Layers<'a> {
        Layers { node: &NONE, cluster, replicas: 1, heals: true }
    }

    /// Returns the overrides of `key`, highest precedence first.
    fn values(self, key: &str) -> impl Iterator<Item = (&'a str, ConfigSource)> {
        let layers = [(self.node, ConfigSource::Node), (self.cluster, ConfigSource::Cluster)];
        let set =
            move |(layer, source): (&'a Overrides, _)| Some((layer.get(key)?.as_str(), source));
        layers.map(set).into_iter().flatten()
    }
}

/// The type and range of a value. Bounds are inclusive.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ValueKind {
    /// `true` or `false`.
    Bool,
    /// A 32-bit integer.
    Int { min: i64, max: i64 },
    /// A 64-bit integer.
    Long { min: i64, max: i64 },
    /// A 32-bit integer in the range, or an out-of-range sentinel that selects the default.
    Level { min: i64, max: i64, default: i64 },
    /// A floating-point number.
    Double { min: f64, max: f64 },
    /// One of the listed values.
    Choice(&'static [&'static str]),
    /// A comma-separated list.
    List,
    /// A non-empty, comma-separated subset of the listed values.
    ListOf(&'static [&'static str]),
    /// Like `ListOf`, but may be empty.
    AnyOf(&'static [&'static str]),
    /// `type:name` items, separated by semicolons because certificate names contain commas.
    Principals,
    /// `partition:node` items, separated by commas, or `*` for all.
    Replicas,
    /// `none`, or `racks:` and the names of racks, separated by commas.
    Racks,
    /// Empty, or a topic name that does not start with `__`.
    TopicName,
    /// `latest`, `earliest` or `by_duration:` and an ISO 8601 duration.
    Reset,
    /// Comma-separated `name=pattern` items, with names from [`MATCHES`].
    Matches,
}

/// Client attributes that a client metrics subscription can match (KIP-714).
pub const MATCHES: &[&str] = &[
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// The extent to which Headrace implements a property.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Support {
    /// Every valid value takes effect.
    Full,
    /// Valid values are stored and described but have no effect. Holds the reason.
    NoEffect(&'static str),
    /// Only the default is accepted. Holds the reason.
    OnlyDefault(&'static str),
}

/// One row of the table.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Property {
    /// Kafka's key.
    pub name: &'static str,
    /// The cluster property that supplies the default for a topic or group property.
    pub broker_key: Option<&'static str>,
    pub kind: ValueKind,
    /// Kafka's default.
    pub default: &'static str,
    pub support: Support,
    /// The description shown by DescribeConfigs and the reference pages.
    pub doc: &'static str,
}

/// The source of an effective value, with Kafka's numeric codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[repr(i8)]
pub enum ConfigSource {
    /// Set on the topic.
    Topic = 1,
    /// Set for this node.
    Node = 2,
    /// Set for the whole cluster.
    Cluster = 3,
    /// The node's configuration file.
    NodeFile = 4,
    Default = 5,
    /// Set on the client-metrics subscription.
    ClientMetrics = 7,
    /// Set on the group.
    Group = 8,
}

/// The type of a value, with Kafka's numeric codes (KIP-569).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[repr(i8)]
#[allow(missing_docs)]
pub enum ConfigType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Long = 5,
    Double = 6,
    List = 7,
}

/// One entry of a DescribeConfigs response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigEntry {
    pub name: String,
    /// The effective value.
    pub value: String,
    pub source: ConfigSource,
    /// Whether the API rejects changes.
    pub read_only: bool,
    pub kind: ConfigType,
    pub doc: String,
    /// Every (key, value, source) that supplies a value, highest precedence first.
    pub synonyms: Vec<(String, String, ConfigSource)>,
}

/// An incremental configuration operation (KIP-339).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConfigOpKind {
    Set,
    /// Reverts to the default.
    Delete,
    /// Adds items to a list.
    Append,
    /// Removes items from a list.
    Subtract,
}

/// A change to one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigOp {
    pub key: String,
    pub op: ConfigOpKind,
    /// The value; unused by `Delete`.
    pub value: Option<String>,
}

impl Property {
    fn config_type(&self) -> ConfigType {
        match self.kind {
            ValueKind::Bool => ConfigType::Boolean,
            ValueKind::Int { .. } | ValueKind::Level { .. } => ConfigType::Int,
            ValueKind::Long { .. } => ConfigType::Long,
            ValueKind::Double { .. } => ConfigType::Double,
            ValueKind::Choice(_)
            | ValueKind::Reset
            | ValueKind::Principals
            | ValueKind::Racks
            | ValueKind::TopicName => ConfigType::String,
            ValueKind::List
            | ValueKind::ListOf(_)
            | ValueKind::AnyOf(_)
            | ValueKind::Replicas
            | ValueKind::Matches => ConfigType::List,
        }
    }

    /// Returns the description, starting with a notice if the property is not implemented.
    pub fn description(&self) -> String {
        match self.support {
            Support::Full => self.doc.to_string(),
            Support::NoEffect(reason) => {
                format!("Has no effect: {reason}. In Apache Kafka: {}", self.doc)
            }
            Support::OnlyDefault(reason) => {
                format!("Not supported: {reason}. In Apache Kafka: {}", self.doc)
            }
        }
    }
}

/// Looks up a topic property.
pub fn topic_property(key: &str) -> Option<&'static Property> {
    TOPIC.iter().chain(INTERNAL).find(|p| p.name == key)
}

/// Looks up a cluster property, including those that supply topic defaults.
pub fn cluster_property(key: &str) -> Option<&'static Property> {
    let explicit = CLUSTER.iter().find(|p| p.name == key);
    explicit.or_else(|| TOPIC.iter().find(|p| p.broker_key == Some(key)))
}

fn cluster_keys() -> impl Iterator<Item = &'static str> {
    CLUSTER.iter().map(|p| p.name).chain(TOPIC.iter().filter_map(|p| p.broker_key))
}

/// The type of resource being configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Topic,
    Cluster,
    /// Accepts cluster keys, except those that must be the same on all nodes.
    Node,
    Group,
    ClientMetrics,
}

impl Scope {
    fn property(self, level: i32, key: &str) -> Result<&'static Property, String> {
        let property = match self {
            Scope::Topic => topic_property(key),
            Scope::Node if table::CLUSTER_WIDE.contains(&key) => {
                return Err(format!(
                    "{key} is cluster-wide and cannot be set for one node; set it on the broker \
                     resource with an empty name"
                ));
            }
            Scope::Cluster if key == CONTROLLER_VOTER => {
                return Err(format!("{key} is a per-node property; set it on a specific broker"));
            }
            Scope::Cluster | Scope::Node => cluster_property(key),
            Scope::Group => GROUP.iter().find(|p| p.name == key),
            Scope::ClientMetrics => CLIENT_METRICS.iter().find(|p| p.name == key),
        };
        let property = property.ok_or_else(|| self.unknown(key))?;
        levels::check_key(level, key)?;
        Ok(property)
    }

    fn unknown(self, key: &str) -> String {
        let shortened = value::shorten(key);
        if let Some((_, hint)) = table::STORAGE_HINTS.iter().find(|(k, _)| key.starts_with(k)) {
            return format!("{shortened} is not supported; {hint}");
        }
        if matches!(self, Scope::Cluster | Scope::Node) {
            if let Some((_, canonical)) = table::ALTERNATIVE_KEYS.iter().find(|(k, _)| *k == key) {
                return format!("{key} is not supported; set {canonical}");
            }
            if table::NODE_FILE_KEYS.contains(&key) {
                return format!("{key} must be set in the node configuration file (headrace.yaml)");
            }
        }
        let closest =
            |table: &'static [Property]| value::nearest(key, table.iter().map(|p| p.name));
        let (scope, closest) = match self {
            Scope::Topic => ("topic", closest(TOPIC)),
            Scope::Cluster | Scope::Node => ("cluster", value::nearest(key, cluster_keys())),
            Scope::Group => ("group", closest(GROUP)),
            Scope::ClientMetrics => ("client metrics", closest(CLIENT_METRICS)),
        };
        let hint = closest.map(|n| format!("; did you mean {n}?")).unwrap_or_default();
        format!("unknown {scope} property '{shortened}'{hint}")
    }

    /// Returns the error code that Apache Kafka uses. For client metrics that is `INVALID_REQUEST`,
    /// except for a number that does not parse.
    fn error_code(self, key: &str, value: &str) -> ErrorCode {
        let is_number = |p: &Property| matches!(p.kind, ValueKind::Int { .. });
        let is_malformed = value.trim().parse::<i64>().is_err();
        let is_bad_number =
            is_malformed && CLIENT_METRICS.iter().any(|p| p.name == key && is_number(p));
        match self {
            Scope::ClientMetrics if !is_bad_number => ErrorCode::INVALID_REQUEST,
            _ => ErrorCode::INVALID_CONFIG,
        }
    }

    /// Validates and normalizes a value at the given feature level.
    ///
    /// # Errors
    /// `INVALID_CONFIG` for an unknown key or an invalid or unsupported value.
    pub fn check(self, level: i32, key: &str, value: &str) -> Result<String, ControllerError> {
        self.property(level, key)
            .and_then(|p| levels::check(level, p, value::check(p, value)?))
            .map_err(|reason| ControllerError::new(self.error_code(key, value), reason))
    }

    /// Returns `current` with `ops` applied atomically. A list operation on a key that has no
    /// override starts from the `inherited` value.
    ///
    /// # Errors
    /// `INVALID_CONFIG` as for [`Scope::check`]; `INVALID_REQUEST` for a duplicate key.
    pub fn change(
        self,
        level: i32,
        current: &Overrides,
        ops: &[ConfigOp],
        inherited: &Overrides,
    ) -> Result<Overrides, ControllerError> {
        let mut next = current.clone();
        for (index, op) in ops.iter().enumerate() {
            if ops[..index].iter().any(|earlier| earlier.key == op.key) {
                return Err(ControllerError::new(
                    ErrorCode::INVALID_REQUEST,
                    format!("'{}' is changed twice in one request", value::shorten(&op.key)),
                ));
            }
            let value = op.value.as_deref().unwrap_or_default();
            let invalid = |reason| ControllerError::new(self.error_code(&op.key, value), reason);
            if op.op == ConfigOpKind::Delete {
                // Deleting an unknown key succeeds, because tools clean up unconditionally.
                if level < levels::ANY_KEY_CAN_BE_DELETED {
                    self.property(level, &op.key).map_err(invalid)?;
                }
                next.remove(&op.key);
                continue;
            }
            let property = self.property(level, &op.key).map_err(invalid)?;
            let value = self.new_value(property, op, &next, inherited);
            let value = value.and_then(|v| levels::check(level, property, v)).map_err(invalid)?;
            next.insert(op.key.clone(), value);
        }
        self.check_consistency(level, &next, inherited)?;
        Ok(next)
    }

    /// Checks constraints that span several properties.
    ///
    /// # Errors
    /// `INVALID_CONFIG`.
    pub fn check_consistency(
        self,
        level: i32,
        overrides: &Overrides,
        inherited: &Overrides,
    ) -> Result<(), ControllerError> {
        let Compaction { min_lag_ms, max_lag_ms, .. } =
            TopicConfig::effective(overrides, inherited).compaction;
        let checked = self == Scope::Topic && level >= levels::LAGS_ARE_COMPARED;
        if !checked || min_lag_ms <= max_lag_ms {
            return Ok(());
        }
        let reason = format!(
            "min.compaction.lag.ms ({min_lag_ms}) is larger than max.compaction.lag.ms \
             ({max_lag_ms})"
        );
        Err(ControllerError::new(ErrorCode::INVALID_CONFIG, reason))
    }

    fn new_value(
        self,
        property: &Property,
        op: &ConfigOp,
        current: &Overrides,
        inherited: &Overrides,
    ) -> Result<String, String> {
        let operand =
            || op.value.as_deref().ok_or_else(|| format!("{} requires a value", property.name));
        let combined = match op.op {
            ConfigOpKind::Set => operand()?.to_string(),
            _ if property.config_type() != ConfigType::List => {
                return Err(format!(
                    "cannot append to or subtract from {}: not a list",
                    property.name
                ));
            }
            kind => {
                let from_cluster = || inherited.get(property.broker_key.unwrap_or(&op.key));
                let existing = current.get(&op.key).or_else(from_cluster);
                let existing = value::items(existing.map_or(property.default, String::as_str));
                let delta = value::items(operand()?);
                if kind == ConfigOpKind::Append {
                    value::join(existing.into_iter().chain(delta).collect())
                } else {
                    value::join(existing.into_iter().filter(|i| !delta.contains(i)).collect())
                }
            }
        };
        let value = value::check(property, &combined)?;
        value::within_limits(property, &value, inherited)?;
        Ok(value)
    }
}

/// Describes all topic properties. Internal properties are included only if set.
///
/// Writes need a majority of the `replicas`, so an inherited `min.insync.replicas` is raised to
/// that. The topic's own value is not, because tools compare it with what they have set.
pub fn describe_topic(
    overrides: &Overrides,
    layers: Layers<'_>,
    replicas: usize,
) -> Vec<ConfigEntry> {
    let mut internal = describe_named(INTERNAL, ConfigSource::Topic, overrides, layers);
    internal.retain(|entry| overrides.contains_key(&entry.name));
    // Internal properties have no inherited value or default.
    internal.iter_mut().for_each(|entry| entry.synonyms.truncate(1));
    let mut entries = describe_named(TOPIC, ConfigSource::Topic, overrides, layers);
    let is_inherited_minimum = |entry: &&mut ConfigEntry| {
        entry.name == "min.insync.replicas" && entry.source != ConfigSource::Topic
    };
    if let Some(entry) = entries.iter_mut().find(is_inherited_minimum) {
        entry.value = entry.value.parse().unwrap_or(1).max(replicas / 2 + 1).to_string();
    }
    entries.append(&mut internal);
    entries
}

/// Describes all group properties.
pub fn describe_group(overrides: &Overrides, layers: Layers<'_>) -> Vec<ConfigEntry> {
    describe_named(GROUP, ConfigSource::Group, overrides, layers)
}

/// Describes all properties of a client metrics subscription.
pub fn describe_client_metrics(overrides: &Overrides) -> Vec<ConfigEntry> {
    describe_named(CLIENT_METRICS, ConfigSource::ClientMetrics, overrides, Layers::cluster(&NONE))
}

fn describe_named(
    table: &'static [Property],
    source: ConfigSource,
    overrides: &Overrides,
    layers: Layers<'_>,
) -> Vec<ConfigEntry> {
    let describe = |p: &'static Property| {
        let set = overrides.get(p.name).map(|v| (p.name, v.as_str(), source));
        entry(p, p.name, set, p.broker_key, layers)
    };
    table.iter().map(describe).collect()
}

/// Describes all cluster properties, sorted by key, including any node overrides in `layers`.
pub fn describe_cluster(layers: Layers<'_>) -> Vec<ConfigEntry> {
    let mut keys: Vec<&'static str> = cluster_keys().collect();
    keys.sort_unstable();
    keys.into_iter()
        .filter_map(|key| Some((key, cluster_property(key)?)))
        .map(|(key, p)| entry(p, key, None, Some(key), layers))
        .collect()
}

fn entry(
    property: &Property,
    name: &str,
    explicit: Option<(&str, &str, ConfigSource)>,
    broker_key: Option<&'static str>,
    layers: Layers<'_>,
) -> ConfigEntry {
    let broker_key = broker_key.unwrap_or(property.name);
    let inherited = layers.values(broker_key).map(|(value, source)| (broker_key, value, source));
    let replicas = layers.replicas.to_string();
    let default = match broker_key {
        DEFAULT_REPLICATION_FACTOR => replicas.as_str(),
        HEALING_ENABLE if !layers.heals => "false",
        _ => property.default,
    };
    let default = (broker_key, default, ConfigSource::Default);
    let synonyms: Vec<(String, String, ConfigSource)> = explicit
        .into_iter()
        .chain(inherited)
        .chain([default])
        .map(|(k, v, s)| (k.to_string(), v.to_string(), s))
        .collect();
    ConfigEntry {
        name: name.to_string(),
        value: synonyms[0].1.clone(),
        source: synonyms[0].2,
        read_only: false,
        kind: property.config_type(),
        doc: property.description(),
        synonyms,
    }
}
