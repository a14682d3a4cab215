//! Messages between a node and a worker. Record batches follow in the frame body.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How to handle a record on which the transform fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OnError {
    /// Stop the partition at the record.
    Stop,
    Skip,
    /// Write the original record to the dead-letter topic and continue.
    DeadLetter,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Language {
    Python,
    Wasm,
}

/// A worker's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TransformSetup")]
#[serde(deny_unknown_fields)]
pub struct Setup {
    /// The transform's name.
    pub name: String,
    /// Incremented on each deployment.
    pub revision: u64,
    pub language: Language,
    /// The directory that contains the code.
    pub folder: PathBuf,
    /// The input topic.
    pub input: String,
    /// The output topics. The first is the default.
    pub outputs: Vec<String>,
    /// The topic for [`OnError::DeadLetter`].
    pub dead_letters: Option<String>,
    /// User-defined environment variables.
    pub environment: BTreeMap<String, String>,
    /// Memory limit, on top of the worker's own overhead.
    pub memory_bytes: u64,
    pub on_error: OnError,
    /// Partition output by key instead of by input partition.
    pub by_key: bool,
    /// A Kafka compression type. `None` keeps the input batch's compression.
    pub compression: Option<String>,
}

impl Setup {
    /// Returns the output topics, followed by the dead-letter topic.
    pub fn destinations(&self) -> impl Iterator<Item = &String> {
        self.outputs.iter().chain(&self.dead_letters)
    }
}

/// The properties of an output or dead-letter topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestinationTopic {
    pub partitions: i32,
    pub max_batch_bytes: usize,
}

/// A request to transform batches from one partition.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Task {
    pub partition: i32,
    /// The first offset to process.
    pub from: i64,
    /// First offset and producer ID of each aborted transaction.
    pub aborted: Vec<(i64, i64)>,
    /// Producer ID and epoch for transactional output.
    pub producer: Option<(i64, i16)>,
    /// In the order of [`Setup::destinations`].
    #[serde(rename = "places")]
    pub destinations: Vec<DestinationTopic>,
    /// Offset and reason for each record that crashed a worker. These fail without being run.
    #[serde(rename = "condemned")]
    pub crashed: Vec<(i64, String)>,
}

/// The record at which a partition has stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stopped {
    pub offset: i64,
    pub error: String,
}

/// Record counts by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TransformCounts")]
pub struct Counts {
    pub read: u64,
    pub written: u64,
    /// Input records that produced no output.
    pub dropped: u64,
    pub failed: u64,
}

/// Describes an output batch. The frame body holds the batches in the same order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// Index into [`Task::destinations`].
    #[serde(rename = "place")]
    pub destination: usize,
    pub partition: i32,
    pub bytes: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskResult {
    /// The next input offset.
    pub next: i64,
    /// Set if a failure stopped the partition.
    pub stopped: Option<Stopped>,
    pub counts: Counts,
    pub batches: Vec<Batch>,
}

/// A line printed or logged by user code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// The partition and offset being processed, if any.
    #[serde(rename = "at")]
    pub position: Option<(i32, i64)>,
    /// Whether the level is warning or higher.
    pub is_warning: bool,
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SchemaQuery {
    Id(i32),
    /// A version of a subject; -1 is the latest.
    Version(String, i32),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaResponse {
    /// `None` if the schema was not found.
    pub schema: Option<Schema>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schema {
    pub id: i32,
    /// The version within the requested subject.
    pub version: i32,
    /// `AVRO`, `PROTOBUF` or `JSON`.
    pub kind: String,
    pub text: String,
    /// Name, subject and version of each referenced schema.
    pub references: Vec<(String, String, i32)>,
}

/// A message from the node to a worker.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum NodeMessage {
    Setup(Setup),
    #[serde(rename = "Turn")]
    Task(Task),
    /// The result of a schema lookup, or `None` if the schema registry is disabled.
    #[serde(rename = "Told")]
    Schema(Option<SchemaResponse>),
}

/// A message from a worker to the node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum WorkerMessage {
    /// The user code is ready for records.
    Ready,
    /// The user code cannot run.
    #[serde(rename = "Refused")]
    Rejected(String),
    #[serde(rename = "Ask")]
    LookUpSchema(SchemaQuery),
    Line(LogLine),
    Done(TaskResult),
}
