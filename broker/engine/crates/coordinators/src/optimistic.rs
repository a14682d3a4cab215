//! Adapts state that changes in memory before its records are durable, as share groups do.
//!
//! Changes are appended in the order in which they were applied. They cannot be undone, so a failed
//! append makes the host reload.

use std::collections::VecDeque;

use headrace_groups::records::Record;
use headrace_wire::ErrorCode;
use tokio::sync::oneshot;

use crate::host::{Job, JobSender};
use crate::machine::{AppendError, Effect, Entry, KeyValue, StateMachine, WriteId};

/// Above the write IDs of any state machine that shares the log.
pub(crate) const FIRST_WRITE: WriteId = 1 << 63;

type Waiter = oneshot::Sender<Result<(), ErrorCode>>;
type Apply<S> = Box<dyn FnOnce(&mut S, i64) -> Vec<Record> + Send>;

/// A read or an update of `S`, on its way to the host.
pub(crate) struct Change<S> {
    apply: Apply<S>,
    waiter: Waiter,
}

impl<S> Change<S> {
    pub(crate) fn reject(self, code: ErrorCode) {
        let _ = self.waiter.send(Err(code));
    }
}

/// Runs `change` on a host, with the current time. Returns its result once everything that it wrote
/// or saw is durable.
pub(crate) async fn change<M: StateMachine, S, R: Send + 'static>(
    jobs: JobSender<M>,
    event: impl FnOnce(Change<S>) -> M::Event,
    change: impl FnOnce(&mut S, i64) -> (Vec<Record>, R) + Send + 'static,
) -> Result<R, ErrorCode> {
    let ((result_tx, result), (waiter, durable)) = (oneshot::channel(), oneshot::channel());
    let apply = Box::new(move |state: &mut S, now_ms| {
        let (records, result) = change(state, now_ms);
        let _ = result_tx.send(result);
        records
    });
    // If the host has exited, the senders are dropped.
    let _ = jobs.send(Job::Event(event(Change { apply, waiter }))).await;
    durable.await.unwrap_or(Err(ErrorCode::NotCoordinator))?;
    result.await.map_err(|_| ErrorCode::NotCoordinator)
}

/// Separates the records of a change that can be refused from its result.
pub fn split<R, E>(outcome: Result<(Vec<Record>, R), E>) -> (Vec<Record>, Result<R, E>) {
    match outcome {
        Ok((records, result)) => (records, Ok(result)),
        Err(error) => (Vec::new(), Err(error)),
    }
}

#[derive(Default)]
pub(crate) struct Optimistic<S> {
    pub state: S,
    /// The waiters of each in-flight write, oldest first.
    in_flight: VecDeque<Vec<Waiter>>,
    completed: WriteId,
}

impl<S> Optimistic<S> {
    pub fn apply<M: StateMachine>(&mut self, now_ms: i64, change: Change<S>) -> Vec<Effect<M>> {
        let records = (change.apply)(&mut self.state, now_ms);
        let effects = self.append(records);
        match self.in_flight.back_mut() {
            Some(waiters) => waiters.push(change.waiter),
            None => _ = change.waiter.send(Ok(())),
        }
        effects
    }

    pub fn append<M: StateMachine>(&mut self, records: Vec<Record>) -> Vec<Effect<M>> {
        if records.is_empty() {
            return Vec::new();
        }
        let write = FIRST_WRITE + self.completed + self.in_flight.len() as WriteId;
        self.in_flight.push_back(Vec::new());
        vec![Effect::Append { write, entry: Entry::Records(key_values(records)) }]
    }

    pub fn appended<M: StateMachine>(
        &mut self,
        write: WriteId,
        outcome: Result<(), AppendError>,
    ) -> Vec<Effect<M>> {
        assert_eq!(write, FIRST_WRITE + self.completed, "writes complete in order");
        self.completed += 1;
        let outcome = outcome.map_err(|error| match error {
            AppendError::NotAvailable => ErrorCode::CoordinatorNotAvailable,
            AppendError::TooLarge | AppendError::Producer(_) => ErrorCode::UnknownServerError,
        });
        for waiter in self.in_flight.pop_front().expect("the write is in flight") {
            let _ = waiter.send(outcome);
        }
        Vec::from_iter(outcome.is_err().then_some(Effect::Reload))
    }

    /// Fails all waiting changes with `NOT_COORDINATOR`.
    pub fn resign(&mut self) {
        self.in_flight.clear();
    }
}

pub(crate) fn key_values(records: Vec<Record>) -> Vec<KeyValue> {
    records.into_iter().map(|record| (record.key, record.value)).collect()
}
