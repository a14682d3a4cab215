//! SCRAM credentials (KIP-554) in the server-side form of RFC 5802. The stored values are not
//! sufficient to authenticate.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{limit_exceeded, MAX_NAME_BYTES, MAX_STORED};
use crate::error::{ControllerError, ErrorCode};

/// Fewer iterations make brute-force attacks too cheap.
pub const MIN_ITERATIONS: i32 = 4_096;
/// More iterations make each authentication too expensive for the server.
pub const MAX_ITERATIONS: i32 = 16_384;
/// SCRAM-SHA-256 and SCRAM-SHA-512.
const MECHANISMS: std::ops::RangeInclusive<i8> = 1..=2;
const MAX_SECRET_BYTES: usize = 1_024;

/// Bytes that are redacted in debug output.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub Vec<u8>);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[hidden]")
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    pub iterations: i32,
    pub salt: Secret,
    /// RFC 5802's StoredKey.
    pub stored_key: Secret,
    /// RFC 5802's ServerKey.
    pub server_key: Secret,
    /// The user's credential for the other mechanism is newer. PLAIN and HTTP authentication, which
    /// specify no SCRAM mechanism, use the newer one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub superseded: bool,
}

/// Users' credentials, by name and mechanism.
pub type Credentials = BTreeMap<(String, i8), ScramCredential>;

/// A credential to create or replace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramChange {
    pub user: String,
    /// SCRAM-SHA-256 is 1, SCRAM-SHA-512 is 2.
    pub mechanism: i8,
    pub credential: ScramCredential,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramDeletion {
    pub user: String,
    /// As in [`ScramChange`].
    pub mechanism: i8,
}

fn unacceptable(reason: impl Into<String>) -> ControllerError {
    ControllerError::new(ErrorCode::UNACCEPTABLE_CREDENTIAL, reason)
}

fn check_names(user: &str, mechanism: i8) -> Result<(), ControllerError> {
    if user.is_empty() || user.len() > MAX_NAME_BYTES {
        return Err(unacceptable(format!("a username must be 1 to {MAX_NAME_BYTES} bytes long")));
    }
    if !MECHANISMS.contains(&mechanism) {
        return Err(ControllerError::new(
            ErrorCode::UNSUPPORTED_SASL_MECHANISM,
            format!("unknown SCRAM mechanism {mechanism}"),
        ));
    }
    Ok(())
}

fn check(change: &ScramChange) -> Result<(), ControllerError> {
    check_names(&change.user, change.mechanism)?;
    let credential = &change.credential;
    if !(MIN_ITERATIONS..=MAX_ITERATIONS).contains(&credential.iterations) {
        return Err(unacceptable(format!(
            "iterations must be between {MIN_ITERATIONS} and {MAX_ITERATIONS}"
        )));
    }
    if credential.salt.0.is_empty() || credential.salt.0.len() > MAX_SECRET_BYTES {
        return Err(unacceptable(format!("the salt must be 1 to {MAX_SECRET_BYTES} bytes long")));
    }
    Ok(())
}

/// The feature level from which one request can alter each of a user's mechanisms once.
pub const PER_MECHANISM_CHANGES_LEVEL: i32 = 2;
/// The feature level that introduced [`ScramCredential::superseded`].
const SUPERSEDED_LEVEL: i32 = 3;

/// Applies the deletions, then the upsertions.
pub(crate) fn alter_scram(
    level: i32,
    stored: &mut Credentials,
    deletions: Vec<ScramDeletion>,
    upsertions: Vec<ScramChange>,
) -> Vec<Option<ControllerError>> {
    let mechanism_key =
        |mechanism: i8| if level < PER_MECHANISM_CHANGES_LEVEL { 0 } else { mechanism };
    let changed = upsertions.iter().map(|change| (&change.user, mechanism_key(change.mechanism)));
    let keys = deletions
        .iter()
        .map(|deletion| (&deletion.user, mechanism_key(deletion.mechanism)))
        .chain(changed);
    let (mut seen, mut duplicates) = (BTreeSet::new(), BTreeSet::new());
    for credential in keys {
        if !seen.insert(credential) {
            duplicates.insert(credential.0.clone());
        }
    }
    let check_unique = |user: &String| match duplicates.contains(user) {
        false => Ok(()),
        true => Err(ControllerError::new(
            ErrorCode::DUPLICATE_RESOURCE,
            "a user's credential cannot be altered twice in one request",
        )),
    };
    let mut results = Vec::with_capacity(deletions.len() + upsertions.len());
    for ScramDeletion { user, mechanism } in deletions {
        let checked = check_unique(&user).and_then(|()| check_names(&user, mechanism));
        let outcome = checked.and_then(|()| match stored.remove(&(user, mechanism)) {
            Some(_) => Ok(()),
            None => Err(ControllerError::new(
                ErrorCode::RESOURCE_NOT_FOUND,
                "cannot delete a credential that does not exist",
            )),
        });
        results.push(outcome.err());
    }
    let mut updated_users = BTreeSet::new();
    for change in upsertions {
        let checked = check_unique(&change.user).and_then(|()| check(&change));
        let key = (change.user, change.mechanism);
        let has_capacity = stored.len() < MAX_STORED || stored.contains_key(&key);
        let checked = checked.and_then(|()| has_capacity.then_some(()).ok_or_else(limit_exceeded));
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
