//! Does what the `headrace storage` and `restore` commands do, through any running node.

use std::future::Future;
use std::time::Duration;

use headrace_server::backup::{BackupChoice, BackupError, RestoreReport, RestoreRequest};
use headrace_server::Backups;
use headrace_sim_runtime::system::{pick, sleep_between};
use tokio::task::JoinSet;

use crate::bucket::{Endpoint, URL};
use crate::machine::Machine;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub struct Admin(Vec<Endpoint>);

impl Admin {
    pub fn new(machines: &[Machine]) -> Admin {
        Admin(machines.iter().map(|machine| machine.endpoint.clone()).collect())
    }

    /// Repeats a request, each time in the process of a random node, until it succeeds.
    async fn call<T: Send + 'static, F>(&self, request: impl Fn(Backups) -> F) -> T
    where
        F: Future<Output = Result<T, BackupError>> + Send + 'static,
    {
        loop {
            let mut task = JoinSet::new();
            if let Some((backups, process)) = pick(&self.0).get() {
                task.spawn_on(request(backups), &process);
            }
            match tokio::time::timeout(REQUEST_TIMEOUT, task.join_next()).await {
                Ok(Some(Ok(Ok(response)))) => return response,
                Ok(Some(Ok(Err(error)))) => tracing::info!(%error, "a storage command failed"),
                Ok(Some(Err(error))) => assert!(error.is_cancelled(), "{error}"),
                Ok(None) | Err(_) => {}
            }
            sleep_between(100, 1_000).await;
        }
    }

    pub async fn set_bucket(&self) {
        self.call(|backups| async move { backups.set_bucket(Some(URL.into()), false).await }).await;
    }

    pub async fn flush(&self) {
        let mut ticket = None;
        loop {
            let progress = self.call(|backups| async move { backups.flush(ticket).await }).await;
            if progress.is_done {
                return;
            }
            tracing::info!(progress.waiting_for, "a flush is waiting");
            ticket = progress.ticket;
        }
    }

    pub async fn oldest_point_ms(&self) -> Option<i64> {
        let backup = || BackupChoice { url: Some(URL.into()), cluster_uuid: None };
        let history = self.call(|backups| async move { backups.history(backup()).await }).await;
        history.points_ms.into_iter().min()
    }

    /// Starts a restore. Returns no report if an attempt without a response has completed it.
    pub async fn restore(&self, request: &RestoreRequest) -> Option<RestoreReport> {
        let restore = |backups: Backups| {
            let request = request.clone();
            async move {
                match backups.restore(request).await {
                    Err(BackupError::Conflict(why)) if why.contains("already exists") => Ok(None),
                    result => result.map(Some),
                }
            }
        };
        self.call(restore).await.inspect(|report| tracing::info!(?report, "restoring"))
    }

    /// Waits until a topic is restored. Returns false if its error advises to start over.
    pub async fn await_restore(&self, name: &str) -> bool {
        loop {
            let status = self.call(|backups| async move { Ok(backups.status().await) }).await;
            let topic = status.topics.into_iter().find(|topic| topic.name == name);
            match topic.map(|topic| (topic.restoring_partitions, topic.error)) {
                Some((0, _)) => return true,
                Some((_, Some(error))) if error.contains("restore it again") => return false,
                _ => sleep_between(200, 500).await,
            }
        }
    }
}
