//! A partition of a mirror topic on its leader: routes each write according to the owner.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::controller::links::{Checkpoint, Mirror};
use headrace_cluster::{Acks, AppendOptions, Appended, Node, PartitionError, PartitionHandle};
use headrace_env::BoxFuture;
use headrace_wire::batch::BatchHeader;
use headrace_wire::ErrorCode;
use tokio::sync::{oneshot, watch};
use tokio::time::{timeout, Instant};
use uuid::Uuid;

use crate::client::LinkClient;
use crate::direct_writers::DirectWriters;
use crate::error::{error_code, incomplete, retry, LinkError};
use crate::lock;
use crate::source::{Bound, Remote};
use crate::writer::Written;

const MAX_HELD: usize = 1024;
/// How long a write that the source has acknowledged waits for the mirror.
const MIRROR_TIMEOUT: Duration = Duration::from_secs(10);
/// How long after a forwarded write the partition expects more.
const FORWARDING_WINDOW: Duration = Duration::from_secs(60);

/// Longer than a deposed leader of the source keeps responding.
const STALE_LEADER_LIMIT: Duration = Duration::from_secs(10);

/// A mirror that works gets several responses in this time.
const CONTACT_LIMIT: Duration = Duration::from_secs(3);

type Outcome = Result<Appended, PartitionError>;

/// What happens to writes.
#[derive(Clone, Debug)]
pub(crate) enum Route {
    Hold,
    Forward,
    Local,
    Reject(PartitionError),
}

/// How far the two logs are known to be equal.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Agreement {
    /// `None` until they have been compared, and after any failure.
    pub end: Option<i64>,
    /// Counts the responses from the source.
    pub round: u64,
    /// Forwarded writes will not reach the local log.
    pub is_abandoned: bool,
}

struct Write {
    header: BatchHeader,
    batch: Bytes,
    options: AppendOptions,
    reply: oneshot::Sender<Outcome>,
}

pub(crate) struct State {
    route: Route,
    held: VecDeque<Write>,
    held_since: Option<Instant>,
    last_forwarded: Option<Instant>,
    /// The offset after the last local append, which may not be committed yet.
    pub local_end: i64,
    pub last_pause: Option<Duration>,
    /// Whether this node knows all metadata that an earlier leader acted on.
    pub is_informed: bool,
    /// Begins as the stored one.
    pub checkpoint: Checkpoint,
    /// When the source last responded to this leader.
    pub last_contact: Option<Instant>,
    /// When there was last nothing to copy, or else when this leader began.
    pub caught_up: Instant,
    pub has_caught_up: bool,
    pub error: Option<String>,
    /// Since when the source's log has appeared too short.
    suspected_since: Option<Instant>,
    /// Offsets that the source deleted before they were mirrored.
    pub skipped: i64,
    pub has_transactions: bool,
    pub direct_writers: DirectWriters,
    /// Since when, and from which offset, direct writers have been observed.
    pub observed: Option<(Instant, i64)>,
}

impl State {
    /// Returns whether the source's end offset is current.
    pub fn is_in_contact(&self, mirror: &Mirror) -> bool {
        // An idle reverse copy has no need to contact the source.
        let is_recent =
            |at: Instant| !mirror.state.is_owned_by_source() || at.elapsed() < CONTACT_LIMIT;
        let has_stopped = self.error.is_some() || mirror.error.is_some() || mirror.state.is_final();
        !has_stopped && self.last_contact.is_some_and(is_recent)
    }
}

/// Exists for one leader epoch.
pub struct LinkedPartition {
    pub(crate) client: Arc<LinkClient>,
    pub(crate) remote: Remote,
    pub(crate) handle: PartitionHandle,
    pub(crate) epoch: i32,
    pub(crate) topic_id: Uuid,
    node: Node,
    /// The offset below which compaction gaps remain to be verified, or 0.
    pub(crate) unverified: watch::Sender<i64>,
    pub(crate) agreement: watch::Sender<Agreement>,
    /// The number of writes that were routed and have not completed.
    pub(crate) in_flight: watch::Sender<usize>,
    state: Mutex<State>,
}

pub(crate) fn rejection(code: ErrorCode, reason: String) -> PartitionError {
    PartitionError::Rejected { code, reason }
}

/// The epoch is the session's, so the client only needs to find the new leader.
fn fenced_to_not_leader(error: PartitionError) -> PartitionError {
    match error {
        PartitionError::FencedEpoch => PartitionError::NotLeader { leader: None },
        error => error,
    }
}

fn is_sequence_error(code: i16) -> bool {
    use ErrorCode::{DuplicateSequenceNumber, OutOfOrderSequenceNumber};
    matches!(error_code(code), OutOfOrderSequenceNumber | DuplicateSequenceNumber)
}

impl LinkedPartition {
    pub(crate) fn new(
        client: Arc<LinkClient>,
        (topic_id, remote): (Uuid, Remote),
        handle: PartitionHandle,
        node: Node,
    ) -> Self {
        let state = State {
            route: Route::Hold,
            held: VecDeque::new(),
            held_since: None,
            last_forwarded: None,
            local_end: 0,
            last_pause: None,
            is_informed: false,
            checkpoint: Checkpoint::default(),
            last_contact: None,
            has_caught_up: false,
            caught_up: Instant::now(),
            error: None,
            suspected_since: None,
            skipped: 0,
            has_transactions: false,
            direct_writers: DirectWriters::default(),
            observed: None,
        };
        let (agreement, in_flight, unverified) = Default::default();
        let epoch = handle.offsets().epoch;
        LinkedPartition {
            client,
            remote,
            handle,
            epoch,
            topic_id,
            node,
            unverified,
            agreement,
            in_flight,
            state: state.into(),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.node.cluster_time().now_ms
    }

    /// Returns an offset up to which both logs are equal, once the session has started.
    pub(crate) fn known_common_end(&self) -> Option<i64> {
        let state = self.state();
        state.is_informed.then_some(state.checkpoint.common_end)
    }

    /// Returns whether this node still leads the partition in the same epoch.
    pub(crate) fn is_current(&self, handle: &PartitionHandle) -> bool {
        let offsets = handle.offsets();
        handle.is_same_replica(&self.handle) && offsets.is_leader && offsets.epoch == self.epoch
    }

    /// Returns whether producers are likely to be waiting for the mirror.
    pub(crate) fn is_forwarding(&self) -> bool {
        self.state().last_forwarded.is_some_and(|at| at.elapsed() < FORWARDING_WINDOW)
    }

    /// Like [`PartitionHandle::append`], for a validated batch.
    pub fn append(
        self: &Arc<Self>,
        header: BatchHeader,
        batch: Bytes,
        options: AppendOptions,
    ) -> BoxFuture<'static, Outcome> {
        let (reply, response) = oneshot::channel();
        self.route(&mut self.state(), Write { header, batch, options, reply });
        Box::pin(async {
            response.await.unwrap_or(Err(PartitionError::NotLeader { leader: None }))
        })
    }

    /// Changes the route, and applies it to the held writes before any new ones.
    pub(crate) fn set_route(self: &Arc<Self>, route: Route) {
        let mut state = self.state();
        match (&state.route, &route) {
            (Route::Hold, Route::Hold) => return,
            (_, Route::Hold) => state.held_since = Some(Instant::now()),
            _ => {
                let pause = state.held_since.take().map(|since| since.elapsed());
                state.last_pause = pause.or(state.last_pause);
            }
        }
        state.route = route;
        for write in std::mem::take(&mut state.held) {
            if !write.reply.is_closed() {
                self.route(&mut state, write);
            }
        }
    }

    fn route(self: &Arc<Self>, state: &mut State, write: Write) {
        let error = match &state.route {
            Route::Hold if state.held.len() < MAX_HELD => return state.held.push_back(write),
            Route::Hold => PartitionError::Overloaded,
            Route::Reject(error) => error.clone(),
            Route::Local => return self.append_locally(write),
            Route::Forward if write.header.is_transactional() => self.not_switched("transactions"),
            Route::Forward if write.options.expected_end.is_some() => {
                self.not_switched("changes through the schema registry")
            }
            // The source would store a write that cannot be acknowledged in time.
            Route::Forward if state.caught_up.elapsed() > MIRROR_TIMEOUT => {
                let cause = state.error.as_deref().unwrap_or("the mirror has not caught up yet");
                rejection(
                    ErrorCode::NotEnoughReplicas,
                    format!("link {:?}: {cause}", self.client.name),
                )
            }
            Route::Forward => {
                state.direct_writers.record_forwarded(&write.header);
                state.last_forwarded = Some(Instant::now());
                return self.forward(write);
            }
        };
        let _ = write.reply.send(Err(error));
    }

    fn not_switched(&self, feature: &str) -> PartitionError {
        let (topic, link) = (&self.remote.topic, &self.client.name);
        let reason = format!(
            "{feature} are not available while topic {topic:?} is mirrored; keep this client on \
             the source cluster until: headrace link switch {link} --topic {topic}"
        );
        rejection(ErrorCode::PolicyViolation, reason)
    }

    /// Completes a write in a task of its own, so that it counts even if its client disconnects.
    fn track(
        self: &Arc<Self>,
        outcome: BoxFuture<'static, Outcome>,
        reply: oneshot::Sender<Outcome>,
    ) {
        self.in_flight.send_modify(|count| *count += 1);
        let partition = Arc::clone(self);
        headrace_env::spawn(async move {
            let _ = reply.send(outcome.await);
            partition.in_flight.send_modify(|count| *count -= 1);
        });
    }

    fn append_locally(self: &Arc<Self>, Write { header, batch, options, reply }: Write) {
        let appended = self.handle.append(batch, options.in_epoch(self.epoch));
        let partition = Arc::clone(self);
        let outcome = async move {
            let appended = appended.await.map_err(fenced_to_not_leader)?;
            let end = appended.base_offset + i64::from(header.last_offset_delta) + 1;
            let mut state = partition.state();
            state.local_end = state.local_end.max(end);
            Ok(appended)
        };
        self.track(Box::pin(outcome), reply);
    }

    fn forward(self: &Arc<Self>, Write { header, batch, reply, .. }: Write) {
        self.client.forwarded_bytes.fetch_add(batch.len() as u64, Ordering::Relaxed);
        let known_end = self.handle.offsets().high_watermark;
        let written =
            self.client.writer.write(&self.remote, batch.clone(), header.producer_id >= 0);
        let (partition, mut agreement) = (Arc::clone(self), self.agreement.subscribe());
        let outcome = async move {
            let mirrored = async {
                match written.await.unwrap_or_else(|_| Err(incomplete())) {
                    Ok(response) if is_sequence_error(response.error_code) => {
                        partition.find_original(batch).await
                    }
                    written => partition.await_mirror(&header, written, known_end).await,
                }
            };
            let abandoned = async { drop(agreement.wait_for(|a| a.is_abandoned).await) };
            tokio::select! {
                biased;
                () = abandoned => Err(PartitionError::NotLeader { leader: None }),
                outcome = mirrored => outcome,
            }
        };
        self.track(Box::pin(outcome), reply);
    }

    fn timed_out(&self, cause: &dyn std::fmt::Display) -> PartitionError {
        rejection(ErrorCode::RequestTimedOut, format!("link {:?}: {cause}", self.client.name))
    }

    /// Decides from the mirror whether a batch that the source found out of order is a retry.
    ///
    /// A restarted Kafka broker remembers only each producer's last batch. Its error must not reach
    /// the client for a stored batch, which the client would then send again in a new epoch.
    async fn find_original(&self, batch: Bytes) -> Outcome {
        let mut agreement = self.agreement.subscribe();
        let caught_up = async {
            let end = self.source_log_end().await;
            drop(agreement.wait_for(|a| a.end >= Some(end)).await);
        };
        if timeout(MIRROR_TIMEOUT, caught_up).await.is_err() {
            return Err(self.timed_out(&"the mirror has not caught up"));
        }
        let options = AppendOptions::new(Acks::All).in_epoch(self.epoch).duplicate_only();
        self.handle.append(batch, options).await.map_err(fenced_to_not_leader)
    }

    /// Returns the source's log end offset, which includes writes whose outcome is unknown.
    pub(crate) async fn source_log_end(&self) -> i64 {
        let (source, remote) = (&self.client.source, &self.remote);
        let attempt = || async {
            let leader = source.leader(remote).await?;
            source.offset(remote, leader, Bound::LogEnd).await
        };
        retry(attempt).await
    }

    /// Waits until the local log has a forwarded batch.
    async fn await_mirror(
        &self,
        header: &BatchHeader,
        written: Written,
        known_end: i64,
    ) -> Outcome {
        let link = &self.client.name;
        let response = written.map_err(|error| self.timed_out(&error))?;
        let code = error_code(response.error_code);
        if code != ErrorCode::None {
            let detail = response.error_message.map_or(String::new(), |text| format!(" ({text})"));
            let error = LinkError::Rejected(code);
            return Err(rejection(code, format!("link {link:?}: {error}{detail}")));
        }
        let end = response.base_offset.saturating_add(i64::from(header.last_offset_delta) + 1);
        // An offset that was already mirrored means a duplicate, or that the source truncated its
        // log. A fetch that starts after this point distinguishes them.
        let is_suspect = response.base_offset < known_end;
        let round = self.agreement.borrow().round + if is_suspect { 2 } else { 0 };
        let mut agreement = self.agreement.subscribe();
        let mirrored = agreement.wait_for(|a| a.end >= Some(end) && a.round >= round);
        let is_mirrored = timeout(MIRROR_TIMEOUT, mirrored).await.is_ok();
        match is_mirrored {
            true if !self.is_current(&self.handle) => {
                Err(PartitionError::NotLeader { leader: None })
            }
            true => Ok(Appended {
                base_offset: response.base_offset,
                log_append_time_ms: response.log_append_time_ms,
                log_start_offset: self.handle.offsets().log_start,
                epoch: self.epoch,
            }),
            false => {
                Err(self.timed_out(&"the source has the batch, but the mirror has not caught up"))
            }
        }
    }

    /// Records a response from the source.
    pub(crate) fn record_progress(&self, agreed_end: i64, source_end: i64, is_caught_up: bool) {
        self.agreement.send_modify(|a| (a.end, a.round) = (Some(agreed_end), a.round + 1));
        let (now_ms, mut state) = (self.now_ms(), self.state());
        (state.last_contact, state.suspected_since) = (Some(Instant::now()), None);
        state.checkpoint = Checkpoint {
            common_end: agreed_end,
            source_end: Some(source_end),
            contact_ms: Some(now_ms),
            complete_ms: is_caught_up.then_some(now_ms).or(state.checkpoint.complete_ms),
            is_settled: false,
        };
        if is_caught_up {
            (state.caught_up, state.has_caught_up) = (Instant::now(), true);
        }
        if state.error.take().is_some() {
            tracing::info!(link = self.client.name, partition = %self.remote, "link recovered");
        }
    }

    /// Makes a fatal error transient until it has persisted, because a deposed leader of the source
    /// also reports a log that is too short.
    pub(crate) fn suspect(&self, error: LinkError) -> LinkError {
        let since = *self.state().suspected_since.get_or_insert_with(Instant::now);
        match since.elapsed() < STALE_LEADER_LIMIT {
            true => LinkError::NotSent(error.to_string()),
            false => error,
        }
    }

    pub(crate) fn record_error(&self, error: &LinkError) {
        self.agreement.send_modify(|agreement| agreement.end = None);
        self.client.source.forget_leader(&self.remote);
        if self.state().error.replace(error.to_string()).is_none() {
            let (link, partition) = (&self.client.name, &self.remote);
            tracing::warn!(link, %partition, %error, "link cannot copy a partition");
        }
    }
}
