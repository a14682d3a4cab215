//! Operations on the users that may log in.

use std::collections::BTreeMap;

use headrace_cluster::controller::access::{
    AccessCommand, AccessReply, ScramChange, ScramDeletion, Secret, SessionKey,
    CREDENTIALS_COUNT_APART,
};
use headrace_cluster::controller::{ControllerCommand, ControllerReply};
use headrace_server::{credential, fits, SCRAM_MECHANISMS};
use serde::{Deserialize, Serialize};

use super::views::Nothing;
use super::{to_json, Context, Outcome};
use crate::errors::{Code, Failure};

/// A password for a user.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetPassword {
    user: String,
    password: String,
    /// Of SCRAM; none: each.
    #[serde(default)]
    mechanism: Option<String>,
    /// The user must be new, or else must not be.
    new: bool,
}

/// A user.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct User {
    user: String,
}

#[derive(Serialize)]
struct UserLine {
    name: String,
    mechanisms: Vec<&'static str>,
}

/// All users by name, with the ways in which they can log in.
pub async fn users(context: &Context, _: Nothing) -> Outcome {
    let image = context.node.image();
    let mut found: BTreeMap<&str, Vec<&'static str>> = BTreeMap::new();
    for (user, number) in image.scram().keys() {
        let names = SCRAM_MECHANISMS.iter().filter(|(_, known)| known == number);
        found.entry(user).or_default().extend(names.map(|(name, _)| name));
    }
    let line = |(name, mechanisms): (&str, Vec<_>)| UserLine { name: name.to_owned(), mechanisms };
    to_json(&found.into_iter().map(line).collect::<Vec<_>>())
}

fn mechanisms_of(context: &Context, user: &str) -> Vec<i8> {
    let image = context.node.image();
    let numbers = image.scram().keys().filter(|(name, _)| name == user).map(|(_, number)| *number);
    numbers.collect()
}

/// What changes with the user's password; null: there is no such user.
pub async fn mark(context: &Context, args: User) -> Outcome {
    to_json(&context.gate.mark_of(&args.user))
}

/// A key is in use for so long: a session that it has signed holds for less.
const KEY_AGE_MS: i64 = 24 * 3_600_000;
/// The feature level that such keys came with.
const KEYS_SINCE_LEVEL: i32 = 2;

/// What web consoles sign sessions with, in hexadecimal, the newest key first. None as long as
/// nodes of an older release are in the cluster.
pub async fn session_keys(context: &Context, _: Nothing) -> Outcome {
    let image = context.node.image();
    let made_ms = image.session_keys().first().map_or(0, |key| key.made_ms);
    let now_ms = context.env.clock.now_ms();
    if image.feature_level() >= KEYS_SINCE_LEVEL && now_ms - made_ms > KEY_AGE_MS {
        let random = || context.env.random.next_u64().to_be_bytes();
        let secret = Secret((0..4).flat_map(|_| random()).collect());
        let key = SessionKey { made_ms: now_ms, secret };
        alter(context, AccessCommand::RenewSessionKey { key, after_ms: made_ms }).await?;
    }
    let hex = |key: &SessionKey| key.secret.0.iter().map(|byte| format!("{byte:02x}")).collect();
    to_json(&context.node.image().session_keys().iter().map(hex).collect::<Vec<String>>())
}

/// Makes a user, or gives it another password.
pub async fn set_password(context: &Context, args: SetPassword) -> Outcome {
    let known = mechanisms_of(context, &args.user);
    let chosen = chosen(args.mechanism.as_deref())?;
    if known == chosen && is_password(context, &args) {
        return to_json(&serde_json::json!({ "changed": false }));
    }
    match (args.new, known.is_empty()) {
        (true, false) => {
            let why = format!("there is a user {:?} already", args.user);
            return Err(Failure::new(Code::AlreadyExists, why));
        }
        (false, true) => return Err(unknown(&args.user)),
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
    // an old password must not go on working by another mechanism
    let obsolete = known.into_iter().filter(|number| !chosen.contains(number));
    if context.node.image().feature_level() >= CREDENTIALS_COUNT_APART {
        let deletion = |mechanism| ScramDeletion { user: args.user.clone(), mechanism };
        let deletions = obsolete.map(deletion).collect();
        let upsertions = chosen.iter().copied().map(change).collect();
        alter(context, AccessCommand::AlterScram { deletions, upsertions }).await?;
    } else {
        for mechanism in obsolete {
            forget(context, &args.user, mechanism).await?;
        }
        for &mechanism in &chosen {
            let upsertions = vec![change(mechanism)];
            alter(context, AccessCommand::AlterScram { deletions: Vec::new(), upsertions }).await?;
        }
    }
    to_json(&serde_json::json!({ "changed": true }))
}

/// The mechanisms that somebody wants, by their numbers; all if none is named.
fn chosen(name: Option<&str>) -> Result<Vec<i8>, Failure> {
    let wanted = name.map(str::to_ascii_uppercase);
    let fits = |known: &str| wanted.as_ref().is_none_or(|wanted| wanted == known);
    let fitting = SCRAM_MECHANISMS.iter().filter(|(known, _)| fits(known));
    let numbers: Vec<i8> = fitting.map(|(_, number)| *number).collect();
    if numbers.is_empty() {
        let names = SCRAM_MECHANISMS.map(|(name, _)| name).join(" or ");
        return Err(Failure::new(Code::InvalidArgument, format!("the algorithm must be {names}")));
    }
    Ok(numbers)
}

/// Whether the user has that password, by each mechanism.
fn is_password(context: &Context, args: &SetPassword) -> bool {
    let image = context.node.image();
    let stored = image.scram().iter().filter(|((user, _), _)| *user == args.user);
    let mut stored = stored.map(|((_, mechanism), one)| fits(&args.password, *mechanism, one));
    stored.all(|fits| fits)
}

/// Credentials are altered one by one: a cluster in which release 0.1.0 still runs takes no more at
/// once.
async fn forget(context: &Context, user: &str, mechanism: i8) -> Result<(), Failure> {
    let deletions = vec![ScramDeletion { user: user.to_owned(), mechanism }];
    alter(context, AccessCommand::AlterScram { deletions, upsertions: Vec::new() }).await
}

/// Forgets a user: its connections end with their next request.
pub async fn delete_user(context: &Context, args: User) -> Outcome {
    let known = mechanisms_of(context, &args.user);
    if known.is_empty() {
        return Err(unknown(&args.user));
    }
    for mechanism in known {
        forget(context, &args.user, mechanism).await?;
    }
    to_json(&serde_json::json!({}))
}

fn unknown(user: &str) -> Failure {
    Failure::new(Code::NotFound, format!("there is no user {user:?}"))
}

async fn alter(context: &Context, command: AccessCommand) -> Result<(), Failure> {
    match context.node.controller_request(ControllerCommand::Access(command)).await? {
        ControllerReply::Access(AccessReply::Each(results)) => {
            match results.into_iter().flatten().next() {
                Some(error) => Err(error.into()),
                None => Ok(()),
            }
        }
        other => Err(super::changes::unexpected(&other)),
    }
}
