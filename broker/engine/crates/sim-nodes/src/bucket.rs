//! A machine's access to the bucket, and the audit of the bucket's objects.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::Node;
use headrace_env::sim::{BucketFault, SimBuckets};
use headrace_env::{BucketRequest, Buckets};
use headrace_server::Backups;
use headrace_tier::keys::{self, PartitionKeys};
use headrace_tier::{frame, Link, Manifest, Page};
use headrace_wire::CollectOrdered;
use tokio::runtime::Handle;

pub const URL: &str = "s3://simulated";

/// Objects by URL and key.
pub type Objects = BTreeMap<String, Bytes>;

/// Stands in for a node's Admin API. It is empty while the node is down.
#[derive(Clone, Default)]
pub struct Endpoint(Arc<Mutex<Option<Services>>>);

#[derive(Clone)]
pub struct Services {
    pub node: Node,
    pub backups: Backups,
    pub process: Handle,
}

impl Endpoint {
    pub fn set(&self, services: Option<Services>) {
        *self.0.lock().expect("a panic ends the process") = services;
    }

    pub fn get(&self) -> Option<Services> {
        self.0.lock().expect("a panic ends the process").clone()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verb {
    Put,
    List,
    Get,
    Delete,
}

#[derive(Default)]
pub struct AccessState {
    /// The fault, and one in how many requests it affects.
    fault: (Option<BucketFault>, u64),
    pub added_latency: Duration,
    /// The requests with their keys, if they are recorded.
    pub log: Option<Vec<(Verb, String)>>,
    /// Includes the requests that were abandoned.
    pub unanswered: usize,
}

/// The shared objects, behind faults that affect only one machine.
#[derive(Clone)]
pub struct BucketAccess {
    buckets: SimBuckets,
    state: Arc<Mutex<AccessState>>,
}

impl BucketAccess {
    pub fn new(buckets: &SimBuckets) -> BucketAccess {
        BucketAccess { buckets: buckets.clone(), state: Arc::default() }
    }

    pub fn state(&self) -> MutexGuard<'_, AccessState> {
        self.state.lock().expect("a panic ends the process")
    }

    pub fn set_fault(&self, fault: Option<BucketFault>, one_in: u64) {
        self.state().fault = (fault, one_in);
    }

    /// A request draws its fault when it is first polled.
    fn send<T: Send + 'static>(
        &self,
        (verb, key): (Verb, &str),
        request: BucketRequest<T>,
    ) -> BucketRequest<T> {
        let access = self.clone();
        self.state().log.iter_mut().for_each(|log| log.push((verb, key.to_owned())));
        Box::pin(async move {
            access.state().unanswered += 1;
            let latency = access.state().added_latency;
            if !latency.is_zero() {
                tokio::time::sleep(latency).await;
            }
            let (fault, one_in) = access.state().fault;
            access.buckets.set_fault(fault, one_in);
            let response = request.await;
            access.state().unanswered -= 1;
            response
        })
    }
}

impl Buckets for BucketAccess {
    fn put(&self, url: &str, key: &str, parts: Vec<Bytes>) -> BucketRequest<()> {
        tracing::trace!(key, "put");
        self.send((Verb::Put, key), self.buckets.put(url, key, parts))
    }

    fn get(&self, url: &str, key: &str, range: Option<Range<u64>>) -> BucketRequest<Bytes> {
        tracing::trace!(key, ?range, "get");
        self.send((Verb::Get, key), self.buckets.get(url, key, range))
    }

    fn list(&self, url: &str, directory: &str) -> BucketRequest<Vec<String>> {
        self.send((Verb::List, directory), self.buckets.list(url, directory))
    }

    fn delete(&self, url: &str, keys: Vec<String>) -> BucketRequest<()> {
        tracing::trace!(?keys, "delete");
        let first = keys.first().cloned().unwrap_or_default();
        self.send((Verb::Delete, &first), self.buckets.delete(url, keys))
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
    let mut needed: BTreeSet<String> = backups.take(max_backups).cloned().collect_set();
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
