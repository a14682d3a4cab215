//! The controller's part: saves the metadata, and takes the checkpoints that keep restored
//! transactions whole.
//!
//! A checkpoint reads the transaction coordinators' horizons, then every high watermark, then the
//! horizons again. A transaction that was decided outside the horizons has either all of its
//! markers below those offsets, or none. The checkpoint is saved once the uploads have reached
//! them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::controller::names::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use headrace_cluster::controller::properties::TopicConfig;
use headrace_cluster::image::{Image, Topic};
use headrace_cluster::{NodeId, ReplicaGroupId};
use headrace_tier::{Backup, Coverage, ObjectId};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout, Instant};
use uuid::Uuid;

use crate::catalog::{Catalog, SAVE_INTERVAL, VANISHED};
use crate::error::{unavailable, BackupError, Result};
use crate::messages::{CoordinatorHorizon, Flushed, Positions, Request};
use crate::service::{backoff, millis, Checkpoints, Service};
use crate::sweep;
use crate::tracking::is_uploaded;

pub(crate) const LEADERSHIP_POLL: Duration = Duration::from_millis(500);
const COORDINATOR_CHANGED: &str = "a transaction coordinator has changed";
const UNSETTLED: &str =
    "committed transactions are still writing their markers, or the nodes' clocks disagree";
const PAUSED: &str = "uploads are paused, because the cluster has remote.log.copy.disable=true";
/// How far apart the coordinators' clocks and the unsettled decisions may be. A coordinator keeps
/// its clock until that is up to 40 s from the cluster's median, in either direction.
const MAX_SPREAD_MS: i64 = 90_000;

type Horizons = BTreeMap<ReplicaGroupId, CoordinatorHorizon>;
type Ends = BTreeMap<ReplicaGroupId, i64>;

struct Watermarks {
    ends: Ends,
    epochs: BTreeMap<ReplicaGroupId, i32>,
    /// The manifests of the partitions whose uploads are paused.
    paused: BTreeMap<ReplicaGroupId, ObjectId>,
}

pub(crate) async fn run(service: Arc<Service>) {
    loop {
        let image = service.image_where(|image| image.storage().url.is_some()).await;
        let Some(epoch) = service.controller_epoch() else {
            sleep(LEADERSHIP_POLL).await;
            continue;
        };
        let since_ms = service.now_ms();
        // A new bucket in the same epoch must not complete the flushes of the old one.
        service.checkpoints.send_modify(|state| {
            let requested = if state.epoch == epoch { state.requested } else { 0 };
            *state = Checkpoints { epoch, since_ms, requested, ..Default::default() };
        });
        let is_current = || {
            let storage = service.node().image().storage().clone();
            service.controller_epoch() == Some(epoch)
                && (&storage.url, storage.generation)
                    == (&image.storage().url, image.storage().generation)
        };
        let deposed = async {
            while is_current() {
                sleep(LEADERSHIP_POLL).await;
            }
        };
        tokio::select! {
            biased;
            () = deposed => {}
            () = lead(&service, epoch) => {}
        }
    }
}

async fn lead(service: &Service, epoch: i32) {
    let report = |error: Option<BackupError>| {
        service.checkpoints.send_modify(|state| state.error = error.map(|e| e.to_string()));
    };
    let (mut failures, mut damaged_reads) = (0, 0);
    let catalog = loop {
        match Catalog::open(service, epoch, &mut damaged_reads).await {
            Ok(catalog) => break catalog,
            Err(error) => report(Some(error)),
        }
        sleep(backoff(failures)).await;
        failures += 1;
    };
    service.checkpoints.send_modify(|state| state.checkpoint_ms = catalog.saved.checkpoint_ms);
    let catalog = Mutex::new(catalog);
    let save_changes = async {
        loop {
            report(catalog.lock().await.save(service, |_| {}).await.err());
            let interval = millis(service.node().image().cluster().upload_interval_ms);
            sleep(SAVE_INTERVAL.min(interval)).await;
        }
    };
    let sweeps = sweep::cluster(service, &catalog);
    tokio::join!(save_changes, take_checkpoints(service, &catalog), sweeps);
}

async fn take_checkpoints(service: &Service, catalog: &Mutex<Catalog>) {
    let (mut changes, mut failures) = (service.checkpoints.subscribe(), 0);
    loop {
        let Checkpoints { requested, completed, .. } = *changes.borrow_and_update();
        let interval = millis(service.node().image().cluster().upload_interval_ms);
        let started = Instant::now();
        match checkpoint(service, catalog, requested > completed).await {
            Ok(checkpoint_ms) => {
                failures = 0;
                service.checkpoints.send_modify(|state| {
                    (state.completed, state.checkpoint_ms) = (requested, checkpoint_ms);
                    state.waiting_for = is_paused(&service.node().image()).then(|| PAUSED.into());
                });
                let is_requested = |state: &Checkpoints| state.requested > requested;
                let pause = interval.saturating_sub(started.elapsed()).max(interval / 2);
                let _ = timeout(pause, changes.wait_for(is_requested)).await.is_ok();
            }
            Err(error) => {
                wait_for(service, error.to_string());
                sleep(backoff(failures).min(interval)).await;
                failures += 1;
            }
        }
    }
}

/// Returns whether the cluster has paused all uploads. Its checkpoints then cover nothing.
fn is_paused(image: &Image) -> bool {
    TopicConfig::effective(&BTreeMap::new(), &image.cluster().overrides).pauses_uploads
        && !image.topics().any(|topic| is_uploaded(topic))
}

fn wait_for(service: &Service, obstacle: String) {
    service.checkpoints.send_modify(|state| state.waiting_for = Some(obstacle));
}

fn name(image: &Image, group: ReplicaGroupId) -> String {
    image
        .group(group)
        .map_or_else(String::new, |(topic, index, _)| format!("{}/{index}", topic.name))
}

/// Returns the time before which everything is saved. A flush also covers every transaction that
/// was decided before it.
async fn checkpoint(
    service: &Service,
    catalog: &Mutex<Catalog>,
    is_flush: bool,
) -> Result<Option<i64>> {
    let started_ms = service.now_ms();
    let mut before = horizons(service).await?;
    let decided_ms = before.values().map(|horizon| horizon.now_ms).max().filter(|_| is_flush);
    let mut polls = 0;
    while before.values().any(|horizon| Some(horizon.unsettled_ms.0) <= decided_ms) {
        wait_for(service, UNSETTLED.to_owned());
        sleep(Duration::from_millis(2 << polls.min(8))).await;
        (before, polls) = (later_horizons(service, &before).await?, polls + 1);
    }
    let reading = Instant::now();
    let image = service.current_image().await?;
    // Offsets are read first. A group then never skips input whose output the checkpoint lacks.
    let first = high_watermarks(service, &image).await?.ends;
    let Watermarks { mut ends, epochs, paused } = high_watermarks(service, &image).await?;
    let offsets = image.topic(CONSUMER_OFFSETS).into_iter().flat_map(|topic| &topic.partitions);
    ends.extend(offsets.filter_map(|p| Some((p.group, *first.get(&p.group)?))));
    let after = later_horizons(service, &before).await?;
    if before.values().any(|horizon| epochs.get(&horizon.group) != Some(&horizon.epoch)) {
        return Err(unavailable(COORDINATOR_CHANGED));
    }
    let from_ms = before.values().map(|horizon| horizon.unsettled_ms.0).min();
    let to_ms = before.values().chain(after.values()).map(|horizon| horizon.unsettled_ms.1).max();
    let (unsettled_ms, reading_ms) = (from_ms.zip(to_ms), reading.elapsed().as_millis() as i64);
    if let Some(range_ms) = unsettled_ms {
        let catalog = catalog.lock().await;
        // Deleted and paused topics keep their old ranges.
        let is_covered = |id| image.topic_by_id(id).is_some_and(|topic| is_uploaded(topic));
        let covered = catalog.saved.topics.iter().filter(|topic| is_covered(topic.id));
        check_range(range_ms, reading_ms, covered.filter_map(|t| t.coverage.unsettled_ms))?;
    }
    let coverage = |topic: &Arc<Topic>| {
        let ends = topic.partitions.iter().map(|partition| ends[&partition.group]).collect();
        let (checkpoint_ms, manifests) = (Some(started_ms), Vec::new());
        (topic.id, Coverage { ends, unsettled_ms, checkpoint_ms, manifests })
    };
    let mut coverages = image.topics().filter(|t| is_uploaded(t)).map(coverage).collect();
    let vanished = catalog.lock().await.vanished;
    await_uploads(service, ends, &epochs, vanished, &mut coverages).await?;
    let mut catalog = catalog.lock().await;
    if catalog.vanished != vanished {
        return Err(unavailable(VANISHED));
    }
    let contested_ms = catalog.find_copy(service).await?;
    service.checkpoints.send_modify(|state| state.is_contested = contested_ms.is_some());
    let amend = |backup: &mut Backup| {
        backup.checkpoint_ms = (!is_paused(&image)).then_some(started_ms).or(backup.checkpoint_ms);
        backup.contested_ms = contested_ms;
        for topic in &mut backup.topics {
            if let Some(coverage) = coverages.remove(&topic.id) {
                topic.coverage = coverage;
            } else if let Some(current) = image.topic_by_id(topic.id) {
                // Retention continues in a paused topic, and sweeps must be able to follow it.
                let ids = (0..)
                    .zip(&current.partitions)
                    .filter_map(|(i, p)| Some((i, *paused.get(&p.group)?)));
                ids.for_each(|(index, id)| topic.coverage.set_manifest(index, id));
            }
        }
    };
    catalog.save(service, amend).await?;
    catalog.vanished = None;
    Ok(catalog.saved.checkpoint_ms)
}

/// A restore aborts every commit in the range, even one that an earlier checkpoint covered. So the
/// range must be narrow, and must not return to times that have just been settled.
fn check_range(
    (from_ms, to_ms): (i64, i64),
    reading_ms: i64,
    mut previous: impl Iterator<Item = (i64, i64)>,
) -> Result<()> {
    if to_ms - from_ms > reading_ms + MAX_SPREAD_MS {
        return Err(unavailable(UNSETTLED));
    }
    // After a longer step, waiting could stop the checkpoints for as long as the clocks were ahead.
    let is_just_ahead = |(ms, _): (i64, i64)| (1..=2 * MAX_SPREAD_MS).contains(&(ms - from_ms));
    match previous.any(is_just_ahead) {
        true => Err(unavailable("a transaction coordinator's clock is behind the last checkpoint")),
        false => Ok(()),
    }
}

/// Returns the horizon of every transaction coordinator.
async fn horizons(service: &Service) -> Result<Horizons> {
    let image = service.current_image().await?;
    let Some(topic) = image.topic(TRANSACTION_STATE) else { return Ok(Horizons::new()) };
    let responses = service.ask_all::<Vec<CoordinatorHorizon>>(|_| Request::Horizons).await;
    let mut all: Vec<_> = responses.into_values().flatten().flatten().collect();
    all.sort_by_key(|horizon| horizon.epoch);
    let horizons: Horizons = all.into_iter().map(|horizon| (horizon.group, horizon)).collect();
    match topic.partitions.iter().find(|partition| !horizons.contains_key(&partition.group)) {
        Some(partition) => {
            Err(unavailable(format!("{} has no coordinator", name(&image, partition.group))))
        }
        None => Ok(horizons),
    }
}

/// Fails if a coordinator has reloaded since `earlier`, because its clock may have moved back.
async fn later_horizons(service: &Service, earlier: &Horizons) -> Result<Horizons> {
    let later = horizons(service).await?;
    let run = |h: &CoordinatorHorizon| (h.group, h.epoch, h.loaded_ms);
    match earlier.values().map(run).eq(later.values().map(run)) {
        true => Ok(later),
        false => Err(unavailable(COORDINATOR_CHANGED)),
    }
}

/// Returns each partition's high watermark and leader epoch. A majority in the leader's term proves
/// that no later leader had committed anything at the time of the call.
async fn high_watermarks(service: &Service, image: &Image) -> Result<Watermarks> {
    let responses = service.ask_all::<Positions>(|_| Request::Positions).await;
    let mut terms: BTreeMap<(ReplicaGroupId, NodeId), i32> = BTreeMap::new();
    let (mut led, mut manifests) = (Vec::new(), BTreeMap::new());
    for (node, positions) in responses {
        let positions = positions.unwrap_or_default();
        terms.extend(positions.epochs.into_iter().map(|(group, term)| ((group, node), term)));
        led.extend(positions.led.into_iter().map(|position| (node, position)));
        manifests.extend(positions.paused.into_iter().map(|(group, id)| ((group, node), id)));
    }
    led.sort_by_key(|&(_, (_, epoch, ..))| epoch);
    let (mut ends, mut epochs, mut paused) = (Ends::new(), BTreeMap::new(), BTreeMap::new());
    for (leader, (group, epoch, end, voters)) in led {
        let agreeing = voters.iter().filter(|&&node| terms.get(&(group, node)) == Some(&epoch));
        if agreeing.count() > voters.len() / 2 {
            ends.insert(group, end);
            epochs.insert(group, epoch);
            paused.extend(manifests.get(&(group, leader)).map(|&id| (group, id)));
        }
    }
    let mut needed = image.topics().filter(|topic| is_uploaded(topic)).flat_map(|t| &t.partitions);
    match needed.find(|partition| !ends.contains_key(&partition.group)) {
        Some(partition) => {
            Err(unavailable(format!("{} has no leader", name(image, partition.group))))
        }
        None => Ok(Watermarks { ends, epochs, paused }),
    }
}

/// Returns the upload progress that each partition's leader reports, with its epoch. A replica that
/// has been deposed, or overruled by a forced recovery, would report an obsolete manifest.
pub(crate) async fn ask_leaders(service: &Service, request: Request) -> Vec<(i32, Flushed)> {
    let mut progress = Vec::new();
    for (node, response) in service.ask_all::<Vec<Flushed>>(|_| request.clone()).await {
        progress.extend(response.into_iter().flatten().filter_map(|flushed| {
            let info = service.node().leader(flushed.group).filter(|info| info.leader == node)?;
            Some((info.epoch, flushed))
        }));
    }
    progress
}

/// Drops the coverage of topics that were paused or deleted meanwhile. They keep their last one.
async fn await_uploads(
    service: &Service,
    mut waiting: Ends,
    epochs: &BTreeMap<ReplicaGroupId, i32>,
    vanished: Option<ObjectId>,
    coverages: &mut BTreeMap<Uuid, Coverage>,
) -> Result<()> {
    let mut is_overtaken = false;
    for polls in 0.. {
        let image = service.node().image();
        coverages.retain(|&id, _| image.topic_by_id(id).is_some_and(|topic| is_uploaded(topic)));
        let is_needed =
            |group| image.group(group).is_some_and(|(t, ..)| coverages.contains_key(&t.id));
        waiting.retain(|&group, &mut end| end > 0 && is_needed(group));
        let Some(&first) = waiting.keys().next() else { break };
        let targets = waiting.iter().map(|(&group, &end)| (group, end)).collect();
        let progress = ask_leaders(service, Request::Upload { targets, vanished }).await;
        if progress.iter().any(|(epoch, flushed)| Some(epoch) < epochs.get(&flushed.group)) {
            return Err(unavailable("a partition's leader has changed"));
        }
        let mut obstacle =
            format!("{} is uploading (partitions left: {})", name(&image, first), waiting.len());
        for (_, Flushed { group, is_done, compacted, manifest, error, .. }) in progress {
            let Some((topic, index, _)) = image.group(group) else { continue };
            if let Some(coverage) = coverages.get_mut(&topic.id).filter(|_| is_done) {
                is_overtaken |= compacted.is_some_and(|head| !coverage.accepts(index, &head));
                manifest.inspect(|&id| coverage.set_manifest(index, id));
                waiting.remove(&group);
            } else if let Some(error) = error {
                obstacle = format!("{}: {error}", name(&image, group));
            }
        }
        if !waiting.is_empty() {
            wait_for(service, obstacle);
            sleep(Duration::from_millis(50 << polls.min(5))).await;
        }
    }
    match is_overtaken {
        true => Err(unavailable("compaction has overtaken the checkpoint")),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 1_800_000_000_000;
    const HOUR_MS: i64 = 3_600_000;

    /// The times are relative to the start of the previous checkpoint's range.
    fn is_accepted(from_ms: i64, to_ms: i64, reading_ms: i64) -> bool {
        let previous = std::iter::once((NOW_MS, NOW_MS + 5));
        check_range((NOW_MS + from_ms, NOW_MS + to_ms), reading_ms, previous).is_ok()
    }

    #[test]
    fn a_range_may_advance_or_stay_however_long_its_reading_takes() {
        assert!(is_accepted(1_000, 1_005, 5));
        assert!(is_accepted(0, 80_000, 5));
        assert!(is_accepted(1_000, 201_000, 200_000));
    }

    #[test]
    fn clocks_that_disagree_do_not_make_a_range() {
        assert!(!is_accepted(-HOUR_MS, 1_000, 5));
        assert!(!is_accepted(1_000, HOUR_MS, 5));
        assert!(!is_accepted(-2 * HOUR_MS, -HOUR_MS, 5));
    }

    #[test]
    fn a_checkpoint_waits_after_a_short_step_back_but_not_after_a_long_one() {
        assert!(!is_accepted(-1, 1_000, 5));
        assert!(!is_accepted(-5_000, -4_995, 5));
        assert!(is_accepted(-HOUR_MS, 5 - HOUR_MS, 5));
    }
}
