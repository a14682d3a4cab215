//! The engine's interface for the schema registry: its log and schema validation lookups.

use std::sync::Arc;

use headrace_cluster::controller::names::SCHEMAS;

use crate::context::Broker;
use crate::handlers::schema_checks::{SchemaQuestion, Verdict};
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
    pub async fn question(&self) -> SchemaQuestion {
        self.broker.schema_checks.question().await
    }

    pub fn answer(&self, lookup: SchemaQuestion, verdict: Verdict) {
        self.broker.schema_checks.answer(lookup, verdict);
    }

    /// Invalidates cached lookups after schemas have been deleted.
    pub fn forget_answers(&self) {
        self.broker.schema_checks.forget();
    }
}
