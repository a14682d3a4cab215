//! Runs long operations, whose phases the controller stores.
//!
//! The node that receives a request begins its operation. Once the request has returned or was
//! dropped, that node's supervisor continues it. If the node dies, the active controller does.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headrace_cluster::controller::command::OperationCommand;
use headrace_cluster::controller::operations::{
    superseded, Operation, OperationKind, Phase, Runner, Step, Task, SINCE_LEVEL,
};
use headrace_cluster::{ControllerCommand, ControllerError, Image, Node};
use headrace_env::{Env, TaskSet};
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(16);

/// Why an attempt has ended early, as a message for the operator.
pub enum Failure {
    Retry(String),
    Final(String),
}

impl From<ControllerError> for Failure {
    fn from(error: ControllerError) -> Failure {
        Failure::Retry(error.to_string())
    }
}

/// What the partitions of a copying operation report.
#[derive(Default)]
pub struct Progress {
    /// `None` unless all of them have reported.
    pub remaining_records: Option<u64>,
    pub error: Option<String>,
}

/// The operations of one service on one node. Cheap to clone.
#[derive(Clone)]
pub struct Operations {
    node: Node,
    env: Env,
    /// The tokens of the runs in this process.
    tokens: Arc<Mutex<BTreeSet<u64>>>,
}

/// The right to advance an operation. Dropping it hands the operation to the supervisor.
pub struct Run {
    operations: Operations,
    runner: Runner,
    /// `None` during an upgrade, while the controller cannot store operations. The request then
    /// works as before, but must be repeated after a failure.
    pub id: Option<u64>,
}

impl Operations {
    pub fn new(node: Node, env: Env) -> Operations {
        Operations { node, env, tokens: Arc::default() }
    }

    fn tokens(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.tokens.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now_ms(&self) -> i64 {
        self.node.cluster_time().now_ms
    }

    async fn command(&self, command: OperationCommand) -> Result<(), ControllerError> {
        self.node.controller_request(ControllerCommand::Operation(command)).await.map(drop)
    }

    async fn acquire(
        &self,
        command: impl FnOnce(Runner) -> OperationCommand,
    ) -> Result<Run, ControllerError> {
        let node = self.node.node_id().ok_or(ControllerError::NoLeader)?;
        let runner = Runner { node, token: self.env.random.next_u64() };
        self.tokens().insert(runner.token);
        let mut run = Run { operations: self.clone(), runner, id: None };
        if self.node.image().feature_level() >= SINCE_LEVEL {
            self.command(command(runner)).await?;
            run.id = Some(run.operation().ok_or_else(superseded)?.id);
        }
        Ok(run)
    }

    /// Begins an operation, or takes over the unfinished one of the same task.
    ///
    /// # Errors
    /// The controller is unavailable, or too many operations are running.
    pub async fn begin(&self, task: Task, phase: Phase) -> Result<Run, ControllerError> {
        let now_ms = self.now_ms();
        self.acquire(|runner| OperationCommand::Start { task, phase, runner, now_ms }).await
    }

    fn is_abandoned(&self, operation: &Operation) -> bool {
        let (Runner { node, token }, own) = (operation.runner, self.node.node_id());
        match Some(node) == own {
            true => !self.tokens().contains(&token),
            false => self.node.controller() == own && !self.node.is_alive(node),
        }
    }

    /// Takes over the abandoned operations of these kinds, and calls `resume` for each until it
    /// succeeds, fails for good or is canceled.
    pub async fn supervise<F>(
        self,
        kinds: &[OperationKind],
        resume: impl Fn(Arc<Run>, Operation) -> F + Clone + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<(), Failure>> + Send,
    {
        let is_due = |o: &Operation| o.is_running() && kinds.contains(&o.task.kind);
        let mut tasks = TaskSet::new();
        loop {
            while tasks.try_join_next().is_some() {}
            let image = image_where(&self.node, |i| i.operations().iter().any(is_due)).await;
            let operations = image.operations().iter().filter(|o| is_due(o));
            for operation in operations.filter(|o| self.node.is_ready() && self.is_abandoned(o)) {
                let token = operation.runner.token;
                let take_over = |runner| OperationCommand::TakeOver { token, runner };
                if let Ok(run) = self.acquire(take_over).await {
                    let (run, resume) = (Arc::new(run), resume.clone());
                    tasks.spawn(async move { run.guard(retry(&run, resume)).await });
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

async fn retry<F>(run: &Arc<Run>, resume: impl Fn(Arc<Run>, Operation) -> F)
where
    F: Future<Output = Result<(), Failure>>,
{
    let mut backoff = POLL_INTERVAL;
    while let Some(operation) = run.operation() {
        match resume(Arc::clone(run), operation).await {
            Ok(()) => drop(run.enter(Phase::Done, None).await),
            Err(failure) => run.report(failure).await,
        }
        sleep(backoff).await;
        backoff = MAX_BACKOFF.min(2 * backoff);
    }
}

/// Waits until the metadata satisfies `condition`.
pub async fn image_where(node: &Node, condition: impl Fn(&Image) -> bool) -> Arc<Image> {
    let mut changes = node.image_changes();
    loop {
        let image = node.image();
        if condition(&image) {
            return image;
        }
        if changes.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

impl Run {
    /// Returns the operation while this is its run.
    pub fn operation(&self) -> Option<Operation> {
        self.operations.node.image().operation_of(self.runner.token).cloned()
    }

    /// Performs `work` unless the operation is canceled or taken over first.
    ///
    /// # Errors
    /// If it is.
    pub async fn guard<T>(&self, work: impl Future<Output = T>) -> Result<T, ControllerError> {
        let is_lost = |i: &Image| self.id.is_some() && i.operation_of(self.runner.token).is_none();
        tokio::select! {
            biased;
            _ = image_where(&self.operations.node, is_lost) => Err(superseded().into()),
            result = work => Ok(result),
        }
    }

    /// Stores the next phase, and the number of records that it has to copy.
    ///
    /// # Errors
    /// The controller is unavailable, or the operation was canceled or taken over.
    pub async fn enter(&self, phase: Phase, records: Option<u64>) -> Result<(), ControllerError> {
        self.advance(Step { phase, records, error: None }).await
    }

    /// Stores a failure. If that is not possible, the next attempt meets it again.
    pub async fn report(&self, failure: Failure) {
        let Some(Operation { id, step, .. }) = self.operation() else { return };
        let (phase, error) = match failure {
            Failure::Retry(error) => (step.phase, error),
            Failure::Final(error) => (Phase::Failed, error),
        };
        tracing::warn!(operation = id, ?phase, error, "a step of an operation failed");
        let _ = self.advance(Step { phase, error: Some(error), ..step }).await;
    }

    async fn advance(&self, step: Step) -> Result<(), ControllerError> {
        if self.id.is_none() || self.operation().is_some_and(|operation| operation.step == step) {
            return Ok(());
        }
        let (token, now_ms) = (self.runner.token, self.operations.now_ms());
        self.operations.command(OperationCommand::Advance { token, step, now_ms }).await
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.operations.tokens().remove(&self.runner.token);
    }
}
