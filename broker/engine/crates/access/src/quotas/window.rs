//! Rate measurement as in Apache Kafka: a sliding window of ten full seconds plus the current one,
//! and a token bucket for controller mutations.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Kafka's `quota.window.size.seconds` and `quota.window.num`.
const SAMPLE: Duration = Duration::from_secs(1);
const SAMPLES: u32 = 11;

/// The minimum period over which a rate is averaged.
pub(super) const WINDOW: Duration = Duration::from_secs(SAMPLES as u64 - 1);

/// Recent usage in one-second samples.
#[derive(Default)]
pub(super) struct Window(VecDeque<(Instant, f64)>);

impl Window {
    /// Records usage and returns the delay that brings the average down to `limit` per second.
    pub fn record(&mut self, amount: f64, limit: f64, now: Instant) -> Duration {
        while self.0.front().is_some_and(|(started, _)| now - *started >= SAMPLE * SAMPLES) {
            self.0.pop_front();
        }
        match self.0.back_mut() {
            Some((started, sum)) if now - *started < SAMPLE => *sum += amount,
            _ => self.0.push_back((now, amount)),
        }
        let covered = self.0.front().map_or(Duration::ZERO, |(started, _)| now - *started);
        // Pad a new window with empty samples, so that an initial burst does not inflate the rate.
        let missing = (SAMPLES - 1).saturating_sub(covered.as_secs() as u32);
        let covered = (covered + SAMPLE * missing).as_secs_f64();
        let total: f64 = self.0.iter().map(|(_, sum)| sum).sum();
        Duration::from_secs_f64((total / limit - covered).max(0.0))
    }

    pub fn is_empty(&self, now: Instant) -> bool {
        self.0.back().is_none_or(|(started, _)| now - *started >= SAMPLE * SAMPLES)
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
    fn bucket_allows_overdraft_and_refills() {
        let started = Instant::now();
        let mut bucket = Bucket::full(2.0, started);
        assert_eq!(bucket.throttle_time(2.0, started), Duration::ZERO);
        bucket.take(30.0);
        assert_eq!(bucket.throttle_time(2.0, started), Duration::from_secs(4));
        assert_eq!(bucket.throttle_time(2.0, after(started, 4.0)), Duration::ZERO);
    }
}
