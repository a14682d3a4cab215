//! Restores and failbacks: their progress and cancellation.

use headrace_cluster::controller::command::OperationCommand;
use headrace_cluster::controller::operations::{Operation, OperationKind, Phase};
use headrace_cluster::{ControllerCommand, NodeId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::controller::execute;
use super::{to_json, Context, Outcome};
use crate::errors::{Code, Failure};

/// Times are Unix milliseconds.
#[derive(Serialize, JsonSchema)]
pub struct OperationView {
    id: u64,
    kind: OperationKind,
    /// The source cluster's UUID, the restored topic or the link.
    subject: String,
    phase: Phase,
    /// The node that runs it, or did so last.
    node_id: NodeId,
    started_ms: i64,
    /// When the phase began.
    phase_ms: i64,
    total_records: Option<u64>,
    remaining_records: Option<u64>,
    /// An estimate from the average rate so far.
    remaining_ms: Option<u64>,
    /// The topics that a cancellation would delete, or make writable again.
    unfinished_topics: Vec<String>,
    /// Why it has failed, or is being retried.
    error: Option<String>,
}

async fn view(context: &Context, operation: &Operation) -> OperationView {
    let Operation { id, task, runner, step, started_ms, phase_ms } = operation.clone();
    let progress = match (step.phase, task.kind) {
        (Phase::Copying, OperationKind::Failback) => {
            context.links.failback_progress(&task.subject).await
        }
        (Phase::Copying, _) => context.backups.progress(id).await,
        _ => Default::default(),
    };
    let elapsed_ms = (context.node.cluster_time().now_ms - phase_ms).max(0) as f64;
    let estimate = |(total, remaining): (u64, u64)| {
        let done = total.checked_sub(remaining).filter(|&done| done > 0)?;
        Some((elapsed_ms * remaining as f64 / done as f64) as u64)
    };
    let has_ended = matches!(step.phase, Phase::Done | Phase::Canceled);
    let unfinished = (!has_ended).then(|| context.node.image().unfinished_topics(operation));
    OperationView {
        id,
        kind: task.kind,
        subject: task.subject,
        phase: step.phase,
        node_id: runner.node,
        started_ms,
        phase_ms,
        total_records: step.records,
        remaining_records: progress.remaining_records,
        remaining_ms: step.records.zip(progress.remaining_records).and_then(estimate),
        unfinished_topics: unfinished.iter().flatten().map(|t| t.name.to_string()).collect(),
        error: step.error.or(progress.error),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct List {
    /// The default is all operations.
    id: Option<u64>,
}

/// Returns the running operations and the last few others, oldest first.
pub async fn list(context: &Context, List { id }: List) -> Outcome<Vec<OperationView>> {
    let (image, mut views) = (context.node.image(), Vec::new());
    for operation in image.operations().iter().filter(|o| id.is_none_or(|id| id == o.id)) {
        views.push(view(context, operation).await);
    }
    to_json(&views)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Cancel {
    id: u64,
}

pub async fn cancel(context: &Context, Cancel { id }: Cancel) -> Outcome {
    // During an upgrade there are none, and older nodes could not parse the command.
    if context.node.image().operation(id).is_none() {
        return Err(Failure::new(Code::NotFound, format!("operation {id} not found")));
    }
    let command = OperationCommand::Cancel { id, now_ms: context.node.cluster_time().now_ms };
    execute(context, ControllerCommand::Operation(command)).await
}
