//! Operations on roles: named sets of users and groups.

use headrace_cluster::controller::access::{AccessCommand, RoleChange, Roles};
use schemars::JsonSchema;
use serde::Deserialize;

use super::controller::alter_access;
use super::views::NoArgs;
use super::{to_json, Context, Outcome};
use crate::errors::{Code, Failure};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Role {
    role: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AlterRole {
    role: String,
    add: Vec<String>,
    remove: Vec<String>,
}

/// Returns the members of each role.
pub async fn roles(context: &Context, _: NoArgs) -> Outcome<Roles> {
    let image = context.node.image();
    to_json(image.roles().as_ref())
}

pub async fn create_role(context: &Context, args: Role) -> Outcome {
    let Role { role: name } = args;
    if context.node.image().roles().contains_key(&name) {
        return Err(Failure::new(Code::AlreadyExists, format!("role {name:?} already exists")));
    }
    alter(context, RoleChange::Create { name }).await
}

/// Deletes a role and its ACLs.
pub async fn delete_role(context: &Context, args: Role) -> Outcome {
    alter(context, RoleChange::Delete { name: args.role }).await
}

pub async fn alter_role(context: &Context, args: AlterRole) -> Outcome {
    let AlterRole { role: name, add, remove } = args;
    alter(context, RoleChange::Alter { name, add, remove }).await
}

async fn alter(context: &Context, change: RoleChange) -> Outcome {
    alter_access(context, AccessCommand::AlterRoles(vec![change])).await
}
