//! One bucket, with a deadline and a counter for each request.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_env::{BoxFuture, BucketError, BucketRequest, Buckets};
use headrace_tier::frame::{self, Document};
use headrace_tier::{FormatError, ObjectId};
use tokio::sync::Semaphore;

const READ_TIMEOUT: Duration = Duration::from_secs(20);
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// The deadline of a transfer grows with its size, at this rate.
const MIN_BYTES_PER_SECOND: u64 = 128 << 10;
const KEYS_PER_DELETE: usize = 256;
/// A document that is corrupt this many times in a row is corrupt in the bucket.
const READ_ATTEMPTS: usize = 3;
/// The pauses between them double from 250 ms, and add up to a minute.
const BUSY_RETRIES: u32 = 8;

pub const REQUEST_KINDS: [&str; 4] = ["put", "get", "list", "delete"];

#[derive(Clone, Copy)]
enum Kind {
    Put,
    Get,
    List,
    Delete,
}

/// Totals since startup, in the order of [`REQUEST_KINDS`].
#[derive(Default)]
pub struct RequestCounts {
    pub requests: [AtomicU64; 4],
    pub failures: [AtomicU64; 4],
    pub uploaded_bytes: AtomicU64,
    pub downloaded_bytes: AtomicU64,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    #[error("object {0} is missing from the bucket")]
    NotFound(String),
    #[error("cannot read object {key}: {error}")]
    Format { key: String, error: FormatError },
    #[error("{0}")]
    Unavailable(String),
}

impl RemoteError {
    /// Returns whether the bucket responded, but without the expected object.
    pub fn is_damage(&self) -> bool {
        use {FormatError::Corrupt, RemoteError as E};
        matches!(self, E::NotFound(_) | E::Format { error: Corrupt(_), .. })
    }
}

/// Cheap to clone. Its methods fail with [`RemoteError`].
#[derive(Clone)]
pub struct Store {
    buckets: Arc<dyn Buckets>,
    url: Arc<str>,
    counts: Arc<RequestCounts>,
    /// See [`Self::patient`].
    permits: Option<Arc<Semaphore>>,
}

impl Store {
    pub(super) fn new(buckets: Arc<dyn Buckets>, url: &str, counts: Arc<RequestCounts>) -> Store {
        Store { buckets, url: url.into(), counts, permits: None }
    }

    /// Returns a store for a job that cannot simply be repeated. Its clones send at most
    /// `concurrency` requests at once, and wait while the bucket throttles them.
    #[must_use]
    pub fn patient(self, concurrency: usize) -> Store {
        Store { permits: Some(Arc::new(Semaphore::new(concurrency))), ..self }
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    async fn send<T>(
        &self,
        kind: Kind,
        (key, bytes): (&str, u64),
        request: impl Fn() -> BucketRequest<T>,
    ) -> Result<T, RemoteError> {
        let limit = if matches!(kind, Kind::Get) { READ_TIMEOUT } else { WRITE_TIMEOUT };
        let limit = limit + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND);
        let (permit, mut retries) = match &self.permits {
            Some(permits) => (permits.acquire().await.ok(), 0..BUSY_RETRIES),
            None => (None, 0..0),
        };
        let reason = loop {
            self.counts.requests[kind as usize].fetch_add(1, Ordering::Relaxed);
            let (reason, retry) = match tokio::time::timeout(limit, request()).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(BucketError::NotFound)) if matches!(kind, Kind::Get) => {
                    return Err(RemoteError::NotFound(key.to_owned()));
                }
                Ok(Err(BucketError::NotFound)) => ("the bucket does not exist".to_owned(), None),
                Ok(Err(BucketError::Failed(reason))) => (reason, None),
                Ok(Err(BucketError::Busy(reason))) => (reason, retries.next()),
                Err(_) => (format!("no response within {} seconds", limit.as_secs()), None),
            };
            self.counts.failures[kind as usize].fetch_add(1, Ordering::Relaxed);
            let Some(retry) = retry else { break reason };
            tokio::time::sleep(Duration::from_millis(250 << retry)).await;
        };
        drop(permit);
        let action = ["write to", "read from", "list", "delete from"][kind as usize];
        Err(RemoteError::Unavailable(format!("cannot {action} the bucket: {reason}")))
    }

    pub fn put<'a>(
        &'a self,
        key: &'a str,
        parts: Vec<Bytes>,
    ) -> BoxFuture<'a, Result<(), RemoteError>> {
        Box::pin(async move {
            let bytes = parts.iter().map(|part| part.len() as u64).sum();
            self.send(Kind::Put, (key, bytes), || self.buckets.put(&self.url, key, parts.clone()))
                .await?;
            self.counts.uploaded_bytes.fetch_add(bytes, Ordering::Relaxed);
            Ok(())
        })
    }

    pub fn get<'a>(
        &'a self,
        key: &'a str,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'a, Result<Bytes, RemoteError>> {
        Box::pin(async move {
            let bytes = range.as_ref().map_or(0, |range| range.end - range.start);
            let data = self
                .send(Kind::Get, (key, bytes), || self.buckets.get(&self.url, key, range.clone()))
                .await?;
            self.counts.downloaded_bytes.fetch_add(data.len() as u64, Ordering::Relaxed);
            Ok(data)
        })
    }

    /// Downloads until `parse` accepts the data, a few times at most.
    pub async fn get_checked<T>(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        parse: impl Fn(Bytes) -> Result<T, FormatError>,
    ) -> Result<T, RemoteError> {
        let mut attempts = 1;
        loop {
            match parse(self.get(key, range.clone()).await?) {
                Err(FormatError::Corrupt(_)) if attempts < READ_ATTEMPTS => attempts += 1,
                parsed => {
                    let key = key.to_owned();
                    return parsed.map_err(|error| RemoteError::Format { key, error });
                }
            }
        }
    }

    /// Reads the frame at the start of an object, whose size and checksum are known.
    pub async fn document<D: Document>(
        &self,
        key: &str,
        (size, crc): (u32, u32),
    ) -> Result<D, RemoteError> {
        let parse = |data: Bytes| match frame::decode(&data)? {
            (document, actual) if actual == crc => Ok(document),
            _ => Err(FormatError::Corrupt("it has the content of another object")),
        };
        self.get_checked(key, Some(0..size.into()), parse).await
    }

    /// Returns the sorted names in a directory. Those of subdirectories end in a slash.
    pub fn list<'a>(
        &'a self,
        directory: &'a str,
    ) -> BoxFuture<'a, Result<Vec<String>, RemoteError>> {
        Box::pin(async move {
            let request = || self.buckets.list(&self.url, directory);
            let mut names = self.send(Kind::List, (directory, 0), request).await?;
            names.sort_unstable();
            names.dedup();
            Ok(names)
        })
    }

    /// Returns the objects in a directory, oldest first. Ignores files that no node wrote.
    pub async fn list_ids(&self, directory: &str) -> Result<Vec<ObjectId>, RemoteError> {
        Ok(self.list(directory).await?.iter().filter_map(|name| name.parse().ok()).collect())
    }

    pub fn delete<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<(), RemoteError>> {
        Box::pin(async move {
            for chunk in keys.chunks(KEYS_PER_DELETE) {
                self.send(Kind::Delete, ("", 0), || self.buckets.delete(&self.url, chunk.to_vec()))
                    .await?;
            }
            Ok(())
        })
    }
}
