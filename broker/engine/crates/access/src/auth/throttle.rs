//! Rate limits password authentication per source address and user name.
//!
//! Until its password is checked, a valid client looks like an attacker at the same address, so any
//! wait before the check applies to both. There are therefore two mechanisms:
//!
//! - The response to a *failed* attempt is delayed, with exponential backoff. This slows clients
//!   that retry an outdated password and costs valid clients nothing.
//! - A token bucket limits failures from clients that do not wait for the response. Attempts queue
//!   before the check only when it is empty, and that queue is short.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The delay of a first failure (Kafka's `connection.failed.authentication.delay.ms`).
pub const MIN_FAILURE_DELAY: Duration = Duration::from_millis(100);
/// Below the connection setup timeouts of Kafka clients, so that they still report the failure.
const MAX_FAILURE_DELAY: Duration = Duration::from_secs(5);
/// The bucket regains one token in this time: 50 failures a second.
const REFILL_INTERVAL: Duration = Duration::from_millis(20);
const BUCKET_TOKENS: u32 = 100;
/// Attempts that may wait at one empty bucket: 2.6 seconds' worth.
const MAX_QUEUED_PER_BUCKET: usize = 128;
/// Waiting attempts across all buckets.
const MAX_QUEUED: usize = 2_048;
const BUCKET_IDLE_TIMEOUT: Duration = Duration::from_secs(600);
const MAX_BUCKETS: usize = 10_000;

/// The password was not checked because too many attempts are waiting. The client may retry.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many authentication attempts are in progress; retry later")]
pub struct TooManyAttempts;

/// Tracks a node's recent authentication failures.
pub struct AuthThrottle {
    /// Keyed by a hash, because clients choose the length of user names.
    buckets: Mutex<HashMap<u64, Arc<Bucket>>>,
    hasher: RandomState,
    queue_slots: Semaphore,
}

struct Bucket {
    state: Mutex<BucketState>,
    /// Held by the attempt at the head of the queue. A waiter leaves when its future is dropped.
    head: tokio::sync::Mutex<()>,
    queue_slots: Semaphore,
}

struct BucketState {
    failures: u32,
    last_failure: Instant,
    /// When the bucket has all its tokens again.
    full_at: Instant,
}

/// Permission to check one password. Dropping it forfeits its token.
pub struct Attempt<'a> {
    throttle: &'a AuthThrottle,
    key: u64,
    /// The bucket that the token came from. There is none before the first failure.
    bucket: Option<Arc<Bucket>>,
}

impl Default for AuthThrottle {
    fn default() -> Self {
        AuthThrottle {
            buckets: Mutex::default(),
            hasher: RandomState::new(),
            queue_slots: Semaphore::new(MAX_QUEUED),
        }
    }
}

impl AuthThrottle {
    fn buckets(&self) -> MutexGuard<'_, HashMap<u64, Arc<Bucket>>> {
        self.buckets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until a password may be checked. Dropping the future leaves nothing behind.
    ///
    /// # Errors
    /// The queue is full.
    pub async fn admit(&self, source: IpAddr, user: &str) -> Result<Attempt<'_>, TooManyAttempts> {
        let key = self.hasher.hash_one((network(source), user));
        let bucket = self.buckets().get(&key).cloned();
        let bucket = bucket.filter(|bucket| !bucket.is_idle());
        if let Some(bucket) = &bucket {
            if bucket.head.try_lock().is_err() || bucket.take_token().is_err() {
                let _slot = self.queue_slots.try_acquire().map_err(|_| TooManyAttempts)?;
                bucket.wait_for_token().await?;
            }
        }
        Ok(Attempt { throttle: self, key, bucket })
    }

    /// Returns the key's bucket, which is created if it is missing or idle.
    fn bucket(&self, key: u64) -> Arc<Bucket> {
        let mut buckets = self.buckets();
        if let Some(bucket) = buckets.get(&key).filter(|bucket| !bucket.is_idle()) {
            return Arc::clone(bucket);
        }
        if buckets.len() >= MAX_BUCKETS {
            // The emptiest buckets stay, so that a flood of other names does not refill them.
            let mut entries: Vec<_> = buckets.drain().collect();
            entries.sort_by_cached_key(|(_, bucket)| bucket.state().full_at);
            buckets.extend(entries.split_off(MAX_BUCKETS / 2));
        }
        let now = Instant::now();
        let bucket = Arc::new(Bucket {
            state: Mutex::new(BucketState { failures: 0, last_failure: now, full_at: now }),
            head: tokio::sync::Mutex::default(),
            queue_slots: Semaphore::new(MAX_QUEUED_PER_BUCKET),
        });
        buckets.insert(key, Arc::clone(&bucket));
        bucket
    }
}

impl Bucket {
    fn state(&self) -> MutexGuard<'_, BucketState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_idle(&self) -> bool {
        self.state().last_failure.elapsed() > BUCKET_IDLE_TIMEOUT
    }

    /// Takes a token, or returns the time until the next one.
    fn take_token(&self) -> Result<(), Duration> {
        let (mut state, now) = (self.state(), Instant::now());
        let full_at = state.full_at.max(now) + REFILL_INTERVAL;
        let limit = now + REFILL_INTERVAL * BUCKET_TOKENS;
        if full_at > limit {
            return Err(full_at - limit);
        }
        state.full_at = full_at;
        Ok(())
    }

    async fn wait_for_token(&self) -> Result<(), TooManyAttempts> {
        let _slot = self.queue_slots.try_acquire().map_err(|_| TooManyAttempts)?;
        let _head = self.head.lock().await;
        while let Err(wait) = self.take_token() {
            tokio::time::sleep(wait).await;
        }
        Ok(())
    }
}

impl Attempt<'_> {
    /// Returns the token. The backoff restarts unless other clients are still failing.
    pub fn succeeded(self) {
        let Some(bucket) = self.bucket else { return };
        let mut state = bucket.state();
        state.full_at -= REFILL_INTERVAL;
        if state.last_failure.elapsed() > 2 * MAX_FAILURE_DELAY {
            state.failures = 0;
        }
    }

    /// Records a failure and returns how long its response should be delayed.
    pub fn failed(self) -> Duration {
        let bucket = self.bucket.unwrap_or_else(|| {
            let bucket = self.throttle.bucket(self.key);
            // An empty bucket does not go into debt, which valid clients would have to wait out.
            let _ = bucket.take_token();
            bucket
        });
        let mut state = bucket.state();
        let delay = MIN_FAILURE_DELAY.saturating_mul(2u32.saturating_pow(state.failures));
        state.failures = state.failures.saturating_add(1);
        state.last_failure = Instant::now();
        delay.min(MAX_FAILURE_DELAY)
    }
}

/// An IPv6 host can use any address of its /64.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        v4 => v4,
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::{pin, Pin};
    use std::task::{Context, Poll, Waker};

    use super::*;

    const SOURCE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn poll<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    fn admit_now<'a>(throttle: &'a AuthThrottle, source: IpAddr, user: &str) -> Attempt<'a> {
        match poll(pin!(throttle.admit(source, user))) {
            Poll::Ready(Ok(attempt)) => attempt,
            _ => panic!("{user} at {source} was held back"),
        }
    }

    /// Empties ann's bucket for longer than any test runs.
    fn exhaust(throttle: &AuthThrottle) -> Arc<Bucket> {
        let bucket = throttle.bucket(admit_now(throttle, SOURCE, "ann").key);
        bucket.state().full_at += Duration::from_secs(3_600);
        bucket
    }

    #[tokio::test]
    async fn only_failures_are_delayed() {
        let throttle = AuthThrottle::default();
        let fail = |_| admit_now(&throttle, SOURCE, "ann").failed().as_millis();
        let delays: Vec<_> = (0..50).map(fail).collect();
        assert_eq!(delays[..7], [100, 200, 400, 800, 1_600, 3_200, 5_000]);
        assert_eq!(delays[49], 5_000);
        (0..1_000).for_each(|_| admit_now(&throttle, SOURCE, "ann").succeeded());
    }

    #[tokio::test]
    async fn guesses_that_skip_the_delay_are_rate_limited() {
        let (throttle, start) = (AuthThrottle::default(), Instant::now());
        for _ in 0..BUCKET_TOKENS + 5 {
            throttle.admit(SOURCE, "ann").await.expect("an empty queue").failed();
        }
        assert!(start.elapsed() >= 5 * REFILL_INTERVAL);
    }

    #[tokio::test]
    async fn queue_is_bounded_and_drops_canceled_attempts() {
        let throttle = AuthThrottle::default();
        let bucket = exhaust(&throttle);
        let full_at = bucket.state().full_at;
        for _ in 0..2 {
            let attempt = |_| Box::pin(throttle.admit(SOURCE, "ann"));
            let mut queued: Vec<_> = (0..MAX_QUEUED_PER_BUCKET).map(attempt).collect();
            assert!(queued.iter_mut().all(|attempt| poll(attempt.as_mut()).is_pending()));
            assert_eq!(throttle.admit(SOURCE, "ann").await.err(), Some(TooManyAttempts));
            admit_now(&throttle, SOURCE, "bob");
            admit_now(&throttle, [127, 0, 0, 2].into(), "ann");
        }
        assert_eq!(bucket.state().full_at, full_at);
    }

    #[tokio::test]
    async fn sources_are_ipv4_addresses_and_ipv6_networks() {
        let throttle = AuthThrottle::default();
        for (source, delay_ms) in [
            ("2001:db8:0:1::1", 100),
            ("2001:db8:0:1:ffff::2", 200),
            ("2001:db8:0:2::1", 100),
            ("192.0.2.1", 100),
            ("::ffff:192.0.2.1", 200),
            ("::ffff:192.0.2.2", 100),
        ] {
            let attempt = admit_now(&throttle, source.parse().expect("an address"), "ann");
            assert_eq!(attempt.failed().as_millis(), delay_ms, "{source}");
        }
    }

    #[tokio::test]
    async fn a_flood_of_names_is_bounded_and_refills_no_bucket() {
        let throttle = AuthThrottle::default();
        exhaust(&throttle);
        for user in 0..2 * MAX_BUCKETS {
            admit_now(&throttle, SOURCE, &user.to_string()).failed();
        }
        assert!(throttle.buckets().len() <= MAX_BUCKETS);
        assert!(poll(pin!(throttle.admit(SOURCE, "ann"))).is_pending());
    }
}
