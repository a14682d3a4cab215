//! The node side: starts a worker, sends it tasks and supervises it.

use std::fs;
use std::future::Future;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::pin::Pin;
use std::process::{Child, ChildStderr, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_wire::batch::BatchHeader;
use tokio::net::UnixStream;
use tokio::time::Instant;

use crate::frame::{receive, send};
use crate::messages::{
    LogLine, NodeMessage, SchemaQuery, SchemaResponse, Setup, Task, TaskResult, WorkerMessage,
};
use crate::progress::Progress;
use crate::spawner;

/// CPU time limit per record.
const CPU_TIME_MAX: Duration = Duration::from_secs(3);
/// Elapsed time limit per record, excluding run queue delay.
const TIME_MAX: Duration = Duration::from_secs(30);
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(250);
/// Limits on the stderr output reported for a failed worker.
const STDERR_BYTES: u64 = 16 << 10;
const STDERR_CHARS: usize = 600;

/// The reason a worker exited or was killed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerFailure {
    /// The offset being processed at the time.
    pub offset: Option<i64>,
    pub reason: String,
}

/// Looks up a schema. Returns `None` if the schema registry is disabled.
pub type Schemas = Arc<
    dyn Fn(SchemaQuery) -> Pin<Box<dyn Future<Output = Option<SchemaResponse>> + Send>>
        + Send
        + Sync,
>;

/// A process that runs one transform. Dropping it kills the process.
pub struct Worker {
    process: Process,
    schemas: Option<Schemas>,
    socket: UnixStream,
    progress: Progress,
    destinations: usize,
}

#[derive(Debug)]
struct Process {
    child: Child,
    stderr: Option<ChildStderr>,
}

impl Drop for Process {
    fn drop(&mut self) {
        // These fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Process {
    /// Kills the process and describes its exit status and stderr.
    fn end(&mut self) -> String {
        let _ = self.child.kill();
        let status = self.child.wait();
        let mut stderr = Vec::new();
        if let Some(from) = self.stderr.take() {
            let _ = from.take(STDERR_BYTES).read_to_end(&mut stderr);
        }
        let stderr = String::from_utf8_lossy(&stderr);
        let from =
            stderr.trim().char_indices().rev().nth(STDERR_CHARS - 1).map_or(0, |(index, _)| index);
        let stderr = &stderr.trim()[from..];
        let summary = match status.map(|status| (status.code(), status.signal())) {
            Ok((Some(code), _)) => format!("the worker exited with status {code}"),
            Ok((_, Some(libc::SIGSEGV))) => "the worker crashed (segmentation fault)".to_owned(),
            Ok((_, Some(signal))) => format!("the worker was killed by signal {signal}"),
            _ => "the worker exited".to_owned(),
        };
        if stderr.is_empty() {
            summary
        } else {
            format!("{summary}: {stderr}")
        }
    }
}

/// Enforces the per-record time limits.
struct Watchdog {
    count: u64,
    since: Instant,
    used: CpuUsage,
}

impl Watchdog {
    fn new(process: &Process, progress: &Progress) -> Watchdog {
        let count = progress.get().map_or(0, |(count, _)| count);
        let used = CpuUsage::read(process.child.id()).unwrap_or_default();
        Watchdog { count, since: Instant::now(), used }
    }

    /// Returns a reason if the worker exceeded a limit.
    fn check(&mut self, process: &Process, progress: &Progress) -> Option<String> {
        let now = Watchdog::new(process, progress);
        if now.count != self.count {
            *self = now;
            return None;
        }
        // The CPU limit does not apply while the code is loading.
        let used = now.used.running.saturating_sub(self.used.running);
        if self.count > 0 && used >= CPU_TIME_MAX {
            let limit = CPU_TIME_MAX.as_secs();
            return Some(format!("processing took more than {limit} s of CPU time"));
        }
        // Do not count time spent waiting for a CPU.
        let waited = now.used.queued.saturating_sub(self.used.queued);
        let is_late = self.since.elapsed().saturating_sub(waited) >= TIME_MAX;
        is_late.then(|| format!("processing took more than {} s", TIME_MAX.as_secs()))
    }
}

impl Worker {
    /// Starts a worker and waits until the user code is ready.
    pub async fn start(
        command: &[String],
        setup: &Setup,
        schemas: Option<&Schemas>,
        log: &mut (dyn FnMut(LogLine) + Send),
    ) -> Result<Worker, String> {
        let mut worker = Worker::spawn(command, setup.destinations().count())
            .await
            .map_err(|error| format!("cannot start a worker: {error}"))?;
        worker.schemas = schemas.cloned();
        // If the worker has already exited, `listen` reports why.
        let _ = send(&mut worker.socket, &NodeMessage::Setup(setup.clone()), &[]).await;
        match worker.listen(log).await {
            Ok((WorkerMessage::Ready, _)) => Ok(worker),
            Ok((WorkerMessage::Rejected(reason), _)) => Err(reason),
            Ok(_) => Err("unexpected message from the worker during startup".to_owned()),
            Err(death) => Err(death.reason),
        }
    }

    async fn spawn(command: &[String], destinations: usize) -> io::Result<Worker> {
        let (program, arguments) =
            command.split_first().ok_or_else(|| io::Error::other("no command"))?;
        let (node_end, worker_end) = std::os::unix::net::UnixStream::pair()?;
        node_end.set_nonblocking(true)?;
        let progress = Progress::new()?;
        let mut command = Command::new(program);
        command
            .args(arguments)
            .env_clear()
            // The sandbox covers one thread, and retained mappings would count against RLIMIT_AS.
            .env("_RJEM_MALLOC_CONF", "background_thread:false,retain:false")
            .stdin(Stdio::from(OwnedFd::from(worker_end)))
            .stdout(Stdio::from(OwnedFd::from(progress.0.try_clone()?)))
            .stderr(Stdio::piped());
        let process = spawner::run(move || {
            let mut child = command.spawn()?;
            let stderr = child.stderr.take();
            Ok(Process { child, stderr })
        })
        .await?;
        let socket = UnixStream::from_std(node_end)?;
        Ok(Worker { process, schemas: None, socket, progress, destinations })
    }

    /// Transforms `batches`. After an error, the worker has exited and cannot be reused.
    pub async fn run_task(
        &mut self,
        task: &Task,
        batches: &[Bytes],
        log: &mut (dyn FnMut(LogLine) + Send),
    ) -> Result<(TaskResult, Vec<Bytes>), WorkerFailure> {
        let sent = send(&mut self.socket, &NodeMessage::Task(task.clone()), batches).await;
        let message = match sent {
            Ok(()) => self.listen(log).await?,
            Err(_) => return Err(self.terminate(None)),
        };
        let results = match message {
            (WorkerMessage::Done(done), body) => {
                validate_output(task, self.destinations, done, body)
            }
            _ => Err("unexpected message"),
        };
        results.map_err(|reason| self.terminate(Some(format!("invalid worker response: {reason}"))))
    }

    /// Waits for a response, handling log lines and schema lookups along the way.
    async fn listen(
        &mut self,
        log: &mut (dyn FnMut(LogLine) + Send),
    ) -> Result<(WorkerMessage, Bytes), WorkerFailure> {
        let mut watchdog = Watchdog::new(&self.process, &self.progress);
        let violation = loop {
            match self.next_message(&mut watchdog).await {
                Ok(Ok((WorkerMessage::Line(line), _))) => log(line),
                Ok(Ok((WorkerMessage::LookUpSchema(query), _))) => {
                    let response = match &self.schemas {
                        Some(look_up) => look_up(query).await,
                        None => None,
                    };
                    // The next receive detects a worker that has exited.
                    let _ = send(&mut self.socket, &NodeMessage::Schema(response), &[]).await;
                }
                Ok(Ok(message)) => return Ok(message),
                Ok(Err(_)) => break None,
                Err(reason) => break Some(reason),
            }
        };
        Err(self.terminate(violation))
    }

    /// Receives the next message, or fails if the worker exceeds a time limit.
    async fn next_message(
        &mut self,
        watchdog: &mut Watchdog,
    ) -> Result<io::Result<(WorkerMessage, Bytes)>, String> {
        let message = receive::<WorkerMessage>(&mut self.socket);
        tokio::pin!(message);
        loop {
            tokio::select! {
                message = &mut message => return Ok(message),
                () = tokio::time::sleep(WATCHDOG_INTERVAL) => {
                    if let Some(reason) = watchdog.check(&self.process, &self.progress) {
                        return Err(reason);
                    }
                }
            }
        }
    }

    /// Kills the worker and reports the record that it was processing.
    fn terminate(&mut self, reason: Option<String>) -> WorkerFailure {
        let end = self.process.end();
        let at = self.progress.get().ok().and_then(|(_, offset)| offset);
        WorkerFailure { offset: at, reason: reason.unwrap_or(end) }
    }

    /// Returns the process ID.
    pub fn id(&self) -> u32 {
        self.process.child.id()
    }
}

/// A process's scheduler statistics.
#[derive(Clone, Copy, Default)]
struct CpuUsage {
    running: Duration,
    /// Time spent waiting on a run queue.
    queued: Duration,
}

impl CpuUsage {
    fn read(id: u32) -> Option<CpuUsage> {
        let stat = fs::read_to_string(format!("/proc/{id}/schedstat")).ok()?;
        let mut times = stat.split(' ').filter_map(|nanos| nanos.parse().ok());
        let mut next = || times.next().map(Duration::from_nanos);
        Some(CpuUsage { running: next()?, queued: next()? })
    }
}

/// Returns a process's resident memory in bytes and its CPU time.
pub fn usage(id: u32) -> Option<(u64, Duration)> {
    let stat = fs::read_to_string(format!("/proc/{id}/statm")).ok()?;
    let pages: u64 = stat.split(' ').nth(1)?.parse().ok()?;
    Some((pages * rustix::param::page_size() as u64, CpuUsage::read(id)?.running))
}

/// Validates a worker's output. A compromised worker could otherwise impersonate another producer
/// or forge a transaction marker.
fn validate_output(
    task: &Task,
    destinations: usize,
    done: TaskResult,
    mut body: Bytes,
) -> Result<(TaskResult, Vec<Bytes>), &'static str> {
    if done.next < task.from {
        return Err("the next offset moved backward");
    }
    let mut batches = Vec::with_capacity(done.batches.len());
    for batch in &done.batches {
        let destination =
            task.destinations.get(batch.destination).filter(|_| batch.destination < destinations);
        let destination = destination.ok_or("unknown output topic")?;
        if !(0..destination.partitions).contains(&batch.partition) || batch.bytes > body.len() {
            return Err("invalid partition or batch length");
        }
        let bytes = body.split_to(batch.bytes);
        let header = BatchHeader::parse(&bytes).map_err(|_| "malformed batch")?;
        let producer = (header.producer_id, header.producer_epoch);
        let is_ours = match task.producer {
            Some(ours) => producer == ours && header.is_transactional(),
            None => producer == (-1, -1) && !header.is_transactional(),
        };
        if !is_ours || header.is_control() || header.size_bytes != bytes.len() {
            return Err("unexpected batch header");
        }
        batches.push(bytes);
    }
    Ok((done, batches))
}

#[cfg(test)]
mod tests {
    use headrace_wire::records::BatchBuilder;

    use super::*;
    use crate::messages::{Batch, DestinationTopic};

    #[test]
    fn a_worker_outlives_the_thread_that_requested_it() {
        use std::io::Write;

        fn echo(mut socket: &std::os::unix::net::UnixStream) -> io::Result<()> {
            socket.write_all(b"x")?;
            socket.read_exact(&mut [0])
        }
        let requester = std::thread::spawn(|| {
            // An echo process stands in for the worker, with the same parent-death signal.
            let command = ["setpriv", "--pdeathsig", "KILL", "sh", "-c", "exec cat >&0"];
            let command = command.map(str::to_owned);
            let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
            let runtime = runtime.unwrap();
            let worker = runtime.block_on(Worker::spawn(&command, 1)).unwrap();
            let socket = worker.socket.into_std().unwrap();
            socket.set_nonblocking(false).unwrap();
            echo(&socket).expect("the process has set its signal");
            (worker.process, socket, fs::canonicalize("/proc/thread-self").unwrap())
        });
        let (_process, socket, thread) = requester.join().unwrap();
        // `join` returns before the kernel has signaled the thread's children.
        while thread.exists() {
            std::thread::yield_now();
        }
        echo(&socket).expect("the process is alive");
    }

    #[test]
    fn invalid_worker_output_is_rejected() {
        let destinations = vec![DestinationTopic { partitions: 2, max_batch_bytes: 1_000 }];
        let task = Task { from: 5, producer: Some((7, 1)), destinations, ..Task::default() };
        let batch = |builder: BatchBuilder| {
            let mut builder = builder;
            builder.push(0, None, Some(b"x"), &[]).build().unwrap()
        };
        let valid = batch(BatchBuilder::new().producer(7, 1, 0).transactional());
        let done = |next, destination, partition, bytes| TaskResult {
            next,
            batches: vec![Batch { destination, partition, bytes }],
            ..TaskResult::default()
        };
        let size = valid.len();
        let check = |done, body: &Bytes| validate_output(&task, 1, done, body.clone()).map(|_| ());
        assert_eq!(check(done(6, 0, 1, size), &valid), Ok(()));
        for invalid in [
            done(4, 0, 1, size),
            done(6, 1, 1, size),
            done(6, 0, 2, size),
            done(6, 0, -1, size),
            done(6, 0, 1, size + 1),
            done(6, 0, 1, size - 1),
        ] {
            assert!(check(invalid.clone(), &valid).is_err(), "{invalid:?}");
        }
        for foreign in [
            BatchBuilder::new().producer(8, 1, 0).transactional(),
            BatchBuilder::new().producer(7, 2, 0).transactional(),
            BatchBuilder::new().producer(7, 1, 0),
            BatchBuilder::new().producer(7, 1, 0).transactional().control(),
        ] {
            let foreign = batch(foreign);
            assert!(check(done(6, 0, 1, foreign.len()), &foreign).is_err());
        }
    }
}
