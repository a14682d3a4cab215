//! Where blocking work runs.

use std::future::Future;
use std::io;
use std::pin::{pin, Pin};
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use crate::task::{self, Task};

/// Runs blocking work on threads or, in a simulation, as tasks of the current Tokio runtime.
#[derive(Clone, Default)]
pub enum Threads {
    #[default]
    Real,
    /// The function returns how long the next blocking operation takes.
    Simulated(Arc<dyn Fn() -> Duration + Send + Sync>),
}

impl Threads {
    pub fn is_simulated(&self) -> bool {
        matches!(self, Threads::Simulated(_))
    }

    /// Returns the number of cores that this process may use.
    pub fn cores(&self) -> usize {
        match self {
            Threads::Real => std::thread::available_parallelism().map_or(1, usize::from),
            Threads::Simulated(_) => 1,
        }
    }

    /// Blocks a real thread. Simulated blocking work takes no time.
    pub fn sleep(&self, duration: Duration) {
        if !self.is_simulated() {
            std::thread::sleep(duration);
        }
    }

    /// Runs `work` without blocking the current runtime.
    pub fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Task<T> {
        self.spawn_boxed(Box::new(work))
    }

    fn spawn_boxed<T: Send + 'static>(&self, work: Box<dyn FnOnce() -> T + Send>) -> Task<T> {
        if !self.is_simulated() {
            return task::spawn_blocking(work);
        }
        let threads = self.clone();
        task::spawn(async move {
            threads.simulate_latency().await;
            work()
        })
    }

    /// Runs the event loop that `start` returns on a dedicated thread.
    ///
    /// On a real thread, the loop must wait by blocking. In a simulation it must yield instead, and
    /// `start` has run by the time this function returns.
    pub fn spawn_loop<F: Future<Output = ()> + 'static>(
        &self,
        name: String,
        start: impl FnOnce() -> F + Send + 'static,
    ) -> io::Result<()> {
        if self.is_simulated() {
            spawn_local(Box::pin(start()));
            return Ok(());
        }
        let run = move || {
            let state = pin!(start()).poll(&mut Context::from_waker(Waker::noop()));
            assert!(state.is_ready(), "an event loop yielded on a real thread");
        };
        std::thread::Builder::new().name(name).spawn(run).map(drop)
    }

    /// Waits for the duration of one blocking operation in a simulation.
    pub async fn simulate_latency(&self) {
        if let Threads::Simulated(latency) = self {
            tokio::time::sleep(latency()).await;
        }
    }
}

#[inline(never)]
fn spawn_local(event_loop: Pin<Box<dyn Future<Output = ()>>>) {
    tokio::task::spawn_local(event_loop);
}
