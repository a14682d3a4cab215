//! ACLs with names instead of Kafka's numeric codes, for the admin API and the audit log.

use headrace_cluster::controller::access::{Acl, REGISTRY, SUBJECT};
use serde::{Deserialize, Serialize};

/// Apache Kafka's numbers, and the words for them.
pub type Words = &'static [(i8, &'static str)];
/// Resource types.
pub const RESOURCES: Words = &[
    (2, "topic"),
    (3, "group"),
    (4, "cluster"),
    (5, "transactional_id"),
    (6, "delegation_token"),
    (7, "user"),
    (SUBJECT, "subject"),
    (REGISTRY, "registry"),
];
/// Pattern types.
pub const PATTERNS: Words = &[(3, "literal"), (4, "prefixed")];
/// Permission types.
pub const PERMISSIONS: Words = &[(2, "deny"), (3, "allow")];
/// Operations.
pub const OPERATIONS: Words = &[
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

fn word(words: Words, number: i8) -> &'static str {
    words.iter().find(|(known, _)| *known == number).map_or("unknown", |(_, word)| word)
}

/// An [`Acl`] in text form.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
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
            permission: word(PERMISSIONS, acl.permission).to_owned(),
            operation: word(OPERATIONS, acl.operation).to_owned(),
            resource_type: word(RESOURCES, acl.resource_type).to_owned(),
            resource: acl.resource_name.clone(),
            pattern: word(PATTERNS, acl.pattern_type).to_owned(),
        }
    }
}
