//! Rate limits log lines, so that a hostile or broken peer cannot flood the log.

use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Allows one event per period and counts the suppressed ones.
#[derive(Debug)]
pub struct LogLimiter {
    period: Duration,
    state: Mutex<(Option<Instant>, u64)>,
}

impl LogLimiter {
    /// At most one event per `period`.
    pub const fn every(period: Duration) -> Self {
        LogLimiter { period, state: Mutex::new((None, 0)) }
    }

    /// `Some(suppressed)` when this event should be logged.
    pub fn allow(&self) -> Option<u64> {
        // A panic cannot leave the two fields inconsistent, so a poisoned lock is usable.
        let mut state = self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let now = Instant::now();
        if state.0.is_some_and(|last| now.duration_since(last) < self.period) {
            state.1 += 1;
            return None;
        }
        let suppressed = state.1;
        *state = (Some(now), 0);
        Some(suppressed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_event_per_period_is_allowed() {
        let mut limiter = LogLimiter::every(Duration::MAX);
        assert_eq!(limiter.allow(), Some(0));
        assert_eq!((limiter.allow(), limiter.allow()), (None, None));
        limiter.period = Duration::ZERO;
        assert_eq!(limiter.allow(), Some(2));
    }
}
