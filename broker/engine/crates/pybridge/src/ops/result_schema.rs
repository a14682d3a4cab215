//! The JSON Schema of the operations' results, from which `headrace/bridge/models.py` is generated.

use headrace_cluster::controller::{health, partition_map};
use schemars::generate::SchemaSettings;

use super::{access, links, lists, quotas, reassignments, recovery, users, verify, views};

/// Returns a schema that defines the listed types and all types that they contain.
pub fn result_schema() -> String {
    let mut generator = SchemaSettings::draft2020_12().for_serialize().into_generator();
    generator.subschema_for::<access::AccessDecision>();
    generator.subschema_for::<access::AccessStatus>();
    generator.subschema_for::<links::LinkView>();
    generator.subschema_for::<headrace_links::GroupSyncReport>();
    generator.subschema_for::<headrace_links::LinkPartitionStatus>();
    generator.subschema_for::<lists::NodeUsage>();
    generator.subschema_for::<lists::TopicsPage>();
    generator.subschema_for::<reassignments::Assignment>();
    generator.subschema_for::<reassignments::PlannedReassignment>();
    generator.subschema_for::<reassignments::ReassignmentStatus<'_>>();
    generator.subschema_for::<quotas::Quota>();
    generator.subschema_for::<recovery::ReplicaLog>();
    generator.subschema_for::<users::UserSummary>();
    generator.subschema_for::<verify::VerificationStep>();
    generator.subschema_for::<views::Broker<'_>>();
    generator.subschema_for::<views::ClusterInfo>();
    generator.subschema_for::<views::Replica>();
    generator.subschema_for::<views::TopicDetail<'_>>();
    generator.subschema_for::<views::TopicSummary<'_>>();
    generator.subschema_for::<health::HealthOverview>();
    generator.subschema_for::<health::PartitionState>();
    generator.subschema_for::<health::RestartProbe>();
    generator.subschema_for::<partition_map::PartitionMap>();
    serde_json::json!({ "$defs": generator.definitions() }).to_string()
}
