//! Downloaded blocks and documents, within one memory budget per node.
//!
//! A download continues when its reader gives up, so that the next fetch finds it. Its result is
//! pinned until it is read, or for a moment. Blocks that were read to their end are evicted first,
//! so one scan does not empty the cache. A quarter of the budget is kept for documents, without
//! which no block can be found.

use std::any::Any;
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headrace_tier::ObjectId;
use tokio::sync::{watch, Notify, Semaphore};
use tokio::time::Instant;

use super::store::RemoteError;
use crate::controller::bucket_faults::Subject;

const PIN_TIME: Duration = Duration::from_secs(2);
/// A failure is remembered for this long, which limits the rate of retries.
const FAILURE_TIME: Duration = Duration::from_millis(500);
const IDLE_TIME: Duration = Duration::from_secs(60);
/// Pins expire without a notification.
const ROOM_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The least that an entry counts for, which bounds their number.
const MIN_ENTRY_BYTES: usize = 8 << 10;
const BYTES_PER_DOWNLOAD: usize = 1 << 20;
const MIN_DOWNLOADS: usize = 16;

/// An object, and one of its blocks or else its frame.
pub(super) type Key = (ObjectId, Option<usize>);
type Outcome = Option<Result<Arc<dyn Any + Send + Sync>, RemoteError>>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Usage {
    Finished,
    Used,
    Unread,
    Loading,
}

struct Entry {
    bytes: usize,
    outcome: watch::Receiver<Outcome>,
    usage: Usage,
    since: Instant,
}

impl Entry {
    fn is_pinned(&self, now: Instant) -> bool {
        self.usage == Usage::Loading || (self.usage == Usage::Unread && now < self.since + PIN_TIME)
    }
}

pub(super) struct Cache {
    capacity: usize,
    entries: Mutex<BTreeMap<Key, Entry>>,
    unpinned: Notify,
    downloads: Semaphore,
    /// An offset for each partition in which a consumer's read has met damage.
    unreadable: Mutex<BTreeMap<Subject, i64>>,
}

impl Cache {
    pub fn new(capacity: usize) -> Cache {
        let downloads = Semaphore::new((capacity / BYTES_PER_DOWNLOAD).max(MIN_DOWNLOADS));
        let (entries, unpinned, unreadable) = Default::default();
        Cache { capacity, entries, unpinned, downloads, unreadable }
    }

    pub fn unreadable(&self) -> MutexGuard<'_, BTreeMap<Subject, i64>> {
        self.unreadable.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<Key, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached value, or waits for room and downloads it.
    pub async fn get<T: Any + Send + Sync, F>(
        self: &Arc<Self>,
        (key, bytes): (Key, usize),
        download: impl Fn() -> F,
    ) -> Result<Arc<T>, RemoteError>
    where
        F: Future<Output = Result<T, RemoteError>> + Send + 'static,
    {
        let limit = if key.1.is_some() { self.capacity / 4 * 3 } else { self.capacity };
        let mut outcome = loop {
            if let Some(outcome) = self.start((key, bytes), limit, &download) {
                break outcome;
            }
            let _ = tokio::time::timeout(ROOM_POLL_INTERVAL, self.unpinned.notified()).await;
        };
        let outcome = outcome.wait_for(Option::is_some).await.ok().and_then(|done| done.clone());
        let aborted = || RemoteError::Unavailable("the download was aborted".to_owned());
        outcome.ok_or_else(aborted)??.downcast().map_err(|_| aborted())
    }

    /// Starts a download unless that would leave too little room for readers that are waiting.
    pub fn read_ahead<T: Any + Send + Sync, F>(
        self: &Arc<Self>,
        entry: (Key, usize),
        download: impl Fn() -> F,
    ) -> bool
    where
        F: Future<Output = Result<T, RemoteError>> + Send + 'static,
    {
        self.start(entry, self.capacity / 2, &download).is_some()
    }

    /// Returns `None` if a new entry would raise the pinned bytes above `limit`.
    fn start<T: Any + Send + Sync, F>(
        self: &Arc<Self>,
        (key, bytes): (Key, usize),
        limit: usize,
        download: &impl Fn() -> F,
    ) -> Option<watch::Receiver<Outcome>>
    where
        F: Future<Output = Result<T, RemoteError>> + Send + 'static,
    {
        let (mut entries, now) = (self.entries(), Instant::now());
        if let Some(entry) = entries.get(&key) {
            let has_failed = matches!(*entry.outcome.borrow(), Some(Err(_)));
            if !has_failed || now < entry.since + FAILURE_TIME {
                return Some(entry.outcome.clone());
            }
            entries.remove(&key);
        }
        // A larger batch exceeds the budget rather than becoming unreadable.
        let bytes = bytes.max(MIN_ENTRY_BYTES).min(self.capacity / 2);
        let pinned: usize = entries.values().filter(|e| e.is_pinned(now)).map(|e| e.bytes).sum();
        if pinned + bytes > limit {
            return None;
        }
        let mut total: usize = entries.values().map(|entry| entry.bytes).sum();
        while total + bytes > self.capacity {
            let unpinned = entries.iter().filter(|(_, entry)| !entry.is_pinned(now));
            let documents = entries.iter().filter(|(key, _)| key.1.is_none());
            let is_within_share =
                documents.map(|(_, e)| e.bytes).sum::<usize>() <= self.capacity / 4;
            let oldest = unpinned.min_by_key(|(key, entry)| {
                (key.1.is_none() && is_within_share, entry.usage != Usage::Finished, entry.since)
            })?;
            let oldest = *oldest.0;
            total -= entries.remove(&oldest)?.bytes;
        }
        let (sender, outcome) = watch::channel(None);
        let entry = Entry { bytes, outcome: outcome.clone(), usage: Usage::Loading, since: now };
        entries.insert(key, entry);
        let (cache, download) = (self.clone(), download());
        headrace_env::spawn(async move {
            let _permit = cache.downloads.acquire().await;
            let result = download.await.map(|value| Arc::new(value) as Arc<dyn Any + Send + Sync>);
            if let Some(error) = result.as_ref().err().filter(|error| error.is_damage()) {
                tracing::warn!(%error, "a download failed");
            }
            let usage = if result.is_ok() { Usage::Unread } else { Usage::Finished };
            if let Some(entry) = cache.entries().get_mut(&key) {
                (entry.usage, entry.since) = (usage, Instant::now());
            }
            sender.send_replace(Some(result));
        });
        Some(outcome)
    }

    /// Unpins a downloaded entry. Returns whether this was its first use.
    pub fn mark_used(&self, key: Key, is_finished: bool) -> bool {
        let mut entries = self.entries();
        let loaded = entries.get_mut(&key).filter(|entry| entry.usage != Usage::Loading);
        let Some(entry) = loaded else { return false };
        let was_unread = entry.usage == Usage::Unread;
        entry.usage = if is_finished { Usage::Finished } else { Usage::Used };
        entry.since = Instant::now();
        if was_unread {
            self.unpinned.notify_one();
        }
        was_unread
    }

    /// Drops idle entries and returns the size of the rest.
    pub fn trim(&self) -> usize {
        let (mut entries, now) = (self.entries(), Instant::now());
        entries.retain(|_, entry| entry.usage == Usage::Loading || now < entry.since + IDLE_TIME);
        entries.values().map(|entry| entry.bytes).sum()
    }
}
