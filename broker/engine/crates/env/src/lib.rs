//! Clock, disk, network, buckets, threads and randomness behind replaceable traits.
//!
//! Nodes use [`real`]; tests and the simulator use [`sim`]. Code that depends on time, randomness
//! or stored data takes an [`Env`] instead of calling the operating system, so tests can advance
//! the clock, replay a seed, or cut the power between two writes.

mod bucket;
mod closer;
mod descriptors;
mod direct;
mod disk;
mod mapping;
mod network;
mod page_cache;
mod parallel;
mod real;
pub mod sim;
mod task;
mod text;
mod threads;

use std::sync::Arc;

pub use bucket::{BucketError, BucketRequest, Buckets};
pub use descriptors::Descriptor;
pub use disk::{Disk, DiskFile, FileTimes, OpenMode, Space, DIRECT_BLOCK_BYTES};
pub use network::{Connecting, Connection, Listener, Network, OnClose, RealNetwork, Socket};
pub use real::{RealClock, RealDisk, RealRandom};
pub use task::{spawn, spawn_on, BoxFuture, Task, TaskSet};
pub use text::read_text;
pub use threads::Threads;

// Makes Cargo compile the workspace again for another checkout: docs/decisions/0001.
const _: &str = env!("HEADRACE_CHECKOUT", "run Cargo in broker/engine");

/// Wall-clock and monotonic time.
pub trait Clock: Send + Sync {
    /// Unix time in milliseconds. May jump when the host's clock is set.
    fn now_ms(&self) -> i64;
    /// Nanoseconds since an arbitrary origin in this process. Never decreases.
    fn monotonic_ns(&self) -> u64;

    /// Reads both clocks.
    fn moment(&self) -> Moment {
        let monotonic_ms = i64::try_from(self.monotonic_ns() / 1_000_000).unwrap_or(i64::MAX);
        Moment { wall_ms: self.now_ms(), monotonic_ms }
    }
}

/// A reading of both clocks. Use monotonic time for durations and liveness, and wall-clock time for
/// values that users or other hosts see.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moment {
    /// Unix time.
    pub wall_ms: i64,
    /// Time since an arbitrary origin in this process.
    pub monotonic_ms: i64,
}

impl Moment {
    /// Converts a monotonic time to wall-clock time, using this reading as the reference.
    pub fn wall_at(self, monotonic_ms: i64) -> i64 {
        self.wall_ms.saturating_sub(self.monotonic_ms.saturating_sub(monotonic_ms))
    }
}

/// Unix time that never jumps, so that setting the host clock does not affect timeouts.
#[derive(Clone)]
pub struct SteadyClock {
    clock: Arc<dyn Clock>,
    start: Moment,
}

impl SteadyClock {
    /// Starts at the current wall-clock time.
    pub fn new(clock: Arc<dyn Clock>) -> SteadyClock {
        SteadyClock { start: clock.moment(), clock }
    }

    /// Unix time in milliseconds.
    pub fn now_ms(&self) -> i64 {
        self.start.wall_at(self.clock.moment().monotonic_ms)
    }
}

/// Uniformly distributed random numbers. Must not be used for secrets.
pub trait Random: Send + Sync {
    fn next_u64(&self) -> u64;
}

/// A node's access to its host. Cheap to clone.
#[derive(Clone)]
pub struct Env {
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
    pub disk: Arc<dyn Disk>,
    pub network: Arc<dyn Network>,
    pub buckets: Arc<dyn Buckets>,
    pub threads: Threads,
}

impl std::fmt::Debug for Env {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Env")
    }
}

/// The operating system's clock, random numbers, files, sockets and threads. It has no buckets,
/// so that only the programs that need an HTTP client link one.
pub fn real() -> Env {
    Env {
        clock: Arc::new(RealClock::new()),
        random: Arc::new(RealRandom),
        disk: Arc::new(RealDisk),
        network: Arc::new(RealNetwork),
        buckets: Arc::new(bucket::NoBuckets),
        threads: Threads::Real,
    }
}
