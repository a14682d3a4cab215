//! Requests uploads before their time: for `storage flush`, and before a topic is deleted.

use std::time::Duration;

use headrace_wire::CollectOrdered;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use crate::checkpoint::{ask_leaders, LEADERSHIP_POLL};
use crate::error::{unavailable, BackupError, Result};
use crate::messages::{FlushProgress, FlushTicket, Positions, Request};
use crate::service::{Checkpoints, Service};
use crate::tracking::is_uploaded;

const FLUSH_WAIT: Duration = Duration::from_secs(3);

/// Waits until the records of these topics are uploaded, or an upload fails. A checkpoint follows
/// only if they have commits, because it makes every partition of the cluster upload.
pub(crate) async fn save_tails(service: &Service, topics: &[Uuid]) {
    let image = service.node().image();
    let is_saved = |id| image.topic_by_id(id).is_some_and(|topic| is_uploaded(topic));
    if image.storage().url.is_none() || !topics.iter().copied().any(is_saved) {
        return;
    }
    let positions = service.ask_all::<Positions>(|_| Request::Positions).await;
    let mut led: Vec<_> = positions.into_values().flatten().flat_map(|all| all.led).collect();
    // A deposed leader may answer too, and the last entry of a partition wins.
    led.sort_by_key(|&(_, epoch, ..)| epoch);
    let mut waiting = led.into_iter().map(|(group, _, end, _)| (group, end)).collect_map();
    waiting.retain(|&group, &mut end| {
        let topic = image.group(group).map(|(topic, ..)| topic);
        end > 0 && topic.is_some_and(|topic| topics.contains(&topic.id) && is_uploaded(topic))
    });
    let (mut needs_checkpoint, mut polls) = (false, 0);
    while !waiting.is_empty() {
        sleep(Duration::from_millis((10 << polls.min(5)) - 10)).await;
        let request =
            Request::Upload { targets: waiting.clone().into_iter().collect(), vanished: None };
        for (_, flushed) in ask_leaders(service, request).await {
            needs_checkpoint |= flushed.is_done && flushed.has_commits;
            if flushed.is_done || flushed.error.is_some() {
                waiting.remove(&flushed.group);
            }
        }
        polls += 1;
    }
    let mut ticket = None;
    while needs_checkpoint {
        let Ok(progress) = flush(service, ticket).await else { return };
        (needs_checkpoint, ticket) = (!progress.is_done, progress.ticket);
    }
}

/// Forwards a flush to the controller.
pub(crate) async fn flush(service: &Service, ticket: Option<FlushTicket>) -> Result<FlushProgress> {
    service.bucket(&service.node().image())?;
    let response = match service.node().controller() {
        Some(controller) => service.ask(controller, &Request::Flush(ticket)).await,
        None => Err(unavailable("the cluster has no controller")),
    };
    if response.is_err() {
        sleep(LEADERSHIP_POLL).await;
    }
    let pending = |error: BackupError| FlushProgress {
        is_done: false,
        ticket,
        waiting_for: Some(error.to_string()),
    };
    Ok(response.unwrap_or_else(pending))
}

/// Runs on the controller.
pub(crate) async fn await_flush(
    service: &Service,
    ticket: Option<FlushTicket>,
) -> Result<FlushProgress> {
    let epoch =
        service.controller_epoch().filter(|&epoch| epoch == service.checkpoints.borrow().epoch);
    let epoch = epoch.ok_or_else(|| unavailable("the controller is changing"))?;
    let mut number =
        ticket.filter(|ticket| ticket.epoch == epoch).map_or(0, |ticket| ticket.number);
    service.checkpoints.send_modify(|state| {
        if !(1..=state.requested).contains(&number) {
            state.requested += 1;
            number = state.requested;
        }
    });
    let is_done = |state: &Checkpoints| state.epoch == epoch && state.completed >= number;
    let mut changes = service.checkpoints.subscribe();
    let _ = timeout(FLUSH_WAIT, changes.wait_for(is_done)).await.is_ok();
    let state = changes.borrow().clone();
    let ticket = Some(FlushTicket { epoch, number });
    let waiting_for =
        state.waiting_for.clone().or(state.error.clone()).filter(|_| !is_done(&state));
    Ok(FlushProgress { is_done: is_done(&state), ticket, waiting_for })
}
