//! Estimates what one more sync costs on a store's disk.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;

use headrace_env::Clock;

/// The assumed write bandwidth, 400 MB/s. Disks differ far less in this than in their sync time.
const BYTES_PER_MICROSECOND: u64 = 400;

pub(crate) struct SyncCost {
    clock: Arc<dyn Clock>,
    /// The minimum describes the disk. An average would grow with the load, which is when writing
    /// less helps most.
    fastest_ns: AtomicU64,
}

impl SyncCost {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> SyncCost {
        SyncCost { clock, fastest_ns: AtomicU64::new(u64::MAX) }
    }

    /// Times `write_and_sync`.
    pub(crate) fn measure<T>(&self, write_and_sync: impl FnOnce() -> T) -> T {
        let started_ns = self.clock.monotonic_ns();
        let result = write_and_sync();
        let elapsed_ns = self.clock.monotonic_ns().saturating_sub(started_ns);
        self.fastest_ns.fetch_min(elapsed_ns, Ordering::Relaxed);
        result
    }

    /// Returns how many bytes take as long to write as one sync. Huge until the first measurement.
    pub(crate) fn bytes(&self) -> u64 {
        self.fastest_ns.load(Ordering::Relaxed) / 1_000 * BYTES_PER_MICROSECOND
    }
}

#[cfg(test)]
mod tests {
    use headrace_env::sim::SimEnv;

    use super::*;

    #[test]
    fn cost_follows_the_fastest_sync() {
        let sim = SimEnv::new(1);
        let cost = SyncCost::new(sim.env.clock.clone());
        assert!(cost.bytes() > 1 << 40);
        let bytes = [4, 30, 1].map(|ms| {
            cost.measure(|| sim.clock.advance_ms(ms));
            cost.bytes()
        });
        assert_eq!(bytes, [1_600_000, 1_600_000, 400_000]);
    }
}
