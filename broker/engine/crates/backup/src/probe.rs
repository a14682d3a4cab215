//! Checks a bucket with real requests from every node, before the cluster relies on it.

use bytes::Bytes;
use headrace_cluster::controller::storage::StorageCommand;
use headrace_cluster::remote::RemoteError;
use headrace_cluster::NodeId;
use headrace_tier::keys::{self, PartitionKeys};
use schemars::JsonSchema;
use serde::Serialize;

use crate::error::{unavailable, BackupError, Result};
use crate::messages::Request;
use crate::service::{try_all, Service};
use crate::status;
use crate::tracking::Replica;

const CONCURRENT_READS: usize = 32;
const README: &str =
    "The backup of a Headrace cluster. It may hold the only copy of records, so do \
    not change it or let a lifecycle rule expire it. To restore: headrace cluster restore --help\n";
const CONTENT_REPEATS: usize = 64;

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct StorageCheck {
    /// The canonical spelling of the URL.
    pub url: Option<String>,
    pub previous_url: Option<String>,
    /// The nodes that wrote, read, listed and deleted an object.
    pub checked_nodes: Vec<NodeId>,
    /// The nodes that are down.
    pub unchecked_nodes: Vec<NodeId>,
    /// Whether the location has the cluster's objects. Otherwise everything is uploaded anew.
    pub keeps_objects: bool,
}

pub(crate) async fn set_bucket(
    service: &Service,
    url: Option<String>,
    dry_run: bool,
) -> Result<StorageCheck> {
    let image = service.current_image().await?;
    let cluster =
        image.cluster_uuid().ok_or_else(|| unavailable("the cluster is still forming"))?;
    let previous_url = image.storage().url.clone();
    let (checked_nodes, has_manifests) = match &url {
        Some(url) => probe(service, url, &keys::probes(cluster)).await?,
        None => (Vec::new(), false),
    };
    let is_same = url == previous_url;
    let keeps_objects = previous_url.is_some() && (is_same || has_manifests);
    if previous_url.is_some() && !is_same {
        let status = status::collect(service).await;
        if let Some(topic) = status.topics.iter().find(|topic| topic.offline_partitions > 0) {
            let reason =
                format!("topic '{}' is offline, so its objects cannot be checked", topic.name);
            return Err(unavailable(reason));
        }
        let is_stranded =
            |topic: &&status::TopicStorage| topic.is_tiered || topic.remote_only_records > 0;
        if let Some(topic) = status.topics.iter().find(is_stranded).filter(|_| !keeps_objects) {
            return Err(BackupError::Conflict(format!(
                "topic '{}' keeps records in the current bucket; pause uploads and copy all \
                 objects to the new location first, or turn off the topic's remote.storage.enable",
                topic.name
            )));
        }
    }
    if !dry_run {
        if let Some(store) = url.as_ref().map(|url| service.node().remote().store(url)) {
            match store.get(&keys::readme(cluster), None).await {
                Err(RemoteError::NotFound(key)) => store.put(&key, vec![README.into()]).await?,
                read => drop(read?),
            }
        }
        service.command(StorageCommand::SetBucket { url: url.clone(), keeps_objects }).await?;
    }
    let nodes = image.nodes().map(|node| node.id).filter(|_| url.is_some());
    let unchecked_nodes = nodes.filter(|node| !checked_nodes.contains(node)).collect();
    Ok(StorageCheck { url, previous_url, checked_nodes, unchecked_nodes, keeps_objects })
}

/// Returns the nodes that passed, and whether the bucket has all of their manifests.
async fn probe(service: &Service, url: &str, directory: &str) -> Result<(Vec<NodeId>, bool)> {
    let token = service.deps.env.random.next_u64();
    let key = |node: NodeId| format!("{directory}/{token:016x}-{node}");
    let write = |node| Request::ProbeWrite { url: url.to_owned(), key: key(node) };
    let written = service.ask_all::<()>(write).await;
    let keys: Vec<String> = written.keys().map(|&node| key(node)).collect();
    let failure = |node: NodeId, error: &BackupError| {
        BackupError::Invalid(format!("node {node} cannot use {url}: {error}"))
    };
    let mut result = written
        .iter()
        .try_for_each(|(&node, r)| r.clone().map_err(|e| failure(node, &e)))
        .map(|()| true);
    if result.is_ok() {
        let read = |node| Request::ProbeRead {
            url: url.to_owned(),
            keys: keys.clone(),
            own: key(node) + "-deleted",
        };
        let read = service.ask_all::<bool>(read).await;
        result = read
            .into_iter()
            .try_fold(true, |all, (node, has)| Ok(has.map_err(|e| failure(node, &e))? && all));
    }
    if written.values().any(Result::is_ok) {
        // What remains after a failure is swept if the bucket is ever used.
        let _ = service.node().remote().store(url).delete(&keys).await;
    }
    Ok((written.into_keys().collect(), result?))
}

fn content(key: &str) -> Bytes {
    key.repeat(CONTENT_REPEATS).into()
}

pub(crate) async fn write(service: &Service, url: &str, key: &str) -> Result<()> {
    let (store, content) = (service.node().remote().store(url), content(key));
    store.put(key, vec![content.clone()]).await?;
    if store.get(key, None).await? != content {
        return Err(unavailable("the store returned other bytes than were written"));
    }
    if store.get(key, Some(3..40)).await? != content[3..40] {
        return Err(unavailable("the store does not support range requests"));
    }
    let (directory, name) = key.rsplit_once('/').unwrap_or_default();
    match store.list(directory).await?.iter().any(|listed| listed == name) {
        true => Ok(()),
        false => Err(unavailable("the store's listing lacks an object that was just written")),
    }
}

pub(crate) async fn read(
    service: &Service,
    url: &str,
    keys: &[String],
    own: String,
) -> Result<bool> {
    let (node, image) = (service.node(), service.node().image());
    let store = node.remote().store(url);
    for key in keys {
        if let Err(error) = store.get(key, None).await {
            let hint = "it does not see what another node wrote; all nodes must share the location";
            return Err(if error.is_damage() { unavailable(hint) } else { error.into() });
        }
    }
    store.put(&own, vec![content(&own)]).await?;
    store.delete(std::slice::from_ref(&own)).await?;
    if store.get(&own, None).await.is_ok() {
        return Err(unavailable("the store still has an object that was deleted"));
    }
    let Some(cluster) =
        image.cluster_uuid().filter(|_| image.storage().url.as_deref() != Some(url))
    else {
        return Ok(true);
    };
    let led = node.partitions().into_iter().filter(|handle| handle.offsets().is_leader);
    let check = |replica: Replica| {
        let keys = PartitionKeys { cluster, topic: replica.topic.id, partition: replica.index };
        let (archive, id) = (node.remote().archive(url, keys), replica.uploaded()?.manifest.id);
        Some(async move {
            // The oldest and the newest object stand for a complete copy.
            let found = async {
                let (manifest, _) = archive.read_manifest(id).await?;
                for link in [manifest.links.front(), manifest.links.back()].into_iter().flatten() {
                    archive.store.get(&keys.object(link.id), Some(0..1)).await?;
                }
                Ok::<_, RemoteError>(())
            };
            match found.await {
                Err(error) if error.is_damage() => Ok(false),
                found => Ok(found.map(|()| true)?),
            }
        })
    };
    let checks = led.filter_map(|handle| Replica::of(&image, handle)).filter_map(check).collect();
    Ok(!try_all(CONCURRENT_READS, checks).await?.contains(&false))
}
