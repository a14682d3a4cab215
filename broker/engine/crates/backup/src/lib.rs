//! Uploads partitions and metadata to the cluster's bucket, removes what is no longer needed, and
//! restores topics and clusters. See the README for the invariants.

mod audit;
mod catalog;
mod checkpoint;
mod error;
mod faults;
mod fence;
mod flush;
mod history;
mod job;
mod messages;
mod metrics;
mod peers;
mod points;
mod probe;
mod restore;
mod scheduler;
mod service;
mod status;
mod sweep;
mod tracking;
mod upload;

use std::sync::Arc;

use bytes::Bytes;
use headrace_coordinators::operations::Progress;
use headrace_coordinators::{Coordinators, ServiceDeps};
use headrace_env::BoxFuture;
use uuid::Uuid;

pub use error::BackupError;
pub use messages::{FlushProgress, FlushTicket};
pub use probe::StorageCheck;
pub use restore::{
    BackupChoice, History, RestoreReport, RestoreRequest, RestoredTopicReport, TopicChoice,
    TopicSelection, VerifyProgress, VerifyRequest,
};
use service::Service;
pub use status::{StorageStatus, TopicStorage};

/// The backup service of one node. Cheap to clone.
#[derive(Clone)]
pub struct Backups(Arc<Service>);

impl Backups {
    /// Starts the background tasks, which are idle until the cluster has a bucket or a restore.
    pub fn start(deps: &ServiceDeps, coordinators: Coordinators) -> Backups {
        let service = Arc::new(Service::new(deps.clone(), coordinators));
        service.spawn_when_ready(scheduler::run(service.clone()));
        service.spawn_when_ready(checkpoint::run(service.clone()));
        service.spawn_when_ready(faults::run(service.clone()));
        service.spawn_when_ready(restore::run(service.clone()));
        service.spawn(restore::supervise(service.clone()));
        Backups(service)
    }

    /// Cancels all work without blocking.
    pub fn shutdown(&self) {
        self.0.stop.send_replace(true);
    }

    /// Returns whether a peer's frame is for [`Self::handle`].
    pub fn accepts(frame: &[u8]) -> bool {
        frame.starts_with(&messages::FRAME_KEY)
    }

    /// Responds to the backup service of another node.
    ///
    /// # Errors
    /// If the request is malformed.
    pub fn handle(&self, frame: Bytes) -> BoxFuture<'_, Result<Bytes, String>> {
        Box::pin(async move { peers::handle(&self.0, &frame).await })
    }

    /// Probes a bucket from every live node and, unless this is a dry run, starts using it.
    ///
    /// # Errors
    /// A node cannot use the bucket, or records would be left behind in the current one.
    pub fn set_bucket(
        &self,
        url: Option<String>,
        dry_run: bool,
    ) -> BoxFuture<'_, Result<StorageCheck, BackupError>> {
        Box::pin(probe::set_bucket(&self.0, url, dry_run))
    }

    pub fn status(&self) -> BoxFuture<'_, StorageStatus> {
        Box::pin(status::collect(&self.0))
    }

    /// Requests a checkpoint of everything that is committed now, or continues to wait for one.
    ///
    /// # Errors
    /// The cluster has no bucket.
    pub fn flush(
        &self,
        ticket: Option<FlushTicket>,
    ) -> BoxFuture<'_, Result<FlushProgress, BackupError>> {
        Box::pin(flush::flush(&self.0, ticket))
    }

    /// Uploads the last records of topics that are about to be deleted. It has no deadline.
    pub fn save_tails(&self, topics: Vec<Uuid>) -> BoxFuture<'static, ()> {
        let service = self.0.clone();
        Box::pin(async move { flush::save_tails(&service, &topics).await })
    }

    /// Lists the restore points of this or another cluster.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub fn history(&self, backup: BackupChoice) -> BoxFuture<'_, Result<History, BackupError>> {
        Box::pin(restore::history(&self.0, backup))
    }

    /// Reads the records that a restore would copy, for a few seconds at most.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub fn verify(
        &self,
        request: VerifyRequest,
    ) -> BoxFuture<'_, Result<VerifyProgress, BackupError>> {
        Box::pin(restore::verify(&self.0, request))
    }

    /// Plans a restore and, unless this is a dry run, starts it. Repeating a request is safe.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub fn restore(
        &self,
        request: RestoreRequest,
    ) -> BoxFuture<'_, Result<RestoreReport, BackupError>> {
        Box::pin(restore::start(&self.0, request))
    }

    /// Asks the partitions of a restore for their progress.
    pub fn progress(&self, operation: u64) -> BoxFuture<'_, Progress> {
        Box::pin(restore::progress(&self.0, operation))
    }

    /// Returns Prometheus text without the final `# EOF`.
    pub fn metrics_text(&self) -> String {
        metrics::text(&self.0)
    }
}
