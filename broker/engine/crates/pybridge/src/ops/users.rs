//! Operations on SCRAM users and console session keys.

use std::collections::BTreeMap;

use headrace_access::{credential, password_matches, SCRAM_MECHANISMS};
use headrace_cluster::controller::access::{
    AccessCommand, ScramChange, ScramDeletion, Secret, SessionKey, PER_MECHANISM_CHANGES_LEVEL,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::controller::alter_access;
use super::views::NoArgs;
use super::{done, to_json, Context, Outcome};
use crate::errors::{Code, Failure};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetPassword {
    user: String,
    password: String,
    /// The SCRAM mechanism; `None` means all.
    mechanism: Option<String>,
    /// If true, the user must not exist yet; otherwise it must exist.
    create: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct User {
    user: String,
}

#[derive(Serialize, JsonSchema)]
pub struct UserSummary {
    name: String,
    mechanisms: Vec<&'static str>,
}

/// Returns all users with their mechanisms, ordered by name.
pub async fn users(context: &Context, _: NoArgs) -> Outcome<Vec<UserSummary>> {
    let image = context.node.image();
    let mut by_user: BTreeMap<&str, Vec<&'static str>> = BTreeMap::new();
    for (user, mechanism) in image.scram().keys() {
        let names = SCRAM_MECHANISMS.iter().filter(|(_, code)| code == mechanism);
        by_user.entry(user).or_default().extend(names.map(|(name, _)| name));
    }
    let summary =
        |(name, mechanisms): (&str, Vec<_>)| UserSummary { name: name.to_owned(), mechanisms };
    to_json(&by_user.into_iter().map(summary).collect::<Vec<_>>())
}

fn mechanisms_of(context: &Context, user: &str) -> Vec<i8> {
    let image = context.node.image();
    let codes = image.scram().keys().filter(|(name, _)| name == user).map(|(_, code)| *code);
    codes.collect()
}

/// Returns a value that changes with the user's password; null for an unknown user.
pub async fn credential_fingerprint(context: &Context, args: User) -> Outcome<Option<String>> {
    to_json(&context.access.credential_fingerprint(&args.user))
}

/// The key rotation interval, which exceeds the lifetime of a session.
const KEY_ROTATION_MS: i64 = 24 * 3_600_000;
/// The feature level that introduced session keys.
const KEYS_SINCE_LEVEL: i32 = 2;

/// Returns the keys that sign console sessions, hex-encoded and newest first. The list is empty
/// below the required feature level.
pub async fn session_keys(context: &Context, _: NoArgs) -> Outcome<Vec<String>> {
    let image = context.node.image();
    let made_ms = image.session_keys().first().map_or(0, |key| key.created_ms);
    let now_ms = context.env.clock.now_ms();
    if image.feature_level() >= KEYS_SINCE_LEVEL && now_ms - made_ms > KEY_ROTATION_MS {
        let random = || context.env.random.next_u64().to_be_bytes();
        let secret = Secret((0..4).flat_map(|_| random()).collect());
        let key = SessionKey { created_ms: now_ms, secret };
        alter_access(context, AccessCommand::RenewSessionKey { key, after_ms: made_ms }).await?;
    }
    let hex = |key: &SessionKey| key.secret.0.iter().map(|byte| format!("{byte:02x}")).collect();
    to_json(&context.node.image().session_keys().iter().map(hex).collect::<Vec<String>>())
}

/// Creates a user or changes its password, and returns whether anything changed.
pub async fn set_password(context: &Context, args: SetPassword) -> Outcome<bool> {
    let existing = mechanisms_of(context, &args.user);
    let chosen = select_mechanisms(args.mechanism.as_deref())?;
    if existing == chosen && check_password(context, &args) {
        return to_json(&false);
    }
    match (args.create, existing.is_empty()) {
        (true, false) => {
            let message = format!("user {:?} already exists", args.user);
            return Err(Failure::new(Code::AlreadyExists, message));
        }
        (false, true) => return Err(user_not_found(&args.user)),
        _ => {}
    }
    if args.password.is_empty() {
        return Err(Failure::new(Code::InvalidArgument, "the password is empty"));
    }
    let random = &*context.env.random;
    let change = |mechanism: i8| ScramChange {
        user: args.user.clone(),
        mechanism,
        credential: credential(&args.password, mechanism, random),
    };
    // The old password must not remain valid under another mechanism.
    let obsolete = existing.into_iter().filter(|code| !chosen.contains(code));
    if context.node.image().feature_level() >= PER_MECHANISM_CHANGES_LEVEL {
        let deletion = |mechanism| ScramDeletion { user: args.user.clone(), mechanism };
        let deletions = obsolete.map(deletion).collect();
        let upsertions = chosen.iter().copied().map(change).collect();
        alter_access(context, AccessCommand::AlterScram { deletions, upsertions }).await?;
    } else {
        for mechanism in obsolete {
            delete_credential(context, &args.user, mechanism).await?;
        }
        for &mechanism in &chosen {
            let upsertions = vec![change(mechanism)];
            alter_access(context, AccessCommand::AlterScram { deletions: Vec::new(), upsertions })
                .await?;
        }
    }
    to_json(&true)
}

/// Returns the code of the named mechanism, or of all mechanisms.
fn select_mechanisms(name: Option<&str>) -> Result<Vec<i8>, Failure> {
    let requested = name.map(str::to_ascii_uppercase);
    let is_requested =
        |candidate: &str| requested.as_ref().is_none_or(|requested| requested == candidate);
    let matching = SCRAM_MECHANISMS.iter().filter(|(candidate, _)| is_requested(candidate));
    let codes: Vec<i8> = matching.map(|(_, code)| *code).collect();
    if codes.is_empty() {
        let names = SCRAM_MECHANISMS.map(|(name, _)| name).join(" or ");
        return Err(Failure::new(Code::InvalidArgument, format!("the algorithm must be {names}")));
    }
    Ok(codes)
}

/// Returns whether the password matches all of the user's stored credentials.
fn check_password(context: &Context, args: &SetPassword) -> bool {
    let image = context.node.image();
    let stored = image.scram().iter().filter(|((user, _), _)| *user == args.user);
    let mut stored =
        stored.map(|((_, mechanism), scram)| password_matches(&args.password, *mechanism, scram));
    stored.all(|is_match| is_match)
}

/// Deletes one credential per command, because release 0.1.0 accepts no more.
async fn delete_credential(context: &Context, user: &str, mechanism: i8) -> Outcome {
    let deletions = vec![ScramDeletion { user: user.to_owned(), mechanism }];
    alter_access(context, AccessCommand::AlterScram { deletions, upsertions: Vec::new() }).await
}

/// Deletes a user. Its connections are closed at their next request.
pub async fn delete_user(context: &Context, args: User) -> Outcome {
    let existing = mechanisms_of(context, &args.user);
    if existing.is_empty() {
        return Err(user_not_found(&args.user));
    }
    for mechanism in existing {
        delete_credential(context, &args.user, mechanism).await?;
    }
    done()
}

fn user_not_found(user: &str) -> Failure {
    Failure::new(Code::NotFound, format!("user {user:?} not found"))
}
