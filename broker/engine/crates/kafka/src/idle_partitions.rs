//! Watches a fetch session's idle partitions, so that a fetch visits only those that changed.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Wake, Waker};

use headrace_cluster::Offsets;
use tokio::sync::watch;

/// The positions of the idle partitions that changed.
#[derive(Default)]
pub(crate) struct Changes {
    positions: Mutex<Vec<u64>>,
    signal: watch::Sender<()>,
}

/// Reports one partition's next change, unless it is dropped first.
pub(crate) struct Subscription {
    _changed: Pin<Box<dyn Future<Output = ()> + Send>>,
}

struct PartitionWaker {
    position: u64,
    changes: Arc<Changes>,
}

impl Wake for PartitionWaker {
    fn wake(self: Arc<Self>) {
        self.changes.positions.lock().unwrap_or_else(PoisonError::into_inner).push(self.position);
        self.changes.signal.send_replace(());
    }
}

impl Changes {
    /// Subscribes to a partition's offsets. Returns `None` if they have already changed.
    pub fn subscribe(
        self: &Arc<Self>,
        position: u64,
        mut offsets: watch::Receiver<Offsets>,
    ) -> Option<Subscription> {
        // With a task budget, Tokio would refuse to register more than 128 wakers at a time.
        let mut changed = Box::pin(tokio::task::unconstrained(async move {
            let _ = offsets.changed().await;
        }));
        let waker = Waker::from(Arc::new(PartitionWaker { position, changes: self.clone() }));
        let state = changed.as_mut().poll(&mut Context::from_waker(&waker));
        state.is_pending().then(|| Subscription { _changed: changed })
    }

    /// Returns a receiver that is notified of later changes.
    pub fn signal(&self) -> watch::Receiver<()> {
        self.signal.subscribe()
    }

    pub fn take(&self) -> Vec<u64> {
        std::mem::take(&mut self.positions.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
