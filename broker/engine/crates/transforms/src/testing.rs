//! A fake node that runs a worker on a thread.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::thread::JoinHandle;

use bytes::Bytes;
use headrace_wire::records::{read_all, BatchBuilder, Record};

use crate::feed::Feed;
use crate::frame::Channel;
use crate::messages::{
    DestinationTopic, Language, LogLine, NodeMessage, OnError, Setup, Task, TaskResult,
    WorkerMessage,
};
use crate::progress::Progress;

/// An output record with its destination and partition.
pub(crate) type OutputRecord = ((usize, i32), Record);

pub(crate) struct Node {
    channel: Channel,
    worker: Option<JoinHandle<io::Result<()>>>,
    pub progress: Progress,
    pub lines: Vec<LogLine>,
}

pub(crate) fn setup(on_error: OnError) -> Setup {
    Setup {
        name: "mask".to_owned(),
        revision: 3,
        language: Language::Wasm,
        folder: "/nowhere".into(),
        input: "orders".to_owned(),
        outputs: vec!["clean".to_owned(), "other".to_owned()],
        dead_letters: (on_error == OnError::DeadLetter).then(|| "dead".to_owned()),
        environment: BTreeMap::from([("REGION".to_owned(), "eu".to_owned())]),
        memory_bytes: 32 << 20,
        on_error,
        by_key: false,
        compression: None,
    }
}

/// Builds a batch at offset `from` whose timestamps equal the offsets.
pub(crate) fn batch(from: i64, values: &[&str]) -> Bytes {
    let mut batch = BatchBuilder::new();
    for (number, value) in values.iter().enumerate() {
        let value = Some(value.as_bytes()).filter(|value| !value.is_empty());
        batch.push(from + number as i64, Some(b"key"), value, &[("h", Some(b"1"))]);
    }
    let mut batch = Vec::from(batch.build().unwrap());
    headrace_wire::batch::stamp(&mut batch, from, 0);
    batch.into()
}

pub(crate) fn task(from: i64) -> Task {
    let destination = DestinationTopic { partitions: 4, max_batch_bytes: 1 << 20 };
    Task { partition: 1, from, destinations: vec![destination; 3], ..Task::default() }
}

impl Node {
    pub fn start(setup: Setup, work: impl FnOnce(Feed) -> io::Result<()> + Send + 'static) -> Node {
        let (node_end, worker_end) = UnixStream::pair().unwrap();
        let [node_end, worker_end] =
            [node_end, worker_end].map(|end| Channel(File::from(OwnedFd::from(end))));
        node_end.send(&NodeMessage::Setup(setup), &[]).unwrap();
        let progress = Progress::new().unwrap();
        let shared = Progress(progress.0.try_clone().unwrap());
        let worker = std::thread::spawn(move || work(Feed::new(worker_end, shared)?));
        Node { channel: node_end, worker: Some(worker), progress, lines: Vec::new() }
    }

    pub fn receive(&mut self) -> (WorkerMessage, Bytes) {
        loop {
            match self.channel.receive().unwrap() {
                (WorkerMessage::Line(line), _) => self.lines.push(line),
                message => return message,
            }
        }
    }

    /// Runs a task and returns its result and output records.
    pub fn run_task(&mut self, task: Task, batches: &[Bytes]) -> (TaskResult, Vec<OutputRecord>) {
        self.channel.send(&NodeMessage::Task(task), batches).unwrap();
        let (WorkerMessage::Done(done), mut body) = self.receive() else {
            panic!("expected a task result")
        };
        let mut results = Vec::new();
        for batch in &done.batches {
            let records = read_all(body.split_to(batch.bytes)).unwrap();
            results.extend(
                records.into_iter().map(|record| ((batch.destination, batch.partition), record)),
            );
        }
        (done, results)
    }

    /// Disconnects and returns the worker's result.
    pub fn disconnect(self) -> io::Result<()> {
        let Node { channel, worker, .. } = self;
        drop(channel);
        worker.unwrap().join().unwrap()
    }
}

/// Returns the output values as strings.
pub(crate) fn texts(results: &[OutputRecord]) -> Vec<String> {
    let text = |record: &Record| {
        String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned()
    };
    results.iter().map(|(_, record)| text(record)).collect()
}
