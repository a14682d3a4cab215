//! Rate measurement that allows bursts of ten seconds' worth, like Apache Kafka's window,
//! and a token bucket for controller mutations.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Kafka's `quota.window.size.seconds` and `quota.window.num`.
const SAMPLE: Duration = Duration::from_secs(1);
const SAMPLES: u32 = 11;

/// The minimum period over which a rate is averaged.
pub(super) const WINDOW: Duration = Duration::from_secs(SAMPLES as u64 - 1);

/// Older usage beyond this is forgiven, so a client that reconnects instead of waiting can recover.
const MAX_CARRY_OVER: Duration = Duration::from_secs(30);

/// Usage that the quota has not covered yet. Samples alone would forget a request that takes longer
/// than the window to cover, and so let large requests exceed the quota.
#[derive(Default)]
pub(super) struct Window {
    /// Recent usage in one-second samples.
    samples: VecDeque<(Instant, f64)>,
    debt: f64,
    updated_at: Option<Instant>,
}

impl Window {
    /// Records usage and returns the delay that brings the average down to `limit` per second.
    pub fn record(&mut self, amount: f64, limit: f64, now: Instant) -> Duration {
        let samples = &mut self.samples;
        samples.retain(|(started, _)| now - *started < SAMPLE * SAMPLES);
        match samples.back_mut() {
            Some((started, sum)) if now - *started < SAMPLE => *sum += amount,
            _ => samples.push_back((now, amount)),
        }
        let recent: f64 = samples.iter().map(|(_, sum)| sum).sum();
        let elapsed = now - self.updated_at.unwrap_or(now);
        let debt = (self.debt - limit * elapsed.as_secs_f64()).max(0.0) + amount;
        self.debt = debt.min(recent.max(limit * MAX_CARRY_OVER.as_secs_f64()));
        self.updated_at = self.updated_at.max(Some(now));
        Duration::from_secs_f64(self.debt / limit).saturating_sub(WINDOW)
    }

    pub fn is_empty(&self, now: Instant) -> bool {
        self.samples.back().is_none_or(|(started, _)| now - *started >= SAMPLE * SAMPLES)
    }
}

/// A token bucket that holds one window's worth and refills at the quota rate.
pub(super) struct Bucket {
    tokens: f64,
    refilled_at: Instant,
}

impl Bucket {
    pub fn full(limit: f64, now: Instant) -> Self {
        Bucket { tokens: limit * f64::from(SAMPLES), refilled_at: now }
    }

    /// Refills the bucket and returns the time until its balance is no longer negative.
    pub fn throttle_time(&mut self, limit: f64, now: Instant) -> Duration {
        let refill = limit * (now - self.refilled_at).as_secs_f64();
        self.tokens = (self.tokens + refill).min(limit * f64::from(SAMPLES));
        self.refilled_at = now;
        Duration::from_secs_f64((-self.tokens / limit).max(0.0))
    }

    /// Takes tokens. The balance may go negative, which delays later requests.
    pub fn take(&mut self, amount: f64) {
        self.tokens -= amount;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(started: Instant, seconds: f64) -> Instant {
        started + Duration::from_secs_f64(seconds)
    }

    #[test]
    fn steady_rate_at_quota_is_barely_throttled() {
        let (mut window, started) = (Window::default(), Instant::now());
        for tenth in 0..600 {
            let wait = window.record(10.0, 100.0, after(started, f64::from(tenth) / 10.0));
            assert!(wait < Duration::from_millis(150), "{tenth}: {wait:?}");
        }
    }

    #[test]
    fn burst_is_throttled() {
        let (mut window, started) = (Window::default(), Instant::now());
        // A new window spans ten seconds, so it allows 1,000.
        assert_eq!(window.record(1_000.0, 100.0, started), Duration::ZERO);
        assert_eq!(window.record(500.0, 100.0, started), Duration::from_secs(5));
        assert!(!window.is_empty(after(started, 5.0)));
        assert!(window.is_empty(after(started, 11.0)));
        assert_eq!(window.record(1.0, 100.0, after(started, 11.0)), Duration::ZERO);
    }

    #[test]
    fn requests_of_any_size_are_spaced_evenly_at_the_quota() {
        for size in [10.0, 360.0, 990.0, 1_900.0] {
            let (mut window, started, mut now_s) = (Window::default(), Instant::now(), 0.0);
            for _ in 0..200 {
                let wait_s = window.record(size, 100.0, after(started, now_s)).as_secs_f64();
                assert!(wait_s < size / 99.0, "{size}: {wait_s}");
                now_s += wait_s;
            }
            assert!((200.0 * size - 100.0 * now_s - 1_000.0).abs() < 1.0, "{size}: {now_s}");
        }
    }

    #[test]
    fn bucket_allows_overdraft_and_refills() {
        let started = Instant::now();
        let mut bucket = Bucket::full(2.0, started);
        assert_eq!(bucket.throttle_time(2.0, started), Duration::ZERO);
        bucket.take(30.0);
        assert_eq!(bucket.throttle_time(2.0, started), Duration::from_secs(4));
        assert_eq!(bucket.throttle_time(2.0, after(started, 4.0)), Duration::ZERO);
    }
}
