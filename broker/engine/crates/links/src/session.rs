//! The task of a linked partition: follows its topic's state and performs changes of owner.

use std::convert::Infallible;
use std::future::{pending, Future};
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::controller::links::{
    Checkpoint, Event, Fork, LinkMode, Mirror, MirrorState, Report, OWNERS_SINCE_LEVEL,
};
use headrace_cluster::controller::ownership::topics::{common_end, is_unsettled};
use headrace_cluster::{Acks, AppendOptions, PartitionError};
use headrace_coordinators::ServiceDeps;
use headrace_wire::marker::Marker;
use headrace_wire::ErrorCode;
use tokio::time::{sleep, sleep_until, Instant};

use crate::error::{retry, LinkError, Result};
use crate::partition::{rejection, Agreement, LinkedPartition, Route};
use crate::reporter::Reporter;
use crate::source::Bound;
use crate::{gaps, local, mirror, reverse};

/// How long a change of owner may hold writes before it is canceled.
const HOLD_LIMIT: Duration = Duration::from_secs(5);
/// A drained partition waits longer, so that the cause comes from one that has not drained.
const DRAINED_GRACE: Duration = Duration::from_secs(1);
const MIN_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// How often a partition that has stopped copying tries to compare the logs a last time.
const SETTLE_INTERVAL: Duration = Duration::from_secs(3);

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
        let index = self.partition.remote.index;
        if let Some(stored) =
            self.stored(|mirror| mirror.checkpoints.get(&index).copied()).flatten()
        {
            self.partition.state().checkpoint = Checkpoint { is_settled: false, ..stored };
        }
        self.partition.state().is_informed = true;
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
        if self.deps.node.image().topic_by_id(self.partition.topic_id).is_some() {
            self.take_over();
        }
    }

    fn stored<T>(&self, read: impl FnOnce(&Mirror) -> T) -> Option<T> {
        self.deps.node.image().topic_by_id(self.partition.topic_id)?.mirror.as_ref().map(read)
    }

    fn records_owners(&self) -> bool {
        self.deps.node.image().feature_level() >= OWNERS_SINCE_LEVEL
    }

    fn plan(&self) -> Option<Plan> {
        let image = self.deps.node.image();
        let mirror = image.topic_by_id(self.partition.topic_id)?.mirror.as_ref()?;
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
        let index = partition.remote.index;
        let reverse = self.repeat(plan, || reverse::run(partition, disk, plan.changed_at));
        match plan.state {
            MirrorState::Mirroring => {
                self.reset(plan.stopped.is_some());
                partition.set_route(self.mirror_route(plan));
                self.mirror(plan).await
            }
            MirrorState::Switching => {
                self.reset(false);
                partition.set_route(Route::Hold);
                self.hand_over(plan, self.stop_mirroring(plan)).await
            }
            MirrorState::Reversed => {
                self.take_over();
                tokio::join!(reverse, self.settle(plan)).0
            }
            MirrorState::Returning => {
                self.reset(true);
                partition.set_route(Route::Hold);
                tokio::join!(reverse, self.hand_over(plan, self.drain_local())).0
            }
            MirrorState::FailingOver if !plan.has_failed_over => {
                self.reset(true);
                partition.set_route(Route::Hold);
                let end = retry(|| self.abort_transactions(plan)).await;
                self.report(plan, Event::Drained { partition: index, end }).await
            }
            MirrorState::Rejoining => {
                partition.set_route(self.mirror_route(plan));
                let end = retry(|| self.end_transactions()).await;
                self.report(plan, Event::Drained { partition: index, end }).await
            }
            MirrorState::Diverged => {
                partition.set_route(self.mirror_route(plan));
                pending().await
            }
            MirrorState::FailingOver | MirrorState::FailedOver | MirrorState::Switched => {
                self.take_over();
                partition.state().error = None;
                self.settle(plan).await
            }
        }
    }

    async fn mirror(&self, plan: &Plan) -> Infallible {
        let Session { partition, deps, reporter } = self;
        if plan.stopped.is_some() {
            return pending().await;
        }
        let copy = self.repeat(plan, || mirror::run(partition, deps, reporter, plan.changed_at));
        // An earlier leader or plan may have recorded gaps, also after this one began.
        let follow_gaps = async {
            let mut changes = deps.node.image_changes();
            loop {
                let stored = self.stored(|m| m.unverified.get(&partition.remote.index).copied());
                let stored = stored.flatten().unwrap_or(0);
                partition.unverified.send_modify(|end| *end = stored.max(*end));
                if changes.changed().await.is_err() {
                    return pending::<Infallible>().await;
                }
            }
        };
        let reason = tokio::select! {
            biased;
            never = follow_gaps => match never {},
            never = copy => match never {},
            reason = Box::pin(gaps::verify(partition, deps, reporter)) => reason,
        };
        self.stop(plan, reason).await
    }

    async fn stop(&self, plan: &Plan, reason: String) -> Infallible {
        let partition = &self.partition.remote;
        tracing::error!(%partition, reason, "link stopped copying a topic");
        self.report(plan, Event::Failed(format!("partition {}: {reason}", partition.index))).await
    }

    /// Once copying has ended, records where the logs part and where the source's ends.
    async fn settle(&self, plan: &Plan) -> Infallible {
        let LinkedPartition { client, remote, .. } = &*self.partition;
        let recorded =
            |m: &Mirror| is_unsettled(m, remote.index).then(|| common_end(m, remote.index));
        while let Some(recorded) = self.stored(recorded).flatten() {
            let known = self.partition.state().checkpoint;
            let compare = async {
                let common_end = match plan.state {
                    MirrorState::FailedOver => recorded,
                    _ if self.stored(|mirror| mirror.ends.is_empty()) == Some(true) => {
                        reverse::search_common_end(&self.partition, &self.deps.disk).await?
                    }
                    _ => {
                        let from = recorded.max(known.common_end);
                        reverse::common_end(&self.partition, &self.deps.disk, from).await?
                    }
                };
                // Also finds a topic that was recreated.
                client.source.forget_leader(remote);
                let leader = client.source.leader(remote).await?;
                let end = client.source.offset(remote, leader, Bound::HighWatermark).await?;
                let (common_end, source_end) = (common_end.min(end), Some(end));
                Ok::<_, LinkError>(Checkpoint { common_end, source_end, is_settled: true, ..known })
            };
            match compare.await {
                Ok(settled) if self.records_owners() => {
                    self.send(plan, Event::Checkpoints(vec![(remote.index, settled)])).await;
                }
                _ => {}
            }
            sleep(SETTLE_INTERVAL).await;
        }
        pending().await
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
                return self.stop(plan, reason).await;
            }
            let has_progressed = self.partition.agreement.borrow().round > round + 1;
            backoff = if has_progressed { MIN_BACKOFF } else { (backoff * 2).min(MAX_BACKOFF) };
            sleep(backoff).await;
        }
        pending().await
    }

    async fn send(&self, plan: &Plan, event: Event) {
        let report = Report { topic_id: self.partition.topic_id, version: plan.version, event };
        self.reporter.send(Some(report)).await;
    }

    /// Reports an event, and waits for the plan to change.
    async fn report(&self, plan: &Plan, event: Event) -> Infallible {
        self.send(plan, event).await;
        pending().await
    }

    /// Explains why a change of owner is not complete although this partition has drained.
    fn holdup(&self, plan: &Plan) -> String {
        let image = self.deps.node.image();
        let link = image.links().get(&self.partition.client.name);
        match link.and_then(|link| link.groups_of(self.partition.topic_id).next()) {
            Some(group) if plan.state == MirrorState::Returning => format!(
                "the offsets of group {group:?} were not handed over in time; try again, unless \
                 the link's status has an error for the group"
            ),
            _ => "a partition has no leader, or its leader did not respond".to_owned(),
        }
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
                self.holdup(plan)
            }
            Err(_) => {
                let offsets = self.partition.handle.offsets();
                let cause = match self.partition.state().error.clone() {
                    Some(error) => error,
                    None if offsets.last_stable < offsets.high_watermark => {
                        format!("a transaction has been open since offset {}", offsets.last_stable)
                    }
                    None if *self.partition.unverified.borrow() > 0 => {
                        "its compacted records are still being verified".to_owned()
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

    /// Mirrors until the partition has drained. Anything that it copied later from a stray writer
    /// would lie beyond the reported end, and could leave a transaction open.
    async fn stop_mirroring(&self, plan: &Plan) -> i64 {
        let LinkedPartition { handle, epoch, remote, .. } = &*self.partition;
        if let Some(end) = self.stored(|m| m.drained.get(&remote.index).copied()).flatten() {
            return end;
        }
        loop {
            tokio::select! {
                biased;
                never = self.mirror(plan) => match never {},
                () = self.drain_source() => {}
            }
            // Orders this after the mirror's last appends.
            retry(|| async { Ok(handle.confirm_leadership(*epoch).await?) }).await;
            let end = local::committed_end(handle, 0).await;
            if handle.offsets().last_stable == end && *self.partition.unverified.borrow() == 0 {
                return end;
            }
        }
    }

    /// Waits until the mirror has everything that the source has, and no open transaction.
    async fn drain_source(&self) {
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
                drop(self.partition.unverified.subscribe().wait_for(|end| *end == 0).await);
                let is_stable = |o: &headrace_cluster::Offsets| o.last_stable == o.log_end;
                local::wait(handle, is_stable).await;
                return;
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

    /// Waits for the last writes and the markers of this cluster's transactions.
    async fn end_transactions(&self) -> Result<i64> {
        let LinkedPartition { handle, epoch, .. } = &*self.partition;
        self.await_writes().await;
        handle.confirm_leadership(*epoch).await?;
        Ok(local::wait(handle, |offsets| offsets.last_stable == offsets.log_end).await.log_end)
    }

    /// Aborts the transactions whose coordinator was at the source, and returns the previous end.
    async fn abort_transactions(&self, plan: &Plan) -> Result<i64> {
        let LinkedPartition { handle, epoch, .. } = &*self.partition;
        // Orders this after the mirror's last appends.
        handle.confirm_leadership(*epoch).await?;
        let end = local::committed_end(handle, 0).await;
        if self.records_owners() {
            // The first report applies, so a successor does not count the markers below.
            let open = handle.producers().await?.into_iter();
            let aborted = open.filter_map(|p| Some((p.producer_id, p.txn_start_offset?))).collect();
            let (partition, known) =
                (self.partition.remote.index, self.partition.state().checkpoint);
            let checkpoint = Checkpoint { common_end: end, ..known };
            tokio::join!(
                self.send(plan, Event::Checkpoints(vec![(partition, checkpoint)])),
                self.send(plan, Event::Forked { partition, fork: Fork { end, aborted } }),
            );
        }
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
                    decided_ms: None,
                };
                let options = AppendOptions::new(Acks::All).in_epoch(*epoch).mirrored();
                handle.append(marker.batch(self.deps.env.clock.now_ms()), options).await?;
            }
        }
        Ok(end)
    }
}
