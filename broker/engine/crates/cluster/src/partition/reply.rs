//! Returns the results of appends from their shards to the caller.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use tokio::sync::oneshot;

use super::types::Appended;
use crate::error::PartitionError;

type Outcome = Result<Appended, PartitionError>;

/// Receives the result of one append. Dropping it counts as `ShuttingDown`.
pub struct AppendReply(Target);

enum Target {
    Single(oneshot::Sender<Outcome>),
    Slot(Slot),
}

impl From<oneshot::Sender<Outcome>> for AppendReply {
    fn from(sender: oneshot::Sender<Outcome>) -> Self {
        AppendReply(Target::Single(sender))
    }
}

impl AppendReply {
    /// The caller may have stopped waiting.
    pub(crate) fn send(self, outcome: Outcome) {
        match self.0 {
            Target::Single(sender) => drop(sender.send(outcome)),
            Target::Slot(mut slot) => slot.complete(outcome),
        }
    }

    /// Whether the caller waits for [`AppendReplies::admitted`].
    pub(crate) fn awaits_admission(&self) -> bool {
        matches!(&self.0, Target::Slot(slot) if slot.awaits_admission)
    }

    /// Reports that the batch has its place in the order of its partition's requests.
    pub(crate) fn admit(&mut self) {
        if let Target::Slot(slot @ Slot { awaits_admission: true, .. }) = &mut self.0 {
            slot.update(|_| false);
        }
    }
}

struct Slot {
    /// `None` once it is complete.
    state: Option<Arc<Mutex<State>>>,
    position: usize,
    awaits_admission: bool,
}

impl Slot {
    /// `change` returns whether it has completed the last append.
    fn update(&mut self, change: impl FnOnce(&mut State) -> bool) {
        let Some(mut state) = self.state.as_deref().map(lock) else { return };
        let mut wakes = change(&mut state);
        if std::mem::take(&mut self.awaits_admission) {
            state.unadmitted -= 1;
            wakes |= state.unadmitted == 0;
        }
        let waker = state.waker.take_if(|_| wakes);
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }

    fn complete(&mut self, outcome: Outcome) {
        let position = self.position;
        self.update(|state| {
            state.outcomes[position] = Some(outcome);
            state.pending -= 1;
            state.pending == 0
        });
        self.state = None;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if self.state.is_some() {
            self.complete(Err(PartitionError::ShuttingDown));
        }
    }
}

#[derive(Default)]
struct State {
    outcomes: Vec<Option<Outcome>>,
    pending: usize,
    unadmitted: usize,
    waker: Option<Waker>,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The results of a request's appends. However many there are, the caller is woken once.
pub struct AppendReplies(Arc<Mutex<State>>);

impl std::fmt::Debug for AppendReplies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AppendReplies({} pending)", lock(&self.0).pending)
    }
}

impl AppendReplies {
    pub fn with_capacity(count: usize) -> AppendReplies {
        let state = State { outcomes: Vec::with_capacity(count), ..State::default() };
        AppendReplies(Arc::new(Mutex::new(state)))
    }

    /// Adds an append, and returns its position and reply.
    pub(crate) fn add(&self, awaits_admission: bool) -> (usize, AppendReply) {
        let mut state = lock(&self.0);
        let position = state.outcomes.len();
        state.outcomes.push(None);
        state.pending += 1;
        state.unadmitted += usize::from(awaits_admission);
        let slot = Slot { state: Some(self.0.clone()), position, awaits_admission };
        (position, AppendReply(Target::Slot(slot)))
    }

    /// Waits until each batch that may need verification is rejected or has its place in the log.
    pub async fn admitted(&self) {
        self.wait(|state| state.unadmitted == 0).await;
    }

    /// Waits for all results. There is no timeout.
    pub async fn completed(&self) {
        self.wait(|state| state.pending == 0).await;
    }

    async fn wait(&self, is_done: fn(&State) -> bool) {
        poll_fn(|task| {
            let mut state = lock(&self.0);
            if is_done(&state) {
                return Poll::Ready(());
            }
            match &mut state.waker {
                Some(waker) => waker.clone_from(task.waker()),
                waker => *waker = Some(task.waker().clone()),
            }
            Poll::Pending
        })
        .await;
    }

    /// Removes and returns an append's result, if it has one.
    pub fn take(&self, position: usize) -> Option<Outcome> {
        lock(&self.0).outcomes[position].take()
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Wake};

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn the_caller_is_woken_once_for_admission_and_once_for_all_results() {
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(wakes.clone());
        let mut task = Context::from_waker(&waker);
        let replies = AppendReplies::with_capacity(0);
        let [mut first, second, third] = [true, true, false].map(|waits| replies.add(waits).1);
        let (mut admitted, mut completed) = (pin!(replies.admitted()), pin!(replies.completed()));
        assert!(admitted.as_mut().poll(&mut task).is_pending());
        first.admit();
        assert_eq!(wakes.0.load(Ordering::Relaxed), 0);
        second.send(Err(PartitionError::Unverified { guard: 1 }));
        assert!(admitted.poll(&mut task).is_ready());
        assert!(completed.as_mut().poll(&mut task).is_pending());
        first.send(Err(PartitionError::Overloaded));
        assert_eq!((wakes.0.load(Ordering::Relaxed), replies.take(2)), (1, None));
        drop(third);
        assert!(completed.poll(&mut task).is_ready());
        assert_eq!(wakes.0.load(Ordering::Relaxed), 2);
        assert_eq!(replies.take(0), Some(Err(PartitionError::Overloaded)));
        assert_eq!(replies.take(2), Some(Err(PartitionError::ShuttingDown)));
    }
}
