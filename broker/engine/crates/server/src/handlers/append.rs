//! The checked batches of one produce request: schema validation, submission to their partitions,
//! and verification of the transaction that they begin there.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use headrace_cluster::{AppendOptions, Appended, BoxFuture, PartitionError, PartitionHandle};
use headrace_txn::Producer;
use headrace_wire::{ErrorCode, Str};
use tokio::task::unconstrained;
use tokio::time::{timeout_at, Instant};

use super::batch_check::{Checked, Rejected, Target};
use super::produce::SECOND_PROTOCOL_FROM;
use super::txn_verify::{self, Question};
use crate::context::{partition_refusal, Context, Refusal};

const REGISTRY_TIMEOUT: Duration = Duration::from_secs(5);
/// From this version on clients know TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 11;

pub(super) struct Append<'i> {
    target: Target<'i>,
    handle: PartitionHandle,
    checked: Checked,
    options: AppendOptions,
    state: State,
}

enum State {
    /// Not submitted yet, or returned by the partition for verification.
    Waiting,
    Submitted(BoxFuture<Result<Appended, PartitionError>>),
    Done(Result<Appended, Rejected>),
}

impl<'i> Append<'i> {
    pub fn new(
        target: Target<'i>,
        handle: PartitionHandle,
        checked: Checked,
        options: AppendOptions,
    ) -> Self {
        Append { target, handle, checked, options, state: State::Waiting }
    }

    /// Waits until the batch is as durable as requested.
    pub async fn outcome(self, until: Instant) -> Result<Appended, Rejected> {
        let outcome = match self.state {
            State::Done(outcome) => return outcome,
            State::Submitted(pending) => timeout_at(until, pending).await.ok(),
            State::Waiting => None,
        };
        outcome.ok_or(ErrorCode::RequestTimedOut)?.map_err(rejected)
    }

    fn submit(&mut self) {
        let batch = match self.checked.header.is_transactional() {
            true => self.checked.batch.clone(),
            false => std::mem::take(&mut self.checked.batch),
        };
        self.state = State::Submitted(Box::pin(self.handle.append(batch, self.options)));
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
pub(super) async fn submit(cx: &Context, appends: &mut [&mut Append<'_>], until: Instant) {
    // The lock is fair, and `unconstrained` makes the first poll join its queue. All requests of
    // nodes share one session and are never pipelined.
    let _order = match cx.session.is_node() {
        true => None,
        false => Some(unconstrained(cx.session.produce_order.lock()).await),
    };
    for append in appends {
        match validate(cx, append.target, &append.checked, until).await {
            Ok(()) => append.submit(),
            Err(rejected) => append.state = State::Done(Err(rejected)),
        }
    }
}

async fn validate(
    cx: &Context,
    target: Target<'_>,
    batch: &Checked,
    until: Instant,
) -> Result<(), Rejected> {
    let rules = target.config.schemas;
    if rules.key.is_none() && rules.value.is_none() {
        return Ok(());
    }
    let until = until.min(Instant::now() + REGISTRY_TIMEOUT);
    let validation = Box::pin(timeout_at(until, cx.broker.schema_checks.validate(target, batch)));
    validation.await.unwrap_or_else(|_| {
        let why = "the schema registry of this node does not answer";
        Err(Refusal::new(ErrorCode::RequestTimedOut, why).into())
    })
}

/// Submits again the batches that begin a transaction in their partitions, once the coordinator
/// agrees. One request to the coordinator covers all that are waiting.
pub(super) async fn verify(
    cx: &Context,
    transactional_id: &Str,
    appends: &mut [&mut Append<'_>],
    until: Instant,
) {
    let add = cx.version >= SECOND_PROTOCOL_FROM;
    while let Ok(Some(producer)) = timeout_at(until, unconstrained(next_unverified(appends))).await
    {
        let mut waiting: Vec<_> = appends.iter_mut().collect();
        waiting.retain(|append| {
            matches!(append.state, State::Waiting) && append.producer() == producer
        });
        let mut codes = vec![ErrorCode::None; waiting.len()];
        if add || cx.image().here().transaction_partition_verification {
            let partitions = waiting
                .iter()
                .map(|append| (Str::from(append.target.topic), append.target.partition))
                .collect();
            let question =
                Question { transactional_id: transactional_id.clone(), producer, partitions, add };
            let Ok(answer) = Box::pin(timeout_at(until, txn_verify::ask(cx, &question))).await
            else {
                return;
            };
            codes = answer;
        }
        for (append, code) in waiting.into_iter().zip(codes) {
            match code {
                ErrorCode::None => append.submit(),
                code => append.state = State::Done(Err(unverified(code, cx.version).into())),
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

fn rejected(error: PartitionError) -> Rejected {
    Rejected::by_log(partition_refusal(error))
}

/// What a client is told of the coordinator's refusal, in words that its version knows how to
/// handle: NOT_ENOUGH_REPLICAS makes it try again without asking for metadata.
fn unverified(code: ErrorCode, version: i16) -> Refusal {
    match code {
        ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::OperationNotAttempted
        | ErrorCode::NotCoordinator => {
            let why = format!("the transaction could not be verified: {}", code.text());
            Refusal::new(ErrorCode::NotEnoughReplicas, why)
        }
        ErrorCode::ConcurrentTransactions if version < SECOND_PROTOCOL_FROM => {
            let why = "the transaction before is still being ended";
            Refusal::new(ErrorCode::NotEnoughReplicas, why)
        }
        ErrorCode::TransactionAbortable if version < ABORTABLE_FROM => {
            ErrorCode::InvalidTxnState.into()
        }
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch.into(),
        other => other.into(),
    }
}
