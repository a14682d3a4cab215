//! ACLs with names instead of Kafka's numeric codes, for the admin API and the audit log.

use headrace_cluster::controller::access::{Acl, REGISTRY, SUBJECT};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Maps Apache Kafka's numeric codes to names.
pub type CodeNames = &'static [(i8, &'static str)];
pub const RESOURCES: CodeNames = &[
    (2, "topic"),
    (3, "group"),
    (4, "cluster"),
    (5, "transactional_id"),
    (6, "delegation_token"),
    (7, "user"),
    (SUBJECT, "subject"),
    (REGISTRY, "registry"),
];
pub const PATTERNS: CodeNames = &[(3, "literal"), (4, "prefixed")];
pub const PERMISSIONS: CodeNames = &[(2, "deny"), (3, "allow")];
pub const OPERATIONS: CodeNames = &[
    (2, "all"),
    (3, "read"),
    (4, "write"),
    (5, "create"),
    (6, "delete"),
    (7, "alter"),
    (8, "describe"),
    (9, "cluster_action"),
    (10, "describe_configs"),
    (11, "alter_configs"),
    (12, "idempotent_write"),
    (13, "create_tokens"),
    (14, "describe_tokens"),
    (15, "two_phase_commit"),
];

fn name_of(names: CodeNames, code: i8) -> &'static str {
    names.iter().find(|(candidate, _)| *candidate == code).map_or("unknown", |(_, name)| name)
}

/// An [`Acl`] in text form.
#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Acl")]
pub struct AclText {
    /// For example `User:ann`.
    pub principal: String,
    /// An IP address or `*`.
    pub host: String,
    /// One of [`PERMISSIONS`].
    pub permission: String,
    /// One of [`OPERATIONS`].
    pub operation: String,
    /// One of [`RESOURCES`].
    pub resource_type: String,
    /// The resource's name or a prefix of it.
    pub resource: String,
    /// One of [`PATTERNS`].
    pub pattern: String,
}

impl From<&Acl> for AclText {
    fn from(acl: &Acl) -> Self {
        AclText {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            permission: name_of(PERMISSIONS, acl.permission).to_owned(),
            operation: name_of(OPERATIONS, acl.operation).to_owned(),
            resource_type: name_of(RESOURCES, acl.resource_type).to_owned(),
            resource: acl.resource_name.clone(),
            pattern: name_of(PATTERNS, acl.pattern_type).to_owned(),
        }
    }
}
