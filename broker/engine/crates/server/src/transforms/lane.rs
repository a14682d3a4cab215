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
pub(super) struct Trouble(pub String);

impl<E: ToString> From<E> for Trouble {
    fn from(error: E) -> Trouble {
        Trouble(error.to_string())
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
pub(super) enum Then {
    /// Restart after a backoff.
    Again,
    /// Abort the open transaction and exit.
    End,
    /// Exit and let the new leader abort the open transaction.
    Leave,
}

/// A processor's interface to the cluster.
pub(super) trait Surroundings: Sync {
    /// Output that is ready to be written.
    type Results: Send + Sync;

    /// Initializes the transactional producer, which fences its predecessor and aborts any open
    /// transaction. Returns `None` for at-least-once delivery.
    fn begin(&self) -> impl Future<Output = Result<Option<Producer>, Trouble>> + Send;
    /// Returns the input offset to resume from.
    fn position(&self) -> impl Future<Output = Result<i64, Trouble>> + Send;
    /// Waits for records starting at `next` and transforms them. Returns `None` on shutdown.
    #[allow(clippy::type_complexity)]
    fn transform(
        &self,
        producer: Option<Producer>,
        next: i64,
    ) -> impl Future<Output = Result<Option<Outcome<Self::Results>>, Trouble>> + Send;
    fn write(
        &self,
        producer: Option<Producer>,
        results: &Self::Results,
    ) -> impl Future<Output = Result<(), Trouble>> + Send;
    /// Commits the offset, as part of the same transaction.
    fn commit(
        &self,
        producer: Option<Producer>,
        next: i64,
    ) -> impl Future<Output = Result<(), Trouble>> + Send;
    /// Commits the transaction and returns the producer with its new epoch.
    fn end(
        &self,
        producer: Option<Producer>,
    ) -> impl Future<Output = Result<Option<Producer>, Trouble>> + Send;
    /// Waits until a stopped partition is resumed or redeployed. Returns false on shutdown.
    fn stopped(&self, stop: &Stopped) -> impl Future<Output = bool> + Send;
    /// Records an error and decides how to proceed.
    fn failed(&self, error: &Trouble) -> Then;
    fn rest(&self, backoff: Duration) -> impl Future<Output = ()> + Send {
        tokio::time::sleep(backoff)
    }
}

/// Runs until shutdown, making a best effort to leave no transaction open.
pub(super) async fn run(io: &impl Surroundings) {
    let mut backoff = INITIAL_BACKOFF;
    loop {
        let mut made_progress = false;
        let Err(error) = run_attempt(io, &mut made_progress).await else { return };
        match io.failed(&error) {
            Then::Again => {}
            Then::Leave => return,
            Then::End => {
                // Abort now, or consumers of the outputs would block until the transaction times
                // out.
                let _ = io.begin().await;
                return;
            }
        }
        if made_progress {
            backoff = INITIAL_BACKOFF;
        }
        io.rest(backoff).await;
        backoff = MAX_BACKOFF.min(backoff * 2);
    }
}

async fn run_attempt(io: &impl Surroundings, made_progress: &mut bool) -> Result<(), Trouble> {
    let mut producer = io.begin().await?;
    let mut next = io.position().await?;
    while let Some(outcome) = io.transform(producer, next).await? {
        if outcome.next > next {
            let written = io.write(producer, &outcome.results);
            tokio::try_join!(written, io.commit(producer, outcome.next))?;
            producer = io.end(producer).await?;
            next = outcome.next;
            *made_progress = true;
        }
        if let Some(stop) = &outcome.stopped {
            if !io.stopped(stop).await {
                return Ok(());
            }
            next = io.position().await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
