//! Backoff on behalf of clients that retry a failing request in a tight loop.

use std::hash::{DefaultHasher, Hasher};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Consecutive failures of the same request that are not slowed down.
const FREE_RETRIES: u32 = 20;
/// The default of Kafka's `retry.backoff.ms`.
const BACKOFF: Duration = Duration::from_millis(100);
const RESET_AFTER: Duration = Duration::from_secs(1);

/// Tracks the most recent failing request of one connection.
#[derive(Default)]
pub(crate) struct Retries {
    has_error: AtomicBool,
    streak: Mutex<Option<Streak>>,
}

struct Streak {
    request_hash: u64,
    failures: u32,
    last_failure: Instant,
}

impl Retries {
    /// Marks the start of a request. No other request of the connection may be in progress.
    pub fn begin(&self) {
        self.has_error.store(false, Ordering::Relaxed);
    }

    /// Notes that the response being built carries an error code.
    pub fn note_error(&self) {
        self.has_error.store(true, Ordering::Relaxed);
    }

    /// Marks the end of a request. Returns how long the connection should be muted, if at all.
    pub fn finish(&self, request_body: &[u8], now: Instant) -> Option<Duration> {
        if !self.has_error.load(Ordering::Relaxed) {
            return None;
        }
        let mut hasher = DefaultHasher::new();
        hasher.write(request_body);
        let request_hash = hasher.finish();
        let mut streak = self.streak.lock().unwrap_or_else(PoisonError::into_inner);
        let previous = streak.take().filter(|streak| streak.request_hash == request_hash);
        let interval = previous.as_ref().map_or(Duration::MAX, |last| now - last.last_failure);
        let previous = previous.filter(|_| interval < RESET_AFTER);
        let failures = previous.map_or(1, |streak| streak.failures.saturating_add(1));
        *streak = Some(Streak { request_hash, failures, last_failure: now });
        // A client with a backoff of its own is not muted: that would stall its other requests.
        (failures > FREE_RETRIES && interval < BACKOFF / 4).then_some(BACKOFF)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how often a connection is muted during 100 requests.
    fn mutes(fails: bool, interval_ms: u64, body: impl Fn(u8) -> u8) -> usize {
        let (retries, start) = (Retries::default(), Instant::now());
        let request = |number: u8| {
            retries.begin();
            if fails {
                retries.note_error();
            }
            let now = start + Duration::from_millis(interval_ms * u64::from(number));
            retries.finish(&[body(number)], now)
        };
        (0..100).filter_map(request).count()
    }

    #[test]
    fn only_rapid_identical_failures_are_muted() {
        assert_eq!(mutes(true, 1, |_| 0), 80);
        assert_eq!(mutes(false, 1, |_| 0), 0);
        assert_eq!(mutes(true, 80, |_| 0), 0);
        assert_eq!(mutes(true, 1, |number| number), 0);
    }
}
