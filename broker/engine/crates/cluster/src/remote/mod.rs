//! Access to buckets: deadlines and counters, a partition's objects, and the cache for reading
//! them.

mod archive;
mod cache;
mod reads;
mod store;

use std::collections::BTreeMap;
use std::sync::Arc;

use headrace_env::Env;
use headrace_tier::keys::PartitionKeys;
use uuid::Uuid;

use crate::controller::bucket_faults::Subject;
use crate::image::Image;
pub use archive::{Archive, Located};
use cache::Cache;
pub use store::{RemoteError, RequestCounts, Store, REQUEST_KINDS};

/// Returns the node's current metadata.
pub(crate) type ImageSource = Box<dyn Fn() -> Arc<Image> + Send + Sync>;

/// What a node's partitions share.
pub struct Remote {
    env: Env,
    image: ImageSource,
    cache: Arc<Cache>,
    pub counts: Arc<RequestCounts>,
}

impl Remote {
    pub(crate) fn new(env: Env, cache_bytes: usize, image: ImageSource) -> Remote {
        Remote { env, image, cache: Arc::new(Cache::new(cache_bytes)), counts: Arc::default() }
    }

    pub fn store(&self, url: &str) -> Store {
        Store::new(self.env.buckets.clone(), url, self.counts.clone())
    }

    /// Opens the objects of any cluster's partition.
    pub fn archive(&self, url: &str, keys: PartitionKeys) -> Archive {
        Archive::new(self.store(url), keys, self.cache.clone())
    }

    /// Opens the objects of one of this cluster's partitions.
    pub(crate) fn own_archive(&self, topic: Uuid, partition: i32) -> Result<Archive, RemoteError> {
        let image = (self.image)();
        let (url, cluster) = image
            .storage()
            .url
            .as_ref()
            .zip(image.cluster_uuid())
            .ok_or_else(|| RemoteError::Unavailable("the cluster has no bucket".to_owned()))?;
        Ok(self.archive(url, PartitionKeys { cluster, topic, partition }))
    }

    /// Returns where consumers have met missing or corrupt objects since the last call.
    pub fn take_unreadable(&self) -> BTreeMap<Subject, i64> {
        std::mem::take(&mut self.cache.unreadable())
    }

    /// Frees the cached data that has not been used for a minute, and returns the size of the rest.
    pub fn trim_cache(&self) -> usize {
        self.cache.trim()
    }
}
