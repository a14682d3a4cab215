//! Plans a restore, and creates its topics. Every step can be repeated.

use std::sync::Arc;

use headrace_cluster::controller::command::{
    ConfigChange, ConfigOp, ConfigOpKind, ConfigResource, MAX_PARTITIONS_PER_COMMAND,
};
use headrace_cluster::controller::names;
use headrace_cluster::controller::storage::StorageCommand;
use headrace_cluster::image::Image;
use headrace_cluster::{ControllerCommand, ControllerReply};
use headrace_tier::{ObjectId, TopicBackup};

use super::plan::TopicPlan;
use super::report::{RestoreReport, RestoreRequest, TopicChoice, TopicSelection};
use super::source::Source;
use super::{offsets, plan};
use crate::error::{BackupError, Result};
use crate::service::{try_all, Service};

const CONCURRENT_TOPICS: usize = 64;
const NAMED_TOPICS: usize = 20;

/// Refuses a request that conflicts with the cluster. Returns whether its topics all exist.
pub(super) fn check(
    service: &Service,
    (image, source): (&Image, &Source),
    request: &RestoreRequest,
) -> Result<bool> {
    let Some(choice) = &request.topic else { return check_target(image, source) };
    let (saved, name) = (source.topic(choice, service.now_ms())?, choice.target());
    if names::is_system_topic(name) {
        let reason =
            format!("'{name}' belongs to the cluster; restore it under another name with --as");
        return Err(BackupError::Invalid(reason));
    }
    // A repeated request joins the running restore.
    let running = image.topic(name).and_then(|topic| topic.active_restore());
    let is_running = is_restored(image, name, saved)
        && running.is_some_and(|restore| {
            let chose_point = request.at_ms.is_none() && choice.until_ms.is_some();
            restore.cuts.iter().all(|cut| cut.until_ms == choice.until_ms)
                && (chose_point || restore.source.point == source.point)
        });
    if image.topic(name).is_some() && !is_running {
        let reason = format!("topic '{name}' already exists; restore under another name with --as");
        return Err(BackupError::Conflict(reason));
    }
    Ok(is_running)
}

/// Plans a restore and, unless this is a dry run, creates what is missing.
pub(super) async fn run(
    service: &Arc<Service>,
    (image, source): (&Image, &Source),
    request: &RestoreRequest,
) -> Result<RestoreReport> {
    let mut report = source.report(request.dry_run);
    reconfigure(service, (image, source), request, &mut report.warnings).await?;
    let plans = match &request.topic {
        Some(choice) => {
            let plan = restore_topic(service, (image, source), request, choice).await?;
            report.checkpoint_ms = plan.checkpoint_ms;
            vec![plan]
        }
        None => restore_cluster(service, (image, source), request, &mut report).await?,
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

/// Gives a repeated request's configuration to the topics that are still being copied.
async fn reconfigure(
    service: &Service,
    (image, source): (&Image, &Source),
    request: &RestoreRequest,
    warnings: &mut Vec<String>,
) -> Result<()> {
    let targets = match &request.topic {
        Some(choice) => vec![(choice.target(), source.topic(choice, service.now_ms())?)],
        None => source.backup.topics.iter().map(|saved| (saved.name.as_str(), saved)).collect(),
    };
    let set = |(key, value): (&String, &String)| ConfigOp {
        key: key.clone(),
        op: ConfigOpKind::Set,
        value: Some(value.clone()),
    };
    let mut changes = Vec::new();
    for (name, saved) in targets.into_iter().filter(|(name, _)| !names::is_system_topic(name)) {
        let Some(topic) = image.topic(name).filter(|_| is_restored(image, name, saved)) else {
            continue;
        };
        let differing = request.configs.iter().filter(|(k, v)| topic.overrides.get(*k) != Some(v));
        let ops = Vec::from_iter(differing.map(set));
        match (ops.first(), topic.active_restore()) {
            (None, _) => {}
            (_, Some(_)) => {
                changes.push(ConfigChange { resource: ConfigResource::Topic(name.into()), ops });
            }
            (Some(ConfigOp { key, .. }), None) => warnings.push(format!(
                "topic '{name}' is complete and keeps its {key}; change it with: headrace topic \
                 alter"
            )),
        }
    }
    if changes.is_empty() {
        return Ok(());
    }
    let (validate_only, replace) = (request.dry_run, false);
    let command = ControllerCommand::AlterConfigs { changes, validate_only, replace };
    let ControllerReply::Configs(results) = service.node().controller_request(command).await?
    else {
        return Ok(());
    };
    let refusal = results.into_iter().find_map(|result| result.error);
    refusal.map_or(Ok(()), |error| Err(BackupError::Invalid(error.message)))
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
) -> Result<TopicPlan> {
    let is_running = check(service, (image, source), request)?;
    let (saved, name) = (source.topic(choice, service.now_ms())?, choice.target());
    let mut plan = plan::topic(service, (image, source), request, (saved, name), None).await?;
    if is_running {
        return Ok(plan);
    }
    if let Some(until_ms) = choice.until_ms.filter(|_| source.point.is_none()) {
        plan = widen(service, (image, source), request, plan, until_ms).await?;
    }
    plan.restored.topic.topic_id =
        headrace_cluster::identity::random_uuid(&*service.deps.env.random);
    create(service, std::slice::from_ref(&plan), request.dry_run).await?;
    Ok(plan)
}

/// Returns the plan of a restore point around `until_ms` instead, if that has all records of `plan`
/// and some that retention or compaction has removed since.
async fn widen(
    service: &Service,
    (image, source): (&Image, &Source),
    request: &RestoreRequest,
    mut plan: TopicPlan,
    until_ms: i64,
) -> Result<TopicPlan> {
    let points = source.points().await?;
    let next = points.iter().rposition(|(_, ms)| *ms <= until_ms).map_or(0, |index| index + 1);
    // The checkpoint of the next point can have begun before that time.
    for &(id, _) in points.iter().take(next + 2).skip(next.saturating_sub(1)).rev() {
        let attempt = async {
            let point = source.at_point(id).await?;
            let is_same = |t: &&TopicBackup| t.id == plan.restored.source.topic;
            let saved = point.backup.topics.iter().find(is_same).filter(|t| t.deleted_ms.is_none());
            let Some(saved) = saved else { return Ok(None) };
            let name = plan.report.name.as_str();
            plan::topic(service, (image, &point), request, (saved, name), None).await.map(Some)
        };
        let other = match attempt.await {
            Err(BackupError::Conflict(_)) | Ok(None) => continue,
            Ok(Some(other)) => other,
            Err(error) => return Err(error),
        };
        let (own, offsets) = (&plan.report.offsets, &other.report.offsets);
        let has_all = own.iter().enumerate().all(|(index, &(start, end))| {
            start == end || offsets.get(index).is_some_and(|o| o.0 <= start && o.1 >= end)
        });
        let count = |offsets: &[(i64, i64)]| offsets.iter().map(|(s, e)| e - s).sum::<i64>();
        let is_exact = !other.is_compacted_since && other.checkpoint_ms > Some(until_ms);
        if (has_all && count(offsets) > count(own)) || (plan.is_compacted_since && is_exact) {
            plan = other;
        }
    }
    Ok(plan)
}

/// Returns the topics that a cluster restore plans, and warns about the others.
fn choose_topics<'a>(
    (image, source): (&Image, &'a Source),
    selection: &TopicSelection,
    is_finished: bool,
    warnings: &mut Vec<String>,
) -> Result<Vec<&'a TopicBackup>> {
    let live = || source.backup.topics.iter().filter(|topic| topic.deleted_ms.is_none());
    if let Some(pattern) = selection.unmatched(&Vec::from_iter(live().map(|t| t.name.as_str()))) {
        return Err(BackupError::Invalid(format!("no topic in the backup matches '{pattern}'")));
    }
    let (mut chosen, mut omitted) = (Vec::new(), Vec::new());
    for saved in live().filter(|saved| !names::is_internal(&saved.name)) {
        let name = saved.name.as_str();
        let is_selected = names::is_system_topic(name) || selection.includes(name);
        if matches!(name, names::AUDIT_LOG | names::TRANSFORM_LOGS) {
            warnings.push(format!(
                "'{name}' is not restored in place; to read it, run: headrace topic restore {name} \
                 --from URL --as NAME"
            ));
        } else if is_restored(image, name, saved) || (is_selected && !is_finished) {
            chosen.push(saved);
        } else {
            omitted.push(name);
        }
    }
    if !omitted.is_empty() {
        let more = omitted.split_off(omitted.len().min(NAMED_TOPICS)).len();
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        warnings.push(format!(
            "these topics are left out: {}{more}; to restore one without its committed offsets, \
             run: headrace topic restore NAME --from URL",
            omitted.join(", ")
        ));
    }
    Ok(chosen)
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
    let topics =
        choose_topics((image, source), &request.selection, is_finished, &mut report.warnings)?;
    let mut plans = Vec::new();
    for saved in topics {
        let topic = (saved, saved.name.as_str());
        plans.push(plan::topic(service, (image, source), request, topic, Some(&properties)));
    }
    let mut plans = try_all(CONCURRENT_TOPICS, plans).await?;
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
    let (cluster, point) = (source.cluster, source.point);
    service.command(StorageCommand::ImportSettings { cluster, settings, random, point }).await?;
    // Offsets come first, so that no consumer finds a topic without them.
    offsets::commit(service, &groups, &missing).await?;
    create(service, &missing, false).await?;
    // The topics that a canceled restore has completed may be in use.
    let is_own = |name: &&str| {
        let restore = image.topic(name).and_then(|topic| topic.restore.as_ref());
        restore.is_none_or(|restore| restore.source.operation == source.operation)
    };
    let own = plans.iter().map(|plan| plan.report.name.as_str()).filter(is_own).collect();
    offsets::initialize_share_groups(service, &groups, &own, report).await?;
    service.command(StorageCommand::FinishImport).await?;
    Ok(plans)
}

/// Refuses a cluster that is in use. Returns whether its restore has created every topic.
fn check_target(image: &Image, source: &Source) -> Result<bool> {
    let conflict = |reason: String| Err(BackupError::Conflict(reason));
    let point = image.storage().imported_point;
    match image.storage().imported_cluster {
        Some(cluster) if cluster != source.cluster => {
            return conflict(format!("this cluster was already restored from cluster {cluster}"));
        }
        Some(_) if point != source.point => {
            let option = point.and_then(ObjectId::point_ms);
            let option = option.map_or("without --at".to_owned(), |ms| format!("with --at {ms}"));
            return conflict(format!(
                "this cluster's restore began at another restore point; repeat it {option}, or \
                 start over with a new cluster"
            ));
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
