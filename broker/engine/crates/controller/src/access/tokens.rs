//! Delegation tokens (KIP-48), which authenticate their bearer as the owner until they expire.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{limit_exceeded, Secret, MAX_STORED};
use crate::error::{ControllerError, ErrorCode};

/// All delegation tokens, by ID.
pub type DelegationTokens = BTreeMap<String, DelegationToken>;

/// A delegation token. Times are Unix ms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelegationToken {
    /// The principal that the token authenticates, such as `User:ann`.
    pub owner: String,
    pub requester: String,
    /// Principals that may renew the token, in addition to the owner and the requester.
    pub renewers: Vec<String>,
    pub issued_ms: i64,
    pub renewable_until_ms: i64,
    pub expires_ms: i64,
    /// The secret that the client authenticates with.
    pub secret: Secret,
}

impl DelegationToken {
    /// Returns whether `principal` may renew or expire the token.
    pub fn is_managed_by(&self, principal: &str) -> bool {
        let managers = [&self.owner, &self.requester].into_iter().chain(&self.renewers);
        managers.into_iter().any(|manager| manager == principal)
    }

    pub fn has_expired(&self, now_ms: i64) -> bool {
        self.expires_ms <= now_ms
    }
}

/// Stores a token and removes expired ones.
pub(crate) fn create_token(
    stored: &mut DelegationTokens,
    id: String,
    token: DelegationToken,
) -> Result<(), ControllerError> {
    stored.retain(|_, existing| !existing.has_expired(token.issued_ms));
    if stored.len() >= MAX_STORED {
        return Err(limit_exceeded());
    }
    stored.insert(id, token);
    Ok(())
}

/// Sets a token's expiry time, deleting the token if that time has passed.
pub(crate) fn expire_token(
    stored: &mut DelegationTokens,
    id: &str,
    expires_ms: i64,
    now_ms: i64,
) -> Result<(), ControllerError> {
    let Some(token) = stored.get_mut(id) else {
        let code = ErrorCode::DELEGATION_TOKEN_NOT_FOUND;
        return Err(ControllerError::new(code, "delegation token not found"));
    };
    token.expires_ms = expires_ms;
    if token.has_expired(now_ms) {
        stored.remove(id);
    }
    Ok(())
}
