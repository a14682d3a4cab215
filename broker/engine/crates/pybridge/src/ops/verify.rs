//! Replica verification in steps. It advances only during a call, so it stops with its client.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use headrace_cluster::identity::random_uuid;
use headrace_cluster::{ReplicaGroupId, Verification};
use headrace_env::BoxFuture;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::views::require_partition;
use super::{to_json, Context, Outcome};

const STEP: Duration = Duration::from_secs(3);
/// How long a paused verification waits for its next step.
const MAX_PAUSE: Duration = Duration::from_secs(60);

type ByToken = HashMap<(ReplicaGroupId, String), BoxFuture<'static, Verification>>;

#[derive(Default)]
pub struct PausedVerifications(Mutex<ByToken>);

impl PausedVerifications {
    fn lock(&self) -> MutexGuard<'_, ByToken> {
        self.0.lock().unwrap_or_else(|e| e.into_inner())
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Verify {
    topic: String,
    partition: i32,
    bytes_per_s: u64,
    /// The previous step's token. With none, or an unknown one, the verification starts over.
    resume: Option<String>,
}

/// Has either a result, or the token for the next step.
#[derive(Serialize, JsonSchema)]
pub struct VerificationStep {
    result: Option<Verification>,
    resume: Option<String>,
}

pub async fn verify_partition(context: &Context, args: Verify) -> Outcome<VerificationStep> {
    let group = require_partition(&context.node.image(), &args.topic, args.partition)?.group;
    let paused = args.resume.and_then(|token| context.verifications.lock().remove(&(group, token)));
    let mut verification = paused.unwrap_or_else(|| {
        let node = context.node.clone();
        Box::pin(async move { node.verify_replicas(group, args.bytes_per_s).await })
    });
    if let Ok(result) = tokio::time::timeout(STEP, &mut verification).await {
        return to_json(&VerificationStep { result: Some(result), resume: None });
    }
    let token = random_uuid(context.env.random.as_ref()).to_string();
    let (key, verifications) = ((group, token.clone()), Arc::downgrade(&context.verifications));
    context.verifications.lock().insert(key.clone(), verification);
    headrace_env::spawn(async move {
        tokio::time::sleep(MAX_PAUSE).await;
        if let Some(verifications) = verifications.upgrade() {
            verifications.lock().remove(&key);
        }
    });
    to_json(&VerificationStep { result: None, resume: Some(token) })
}
