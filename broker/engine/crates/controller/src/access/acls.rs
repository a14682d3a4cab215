//! ACLs (KIP-11, KIP-290). Numeric codes match Apache Kafka's.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{invalid, limit_exceeded, Network, MAX_NAME_BYTES, MAX_STORED};
use crate::error::{reject, ControllerError, ErrorCode};

const ANY: i8 = 1;
/// Filter pattern type that selects every ACL affecting the named resource.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const CLUSTER: i8 = 4;
/// Apache Kafka's resource types, supported at every feature level.
const RESOURCES: std::ops::RangeInclusive<i8> = 2..=7;
/// Resource type of a schema registry subject. Apache Kafka has no equivalent.
pub const SUBJECT: i8 = 100;
/// The schema registry as a whole.
pub const REGISTRY: i8 = 101;
/// The feature level that introduced [`SUBJECT`] and [`REGISTRY`].
const REGISTRY_ACL_LEVEL: i32 = 2;
/// The feature level from which hosts are validated and CIDR blocks match.
pub const CIDR_HOSTS_LEVEL: i32 = 3;
const OPERATIONS: std::ops::RangeInclusive<i8> = 2..=15;
const PERMISSIONS: std::ops::RangeInclusive<i8> = 2..=3;
const WILDCARD: &str = "*";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "StoredAcl")]
pub struct Acl {
    /// Topic 2, group 3, cluster 4, transactional ID 5, delegation token 6, user 7; [`SUBJECT`] and
    /// [`REGISTRY`].
    pub resource_type: i8,
    /// The resource name or prefix.
    pub resource_name: String,
    /// Literal 3, prefixed 4.
    pub pattern_type: i8,
    /// `User:name`.
    pub principal: String,
    /// Client address, CIDR block, or `*` for any.
    pub host: String,
    /// All 2, read 3, write 4, …
    pub operation: i8,
    /// Deny 2, allow 3.
    pub permission: i8,
}

/// Selects ACLs by the fields of [`Acl`]. A value of 1 or `None` matches everything.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclFilter {
    pub resource_type: i8,
    pub resource_name: Option<String>,
    /// Also accepts 2, which matches every pattern that applies to the name.
    pub pattern_type: i8,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: i8,
    pub permission: i8,
}

impl Acl {
    /// Returns whether Kafka clients know this ACL's resource type.
    pub fn is_for_kafka(&self) -> bool {
        RESOURCES.contains(&self.resource_type)
    }
}

impl AclFilter {
    /// Expands an "any resource" filter into one filter per resource type that Kafka clients know.
    pub fn for_kafka(self) -> Vec<AclFilter> {
        match self.resource_type {
            ANY => {
                RESOURCES.map(|kind| AclFilter { resource_type: kind, ..self.clone() }).collect()
            }
            _ => vec![self],
        }
    }

    /// # Errors
    /// `INVALID_REQUEST` for an unknown code.
    pub fn check(&self) -> Result<(), ControllerError> {
        let is_valid =
            |value: i8, range: std::ops::RangeInclusive<i8>| value == ANY || range.contains(&value);
        if !is_valid(self.resource_type, RESOURCES)
            || !is_valid(self.pattern_type, MATCH..=PREFIXED)
        {
            return Err(invalid("the filter has an unknown resource type or pattern type"));
        }
        if !is_valid(self.operation, OPERATIONS) || !is_valid(self.permission, PERMISSIONS) {
            return Err(invalid("the filter has an unknown operation or permission"));
        }
        Ok(())
    }

    pub fn matches(&self, acl: &Acl) -> bool {
        let code_matches = |filter: i8, value: i8| filter == ANY || filter == value;
        let text_matches = |filter: &Option<String>, value: &str| {
            filter.as_deref().is_none_or(|filter| filter == value)
        };
        code_matches(self.resource_type, acl.resource_type)
            && self.matches_name(acl)
            && text_matches(&self.principal, &acl.principal)
            && text_matches(&self.host, &acl.host)
            && code_matches(self.operation, acl.operation)
            && code_matches(self.permission, acl.permission)
    }

    fn matches_name(&self, acl: &Acl) -> bool {
        let exact = matches!(self.pattern_type, LITERAL | PREFIXED);
        if exact && self.pattern_type != acl.pattern_type {
            return false;
        }
        let Some(name) = &self.resource_name else { return true };
        match (self.pattern_type, acl.pattern_type) {
            (MATCH, PREFIXED) => name.starts_with(&acl.resource_name),
            (MATCH, _) => *name == acl.resource_name || acl.resource_name == WILDCARD,
            _ => *name == acl.resource_name,
        }
    }
}

fn check(level: i32, acl: &Acl) -> Result<(), ControllerError> {
    let is_registry_type =
        level >= REGISTRY_ACL_LEVEL && matches!(acl.resource_type, SUBJECT | REGISTRY);
    if !RESOURCES.contains(&acl.resource_type) && !is_registry_type {
        return Err(invalid(format!("invalid resource type {}", acl.resource_type)));
    }
    if !(LITERAL..=PREFIXED).contains(&acl.pattern_type) {
        return Err(invalid(format!("invalid pattern type {}", acl.pattern_type)));
    }
    if !OPERATIONS.contains(&acl.operation) {
        return Err(invalid(format!("invalid operation {}", acl.operation)));
    }
    if !PERMISSIONS.contains(&acl.permission) {
        return Err(invalid(format!("invalid permission {}", acl.permission)));
    }
    if acl.resource_name.is_empty() {
        return Err(invalid("the resource name must not be empty"));
    }
    if acl.resource_type == CLUSTER && acl.resource_name != "kafka-cluster" {
        return Err(invalid("the cluster resource must be named kafka-cluster"));
    }
    if acl.resource_type == REGISTRY && acl.resource_name != "registry" {
        return Err(invalid("the registry resource must be named registry"));
    }
    if acl.principal.split_once(':').is_none_or(|(kind, name)| kind.is_empty() || name.is_empty()) {
        return Err(invalid("a principal must have the form <type>:<name>, such as User:alice"));
    }
    let names = [&acl.resource_name, &acl.principal, &acl.host];
    if names.iter().any(|name| name.len() > MAX_NAME_BYTES) {
        return Err(invalid(format!("names must not exceed {MAX_NAME_BYTES} bytes")));
    }
    if level >= CIDR_HOSTS_LEVEL {
        check_host(&acl.host)?;
    }
    Ok(())
}

fn check_host(host: &str) -> Result<(), ControllerError> {
    if host.is_empty() {
        return Err(invalid("the host must not be empty; use * for any host"));
    }
    if host.contains('/') && Network::parse(host).is_none() {
        return Err(invalid(format!(
            "invalid CIDR block '{}': expected a form such as 10.0.0.0/8 or 2001:db8::/32",
            host.escape_debug()
        )));
    }
    Ok(())
}

/// Rejects CIDR blocks that would not be enforced yet. Call before proposing the ACLs: applying the
/// command cannot reject them, because nodes on older releases store any host.
///
/// # Errors
/// `UNSUPPORTED_VERSION`.
pub fn check_cidr_support(level: i32, acls: &[Acl]) -> Result<(), ControllerError> {
    if level < CIDR_HOSTS_LEVEL && acls.iter().any(|acl| acl.host.contains('/')) {
        let reason = format!(
            "CIDR blocks as hosts need feature level {CIDR_HOSTS_LEVEL}; finish the upgrade first"
        );
        return reject(ErrorCode::UNSUPPORTED_VERSION, reason);
    }
    Ok(())
}

/// Stores ACLs. Duplicates are not an error.
pub(crate) fn create_acls(
    level: i32,
    stored: &mut BTreeSet<Acl>,
    acls: Vec<Acl>,
) -> Vec<Option<ControllerError>> {
    let mut store = |acl: Acl| -> Result<(), ControllerError> {
        check(level, &acl)?;
        if stored.len() >= MAX_STORED && !stored.contains(&acl) {
            return Err(limit_exceeded());
        }
        stored.insert(acl);
        Ok(())
    };
    acls.into_iter().map(|acl| store(acl).err()).collect()
}

/// Deletes the matching ACLs and returns them per filter.
pub(crate) fn delete_acls(stored: &mut BTreeSet<Acl>, filters: &[AclFilter]) -> Vec<Vec<Acl>> {
    // Match before deleting, so that overlapping filters each report all of their matches.
    let matching = |filter: &AclFilter| -> Vec<Acl> {
        stored.iter().filter(|acl| filter.matches(acl)).cloned().collect()
    };
    let deleted: Vec<Vec<Acl>> = filters.iter().map(matching).collect();
    deleted.iter().flatten().for_each(|acl| {
        stored.remove(acl);
    });
    deleted
}
