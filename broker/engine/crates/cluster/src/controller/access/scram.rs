//! Users' SCRAM credentials (KIP-554), as RFC 5802 lets a server keep them: from what is stored
//! nobody can log in.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{too_many, MAX_NAME_BYTES, MAX_STORED};
use crate::controller::error::{ControllerError, ErrorCode};

/// Fewer rounds make guessing too cheap.
pub const MIN_ITERATIONS: i32 = 4_096;
/// More rounds cost the server too much at each login.
pub const MAX_ITERATIONS: i32 = 16_384;
/// SCRAM-SHA-256 and SCRAM-SHA-512.
const MECHANISMS: std::ops::RangeInclusive<i8> = 1..=2;
const MAX_SECRET_BYTES: usize = 1_024;

/// Bytes that no log shows.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub Vec<u8>);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[hidden]")
    }
}

/// What proves a password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    /// Rounds of the derivation.
    pub iterations: i32,
    /// The derivation's salt.
    pub salt: Secret,
    /// RFC 5802's StoredKey.
    pub stored_key: Secret,
    /// RFC 5802's ServerKey.
    pub server_key: Secret,
    /// The user's credential for the other mechanism was set later. Logins that name no SCRAM
    /// mechanism (PLAIN, HTTP) are checked against that one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub superseded: bool,
}

/// Users' credentials, by name and mechanism.
pub type Credentials = BTreeMap<(String, i8), ScramCredential>;

/// A credential to be stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramChange {
    /// Whose.
    pub user: String,
    /// SCRAM-SHA-256 is 1, SCRAM-SHA-512 is 2.
    pub mechanism: i8,
    /// What is stored.
    pub credential: ScramCredential,
}

/// A credential to be forgotten.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramDeletion {
    /// Whose.
    pub user: String,
    /// As in [`ScramChange`].
    pub mechanism: i8,
}

fn unacceptable(why: impl Into<String>) -> ControllerError {
    ControllerError::new(ErrorCode::UNACCEPTABLE_CREDENTIAL, why)
}

fn check_names(user: &str, mechanism: i8) -> Result<(), ControllerError> {
    if user.is_empty() || user.len() > MAX_NAME_BYTES {
        return Err(unacceptable(format!("a user's name has 1 to {MAX_NAME_BYTES} bytes")));
    }
    if !MECHANISMS.contains(&mechanism) {
        return Err(ControllerError::new(
            ErrorCode::UNSUPPORTED_SASL_MECHANISM,
            format!("there is no SCRAM mechanism {mechanism}"),
        ));
    }
    Ok(())
}

fn check(change: &ScramChange) -> Result<(), ControllerError> {
    check_names(&change.user, change.mechanism)?;
    let credential = &change.credential;
    if !(MIN_ITERATIONS..=MAX_ITERATIONS).contains(&credential.iterations) {
        return Err(unacceptable(format!(
            "the iterations must be {MIN_ITERATIONS} to {MAX_ITERATIONS}"
        )));
    }
    if credential.salt.0.is_empty() || credential.salt.0.len() > MAX_SECRET_BYTES {
        return Err(unacceptable(format!("the salt has 1 to {MAX_SECRET_BYTES} bytes")));
    }
    Ok(())
}

/// From this feature level on one request may alter several credentials of a user, each once.
pub const CREDENTIALS_COUNT_APART: i32 = 2;
/// The feature level that introduced [`ScramCredential::superseded`].
const SUPERSEDED_LEVEL: i32 = 3;

/// Forgets credentials, then stores others.
pub(in crate::controller) fn alter_scram(
    level: i32,
    stored: &mut Credentials,
    deletions: Vec<ScramDeletion>,
    upsertions: Vec<ScramChange>,
) -> Vec<Option<ControllerError>> {
    let apart = |mechanism: i8| if level < CREDENTIALS_COUNT_APART { 0 } else { mechanism };
    let changed = upsertions.iter().map(|change| (&change.user, apart(change.mechanism)));
    let named = deletions.iter().map(|one| (&one.user, apart(one.mechanism))).chain(changed);
    let (mut once, mut twice) = (BTreeSet::new(), BTreeSet::new());
    for credential in named {
        if !once.insert(credential) {
            twice.insert(credential.0.clone());
        }
    }
    let single = |user: &String| match twice.contains(user) {
        false => Ok(()),
        true => Err(ControllerError::new(
            ErrorCode::DUPLICATE_RESOURCE,
            "a user's credential cannot be altered twice in one request",
        )),
    };
    let mut results = Vec::with_capacity(deletions.len() + upsertions.len());
    for ScramDeletion { user, mechanism } in deletions {
        let checked = single(&user).and_then(|()| check_names(&user, mechanism));
        let outcome = checked.and_then(|()| match stored.remove(&(user, mechanism)) {
            Some(_) => Ok(()),
            None => Err(ControllerError::new(
                ErrorCode::RESOURCE_NOT_FOUND,
                "there is no such credential to delete",
            )),
        });
        results.push(outcome.err());
    }
    let mut updated_users = BTreeSet::new();
    for change in upsertions {
        let checked = single(&change.user).and_then(|()| check(&change));
        let key = (change.user, change.mechanism);
        let room = stored.len() < MAX_STORED || stored.contains_key(&key);
        let checked = checked.and_then(|()| room.then_some(()).ok_or_else(too_many));
        if checked.is_ok() {
            if level >= SUPERSEDED_LEVEL && updated_users.insert(key.0.clone()) {
                let older = stored.range_mut((key.0.clone(), i8::MIN)..=(key.0.clone(), i8::MAX));
                older.for_each(|(_, credential)| credential.superseded = true);
            }
            stored.insert(key, change.credential);
        }
        results.push(checked.err());
    }
    results
}
