//! How far a node has come between startup and shutdown, and the tasks that run until then.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Mutex;

use tokio::task::AbortHandle;

#[derive(Default)]
pub(crate) struct Lifecycle {
    registered: AtomicBool,
    seeds_checked: AtomicBool,
    stopping: AtomicBool,
    tasks: Mutex<Vec<AbortHandle>>,
}

impl Lifecycle {
    /// Returns whether the node has registered with the controller since it started.
    pub fn is_registered(&self) -> bool {
        self.registered.load(Ordering::Acquire)
    }

    pub fn set_registered(&self) {
        self.registered.store(true, Ordering::Release);
    }

    /// Returns whether the node has compared its cluster with that of the seeds that it can reach.
    pub fn has_checked_seeds(&self) -> bool {
        self.seeds_checked.load(Ordering::Acquire)
    }

    pub fn set_seeds_checked(&self) {
        self.seeds_checked.store(true, Ordering::Release);
    }

    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Registers a task to abort at shutdown.
    pub fn track(&self, task: AbortHandle) {
        self.tasks.lock().unwrap_or_else(|e| e.into_inner()).push(task);
    }

    pub fn stop_tasks(&self) {
        self.stopping.store(true, Ordering::Release);
        for task in std::mem::take(&mut *self.tasks.lock().unwrap_or_else(|e| e.into_inner())) {
            task.abort();
        }
    }
}
