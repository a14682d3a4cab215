//! Applies the commands of long operations, and finds them in the metadata.

use std::sync::Arc;

use super::command::OperationCommand;
use super::error::{reject, ControllerError, ErrorCode};
use super::operations::{
    superseded, Operation, OperationKind, Phase, Runner, Step, Task, SINCE_LEVEL,
};
use super::State;
use crate::image::{Image, Topic};

const MAX_RUNNING: usize = 1000;
/// Only the newest operations are kept after they have ended.
const MAX_ENDED: usize = 20;

impl Image {
    /// Returns the running operations and the last few others, oldest first.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    pub fn operation(&self, id: u64) -> Option<&Operation> {
        self.operations.iter().find(|operation| operation.id == id)
    }

    /// Returns the running operation that has this runner.
    pub fn operation_of(&self, token: u64) -> Option<&Operation> {
        self.operations.iter().find(|o| o.is_running() && o.runner.token == token)
    }

    /// Returns the newest operation of a task.
    pub fn last_operation(&self, kind: OperationKind, subject: &str) -> Option<&Operation> {
        self.operations.iter().rfind(|o| o.task.kind == kind && o.task.subject == subject)
    }

    /// Returns the topics that an operation has created.
    pub fn restored_by(&self, id: u64) -> impl Iterator<Item = &Arc<Topic>> {
        let is_own =
            move |t: &&Arc<Topic>| t.restore.iter().any(|r| r.source.operation == Some(id));
        self.topics().filter(is_own)
    }

    /// Returns the topics that a cancellation would delete or make writable.
    pub fn unfinished_topics(&self, operation: &Operation) -> Vec<Arc<Topic>> {
        let Operation { id, task, .. } = operation;
        match task.kind {
            OperationKind::Failback => {
                let mirrors = self.mirrors(&task.subject).map(|(topic, _)| topic);
                mirrors.filter(|topic| topic.awaits_failback()).cloned().collect()
            }
            _ => self.restored_by(*id).filter(|t| t.active_restore().is_some()).cloned().collect(),
        }
    }
}

impl State {
    pub(super) fn change_operation(
        &mut self,
        command: OperationCommand,
    ) -> Result<(), ControllerError> {
        self.check_level(SINCE_LEVEL)?;
        match command {
            OperationCommand::Start { task, phase, runner, now_ms } => {
                self.start_operation(task, phase, runner, now_ms)?;
            }
            OperationCommand::TakeOver { token, runner } => self.run_mut(token)?.runner = runner,
            OperationCommand::Advance { token, step, now_ms } => {
                self.run_mut(token)?.advance(step, now_ms);
            }
            OperationCommand::Cancel { id, now_ms } => self.cancel_operation(id, now_ms)?,
        }
        self.forget_old_operations();
        Ok(())
    }

    /// The newest operation always stays, so IDs are not reused.
    fn forget_old_operations(&mut self) {
        let operations = Arc::make_mut(&mut self.image.operations);
        let newest = operations.last().map(|operation| operation.id);
        let ended = operations.iter().filter(|o| !o.is_running() && Some(o.id) != newest);
        let mut ended = Vec::from_iter(ended.map(|operation| (operation.phase_ms, operation.id)));
        ended.sort_unstable();
        ended.truncate(ended.len().saturating_sub(MAX_ENDED - 1));
        operations.retain(|operation| ended.iter().all(|(_, id)| *id != operation.id));
    }

    fn operation_mut(&mut self, id: u64) -> Option<&mut Operation> {
        Arc::make_mut(&mut self.image.operations).iter_mut().find(|o| o.id == id)
    }

    fn run_mut(&mut self, token: u64) -> Result<&mut Operation, ControllerError> {
        let id = self.image.operation_of(token).map(|operation| operation.id);
        id.and_then(|id| self.operation_mut(id)).ok_or_else(superseded)
    }

    fn start_operation(
        &mut self,
        task: Task,
        phase: Phase,
        runner: Runner,
        now_ms: i64,
    ) -> Result<(), ControllerError> {
        let (kind, step) = (task.kind, Step::new(phase));
        let last = self.image.last_operation(kind, &task.subject).filter(|o| o.is_resumable());
        if let Some(Operation { id, .. }) =
            last.filter(|o| o.step.phase == Phase::Planning && o.task != task)
        {
            let reason = format!(
                "operation {id} is planning this restore with other options; wait for it, or run: \
                 headrace operation cancel {id}"
            );
            return reject(ErrorCode::POLICY_VIOLATION, reason);
        }
        if let Some(operation) = last.map(|o| o.id).and_then(|id| self.operation_mut(id)) {
            (operation.task, operation.runner) = (task, runner);
            operation.advance(step, now_ms);
        } else if self.image.operations.iter().filter(|o| o.is_running()).count() < MAX_RUNNING {
            let operations = Arc::make_mut(&mut self.image.operations);
            let id = operations.last().map_or(1, |last| last.id + 1);
            let (started_ms, phase_ms) = (now_ms, now_ms);
            operations.push(Operation { id, task, runner, step, started_ms, phase_ms });
        } else {
            let reason = format!(
                "{MAX_RUNNING} operations are running; list them with: headrace operation list"
            );
            return reject(ErrorCode::POLICY_VIOLATION, reason);
        }
        Ok(())
    }

    fn cancel_operation(&mut self, id: u64, now_ms: i64) -> Result<(), ControllerError> {
        let Some(operation) = self.image.operation(id).cloned() else {
            return reject(ErrorCode::RESOURCE_NOT_FOUND, format!("operation {id} not found"));
        };
        match operation.step.phase {
            Phase::Canceled => return Ok(()),
            Phase::Done => {
                let reason = format!("operation {id} has already finished");
                return reject(ErrorCode::POLICY_VIOLATION, reason);
            }
            _ => {}
        }
        for topic in self.image.unfinished_topics(&operation) {
            if operation.task.kind != OperationKind::Failback {
                self.remove_topic(&topic);
                continue;
            }
            // Unlike a failover, this leaves the other cluster the owner, so it can be repeated.
            self.forget_mirror(&topic);
            self.image.put_topic(Topic { mirror: None, was_mirror: true, ..Topic::clone(&topic) });
        }
        if operation.task.kind == OperationKind::ClusterRestore {
            Arc::make_mut(&mut self.image.storage).is_import_finished = false;
        }
        if let Some(operation) = self.operation_mut(id) {
            operation.advance(Step::new(Phase::Canceled), now_ms);
        }
        Ok(())
    }
}
