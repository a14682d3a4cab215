//! The worker side: delivers records to user code, collects output and applies the error policy.
//!
//! A record's output is accepted only when the code requests the next record, so a failed record
//! writes nothing.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use headrace_wire::aborted::AbortedFilter;
use headrace_wire::batch::BatchHeader;
use headrace_wire::compression::Codec;
use headrace_wire::partitioner;
use headrace_wire::records::{batches, Record, RecordHeader, RecordIter};

use crate::frame::Channel;
use crate::messages::{
    LogLine, NodeMessage, OnError, SchemaQuery, SchemaResponse, Setup, Stopped, Task, TaskResult,
    WorkerMessage,
};
use crate::outputs::Outputs;
use crate::progress::Progress;

/// Time limit per task, which bounds latency and keeps partitions from starving each other.
const TASK_TIME_LIMIT: Duration = Duration::from_millis(150);
/// Output limit per task.
const TASK_OUTPUT_BYTES: usize = 8 << 20;
/// Maximum length of a log line.
const LINE_CHARS: usize = 2_000;
/// Maximum log lines per task, so that a print loop cannot fill the disk.
const MAX_LINES: u32 = 200;

/// Sends user log output to the node. Cheap to clone.
#[derive(Clone)]
pub struct Logger(Arc<LoggerState>);

struct LoggerState {
    channel: Channel,
    position: Mutex<Option<(i32, i64)>>,
    remaining: AtomicU32,
}

impl Logger {
    /// Sends a line immediately, so that it survives a later crash.
    pub fn log(&self, is_warning: bool, text: &str) {
        let text = match self.0.remaining.load(Ordering::Relaxed) {
            0 => return,
            1 => "further log lines were dropped".to_owned(),
            _ => text.chars().take(LINE_CHARS).collect(),
        };
        self.0.remaining.fetch_sub(1, Ordering::Relaxed);
        let position = *self.0.position.lock().unwrap_or_else(PoisonError::into_inner);
        // Ignore the error: the node has disconnected.
        let _ =
            self.0.channel.send(&WorkerMessage::Line(LogLine { position, is_warning, text }), &[]);
    }

    fn set_position(&self, position: Option<(i32, i64)>) {
        *self.0.position.lock().unwrap_or_else(PoisonError::into_inner) = position;
    }
}

/// The stream of records to transform.
pub struct Feed {
    setup: Setup,
    codec: Option<Codec>,
    lines: Logger,
    progress: Progress,
    count: u64,
    is_ready: bool,
    task: Option<ActiveTask>,
}

struct ActiveTask {
    request: Task,
    deadline: Instant,
    batches: VecDeque<(BatchHeader, Bytes)>,
    aborted: AbortedFilter,
    records: Option<(BatchHeader, RecordIter)>,
    /// The record being processed.
    record: Option<Record>,
    /// The current record's output, with output topic indexes.
    results: Vec<(usize, Record)>,
    outputs: Outputs,
    done: TaskResult,
}

impl ActiveTask {
    fn begin(request: Task, body: Bytes) -> io::Result<ActiveTask> {
        let batches: Result<VecDeque<_>, _> = batches(body).collect();
        let aborted = request.aborted.iter().copied();
        Ok(ActiveTask {
            deadline: Instant::now() + TASK_TIME_LIMIT,
            batches: batches.map_err(io::Error::other)?,
            aborted: AbortedFilter::new(aborted),
            records: None,
            record: None,
            results: Vec::new(),
            outputs: Outputs::new(request.destinations.clone(), request.producer),
            done: TaskResult { next: request.from, ..TaskResult::default() },
            request,
        })
    }

    /// Whether the task must end, even if input remains.
    fn is_over(&self) -> bool {
        let has_begun = self.done.counts.read > 0;
        let is_late = has_begun && Instant::now() >= self.deadline;
        self.done.stopped.is_some() || is_late || self.outputs.bytes() > TASK_OUTPUT_BYTES
    }

    fn stop(&mut self, offset: i64, error: String) {
        self.done.stopped = Some(Stopped { offset, error });
    }

    /// Returns the current input batch's codec.
    fn codec(&self) -> Codec {
        let id = self.records.as_ref().map_or(0, |(header, _)| header.compression());
        Codec::from_id(id).unwrap_or(Codec::None)
    }
}

fn codec_of(name: &str) -> Result<Codec, String> {
    Ok(match name {
        "none" => Codec::None,
        "gzip" => Codec::Gzip,
        "snappy" => Codec::Snappy,
        "lz4" => Codec::Lz4,
        "zstd" => Codec::Zstd,
        other => return Err(format!("unknown compression type '{other}'")),
    })
}

impl Feed {
    /// Takes over stdin and stdout, which connect the worker to its node, and reads the setup.
    pub fn connect() -> io::Result<Feed> {
        let channel = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        let progress = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let dev_null = File::options().read(true).write(true).open("/dev/null")?;
        for fd in 0..2 {
            // SAFETY: both descriptors are open, and nothing in this process owns 0 and 1.
            if unsafe { libc::dup2(dev_null.as_raw_fd(), fd) } < 0 {
                return Err(io::Error::last_os_error());
            }
        }
        Feed::new(Channel(channel), Progress(progress))
    }

    pub(crate) fn new(channel: Channel, progress: Progress) -> io::Result<Feed> {
        let setup = match channel.receive()? {
            (NodeMessage::Setup(setup), _) => setup,
            _ => return Err(io::Error::other("expected a setup message")),
        };
        let state = LoggerState {
            channel,
            position: Mutex::default(),
            remaining: AtomicU32::new(MAX_LINES),
        };
        let lines = Logger(Arc::new(state));
        let codec = setup.compression.as_deref().map(codec_of).transpose();
        let codec = codec.map_err(io::Error::other)?;
        Ok(Feed { setup, codec, lines, progress, count: 0, is_ready: false, task: None })
    }

    pub fn setup(&self) -> &Setup {
        &self.setup
    }

    pub fn lines(&self) -> Logger {
        self.lines.clone()
    }

    /// Returns the file descriptors that stay open in the sandbox.
    pub(crate) fn descriptors(&self) -> [i32; 2] {
        [self.lines.0.channel.0.as_raw_fd(), self.progress.0.as_raw_fd()]
    }

    /// Reports to the node that the user code cannot run.
    pub fn reject(&self, reason: &str) -> io::Result<()> {
        self.lines.0.channel.send(&WorkerMessage::Rejected(reason.to_owned()), &[])
    }

    /// Looks up a schema through the node. Returns `None` if the schema registry is disabled.
    pub(crate) fn look_up_schema(&self, query: SchemaQuery) -> io::Result<Option<SchemaResponse>> {
        let channel = &self.lines.0.channel;
        channel.send(&WorkerMessage::LookUpSchema(query), &[])?;
        match channel.receive()? {
            (NodeMessage::Schema(response), _) => Ok(response),
            _ => Err(io::Error::other("expected a schema response")),
        }
    }

    /// Whether the user code has requested its first record.
    pub fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// Returns the record being processed.
    pub fn record(&self) -> Option<&Record> {
        self.task.as_ref()?.record.as_ref()
    }

    /// Blocks for the next record, across batches and tasks, and returns it with its batch header.
    pub(crate) fn wait_for_record(&mut self) -> io::Result<(BatchHeader, &Record)> {
        while self.next_record()?.is_none() {
            self.next_batch()?;
        }
        let batch = self.task.as_ref().and_then(|task| task.records.as_ref());
        let current = batch.map(|(header, _)| *header).zip(self.record());
        current.ok_or_else(|| io::Error::other("a record has no batch"))
    }

    /// Blocks for the next batch of committed records. Fails if the node has disconnected.
    pub fn next_batch(&mut self) -> io::Result<BatchHeader> {
        loop {
            self.finish_record();
            match &mut self.task {
                None => self.wait()?,
                Some(task) if task.is_over() => self.send_result()?,
                Some(task) => {
                    // The user code may skip the rest of a batch.
                    if let Some((header, _)) = task.records.take() {
                        task.done.next = task.done.next.max(header.next_offset());
                    }
                    let Some((header, batch)) = task.batches.pop_front() else {
                        self.send_result()?;
                        continue;
                    };
                    if !task.aborted.accepts(&header) || header.next_offset() <= task.request.from {
                        task.done.next = task.done.next.max(header.next_offset());
                        continue;
                    }
                    match RecordIter::new(header, &batch) {
                        Ok(records) => task.records = Some((header, records)),
                        Err(error) => {
                            let reason = format!("cannot decode the batch: {error}");
                            task.stop(header.base_offset.max(task.request.from), reason);
                            continue;
                        }
                    }
                    return Ok(header);
                }
            }
        }
    }

    /// Returns the next record, or `None` at the end of the batch or task.
    pub fn next_record(&mut self) -> io::Result<Option<&Record>> {
        loop {
            self.finish_record();
            let Some(task) = self.task.as_mut().filter(|task| !task.is_over()) else {
                return Ok(None);
            };
            let next = task.records.as_mut().and_then(|(_, records)| records.next());
            let record = match next {
                None => return Ok(None),
                Some(Ok(record)) if record.offset < task.request.from => continue,
                Some(Ok(record)) => record,
                Some(Err(error)) => {
                    task.stop(task.done.next, format!("cannot decode the record: {error}"));
                    return Ok(None);
                }
            };
            let offset = record.offset;
            let crash =
                task.request.crashed.iter().find(|(crash_offset, _)| *crash_offset == offset);
            let crash = crash.map(|(_, reason)| reason.clone());
            task.record = Some(record);
            self.lines.set_position(Some((task.request.partition, offset)));
            if let Some(reason) = crash {
                self.fail(&reason);
                continue;
            }
            self.count += 1;
            self.progress.set(self.count, Some(offset))?;
            return Ok(self.record());
        }
    }

    /// Buffers an output of the current record. `output` indexes [`Setup::outputs`].
    pub fn write(&mut self, output: usize, result: Record) {
        if let Some(task) = self.task.as_mut().filter(|task| task.record.is_some()) {
            task.results.push((output, result));
        }
    }

    /// Fails the current record: discards its output and applies the error policy.
    pub fn fail(&mut self, reason: &str) {
        let Some(task) = &mut self.task else { return };
        task.results.clear();
        let Some(record) = task.record.take() else { return };
        task.done.counts.read += 1;
        task.done.counts.failed += 1;
        let offset = record.offset;
        let outcome = match self.setup.on_error {
            OnError::Stop => Err(reason.to_owned()),
            OnError::Skip => Ok("skipped"),
            OnError::DeadLetter => {
                let letter = dead_letter(record, &self.setup, task.request.partition, reason);
                let output = self.setup.outputs.len();
                let codec = self.codec.unwrap_or(task.codec());
                let partitions = task.outputs.destinations()[output].partitions;
                let target = (output, output_partition(task.request.partition, partitions));
                match task.outputs.check(output, &letter, codec) {
                    Ok(()) => {
                        task.outputs.put(target, &letter, codec);
                        Ok("sent to the dead-letter topic")
                    }
                    Err(error) => Err(format!("{reason}; dead-letter write failed: {error}")),
                }
            }
        };
        match outcome {
            Ok(action) => {
                task.done.next = offset + 1;
                self.lines.log(true, &format!("{action}: {reason}"));
            }
            Err(reason) => {
                self.lines.log(true, &format!("stopped: {reason}"));
                task.stop(offset, reason);
            }
        }
    }

    /// Accepts the current record's output.
    fn finish_record(&mut self) {
        let Some(task) = self.task.as_mut().filter(|task| task.record.is_some()) else { return };
        let codec = self.codec.unwrap_or(task.codec());
        let check = |(output, result): &(usize, Record)| task.outputs.check(*output, result, codec);
        if let Some(reason) = task.results.iter().find_map(|result| check(result).err()) {
            return self.fail(&reason);
        }
        let results = std::mem::take(&mut task.results);
        let counts = &mut task.done.counts;
        counts.read += 1;
        counts.written += results.len() as u64;
        counts.dropped += u64::from(results.is_empty());
        for (output, result) in results {
            let partitions = task.outputs.destinations()[output].partitions;
            let partition = match &result.key {
                Some(key) if self.setup.by_key => partitioner::partition(key, partitions),
                _ => output_partition(task.request.partition, partitions),
            };
            task.outputs.put((output, partition), &result, codec);
        }
        if let Some(record) = task.record.take() {
            task.done.next = record.offset + 1;
        }
    }

    /// Blocks for the next task.
    fn wait(&mut self) -> io::Result<()> {
        let channel = &self.lines.0.channel;
        if !self.is_ready {
            self.is_ready = true;
            channel.send(&WorkerMessage::Ready, &[])?;
        }
        self.task = match channel.receive()? {
            (NodeMessage::Task(request), body) => Some(ActiveTask::begin(request, body)?),
            _ => return Err(io::Error::other("expected a task")),
        };
        self.lines.0.remaining.store(MAX_LINES, Ordering::Relaxed);
        Ok(())
    }

    /// Sends the task's result to the node.
    fn send_result(&mut self) -> io::Result<()> {
        let Some(task) = self.task.take() else { return Ok(()) };
        self.lines.set_position(None);
        self.progress.set(self.count, None)?;
        let (done, bytes) = match task.outputs.finish() {
            Ok((batches, bytes)) => (TaskResult { batches, ..task.done }, bytes),
            Err(error) => {
                let offset = task.request.from;
                let stopped = Some(Stopped { offset, error });
                (TaskResult { next: offset, stopped, ..TaskResult::default() }, Vec::new())
            }
        };
        self.lines.0.channel.send(&WorkerMessage::Done(done), &bytes)
    }
}

/// Maps an input partition to an output partition.
fn output_partition(partition: i32, partitions: i32) -> i32 {
    partition % partitions.max(1)
}

/// Adds headers with the record's origin and error.
fn dead_letter(mut record: Record, setup: &Setup, partition: i32, reason: &str) -> Record {
    let headers = [
        ("transform", setup.name.clone()),
        ("revision", setup.revision.to_string()),
        ("topic", setup.input.clone()),
        ("partition", partition.to_string()),
        ("offset", record.offset.to_string()),
        ("error", reason.chars().take(LINE_CHARS).collect()),
    ];
    record.headers.extend(headers.map(|(name, value)| RecordHeader {
        key: format!("headrace.{name}").into(),
        value: Some(value.into()),
    }));
    record
}

#[cfg(test)]
mod tests;
