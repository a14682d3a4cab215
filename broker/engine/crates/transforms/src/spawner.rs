//! Starts worker processes from a thread that never exits.
//!
//! A worker sets `PR_SET_PDEATHSIG` so that it dies with its node. The kernel sends that signal
//! when the parent *thread* exits (prctl(2)), and tokio retires idle threads.

use std::io;
use std::sync::{Mutex, PoisonError};

use tokio::sync::{mpsc, oneshot};

/// Callers wait when the queue is full.
const QUEUED_MAX: usize = 16;

type Job = Box<dyn FnOnce() + Send>;

/// Runs `spawn` on the spawner thread. If the caller is canceled, the result is dropped there.
pub(crate) async fn run<T: Send + 'static>(
    spawn: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = oneshot::channel();
    let job: Job = Box::new(move || drop(sender.send(spawn())));
    let exited = || io::Error::other("the spawner thread has exited");
    let queue = queue()?;
    queue.send(job).await.map_err(|_| exited())?;
    result.await.map_err(|_| exited())?
}

/// Starts the thread on first use.
fn queue() -> io::Result<mpsc::Sender<Job>> {
    static QUEUE: Mutex<Option<mpsc::Sender<Job>>> = Mutex::new(None);
    let mut queue = QUEUE.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(sender) = &*queue {
        return Ok(sender.clone());
    }
    let (sender, mut jobs) = mpsc::channel::<Job>(QUEUED_MAX);
    std::thread::Builder::new().name("headrace-spawn".to_owned()).spawn(move || {
        while let Some(job) = jobs.blocking_recv() {
            job();
        }
    })?;
    Ok(queue.insert(sender).clone())
}
