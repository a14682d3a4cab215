//! Appends a Produce request's validated batches: checks schemas, submits the batches, and verifies
//! new transactions with their coordinator.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::{AppendOptions, Appended, BoxFuture, PartitionError, PartitionHandle};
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
    Submitted(BoxFuture<Result<Appended, PartitionError>>),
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

    /// Waits until the batch is as durable as requested.
    pub async fn outcome(self, deadline: Instant) -> Result<Appended, BatchRejection> {
        let outcome = match self.state {
            State::Done(outcome) => return outcome,
            State::Submitted(pending) => timeout_at(deadline, pending).await.ok(),
            State::Waiting => None,
        };
        outcome.ok_or(ErrorCode::RequestTimedOut)?.map_err(rejected)
    }

    fn submit(&mut self) {
        let batch = match self.checked.header.is_transactional() {
            true => self.checked.batch.clone(),
            false => std::mem::take(&mut self.checked.batch),
        };
        // The shard stamps the batch in place if nothing shares its buffer. Otherwise copy it here,
        // where the copy delays no other partition.
        let batch = if batch.is_unique() { batch } else { Bytes::copy_from_slice(&batch) };
        self.state = State::Submitted(match &self.link {
            None => Box::pin(self.handle.append(batch, self.options)),
            Some(link) => link.append(self.checked.header, batch, self.options),
        });
    }

    fn producer(&self) -> Producer {
        Producer { id: self.checked.header.producer_id, epoch: self.checked.header.producer_epoch }
    }

    /// Polls the first submission; returns whether it is still pending.
    fn poll_unverified(&mut self, task: &mut std::task::Context<'_>) -> bool {
        let (State::Submitted(pending), None) = (&mut self.state, self.options.producer.verified)
        else {
            return false;
        };
        self.state = match pending.as_mut().poll(task) {
            Poll::Pending => return true,
            Poll::Ready(Err(PartitionError::Unverified { guard })) => {
                self.options.producer.verified = Some(guard);
                State::Waiting
            }
            Poll::Ready(outcome) => State::Done(outcome.map_err(rejected)),
        };
        false
    }
}

/// Submits the batches after those of the session's earlier requests.
pub(super) async fn submit(
    cx: &RequestContext,
    appends: &mut [&mut Append<'_>],
    deadline: Instant,
) {
    // The lock is fair, and `unconstrained` makes the first poll join its queue. All requests of
    // nodes share one session and are never pipelined.
    let _order = match cx.session.is_node() {
        true => None,
        false => Some(unconstrained(cx.session.produce_order.lock()).await),
    };
    for append in appends {
        match validate(cx, append.target, &append.checked, deadline).await {
            Ok(()) => append.submit(),
            Err(rejected) => append.state = State::Done(Err(rejected)),
        }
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
/// coordinator request covers all waiting batches.
pub(super) async fn verify(
    cx: &RequestContext,
    transactional_id: &Str,
    appends: &mut [&mut Append<'_>],
    deadline: Instant,
) {
    let add = cx.version >= TRANSACTION_V2_SINCE;
    while let Ok(Some(producer)) =
        timeout_at(deadline, unconstrained(next_unverified(appends))).await
    {
        let mut waiting: Vec<_> = appends.iter_mut().collect();
        waiting.retain(|append| {
            matches!(append.state, State::Waiting) && append.producer() == producer
        });
        let mut codes = vec![ErrorCode::None; waiting.len()];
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
            let Ok(response) =
                Box::pin(timeout_at(deadline, txn_verify::verify(cx, &verification))).await
            else {
                return;
            };
            codes = response;
        }
        for (append, code) in waiting.into_iter().zip(codes) {
            match code {
                ErrorCode::None => append.submit(),
                code => {
                    append.state = State::Done(Err(verification_error(code, cx.version).into()))
                }
            }
        }
    }
}

/// Waits until a batch needs verification and returns its producer; `None` if none is left.
async fn next_unverified(appends: &mut [&mut Append<'_>]) -> Option<Producer> {
    poll_fn(|task| {
        let mut pending = false;
        for append in appends.iter_mut() {
            pending |= append.poll_unverified(task);
        }
        match appends.iter().find(|append| matches!(append.state, State::Waiting)) {
            None if pending => Poll::Pending,
            waiting => Poll::Ready(waiting.map(|append| append.producer())),
        }
    })
    .await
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
