//! Decides which manifest and offsets each partition is restored from.

use std::collections::BTreeSet;

use headrace_cluster::controller::command::NewTopic;
use headrace_cluster::controller::names;
use headrace_cluster::controller::properties::{Overrides, TopicConfig};
use headrace_cluster::controller::storage::RestoredTopic;
use headrace_cluster::image::{Image, RestoreSource};
use headrace_cluster::remote::{Archive, RemoteError};
use headrace_tier::{Coverage, Cut, Head, Link, Manifest, ObjectId, Span, TopicBackup};
use headrace_wire::marker::Marker;
use headrace_wire::records::batches;
use uuid::Uuid;

use super::report::{RestoreRequest, RestoredTopicReport};
use super::source::Source;
use crate::audit;
use crate::error::{refusal, unavailable, BackupError, Result};
use crate::service::{try_all, Service};

const CONCURRENT_PARTITIONS: usize = 64;
const MAX_PARTITION_WARNINGS: usize = 10;

#[derive(Clone)]
pub(super) struct TopicPlan {
    pub restored: RestoredTopic,
    pub report: RestoredTopicReport,
    pub warnings: Vec<String>,
    /// Whether compaction has removed values that were current at the time to restore.
    pub is_compacted_since: bool,
    /// Everything that was committed to the topic before this time is restored.
    pub checkpoint_ms: Option<i64>,
}

pub(super) struct PartitionPlan {
    pub cut: Cut,
    pub head: Option<Head>,
    pub warnings: Vec<String>,
}

/// Plans a topic under the name `name`. `properties` are the cluster's once its settings are
/// restored, and `None` for a topic restore.
pub(super) async fn topic(
    service: &Service,
    (image, source): (&Image, &Source),
    request: &RestoreRequest,
    (saved, name): (&TopicBackup, &str),
    properties: Option<&Overrides>,
) -> Result<TopicPlan> {
    let until_ms = request.topic.as_ref().and_then(|choice| choice.until_ms);
    let mut parts = partitions(service, source, saved, until_ms).await?;
    let running = image.topic(name).and_then(|topic| topic.active_restore());
    for (part, &cut) in parts.iter_mut().zip(running.iter().flat_map(|restore| restore.cuts.iter()))
    {
        part.cut = cut;
    }
    let properties = properties.unwrap_or(&image.cluster().overrides);
    let mut configs = source.settings.topic_overrides(&saved.configs, properties);
    configs.extend(request.configs.clone().into_iter().filter(|_| !names::is_system_topic(name)));
    let config = TopicConfig::effective(&configs, properties);
    let nodes = image.nodes().filter(|node| !node.decommissioning).count();
    let replication_factor = saved.replication_factor.min(i16::try_from(nodes).unwrap_or(i16::MAX));
    let heads = || parts.iter().filter_map(|part| part.head.as_ref());
    let report = RestoredTopicReport {
        name: name.to_owned(),
        source_name: saved.name.clone(),
        replication_factor,
        is_tiered: config.is_tiered,
        bytes: heads().map(|head| head.all.bytes).sum(),
        offsets: parts.iter().map(|part| (part.cut.start, part.cut.end)).collect(),
        newest_ms: heads().map(|head| head.all.newest_ms).max().filter(|&ms| ms >= 0),
        aborts_transactions: parts.iter().any(PartitionPlan::aborts_transactions),
    };
    let mut warnings = partition_warnings(&parts);
    let now_ms = service.now_ms();
    let has_expired =
        |head: &Head| head.all.bytes > 0 && head.oldest.age_ms(now_ms) > config.retention_ms;
    if config.cleanup_policy.delete && config.retention_ms >= 0 && heads().any(has_expired) {
        let hint = "to keep them, add --config retention.ms=-1";
        warnings.push(format!("retention.ms will delete its oldest records; {hint}"));
    }
    warnings.extend(topic_warnings(saved, &config, replication_factor));
    // Derived, so that a resumed cluster restore gives the topic the ID that its offsets have.
    let own = image.cluster_uuid().unwrap_or_default().as_u128();
    let salt = own.wrapping_add(source.operation.unwrap_or(0).into());
    let topic_id = Uuid::from_u128(saved.id.as_u128().wrapping_add(salt));
    let topic = NewTopic {
        partitions: saved.partitions,
        replication_factor,
        configs: configs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
        ..NewTopic::with_defaults(name, topic_id)
    };
    let checkpoint_ms = checkpoint_ms(source, saved, &config);
    let source = RestoreSource {
        url: source.url.clone(),
        cluster: source.cluster,
        topic: saved.id,
        skips_damage: source.skips_damage,
        point: source.point,
        rank: Some(request.selection.rank(name, report.bytes)),
        operation: source.operation,
    };
    let restored =
        RestoredTopic { topic, source, cuts: parts.iter().map(|part| part.cut).collect() };
    let warnings =
        warnings.into_iter().map(|warning| format!("topic '{name}': {warning}")).collect();
    let is_compacted_since =
        heads().any(|head| until_ms.is_some_and(|ms| ms < head.base.newest_ms));
    Ok(TopicPlan { restored, report, warnings, is_compacted_since, checkpoint_ms })
}

/// Release 0.4.0 dated only the cluster's checkpoint, which covers no deleted or paused topic.
fn checkpoint_ms(source: &Source, saved: &TopicBackup, config: &TopicConfig) -> Option<i64> {
    let is_covered = saved.deleted_ms.is_none() && !config.pauses_uploads;
    saved.coverage.checkpoint_ms.or(source.backup.checkpoint_ms.filter(|_| is_covered))
}

fn topic_warnings(saved: &TopicBackup, config: &TopicConfig, replicas: i16) -> Vec<String> {
    let mut warnings = Vec::new();
    if replicas < saved.replication_factor {
        let saved = saved.replication_factor;
        warnings.push(format!("it gets {replicas} of its {saved} replicas, one per node"));
    }
    if saved.is_restoring {
        warnings
            .push("it was still being restored in that cluster, so it may be incomplete".into());
    }
    if config.pauses_uploads {
        warnings.push("its uploads were paused, so records may be missing".to_owned());
    }
    warnings
}

/// Returns the first few distinct warnings, and counts the rest.
fn partition_warnings(parts: &[PartitionPlan]) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let all = parts.iter().flat_map(|part| &part.warnings).filter(|warning| seen.insert(*warning));
    let mut warnings: Vec<String> = all.cloned().collect();
    if warnings.len() > MAX_PARTITION_WARNINGS + 1 {
        let more = warnings.split_off(MAX_PARTITION_WARNINGS).len();
        warnings.push(format!("its other partitions have {more} more warnings"));
    }
    warnings
}

pub(super) async fn partitions(
    service: &Service,
    source: &Source,
    saved: &TopicBackup,
    until_ms: Option<i64>,
) -> Result<Vec<PartitionPlan>> {
    let rules = &Rules::new(source, saved, until_ms);
    let plan = |index| {
        let (archive, name) = (source.archive(service, saved.id, index), &saved.name);
        async move {
            let _permit = source.partition_permits.acquire().await;
            match Box::pin(partition(&archive, rules)).await {
                Err(BackupError::Conflict(why)) => {
                    Err(BackupError::Conflict(format!("{name}/{index}: {why}")))
                }
                // Groups are better off with most of their offsets than with none.
                Ok(plan) if !rules.skips_damage && !names::is_internal(name) => {
                    Ok(plan.or_empty(&rules.coverage, index))
                }
                plan => plan.map_err(|error| unavailable(format!("{name}/{index}: {error}"))),
            }
        }
    };
    try_all(CONCURRENT_PARTITIONS, (0..saved.partitions).map(plan).collect()).await
}

impl PartitionPlan {
    /// Before its first checkpoint, a compacted upload may rely on commits that become aborts. It
    /// would then lack keys that the partition always had.
    fn or_empty(self, coverage: &Coverage, index: i32) -> PartitionPlan {
        let is_accepted = self.head.as_ref().is_none_or(|head| coverage.accepts(index, head));
        if is_accepted || coverage.end(index) > 0 {
            return self;
        }
        let warning = format!(
            "partition {index} stays empty, because no checkpoint covers its transactions; to \
             restore its other records, add --skip-damaged"
        );
        let cut = Cut { until_ms: self.cut.until_ms, ..Cut::default() };
        PartitionPlan { cut, head: None, warnings: vec![warning] }
    }

    fn aborts_transactions(&self) -> bool {
        let Some((_, last_ms)) = self.head.as_ref().and_then(|head| head.all.commits_ms) else {
            return false;
        };
        let Cut { covered_end, unsettled_ms, .. } = self.cut;
        unsettled_ms.map_or(covered_end < self.cut.end, |(from_ms, _)| {
            last_ms >= from_ms || covered_end == 0
        })
    }
}

/// Returns the newest manifest that the checkpoint accepts, or else the newest readable one. The
/// flag tells whether anything was amiss.
pub(super) async fn choose_manifest(
    archive: &Archive,
    is_acceptable: impl Fn(&Head) -> bool,
) -> Result<Option<(Manifest, bool)>, RemoteError> {
    let ids = archive.store.list_ids(&archive.keys.manifests()).await?;
    choose_last(archive, ids, is_acceptable).await
}

async fn choose_last(
    archive: &Archive,
    mut ids: Vec<ObjectId>,
    is_acceptable: impl Fn(&Head) -> bool,
) -> Result<Option<(Manifest, bool)>, RemoteError> {
    let (mut fallback, mut damage) = (None, None);
    while let Some(id) = ids.pop() {
        // The loser of two attempts at one revision can arrive after a sweep took its objects.
        let has_rival = ids.last().is_some_and(|earlier| id.is_decided_by(*earlier));
        match archive.read_manifest(id).await {
            Ok((manifest, _))
                if has_rival && !audit::has_new_objects(archive, &manifest).await? => {}
            Ok((manifest, _)) if is_acceptable(&manifest.head) => {
                return Ok(Some((manifest, damage.is_some())))
            }
            Ok((manifest, _)) => fallback = fallback.or(Some((manifest, true))),
            Err(error) if error.is_damage() => damage = damage.or(Some(error)),
            Err(error) => return Err(error),
        }
    }
    match damage.filter(|_| fallback.is_none()) {
        Some(error) => Err(error),
        None => Ok(fallback),
    }
}

/// What decides how a topic's partitions are restored.
pub(super) struct Rules {
    coverage: Coverage,
    until_ms: Option<i64>,
    /// Whether the bucket must have everything that the checkpoint covers.
    is_complete: bool,
    skips_damage: bool,
    has_group_offsets: bool,
    /// Whether only the manifests that the checkpoint names are used.
    is_point: bool,
    /// Whether the plan checks that every object exists.
    pub checks_objects: bool,
}

impl Rules {
    pub fn new(source: &Source, saved: &TopicBackup, until_ms: Option<i64>) -> Rules {
        let config = TopicConfig::effective(&saved.configs, &source.settings.cluster);
        Rules {
            coverage: saved.coverage.clone(),
            until_ms,
            is_complete: !config.pauses_uploads,
            skips_damage: source.skips_damage,
            has_group_offsets: saved.name == names::CONSUMER_OFFSETS,
            is_point: source.point.is_some(),
            checks_objects: true,
        }
    }
}

/// Returns a manifest and a warning. Changes the cut if the checkpoint is of another history.
async fn choose(
    archive: &Archive,
    rules: &Rules,
    cut: &mut Cut,
) -> Result<Option<(Manifest, Option<String>)>, RemoteError> {
    let (index, covered_end) = (archive.keys.partition, cut.covered_end);
    let named = rules.coverage.manifest(index);
    if rules.is_point {
        let Some(id) = named else { return Ok(None) };
        return Ok(Some((archive.read_manifest(id).await?.0, None)));
    }
    let is_accepted = |head: &Head| rules.coverage.accepts(index, head);
    let Some((manifest, is_amiss)) = choose_manifest(archive, is_accepted).await? else {
        return Ok(None);
    };
    let head = &manifest.head;
    if let Some(until_ms) = rules.until_ms.filter(|&ms| ms < head.forked_ms) {
        let is_earlier = |head: &Head| head.forked_ms <= until_ms;
        // A leader that overlooked the earlier history wrote lower revisions in a higher term.
        let mut ids = archive.store.list_ids(&archive.keys.manifests()).await?;
        ids.sort_by_key(|id| id.revision);
        let earlier = choose_last(archive, ids, is_earlier).await?;
        let Some((earlier, is_amiss)) = earlier.filter(|(m, _)| is_earlier(&m.head)) else {
            let warning = format!("partition {index} lacks what a later forced recovery lost");
            return Ok(Some((manifest, Some(warning))));
        };
        let end = earlier.head.all.end;
        (cut.covered_end, cut.unsettled_ms) = (end, None);
        let mut warning = format!(
            "partition {index} has the records that were uploaded before its forced recovery, up \
             to offset {end}; the last transactions may be incomplete"
        );
        if is_amiss {
            warning += ", and a later manifest is corrupt";
        }
        if has_record_until(archive, &manifest, end, until_ms).await? {
            warning += "; the partition has more records from that time, which a restore without \
                        --until includes";
        }
        return Ok(Some((earlier, Some(warning))));
    }
    // A repair uploads everything after a missing object again, in several revisions.
    if let Some(id) = named.filter(|_| head.all.end < covered_end) {
        match archive.read_manifest(id).await {
            Ok((named, _)) if named.head.forked_ms == head.forked_ms => {
                return Ok(Some((named, None)));
            }
            Err(error) if !error.is_damage() => return Err(error),
            _ => {}
        }
    }
    // Compaction has removed the offsets that were current at the checkpoint.
    if rules.has_group_offsets && head.base.end > covered_end {
        let is_exact = |head: &Head| {
            is_accepted(head) && (head.base.end..=head.all.end).contains(&covered_end)
        };
        let exact = choose_manifest(archive, is_exact).await?.map(|(exact, _)| exact);
        if let Some(exact) = exact.filter(|exact| is_exact(&exact.head)) {
            return Ok(Some((exact, None)));
        }
    }
    let warning = format!("partition {index} has lost a manifest; check its newest records");
    Ok(Some((manifest, is_amiss.then_some(warning))))
}

/// Returns whether the next record from `offset` on is no later than `until_ms`, or may be.
async fn has_record_until(
    archive: &Archive,
    manifest: &Manifest,
    offset: i64,
    until_ms: i64,
) -> Result<bool, RemoteError> {
    match archive.offset_for_timestamp(manifest, offset..manifest.head.all.end, 0).await {
        Err(error) if error.is_damage() => Ok(true),
        next => Ok(next?.is_some_and(|record| record.timestamp_ms <= until_ms)),
    }
}

pub(super) async fn partition(archive: &Archive, rules: &Rules) -> Result<PartitionPlan> {
    let (index, Rules { coverage, until_ms, .. }) = (archive.keys.partition, rules);
    let (covered_end, unsettled_ms) = (coverage.end(index), coverage.unsettled_ms);
    let mut cut = Cut { covered_end, unsettled_ms, until_ms: *until_ms, ..Cut::default() };
    let tolerate = |damage: String| match rules.skips_damage {
        true => Ok(damage),
        false => Err(refusal(damage)),
    };
    let chosen = match choose(archive, rules, &mut cut).await {
        Err(error) if error.is_damage() => {
            let warning = tolerate(format!("partition {index} has no manifest: {error}"))?;
            return Ok(PartitionPlan { cut, head: None, warnings: vec![warning] });
        }
        chosen => chosen?,
    };
    let end = chosen.as_ref().map_or(0, |(manifest, _)| manifest.head.all.end);
    let (covered_end, mut warnings) = (cut.covered_end, Vec::new());
    if rules.is_complete && end < covered_end {
        warnings.push(tolerate(format!(
            "partition {index} reached offset {covered_end}, but the bucket ends at {end}"
        ))?);
    }
    let Some((manifest, caveat)) = chosen else {
        return Ok(PartitionPlan { cut, head: None, warnings });
    };
    warnings.extend(caveat);
    let start = manifest.head.all.start;
    (cut.manifest, cut.start, cut.stop, cut.end) = (Some(manifest.id), start, end, end);
    if let Some(until_ms) = *until_ms {
        if until_ms < manifest.head.base.newest_ms {
            let text =
                "it was compacted after that time, so keys that changed later may be missing";
            warnings.push(text.to_owned());
        }
        match cut_at(archive, &manifest, &mut cut, until_ms).await {
            Err(error) if error.is_damage() => {
                warnings.push(tolerate(error.to_string())?);
                cut_before_later_object(archive, &manifest, &mut cut, until_ms).await?;
            }
            result => result?,
        }
    }
    if rules.checks_objects {
        let links = audit::links(archive, &manifest, cut.start..cut.end).await?;
        if let Some(link) = audit::unlisted(archive, links).await?.first() {
            let error = RemoteError::NotFound(archive.keys.object(link.id));
            warnings.push(tolerate(error.to_string())?);
        }
    }
    Ok(PartitionPlan { cut, head: Some(manifest.head), warnings })
}

/// Approximates [`cut_at`] without reading any records.
async fn cut_before_later_object(
    archive: &Archive,
    manifest: &Manifest,
    cut: &mut Cut,
    until_ms: i64,
) -> Result<()> {
    let links = audit::links(archive, manifest, cut.start..cut.end).await?;
    let is_later = |link: &&Link| link.span.newest_ms > until_ms;
    let objects = links.all.iter().filter(|link| link.level == 0);
    let end = objects.filter(is_later).map(|link| link.span.start).min().unwrap_or(cut.end);
    // A shortened page keeps the time of its old end, so the object after it decides.
    let page = links.lost_pages.iter().filter(is_later).find(|page| page.span.end == end);
    cut.end = page.map_or(end, |page| page.span.start).max(cut.start);
    cut.stop = cut.end;
    Ok(())
}

/// Stops before the first later record, and ends after the last commit that is in time.
async fn cut_at(
    archive: &Archive,
    manifest: &Manifest,
    cut: &mut Cut,
    until_ms: i64,
) -> Result<(), RemoteError> {
    let late = archive
        .offset_for_timestamp(manifest, cut.start..cut.end, until_ms.saturating_add(1))
        .await?;
    let Some(stop) = late.map(|record| record.offset) else { return Ok(()) };
    (cut.stop, cut.end) = (stop, stop);
    let is_in_time = |span: &Span| {
        span.end > stop && span.commits_ms.is_some_and(|(first_ms, _)| first_ms <= until_ms)
    };
    if let Some(located) = archive.find_last(manifest, is_in_time).await? {
        for (header, batch) in batches(archive.clone().download(located).await?).flatten() {
            let is_commit =
                header.is_control() && Marker::parse(&header, &batch).is_ok_and(|m| m.commit);
            if is_commit && header.max_timestamp_ms <= until_ms {
                cut.end = cut.end.max(header.next_offset());
            }
        }
    }
    Ok(())
}
