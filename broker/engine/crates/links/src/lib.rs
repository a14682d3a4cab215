//! Links to other clusters: mirrors their topics, forwards writes and offset commits to them, and
//! changes a topic's owner without losing a record. See the README for the invariants.

mod calls;
mod checkpoints;
mod client;
mod cursor;
mod deletions;
mod direct_writers;
mod error;
mod exports;
mod failback;
mod fetcher;
mod forks;
mod gaps;
mod groups;
mod local;
mod mirror;
mod page;
mod partition;
mod reader;
mod registry;
mod reporter;
mod reverse;
mod session;
mod source;
mod status;
mod translation;
mod writer;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use headrace_cluster::controller::links::{Fork, LinkSettings, Takeover};
use headrace_cluster::controller::ownership::groups::Translation;
use headrace_cluster::image::Topic;
use headrace_cluster::{Image, PartitionError, PartitionHandle};
use headrace_coordinators::{GroupCoordinators, ServiceDeps};

pub use calls::{SourceClient, Target};
pub use client::GroupSyncReport;
pub use error::LinkError;
pub use exports::export;
pub use forks::Findings;
pub use groups::{CommitPermit, GroupOffsets, LinkedGroups, Refusal};
pub use page::Page;
pub use partition::LinkedPartition;
pub use source::{ClientOptions, TokenSource, CLIENT_ID};
pub use status::LinkPartitionStatus;
pub use translation::TRANSLATION_TIMESTAMPS;

use registry::Registry;
use source::Source;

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

    /// Responds to one of the [`TRANSLATION_TIMESTAMPS`].
    ///
    /// # Errors
    /// `NotLeader`.
    pub async fn translate(
        &self,
        (topic, index): (&Topic, i32),
        handle: &PartitionHandle,
        timestamp: i64,
    ) -> Result<Translation, PartitionError> {
        translation::respond(&self.registry, (topic.id, index), handle, timestamp).await
    }

    /// Reads a partition's records from offset `from` that the other side of a fork lacks.
    ///
    /// # Errors
    /// The partition is unavailable.
    pub async fn read_unmirrored(
        &self,
        partition: (&str, i32),
        fork: &Fork,
        from: i64,
    ) -> Result<Page, LinkError> {
        failback::read(&self.registry.deps, partition, fork, from).await
    }

    /// Returns tombstones for the keys that only this side of a diverged partition has deleted.
    /// The last page has no `next` beyond `from`.
    ///
    /// # Errors
    /// The partition has not diverged, or is unavailable in either cluster.
    pub async fn read_deletions(
        &self,
        partition: (&str, i32),
        from: i64,
    ) -> Result<Page, LinkError> {
        deletions::read(&self.registry, partition, from).await
    }

    /// Lowers the forks of another cluster's takeovers to where the records really differ.
    /// `is_restored` states that this cluster has lost records, even if its logs do not show it.
    ///
    /// # Errors
    /// A partition is unavailable in either cluster.
    pub async fn verify_forks(
        &self,
        settings: LinkSettings,
        takeovers: &mut [Takeover],
        is_restored: bool,
    ) -> Result<Findings, LinkError> {
        let source = Arc::new(self.connect(settings));
        forks::verify(&self.registry, &source, takeovers, is_restored).await
    }

    fn connect(&self, settings: LinkSettings) -> Source {
        let Registry { deps, tokens, .. } = &*self.registry;
        Source::new(settings.into(), deps.env.clone(), tokens.clone(), ClientOptions::default())
    }

    /// Connects with new settings and returns the source's cluster ID.
    ///
    /// # Errors
    /// Fails if no server responds or the login is refused.
    pub async fn probe(&self, settings: LinkSettings) -> Result<Option<String>, LinkError> {
        let metadata = self.connect(settings).metadata(&Default::default()).await?;
        Ok(metadata.cluster_id.map(|id| id.to_string()))
    }

    /// Sends a JSON request to a link's source and returns the JSON response.
    ///
    /// # Errors
    /// Fails if the link or API is unknown or the source does not respond.
    pub async fn call(
        &self,
        name: &str,
        api: &str,
        target: Target,
        request: serde_json::Value,
    ) -> Result<String, LinkError> {
        let image = self.registry.deps.node.image();
        let link = image.links().get(name);
        let link = link.ok_or_else(|| LinkError::NotSent(format!("link {name:?} not found")))?;
        let client = self.registry.client(name, link);
        client.source.configure(&link.settings);
        calls::call(&client.source, api, target, request).await
    }

    pub fn status(&self) -> Vec<LinkPartitionStatus> {
        status::collect(&self.registry)
    }

    /// Returns Prometheus text without the final `# EOF`.
    pub fn metrics_text(&self) -> String {
        status::metrics_text(&self.registry)
    }
}
