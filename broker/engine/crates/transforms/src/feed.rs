//! A worker's side: records come in, results go out, and what fails is dealt with as was asked.
//!
//! The code asks for the next record when it is done with the one before. Only then do that one's
//! results count: of a record that fails, nothing is written.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use headrace_wire::aborted::Aborted;
use headrace_wire::batch::BatchHeader;
use headrace_wire::compression::Codec;
use headrace_wire::partitioner;
use headrace_wire::records::{batches, Record, RecordHeader, RecordIter};

use crate::frame::Channel;
use crate::messages::{Answer, Done, Found, Line, OnError, Order, Setup, Stopped, Turn, Wanted};
use crate::outputs::Outputs;
use crate::progress::Progress;

/// A turn ends after this time, so that other partitions get theirs and results are not late.
const TURN: Duration = Duration::from_millis(150);
/// Or when there are so many results.
const TURN_BYTES: usize = 8 << 20;
/// The longest line of a log.
const LINE_CHARS: usize = 2_000;
/// Lines in a turn: a loop that prints must not fill a disk.
const LINES: u32 = 200;

/// Where the code's output goes. Cheap to clone.
#[derive(Clone)]
pub struct Lines(Arc<Said>);

struct Said {
    channel: Channel,
    at: Mutex<Option<(i32, i64)>>,
    left: AtomicU32,
}

impl Lines {
    /// Says a line at once, so that it is there whatever comes next.
    pub fn say(&self, is_warning: bool, text: &str) {
        let text = match self.0.left.load(Ordering::Relaxed) {
            0 => return,
            1 => "more lines were left out".to_owned(),
            _ => text.chars().take(LINE_CHARS).collect(),
        };
        self.0.left.fetch_sub(1, Ordering::Relaxed);
        let at = *self.0.at.lock().unwrap_or_else(PoisonError::into_inner);
        // a node that is gone needs no log
        let _ = self.0.channel.send(&Answer::Line(Line { at, is_warning, text }), &[]);
    }

    fn is_at(&self, at: Option<(i32, i64)>) {
        *self.0.at.lock().unwrap_or_else(PoisonError::into_inner) = at;
    }
}

/// Records to transform.
pub struct Feed {
    setup: Setup,
    codec: Option<Codec>,
    lines: Lines,
    progress: Progress,
    count: u64,
    is_ready: bool,
    turn: Option<UnderWay>,
}

/// A turn.
struct UnderWay {
    turn: Turn,
    ends: Instant,
    batches: VecDeque<(BatchHeader, Bytes)>,
    aborted: Aborted,
    records: Option<(BatchHeader, RecordIter)>,
    /// The record that the code has.
    record: Option<Record>,
    /// What it has written, and where to.
    results: Vec<(usize, Record)>,
    outputs: Outputs,
    done: Done,
}

impl UnderWay {
    fn begin(turn: Turn, body: Bytes) -> io::Result<UnderWay> {
        let batches: Result<VecDeque<_>, _> = batches(body).collect();
        let aborted = turn.aborted.iter().copied();
        Ok(UnderWay {
            ends: Instant::now() + TURN,
            batches: batches.map_err(io::Error::other)?,
            aborted: Aborted::new(aborted),
            records: None,
            record: None,
            results: Vec::new(),
            outputs: Outputs::new(turn.places.clone(), turn.producer),
            done: Done { next: turn.from, ..Done::default() },
            turn,
        })
    }

    /// Nothing more is looked at, though there may be more.
    fn is_over(&self) -> bool {
        let has_begun = self.done.counts.read > 0;
        let is_late = has_begun && Instant::now() >= self.ends;
        self.done.stopped.is_some() || is_late || self.outputs.bytes() > TURN_BYTES
    }

    fn stop(&mut self, offset: i64, error: String) {
        self.done.stopped = Some(Stopped { offset, error });
    }

    /// The codec of the batch under way.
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
        other => return Err(format!("there is no compression '{other}'")),
    })
}

impl Feed {
    /// Takes over standard input and output, by which the node has started this process, and learns
    /// what it is for.
    ///
    /// # Errors
    /// Nobody is there.
    pub fn connect() -> io::Result<Feed> {
        let channel = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        let progress = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let nothing = File::options().read(true).write(true).open("/dev/null")?;
        for number in 0..2 {
            // SAFETY: both descriptors are open, and nothing in this process owns 0 and 1.
            if unsafe { libc::dup2(nothing.as_raw_fd(), number) } < 0 {
                return Err(io::Error::last_os_error());
            }
        }
        Feed::new(Channel(channel), Progress(progress))
    }

    pub(crate) fn new(channel: Channel, progress: Progress) -> io::Result<Feed> {
        let setup = match channel.receive()? {
            (Order::Setup(setup), _) => setup,
            _ => return Err(io::Error::other("a worker begins with its setup")),
        };
        let said = Said { channel, at: Mutex::default(), left: AtomicU32::new(LINES) };
        let lines = Lines(Arc::new(said));
        let codec = setup.compression.as_deref().map(codec_of).transpose();
        let codec = codec.map_err(io::Error::other)?;
        Ok(Feed { setup, codec, lines, progress, count: 0, is_ready: false, turn: None })
    }

    /// What the worker is for.
    pub fn setup(&self) -> &Setup {
        &self.setup
    }

    /// Where the code's output goes.
    pub fn lines(&self) -> Lines {
        self.lines.clone()
    }

    /// The descriptors that a locked worker keeps.
    pub(crate) fn descriptors(&self) -> [i32; 2] {
        [self.lines.0.channel.0.as_raw_fd(), self.progress.0.as_raw_fd()]
    }

    /// Says that the code cannot be run.
    ///
    /// # Errors
    /// The node is gone.
    pub fn refuse(&self, why: &str) -> io::Result<()> {
        self.lines.0.channel.send(&Answer::Refused(why.to_owned()), &[])
    }

    /// Asks the schema registry; none: there is no registry.
    ///
    /// # Errors
    /// The node is gone.
    pub(crate) fn ask(&self, wanted: Wanted) -> io::Result<Option<Found>> {
        let channel = &self.lines.0.channel;
        channel.send(&Answer::Ask(wanted), &[])?;
        match channel.receive()? {
            (Order::Told(found), _) => Ok(found),
            _ => Err(io::Error::other("a question gets an answer")),
        }
    }

    /// Whether the code has asked for a record yet.
    pub fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// The record that the code has.
    pub fn record(&self) -> Option<&Record> {
        self.turn.as_ref()?.record.as_ref()
    }

    /// Waits for the next record, across batches and turns. Returns it with its batch's header.
    ///
    /// # Errors
    /// The node is gone.
    pub(crate) fn wait_for_record(&mut self) -> io::Result<(BatchHeader, &Record)> {
        while self.next_record()?.is_none() {
            self.next_batch()?;
        }
        let batch = self.turn.as_ref().and_then(|turn| turn.records.as_ref());
        let current = batch.map(|(header, _)| *header).zip(self.record());
        current.ok_or_else(|| io::Error::other("a record has no batch"))
    }

    /// The next batch with records that count; waits until there is one.
    ///
    /// # Errors
    /// The node is gone.
    pub fn next_batch(&mut self) -> io::Result<BatchHeader> {
        loop {
            self.settle();
            match &mut self.turn {
                None => self.wait()?,
                Some(turn) if turn.is_over() => self.answer()?,
                Some(turn) => {
                    // The code may ask for another batch before it is through with this one.
                    if let Some((header, _)) = turn.records.take() {
                        turn.done.next = turn.done.next.max(header.next_offset());
                    }
                    let Some((header, batch)) = turn.batches.pop_front() else {
                        self.answer()?;
                        continue;
                    };
                    if !turn.aborted.passes(&header) || header.next_offset() <= turn.turn.from {
                        turn.done.next = turn.done.next.max(header.next_offset());
                        continue;
                    }
                    match RecordIter::new(header, &batch) {
                        Ok(records) => turn.records = Some((header, records)),
                        Err(error) => {
                            let why = format!("its batch cannot be read: {error}");
                            turn.stop(header.base_offset.max(turn.turn.from), why);
                            continue;
                        }
                    }
                    return Ok(header);
                }
            }
        }
    }

    /// The next record of the batch. None: there is none, or none for now.
    ///
    /// # Errors
    /// The node is gone.
    pub fn next_record(&mut self) -> io::Result<Option<&Record>> {
        loop {
            self.settle();
            let Some(turn) = self.turn.as_mut().filter(|turn| !turn.is_over()) else {
                return Ok(None);
            };
            let next = turn.records.as_mut().and_then(|(_, records)| records.next());
            let record = match next {
                None => return Ok(None),
                Some(Ok(record)) if record.offset < turn.turn.from => continue,
                Some(Ok(record)) => record,
                Some(Err(error)) => {
                    turn.stop(turn.done.next, format!("it cannot be read: {error}"));
                    return Ok(None);
                }
            };
            let offset = record.offset;
            let condemned = turn.turn.condemned.iter().find(|(at, _)| *at == offset);
            let condemned = condemned.map(|(_, why)| why.clone());
            turn.record = Some(record);
            self.lines.is_at(Some((turn.turn.partition, offset)));
            if let Some(why) = condemned {
                self.fail(&why);
                continue;
            }
            self.count += 1;
            self.progress.set(self.count, Some(offset))?;
            return Ok(self.record());
        }
    }

    /// Takes a result of the record under way, for one of [`Setup::outputs`].
    pub fn write(&mut self, output: usize, result: Record) {
        if let Some(turn) = self.turn.as_mut().filter(|turn| turn.record.is_some()) {
            turn.results.push((output, result));
        }
    }

    /// The record under way has failed. Nothing that it wrote counts.
    pub fn fail(&mut self, why: &str) {
        let Some(turn) = &mut self.turn else { return };
        turn.results.clear();
        let Some(record) = turn.record.take() else { return };
        turn.done.counts.read += 1;
        turn.done.counts.failed += 1;
        let offset = record.offset;
        let outcome = match self.setup.on_error {
            OnError::Stop => Err(why.to_owned()),
            OnError::Skip => Ok("skipped"),
            OnError::DeadLetter => {
                let letter = dead_letter(record, &self.setup, turn.turn.partition, why);
                let place = self.setup.outputs.len();
                let codec = self.codec.unwrap_or(turn.codec());
                let partitions = turn.outputs.places()[place].partitions;
                let to = (place, in_range(turn.turn.partition, partitions));
                match turn.outputs.check(place, &letter, codec) {
                    Ok(()) => {
                        turn.outputs.put(to, &letter, codec);
                        Ok("written to the dead letters")
                    }
                    Err(large) => Err(format!("{why}; and it cannot be a dead letter: {large}")),
                }
            }
        };
        match outcome {
            Ok(done) => {
                turn.done.next = offset + 1;
                self.lines.say(true, &format!("{done}: {why}"));
            }
            Err(why) => {
                self.lines.say(true, &format!("stopped: {why}"));
                turn.stop(offset, why);
            }
        }
    }

    /// The code is done with the record that it had: its results count.
    fn settle(&mut self) {
        let Some(turn) = self.turn.as_mut().filter(|turn| turn.record.is_some()) else { return };
        let codec = self.codec.unwrap_or(turn.codec());
        let check = |(place, result): &(usize, Record)| turn.outputs.check(*place, result, codec);
        if let Some(why) = turn.results.iter().find_map(|result| check(result).err()) {
            return self.fail(&why);
        }
        let results = std::mem::take(&mut turn.results);
        let counts = &mut turn.done.counts;
        counts.read += 1;
        counts.written += results.len() as u64;
        counts.dropped += u64::from(results.is_empty());
        for (place, result) in results {
            let partitions = turn.outputs.places()[place].partitions;
            let partition = match &result.key {
                Some(key) if self.setup.by_key => partitioner::partition(key, partitions),
                _ => in_range(turn.turn.partition, partitions),
            };
            turn.outputs.put((place, partition), &result, codec);
        }
        if let Some(record) = turn.record.take() {
            turn.done.next = record.offset + 1;
        }
    }

    /// Waits for a turn.
    fn wait(&mut self) -> io::Result<()> {
        let channel = &self.lines.0.channel;
        if !self.is_ready {
            self.is_ready = true;
            channel.send(&Answer::Ready, &[])?;
        }
        self.turn = match channel.receive()? {
            (Order::Turn(turn), body) => Some(UnderWay::begin(turn, body)?),
            _ => return Err(io::Error::other("a worker that waits gets a turn")),
        };
        self.lines.0.left.store(LINES, Ordering::Relaxed);
        Ok(())
    }

    /// Tells what the turn has brought.
    fn answer(&mut self) -> io::Result<()> {
        let Some(turn) = self.turn.take() else { return Ok(()) };
        self.lines.is_at(None);
        self.progress.set(self.count, None)?;
        let (done, bytes) = match turn.outputs.finish() {
            Ok((batches, bytes)) => (Done { batches, ..turn.done }, bytes),
            Err(error) => {
                let offset = turn.turn.from;
                let stopped = Some(Stopped { offset, error });
                (Done { next: offset, stopped, ..Done::default() }, Vec::new())
            }
        };
        self.lines.0.channel.send(&Answer::Done(done), &bytes)
    }
}

/// The same partition where there are as many.
fn in_range(partition: i32, partitions: i32) -> i32 {
    partition % partitions.max(1)
}

/// The record as it was, and in headers where it comes from and what was wrong.
fn dead_letter(mut record: Record, setup: &Setup, partition: i32, why: &str) -> Record {
    let about = [
        ("transform", setup.name.clone()),
        ("revision", setup.revision.to_string()),
        ("topic", setup.input.clone()),
        ("partition", partition.to_string()),
        ("offset", record.offset.to_string()),
        ("error", why.chars().take(LINE_CHARS).collect()),
    ];
    record.headers.extend(about.map(|(name, value)| RecordHeader {
        key: format!("headrace.{name}").into(),
        value: Some(value.into()),
    }));
    record
}

#[cfg(test)]
mod tests;
