//! Restores a topic or a cluster. The source is only read, so it may still be running.
//!
//! A restore creates topics that carry their plan. Each partition's leader then appends the
//! uploaded batches at their old offsets, and clients are admitted once all partitions have
//! finished.

mod copy;
mod offsets;
mod plan;
mod reader;
mod report;
mod source;

use std::sync::Arc;

use headrace_cluster::controller::command::MAX_PARTITIONS_PER_COMMAND;
use headrace_cluster::controller::names;
use headrace_cluster::controller::storage::StorageCommand;
use headrace_cluster::image::Image;
use headrace_cluster::ControllerReply;
use headrace_tier::TopicBackup;

use crate::error::{BackupError, Result};
use crate::service::Service;
pub(crate) use copy::run;
pub(crate) use offsets::import_offsets;
use plan::TopicPlan;
pub use report::{RestoreReport, RestoreRequest, RestoredTopicReport, TopicChoice};
use source::Source;

pub(crate) async fn start(
    service: &Arc<Service>,
    request: RestoreRequest,
) -> Result<RestoreReport> {
    let image = service.current_image().await?;
    let source = Source::open(service, &image, &request).await?;
    let mut report = source.report(request.dry_run);
    let plans = match &request.topic {
        Some(choice) => restore_topic(service, (&image, &source), &request, choice).await?,
        None => restore_cluster(service, (&image, &source), &request, &mut report).await?,
    };
    for plan in plans {
        let running =
            image.topic(&plan.report.name).filter(|topic| topic.active_restore().is_some());
        if let Some(topic) = running.filter(|_| request.skip_damaged && !request.dry_run) {
            service.command(StorageCommand::SkipDamage { topic: topic.id, range: None }).await?;
        }
        report.warnings.extend(plan.warnings);
        report.topics.push(plan.report);
    }
    if report.topics.iter().any(|topic| topic.is_tiered) && image.storage().url.is_none() {
        report.warnings.push(String::from(
            "this cluster has no bucket, so the tiered topics must fit on its disks; to avoid \
             that, first run: headrace storage set URL",
        ));
    }
    Ok(report)
}

/// Returns whether the topic `name` exists because `saved` was restored.
fn is_restored(image: &Image, name: &str, saved: &TopicBackup) -> bool {
    let restore = image.topic(name).and_then(|topic| topic.restore.as_ref());
    restore.is_some_and(|restore| restore.source.topic == saved.id)
}

async fn restore_topic(
    service: &Service,
    (image, source): (&Image, &Source),
    request: &RestoreRequest,
    choice: &TopicChoice,
) -> Result<Vec<TopicPlan>> {
    let (saved, name) =
        (source.topic(choice, service.now_ms())?, choice.new_name.as_ref().unwrap_or(&choice.name));
    if names::is_system_topic(name) {
        let reason =
            format!("'{name}' belongs to the cluster; restore it under another name with --as");
        return Err(BackupError::Invalid(reason));
    }
    // A repeated request joins the running restore.
    let running = image.topic(name).and_then(|topic| topic.active_restore());
    let is_running = is_restored(image, name, saved)
        && running
            .is_some_and(|restore| restore.cuts.iter().all(|cut| cut.until_ms == choice.until_ms));
    if image.topic(name).is_some() && !is_running {
        let reason = format!("topic '{name}' already exists; restore under another name with --as");
        return Err(BackupError::Conflict(reason));
    }
    let mut plans =
        vec![plan::topic(service, (image, source), request, (saved, name), None).await?];
    if !is_running {
        plans[0].restored.topic.topic_id =
            headrace_cluster::identity::random_uuid(&*service.deps.env.random);
        create(service, &plans, request.dry_run).await?;
    }
    Ok(plans)
}

async fn restore_cluster(
    service: &Arc<Service>,
    (image, source): (&Image, &Source),
    request: &RestoreRequest,
    report: &mut RestoreReport,
) -> Result<Vec<TopicPlan>> {
    let is_finished = check_target(image, source)?;
    let settings = &source.settings;
    report.describe_settings(settings, image);
    let properties = settings.merged_properties(&image.cluster().overrides);
    let mut plans = Vec::new();
    for saved in source.backup.topics.iter().filter(|topic| topic.deleted_ms.is_none()) {
        let name = saved.name.as_str();
        if matches!(name, names::AUDIT_LOG | names::TRANSFORM_LOGS) {
            report.warnings.push(format!(
                "'{name}' is not restored in place; to read it, run: headrace topic restore {name} \
                 --from URL --as NAME"
            ));
        } else if !names::is_internal(name) && (!is_finished || is_restored(image, name, saved)) {
            plans.push(
                plan::topic(service, (image, source), request, (saved, name), Some(&properties))
                    .await?,
            );
        }
    }
    if is_finished {
        return Ok(plans);
    }
    // Transforms start once their topic is restored, and need their inputs and outputs.
    plans.sort_by_key(|plan| names::is_system_topic(&plan.report.name));
    let groups = offsets::read(service, source, &plans, report).await?;
    let is_missing = |plan: &&TopicPlan| image.topic(&plan.report.name).is_none();
    let missing: Vec<TopicPlan> = plans.iter().filter(is_missing).cloned().collect();
    create(service, &missing, true).await?;
    if request.dry_run {
        return Ok(plans);
    }
    let (settings, random) =
        (Box::new(settings.clone()), service.deps.env.random.next_u64() as u32);
    service
        .command(StorageCommand::ImportSettings { cluster: source.cluster, settings, random })
        .await?;
    // Offsets come first, so that no consumer finds a topic without them.
    offsets::commit(service, &groups, &missing).await?;
    create(service, &missing, false).await?;
    offsets::initialize_share_groups(service, &groups, report).await?;
    service.command(StorageCommand::FinishImport).await?;
    Ok(plans)
}

/// Refuses a cluster that is in use. Returns whether its restore has created every topic.
fn check_target(image: &Image, source: &Source) -> Result<bool> {
    let conflict = |reason: String| Err(BackupError::Conflict(reason));
    match image.storage().imported_cluster {
        Some(cluster) if cluster != source.cluster => {
            return conflict(format!("this cluster was already restored from cluster {cluster}"));
        }
        Some(_) if image.storage().is_import_finished => return Ok(true),
        _ => {}
    }
    let is_resumed = image.storage().imported_cluster.is_some();
    let is_own = |name: &str| {
        names::is_internal(name) || matches!(name, names::AUDIT_LOG | names::TRANSFORM_LOGS)
    };
    let is_needed =
        |name: &str| source.backup.topics.iter().any(|t| t.name == name && t.deleted_ms.is_none());
    let in_the_way = image.topics().find(|topic| {
        let is_restored =
            topic.restore.as_ref().is_some_and(|r| r.source.cluster == source.cluster);
        !is_own(&topic.name) && !(is_resumed && (is_restored || !is_needed(&topic.name)))
    });
    match in_the_way {
        Some(topic) => conflict(format!(
            "a cluster restore needs an empty cluster, but this one has topic '{}'; to restore \
             single topics, run: headrace topic restore NAME --from URL",
            topic.name
        )),
        None => Ok(false),
    }
}

async fn create(service: &Service, mut plans: &[TopicPlan], validate_only: bool) -> Result<()> {
    while !plans.is_empty() {
        let mut partitions = 0;
        let fitting = plans.iter().take_while(|plan| {
            partitions += plan.restored.cuts.len();
            partitions <= MAX_PARTITIONS_PER_COMMAND
        });
        let (chunk, rest) = plans.split_at(fitting.count().max(1));
        let (node, topics) =
            (service.node(), chunk.iter().map(|plan| plan.restored.clone()).collect());
        let avoid = node.image().nodes().map(|n| n.id).filter(|&id| !node.is_alive(id)).collect();
        let reply =
            service.command(StorageCommand::RestoreTopics { topics, validate_only, avoid }).await?;
        let ControllerReply::Topics(results) = reply else { return Ok(()) };
        if let Some((name, error)) = results.into_iter().find_map(|r| Some((r.name, r.error?))) {
            return Err(BackupError::Invalid(format!(
                "cannot create topic '{name}': {}",
                error.message
            )));
        }
        plans = rest;
    }
    Ok(())
}
