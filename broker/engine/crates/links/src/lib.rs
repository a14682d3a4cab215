//! Links to other clusters: mirrors their topics, forwards writes and offset commits to them, and
//! changes a topic's owner without losing a record. See the README for the invariants.

mod calls;
mod client;
mod cursor;
mod direct_writers;
mod error;
mod fetcher;
mod groups;
mod local;
mod mirror;
mod partition;
mod registry;
mod reporter;
mod reverse;
mod session;
mod source;
mod status;
mod writer;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use headrace_cluster::controller::links::LinkSettings;
use headrace_cluster::image::Topic;
use headrace_cluster::{Image, PartitionError, PartitionHandle};
use headrace_coordinators::ServiceDeps;

pub use calls::Target;
pub use error::LinkError;
pub use groups::SourceGroups;
pub use partition::LinkedPartition;
pub use source::TokenSource;
pub use status::LinkPartitionStatus;

use registry::Registry;
use source::Source;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The links of one node. Cheap to clone.
#[derive(Clone)]
pub struct Links(Arc<Registry>);

impl Links {
    /// Starts watching for linked partitions that this node leads. The node may not be ready yet.
    pub fn start(deps: &ServiceDeps, tokens: TokenSource) -> Links {
        Links(Registry::start(deps, tokens))
    }

    /// Stops copying without blocking. Pending writes get `NotLeader`.
    pub fn shutdown(&self) {
        self.0.stop.send_replace(true);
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
        match self.0.partition(image, topic, index, handle) {
            None if !mirror.state.is_final() => Err(PartitionError::NotLeader { leader: None }),
            partition => Ok(partition),
        }
    }

    /// Returns the sources that share committed offsets for any of `topics`.
    pub fn groups<'a>(
        &self,
        image: &Image,
        topics: impl Iterator<Item = &'a Arc<Topic>>,
    ) -> Vec<SourceGroups> {
        groups::select(&self.0, image, topics)
    }

    /// Connects with new settings and returns the source's cluster ID.
    ///
    /// # Errors
    /// Fails if no server responds or the login is refused.
    pub async fn probe(&self, settings: LinkSettings) -> Result<Option<String>, LinkError> {
        let source = Source::new(settings.into(), self.0.deps.env.clone(), self.0.tokens.clone());
        let metadata = source.metadata(&Default::default()).await?;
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
        let image = self.0.deps.node.image();
        let link = image.links().get(name);
        let link = link.ok_or_else(|| LinkError::NotSent(format!("link {name:?} not found")))?;
        let client = self.0.client(name, link);
        client.source.configure(&link.settings);
        calls::call(&client.source, api, target, request).await
    }

    pub fn status(&self) -> Vec<LinkPartitionStatus> {
        status::collect(&self.0)
    }

    /// Returns Prometheus text without the final `# EOF`.
    pub fn metrics_text(&self) -> String {
        status::metrics_text(&self.0)
    }
}
