//! Does what the `headrace storage` and `restore` commands do, through any running node.

use std::future::Future;
use std::time::Duration;

use headrace_cluster::controller::command::{OperationCommand, StorageCommand};
use headrace_cluster::controller::operations::{Operation, Phase};
use headrace_cluster::ControllerCommand;
use headrace_env::TaskSet;
use headrace_server::backup::{BackupChoice, BackupError, RestoreReport, RestoreRequest};
use headrace_sim_runtime::system::{one_in, pick, sleep_between};

use crate::bucket::{Endpoint, Services, URL};
use crate::machine::Machine;
use crate::timeline;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub struct Admin(Vec<Endpoint>);

impl Admin {
    pub fn new(machines: &[Machine]) -> Admin {
        Admin(machines.iter().map(|machine| machine.endpoint.clone()).collect())
    }

    /// Repeats a request, each time in the process of a random node, until it succeeds.
    async fn call<T: Send + 'static, F>(&self, request: impl Fn(Services) -> F) -> T
    where
        F: Future<Output = Result<T, BackupError>> + Send + 'static,
    {
        loop {
            if let Some(response) = self.attempt(&request).await {
                return response;
            }
            sleep_between(100, 1_000).await;
        }
    }

    async fn attempt<T: Send + 'static, F>(&self, request: impl Fn(Services) -> F) -> Option<T>
    where
        F: Future<Output = Result<T, BackupError>> + Send + 'static,
    {
        let (services, mut task) = (pick(&self.0).get()?, TaskSet::new());
        let process = services.process.clone();
        task.spawn_on(&process, request(services));
        match tokio::time::timeout(REQUEST_TIMEOUT, task.join_next()).await {
            Ok(Some(Ok(Ok(response)))) => return Some(response),
            Ok(Some(Ok(Err(error)))) => tracing::info!(%error, "a storage command failed"),
            Ok(Some(Err(error))) => assert!(error.is_cancelled(), "{error}"),
            Ok(None) | Err(_) => {}
        }
        None
    }

    pub async fn set_bucket(&self) {
        self.call(|s| async move { s.backups.set_bucket(Some(URL.into()), false).await }).await;
    }

    pub async fn flush(&self) {
        let mut ticket = None;
        loop {
            let progress = self.call(|s| async move { s.backups.flush(ticket).await }).await;
            if progress.is_done {
                return;
            }
            tracing::info!(progress.waiting_for, "a flush is waiting");
            ticket = progress.ticket;
        }
    }

    pub async fn oldest_point_ms(&self) -> Option<i64> {
        let backup = || BackupChoice { url: Some(URL.into()), cluster_uuid: None };
        let history = self.call(|s| async move { s.backups.history(backup()).await }).await;
        history.points_ms.into_iter().min()
    }

    /// Starts a restore. Returns no report if an attempt without a response has completed it.
    pub async fn restore(&self, request: &RestoreRequest) -> Option<RestoreReport> {
        let restore = |Services { backups, .. }| {
            let request = request.clone();
            async move {
                match backups.restore(request).await {
                    Err(BackupError::Conflict(why)) if why.contains("already exists") => Ok(None),
                    result => result.map(Some),
                }
            }
        };
        loop {
            if let Some(report) = self.attempt(restore).await {
                return report.inspect(|report| tracing::info!(?report, "restoring"));
            }
            sleep_between(100, 1_000).await;
            // A restore that was interrupted must not depend on a repeated command.
            let is_planning = |operation: &Operation| operation.step.phase == Phase::Planning;
            if one_in(2) && self.last_operation().await.is_some_and(|o| is_planning(&o)) {
                while self.last_operation().await.is_some_and(|o| is_planning(&o)) {
                    sleep_between(200, 500).await;
                }
                timeline::reach(super::RESUMED);
            }
        }
    }

    async fn last_operation(&self) -> Option<Operation> {
        let last = |Services { node, .. }| async move {
            // The reply brings the node's metadata up to date.
            let nothing = StorageCommand::PartitionsRestored(Vec::new());
            node.controller_request(ControllerCommand::Storage(nothing)).await?;
            Ok(node.image().operations().last().cloned())
        };
        self.call(last).await
    }

    /// Waits until the last restore is done. Returns false if it advises to start over.
    pub async fn await_restore(&self) -> bool {
        loop {
            let Operation { id, step, .. } = self.last_operation().await.expect("it was started");
            match step.phase {
                Phase::Done => return true,
                Phase::Planning | Phase::Copying => {}
                _ => panic!("the restore has ended with {step:?}"),
            }
            let progress = self.call(|s| async move { Ok(s.backups.progress(id).await) }).await;
            if progress.error.is_some_and(|error| error.contains("restore it again")) {
                return false;
            }
            sleep_between(200, 500).await;
        }
    }

    /// Cancels the last restore. Returns false if it was done first.
    pub async fn cancel_restore(&self) -> bool {
        loop {
            match self.last_operation().await.expect("it was started") {
                Operation { step, .. } if step.phase == Phase::Done => return false,
                Operation { step, .. } if step.phase == Phase::Canceled => return true,
                Operation { id, phase_ms: now_ms, .. } => {
                    let command =
                        ControllerCommand::Operation(OperationCommand::Cancel { id, now_ms });
                    let cancel = |Services { node, .. }| {
                        let command = command.clone();
                        async move { Ok(node.controller_request(command).await?) }
                    };
                    self.attempt(cancel).await;
                }
            }
        }
    }
}
