//! The engine's interface for the schema registry: its log and schema validation lookups.

use std::sync::Arc;

use headrace_cluster::controller::names::SCHEMAS;

use crate::context::Broker;
use crate::handlers::schema_checks::{SchemaLookup, SchemaVerdict};
use crate::shared_log::SharedLog;

/// The schema registry's side of the engine.
pub struct Schemas {
    /// The `_schemas` topic.
    pub log: SharedLog,
    broker: Arc<Broker>,
}

impl Schemas {
    pub(crate) fn new(broker: &Arc<Broker>) -> Self {
        Schemas { log: SharedLog::new(broker, SCHEMAS), broker: Arc::clone(broker) }
    }

    /// Waits for the next schema that a produce request needs looked up.
    pub async fn next_lookup(&self) -> SchemaLookup {
        self.broker.schema_checks.next_lookup().await
    }

    pub fn complete_lookup(&self, lookup: SchemaLookup, verdict: SchemaVerdict) {
        self.broker.schema_checks.complete_lookup(lookup, verdict);
    }

    /// Invalidates cached lookups after schemas have been deleted.
    pub fn clear_lookup_cache(&self) {
        self.broker.schema_checks.clear_cache();
    }
}
