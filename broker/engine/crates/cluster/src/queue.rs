//! A bounded multi-producer, single-consumer queue that never spins.
//!
//! Common channels spin and yield before they park. With more busy threads than cores, that steals
//! CPU time from the threads being waited for (docs/decisions/0006). This receiver drains all items
//! at once and parks immediately if there are none.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::task::{Poll, Waker};
use std::time::Instant;

use headrace_env::Threads;

/// Returns the item that could not be queued.
#[derive(Debug)]
pub(crate) enum TrySendError<T> {
    Full(T),
    /// The receiver was dropped.
    Closed(T),
}

/// Selects the items that do not wake the receiver.
pub(crate) type CanWait<T> = fn(&T) -> bool;
/// This many items always wake the receiver.
const MAX_UNNOTICED: usize = 128;

struct State<T> {
    can_wait: CanWait<T>,
    waiting: VecDeque<T>,
    urgent: VecDeque<T>,
    receiver_parked: bool,
    /// Set instead of `receiver_parked` if the receiver is a simulated thread.
    receiver_task: Option<Waker>,
    parked_senders: usize,
    has_senders: bool,
    closed: bool,
}

pub(crate) struct Shared<T> {
    max: usize,
    senders: AtomicUsize,
    state: Mutex<State<T>>,
    /// Whether `urgent` has items, so that the receiver can check without locking.
    has_urgent: AtomicBool,
    not_empty: Condvar,
    not_full: Condvar,
}

impl<T> Shared<T> {
    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(|e| e.into_inner())
    }
}

/// Creates a queue for `max` items. The receiver can buffer up to `max` more.
pub(crate) fn queue<T>(max: usize) -> (Sender<T>, Receiver<T>) {
    let state = State {
        can_wait: |_| false,
        waiting: VecDeque::new(),
        urgent: VecDeque::new(),
        receiver_parked: false,
        receiver_task: None,
        parked_senders: 0,
        has_senders: true,
        closed: false,
    };
    let shared = Shared {
        max,
        senders: AtomicUsize::new(1),
        state: Mutex::new(state),
        has_urgent: AtomicBool::new(false),
        not_empty: Condvar::new(),
        not_full: Condvar::new(),
    };
    let shared = Arc::new(shared);
    (Sender(shared.clone()), Receiver { shared, buffered: VecDeque::new(), can_wait: |_| false })
}

pub(crate) struct Sender<T>(Arc<Shared<T>>);

impl<T> std::fmt::Debug for Sender<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Sender")
    }
}

impl<T> std::fmt::Debug for Receiver<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Receiver")
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.senders.fetch_add(1, Ordering::Relaxed);
        Sender(self.0.clone())
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, Ordering::AcqRel) == 1 {
            let mut state = self.0.state();
            state.has_senders = false;
            self.wake_receiver(state);
        }
    }
}

impl<T> Sender<T> {
    /// Queues `item` without blocking, as if the queue had `extra` more capacity.
    pub fn try_send(&self, item: T, extra: usize) -> Result<Option<Wakeup<T>>, TrySendError<T>> {
        let state = self.0.state();
        if state.closed {
            return Err(TrySendError::Closed(item));
        }
        if state.waiting.len() >= self.0.max + extra {
            return Err(TrySendError::Full(item));
        }
        Ok(self.put(state, item))
    }

    /// Queues `item`, blocking while the queue is full. Fails if the receiver was dropped.
    pub fn send(&self, item: T) -> Result<(), T> {
        let mut state = self.0.state();
        while state.waiting.len() >= self.0.max && !state.closed {
            state.parked_senders += 1;
            state = self.0.not_full.wait(state).unwrap_or_else(|e| e.into_inner());
            state.parked_senders -= 1;
        }
        if state.closed {
            return Err(item);
        }
        self.put(state, item);
        Ok(())
    }

    /// Queues `item` ahead of ordinary items, even if the queue is full. The caller bounds the
    /// number of such items. Fails if the receiver was dropped.
    pub fn send_urgent(&self, item: T) -> Result<(), T> {
        let mut state = self.0.state();
        if state.closed {
            return Err(item);
        }
        state.urgent.push_back(item);
        self.0.has_urgent.store(true, Ordering::Relaxed);
        self.wake_receiver(state);
        Ok(())
    }

    fn put(&self, mut state: MutexGuard<'_, State<T>>, item: T) -> Option<Wakeup<T>> {
        let can_wait = (state.can_wait)(&item);
        state.waiting.push_back(item);
        let wakes = !can_wait || state.waiting.len() >= MAX_UNNOTICED.min(self.0.max);
        wakes.then(|| self.wake_receiver(state)).flatten()
    }

    fn wake_receiver(&self, mut state: MutexGuard<'_, State<T>>) -> Option<Wakeup<T>> {
        match std::mem::take(&mut state.receiver_parked) {
            true => Some(Wakeup::Thread(self.0.clone())),
            false => state.receiver_task.take().map(Wakeup::Task),
        }
    }
}

/// Wakes a parked receiver when it is dropped, so that a sender can first queue more. No other
/// sender wakes the receiver until then.
pub(crate) enum Wakeup<T> {
    Thread(Arc<Shared<T>>),
    Task(Waker),
}

impl<T> Drop for Wakeup<T> {
    fn drop(&mut self) {
        match self {
            Wakeup::Thread(shared) => shared.not_empty.notify_one(),
            Wakeup::Task(task) => task.wake_by_ref(),
        }
    }
}

pub(crate) struct Receiver<T> {
    shared: Arc<Shared<T>>,
    buffered: VecDeque<T>,
    /// Applies from the next wait.
    pub can_wait: CanWait<T>,
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let mut state = self.shared.state();
        state.closed = true;
        let dropped = (std::mem::take(&mut state.waiting), std::mem::take(&mut state.urgent));
        drop(state);
        self.shared.not_full.notify_all();
        drop(dropped);
    }
}

impl<T> Receiver<T> {
    /// Returns the next item without blocking.
    pub fn try_recv(&mut self) -> Option<T> {
        if self.buffered.is_empty() || self.shared.has_urgent.load(Ordering::Relaxed) {
            self.take(self.shared.clone().state());
        }
        self.buffered.pop_front()
    }

    /// Waits for the next item in a loop that [`Threads::spawn_loop`] runs. Returns `None` at
    /// `deadline` or once all senders are dropped.
    pub async fn recv(&mut self, threads: &Threads, deadline: Option<Instant>) -> Option<T> {
        if !threads.is_simulated() {
            return self.wait(deadline);
        }
        let next = poll_fn(|cx| {
            let item = self.try_recv();
            let mut state = self.shared.state();
            if item.is_some() || !state.has_senders {
                return Poll::Ready(item);
            }
            (state.receiver_task, state.can_wait) = (Some(cx.waker().clone()), self.can_wait);
            Poll::Pending
        });
        match deadline {
            Some(deadline) => tokio::time::timeout_at(deadline.into(), next).await.ok()?,
            None => next.await,
        }
    }

    fn wait(&mut self, deadline: Option<Instant>) -> Option<T> {
        if !self.buffered.is_empty() {
            return self.try_recv();
        }
        let shared = self.shared.clone();
        let mut state = shared.state();
        while state.waiting.is_empty() && state.urgent.is_empty() && state.has_senders {
            (state.receiver_parked, state.can_wait) = (true, self.can_wait);
            let remaining =
                deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            state = match remaining {
                Some(remaining) if remaining.is_zero() => break,
                Some(remaining) => {
                    let waited = shared.not_empty.wait_timeout(state, remaining);
                    waited.unwrap_or_else(|e| e.into_inner()).0
                }
                None => shared.not_empty.wait(state).unwrap_or_else(|e| e.into_inner()),
            };
        }
        state.receiver_parked = false;
        self.take(state);
        self.buffered.pop_front()
    }

    fn take(&mut self, mut state: MutexGuard<'_, State<T>>) {
        if self.buffered.is_empty() {
            std::mem::swap(&mut state.waiting, &mut self.buffered);
        }
        while let Some(item) = state.urgent.pop_back() {
            self.buffered.push_front(item);
        }
        self.shared.has_urgent.store(false, Ordering::Relaxed);
        let wake = state.parked_senders > 0;
        drop(state);
        if wake {
            self.shared.not_full.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn urgent_items_overtake_a_full_queue() {
        let (sender, mut receiver) = queue(2);
        [1, 2].into_iter().for_each(|item| drop(sender.try_send(item, 0).unwrap()));
        assert_eq!(receiver.try_recv(), Some(1));
        [3, 4].into_iter().for_each(|item| drop(sender.try_send(item, 0).unwrap()));
        [8, 9].into_iter().for_each(|item| sender.send_urgent(item).unwrap());
        drop(sender);
        let received: Vec<i32> = std::iter::from_fn(|| receiver.wait(None)).collect();
        assert_eq!(received, [8, 9, 2, 3, 4]);
    }

    #[test]
    fn items_that_can_wait_share_the_next_wake_up() {
        let (sender, mut receiver) = queue::<i32>(3);
        receiver.can_wait = |&item| item == 0;
        let thread = std::thread::spawn(move || std::iter::from_fn(|| receiver.wait(None)).count());
        // The second sequence fills the queue.
        for (last, quiet) in [(1, 1), (0, 2)] {
            while !sender.0.state().receiver_parked {
                std::thread::yield_now();
            }
            (0..quiet).for_each(|_| sender.send(0).unwrap());
            assert!(sender.0.state().receiver_parked);
            sender.send(last).unwrap();
            let state = sender.0.state();
            assert!(!state.receiver_parked || state.waiting.is_empty());
        }
        drop(sender);
        assert_eq!(thread.join().unwrap(), 5);
    }

    #[test]
    fn per_sender_order_is_preserved_under_contention() {
        let (sender, mut receiver) = queue(3);
        let threads: Vec<_> = (0..4)
            .map(|sender_id| {
                let sender = sender.clone();
                std::thread::spawn(move || {
                    (0..1000)
                        .for_each(|n| sender.send((sender_id, n)).expect("the receiver is open"));
                })
            })
            .collect();
        drop(sender);
        let mut next = [0; 4];
        while let Some((sender_id, n)) = receiver.wait(None) {
            assert_eq!(n, next[sender_id], "sender {sender_id}");
            next[sender_id] += 1;
        }
        assert_eq!(next, [1000; 4]);
        threads.into_iter().for_each(|thread| thread.join().expect("no panic"));
    }

    #[test]
    fn full_or_closed_queue_returns_the_item() {
        let (sender, mut receiver) = queue(2);
        sender.try_send(1, 0).expect("has capacity");
        sender.try_send(2, 0).expect("has capacity");
        assert!(matches!(sender.try_send(3, 0), Err(TrySendError::Full(3))));
        assert_eq!(receiver.try_recv(), Some(1));
        sender.try_send(3, 0).expect("capacity was freed");
        assert_eq!((receiver.try_recv(), receiver.try_recv()), (Some(2), Some(3)));
        assert_eq!(receiver.try_recv(), None);
        drop(receiver);
        assert!(matches!(sender.try_send(4, 0), Err(TrySendError::Closed(4))));
        assert_eq!(sender.send(5), Err(5));
    }

    #[test]
    fn recv_returns_on_deadline_item_or_disconnect() {
        let (sender, mut receiver) = queue::<u8>(1);
        let soon = Instant::now() + Duration::from_millis(10);
        assert_eq!(receiver.wait(Some(soon)), None);
        assert!(Instant::now() >= soon);
        let far = Instant::now() + Duration::from_secs(60);
        let thread = std::thread::spawn(move || sender.send(7));
        assert_eq!(receiver.wait(Some(far)), Some(7));
        thread.join().expect("no panic").expect("sent");
        assert_eq!(receiver.wait(Some(far)), None, "all senders are gone");
    }

    #[test]
    fn blocked_sender_wakes_when_the_receiver_is_dropped() {
        let (sender, receiver) = queue(1);
        sender.try_send(1, 0).expect("has capacity");
        let thread = std::thread::spawn(move || sender.send(2));
        std::thread::sleep(Duration::from_millis(20));
        drop(receiver);
        assert_eq!(thread.join().expect("no panic"), Err(2));
    }
}
