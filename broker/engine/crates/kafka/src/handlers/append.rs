//! Appends a Produce request's validated batches: checks schemas, submits the batches, and verifies
//! new transactions with their coordinator.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::{
    AppendOptions, AppendReplies, AppendSubmission, Appended, PartitionError, PartitionHandle,
};
use headrace_env::BoxFuture;
use headrace_links::LinkedPartition;
use headrace_txn::Producer;
use headrace_wire::{ErrorCode, Str};
use tokio::task::unconstrained;
use tokio::time::{timeout_at, Instant};

use super::txn_verify::{self, Verification};
use crate::batch_check::{AppendTarget, BatchRejection, ValidatedBatch};
use crate::context::RequestContext;
use crate::error::{partition_error, ApiError};

/// The first Produce version that implicitly adds partitions to the transaction (KIP-890).
pub(super) const TRANSACTION_V2_SINCE: i16 = 12;

const REGISTRY_TIMEOUT: Duration = Duration::from_secs(5);
/// The first version that supports TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 11;

pub(super) struct Append<'i> {
    target: AppendTarget<'i>,
    handle: PartitionHandle,
    /// Receives the batch instead of `handle`.
    link: Option<Arc<LinkedPartition>>,
    checked: ValidatedBatch,
    options: AppendOptions,
    state: State,
}

enum State {
    /// Not submitted yet, or returned by the partition for verification.
    Waiting,
    /// Holds its position in the request's replies.
    Submitted(usize),
    Linked(BoxFuture<'static, Result<Appended, PartitionError>>),
    Done(Result<Appended, BatchRejection>),
}

impl<'i> Append<'i> {
    pub fn new(
        target: AppendTarget<'i>,
        handle: PartitionHandle,
        link: Option<Arc<LinkedPartition>>,
        checked: ValidatedBatch,
        options: AppendOptions,
    ) -> Self {
        Append { target, handle, link, checked, options, state: State::Waiting }
    }

    /// Returns the result, once [`run`] has returned.
    pub fn outcome(self, replies: &AppendReplies) -> Result<Appended, BatchRejection> {
        let outcome = match self.state {
            State::Done(outcome) => return outcome,
            State::Submitted(position) => replies.take(position),
            State::Waiting | State::Linked(_) => None,
        };
        outcome.ok_or(ErrorCode::RequestTimedOut)?.map_err(rejected)
    }

    /// Whether the partition may return the batch for verification.
    fn is_unverified(&self) -> bool {
        self.checked.header.is_transactional() && self.options.producer.verified.is_none()
    }

    /// Returns the batch in a buffer of its own, so that the shard can stamp it in place. A copy
    /// here delays no other partition.
    fn take_batch(&mut self) -> Bytes {
        let batch = match self.is_unverified() {
            true => self.checked.batch.clone(),
            false => std::mem::take(&mut self.checked.batch),
        };
        if batch.is_unique() {
            batch
        } else {
            Bytes::copy_from_slice(&batch)
        }
    }

    fn producer(&self) -> Producer {
        Producer { id: self.checked.header.producer_id, epoch: self.checked.header.producer_epoch }
    }

    /// Records the result of a submission, if there is one.
    fn update(&mut self, outcome: Option<Result<Appended, PartitionError>>) {
        self.state = match outcome {
            None => return,
            Some(Err(PartitionError::Unverified { guard })) if self.is_unverified() => {
                self.options.producer.verified = Some(guard);
                State::Waiting
            }
            Some(outcome) => State::Done(outcome.map_err(rejected)),
        };
    }

    /// Waits until the deadline for the result of a batch that a link has received.
    async fn await_link(&mut self, deadline: Instant) {
        if let State::Linked(pending) = &mut self.state {
            let outcome = timeout_at(deadline, unconstrained(pending)).await;
            self.update(outcome.ok());
        }
    }
}

/// Appends the batches after those of the session's earlier requests, and waits until they are as
/// durable as requested or the deadline has passed.
pub(super) async fn run(
    cx: &RequestContext,
    transactional_id: Option<&Str>,
    mut appends: Vec<&mut Append<'_>>,
    deadline: Instant,
) -> AppendReplies {
    let replies = AppendReplies::with_capacity(appends.len());
    // The lock is fair, and `unconstrained` makes the first poll join its queue. All requests of
    // nodes share one session and are never pipelined.
    let order = match cx.session.is_node() {
        true => None,
        false => Some(unconstrained(cx.session.produce_order.lock()).await),
    };
    for append in &mut appends {
        if let Err(rejected) = validate(cx, append.target, &append.checked, deadline).await {
            append.state = State::Done(Err(rejected));
        }
    }
    submit(&replies, &mut appends);
    if let Some(id) = transactional_id {
        // A later batch must not overtake one that has to be submitted again.
        Box::pin(verify(cx, id, &replies, &mut appends, deadline)).await;
    }
    drop(order);
    let _ = timeout_at(deadline, replies.completed()).await;
    for append in appends {
        append.await_link(deadline).await;
    }
    replies
}

/// Submits the waiting batches.
fn submit(replies: &AppendReplies, appends: &mut [&mut Append<'_>]) {
    let mut local = Vec::with_capacity(appends.len());
    for append in appends.iter_mut().filter(|append| matches!(append.state, State::Waiting)) {
        let batch = append.take_batch();
        match &append.link {
            None => local.push((append, batch)),
            Some(link) => {
                let pending = link.append(append.checked.header, batch, append.options);
                append.state = State::Linked(pending);
            }
        }
    }
    let mut submission = AppendSubmission::new(replies);
    for (append, batch) in local {
        let (options, is_unverified) = (append.options, append.is_unverified());
        append.state =
            State::Submitted(submission.append(&append.handle, batch, options, is_unverified));
    }
}

async fn validate(
    cx: &RequestContext,
    target: AppendTarget<'_>,
    batch: &ValidatedBatch,
    deadline: Instant,
) -> Result<(), BatchRejection> {
    let rules = target.config.schemas;
    if rules.key.is_none() && rules.value.is_none() {
        return Ok(());
    }
    let deadline = deadline.min(Instant::now() + REGISTRY_TIMEOUT);
    let validation =
        Box::pin(timeout_at(deadline, cx.broker.schema_checks.validate(target, batch)));
    validation.await.unwrap_or_else(|_| {
        let reason = "timed out waiting for this node's schema registry";
        Err(ApiError::new(ErrorCode::RequestTimedOut, reason).into())
    })
}

/// Verifies the batches that start a transaction in their partition, then resubmits them. A single
/// coordinator request covers all batches of a producer.
async fn verify(
    cx: &RequestContext,
    transactional_id: &Str,
    replies: &AppendReplies,
    appends: &mut [&mut Append<'_>],
    deadline: Instant,
) {
    let _ = timeout_at(deadline, replies.admitted()).await;
    for append in appends.iter_mut().filter(|append| append.is_unverified()) {
        match append.state {
            State::Submitted(position) => append.update(replies.take(position)),
            _ => append.await_link(deadline).await,
        }
    }
    let is_waiting = |append: &Append<'_>| matches!(append.state, State::Waiting);
    let add = cx.version >= TRANSACTION_V2_SINCE;
    loop {
        let Some(first) = appends.iter().position(|append| is_waiting(append)) else { return };
        let producer = appends[first].producer();
        let mut waiting: Vec<_> = appends.iter_mut().map(|append| &mut **append).collect();
        waiting.retain(|append| is_waiting(append) && append.producer() == producer);
        if add || cx.image().local_config().transaction_partition_verification {
            let partitions = waiting
                .iter()
                .map(|append| (Str::from(append.target.topic), append.target.partition))
                .collect();
            let verification = Verification {
                transactional_id: transactional_id.clone(),
                producer,
                partitions,
                add,
            };
            let Ok(codes) = timeout_at(deadline, txn_verify::verify(cx, &verification)).await
            else {
                return;
            };
            for (append, code) in waiting.iter_mut().zip(codes) {
                if code != ErrorCode::None {
                    append.state = State::Done(Err(verification_error(code, cx.version).into()));
                }
            }
        }
        submit(replies, &mut waiting);
    }
}

fn rejected(error: PartitionError) -> BatchRejection {
    BatchRejection::by_log(partition_error(error))
}

/// Maps a coordinator error to one that this Produce version handles. NOT_ENOUGH_REPLICAS makes
/// clients retry without refreshing metadata.
fn verification_error(code: ErrorCode, version: i16) -> ApiError {
    match code {
        ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::OperationNotAttempted
        | ErrorCode::NotCoordinator => {
            let reason = format!("the transaction could not be verified: {}", code.text());
            ApiError::new(ErrorCode::NotEnoughReplicas, reason)
        }
        ErrorCode::ConcurrentTransactions if version < TRANSACTION_V2_SINCE => {
            let reason = "the previous transaction is still completing";
            ApiError::new(ErrorCode::NotEnoughReplicas, reason)
        }
        ErrorCode::TransactionAbortable if version < ABORTABLE_SINCE => {
            ErrorCode::InvalidTxnState.into()
        }
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch.into(),
        other => other.into(),
    }
}
