//! Downloads and checks everything that a restore would copy, without restoring it.
//!
//! Each request works for a few seconds and returns a cursor, with which any node can continue.

use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use headrace_cluster::controller::names::TRANSACTION_STATE;
use headrace_cluster::image::Image;
use headrace_tier::{Cut, ObjectId, TopicBackup};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use uuid::Uuid;

use super::plan::{self, Rules};
use super::reader::{Reader, Step};
use super::report::BackupChoice;
use super::source::{Purpose, Source};
use crate::error::{BackupError, Result};
use crate::faults;
use crate::service::Service;

const STEP_TIME: Duration = Duration::from_secs(5);
const CONCURRENT_PARTITIONS: usize = 8;

#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VerifyRequest {
    pub backup: BackupChoice,
    /// Checks the last restore point up to this time, instead of the newest records.
    pub at_ms: Option<i64>,
    /// The default is all topics.
    pub topics: Vec<String>,
    /// From the previous response.
    pub cursor: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct VerifyProgress {
    pub url: String,
    pub cluster_uuid: Uuid,
    /// Everything that was committed before this time is in the backup.
    pub checkpoint_ms: Option<i64>,
    pub total_partitions: usize,
    /// The partitions that this request has finished, and the bytes that it has read.
    pub partitions: usize,
    pub bytes: u64,
    /// What this request has found.
    pub problems: Vec<String>,
    /// `None` once all partitions are finished.
    pub cursor: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
struct Cursor {
    point: Option<ObjectId>,
    /// The last partition that was started, in the order of topic IDs.
    started: Option<(Uuid, i32)>,
    unfinished: Vec<Position>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Position {
    partition: (Uuid, i32),
    /// Set once the partition is planned. It starts at the first offset that is not checked.
    cut: Option<Cut>,
}

#[derive(Default)]
struct Checked {
    bytes: u64,
    problems: Vec<String>,
    unfinished: Option<Position>,
}

pub(crate) async fn verify(service: &Service, request: VerifyRequest) -> Result<VerifyProgress> {
    let cursor = request.cursor.as_deref().map(serde_json::from_str::<Cursor>).transpose();
    let mut cursor = cursor.map_err(|_| BackupError::Invalid("the cursor is invalid".into()))?;
    let image = service.current_image().await?;
    let newest = Source::open(service, &image, &request.backup, Purpose::Inspection, true).await?;
    let source = match cursor.as_ref().and_then(|cursor| cursor.point) {
        Some(id) => newest.at_point(id).await?,
        None => newest.at(request.at_ms, service.now_ms()).await?,
    };
    let topics = choose_topics(&source, &request.topics)?;
    let mut progress = VerifyProgress {
        url: source.url.clone(),
        cluster_uuid: source.cluster,
        checkpoint_ms: source.backup.checkpoint_ms,
        total_partitions: topics.iter().map(|topic| topic.partitions as usize).sum(),
        problems: if cursor.is_none() { source.report(true).warnings } else { Vec::new() },
        ..VerifyProgress::default()
    };
    let Cursor { mut started, unfinished, .. } = cursor.take().unwrap_or_default();
    let all = topics.iter().flat_map(|t| (0..t.partitions).map(|index| (t.id, index)));
    let mut waiting = Vec::from_iter(all.filter(|&partition| Some(partition) > started));
    waiting.sort_unstable_by(|a, b| b.cmp(a));
    let check = Check { service, image: &image, source: &source, end: Instant::now() + STEP_TIME };
    let mut running: FuturesUnordered<_> =
        unfinished.into_iter().take(CONCURRENT_PARTITIONS).map(|at| check.run(at)).collect();
    let mut unfinished = Vec::new();
    loop {
        while running.len() < CONCURRENT_PARTITIONS && Instant::now() < check.end {
            let Some(partition) = waiting.pop() else { break };
            started = Some(partition);
            running.push(check.run(Position { partition, cut: None }));
        }
        let Some(checked) = running.next().await.transpose()? else { break };
        progress.bytes += checked.bytes;
        progress.partitions += usize::from(checked.unfinished.is_none());
        progress.problems.extend(checked.problems);
        unfinished.extend(checked.unfinished);
    }
    if !(waiting.is_empty() && unfinished.is_empty()) {
        let cursor = Cursor { point: source.point, started, unfinished };
        progress.cursor = Some(serde_json::to_string(&cursor).expect("string keys only"));
    }
    Ok(progress)
}

fn choose_topics<'a>(source: &'a Source, names: &[String]) -> Result<Vec<&'a TopicBackup>> {
    let mut topics = Vec::from_iter(&source.backup.topics);
    topics.retain(|topic| topic.deleted_ms.is_none() && topic.name != TRANSACTION_STATE);
    if let Some(name) = names.iter().find(|name| !topics.iter().any(|t| t.name == **name)) {
        return Err(BackupError::NotFound(format!("the backup has no topic '{name}'")));
    }
    topics.retain(|topic| names.is_empty() || names.contains(&topic.name));
    Ok(topics)
}

struct Check<'a> {
    service: &'a Service,
    image: &'a Image,
    source: &'a Source,
    end: Instant,
}

impl Check<'_> {
    async fn run(&self, position: Position) -> Result<Checked> {
        let ((id, index), mut checked) = (position.partition, Checked::default());
        let Some(saved) = self.source.backup.topics.iter().find(|topic| topic.id == id) else {
            return Ok(checked);
        };
        let archive = self.source.archive(self.service, id, index);
        let problem = |text: &str| format!("{}/{index}: {text}", saved.name);
        let cut = match position.cut {
            Some(cut) => cut,
            None => {
                let mut rules = Rules::new(self.source, saved, None);
                rules.checks_objects = false;
                let plan = Box::pin(plan::partition(&archive, &rules)).await?;
                checked.problems.extend(plan.warnings.iter().map(|warning| problem(warning)));
                plan.cut
            }
        };
        let reader = Reader::open(archive, cut, cut.start, self.source.point.is_some()).await?;
        let Some(mut reader) = reader else { return Ok(checked) };
        while let Some(step) = reader.next().await? {
            match step {
                Step::Batches(batches) => {
                    checked.bytes += batches.iter().map(|(h, _)| h.size_bytes as u64).sum::<u64>();
                }
                Step::Damaged(offsets, error) => {
                    let (first, last) = (offsets.start, offsets.end - 1);
                    checked.problems.push(problem(&format!("offsets {first} to {last}: {error}")));
                    if self.source.is_own(self.image) {
                        faults::tell_leader(self.service, position.partition, first).await;
                    }
                }
            }
            if Instant::now() >= self.end && reader.position() < cut.end {
                let cut = Some(Cut { start: reader.position(), ..cut });
                checked.unfinished = Some(Position { cut, ..position });
                break;
            }
        }
        Ok(checked)
    }
}
