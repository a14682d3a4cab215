//! Decides from the journal rounds of all shards which appends are written only once
//! (docs/decisions/0010).
//!
//! A journaled batch costs twice its bandwidth. A batch that bypasses the journal costs a sync of
//! its segment, and its round waits for two syncs in series. So batches bypass the journal only
//! while bandwidth is scarce, and only as long as the disk keeps up with the syncs.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A measurement covers at least this much time and this many rounds.
const WINDOW_NS: u64 = 50_000_000;
const WINDOW_ROUNDS: u64 = 8;
/// The second write of journaled batches comes in bursts, so the bandwidth is a long average.
const BANDWIDTH_MEMORY_NS: f64 = 2e9;
/// A stall must not look like the end of the load.
const LOAD_MEMORY_NS: f64 = 5e8;
/// Syncs are limited once they have been slow for this long, without a checkpoint as the cause.
const TRIAL_NS: u64 = 250_000_000;
/// How long a limit on syncs applies before it is measured again. Each confirmation doubles it.
const LIMIT_MIN_NS: u64 = 2_000_000_000;
const LIMIT_MAX_NS: u64 = 600_000_000_000;
const NEVER: u64 = u64::MAX;

/// What a round has cost the disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RoundCost {
    pub(crate) journaled_bytes: u64,
    pub(crate) bypassed_bytes: u64,
    pub(crate) segment_syncs: u64,
    /// The time for the journal's write and sync.
    pub(crate) journal_ns: u64,
}

impl RoundCost {
    pub(crate) fn add(&mut self, other: RoundCost) {
        self.journaled_bytes += other.journaled_bytes;
        self.bypassed_bytes += other.bypassed_bytes;
        self.segment_syncs += other.segment_syncs;
        self.journal_ns += other.journal_ns;
    }
}

/// Shared by all stores on one disk. Times are monotonic.
#[derive(Debug)]
pub(crate) struct DiskModel {
    min_bypass_bytes: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    rounds_in_flight: u32,
    checkpoints: u32,
    /// Until when `window.busy_ns` is counted.
    counted_ns: u64,
    window: Window,
    /// The time of a journal write that waits for nothing else. It creeps up, so that it follows a
    /// disk that has become slower.
    latency_ns: Option<u64>,
    /// Unknown until the disk has been saturated.
    bytes_per_ns: Option<f64>,
    /// The recent peak of the rate of appends.
    payload_per_ns: f64,
    /// The sum of the slow windows since bypassing the journal last paid off, or was limited.
    trial: Window,
    sync_limit: Option<SyncLimit>,
}

#[derive(Debug, Default)]
struct Window {
    start_ns: u64,
    /// The time with a round in flight.
    busy_ns: u64,
    rounds: u64,
    total: RoundCost,
    has_checkpoint: bool,
}

/// A measurement in which bypassing the journal was slower than writing twice.
#[derive(Clone, Copy, Debug)]
struct SyncLimit {
    bytes_per_ns: f64,
    syncs_per_ns: f64,
    since_ns: u64,
    duration_ns: u64,
}

impl Default for DiskModel {
    fn default() -> Self {
        DiskModel { min_bypass_bytes: NEVER.into(), state: Mutex::default() }
    }
}

impl DiskModel {
    /// Returns how much a log must append in one round for a sync of its segment to pay off.
    pub(crate) fn min_bypass_bytes(&self) -> u64 {
        self.min_bypass_bytes.load(Ordering::Relaxed)
    }

    fn state_at(&self, now_ns: u64) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.rounds_in_flight > 0 {
            state.window.busy_ns += now_ns.saturating_sub(state.counted_ns);
        }
        state.counted_ns = state.counted_ns.max(now_ns);
        state
    }

    /// Runs a checkpoint, which slows down the rounds beside it.
    pub(crate) fn checkpoint<T>(&self, run: impl FnOnce() -> T) -> T {
        self.count_checkpoints(1);
        let result = run();
        self.count_checkpoints(-1);
        result
    }

    fn count_checkpoints(&self, change: i32) {
        let mut state = self.state_at(0);
        state.checkpoints = state.checkpoints.saturating_add_signed(change);
        state.window.has_checkpoint = true;
    }

    pub(crate) fn begin_round(&self, now_ns: u64) {
        self.state_at(now_ns).rounds_in_flight += 1;
    }

    /// Stops counting a round's time, until [`Self::begin_round`] is called for it again.
    pub(crate) fn interrupt_round(&self, now_ns: u64) {
        self.state_at(now_ns).rounds_in_flight -= 1;
    }

    pub(crate) fn end_round(&self, now_ns: u64, cost: RoundCost) {
        let mut state = self.state_at(now_ns);
        state.rounds_in_flight -= 1;
        if let Some(bytes) = state.record(cost) {
            self.min_bypass_bytes.store(bytes, Ordering::Relaxed);
        }
    }
}

impl State {
    /// Returns a new threshold if the round completes a window.
    fn record(&mut self, cost: RoundCost) -> Option<u64> {
        let latency_ns = self.latency_ns.map_or(cost.journal_ns, |ns| ns.min(cost.journal_ns));
        self.latency_ns = Some(latency_ns);
        if latency_ns == 0 {
            // Syncs are free on a simulated disk.
            return Some(0);
        }
        let Window { start_ns, rounds, total, .. } = &mut self.window;
        *rounds += 1;
        total.add(cost);
        let elapsed_ns = self.counted_ns - *start_ns;
        if elapsed_ns < WINDOW_NS || *rounds < WINDOW_ROUNDS {
            return None;
        }
        let has_checkpoint = self.checkpoints > 0;
        let next = Window { start_ns: self.counted_ns, has_checkpoint, ..Window::default() };
        let window = std::mem::replace(&mut self.window, next);
        self.latency_ns = Some(latency_ns + latency_ns / 256);
        let payload = (window.total.journaled_bytes + window.total.bypassed_bytes) as f64;
        let peak = self.payload_per_ns * LOAD_MEMORY_NS / (LOAD_MEMORY_NS + elapsed_ns as f64);
        self.payload_per_ns = peak.max(payload / elapsed_ns as f64);
        if 2 * window.busy_ns >= elapsed_ns {
            self.learn(&window, latency_ns);
        }
        Some(self.threshold())
    }

    /// Updates the estimates from a window in which the disk was mostly in use.
    fn learn(&mut self, window: &Window, latency_ns: u64) {
        let RoundCost { journaled_bytes, bypassed_bytes, journal_ns, .. } = window.total;
        let bytes_per_ns = window.rate(journaled_bytes + bypassed_bytes);
        if bypassed_bytes > journaled_bytes {
            let bandwidth = self.bytes_per_ns.unwrap_or(0.0).max(bytes_per_ns);
            self.bytes_per_ns = Some(bandwidth);
            return self.judge_syncs(window, bandwidth);
        }
        // A round that takes no longer than the disk's latency says nothing about bandwidth.
        if journal_ns / window.rounds >= 2 * latency_ns {
            // One window can contain none of the second writes, or all of them.
            let before = self.bytes_per_ns.unwrap_or(1.5 * bytes_per_ns);
            let weight = window.busy_ns as f64 / (window.busy_ns as f64 + BANDWIDTH_MEMORY_NS);
            let sample = window.rate(2 * journaled_bytes + bypassed_bytes);
            // A load that keeps the disk this busy takes a large part of its bandwidth.
            let ceiling = 3.0 * self.payload_per_ns;
            self.bytes_per_ns = Some(ceiling.min(before + weight * (sample - before)));
        }
    }

    /// Sets or lifts the limit on syncs after a window that mostly bypassed the journal.
    fn judge_syncs(&mut self, window: &Window, bandwidth: f64) {
        let now_ns = self.counted_ns;
        if self.sync_limit.is_some_and(|limit| limit.applies(now_ns, bandwidth)) {
            return;
        }
        let confirmed = self.sync_limit.filter(|limit| limit.is_slower_than_journal(bandwidth));
        let duration_ns = confirmed.map_or(LIMIT_MIN_NS, |limit| 2 * limit.duration_ns);
        let limit = |measured: &Window| SyncLimit {
            bytes_per_ns: measured
                .rate(measured.total.journaled_bytes + measured.total.bypassed_bytes),
            syncs_per_ns: measured.rate(measured.total.segment_syncs.max(1)),
            since_ns: now_ns,
            duration_ns: duration_ns.min(LIMIT_MAX_NS),
        };
        if !limit(window).is_slower_than_journal(bandwidth) {
            (self.sync_limit, self.trial) = Default::default();
        } else if !window.has_checkpoint {
            self.trial.busy_ns += window.busy_ns;
            self.trial.total.add(window.total);
        }
        if self.trial.busy_ns >= TRIAL_NS {
            self.sync_limit = Some(limit(&std::mem::take(&mut self.trial)));
        }
    }

    fn threshold(&self) -> u64 {
        // Written twice, the load would take at least half of the bandwidth.
        let is_scarce = |bandwidth: &f64| 4.0 * self.payload_per_ns >= *bandwidth;
        let Some(bandwidth) = self.bytes_per_ns.filter(is_scarce) else { return NEVER };
        let limit = self.sync_limit.filter(|limit| limit.applies(self.counted_ns, bandwidth));
        // At this size, the syncs allow as much as half of the bandwidth does.
        limit.map_or(0, |limit| (bandwidth / 2.0 / limit.syncs_per_ns) as u64)
    }
}

impl Window {
    fn rate(&self, count: u64) -> f64 {
        count as f64 / self.busy_ns as f64
    }
}

impl SyncLimit {
    /// Takes the current bandwidth, because a lower cap looks like a limit on syncs at first.
    fn is_slower_than_journal(&self, bandwidth: f64) -> bool {
        self.bytes_per_ns < bandwidth / 2.0
    }

    fn applies(&self, now_ns: u64, bandwidth: f64) -> bool {
        now_ns - self.since_ns < self.duration_ns && self.is_slower_than_journal(bandwidth)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A disk with a latency and two caps.
    #[derive(Clone, Copy)]
    struct Volume {
        latency_us: u64,
        mb_per_second: u64,
        syncs_per_second: u64,
        /// Journaled batches are written to their segments once there are this many, or at once.
        checkpoint_mb: u64,
    }

    const CLOUD: Volume =
        Volume { latency_us: 1_000, mb_per_second: 131, syncs_per_second: 1_500, checkpoint_mb: 0 };
    const SPINNING: Volume =
        Volume { latency_us: 8_000, mb_per_second: 150, syncs_per_second: 100, checkpoint_mb: 0 };
    const LOCAL: Volume =
        Volume { latency_us: 100, mb_per_second: 900, syncs_per_second: 20_000, checkpoint_mb: 0 };

    #[derive(Default)]
    struct Run {
        model: DiskModel,
        now_ns: u64,
        unwritten_bytes: u64,
        /// What the running checkpoint has left to write.
        checkpoint_bytes: u64,
    }

    impl Run {
        /// Runs rounds of `logs` appends of `kb` each, at most one per `interval_ms`. Returns the
        /// percentage of the time that is spent on rounds that bypass the journal.
        fn load(
            &mut self,
            disk: Volume,
            seconds: u64,
            logs: u64,
            kb: u64,
            interval_ms: u64,
        ) -> u64 {
            let transfer_ns = |bytes: u64| bytes * 1_000 / disk.mb_per_second;
            let (latency_ns, bytes) = (disk.latency_us * 1_000, logs * kb * 1_000);
            let (end_ns, mut bypass_ns) = (self.now_ns + seconds * 1_000_000_000, 0);
            while self.now_ns < end_ns {
                let mut cost = RoundCost { journal_ns: latency_ns, ..RoundCost::default() };
                // A checkpoint takes three quarters of the bandwidth.
                let (mut segments_ns, other_bytes) = (0, self.checkpoint_bytes.min(3 * bytes));
                if kb * 1_000 >= self.model.min_bypass_bytes() {
                    (cost.bypassed_bytes, cost.segment_syncs) = (bytes, logs);
                    let syncs_ns = logs * 1_000_000_000 / disk.syncs_per_second;
                    segments_ns = latency_ns + transfer_ns(bytes + other_bytes).max(syncs_ns);
                    bypass_ns += (segments_ns + latency_ns).max(interval_ms * 1_000_000);
                } else {
                    let deferred = if disk.checkpoint_mb > 0 { bytes } else { 0 };
                    cost.journaled_bytes = bytes;
                    cost.journal_ns += transfer_ns(2 * bytes - deferred + other_bytes);
                    self.unwritten_bytes += deferred;
                }
                let round_ns = segments_ns + cost.journal_ns;
                let round = || {
                    self.model.begin_round(self.now_ns);
                    self.model.end_round(self.now_ns + round_ns, cost);
                };
                match other_bytes {
                    0 => round(),
                    _ => self.model.checkpoint(round),
                }
                self.checkpoint_bytes -= other_bytes;
                if self.unwritten_bytes > disk.checkpoint_mb * 1_000_000 {
                    self.checkpoint_bytes += std::mem::take(&mut self.unwritten_bytes);
                }
                self.now_ns += round_ns.max(interval_ms * 1_000_000);
            }
            bypass_ns / (seconds * 10_000_000)
        }

        /// Starts with small writes, as a node does.
        fn on(disk: Volume) -> Run {
            let mut run = Run::default();
            assert_eq!(run.load(disk, 1, 1, 1, 100), 0);
            run
        }
    }

    #[test]
    fn a_saturated_disk_writes_large_batches_once() {
        for disk in [CLOUD, LOCAL] {
            assert!(Run::on(disk).load(disk, 10, 16, 128, 0) >= 95);
        }
        assert!(Run::on(SPINNING).load(SPINNING, 60, 4, 4_000, 0) >= 90);
    }

    #[test]
    fn checkpoints_are_not_mistaken_for_slow_syncs() {
        for checkpoint_mb in [16, 128, 1_000] {
            for backlog_mb in [0, checkpoint_mb] {
                let disk = Volume { checkpoint_mb, ..CLOUD };
                let mut run = Run { checkpoint_bytes: backlog_mb * 1_000_000, ..Run::on(disk) };
                assert!(run.load(disk, 20, 16, 128, 0) >= 95, "{checkpoint_mb}, {backlog_mb}");
            }
        }
    }

    #[test]
    fn a_long_checkpoint_sends_no_batches_back_to_the_journal() {
        let mut run = Run::on(CLOUD);
        run.load(CLOUD, 5, 16, 128, 0);
        run.checkpoint_bytes = 500_000_000;
        run.load(CLOUD, 1, 16, 128, 0);
        assert!(run.checkpoint_bytes > 0);
        assert!(run.model.state_at(0).sync_limit.is_none());
    }

    #[test]
    fn a_disk_with_spare_bandwidth_uses_the_journal() {
        let mut run = Run::on(CLOUD);
        assert_eq!(run.load(CLOUD, 10, 1, 128, 20), 0);
        run.load(CLOUD, 10, 16, 128, 0);
        assert!(run.load(CLOUD, 10, 1, 128, 20) <= 15);
        assert_eq!(run.load(CLOUD, 10, 1, 128, 20), 0);
    }

    #[test]
    fn a_disk_that_is_only_slow_to_respond_uses_the_journal() {
        let disk = Volume { latency_us: 4_000, ..CLOUD };
        assert_eq!(Run::on(disk).load(disk, 10, 1, 128, 0), 0);
    }

    #[test]
    fn a_disk_that_is_short_of_operations_returns_to_the_journal() {
        for checkpoint_mb in [0, 128] {
            for (disk, logs, kb) in [(SPINNING, 16, 128), (CLOUD, 64, 16)] {
                let disk = Volume { checkpoint_mb, ..disk };
                assert!(Run::on(disk).load(disk, 3_600, logs, kb, 0) <= 1, "{checkpoint_mb}, {kb}");
            }
        }
    }

    #[test]
    fn a_lower_cap_is_noticed_within_two_seconds() {
        let mut run = Run::on(CLOUD);
        run.model.state_at(0).bytes_per_ns = Some(2.0);
        assert!(run.load(CLOUD, 2, 16, 128, 0) >= 50);
    }

    #[test]
    fn the_estimates_follow_a_change_of_the_caps() {
        let uncapped = Volume { mb_per_second: 900, syncs_per_second: 20_000, ..CLOUD };
        let mut run = Run::on(uncapped);
        for disk in [uncapped, CLOUD, uncapped] {
            run.load(disk, 5, 16, 128, 0);
            assert!(run.load(disk, 5, 16, 128, 0) >= 95);
        }
    }
}
