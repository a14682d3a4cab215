//! Tokio tasks whose machinery is compiled once.
//!
//! Tokio instantiates its task code for each type of future and each scheduler. These wrappers box
//! the future and its output, so the whole engine needs one instance. `clippy.toml` enforces them.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::any::Any;
use std::future::{poll_fn, Future};
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::runtime::Handle;
use tokio::task::{AbortHandle, JoinError, JoinHandle, JoinSet};

/// The result of an asynchronous function that other crates call. An `async fn` would be compiled
/// again in each of them, together with everything that it awaits.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

type Output = Box<dyn Any + Send>;

fn erase<T: Send + 'static>(future: BoxFuture<'static, T>) -> BoxFuture<'static, Output> {
    Box::pin(async move { Box::new(future.await) as Output })
}

fn restore<T: 'static>(joined: Result<Output, JoinError>) -> Result<T, JoinError> {
    Ok(*joined?.downcast().expect("a handle has the type of its task"))
}

/// Runs `future` on the current runtime.
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> Task<T> {
    spawn_on(&Handle::current(), future)
}

pub fn spawn_on<T: Send + 'static>(
    runtime: &Handle,
    future: impl Future<Output = T> + Send + 'static,
) -> Task<T> {
    Task(RawTask::spawn(runtime, erase(Box::pin(future))), PhantomData)
}

/// Runs `work` on a blocking thread of the current runtime.
pub(crate) fn spawn_blocking<T: Send + 'static>(work: Box<dyn FnOnce() -> T + Send>) -> Task<T> {
    Task(RawTask::spawn_blocking(Box::new(|| Box::new(work()))), PhantomData)
}

/// Like Tokio's `JoinHandle`: the task keeps running if this is dropped.
#[derive(Debug)]
pub struct Task<T = ()>(RawTask, PhantomData<fn() -> T>);

impl<T> Task<T> {
    pub fn abort(&self) {
        self.0.handle.abort();
    }

    pub fn abort_handle(&self) -> AbortHandle {
        self.0.handle.abort_handle()
    }

    pub fn is_finished(&self) -> bool {
        self.0.handle.is_finished()
    }
}

impl<T: 'static> Future for Task<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll(context).map(restore)
    }
}

#[derive(Debug)]
struct RawTask {
    handle: JoinHandle<Output>,
}

impl RawTask {
    #[inline(never)]
    fn spawn(runtime: &Handle, future: BoxFuture<'static, Output>) -> RawTask {
        RawTask { handle: runtime.spawn(future) }
    }

    #[inline(never)]
    fn spawn_blocking(work: Box<dyn FnOnce() -> Output + Send>) -> RawTask {
        RawTask { handle: tokio::task::spawn_blocking(work) }
    }

    #[inline(never)]
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Output, JoinError>> {
        Pin::new(&mut self.handle).poll(context)
    }
}

/// Like Tokio's `JoinSet`: dropping it aborts its tasks.
pub struct TaskSet<T = ()>(RawSet, PhantomData<fn() -> T>);

impl<T> Default for TaskSet<T> {
    fn default() -> Self {
        TaskSet(RawSet::new(), PhantomData)
    }
}

impl<T: Send + 'static> TaskSet<T> {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn len(&self) -> usize {
        self.0.tasks.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Runs `future` on the current runtime.
    pub fn spawn(&mut self, future: impl Future<Output = T> + Send + 'static) -> AbortHandle {
        self.spawn_on(&Handle::current(), future)
    }

    pub fn spawn_on(
        &mut self,
        runtime: &Handle,
        future: impl Future<Output = T> + Send + 'static,
    ) -> AbortHandle {
        self.0.spawn(runtime, erase(Box::pin(future)))
    }

    /// Waits for any task to end, or returns `None` if the set is empty. Cancel safe.
    pub async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
        poll_fn(|context| self.0.poll_join_next(context)).await.map(restore)
    }

    pub fn try_join_next(&mut self) -> Option<Result<T, JoinError>> {
        self.0.try_join_next().map(restore)
    }

    /// Aborts all tasks, and waits until they have ended.
    pub async fn shutdown(&mut self) {
        self.0.tasks.shutdown().await;
    }

    /// Returns the outputs in the order of completion.
    ///
    /// # Panics
    /// If a task panics or is aborted.
    pub async fn join_all(mut self) -> Vec<T> {
        let mut outputs = Vec::with_capacity(self.len());
        while let Some(joined) = self.join_next().await {
            match joined.map_err(JoinError::try_into_panic) {
                Ok(output) => outputs.push(output),
                Err(Ok(panic)) => std::panic::resume_unwind(panic),
                Err(Err(error)) => panic!("{error}"),
            }
        }
        outputs
    }
}

struct RawSet {
    tasks: JoinSet<Output>,
}

impl RawSet {
    #[inline(never)]
    fn new() -> RawSet {
        RawSet { tasks: JoinSet::new() }
    }

    #[inline(never)]
    fn spawn(&mut self, runtime: &Handle, future: BoxFuture<'static, Output>) -> AbortHandle {
        self.tasks.spawn_on(future, runtime)
    }

    #[inline(never)]
    fn poll_join_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Output, JoinError>>> {
        self.tasks.poll_join_next(context)
    }

    #[inline(never)]
    fn try_join_next(&mut self) -> Option<Result<Output, JoinError>> {
        self.tasks.try_join_next()
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_task_returns_its_output_or_why_it_has_none() {
        assert_eq!(spawn(async { "text" }).await.unwrap(), "text");
        assert_eq!(spawn_blocking(Box::new(|| 7)).await.unwrap(), 7);
        assert!(spawn::<()>(async { panic!("expected") }).await.unwrap_err().is_panic());
        let endless = spawn(pending::<()>());
        endless.abort();
        assert!(endless.await.unwrap_err().is_cancelled());
    }

    #[tokio::test]
    async fn a_set_returns_outputs_in_the_order_of_completion() {
        let (mut tasks, (sender, receiver)) = (TaskSet::new(), oneshot::channel());
        tasks.spawn(async { receiver.await.unwrap() });
        tasks.spawn(async { sender.send(2).map_or(0, |()| 1) });
        assert!(tasks.try_join_next().is_none());
        assert_eq!(tasks.join_all().await, [1, 2]);
    }

    #[tokio::test]
    async fn only_a_set_aborts_its_tasks_when_dropped() {
        let (sender, receiver) = oneshot::channel();
        drop(spawn(async { sender.send(1) }));
        assert_eq!(receiver.await, Ok(1));
        let (sender, receiver) = oneshot::channel();
        TaskSet::new().spawn(async { sender.send(1) });
        assert!(receiver.await.is_err());
    }

    #[tokio::test]
    #[should_panic(expected = "in the task")]
    async fn joining_all_tasks_resumes_a_panic() {
        let mut tasks = TaskSet::<()>::new();
        tasks.spawn(async { panic!("in the task") });
        tasks.join_all().await;
    }
}
