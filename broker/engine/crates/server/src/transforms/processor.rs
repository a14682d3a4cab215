//! The transform processor: the read-transform-write loop for one input partition.
//!
//! Output records and the input offset are committed in one transaction, whose transactional ID is
//! unique to the transform and partition. A restarted processor, here or on the next leader, first
//! aborts its predecessor's open transaction and then reads the committed offset. Each record's
//! output is therefore committed exactly once.

use std::future::Future;
use std::time::Duration;

use headrace_transforms::messages::Stopped;

/// Backoff after a failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// Producer ID and epoch.
pub(super) type Producer = (i64, i16);

/// An error that ends one attempt of a processor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ProcessorError(pub String);

impl<E: ToString> From<E> for ProcessorError {
    fn from(error: E) -> ProcessorError {
        ProcessorError(error.to_string())
    }
}

/// The result of transforming a range of records.
#[derive(Debug)]
pub(super) struct Outcome<R> {
    /// The next input offset.
    pub next: i64,
    /// Set if a failing record stopped the partition.
    pub stopped: Option<Stopped>,
    pub results: R,
}

/// How to proceed after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recovery {
    /// Restart after a backoff.
    Retry,
    /// Abort the open transaction and exit.
    Abort,
    /// Exit and let the new leader abort the open transaction.
    Exit,
}

/// A processor's interface to the cluster.
pub(super) trait ProcessorIo: Sync {
    /// Output that is ready to be written.
    type Results: Send + Sync;

    /// Initializes the transactional producer, which fences its predecessor and aborts any open
    /// transaction. Returns `None` for at-least-once delivery.
    fn init_producer(
        &self,
    ) -> impl Future<Output = Result<Option<Producer>, ProcessorError>> + Send;
    /// Returns the input offset to resume from.
    fn position(&self) -> impl Future<Output = Result<i64, ProcessorError>> + Send;
    /// Waits for records starting at `next` and transforms them. Returns `None` on shutdown.
    #[allow(clippy::type_complexity)]
    fn transform(
        &self,
        producer: Option<Producer>,
        next: i64,
    ) -> impl Future<Output = Result<Option<Outcome<Self::Results>>, ProcessorError>> + Send;
    fn write(
        &self,
        producer: Option<Producer>,
        results: &Self::Results,
    ) -> impl Future<Output = Result<(), ProcessorError>> + Send;
    /// Commits the offset, as part of the same transaction.
    fn commit_offset(
        &self,
        producer: Option<Producer>,
        next: i64,
    ) -> impl Future<Output = Result<(), ProcessorError>> + Send;
    /// Commits the transaction and returns the producer with its new epoch.
    fn end_transaction(
        &self,
        producer: Option<Producer>,
    ) -> impl Future<Output = Result<Option<Producer>, ProcessorError>> + Send;
    /// Waits until a stopped partition is resumed or redeployed. Returns false on shutdown.
    fn wait_for_resume(&self, stop: &Stopped) -> impl Future<Output = bool> + Send;
    /// Records an error and decides how to proceed.
    fn on_error(&self, error: &ProcessorError) -> Recovery;
    fn back_off(&self, backoff: Duration) -> impl Future<Output = ()> + Send {
        tokio::time::sleep(backoff)
    }
}

/// Runs until shutdown, making a best effort to leave no transaction open.
pub(super) async fn run(io: &impl ProcessorIo) {
    let mut backoff = INITIAL_BACKOFF;
    loop {
        let mut made_progress = false;
        let Err(error) = run_attempt(io, &mut made_progress).await else { return };
        match io.on_error(&error) {
            Recovery::Retry => {}
            Recovery::Exit => return,
            Recovery::Abort => {
                // Abort now, or consumers of the outputs would block until the transaction times
                // out.
                let _ = io.init_producer().await;
                return;
            }
        }
        if made_progress {
            backoff = INITIAL_BACKOFF;
        }
        io.back_off(backoff).await;
        backoff = MAX_BACKOFF.min(backoff * 2);
    }
}

async fn run_attempt(
    io: &impl ProcessorIo,
    made_progress: &mut bool,
) -> Result<(), ProcessorError> {
    let mut producer = io.init_producer().await?;
    let mut next = io.position().await?;
    while let Some(outcome) = io.transform(producer, next).await? {
        if outcome.next > next {
            let written = io.write(producer, &outcome.results);
            tokio::try_join!(written, io.commit_offset(producer, outcome.next))?;
            producer = io.end_transaction(producer).await?;
            next = outcome.next;
            *made_progress = true;
        }
        if let Some(stop) = &outcome.stopped {
            if !io.wait_for_resume(stop).await {
                return Ok(());
            }
            next = io.position().await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
