//! Roles: named sets of users and groups that can be the principal of an ACL.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{invalid, limit_exceeded, Acl, MAX_NAME_BYTES, MAX_STORED};
use crate::error::{ControllerError, ErrorCode};

/// The principal type of roles, as used by Redpanda's tools.
pub const ROLE: &str = "RedpandaRole";
/// Principal types that can be role members. Groups come from token claims.
const MEMBER_TYPES: [&str; 2] = ["User", "Group"];

/// The members of each role (`User:ann`, `Group:sales`), by the role's name.
pub type Roles = BTreeMap<String, BTreeSet<String>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RoleChange {
    /// Creates the role. An existing role is left unchanged.
    Create { name: String },
    /// Deletes the role and its ACLs.
    Delete { name: String },
    /// Adds and removes members.
    Alter { name: String, add: Vec<String>, remove: Vec<String> },
}

/// Returns the principal that identifies a role in ACLs.
pub fn role_principal(name: &str) -> String {
    format!("{ROLE}:{name}")
}

fn check_name(name: &str) -> Result<(), ControllerError> {
    match name.is_empty() || name.len() > MAX_NAME_BYTES {
        true => Err(invalid(format!("a role name must be 1 to {MAX_NAME_BYTES} bytes long"))),
        false => Ok(()),
    }
}

fn check_member(member: &str) -> Result<(), ControllerError> {
    let is_valid = member
        .split_once(':')
        .is_some_and(|(kind, name)| MEMBER_TYPES.contains(&kind) && !name.is_empty());
    match is_valid && member.len() <= MAX_NAME_BYTES {
        true => Ok(()),
        false => Err(invalid(format!("invalid member {member:.80}; use User:NAME or Group:NAME"))),
    }
}

fn change(
    stored: &mut Roles,
    acls: &mut BTreeSet<Acl>,
    change: RoleChange,
) -> Result<(), ControllerError> {
    let not_found = |name: &str| {
        ControllerError::new(ErrorCode::RESOURCE_NOT_FOUND, format!("role {name:?} not found"))
    };
    match change {
        RoleChange::Create { name } => {
            check_name(&name)?;
            if stored.len() >= MAX_STORED && !stored.contains_key(&name) {
                return Err(limit_exceeded());
            }
            stored.entry(name).or_default();
        }
        RoleChange::Delete { name } => {
            stored.remove(&name).ok_or_else(|| not_found(&name))?;
            let principal = role_principal(&name);
            acls.retain(|acl| acl.principal != principal);
        }
        RoleChange::Alter { name, add, remove } => {
            let members = stored.get_mut(&name).ok_or_else(|| not_found(&name))?;
            add.iter().chain(&remove).try_for_each(|member| check_member(member))?;
            let mut next = members.clone();
            remove.iter().for_each(|member| {
                next.remove(member);
            });
            next.extend(add);
            if next.len() > MAX_STORED {
                return Err(limit_exceeded());
            }
            *members = next;
        }
    }
    Ok(())
}

/// Applies the changes in order.
pub(crate) fn alter_roles(
    stored: &mut Roles,
    acls: &mut BTreeSet<Acl>,
    changes: Vec<RoleChange>,
) -> Vec<Option<ControllerError>> {
    changes.into_iter().map(|role_change| change(stored, acls, role_change).err()).collect()
}
