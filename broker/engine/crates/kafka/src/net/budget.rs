//! Bounds request memory across all connections.
//!
//! A request is charged from its first byte until its handler completes. A connection that cannot
//! get memory stops reading, which applies TCP backpressure.
//!
//! Partially read requests could exhaust the budget and deadlock, so one request at a time may
//! overdraw it. Memory use is therefore bounded by the capacity plus one request.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::Arc;

use tokio::sync::{Mutex, Notify, OwnedSemaphorePermit, Semaphore};

/// A shared byte budget. Cheap to clone. Takes no lock unless it is exhausted.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    capacity: usize,
    free: AtomicUsize,
    /// Waiters hold this in arrival order.
    turn: Mutex<()>,
    /// The holder of `turn` waits for `released`, or was canceled while it did.
    is_exhausted: AtomicBool,
    released: Notify,
    /// Held by the one charge that may exceed the capacity.
    overdraft: Arc<Semaphore>,
}

/// A part of a [`Budget`], released on drop.
#[derive(Debug, Default)]
pub struct Charge {
    budget: Option<Budget>,
    bytes: usize,
    overdraft: Option<OwnedSemaphorePermit>,
}

impl Budget {
    pub fn new(capacity: usize) -> Self {
        let (free, overdraft) = (capacity.into(), Arc::new(Semaphore::new(1)));
        let (turn, is_exhausted, released) = Default::default();
        Budget(Arc::new(Inner { capacity, free, turn, is_exhausted, released, overdraft }))
    }

    /// Waits for `bytes`, capped to the whole budget.
    pub async fn take(&self, bytes: usize) -> Charge {
        let Inner { capacity, free, turn, is_exhausted, released, .. } = &*self.0;
        let bytes = bytes.min(*capacity);
        let take = || free.fetch_update(SeqCst, SeqCst, |free| free.checked_sub(bytes)).is_ok();
        if is_exhausted.load(SeqCst) || !take() {
            let _turn = turn.lock().await;
            is_exhausted.store(true, SeqCst);
            while !take() {
                released.notified().await;
            }
            is_exhausted.store(false, SeqCst);
        }
        Charge { budget: Some(self.clone()), bytes, overdraft: None }
    }

    /// Adds `bytes` to `charge`, waiting until they are free or the overdraft is. Cancel-safe.
    pub async fn grow(&self, charge: &mut Charge, bytes: usize) {
        if charge.overdraft.is_some() {
            return;
        }
        let overdraft = Arc::clone(&self.0.overdraft);
        tokio::select! {
            biased;
            extra = self.take(bytes) => charge.merge(extra),
            // The semaphore is never closed, so this cannot fail.
            permit = overdraft.acquire_owned() => charge.overdraft = permit.ok(),
        }
    }

    #[cfg(test)]
    pub fn used(&self) -> usize {
        self.0.capacity - self.0.free.load(SeqCst)
    }
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds another charge of the same budget to this one.
    pub fn merge(&mut self, mut other: Charge) {
        self.bytes += other.bytes;
        self.budget = other.budget.take().or(self.budget.take());
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let Some(Budget(budget)) = &self.budget else { return };
        budget.free.fetch_add(self.bytes, SeqCst);
        if budget.is_exhausted.load(SeqCst) {
            budget.released.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn charge_is_released_on_drop() {
        let budget = Budget::new(100);
        let mut charge = budget.take(60).await;
        charge.merge(budget.take(30).await);
        assert_eq!((charge.bytes(), budget.used()), (90, 90));
        drop(charge);
        assert_eq!(budget.used(), 0);
    }

    #[tokio::test]
    async fn exhausted_budget_blocks() {
        let budget = Budget::new(100);
        let held = budget.take(100).await;
        let waits = tokio::time::timeout(Duration::from_millis(20), budget.take(1)).await;
        assert!(waits.is_err());
        drop(held);
        assert_eq!(budget.take(1).await.bytes(), 1);
    }

    #[tokio::test]
    async fn partial_requests_do_not_deadlock() {
        let budget = Budget::new(100);
        let (mut first, mut second) = (budget.take(50).await, budget.take(50).await);
        budget.grow(&mut first, 30).await;
        let waits = tokio::time::timeout(Duration::from_millis(20), budget.grow(&mut second, 30));
        assert!(waits.await.is_err(), "only one charge may overdraw");
        budget.grow(&mut first, 30).await;
        drop(first);
        budget.grow(&mut second, 30).await;
        assert_eq!((second.bytes(), budget.used()), (80, 80));
    }

    #[tokio::test]
    async fn oversized_charge_is_capped_at_capacity() {
        let budget = Budget::new(100);
        assert_eq!(budget.take(1_000).await.bytes(), 100);
    }
}
