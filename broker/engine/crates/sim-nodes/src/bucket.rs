//! A machine's access to the bucket, and the audit of the bucket's objects.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use headrace_cluster::Node;
use headrace_env::sim::{BucketFault, SimBuckets};
use headrace_env::{BucketRequest, Buckets};
use headrace_server::Backups;
use headrace_tier::keys::{self, PartitionKeys};
use headrace_tier::{frame, Link, Manifest, Page};
use tokio::runtime::Handle;

pub const URL: &str = "s3://simulated";

/// Objects by URL and key.
pub type Objects = BTreeMap<String, Bytes>;

/// Stands in for a node's Admin API. It is empty while the node is down.
#[derive(Clone, Default)]
pub struct Endpoint(Arc<Mutex<Option<(Backups, Handle)>>>);

impl Endpoint {
    pub fn set(&self, service: Option<(Backups, Handle)>) {
        *self.0.lock().expect("a panic ends the process") = service;
    }

    pub fn get(&self) -> Option<(Backups, Handle)> {
        self.0.lock().expect("a panic ends the process").clone()
    }
}

/// The shared objects, behind faults that affect only one machine.
#[derive(Clone)]
pub struct BucketAccess {
    buckets: SimBuckets,
    /// The fault, and one in how many requests it affects.
    fault: Arc<Mutex<(Option<BucketFault>, u64)>>,
}

impl BucketAccess {
    pub fn new(buckets: &SimBuckets) -> BucketAccess {
        BucketAccess { buckets: buckets.clone(), fault: Arc::default() }
    }

    pub fn set_fault(&self, fault: Option<BucketFault>, one_in: u64) {
        *self.fault.lock().expect("a panic ends the process") = (fault, one_in);
    }

    /// A request draws its fault when it is first polled.
    fn send<T: 'static>(&self, request: BucketRequest<T>) -> BucketRequest<T> {
        let access = self.clone();
        Box::pin(async move {
            let (fault, one_in) = *access.fault.lock().expect("a panic ends the process");
            access.buckets.set_fault(fault, one_in);
            request.await
        })
    }
}

impl Buckets for BucketAccess {
    fn put(&self, url: &str, key: &str, parts: Vec<Bytes>) -> BucketRequest<()> {
        tracing::trace!(key, "put");
        self.send(self.buckets.put(url, key, parts))
    }

    fn get(&self, url: &str, key: &str, range: Option<Range<u64>>) -> BucketRequest<Bytes> {
        tracing::trace!(key, ?range, "get");
        self.send(self.buckets.get(url, key, range))
    }

    fn list(&self, url: &str, directory: &str) -> BucketRequest<Vec<String>> {
        self.send(self.buckets.list(url, directory))
    }

    fn delete(&self, url: &str, keys: Vec<String>) -> BucketRequest<()> {
        tracing::trace!(?keys, "delete");
        self.send(self.buckets.delete(url, keys))
    }
}

/// Returns the objects that no partition's latest manifest reaches, apart from the README and the
/// newest `max_backups` backups. Fails if one that is reached is missing.
pub fn orphans(
    objects: &Objects,
    nodes: &[&Node],
    max_backups: usize,
) -> Result<Vec<String>, String> {
    let image = nodes.first().ok_or("no node is running")?.image();
    let cluster = image.cluster_uuid().ok_or("the cluster has no UUID")?;
    let backups = format!("{URL}/{}/", keys::backups(cluster));
    let backups = objects.keys().rev().filter(|key| key.starts_with(&backups));
    let mut needed: BTreeSet<String> = backups.take(max_backups).cloned().collect();
    needed.insert(format!("{URL}/{cluster}/README"));
    let mut read = |key: String| {
        let key = format!("{URL}/{key}");
        needed.insert(key.clone());
        objects.get(&key).ok_or_else(|| format!("{key} is needed, but missing"))
    };
    for topic in image.topics() {
        for (partition, state) in (0..).zip(topic.partitions.iter()) {
            let uploads = nodes.iter().filter_map(|node| node.partition(state.group)?.uploaded());
            let Some(id) = uploads.map(|uploaded| uploaded.manifest.id).max() else { continue };
            let keys = PartitionKeys { cluster, topic: topic.id, partition };
            let manifest = frame::decode::<Manifest>(read(keys.manifest(id))?);
            let mut links: Vec<Link> = manifest.expect("a valid manifest").0.links.into();
            while let Some(link) = links.pop() {
                let object = read(keys.object(link.id))?;
                if link.level > 0 {
                    links.extend(frame::decode::<Page>(object).expect("a valid page").0.links);
                }
            }
        }
    }
    Ok(objects.keys().filter(|key| !needed.contains(*key)).cloned().collect())
}
