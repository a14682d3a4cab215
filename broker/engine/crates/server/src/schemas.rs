//! The engine's interface for the schema registry: its log and schema validation lookups.

use std::sync::Arc;

use headrace_cluster::controller::names::SCHEMAS;
use headrace_coordinators::ServiceDeps;
use headrace_kafka::{SchemaChecks, SchemaLookup, SchemaVerdict};

use crate::shared_log::SharedLog;

/// The schema registry's side of the engine.
pub struct Schemas {
    /// The `_schemas` topic.
    pub log: SharedLog,
    checks: Arc<SchemaChecks>,
}

impl Schemas {
    pub(crate) fn new(deps: &ServiceDeps, checks: Arc<SchemaChecks>) -> Self {
        Schemas { log: SharedLog::new(deps, SCHEMAS), checks }
    }

    /// Waits for the next schema that a produce request needs looked up.
    pub async fn next_lookup(&self) -> SchemaLookup {
        self.checks.next_lookup().await
    }

    pub fn complete_lookup(&self, lookup: SchemaLookup, verdict: SchemaVerdict) {
        self.checks.complete_lookup(lookup, verdict);
    }

    /// Invalidates cached lookups after schemas have been deleted.
    pub fn clear_lookup_cache(&self) {
        self.checks.clear_cache();
    }
}
