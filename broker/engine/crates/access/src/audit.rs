//! The audit log: authentications, changes and denials, written to a topic.
//!
//! Events are buffered in a bounded queue, part of which is reserved for failures. Records are JSON
//! in the Open Cybersecurity Schema Framework (OCSF) format, which log analyzers support.

use std::net::IpAddr;
use std::sync::Arc;

use headrace_cluster::controller::command::{ConfigOp, ConfigOpKind, ConfigResource};
use headrace_cluster::controller::properties::{survives_replace, AUDIT_LOG_ENABLE};
use headrace_cluster::image::Image;
use headrace_cluster::Node;
use headrace_env::Clock;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{json, Value};
use tokio::sync::Semaphore;

use crate::resource::Resource;

/// Queue slots reserved for failure events.
const RESERVED_EVENTS: usize = 1_000;
/// Client-supplied strings are truncated to this length.
const MAX_TEXT_CHARS: usize = 300;
/// Larger resource details are omitted, so that a client cannot make a batch too large to write.
const MAX_DATA_BYTES: usize = 4_096;
/// A request with more resources is split into several events.
const RESOURCES_PER_EVENT: usize = 20;
const MAX_PENDING_CHANGES: usize = 1_024;

/// The bounded queue in front of the audit log's topic.
pub trait AuditQueue: Send + Sync {
    /// Enqueues an event if more than `reserved` slots are free; otherwise counts it as dropped.
    fn push(&self, reserved: usize, event: &dyn Fn() -> Value);
}

/// Records audit events while the audit log is enabled.
pub struct Audit {
    node: Node,
    clock: Arc<dyn Clock>,
    queue: Box<dyn AuditQueue>,
    /// Bounds the audited requests in progress, which may outlive their connections.
    pub pending_changes: Arc<Semaphore>,
}

/// The client that caused an event.
#[derive(Clone, Copy)]
pub struct Actor<'a> {
    /// `User:ann` or just `ann`; empty if unknown.
    pub name: &'a str,
    pub host: IpAddr,
    /// A Kafka listener, or `admin`.
    pub listener: &'a str,
}

/// A resource affected by an event.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[schemars(rename = "AuditResource")]
#[serde(deny_unknown_fields)]
pub struct Target {
    /// For example `topic`, `user` or `acl`.
    #[serde(rename = "type")]
    kind: String,
    name: String,
    /// Details, such as the fields of an ACL. Never a secret.
    #[serde(default)]
    data: Value,
}

impl Target {
    pub fn new(kind: &str, name: impl ToString) -> Self {
        Target { kind: kind.to_owned(), name: name.to_string(), data: Value::Null }
    }

    pub fn with_data(self, data: Value) -> Self {
        Target { data, ..self }
    }

    /// Adds one field to the details.
    pub fn with(mut self, key: &str, value: Value) -> Self {
        self.data[key] = value;
        self
    }

    fn to_json(&self) -> Value {
        let mut json = json!({ "type": self.kind, "name": truncate(&self.name) });
        if !self.data.is_null() && self.data.to_string().len() <= MAX_DATA_BYTES {
            json["data"] = self.data.clone();
        }
        json
    }
}

impl From<Resource<'_>> for Target {
    fn from(resource: Resource<'_>) -> Self {
        let (kind, name) = resource.type_and_name();
        Target::new(kind, name)
    }
}

/// An attempted or completed operation.
pub struct Activity<'a> {
    /// For example `DeleteTopics` or `POST /v1/security/users`.
    pub api: &'a str,
    /// The ACL operation, for example `Delete`.
    pub operation: &'a str,
    pub resources: &'a [Target],
    /// Occurrences since this event was last written.
    pub count: u64,
    /// Old and new values, which allow the change to be reverted. See [`config_diff`].
    pub changed: Option<&'a Value>,
}

/// Returns the old and new value of each changed key, or `None` if nothing changes. Null means the
/// default. Append and subtract operations are omitted.
pub fn config_diff(
    before: &Image,
    resource: &ConfigResource,
    ops: &[ConfigOp],
    replace: bool,
) -> Option<Value> {
    let overrides = before.overrides(resource);
    let old = |key: &str| overrides.and_then(|overrides| overrides.get(key)).cloned();
    let mut values = serde_json::Map::new();
    let is_dropped = |key: &&String| replace && !survives_replace(before.feature_level(), key);
    for key in overrides.into_iter().flatten().map(|(key, _)| key).filter(is_dropped) {
        values.insert(key.clone(), json!([old(key), null]));
    }
    for op in ops {
        let new = match op.op {
            ConfigOpKind::Set => op.value.clone(),
            ConfigOpKind::Delete => None,
            ConfigOpKind::Append | ConfigOpKind::Subtract => continue,
        };
        values.insert(op.key.clone(), json!([old(&op.key), new]));
    }
    values.retain(|_, pair| pair[0] != pair[1]);
    let (kind, name) = match resource {
        ConfigResource::Topic(name) => ("topic", name.clone()),
        ConfigResource::Cluster => ("cluster", String::new()),
        ConfigResource::Node(id) => ("node", id.to_string()),
        ConfigResource::Group(name) => ("group", name.clone()),
        ConfigResource::ClientMetrics(name) => ("client_metrics", name.clone()),
    };
    (!values.is_empty()).then(|| json!({ "kind": kind, "name": name, "values": values }))
}

impl Audit {
    pub fn new(node: Node, clock: Arc<dyn Clock>, queue: Box<dyn AuditQueue>) -> Audit {
        let pending_changes = Arc::new(Semaphore::new(MAX_PENDING_CHANGES));
        Audit { node, clock, queue, pending_changes }
    }

    #[inline]
    pub fn is_enabled(&self) -> bool {
        self.node.image().local_config().audit_log
    }

    /// Records an authentication attempt. `failure` is the reason if it failed.
    pub fn record_authentication(&self, actor: Actor<'_>, failure: Option<&str>) {
        if !self.is_enabled() {
            return;
        }
        self.enqueue(failure.is_none(), || {
            let mut event = self.event("Authentication", 3, 3002, 1, actor, failure);
            event["user"] = json!({ "name": truncate(user_name(actor.name)) });
            event
        });
    }

    /// Records a request. `failure` is the reason if it was rejected.
    pub fn record_request(&self, actor: Actor<'_>, attempt: &Activity<'_>, failure: Option<&str>) {
        // The change that disables the audit log is its last event.
        let was_enabled = |changed: &Value| changed["values"][AUDIT_LOG_ENABLE][0] == "true";
        if !self.is_enabled() && !attempt.changed.is_some_and(was_enabled) {
            return;
        }
        if attempt.resources.len() > RESOURCES_PER_EVENT {
            for resources in attempt.resources.chunks(RESOURCES_PER_EVENT) {
                self.record_request(actor, &Activity { resources, ..*attempt }, failure);
            }
            return;
        }
        self.enqueue(failure.is_none(), || {
            let activity = match attempt.operation {
                "Create" | "CreateTokens" => 1,
                "Alter" | "AlterConfigs" => 3,
                "Delete" => 4,
                "Read" | "Describe" | "DescribeConfigs" | "DescribeTokens" => 2,
                _ => 99,
            };
            let mut event = self.event("API Activity", 6, 6003, activity, actor, failure);
            event["actor"] = json!({ "user": { "name": truncate(user_name(actor.name)) } });
            event["api"] =
                json!({ "operation": truncate(attempt.api), "service": { "name": "headrace" } });
            if !attempt.resources.is_empty() {
                event["resources"] = attempt.resources.iter().map(Target::to_json).collect();
            }
            event["count"] = json!(attempt.count);
            if let Some(changed) = attempt.changed {
                event["unmapped"] = json!({ "changed": changed });
            }
            event
        });
    }

    /// Builds the fields common to all events.
    fn event(
        &self,
        class: &str,
        category: u32,
        class_id: u32,
        activity: u32,
        actor: Actor<'_>,
        failure: Option<&str>,
    ) -> Value {
        json!({
            "time": self.clock.now_ms(),
            "category_uid": category,
            "class_uid": class_id,
            "class_name": class,
            "activity_id": activity,
            "type_uid": class_id * 100 + activity,
            "severity_id": if failure.is_none() { 1 } else { 3 },
            "status_id": if failure.is_none() { 1 } else { 2 },
            "status": if failure.is_none() { "Success" } else { "Failure" },
            "status_detail": failure.map(truncate),
            "src_endpoint": { "ip": actor.host.to_canonical().to_string() },
            "dst_endpoint": {
                "name": actor.listener,
                "uid": self.node.node_id().map(|id| id.to_string()),
            },
            "metadata": {
                "version": "1.0.0",
                "product": {
                    "name": "Headrace",
                    "vendor_name": "Headrace",
                    "version": env!("CARGO_PKG_VERSION"),
                },
            },
        })
    }

    fn enqueue(&self, succeeded: bool, event: impl Fn() -> Value) {
        let reserved = if succeeded { RESERVED_EVENTS } else { 0 };
        self.queue.push(reserved, &event);
    }
}

/// Strips the `User:` prefix.
fn user_name(principal: &str) -> &str {
    principal.strip_prefix("User:").unwrap_or(principal)
}

fn truncate(text: &str) -> String {
    text.chars().take(MAX_TEXT_CHARS).collect()
}
