//! A failback as a long operation: its topics are fenced, saved by the operator, and copied anew.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::controller::command::{LinkCommand, NewTopic, OwnershipChange};
use headrace_cluster::controller::links::{MirrorState, Takeover, OWNERS_SINCE_LEVEL};
use headrace_cluster::controller::operations::{Operation, OperationKind, Phase, Task};
use headrace_cluster::{ControllerCommand, Image};
use headrace_coordinators::operations::{image_where, Failure, Progress, Run};
use headrace_coordinators::ServiceDeps;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::plan::{fence_id, Draft};
use super::report::{abridged, FailbackError, FailbackPlan, FailbackRequest, Result};
use crate::messages::{self, Backlog, Request};
use crate::registry::Registry;

const FENCE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

async fn command(deps: &ServiceDeps, command: LinkCommand) -> Result<()> {
    // Older nodes could not even parse it.
    if deps.node.image().feature_level() < OWNERS_SINCE_LEVEL {
        let reason = "this operation becomes available once all nodes run this release or later";
        return Err(FailbackError::Refused(reason.to_owned()));
    }
    Ok(deps.node.controller_request(ControllerCommand::Link(command)).await.map(drop)?)
}

/// Returns once the topics are read-only. Those that have not diverged are then mirrors.
pub(crate) async fn start(
    registry: &Arc<Registry>,
    request: FailbackRequest,
) -> Result<FailbackPlan> {
    let (deps, name) = (&registry.deps, &request.name);
    if !request.dry_run {
        // It brings this node's metadata up to date.
        command(deps, LinkCommand::Report(Vec::new())).await?;
    }
    let draft = Draft::new(registry, &request).await?;
    let mut plan = draft.outline(deps);
    if !request.dry_run && !draft.takeovers.is_empty() {
        fence(deps, name, &draft).await?;
        let is_fenced = fencing(&deps.node.image(), name).is_empty();
        let (kind, arguments) = (OperationKind::Failback, serde_json::Value::Null);
        let task = Task { kind, subject: name.clone(), arguments };
        let phase = if is_fenced { Phase::Saving } else { Phase::Fencing };
        let run = registry.operations.begin(task, phase).await?;
        let fenced = timeout(FENCE_TIMEOUT, run.guard(await_fence(deps, &run, name))).await;
        fenced.map_err(|_| {
            FailbackError::TimedOut(format!(
                "{}: now read-only, but a transaction is still open or a leader is missing; \
                 repeat the command later",
                abridged(&fencing(&deps.node.image(), name))
            ))
        })???;
        (plan.operation, plan.fenced_ms) = (run.id, run.operation().map(|o| o.phase_ms));
    }
    draft.complete(deps, &request, &mut plan).await?;
    Ok(plan)
}

async fn fence(deps: &ServiceDeps, link: &str, draft: &Draft) -> Result<()> {
    let (image, name, settings) = (deps.node.image(), link.to_owned(), draft.settings.clone());
    let put = match image.links().get(link) {
        Some(_) => LinkCommand::Update { name, settings },
        None => LinkCommand::Create { name, settings, random: deps.env.random.next_u64() as u32 },
    };
    command(deps, put).await?;
    // A repeated request keeps the fences, so that the records saved so far stay valid.
    let is_fenced = |new: &&Takeover| {
        let topic = image.topic(&new.topic).filter(|topic| topic.awaits_failback());
        topic.and_then(|topic| topic.mirror.as_ref()).is_some_and(|m| {
            (&*m.link, m.source_id, &m.forks) == (link, new.topic_id, &new.forks)
                && m.generation > new.generation
        })
    };
    let topics = draft.takeovers.iter().filter(|takeover| !is_fenced(takeover)).cloned().collect();
    let change = OwnershipChange::Rejoin { topics, copied: draft.promoted.link.copied.clone() };
    command(deps, LinkCommand::Ownership { name: link.to_owned(), change }).await
}

/// Returns the topics whose ends are not final yet.
fn fencing(image: &Image, link: &str) -> Vec<String> {
    let topics = image.mirrors(link).filter(|(_, mirror)| mirror.state == MirrorState::Rejoining);
    topics.map(|(topic, _)| topic.name.to_string()).collect()
}

async fn await_fence(deps: &ServiceDeps, run: &Run, link: &str) -> Result<()> {
    image_where(&deps.node, |image| fencing(image, link).is_empty()).await;
    Ok(run.enter(Phase::Saving, None).await?)
}

/// Fails unless a topic has been read-only since it got this fence.
///
/// # Errors
/// `Refused`.
pub fn check_fence(image: &Image, topic: &str, fence: &str) -> Result<()> {
    let is_fenced = image.topic(topic).is_some_and(|topic| fence_id(topic) == fence);
    is_fenced.then_some(()).ok_or_else(|| {
        FailbackError::Refused(format!(
            "topic {topic:?} has changed since this command made it read-only, because the \
             failback was canceled or another command has finished it; see: headrace operation \
             list"
        ))
    })
}

/// Replaces mirror topics with empty ones. `fences` are those of the records that were saved.
pub(crate) async fn resync(
    deps: &ServiceDeps,
    name: &str,
    topics: Vec<(NewTopic, Uuid)>,
    fences: &BTreeMap<String, String>,
) -> Result<()> {
    for (topic, source_id) in topics {
        let image = deps.node.image();
        fences.get(&topic.name).map_or(Ok(()), |fence| check_fence(&image, &topic.name, fence))?;
        let old = image.topic(&topic.name);
        let avoid = image.nodes().map(|node| node.id).filter(|&id| !deps.node.is_alive(id));
        let (replaces, avoid) = (old.map(|old| old.id), avoid.collect());
        let change = OwnershipChange::Resync { replaces, topic, source_id, avoid };
        command(deps, LinkCommand::Ownership { name: name.to_owned(), change }).await?;
    }
    Ok(())
}

pub(crate) async fn supervise(registry: Arc<Registry>) {
    let deps = registry.deps.clone();
    let resume = move |run: Arc<Run>, operation| {
        let deps = deps.clone();
        let retry = |error: FailbackError| Failure::Retry(error.to_string());
        async move { resume(&deps, &run, operation).await.map_err(retry) }
    };
    registry.operations.clone().supervise(&[OperationKind::Failback], resume).await;
}

async fn resume(deps: &ServiceDeps, run: &Run, operation: Operation) -> Result<()> {
    let (link, mut records) = (&operation.task.subject, operation.step.records);
    if operation.step.phase == Phase::Fencing {
        await_fence(deps, run, link).await?;
    }
    image_where(&deps.node, |image| image.unfinished_topics(&operation).is_empty()).await;
    loop {
        let (progress, has_caught_up) = backlog(deps, link).await;
        if has_caught_up {
            return Ok(());
        }
        records = records.or(progress.remaining_records);
        run.enter(Phase::Copying, records).await?;
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the progress of a link's mirrors, and whether each has caught up once.
pub(crate) async fn backlog(deps: &ServiceDeps, link: &str) -> (Progress, bool) {
    let (image, request) = (deps.node.image(), Request::Backlog { link: link.to_owned() });
    let mut reported = BTreeMap::new();
    for node in image.nodes().map(|node| node.id).filter(|&id| deps.node.is_alive(id)) {
        let backlogs: Vec<Backlog> = messages::send(deps, node, &request).await.unwrap_or_default();
        reported.extend(backlogs.into_iter().map(|backlog| (backlog.partition.clone(), backlog)));
    }
    let mirrors = image.mirrors(link).filter(|(_, mirror)| mirror.state == MirrorState::Mirroring);
    let is_complete =
        reported.len() == mirrors.map(|(topic, _)| topic.partitions.len()).sum::<usize>();
    let behind = || reported.values().filter(|backlog| !backlog.has_caught_up);
    let is_paused = image.links().get(link).is_some_and(|link| link.paused);
    let paused = is_paused.then(|| format!("the link is paused; run: headrace link resume {link}"));
    let failing = || behind().find_map(|b| Some(format!("{}: {}", b.partition, b.error.as_ref()?)));
    let remaining: Option<u64> = behind().map(|backlog| backlog.records).sum();
    let progress = Progress {
        remaining_records: remaining.filter(|_| is_complete),
        error: paused.or_else(failing),
    };
    (progress, is_complete && behind().next().is_none())
}
