//! The cluster's bucket: set-up, status, flushes and restores.

use headrace_bucket::{check_new_url, normalize_url};
use headrace_server::backup::{
    BackupChoice, BackupError, FlushProgress, FlushTicket, History, RestoreReport, RestoreRequest,
    StorageCheck, StorageStatus, VerifyProgress, VerifyRequest,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{to_json, Context, Outcome};
use crate::errors::{Code, Failure};

fn failure(error: BackupError) -> Failure {
    match error {
        BackupError::Invalid(message) => Failure::new(Code::InvalidArgument, message),
        BackupError::NotFound(message) => Failure::new(Code::NotFound, message),
        BackupError::Conflict(message) => Failure::new(Code::Refused, message),
        BackupError::Unavailable(message) => Failure::new(Code::Unavailable, message),
    }
}

fn normalized(url: Option<String>) -> Result<Option<String>, Failure> {
    let url = url.as_deref().map(normalize_url).transpose();
    url.map_err(|message| Failure::new(Code::InvalidArgument, message))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetStorage {
    /// Without a URL, the cluster stops using its bucket.
    url: Option<String>,
    /// Only runs the probe.
    dry_run: bool,
}

pub async fn set(context: &Context, args: SetStorage) -> Outcome<StorageCheck> {
    let url = normalized(args.url)?;
    if let Some(new) = url.as_ref().filter(|_| url != context.node.image().storage().url) {
        check_new_url(new).map_err(|message| Failure::new(Code::InvalidArgument, message))?;
    }
    to_json(&context.backups.set_bucket(url, args.dry_run).await.map_err(failure)?)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Status {}

pub async fn status(context: &Context, _: Status) -> Outcome<StorageStatus> {
    to_json(&context.backups.status().await)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Flush {
    /// From the previous step. Without one, a new flush begins.
    ticket: Option<FlushTicket>,
}

/// Waits for a few seconds at most.
pub async fn flush(context: &Context, args: Flush) -> Outcome<FlushProgress> {
    to_json(&context.backups.flush(args.ticket).await.map_err(failure)?)
}

pub async fn restore(context: &Context, args: RestoreRequest) -> Outcome<RestoreReport> {
    let request = RestoreRequest { url: normalized(args.url.clone())?, ..args };
    to_json(&context.backups.restore(request).await.map_err(failure)?)
}

pub async fn history(context: &Context, args: BackupChoice) -> Outcome<History> {
    let backup = BackupChoice { url: normalized(args.url)?, ..args };
    to_json(&context.backups.history(backup).await.map_err(failure)?)
}

/// Works for a few seconds, and returns a cursor for the next call.
pub async fn verify(context: &Context, mut args: VerifyRequest) -> Outcome<VerifyProgress> {
    args.backup.url = normalized(args.backup.url.take())?;
    to_json(&context.backups.verify(args).await.map_err(failure)?)
}
