//! A node's disk bandwidth for catch-up, compaction, repair and scrubbing.
//!
//! The rate grows while it is used, and shrinks when producers wait for a slow journal round. It
//! never falls below a minimum plus the rate of new records, so that a backlog keeps shrinking.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headrace_env::Env;

/// A longer journal round shows that the disk is overloaded.
const SLOW_ROUND_MS: i64 = 50;
/// The rate changes at most this often. Unused time is saved for equally long.
const PERIOD_MS: i64 = 100;
/// The rate grows cautiously for this long after a slow round, and is forgotten if unused as long.
const MEMORY_MS: i64 = 5_000;
/// Earned bytes beyond this are lost.
const MAX_SAVED_BYTES: u64 = 64 << 20;
/// Compaction reads a new record twice and writes it at most once.
const COMPACTION_FACTOR: u64 = 3;
/// Blocking jobs pause after this much I/O.
const STEP_BYTES: u64 = 1 << 20;

/// Shared by all stores of a node. Times are monotonic.
#[derive(Debug)]
pub struct IoBudget {
    min_bytes_per_ms: f64,
    scrub_bytes_per_second: u64,
    earned_bytes: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    bytes_per_ms: f64,
    /// When all I/O so far is paid for.
    paid_at_ms: f64,
    period_start_ms: i64,
    period_bytes: u64,
    /// The end of the last period that used much of the rate. Scrubbing alone does not.
    busy_at_ms: i64,
    saved_bytes: u64,
    slowed_at_ms: Option<i64>,
    next_scrub_ms: i64,
    total_bytes: u64,
}

impl Default for IoBudget {
    fn default() -> Self {
        IoBudget::new(Self::MIN_BYTES_PER_SECOND, Self::SCRUB_BYTES_PER_SECOND)
    }
}

impl IoBudget {
    pub const MIN_BYTES_PER_SECOND: u64 = 32 << 20;
    pub const SCRUB_BYTES_PER_SECOND: u64 = 8 << 20;

    /// A scrub rate of 0 disables scrubbing.
    pub fn new(min_bytes_per_second: u64, scrub_bytes_per_second: u64) -> IoBudget {
        let min_bytes_per_ms = min_bytes_per_second.max(1) as f64 / 1e3;
        let state = Mutex::new(State { bytes_per_ms: min_bytes_per_ms, ..State::default() });
        IoBudget { min_bytes_per_ms, scrub_bytes_per_second, earned_bytes: 0.into(), state }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Charges background I/O, and returns the time at which its caller may continue.
    pub fn charge(&self, bytes: u64, now_ms: i64) -> i64 {
        self.charge_amplified(bytes, 1, now_ms)
    }

    /// Charges work that needs `factor` bytes of I/O to keep up with each produced byte.
    fn charge_amplified(&self, bytes: u64, factor: u64, now_ms: i64) -> i64 {
        let state = &mut *self.state();
        let elapsed_ms = now_ms - state.period_start_ms;
        if elapsed_ms >= PERIOD_MS {
            if state.period_bytes as f64 >= state.bytes_per_ms * elapsed_ms as f64 / 2.0 {
                let is_cautious = state.slowed_at_ms.is_some_and(|at| now_ms - at < MEMORY_MS);
                state.bytes_per_ms *= if is_cautious { 1.03 } else { 1.5 };
                state.busy_at_ms = now_ms;
            } else if now_ms - state.busy_at_ms > MEMORY_MS {
                let used = state.period_bytes as f64 / elapsed_ms as f64;
                state.bytes_per_ms = self.min_bytes_per_ms.max(2.0 * used);
            }
            (state.period_start_ms, state.period_bytes) = (now_ms, 0);
        }
        let earned_bytes = self.earned_bytes.swap(0, Ordering::Relaxed);
        let saved_bytes = state.saved_bytes.saturating_add(earned_bytes).min(MAX_SAVED_BYTES);
        let unpaid_bytes = bytes.saturating_sub(saved_bytes * factor);
        state.saved_bytes = saved_bytes.saturating_sub(bytes / factor);
        state.period_bytes += unpaid_bytes;
        state.total_bytes += bytes;
        let cost_ms = unpaid_bytes as f64 / state.bytes_per_ms;
        state.paid_at_ms = state.paid_at_ms.max((now_ms - PERIOD_MS) as f64) + cost_ms;
        state.paid_at_ms as i64
    }

    /// Allows as much more background I/O as producers have added to this node's partitions.
    pub fn earn(&self, bytes: u64) {
        self.earned_bytes.fetch_add(bytes.min(MAX_SAVED_BYTES), Ordering::Relaxed);
    }

    /// Records a journal round with `produced_bytes` that producers wait for, here or at a leader.
    pub fn record_round(&self, produced_bytes: u64, started_ms: i64, now_ms: i64) {
        self.earn(produced_bytes);
        if produced_bytes == 0 || now_ms - started_ms <= SLOW_ROUND_MS {
            return;
        }
        let mut state = self.state();
        // A round that began before the last reduction says nothing about the new rate.
        if state.slowed_at_ms.is_none_or(|at_ms| started_ms >= at_ms) {
            state.bytes_per_ms = self.min_bytes_per_ms.max(state.bytes_per_ms * 0.7);
            state.slowed_at_ms = Some(now_ms);
        }
    }

    /// Returns all bytes charged so far.
    pub fn total_bytes(&self) -> u64 {
        self.state().total_bytes
    }

    /// Returns how much a store scrubs at a time, which it does at most once per second.
    pub(crate) fn scrub_step_bytes(&self) -> u64 {
        self.scrub_bytes_per_second
    }

    /// Returns the time at which a store may scrub `bytes`.
    pub(crate) fn schedule_scrub(&self, bytes: u64, now_ms: i64) -> i64 {
        let mut state = self.state();
        let start_ms = state.next_scrub_ms.max(now_ms);
        state.next_scrub_ms = start_ms + (bytes * 1_000 / self.scrub_bytes_per_second) as i64;
        start_ms
    }
}

/// Keeps a blocking job within the budget.
#[derive(Clone)]
pub(crate) struct Pacer {
    pub(crate) budget: Arc<IoBudget>,
    env: Env,
    unpaid_bytes: Arc<AtomicU64>,
    /// Set while a repair waits for the running job, which is then exempt from the budget.
    pub(crate) is_urgent: Arc<AtomicBool>,
}

impl Pacer {
    pub(crate) fn new(env: &Env) -> Pacer {
        let (budget, unpaid_bytes, is_urgent) = Default::default();
        Pacer { budget, env: env.clone(), unpaid_bytes, is_urgent }
    }

    /// Counts bytes that were read or written, and sleeps until the budget allows more.
    pub(crate) fn pace(&self, bytes: usize) {
        self.pace_amplified(bytes as u64, 1);
    }

    pub(crate) fn pace_compaction(&self, bytes: usize) {
        self.pace_amplified(bytes as u64, COMPACTION_FACTOR);
    }

    fn pace_amplified(&self, bytes: u64, factor: u64) {
        if self.is_urgent.load(Ordering::Relaxed)
            || self.unpaid_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes < STEP_BYTES
        {
            return;
        }
        let now_ms = self.env.clock.moment().monotonic_ms;
        let bytes = self.unpaid_bytes.swap(0, Ordering::Relaxed);
        let due_ms = self.budget.charge_amplified(bytes, factor, now_ms);
        if due_ms > now_ms {
            self.env.threads.sleep(Duration::from_millis(due_ms.abs_diff(now_ms)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    /// Returns the MB/s of eight jobs on a disk of 800 MB/s, over ten seconds from `from_ms`.
    fn rate(budget: &IoBudget, from_ms: i64, produced_mb_s: u64, round_ms: i64) -> u64 {
        let (before, mut due_ms) = (budget.total_bytes(), [0; 8]);
        for now_ms in (from_ms..from_ms + 10_000).step_by(10) {
            budget.record_round(produced_mb_s * MB / 100, now_ms - round_ms, now_ms);
            for due_ms in due_ms.iter_mut().filter(|due_ms| **due_ms <= now_ms) {
                *due_ms = budget.charge(MB, now_ms);
            }
        }
        (budget.total_bytes() - before) / MB / 10
    }

    #[test]
    fn background_work_takes_an_idle_disk_and_yields_to_waiting_producers() {
        let budget = IoBudget::new(30 * MB, 0);
        assert!(rate(&budget, 0, 0, 500) > 700, "no producer waits");
        assert!(rate(&budget, 10_000, 20, 5) > 700, "rounds are fast");
        rate(&budget, 20_000, 20, 200);
        let slowed = rate(&budget, 30_000, 20, 200);
        assert!((45..60).contains(&slowed), "{slowed} is not the minimum plus the produced rate");
        rate(&budget, 40_000, 20, 5);
        assert!(rate(&budget, 50_000, 20, 5) > 700, "the rate recovers");
    }

    #[test]
    fn work_in_bursts_keeps_up_with_producers_on_a_slow_disk() {
        let (budget, mut due_ms) = (IoBudget::new(30 * MB, 0), 0);
        for now_ms in (0..10_000).step_by(10) {
            budget.record_round(2 * MB, now_ms - 60, now_ms);
            if due_ms <= now_ms {
                (0..8).for_each(|_| due_ms = budget.charge(MB, now_ms));
            }
        }
        assert!((2_200..2_400).contains(&(budget.total_bytes() / MB)), "{budget:?}");
    }

    #[test]
    fn scrubbing_does_not_preserve_a_high_rate() {
        let budget = IoBudget::new(30 * MB, 0);
        rate(&budget, 0, 0, 5);
        (10..20).for_each(|second| _ = budget.charge(8 * MB, second * 1_000));
        assert_eq!(budget.charge(30 * MB, 20_000), 21_000 - PERIOD_MS);
    }

    #[test]
    fn compaction_keeps_up_with_producers_on_a_slow_disk() {
        let budget = IoBudget::new(MB, 0);
        for now_ms in (0..10_000).step_by(10) {
            budget.record_round(2 * MB, now_ms - 60, now_ms);
            assert!(budget.charge_amplified(6 * MB, COMPACTION_FACTOR, now_ms) <= now_ms);
        }
    }

    #[test]
    fn stores_share_the_scrub_rate() {
        let budget = IoBudget::new(30 * MB, 8 * MB);
        assert_eq!([8, 4, 8].map(|mb| budget.schedule_scrub(mb * MB, 100)), [100, 1_100, 1_600]);
    }
}
