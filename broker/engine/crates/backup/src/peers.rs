//! Responds to the requests of other nodes' backup services.

use std::sync::Arc;

use bytes::Bytes;
use headrace_cluster::controller::names::TRANSACTION_STATE;
use headrace_cluster::ReplicaGroupId;
use headrace_tier::ObjectId;
use serde::Serialize;

use crate::error::Result;
use crate::messages::{CoordinatorHorizon, Flushed, Positions, Request, FRAME_KEY};
use crate::service::{lock, Service};
use crate::tracking::{is_uploaded, Replica};
use crate::{faults, flush, probe, restore, status};

pub(crate) async fn handle(service: &Arc<Service>, frame: &[u8]) -> Result<Bytes, String> {
    let body = frame.get(FRAME_KEY.len()..).unwrap_or_default();
    match serde_json::from_slice(body).map_err(|error| error.to_string())? {
        Request::Horizons => encode(Ok(horizons(service).await)),
        Request::Positions => encode(Ok(positions(service))),
        Request::Upload { targets, vanished } => encode(Ok(upload(service, targets, vanished))),
        Request::Status => encode(Ok(status::local(service))),
        Request::Flush(ticket) => encode(flush::await_flush(service, ticket).await),
        Request::ProbeWrite { url, key } => encode(probe::write(service, &url, &key).await),
        Request::ProbeRead { url, keys, own } => {
            encode(probe::read(service, &url, &keys, own).await)
        }
        Request::Unreadable { group, offset } => {
            faults::check(service, group, offset);
            encode(Ok(()))
        }
        Request::ImportOffsets { group, offsets } => {
            encode(restore::import_offsets(service, group, offsets).await)
        }
    }
}

fn encode<T: Serialize>(response: Result<T>) -> Result<Bytes, String> {
    serde_json::to_vec(&response).map(Bytes::from).map_err(|error| error.to_string())
}

async fn horizons(service: &Service) -> Vec<CoordinatorHorizon> {
    let (image, mut horizons) = (service.node().image(), Vec::new());
    let partitions = image.topic(TRANSACTION_STATE).map_or(&[][..], |topic| &topic.partitions);
    for (index, partition) in (0..).zip(partitions) {
        if let Some((horizon, epoch)) = service.coordinators.transactions.horizon(index).await {
            horizons.push(CoordinatorHorizon {
                group: partition.group,
                epoch,
                loaded_ms: horizon.loaded_ms,
                now_ms: horizon.now_ms,
                unsettled_ms: horizon.unsettled_ms,
            });
        }
    }
    horizons
}

fn positions(service: &Service) -> Positions {
    let (image, mut positions) = (service.node().image(), Positions::default());
    for handle in service.node().partitions() {
        let (group, offsets) = (handle.group(), handle.offsets());
        positions.epochs.push((group, offsets.epoch));
        if offsets.is_leader {
            positions.led.push((group, offsets.epoch, offsets.high_watermark, handle.voters()));
            let paused = Replica::of(&image, handle).filter(|replica| !is_uploaded(&replica.topic));
            positions.paused.extend(paused.and_then(|r| Some((group, r.uploaded()?.manifest.id))));
        }
    }
    positions
}

fn upload(
    service: &Service,
    targets: Vec<(ReplicaGroupId, i64)>,
    vanished: Option<ObjectId>,
) -> Vec<Flushed> {
    let (image, mut all) = (service.node().image(), lock(&service.tracked));
    let progress = |(group, end)| {
        let handle = service.node().partition(group).filter(|handle| handle.offsets().is_leader)?;
        let (replica, tracked) = (Replica::of(&image, handle)?, all.get_mut(&group)?);
        // Records acknowledged from the page cache, or lost in a forced recovery, may never return.
        let end = replica.handle.offsets().log_end.min(end);
        if std::mem::replace(&mut tracked.flush_to, end) != end {
            service.wakeup.notify_one();
        }
        if vanished.is_some() && std::mem::replace(&mut tracked.vanished, vanished) != vanished {
            tracked.needs_revision = true;
        }
        let is_checked = vanished.is_none() || !tracked.needs_revision;
        let uploaded = replica.uploaded();
        let head = uploaded.as_ref().map(|uploaded| &uploaded.head);
        Some(Flushed {
            group,
            is_done: is_checked && head.map_or(0, |head| head.all.end) >= end,
            compacted: head.filter(|head| head.base.commit_ms >= 0).cloned(),
            manifest: uploaded.as_ref().map(|uploaded| uploaded.manifest.id),
            has_commits: head.is_some_and(|head| head.all.commits_ms.is_some()),
            error: tracked.error.clone(),
        })
    };
    targets.into_iter().filter_map(progress).collect()
}
