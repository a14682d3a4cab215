//! The audit log: who logged in, who changed what, and who was refused, as records of a topic.
//!
//! Events wait in a queue that is bounded; when it fills up, failures have the rest of it. The
//! records are JSON in the Open Cybersecurity Schema (OCSF), which log analysers read.

mod changes;

use std::net::IpAddr;
use std::sync::Arc;

use headrace_cluster::controller::command::{ConfigOp, ConfigOpKind, ConfigResource};
use headrace_cluster::controller::names::AUDIT_LOG;
use headrace_cluster::controller::properties::{survives_replace, AUDIT_LOG_ENABLE};
use headrace_cluster::image::Image;
use headrace_cluster::Node;
use headrace_env::Clock;
use serde::Deserialize;
use serde_json::{json, Value};
use tokio::sync::Semaphore;

pub(crate) use changes::Audited;

use crate::access::Resource;
use crate::events::{self, Event, Events, Queue};

/// Where only failures get in any more.
const RESERVED_EVENTS: usize = 1_000;
/// The longest text that a client can put into an event.
const TEXT_CHARS: usize = 300;
/// Larger details of a resource are left out, so that a client cannot make a batch unwritable.
const MAX_DATA_BYTES: usize = 4_096;
/// A request with more resources is split into several events.
const RESOURCES_PER_EVENT: usize = 20;
const MAX_PENDING_CHANGES: usize = 1_024;

/// Takes note of what happens, where the cluster wants that.
pub(crate) struct Audit {
    node: Node,
    clock: Arc<dyn Clock>,
    queue: Queue,
    /// Bounds the audited requests in progress, which may outlive their connections.
    pub pending_changes: Arc<Semaphore>,
}

/// Who did something.
#[derive(Clone, Copy)]
pub(crate) struct Actor<'a> {
    /// `User:ann`, or her name only; empty: nobody knows.
    pub name: &'a str,
    pub host: IpAddr,
    /// A Kafka listener, or `admin`.
    pub door: &'a str,
}

/// A resource that an event is about.
#[derive(Clone, Debug, Deserialize)]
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
    pub(crate) fn new(kind: &str, name: impl ToString) -> Self {
        Target { kind: kind.to_owned(), name: name.to_string(), data: Value::Null }
    }

    fn with(mut self, key: &str, value: Value) -> Self {
        self.data[key] = value;
        self
    }

    fn to_json(&self) -> Value {
        let mut json = json!({ "type": self.kind, "name": short(&self.name) });
        if !self.data.is_null() && self.data.to_string().len() <= MAX_DATA_BYTES {
            json["data"] = self.data.clone();
        }
        json
    }
}

impl From<Resource<'_>> for Target {
    fn from(resource: Resource<'_>) -> Self {
        let (kind, name) = resource.in_words();
        Target::new(kind, name)
    }
}

/// What it did, or tried to do.
pub(crate) struct Deed<'a> {
    /// The request: `DeleteTopics`, `POST /v1/security/users`.
    pub api: &'a str,
    /// What the request wanted to do with the resource: `Delete`.
    pub operation: &'a str,
    pub resources: &'a [Target],
    /// How often, since that was last written.
    pub times: u64,
    /// What was there before and is there now, from which it can be put back: see [`changed`].
    pub changed: Option<&'a Value>,
}

/// What a change of settings changes: for each key the value before and the one after; null is the
/// default. Lists that grow or shrink are left out. None: nothing.
pub(crate) fn changed(
    before: &Image,
    of: &ConfigResource,
    ops: &[ConfigOp],
    replace: bool,
) -> Option<Value> {
    let set = before.overrides(of);
    let old = |key: &str| set.and_then(|set| set.get(key)).cloned();
    let mut values = serde_json::Map::new();
    let is_dropped = |key: &&String| replace && !survives_replace(before.feature_level(), key);
    for key in set.into_iter().flatten().map(|(key, _)| key).filter(is_dropped) {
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
    let (kind, name) = match of {
        ConfigResource::Topic(name) => ("topic", name.clone()),
        ConfigResource::Cluster => ("cluster", String::new()),
        ConfigResource::Node(id) => ("node", id.to_string()),
        ConfigResource::Group(name) => ("group", name.clone()),
        ConfigResource::ClientMetrics(name) => ("client_metrics", name.clone()),
    };
    (!values.is_empty()).then(|| json!({ "kind": kind, "name": name, "values": values }))
}

impl Audit {
    pub fn new(node: Node, clock: Arc<dyn Clock>) -> (Audit, Events) {
        let (queue, events) = events::queue(AUDIT_LOG);
        let pending_changes = Arc::new(Semaphore::new(MAX_PENDING_CHANGES));
        (Audit { node, clock, queue, pending_changes }, events)
    }

    /// Whether anybody wants to know.
    pub fn is_on(&self) -> bool {
        self.node.image().here().audit_log
    }

    /// A login; `failure` says why there was none.
    pub fn login(&self, who: Actor<'_>, failure: Option<&str>) {
        if !self.is_on() {
            return;
        }
        self.note(failure.is_none(), || {
            let mut event = self.event("Authentication", 3, 3002, 1, who, failure);
            event["user"] = json!({ "name": short(plain(who.name)) });
            event
        });
    }

    /// A request; `refusal` says why it was not carried out.
    pub fn request(&self, who: Actor<'_>, what: &Deed<'_>, refusal: Option<&str>) {
        // The change that disables the audit log is its last event.
        let was_on = |changed: &Value| changed["values"][AUDIT_LOG_ENABLE][0] == "true";
        if !self.is_on() && !what.changed.is_some_and(was_on) {
            return;
        }
        if what.resources.len() > RESOURCES_PER_EVENT {
            for resources in what.resources.chunks(RESOURCES_PER_EVENT) {
                self.request(who, &Deed { resources, ..*what }, refusal);
            }
            return;
        }
        self.note(refusal.is_none(), || {
            let activity = match what.operation {
                "Create" | "CreateTokens" => 1,
                "Alter" | "AlterConfigs" => 3,
                "Delete" => 4,
                "Read" | "Describe" | "DescribeConfigs" | "DescribeTokens" => 2,
                _ => 99,
            };
            let mut event = self.event("API Activity", 6, 6003, activity, who, refusal);
            event["actor"] = json!({ "user": { "name": short(plain(who.name)) } });
            event["api"] =
                json!({ "operation": short(what.api), "service": { "name": "headrace" } });
            if !what.resources.is_empty() {
                event["resources"] = what.resources.iter().map(Target::to_json).collect();
            }
            event["count"] = json!(what.times);
            if let Some(changed) = what.changed {
                event["unmapped"] = json!({ "changed": changed });
            }
            event
        });
    }

    /// What all events have in common.
    fn event(
        &self,
        class: &str,
        category: u32,
        class_id: u32,
        activity: u32,
        who: Actor<'_>,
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
            "status_detail": failure.map(short),
            "src_endpoint": { "ip": who.host.to_canonical().to_string() },
            "dst_endpoint": {
                "name": who.door,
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

    fn note(&self, succeeded: bool, event: impl FnOnce() -> Value) {
        let kept_free = if succeeded { RESERVED_EVENTS } else { 0 };
        self.queue.put(kept_free, || {
            let json = event();
            let time_ms = json["time"].as_i64().unwrap_or_default();
            Event { time_ms, key: None, json: json.to_string() }
        });
    }
}

/// A user's name without its kind.
fn plain(principal: &str) -> &str {
    principal.strip_prefix("User:").unwrap_or(principal)
}

fn short(text: &str) -> String {
    text.chars().take(TEXT_CHARS).collect()
}
