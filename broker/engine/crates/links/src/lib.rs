//! Links to other clusters: mirrors their topics, forwards writes and offset commits to them, and
//! changes a topic's owner without losing a record. See the README for the invariants.

mod calls;
mod checkpoints;
mod client;
mod cursor;
mod direct_writers;
mod error;
pub mod exports;
pub mod failback;
mod fetcher;
mod gaps;
mod groups;
mod imports;
mod json_request;
pub mod legacy;
mod local;
mod messages;
mod mirror;
mod page;
mod partition;
mod peers;
mod reader;
mod registry;
mod reporter;
mod reverse;
mod session;
mod source;
mod status;
pub mod transfer;
mod translation;
mod writer;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use headrace_cluster::controller::command::NewTopic;
use headrace_cluster::controller::links::{Fork, LinkSettings};
use headrace_cluster::controller::ownership::groups::Translation;
use headrace_cluster::image::Topic;
use headrace_cluster::{Image, PartitionError, PartitionHandle};
use headrace_coordinators::operations::Progress;
use headrace_coordinators::{GroupCoordinators, ServiceDeps};
use headrace_env::BoxFuture;
use uuid::Uuid;

pub use calls::SourceClient;
pub use client::GroupSyncReport;
pub use error::LinkError;
pub use groups::{CommitPermit, GroupOffsets, LinkedGroups, Refusal};
pub use json_request::JsonRequest;
pub use page::Page;
pub use partition::LinkedPartition;
pub use source::{ClientOptions, Target, TokenSource, CLIENT_ID};
pub use status::LinkPartitionStatus;

use client::LinkClient;
use failback::{FailbackError, FailbackPlan, FailbackRequest};
use registry::Registry;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The links of one node. Cheap to clone.
#[derive(Clone)]
pub struct Links {
    registry: Arc<Registry>,
    pub groups: LinkedGroups,
}

impl Links {
    /// Starts watching for linked partitions that this node leads. The node may not be ready yet.
    pub fn start(deps: &ServiceDeps, groups: GroupCoordinators, tokens: TokenSource) -> Links {
        let registry = Registry::start(deps, tokens);
        registry.spawn(checkpoints::run(Arc::clone(&registry)));
        registry.spawn(failback::supervise(Arc::clone(&registry)));
        Links { groups: LinkedGroups::start(&registry, groups), registry }
    }

    /// Stops copying without blocking. Pending writes get `NotLeader`.
    pub fn shutdown(&self) {
        self.registry.stop.send_replace(true);
    }

    /// Returns the partition through which writes must go, or `None` to append to the replica.
    ///
    /// # Errors
    /// `NotLeader`.
    pub fn partition(
        &self,
        image: &Image,
        topic: &Topic,
        index: i32,
        handle: &PartitionHandle,
    ) -> Result<Option<Arc<LinkedPartition>>, PartitionError> {
        let Some(mirror) = &topic.mirror else { return Ok(None) };
        match self.registry.partition(image, topic, index, handle) {
            None if !mirror.state.is_final() => Err(PartitionError::NotLeader { leader: None }),
            partition => Ok(partition),
        }
    }

    /// Returns whether a peer's frame is for [`Self::handle`].
    pub fn accepts(frame: &[u8]) -> bool {
        frame.starts_with(&messages::FRAME_KEY)
    }

    /// Responds to the links of another node.
    ///
    /// # Errors
    /// The request is malformed, or this node does not lead one of its partitions.
    pub fn handle(&self, frame: Bytes) -> BoxFuture<'_, Result<Bytes, String>> {
        Box::pin(async move { peers::handle(&self.registry, &frame).await })
    }

    /// Responds to one of the [`legacy::TRANSLATIONS`].
    ///
    /// # Errors
    /// `NotLeader`.
    pub fn translate(
        &self,
        topic: Uuid,
        index: i32,
        offset: i64,
    ) -> BoxFuture<'_, Result<Translation, PartitionError>> {
        Box::pin(translation::respond(&self.registry, (topic, index), offset))
    }

    /// Plans a failback and, unless this is a dry run, fences its topics. Repeating it is safe.
    ///
    /// # Errors
    /// See [`FailbackError`].
    pub fn fail_back(
        &self,
        request: FailbackRequest,
    ) -> BoxFuture<'_, Result<FailbackPlan, FailbackError>> {
        Box::pin(failback::start(&self.registry, request))
    }

    /// Asks the partitions of a link what they lack since its failback.
    pub fn failback_progress<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Progress> {
        Box::pin(async move { failback::backlog(&self.registry.deps, name).await.0 })
    }

    /// Replaces mirror topics with empty ones, given their source topic IDs.
    ///
    /// # Errors
    /// A topic is not a mirror, or no longer has its entry of [`FailbackPlan::fences`].
    pub fn resync<'a>(
        &'a self,
        name: &'a str,
        topics: Vec<(NewTopic, Uuid)>,
        fences: &'a BTreeMap<String, String>,
    ) -> BoxFuture<'a, Result<(), FailbackError>> {
        Box::pin(failback::resync(&self.registry.deps, name, topics, fences))
    }

    /// Reads a partition's records from offset `from` that the other side of a fork lacks.
    ///
    /// # Errors
    /// The partition is unavailable.
    pub fn read_unmirrored<'a>(
        &'a self,
        partition: (&'a str, i32),
        fork: &'a Fork,
        from: i64,
    ) -> BoxFuture<'a, Result<Page, LinkError>> {
        Box::pin(async move {
            let deps = &self.registry.deps;
            error::retry_briefly(|| failback::unmirrored::read(deps, partition, fork, from)).await
        })
    }

    /// Returns tombstones for the keys that only this side of a diverged partition has deleted.
    /// The last page has no `next` beyond `from`.
    ///
    /// # Errors
    /// The partition has not diverged, or is unavailable in either cluster.
    pub fn read_deletions<'a>(
        &'a self,
        partition: (&'a str, i32),
        from: i64,
    ) -> BoxFuture<'a, Result<Page, LinkError>> {
        Box::pin(failback::deletions::read(&self.registry, partition, from))
    }

    /// Connects with new settings and returns the source's cluster ID.
    ///
    /// # Errors
    /// Fails if no server responds or the login is refused.
    pub fn probe(
        &self,
        settings: LinkSettings,
    ) -> BoxFuture<'_, Result<Option<String>, LinkError>> {
        Box::pin(async move {
            let source = self.registry.connect(settings).map_err(LinkError::NotSent)?;
            let metadata = source.metadata(&Default::default()).await?;
            Ok(metadata.cluster_id.map(|id| id.to_string()))
        })
    }

    /// Sends a JSON request to a link's source and returns the JSON response.
    ///
    /// # Errors
    /// Fails if the link or API is unknown or the source does not respond.
    pub fn call<'a>(
        &'a self,
        name: &'a str,
        api: &'a str,
        target: Target,
        request: serde_json::Value,
    ) -> BoxFuture<'a, Result<String, LinkError>> {
        Box::pin(async move { calls::call(&self.client(name)?.source, api, target, request).await })
    }

    /// Reads a document of a link's source. Returns `None` unless the source reveals it.
    ///
    /// # Errors
    /// Fails if the link is unknown or the source does not respond.
    pub async fn import<D: exports::Document>(&self, name: &str) -> Result<Option<D>, LinkError> {
        imports::read(&self.client(name)?.source).await
    }

    fn client(&self, name: &str) -> Result<Arc<LinkClient>, LinkError> {
        let image = self.registry.deps.node.image();
        let link = image.links().get(name);
        let link = link.ok_or_else(|| LinkError::NotSent(format!("link {name:?} not found")))?;
        let client = self.registry.client(name, link);
        client.source.configure(&link.settings);
        Ok(client)
    }

    pub fn status(&self) -> Vec<LinkPartitionStatus> {
        status::collect(&self.registry)
    }

    /// Returns Prometheus text without the final `# EOF`.
    pub fn metrics_text(&self) -> String {
        status::metrics_text(&self.registry)
    }
}
