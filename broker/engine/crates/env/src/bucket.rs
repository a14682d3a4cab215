//! Object stores. `headrace-bucket` has the real ones, and [`crate::sim::SimBuckets`] their twin.

use std::future::Future;
use std::ops::Range;
use std::pin::Pin;

use bytes::Bytes;

/// A failed request. The text contains no credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketError {
    NotFound,
    /// A write or deletion may still take effect later.
    Failed(String),
    /// The same, but the store has asked for a retry.
    Busy(String),
}

/// It has no deadline of its own.
pub type BucketRequest<T> = Pin<Box<dyn Future<Output = Result<T, BucketError>> + Send>>;

/// Keys are relative to `url`, and slashes separate their directories.
pub trait Buckets: Send + Sync {
    /// Stores an object atomically and durably.
    fn put(&self, url: &str, key: &str, parts: Vec<Bytes>) -> BucketRequest<()>;

    fn get(&self, url: &str, key: &str, range: Option<Range<u64>>) -> BucketRequest<Bytes>;

    /// Returns the names of a directory's objects and subdirectories. The latter end in a slash.
    fn list(&self, url: &str, directory: &str) -> BucketRequest<Vec<String>>;

    /// Ignores missing objects.
    fn delete(&self, url: &str, keys: Vec<String>) -> BucketRequest<()>;
}

/// Fails every request.
pub(crate) struct NoBuckets;

fn unavailable<T>() -> BucketRequest<T> {
    Box::pin(async { Err(BucketError::Failed("this program has no object store".to_owned())) })
}

impl Buckets for NoBuckets {
    fn put(&self, _: &str, _: &str, _: Vec<Bytes>) -> BucketRequest<()> {
        unavailable()
    }

    fn get(&self, _: &str, _: &str, _: Option<Range<u64>>) -> BucketRequest<Bytes> {
        unavailable()
    }

    fn list(&self, _: &str, _: &str) -> BucketRequest<Vec<String>> {
        unavailable()
    }

    fn delete(&self, _: &str, _: Vec<String>) -> BucketRequest<()> {
        unavailable()
    }
}
