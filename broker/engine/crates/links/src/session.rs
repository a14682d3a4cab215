//! The task of a linked partition: follows its topic's state and performs changes of owner.

use std::convert::Infallible;
use std::future::{pending, Future};
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::controller::links::{Event, LinkMode, MirrorState, Report};
use headrace_cluster::{Acks, AppendOptions, PartitionError};
use headrace_coordinators::ServiceDeps;
use headrace_wire::marker::Marker;
use headrace_wire::ErrorCode;
use tokio::time::{sleep, sleep_until, Instant};
use uuid::Uuid;

use crate::error::{retry, LinkError, Result};
use crate::partition::{rejection, Agreement, LinkedPartition, Route};
use crate::reporter::Reporter;
use crate::{local, mirror, reverse};

/// How long a change of owner may hold writes before it is canceled.
const HOLD_LIMIT: Duration = Duration::from_secs(5);
/// A drained partition waits longer, so that the cause comes from one that has not drained.
const DRAINED_GRACE: Duration = Duration::from_secs(1);
const MIN_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// The part of the metadata that determines what a partition does.
#[derive(Clone, Debug, PartialEq)]
struct Plan {
    state: MirrorState,
    version: u64,
    mode: LinkMode,
    /// Why nothing is copied.
    stopped: Option<String>,
    /// The partition's end offset at the last change of owner.
    changed_at: i64,
    /// A leader of this partition has completed its failover.
    has_failed_over: bool,
}

pub(crate) struct Session {
    pub partition: Arc<LinkedPartition>,
    pub topic_id: Uuid,
    pub deps: ServiceDeps,
    pub reporter: Reporter,
}

/// Fails the remaining writes when the task is aborted.
impl Drop for Session {
    fn drop(&mut self) {
        self.partition.agreement.send_modify(|agreement| agreement.is_abandoned = true);
        self.partition.set_route(Route::Reject(PartitionError::NotLeader { leader: None }));
    }
}

impl Session {
    /// Runs until the topic is no longer linked, or until the task is aborted.
    pub async fn run(self) {
        // The previous leader may have acted on newer metadata than this node has.
        self.reporter.send(None).await;
        let mut changes = self.deps.node.image_changes();
        while let Some(plan) = self.plan() {
            let (link, partition) = (&self.partition.client.name, &self.partition.remote);
            tracing::info!(link, %partition, state = ?plan.state, "link state applied");
            let changed = async {
                while changes.changed().await.is_ok() && self.plan().as_ref() == Some(&plan) {}
            };
            tokio::select! {
                () = changed => {}
                never = Box::pin(self.follow(&plan)) => match never {},
            }
            if changes.has_changed().is_err() {
                return;
            }
        }
        if self.deps.node.image().topic_by_id(self.topic_id).is_some() {
            self.take_over();
        }
    }

    fn plan(&self) -> Option<Plan> {
        let image = self.deps.node.image();
        let mirror = image.topic_by_id(self.topic_id)?.mirror.as_ref()?;
        let (link, index) = (image.links().get(&mirror.link)?, self.partition.remote.index);
        Some(Plan {
            state: mirror.state,
            version: mirror.version,
            mode: link.settings.mode,
            stopped: mirror.error.clone().or(link.paused.then(|| "the link is paused".to_owned())),
            changed_at: mirror.ends.get(&index).copied().unwrap_or(0),
            has_failed_over: mirror.state == MirrorState::FailingOver
                && mirror.drained.contains_key(&index),
        })
    }

    fn take_over(&self) {
        self.reset(true);
        self.partition.set_route(Route::Local);
    }

    /// Forgets what the previous plan has established.
    fn reset(&self, is_abandoned: bool) {
        self.partition.agreement.send_modify(|agreement| {
            *agreement = Agreement { end: None, round: agreement.round, is_abandoned };
        });
    }

    async fn follow(&self, plan: &Plan) -> Infallible {
        let (partition, disk) = (&self.partition, &*self.deps.disk);
        let mirror = self.repeat(plan, || mirror::run(partition, &self.deps, plan.changed_at));
        let reverse = self.repeat(plan, || reverse::run(partition, disk, plan.changed_at));
        match plan.state {
            MirrorState::Mirroring => {
                self.reset(plan.stopped.is_some());
                partition.set_route(self.mirror_route(plan));
                mirror.await
            }
            MirrorState::Switching => {
                self.reset(false);
                partition.set_route(Route::Hold);
                tokio::join!(mirror, self.hand_over(plan, self.drain_source())).0
            }
            MirrorState::Reversed => {
                self.take_over();
                reverse.await
            }
            MirrorState::Returning => {
                self.reset(true);
                partition.set_route(Route::Hold);
                tokio::join!(reverse, self.hand_over(plan, self.drain_local())).0
            }
            MirrorState::FailingOver if !plan.has_failed_over => {
                self.reset(true);
                partition.set_route(Route::Hold);
                let end = retry(|| self.abort_transactions()).await;
                self.report(plan, Event::Drained { partition: partition.remote.index, end }).await
            }
            MirrorState::FailingOver | MirrorState::FailedOver | MirrorState::Switched => {
                self.take_over();
                partition.state().error = None;
                pending().await
            }
        }
    }

    fn mirror_route(&self, plan: &Plan) -> Route {
        let (topic, link) = (&self.partition.remote.topic, &self.partition.client.name);
        let (code, reason) = match (plan.mode, &plan.stopped) {
            (LinkMode::Migration, None) => return Route::Forward,
            (LinkMode::Migration, Some(cause)) => {
                (ErrorCode::NotEnoughReplicas, format!("link {link:?} has stopped: {cause}"))
            }
            (LinkMode::Standby, _) => (
                ErrorCode::PolicyViolation,
                format!(
                    "topic {topic:?} is a read-only mirror; write to the source cluster, or \
                     promote it with: headrace link failover {link} --topic {topic}"
                ),
            ),
        };
        Route::Reject(rejection(code, reason))
    }

    /// Restarts a copy after each failure, unless it is fatal.
    async fn repeat<F>(&self, plan: &Plan, copy: impl Fn() -> F) -> Infallible
    where
        F: Future<Output = Result<Infallible>>,
    {
        let mut backoff = MIN_BACKOFF;
        while plan.stopped.is_none() {
            let round = self.partition.agreement.borrow().round;
            let Err(error) = Box::pin(copy()).await;
            self.partition.record_error(&error);
            if let LinkError::Fatal(reason) = error {
                let partition = &self.partition.remote;
                tracing::error!(%partition, reason, "link stopped copying a topic");
                let reason = format!("partition {}: {reason}", partition.index);
                return self.report(plan, Event::Failed(reason)).await;
            }
            let has_progressed = self.partition.agreement.borrow().round > round + 1;
            backoff = if has_progressed { MIN_BACKOFF } else { (backoff * 2).min(MAX_BACKOFF) };
            sleep(backoff).await;
        }
        pending().await
    }

    /// Reports an event, and waits for the plan to change.
    async fn report(&self, plan: &Plan, event: Event) -> Infallible {
        let report = Report { topic_id: self.topic_id, version: plan.version, event };
        self.reporter.send(Some(report)).await;
        pending().await
    }

    /// Reports the partition as drained, or cancels the change of owner if it takes too long.
    async fn hand_over(&self, plan: &Plan, drain: impl Future<Output = i64>) -> Infallible {
        let (index, deadline) = (self.partition.remote.index, Instant::now() + HOLD_LIMIT);
        let reason = match tokio::time::timeout_at(deadline, drain).await {
            Ok(end) => {
                let report = self.report(plan, Event::Drained { partition: index, end });
                tokio::select! {
                    never = report => return never,
                    () = sleep_until(deadline + DRAINED_GRACE) => {}
                }
                "a partition has no leader, or its leader did not respond".to_owned()
            }
            Err(_) => {
                let offsets = self.partition.handle.offsets();
                let cause = match self.partition.state().error.clone() {
                    Some(error) => error,
                    None if offsets.last_stable < offsets.high_watermark => {
                        format!("a transaction has been open since offset {}", offsets.last_stable)
                    }
                    None => "it did not catch up".to_owned(),
                };
                format!(
                    "partition {index} was not ready within {} s: {cause}",
                    HOLD_LIMIT.as_secs()
                )
            }
        };
        self.report(plan, Event::Canceled(reason)).await
    }

    async fn await_writes(&self) {
        let _ = self.partition.in_flight.subscribe().wait_for(|count| *count == 0).await;
    }

    async fn await_agreement(&self, end: i64) {
        let _ = self.partition.agreement.subscribe().wait_for(|a| a.end >= Some(end)).await;
    }

    /// Waits until the mirror has everything that the source has, and no open transaction.
    async fn drain_source(&self) -> i64 {
        let LinkedPartition { client, remote, handle, .. } = &*self.partition;
        self.await_writes().await;
        loop {
            let mirrored = handle.offsets().high_watermark;
            let end = self.partition.source_log_end().await;
            if end < mirrored {
                // Either this broker is out of date, or the mirror will report a truncation.
                client.source.forget_leader(remote);
                sleep(MIN_BACKOFF).await;
                continue;
            }
            // The source may discard an uncommitted tail, so its end is read again.
            if tokio::time::timeout(MAX_BACKOFF, self.await_agreement(end)).await.is_ok() {
                let is_stable = |o: &headrace_cluster::Offsets| o.last_stable == o.log_end;
                return local::wait(handle, is_stable).await.log_end;
            }
        }
    }

    /// Waits until the source has everything that was written here.
    async fn drain_local(&self) -> i64 {
        self.await_writes().await;
        let appended = self.partition.state().local_end;
        let end = local::committed_end(&self.partition.handle, appended).await;
        self.await_agreement(end).await;
        end
    }

    /// Aborts the transactions whose coordinator was at the source, and returns the previous end.
    async fn abort_transactions(&self) -> Result<i64> {
        let LinkedPartition { handle, epoch, .. } = &*self.partition;
        // Orders this after the mirror's last appends.
        handle.confirm_leadership(*epoch).await?;
        let end = local::committed_end(handle, 0).await;
        // The list of producers reflects uncommitted markers, so only the last stable offset is
        // proof.
        let stable = || local::wait(handle, |offsets| offsets.last_stable == offsets.log_end);
        while tokio::time::timeout(MIN_BACKOFF, stable()).await.is_err() {
            let producers = handle.producers().await?;
            for producer in producers.iter().filter(|p| p.txn_start_offset.is_some()) {
                let marker = Marker {
                    producer_id: producer.producer_id,
                    producer_epoch: producer.epoch,
                    commit: false,
                    coordinator_epoch: producer.coordinator_epoch.max(0),
                };
                let options = AppendOptions::new(Acks::All).in_epoch(*epoch).mirrored();
                handle.append(marker.batch(self.deps.env.clock.now_ms()), options).await?;
            }
        }
        Ok(end)
    }
}
