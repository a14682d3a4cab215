//! A simulated process: a Tokio runtime that runs only when it is stepped.

use tokio::runtime::{Builder, Handle, LocalOptions, LocalRuntime};
use tokio::task::yield_now;

/// Bounds a step if tasks keep waking each other.
const MAX_POLLS_PER_STEP: u32 = 10_000;

/// Dropping it kills the process.
pub struct Process(LocalRuntime);

impl Process {
    pub fn start() -> Process {
        let mut builder = Builder::new_current_thread();
        builder.on_thread_start(|| panic!("simulated code must start threads through its Env"));
        Process(
            builder
                .enable_time()
                .event_interval(MAX_POLLS_PER_STEP)
                .build_local(LocalOptions::default())
                .expect("a runtime"),
        )
    }

    pub fn handle(&self) -> &Handle {
        self.0.handle()
    }

    /// Runs all tasks until they wait for a later time or for the network.
    pub fn step(&self) {
        // Tokio resumes a yielded future once no task is ready and it has fired the due timers.
        // The second yield runs the tasks that these timers woke.
        self.0.block_on(async {
            yield_now().await;
            yield_now().await;
        });
    }
}
