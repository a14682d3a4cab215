//! Bounds request memory across all connections.
//!
//! A request is charged from its first byte until its handler completes. A connection that cannot
//! get memory stops reading, which applies TCP backpressure.
//!
//! Partially read requests could exhaust the budget and deadlock, so one request at a time may
//! overdraw it. Memory use is therefore bounded by the capacity plus one request.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A shared byte budget. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Budget {
    bytes: Arc<Semaphore>,
    /// Held by the one charge that may exceed the capacity.
    overdraft: Arc<Semaphore>,
    capacity: usize,
}

/// A part of a [`Budget`], released on drop.
#[derive(Debug, Default)]
pub struct Charge {
    permit: Option<OwnedSemaphorePermit>,
    overdraft: Option<OwnedSemaphorePermit>,
}

impl Budget {
    /// Returns a budget of `capacity` bytes (at most `u32::MAX`, as `ServerConfig::validate`
    /// checks).
    pub fn new(capacity: usize) -> Self {
        let overdraft = Arc::new(Semaphore::new(1));
        Budget { bytes: Arc::new(Semaphore::new(capacity)), overdraft, capacity }
    }

    /// Waits for `bytes`, capped to the whole budget. First come, first served.
    pub async fn take(&self, bytes: usize) -> Charge {
        self.permits(bytes.min(self.capacity)).await
    }

    /// Adds `bytes` to `charge`, waiting until they are free or the overdraft is. Cancel-safe.
    pub async fn grow(&self, charge: &mut Charge, bytes: usize) {
        if charge.overdraft.is_some() {
            return;
        }
        tokio::select! {
            biased;
            extra = self.take(bytes) => charge.merge(extra),
            // The semaphore is never closed, so this cannot fail.
            permit = Arc::clone(&self.overdraft).acquire_owned() => charge.overdraft = permit.ok(),
        }
    }

    #[cfg(test)]
    pub fn used(&self) -> usize {
        self.capacity.saturating_sub(self.bytes.available_permits())
    }

    async fn permits(&self, bytes: usize) -> Charge {
        let count = u32::try_from(bytes).unwrap_or(u32::MAX);
        // The semaphore is never closed, so this cannot fail.
        let permit = Arc::clone(&self.bytes).acquire_many_owned(count).await.ok();
        Charge { permit, overdraft: None }
    }
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    /// Adds another charge of the same budget to this one.
    pub fn merge(&mut self, other: Charge) {
        match (&mut self.permit, other.permit) {
            (Some(held), Some(extra)) => held.merge(extra),
            (held @ None, extra) => *held = extra,
            (Some(_), None) => {}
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
