//! Who may do what, how much of it, and by which password: stored and described here. Nothing in
//! this crate enforces it.

mod acls;
mod quotas;
mod roles;
mod scram;
mod sessions;
mod tokens;

use serde::{Deserialize, Serialize};

pub(super) use acls::{create_acls, delete_acls};
pub use acls::{Acl, AclFilter, REGISTRY, SUBJECT};
pub(super) use quotas::alter_quotas;
pub use quotas::{QuotaChange, QuotaEntity, Quotas, Rate, CLIENT_ID, IP, USER};
pub(super) use roles::alter_roles;
pub use roles::{role_principal, RoleChange, Roles, ROLE};
pub(super) use scram::alter_scram;
pub use scram::{
    Credentials, ScramChange, ScramCredential, ScramDeletion, Secret, CREDENTIALS_COUNT_APART,
    MAX_ITERATIONS, MIN_ITERATIONS,
};
pub(super) use sessions::renew;
pub use sessions::SessionKey;
pub(super) use tokens::{create_token, expire_token};
pub use tokens::{DelegationToken, DelegationTokens};

use super::error::{ControllerError, ErrorCode};

/// Rules, entities with quotas, or credentials that a cluster keeps at most, of each.
const MAX_STORED: usize = 10_000;
/// The longest name of a user, host or resource.
const MAX_NAME_BYTES: usize = 1_024;
/// The feature level that introduced [`AccessCommand::InitDecoyKey`].
pub const DECOY_KEY_LEVEL: i32 = 3;

/// What may be asked about access.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessCommand {
    /// Answer: `Each`. A rule that is there already is no error.
    CreateAcls(Vec<Acl>),
    /// Answer: `Deleted`, for each filter what it matched.
    DeleteAcls(Vec<AclFilter>),
    /// Answer: `Each`.
    AlterQuotas {
        /// What to change.
        changes: Vec<QuotaChange>,
        /// Check only.
        validate_only: bool,
    },
    /// Answer: `Each`, the deletions first.
    AlterScram {
        /// Credentials to forget.
        deletions: Vec<ScramDeletion>,
        /// Credentials to store.
        upsertions: Vec<ScramChange>,
    },
    /// Answer: `Each`.
    AlterRoles(Vec<RoleChange>),
    /// Answer: `Each`, of one.
    CreateToken {
        /// Fresh and random.
        id: String,
        /// All about it.
        token: DelegationToken,
    },
    /// Answer: `Each`, of one.
    ExpireToken {
        /// Which.
        id: String,
        /// When it ends from now on, Unix ms.
        expires_ms: i64,
        /// The time at which this was asked.
        now_ms: i64,
    },
    /// Answer: `Each`, of one.
    RenewSessionKey {
        /// The new one.
        key: SessionKey,
        /// When the newest one was made that the asker knows; 0: it knows none.
        after_ms: i64,
    },
    /// Stores the key for the SCRAM salts of unknown users, unless there is one. Answer: `Each`.
    InitDecoyKey(Secret),
}

impl AccessCommand {
    /// The feature level that it came with.
    pub(super) fn since_level(&self) -> i32 {
        match self {
            AccessCommand::CreateAcls(_)
            | AccessCommand::DeleteAcls(_)
            | AccessCommand::AlterQuotas { .. }
            | AccessCommand::AlterScram { .. } => 1,
            AccessCommand::AlterRoles(_)
            | AccessCommand::CreateToken { .. }
            | AccessCommand::ExpireToken { .. }
            | AccessCommand::RenewSessionKey { .. } => 2,
            AccessCommand::InitDecoyKey(_) => DECOY_KEY_LEVEL,
        }
    }
}

/// What a command about access answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessReply {
    /// Why not, for each item that was refused.
    Each(Vec<Option<ControllerError>>),
    /// The rules that each filter matched.
    Deleted(Vec<Vec<Acl>>),
}

fn too_many() -> ControllerError {
    let why = format!("the cluster keeps {MAX_STORED} of these at most");
    ControllerError::new(ErrorCode::POLICY_VIOLATION, why)
}

fn invalid(why: impl Into<String>) -> ControllerError {
    ControllerError::new(ErrorCode::INVALID_REQUEST, why)
}
