//! A node's side: a worker's start, its turns, and its death.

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
use crate::messages::{Answer, Done, Found, Line, Order, Setup, Turn, Wanted};
use crate::progress::Progress;
use crate::spawner;

/// How long a record may keep a processor busy.
const PROCESSOR_MAX: Duration = Duration::from_secs(3);
/// How long it may take at all, but for waiting for a processor.
const TIME_MAX: Duration = Duration::from_secs(30);
/// How often the worker is looked at meanwhile.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// What is kept of a dead worker's last words.
const WORDS_BYTES: u64 = 16 << 10;
const WORDS_CHARS: usize = 600;

/// A worker is no more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Death {
    /// The record that it had then.
    pub at: Option<i64>,
    /// What it died of.
    pub why: String,
}

/// Asks the schema registry; none: there is no registry.
pub type Schemas =
    Arc<dyn Fn(Wanted) -> Pin<Box<dyn Future<Output = Option<Found>> + Send>> + Send + Sync>;

/// A process that runs one transform. It ends when this is dropped.
pub struct Worker {
    process: Process,
    schemas: Option<Schemas>,
    socket: UnixStream,
    progress: Progress,
    places: usize,
}

#[derive(Debug)]
struct Process {
    child: Child,
    words: Option<ChildStderr>,
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only where it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Process {
    /// How it ended, in words.
    fn end(&mut self) -> String {
        let _ = self.child.kill();
        let status = self.child.wait();
        let mut words = Vec::new();
        if let Some(from) = self.words.take() {
            let _ = from.take(WORDS_BYTES).read_to_end(&mut words);
        }
        let words = String::from_utf8_lossy(&words);
        let from = words.trim().char_indices().rev().nth(WORDS_CHARS - 1).map_or(0, |(at, _)| at);
        let words = &words.trim()[from..];
        let how = match status.map(|status| (status.code(), status.signal())) {
            Ok((Some(code), _)) => format!("its worker ended with status {code}"),
            Ok((_, Some(libc::SIGSEGV))) => "its worker crashed (segmentation fault)".to_owned(),
            Ok((_, Some(signal))) => format!("its worker was ended by signal {signal}"),
            _ => "its worker ended".to_owned(),
        };
        if words.is_empty() {
            how
        } else {
            format!("{how}: {words}")
        }
    }
}

/// Looks whether one record takes too long.
struct Watch {
    count: u64,
    since: Instant,
    used: Used,
}

impl Watch {
    fn new(process: &Process, progress: &Progress) -> Watch {
        let count = progress.get().map_or(0, |(count, _)| count);
        let used = Used::by(process.child.id()).unwrap_or_default();
        Watch { count, since: Instant::now(), used }
    }

    /// Why the worker has to go, if it does.
    fn look(&mut self, process: &Process, progress: &Progress) -> Option<String> {
        let now = Watch::new(process, progress);
        if now.count != self.count {
            *self = now;
            return None;
        }
        // before the first record, code is loaded
        let used = now.used.processor.saturating_sub(self.used.processor);
        if self.count > 0 && used >= PROCESSOR_MAX {
            let limit = PROCESSOR_MAX.as_secs();
            return Some(format!("it took more than {limit} s of a processor"));
        }
        // It cannot help that others keep the processors busy.
        let waited = now.used.queued.saturating_sub(self.used.queued);
        let is_late = self.since.elapsed().saturating_sub(waited) >= TIME_MAX;
        is_late.then(|| format!("it took more than {} s", TIME_MAX.as_secs()))
    }
}

impl Worker {
    /// Starts a worker and waits until the code can take records.
    ///
    /// # Errors
    /// Why it cannot be run.
    pub async fn start(
        command: &[String],
        setup: &Setup,
        schemas: Option<&Schemas>,
        say: &mut (dyn FnMut(Line) + Send),
    ) -> Result<Worker, String> {
        let mut worker = Worker::spawn(command, setup.places().count())
            .await
            .map_err(|error| format!("a worker cannot be started: {error}"))?;
        worker.schemas = schemas.cloned();
        // a worker that has died says why when it is asked
        let _ = send(&mut worker.socket, &Order::Setup(setup.clone()), &[]).await;
        match worker.listen(say).await {
            Ok((Answer::Ready, _)) => Ok(worker),
            Ok((Answer::Refused(why), _)) => Err(why),
            Ok(_) => Err("the worker answers before it was asked".to_owned()),
            Err(death) => Err(death.why),
        }
    }

    async fn spawn(command: &[String], places: usize) -> io::Result<Worker> {
        let (program, arguments) =
            command.split_first().ok_or_else(|| io::Error::other("no command"))?;
        let (here, there) = std::os::unix::net::UnixStream::pair()?;
        here.set_nonblocking(true)?;
        let progress = Progress::new()?;
        let mut command = Command::new(program);
        command
            .args(arguments)
            .env_clear()
            // The sandbox covers one thread, and retained mappings would count against RLIMIT_AS.
            .env("_RJEM_MALLOC_CONF", "background_thread:false,retain:false")
            .stdin(Stdio::from(OwnedFd::from(there)))
            .stdout(Stdio::from(OwnedFd::from(progress.0.try_clone()?)))
            .stderr(Stdio::piped());
        let process = spawner::run(move || {
            let mut child = command.spawn()?;
            let words = child.stderr.take();
            Ok(Process { child, words })
        })
        .await?;
        let socket = UnixStream::from_std(here)?;
        Ok(Worker { process, schemas: None, socket, progress, places })
    }

    /// Has the worker transform some batches.
    ///
    /// # Errors
    /// It died, and is of no more use.
    pub async fn turn(
        &mut self,
        turn: &Turn,
        batches: &[Bytes],
        say: &mut (dyn FnMut(Line) + Send),
    ) -> Result<(Done, Vec<Bytes>), Death> {
        let sent = send(&mut self.socket, &Order::Turn(turn.clone()), batches).await;
        let answer = match sent {
            Ok(()) => self.listen(say).await?,
            Err(_) => return Err(self.died(None)),
        };
        let results = match answer {
            (Answer::Done(done), body) => checked(turn, self.places, done, body),
            _ => Err("it answers something else"),
        };
        results.map_err(|why| self.died(Some(format!("its worker makes no sense: {why}"))))
    }

    /// The next answer that is no line of a log.
    async fn listen(
        &mut self,
        say: &mut (dyn FnMut(Line) + Send),
    ) -> Result<(Answer, Bytes), Death> {
        let mut watch = Watch::new(&self.process, &self.progress);
        let ended = loop {
            match self.next_answer(&mut watch).await {
                Ok(Ok((Answer::Line(line), _))) => say(line),
                Ok(Ok((Answer::Ask(wanted), _))) => {
                    let found = match &self.schemas {
                        Some(ask) => ask(wanted).await,
                        None => None,
                    };
                    // if it is gone by now, that shows above
                    let _ = send(&mut self.socket, &Order::Told(found), &[]).await;
                }
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(_)) => break None,
                Err(why) => break Some(why),
            }
        };
        Err(self.died(ended))
    }

    /// Whatever the worker says next, or why it has to go.
    async fn next_answer(
        &mut self,
        watch: &mut Watch,
    ) -> Result<io::Result<(Answer, Bytes)>, String> {
        let answer = receive::<Answer>(&mut self.socket);
        tokio::pin!(answer);
        loop {
            tokio::select! {
                answer = &mut answer => return Ok(answer),
                () = tokio::time::sleep(LOOK_EVERY) => {
                    if let Some(why) = watch.look(&self.process, &self.progress) {
                        return Err(why);
                    }
                }
            }
        }
    }

    /// Ends it, and says what it had at hand.
    fn died(&mut self, why: Option<String>) -> Death {
        let end = self.process.end();
        let at = self.progress.get().ok().and_then(|(_, offset)| offset);
        Death { at, why: why.unwrap_or(end) }
    }

    /// The process's number.
    pub fn id(&self) -> u32 {
        self.process.child.id()
    }
}

/// What a process had of processors.
#[derive(Clone, Copy, Default)]
struct Used {
    processor: Duration,
    /// While it waited for one.
    queued: Duration,
}

impl Used {
    fn by(id: u32) -> Option<Used> {
        let stat = fs::read_to_string(format!("/proc/{id}/schedstat")).ok()?;
        let mut times = stat.split(' ').filter_map(|nanos| nanos.parse().ok());
        let mut next = || times.next().map(Duration::from_nanos);
        Some(Used { processor: next()?, queued: next()? })
    }
}

/// Memory in bytes that a process uses, and time of a processor that it has used.
pub fn usage(id: u32) -> Option<(u64, Duration)> {
    let stat = fs::read_to_string(format!("/proc/{id}/statm")).ok()?;
    let pages: u64 = stat.split(' ').nth(1)?.parse().ok()?;
    Some((pages * rustix::param::page_size() as u64, Used::by(id)?.processor))
}

/// The results, if they are what was asked for. Whoever can break a worker could write anything
/// into a batch: for another producer, or as the end of somebody's transaction.
fn checked(
    turn: &Turn,
    places: usize,
    done: Done,
    mut body: Bytes,
) -> Result<(Done, Vec<Bytes>), &'static str> {
    if done.next < turn.from {
        return Err("it goes back");
    }
    let mut batches = Vec::with_capacity(done.batches.len());
    for batch in &done.batches {
        let place = turn.places.get(batch.place).filter(|_| batch.place < places);
        let place = place.ok_or("it names no topic")?;
        if !(0..place.partitions).contains(&batch.partition) || batch.bytes > body.len() {
            return Err("it names no partition, or no batch");
        }
        let bytes = body.split_to(batch.bytes);
        let header = BatchHeader::parse(&bytes).map_err(|_| "a batch is malformed")?;
        let producer = (header.producer_id, header.producer_epoch);
        let is_ours = match turn.producer {
            Some(ours) => producer == ours && header.is_transactional(),
            None => producer == (-1, -1) && !header.is_transactional(),
        };
        if !is_ours || header.is_control() || header.size_bytes != bytes.len() {
            return Err("a batch is not what was asked for");
        }
        batches.push(bytes);
    }
    Ok((done, batches))
}

#[cfg(test)]
mod tests {
    use headrace_wire::records::BatchBuilder;

    use super::*;
    use crate::messages::{Batch, Place};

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
            let runtime = runtime.expect("a runtime");
            let worker = runtime.block_on(Worker::spawn(&command, 1)).expect("a process");
            let socket = worker.socket.into_std().expect("a socket");
            socket.set_nonblocking(false).expect("a socket");
            echo(&socket).expect("the process has set its signal");
            (worker.process, socket, fs::canonicalize("/proc/thread-self").expect("procfs"))
        });
        let (_process, socket, thread) = requester.join().expect("no panic");
        // join returns before the kernel has signalled the thread's children
        while thread.exists() {
            std::thread::yield_now();
        }
        echo(&socket).expect("the process is alive");
    }

    #[test]
    fn batches_that_nobody_asked_for_are_refused() {
        let places = vec![Place { partitions: 2, max_batch_bytes: 1_000 }];
        let turn = Turn { from: 5, producer: Some((7, 1)), places, ..Turn::default() };
        let batch = |builder: BatchBuilder| {
            let mut builder = builder;
            builder.push(0, None, Some(b"x"), &[]).build().expect("small")
        };
        let right = batch(BatchBuilder::new().producer(7, 1, 0).transactional());
        let done = |next, place, partition, bytes| Done {
            next,
            batches: vec![Batch { place, partition, bytes }],
            ..Done::default()
        };
        let size = right.len();
        let check = |done, body: &Bytes| checked(&turn, 1, done, body.clone()).map(|_| ());
        assert_eq!(check(done(6, 0, 1, size), &right), Ok(()));
        for wrong in [
            done(4, 0, 1, size),
            done(6, 1, 1, size),
            done(6, 0, 2, size),
            done(6, 0, -1, size),
            done(6, 0, 1, size + 1),
            done(6, 0, 1, size - 1),
        ] {
            assert!(check(wrong.clone(), &right).is_err(), "{wrong:?}");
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
