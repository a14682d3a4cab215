//! Writes transform log output to a topic as OpenTelemetry JSON, keyed by transform name.

use std::sync::Arc;

use headrace_cluster::controller::names::TRANSFORM_LOGS;
use headrace_cluster::Node;
use headrace_coordinators::ServiceDeps;
use headrace_env::Clock;
use headrace_transforms::messages::LogLine;
use serde_json::{json, Value};

use crate::events::{Event, EventQueue};

/// OpenTelemetry severity numbers.
const INFO: i32 = 9;
const WARNING: i32 = 13;

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct TransformLog {
    node: Node,
    clock: Arc<dyn Clock>,
    queue: EventQueue,
}

impl TransformLog {
    pub fn start(deps: &ServiceDeps) -> TransformLog {
        let queue = EventQueue::start(TRANSFORM_LOGS, deps);
        TransformLog { node: deps.node.clone(), clock: Arc::clone(&deps.env.clock), queue }
    }

    pub fn write(&self, transform: &str, line: LogLine) {
        let now_ms = self.clock.now_ms();
        self.queue.push(0, || {
            let number =
                |name: &str, value: i64| json!({ "key": name, "value": { "intValue": value } });
            let name = json!({ "key": "transform_name", "value": { "stringValue": transform } });
            let mut attributes = vec![name];
            attributes.extend(self.node.node_id().map(|id| number("node", i64::from(id))));
            if let Some((partition, offset)) = line.position {
                attributes
                    .extend([number("partition", i64::from(partition)), number("offset", offset)]);
            }
            let event = json!({
                "timeUnixNano": now_ms.saturating_mul(1_000_000),
                "severityNumber": if line.is_warning { WARNING } else { INFO },
                "body": { "stringValue": line.text },
                "attributes": Value::Array(attributes),
            });
            Event { time_ms: now_ms, key: Some(transform.to_owned()), json: event.to_string() }
        });
    }
}
