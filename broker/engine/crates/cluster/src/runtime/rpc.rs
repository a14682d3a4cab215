//! The Tokio runtime for internal RPC, gossip and controller tasks.
//!
//! It is separate from the client runtime, where a large response or a slow disk could delay
//! heartbeats and make a healthy leader look dead.

use headrace_env::Threads;
use tokio::runtime::{Builder, Handle, Runtime};

use crate::error::StartError;

/// Blocking work is rare: bootstrap, disk space checks and log repair.
const MAX_BLOCKING_THREADS: usize = 4;

/// Shuts down its threads and tasks when dropped. A simulated node uses the current runtime.
#[derive(Debug)]
pub(crate) struct RpcRuntime(Option<Runtime>);

impl RpcRuntime {
    /// By default, a larger host uses half of its cores.
    pub fn start(threads: &Threads, count: Option<usize>) -> Result<RpcRuntime, StartError> {
        if threads.is_simulated() {
            return Ok(RpcRuntime(None));
        }
        let cores = threads.cores();
        let runtime = Builder::new_multi_thread()
            .worker_threads(count.unwrap_or(cores.min(4).max(cores / 2)))
            .max_blocking_threads(MAX_BLOCKING_THREADS)
            .thread_name("headrace-node")
            .enable_all()
            .build();
        let operation = "cannot start the RPC threads".to_string();
        runtime
            .map(|rt| RpcRuntime(Some(rt)))
            .map_err(|source| StartError::Io { operation, source })
    }

    pub fn handle(&self) -> Handle {
        self.0.as_ref().map_or_else(Handle::current, |runtime| runtime.handle().clone())
    }
}

impl Drop for RpcRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // The last owner may be a task on another runtime, which must not block.
            runtime.shutdown_background();
        }
    }
}
