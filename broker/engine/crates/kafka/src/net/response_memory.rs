//! A memory pool for fetch responses, shared by all connections.
//!
//! A response holds its lease until it is written, which can be long for a slow reader. Three rules
//! keep slow readers from starving others:
//! 1. A response is limited to what its connection can receive in a few seconds ([`SendWindow`]).
//! 2. No user holds more than remains free. While any fetch waits, all leases have the minimum
//!    size.
//! 3. Among waiters, the user that holds the least is served first.
//!
//! Requests exclude each other only while some fetch waits.

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;

use headrace_access::LogLimiter;
use tokio::sync::oneshot;

/// The minimum lease size, unless less is requested.
const MIN_LEASE_BYTES: usize = 1 << 20;
/// Beyond this many, unused accounts are dropped.
const KEPT_ACCOUNTS: usize = 4096;
/// A slower write is logged if other fetches are waiting.
const SLOW_WRITE: Duration = Duration::from_secs(1);
/// Minimum interval between slow reader warnings.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A handle to the pool. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ResponseMemory(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    capacity: usize,
    used: AtomicUsize,
    accounts: RwLock<HashMap<Arc<str>, Arc<Account>>>,
    /// Waiting fetches across all users. Changed only with `queues` locked.
    waiting: AtomicUsize,
    queues: Mutex<Queues>,
    slow: LogLimiter,
}

/// The bytes that a user holds.
type Account = AtomicUsize;
/// The users that wait, each with at least one fetch.
type Queues = HashMap<Arc<str>, (Arc<Account>, VecDeque<Waiter>)>;

#[derive(Debug)]
struct Waiter {
    max_bytes: usize,
    grant: oneshot::Sender<MemoryLease>,
}

/// One user's use of the pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryUsage {
    pub user: Arc<str>,
    /// Bytes leased.
    pub bytes: usize,
    /// Fetches waiting for a lease.
    pub waiting: usize,
}

/// Reserved response memory, released on drop.
#[derive(Debug, Default)]
pub struct MemoryLease {
    bytes: usize,
    owner: Option<(ResponseMemory, Arc<Account>)>,
}

impl ResponseMemory {
    /// Creates a pool of `capacity` bytes.
    pub fn new(capacity: usize) -> Self {
        let (used, accounts, waiting, queues) = Default::default();
        let slow = LogLimiter::every(LOG_INTERVAL);
        ResponseMemory(Arc::new(Inner { capacity, used, accounts, waiting, queues, slow }))
    }

    /// Waits for a lease of up to `max_bytes` for `user`.
    pub async fn acquire(&self, user: &Arc<str>, max_bytes: usize) -> MemoryLease {
        let account = self.account(user);
        if self.0.waiting.load(SeqCst) == 0 {
            if let Some(lease) = self.try_lease(&account, max_bytes) {
                return lease;
            }
        }
        let (grant, granted) = oneshot::channel();
        {
            let mut queues = self.queues();
            let (_, queue) = queues.entry(Arc::clone(user)).or_insert((account, VecDeque::new()));
            queue.push_back(Waiter { max_bytes, grant });
            self.0.waiting.fetch_add(1, SeqCst);
            self.grant_waiters(&mut queues);
        }
        // The sender is dropped without a grant only when the pool itself is dropped.
        granted.await.unwrap_or_default()
    }

    /// Returns the users that hold memory or wait for it.
    pub fn usage(&self) -> Vec<MemoryUsage> {
        let queues = self.queues();
        let accounts = self.0.accounts.read().unwrap_or_else(PoisonError::into_inner);
        let usage = accounts.iter().map(|(user, account)| MemoryUsage {
            user: Arc::clone(user),
            bytes: account.load(SeqCst),
            waiting: queues.get(user).map_or(0, |(_, queue)| queue.len()),
        });
        usage.filter(|usage| usage.bytes + usage.waiting > 0).collect()
    }

    fn queues(&self) -> MutexGuard<'_, Queues> {
        self.0.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn account(&self, user: &Arc<str>) -> Arc<Account> {
        let accounts = &self.0.accounts;
        if let Some(account) = accounts.read().unwrap_or_else(PoisonError::into_inner).get(user) {
            return Arc::clone(account);
        }
        let mut accounts = accounts.write().unwrap_or_else(PoisonError::into_inner);
        if accounts.len() >= KEPT_ACCOUNTS.max(accounts.capacity()) {
            accounts.retain(|_, account| Arc::strong_count(account) > 1);
        }
        Arc::clone(accounts.entry(Arc::clone(user)).or_default())
    }

    fn min_lease_bytes(&self, max_bytes: usize) -> usize {
        MIN_LEASE_BYTES.min(max_bytes).min(self.0.capacity / 2)
    }

    /// Leases the user's fair share, or returns `None` if the user must wait.
    fn try_lease(&self, account: &Arc<Account>, max_bytes: usize) -> Option<MemoryLease> {
        let mut bytes = 0;
        let add_share = |used| {
            // With this much more, the user would hold as much as remains free.
            let share = self.0.capacity.saturating_sub(used + account.load(SeqCst)) / 2;
            bytes = share.min(max_bytes);
            (share >= self.min_lease_bytes(max_bytes)).then_some(used + bytes)
        };
        self.0.used.fetch_update(SeqCst, SeqCst, add_share).ok()?;
        account.fetch_add(bytes, SeqCst);
        Some(MemoryLease { bytes, owner: Some((self.clone(), Arc::clone(account))) })
    }

    /// Changes one of a user's leases from `before` to `after` bytes.
    fn hold(&self, account: &Account, before: usize, after: usize) {
        for total in [&self.0.used, account] {
            total.fetch_add(after.wrapping_sub(before), SeqCst);
        }
    }

    /// Grants free memory to waiters, until none is left or one cannot be served.
    fn grant_waiters(&self, queues: &mut Queues) -> Option<()> {
        loop {
            // The user holding the least is entitled to the most.
            let (user, (account, queue)) =
                queues.iter_mut().min_by_key(|(_, (account, _))| account.load(SeqCst))?;
            let lease = self.try_lease(account, self.min_lease_bytes(queue.front()?.max_bytes))?;
            self.0.waiting.fetch_sub(1, SeqCst);
            if let Err(mut unwanted) = queue.pop_front()?.grant.send(lease) {
                // The waiter's connection has closed.
                self.hold(account, unwanted.bytes, 0);
                unwanted.owner = None;
            }
            if queue.is_empty() {
                let user = Arc::clone(user);
                queues.remove(&user);
            }
        }
    }
}

impl MemoryLease {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Resizes the lease to the actual response size, which one oversized batch can make larger.
    pub fn resize(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if let Some((pool, account)) = &self.owner {
            pool.hold(account, before, bytes);
            if pool.0.waiting.load(SeqCst) > 0 {
                pool.grant_waiters(&mut pool.queues());
            }
        }
    }

    /// Logs a warning if the write was slow and other fetches are waiting for memory.
    pub fn warn_if_slow(&self, peer: SocketAddr, elapsed: Duration) {
        let Some((pool, waiting)) = self.blocked_waiters(elapsed) else { return };
        if let Some(suppressed) = pool.0.slow.allow() {
            let (bytes, seconds) = (self.bytes, elapsed.as_secs());
            tracing::warn!(
                %peer, bytes, seconds, waiting, suppressed,
                "a slow reader holds memory that other fetches wait for"
            );
        }
    }

    /// Returns the number of waiters if the write was slow and there are any.
    fn blocked_waiters(&self, elapsed: Duration) -> Option<(&ResponseMemory, usize)> {
        let (pool, _) = self.owner.as_ref().filter(|_| elapsed >= SLOW_WRITE)?;
        let waiting = pool.0.waiting.load(SeqCst);
        (waiting > 0).then_some((pool, waiting))
    }
}

impl Drop for MemoryLease {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.resize(0);
        }
    }
}

/// Estimates from recent writes how many bytes a peer can receive in a few seconds.
#[derive(Debug)]
pub struct SendWindow(AtomicUsize);

impl SendWindow {
    /// Longer than any round trip, so that the limit does not slow down a fast reader.
    const SPAN: Duration = Duration::from_secs(4);
    const MIN_BYTES: usize = 64 << 10;
    const MAX_BYTES: usize = 1 << 30;

    /// Returns the size limit for the next response.
    pub fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// Updates the estimate after a write. Socket buffers make fast writes a weak signal, so the
    /// limit grows by only 50% at a time.
    pub fn record_write(&self, bytes: usize, elapsed: Duration) {
        let current = self.bytes();
        let next = if elapsed > Self::SPAN {
            let ratio = Self::SPAN.as_secs_f64() / elapsed.as_secs_f64();
            current.min((bytes as f64 * ratio) as usize)
        } else if bytes >= current / 2 {
            current + current / 2
        } else {
            return;
        };
        self.0.store(next.clamp(Self::MIN_BYTES, Self::MAX_BYTES), Ordering::Relaxed);
    }
}

impl Default for SendWindow {
    fn default() -> Self {
        SendWindow(AtomicUsize::new(MIN_LEASE_BYTES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn names() -> (Arc<str>, Arc<str>) {
        (Arc::from("ann"), Arc::from("bob"))
    }

    fn usage(pool: &ResponseMemory, user: &Arc<str>) -> (usize, usize) {
        let entry = pool.usage().into_iter().find(|usage| usage.user == *user);
        entry.map_or((0, 0), |usage| (usage.bytes / MIB, usage.waiting))
    }

    /// Yields until spawned tasks are blocked.
    async fn run_until_blocked() {
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn user_never_holds_more_than_remains_free() {
        let (pool, (ann, bob)) = (ResponseMemory::new(64 * MIB), names());
        let mut held = Vec::new();
        for expected in [20, 12] {
            held.push(pool.acquire(&ann, 20 * MIB).await);
            assert_eq!(held[held.len() - 1].bytes(), expected * MIB);
        }
        let more = headrace_env::spawn({
            let (pool, ann) = (pool.clone(), ann.clone());
            async move { pool.acquire(&ann, 20 * MIB).await }
        });
        run_until_blocked().await;
        assert_eq!(usage(&pool, &ann), (32, 1));
        assert_eq!(pool.acquire(&bob, 20 * MIB).await.bytes(), MIB, "minimum lease");
        held.pop();
        assert_eq!(more.await.expect("no panic").bytes(), MIB);
        held.clear();
        assert_eq!(pool.usage(), []);
    }

    #[tokio::test]
    async fn smallest_holder_is_served_first_and_canceled_waiters_are_skipped() {
        let (pool, (ann, bob)) = (ResponseMemory::new(8 * MIB), names());
        let mut large = pool.acquire(&ann, MIB).await;
        large.resize(8 * MIB);
        let wait = |user: &Arc<str>| {
            let (pool, user) = (pool.clone(), user.clone());
            headrace_env::spawn(async move { pool.acquire(&user, 4 * MIB).await })
        };
        let (first, canceled, second) = (wait(&ann), wait(&bob), wait(&bob));
        run_until_blocked().await;
        let blocked_waiters = |elapsed| large.blocked_waiters(elapsed).map(|(_, waiting)| waiting);
        assert_eq!((blocked_waiters(SLOW_WRITE), blocked_waiters(SLOW_WRITE / 2)), (Some(3), None));
        canceled.abort();
        run_until_blocked().await;
        large.resize(6 * MIB);
        run_until_blocked().await;
        assert!(second.is_finished() && !first.is_finished());
        drop(large);
        let leases = (first.await.expect("no panic"), second.await.expect("no panic"));
        assert_eq!((usage(&pool, &ann), usage(&pool, &bob)), ((1, 0), (1, 0)));
        drop(leases);
        assert_eq!(pool.usage(), []);
    }

    #[test]
    fn send_window_tracks_peer_throughput() {
        let window = SendWindow::default();
        for _ in 0..12 {
            window.record_write(window.bytes(), Duration::from_millis(5));
        }
        assert!(window.bytes() > 100 * MIB, "{}", window.bytes());
        window.record_write(8 * MIB, Duration::from_secs(64));
        assert_eq!(window.bytes(), MIB / 2, "128 KiB a second");
        window.record_write(100, Duration::from_millis(1));
        assert_eq!(window.bytes(), MIB / 2, "small responses are ignored");
        window.record_write(100, Duration::from_secs(20));
        assert_eq!(window.bytes(), SendWindow::MIN_BYTES);
    }
}
