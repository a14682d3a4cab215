//! A restore as a long operation: it is planned, and then waits until its partitions are copied.

use std::sync::Arc;

use headrace_cluster::controller::operations::{Operation, OperationKind, Phase, Task};
use headrace_cluster::image::Image;
use headrace_coordinators::operations::{Failure, Progress, Run};
use headrace_tier::ObjectId;
use headrace_wire::CollectOrdered;

use super::create;
use super::report::{BackupChoice, RestoreReport, RestoreRequest};
use super::source::{Purpose, Source};
use crate::error::{unavailable, BackupError, Result};
use crate::service::Service;
use crate::status;

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Failure {
        match error {
            BackupError::Unavailable(reason) => Failure::Retry(reason),
            error => Failure::Final(error.to_string()),
        }
    }
}

async fn open(service: &Service, request: &RestoreRequest) -> Result<(Arc<Image>, Source)> {
    let image = service.current_image().await?;
    let backup = BackupChoice { url: request.url.clone(), cluster_uuid: request.cluster_uuid };
    let purpose = request.topic.as_ref().map_or(Purpose::Cluster, |t| Purpose::Topic(&t.name));
    let source = Source::open(service, &image, &backup, purpose, request.skip_damaged).await?;
    let source = source.at(request.at_ms, service.now_ms()).await?;
    source.check_newest(&image)?;
    Ok((image, source))
}

/// Replaces the request's defaults, so that a later attempt restores the same thing.
fn task(service: &Service, source: &Source, request: &RestoreRequest) -> Result<Task> {
    let (url, cluster_uuid) = (Some(source.url.clone()), Some(source.cluster));
    let at_ms = source.point.and_then(ObjectId::point_ms);
    let mut request = RestoreRequest { url, cluster_uuid, at_ms, ..request.clone() };
    let (kind, subject) = match &mut request.topic {
        Some(choice) => {
            choice.id = Some(source.topic(choice, service.now_ms())?.id);
            (OperationKind::TopicRestore, choice.target().to_owned())
        }
        None => (OperationKind::ClusterRestore, source.cluster.to_string()),
    };
    Ok(Task { kind, subject, arguments: serde_json::to_value(request).map_err(unavailable)? })
}

/// Returns once the records are being copied.
pub(crate) async fn start(
    service: &Arc<Service>,
    request: RestoreRequest,
) -> Result<RestoreReport> {
    let (image, source) = open(service, &request).await?;
    let is_created = create::check(service, (&image, &source), &request)?;
    let task = task(service, &source, &request)?;
    if request.dry_run || is_created {
        let report = create::run(service, (&image, &source), &request).await?;
        let joined = image.last_operation(task.kind, &task.subject).filter(|o| o.is_running());
        let operation = joined.filter(|_| !request.dry_run).map(|operation| operation.id);
        return Ok(RestoreReport { operation, ..report });
    }
    let run = service.operations.begin(task, Phase::Planning).await?;
    let error = match run.guard(plan(service, &run, source, &request)).await? {
        Ok(report) => return Ok(RestoreReport { operation: run.id, ..report }),
        Err(error) => error,
    };
    // The run that this one has taken over may have created the topics, and then they are copied.
    if !run.operation().is_some_and(|operation| has_created(&service.node().image(), &operation)) {
        run.report(error.clone().into()).await;
    }
    Err(match (error, run.id) {
        (BackupError::Unavailable(reason), Some(id)) => unavailable(format!(
            "{reason}; the cluster keeps trying; watch it with: headrace operation watch {id}"
        )),
        (error, _) => error,
    })
}

async fn plan(
    service: &Arc<Service>,
    run: &Run,
    mut source: Source,
    request: &RestoreRequest,
) -> Result<RestoreReport> {
    source.operation = run.id;
    // This metadata has whatever an earlier run has created.
    let report = create::run(service, (&service.node().image(), &source), request).await?;
    // The supervisor repeats this if it fails.
    let _ = begin_copying(service, run).await;
    Ok(report)
}

fn has_created(image: &Image, operation: &Operation) -> bool {
    match operation.task.kind {
        OperationKind::TopicRestore => image.restored_by(operation.id).next().is_some(),
        _ => image.storage().is_import_finished,
    }
}

async fn begin_copying(service: &Service, run: &Run) -> Result<()> {
    let image = service.node().image();
    let topics = run.id.into_iter().flat_map(|id| image.restored_by(id));
    let cuts = topics.filter_map(|topic| topic.active_restore()).flat_map(|r| r.cuts.iter());
    let records = cuts.map(|cut| (cut.end - cut.start).max(0).unsigned_abs()).sum();
    Ok(run.enter(Phase::Copying, Some(records)).await?)
}

pub(crate) async fn supervise(service: Arc<Service>) {
    let kinds = [OperationKind::ClusterRestore, OperationKind::TopicRestore];
    let operations = service.operations.clone();
    let resume = move |run: Arc<Run>, operation| {
        let service = service.clone();
        async move { Ok(Box::pin(resume(&service, &run, operation)).await?) }
    };
    operations.supervise(&kinds, resume).await;
}

async fn resume(service: &Arc<Service>, run: &Run, operation: Operation) -> Result<()> {
    if operation.step.phase == Phase::Planning {
        if !has_created(&*service.current_image().await?, &operation) {
            let request = serde_json::from_value(operation.task.arguments.clone());
            let request = request.map_err(unavailable)?;
            let (_, source) = open(service, &request).await?;
            plan(service, run, source, &request).await?;
        }
        begin_copying(service, run).await?;
    }
    let image = service.image_where(|image| image.unfinished_topics(&operation).is_empty()).await;
    let deleted = || BackupError::Conflict("the topic was deleted during the restore".to_owned());
    has_created(&image, &operation).then_some(()).ok_or_else(deleted)
}

pub(crate) async fn progress(service: &Service, operation: u64) -> Progress {
    let image = service.node().image();
    let names = image.restored_by(operation).map(|topic| &*topic.name).collect_set();
    let mut topics = status::collect(service).await.topics;
    topics.retain(|topic| topic.restoring_partitions > 0 && names.contains(topic.name.as_str()));
    let remaining = topics.iter().map(|topic| {
        (topic.offline_partitions == 0).then_some(topic.restore_remaining_records.unsigned_abs())
    });
    Progress {
        remaining_records: remaining.sum(),
        error: topics.iter().find_map(|t| Some(format!("topic {}, {}", t.name, t.error.as_ref()?))),
    }
}
