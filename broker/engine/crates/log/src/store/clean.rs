//! Log compaction, which keeps the latest record for each key. README.md lists the invariants.
//!
//! [`Store::take_clean`] starts a pass over the dirtiest log, [`CleanJob::run`] cleans one segment
//! on any thread, and [`Store::clean_done`] installs it and returns the next step. Each step first
//! syncs the previous step's replacement, so a pass ends with a step that only syncs.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use bytes::Bytes;
use headrace_env::Disk;
use headrace_wire::batch::BatchHeader;
use headrace_wire::records::{retain, Record, RecordIter};

use crate::io_budget::Pacer;
use crate::log::Renamed;
use crate::segment::{Purpose, Replacement, Rewrite, Segment, HEADER_BYTES};
use crate::space::SpaceBudget;
use crate::types::{Cleanable, Compaction, LogMeta};
use crate::{LogId, Store, StoreError};

/// Memory limit of the offset map. Keys that do not fit wait for the next pass.
const OFFSET_MAP_BYTES: usize = 32 << 20;
/// Per-key overhead in the offset map.
const KEY_OVERHEAD_BYTES: usize = 96;
const CHUNK_BYTES: usize = 1 << 20;
/// How long a log waits after a failed pass, so that the other logs get their turn.
const RETRY_MS: i64 = 60_000;

/// Segments, oldest first, with their generation at the start of the pass.
type SegmentQueue = VecDeque<(Arc<Segment>, u64)>;

/// One step of a pass. [`CleanJob::run`] blocks and may run on any thread.
pub struct CleanJob {
    pub(crate) log_id: LogId,
    disk: Arc<dyn Disk>,
    space: Arc<SpaceBudget>,
    pacer: Pacer,
    config: Compaction,
    cleanable: Cleanable,
    now_ms: i64,
    pending: SegmentQueue,
    /// First offset to map. Earlier passes covered everything before it.
    from_offset: i64,
    /// End of the range to clean, exclusive.
    upto_offset: i64,
    latest: Option<HashMap<Bytes, i64>>,
    /// The previous step's replacement.
    renamed: Option<Renamed>,
    poisoned: Arc<AtomicBool>,
    result: Option<Result<Option<Replacement>, StoreError>>,
}

impl std::fmt::Debug for CleanJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "CleanJob(log {}, {} segments)", self.log_id, self.pending.len())
    }
}

impl CleanJob {
    /// Cleans the next segment into a temporary file and keeps the result for
    /// [`Store::clean_done`].
    pub fn run(&mut self) {
        self.result = Some(self.step());
    }

    fn step(&mut self) -> Result<Option<Replacement>, StoreError> {
        let poisoned = self.poisoned.clone();
        let poison = |_: &StoreError| poisoned.store(true, Ordering::Release);
        if let Some(renamed) = self.renamed.take() {
            renamed.sync(&*self.disk).inspect_err(poison)?;
        }
        let Some((segment, generation)) = self.pending.front().cloned() else { return Ok(None) };
        let latest = match self.latest.take() {
            Some(latest) => latest,
            None => self.build_offset_map()?,
        };
        let cleaned = self.rewrite(&segment, &latest)?;
        self.latest = Some(latest);
        if cleaned.is_some() {
            segment.remove_index_early(&*self.disk, generation).inspect_err(poison)?;
        }
        Ok(cleaned)
    }

    /// Maps each key to its latest offset. Lowers `upto_offset` if the map fills up.
    fn build_offset_map(&mut self) -> Result<HashMap<Bytes, i64>, StoreError> {
        let mut latest: HashMap<Bytes, i64> = HashMap::new();
        let mut map_bytes = 0;
        for (segment, _) in &self.pending {
            if segment.with(|body| body.next_offset) <= self.from_offset {
                continue;
            }
            let (_, mut walker) = segment.walk(|m| m.offset <= self.from_offset, CHUNK_BYTES);
            while let Some(entry) = walker.next()? {
                self.pacer.pace_compaction(entry.batch.len());
                if entry.header.base_offset >= self.upto_offset {
                    // A truncation reopened the segment, and this batch was written after the pass
                    // began.
                    return Ok(latest);
                }
                for record in self.live_records(&entry.header, &entry.batch) {
                    let Some(key) = record.key.filter(|_| record.offset >= self.from_offset) else {
                        continue;
                    };
                    let mapped = latest.get_mut(&key);
                    if let Some(offset) = mapped {
                        *offset = record.offset;
                        continue;
                    }
                    map_bytes += key.len() + KEY_OVERHEAD_BYTES;
                    if map_bytes > OFFSET_MAP_BYTES && !latest.is_empty() {
                        self.upto_offset = record.offset;
                        return Ok(latest);
                    }
                    latest.insert(Bytes::copy_from_slice(&key), record.offset);
                }
            }
        }
        Ok(latest)
    }

    /// Returns the records that can supersede older ones. Control, aborted and unreadable batches
    /// have none.
    fn live_records(&self, header: &BatchHeader, batch: &Bytes) -> impl Iterator<Item = Record> {
        let is_live = !header.is_control() && !self.is_aborted(header);
        let records = is_live.then(|| RecordIter::new(*header, batch).ok()).flatten();
        // Two passes, because the decoded records can be much larger than their batch.
        let readable = records.filter(|records| records.clone().all(|record| record.is_ok()));
        readable.into_iter().flatten().flatten()
    }

    fn is_aborted(&self, header: &BatchHeader) -> bool {
        header.is_transactional() && (self.cleanable.is_aborted)(header)
    }

    /// Returns the cleaned segment, or `None` if nothing changed.
    fn rewrite(
        &self,
        segment: &Arc<Segment>,
        latest: &HashMap<Bytes, i64>,
    ) -> Result<Option<Replacement>, StoreError> {
        let reserve = |bytes| self.space.reserve(&*self.disk, &segment.path, bytes);
        let reservation = match reserve(segment.len()) {
            // A disk that is nearly full needs compaction most, and the result may be much smaller.
            Err(StoreError::NoSpace { .. }) => {
                let mut bytes = HEADER_BYTES;
                self.clean_batches(segment, latest, |batch| {
                    bytes += batch.len() as u64;
                    Ok(())
                })?;
                reserve(bytes)?
            }
            reserved => reserved?,
        };
        let covered = segment.with(|body| body.next_offset) <= self.upto_offset;
        let first_time = covered && segment.header.cleaned_ms == 0;
        let now_ms = u64::try_from(self.now_ms).unwrap_or(0).max(1);
        let cleaned_ms = if first_time { now_ms } else { segment.header.cleaned_ms };
        let purpose = Purpose::Compaction;
        let mut out = Rewrite::start(&self.disk, segment, purpose, cleaned_ms, reservation)?;
        let changed = self.clean_batches(segment, latest, |batch| {
            self.pacer.pace_compaction(batch.len());
            out.put(batch)
        })?;
        (changed || first_time).then(|| out.finish(segment)).transpose()
    }

    /// Passes each batch to `put` without its obsolete records. Returns whether there were any.
    fn clean_batches(
        &self,
        segment: &Segment,
        latest: &HashMap<Bytes, i64>,
        mut put: impl FnMut(Bytes) -> Result<(), StoreError>,
    ) -> Result<bool, StoreError> {
        let cleaned_ms = segment.header.cleaned_ms;
        let retention_ms = self.config.delete_retention_ms;
        let cleaned_at_ms = i64::try_from(cleaned_ms).unwrap_or(i64::MAX);
        let tombstones_expired =
            cleaned_ms > 0 && cleaned_at_ms.saturating_add(retention_ms) <= self.now_ms;
        let should_keep = |record: &Record| {
            if record.offset >= self.upto_offset {
                return true;
            }
            // Records without a key are dropped, as in Apache Kafka.
            let Some(key) = &record.key else { return false };
            let newest = latest.get(key).is_none_or(|&offset| offset <= record.offset);
            let expired = tombstones_expired && record.offset < self.cleanable.tombstones_from;
            newest && !(record.value.is_none() && expired)
        };
        let mut changed = false;
        let (_, mut walker) = segment.walk(|_| false, CHUNK_BYTES);
        while let Some(entry) = walker.next()? {
            self.pacer.pace_compaction(entry.batch.len());
            let cleaned = match entry.header.is_control() {
                true => None,
                false => {
                    let aborted = self.is_aborted(&entry.header);
                    let keep = |record: &Record| !aborted && should_keep(record);
                    // Keep unreadable batches unchanged.
                    retain(&entry.header, &entry.batch, keep).unwrap_or_default()
                }
            };
            changed |= cleaned.is_some();
            put(cleaned.unwrap_or(entry.batch))?;
        }
        Ok(changed)
    }
}

impl Store {
    /// Starts a pass over the dirtiest eligible log, unless a pass is already running. `bounds`
    /// returns each log's cleanable range.
    pub fn take_clean(
        &mut self,
        now_ms: i64,
        bounds: &dyn Fn(LogId) -> Option<Cleanable>,
    ) -> Option<CleanJob> {
        if self.cleaning || self.is_poisoned() {
            return None;
        }
        // Skip logs with segments pending removal. A crash could restore those segments after
        // compaction has dropped the tombstones for their records.
        let removing = self.segments_pending_removal();
        let mut best: Option<(u64, CleanJob)> = None;
        for id in self.log_ids() {
            if removing.iter().any(|s| s.path.parent() == Some(&self.logs[&id].dir)) {
                continue;
            }
            let Some(config) = self.logs[&id].config.compaction else { continue };
            let is_recent = |then_ms: i64| (0..RETRY_MS).contains(&now_ms.saturating_sub(then_ms));
            let has_failed = self.logs[&id].clean_failed_ms.is_some_and(is_recent);
            if has_failed || self.logs[&id].truncating_to.is_some() {
                continue;
            }
            let Some(cleanable) = bounds(id) else { continue };
            let Some((dirty_ratio, pending)) = self.dirty_ratio(id, &config, &cleanable, now_ms)
            else {
                continue;
            };
            if best.as_ref().is_none_or(|(highest, _)| dirty_ratio > *highest) {
                let upto = pending.back().map_or(0, |(s, _)| s.with(|body| body.next_offset));
                let job = CleanJob {
                    log_id: id,
                    disk: self.disk.clone(),
                    space: self.space.clone(),
                    pacer: self.pacer.clone(),
                    config,
                    cleanable,
                    now_ms,
                    pending,
                    from_offset: self.logs[&id].cleaned_before,
                    upto_offset: upto,
                    latest: None,
                    renamed: None,
                    poisoned: self.poisoned.clone(),
                    result: None,
                };
                best = Some((dirty_ratio, job));
            }
        }
        self.cleaning = best.is_some();
        best.map(|(_, job)| job)
    }

    /// Returns the dirty ratio in parts per million and the cleanable segments, if a pass is due.
    fn dirty_ratio(
        &self,
        id: LogId,
        config: &Compaction,
        cleanable: &Cleanable,
        now_ms: i64,
    ) -> Option<(u64, SegmentQueue)> {
        let log = &self.logs[&id];
        let segments = log.with(|state| state.segments.clone());
        let closed = segments.len().saturating_sub(1);
        let (mut total, mut dirty, mut overdue) = (0u64, 0u64, false);
        let mut pending = SegmentQueue::new();
        for segment in &segments[..closed] {
            let (within, is_dirty) = segment.with(|body| {
                let within = body.next_index <= cleanable.upto_index + 1
                    && body.next_offset <= cleanable.upto_offset;
                let dirty = segment.header.cleaned_ms == 0
                    && body.next_offset > log.cleaned_before
                    && body.next_offset > segment.header.base_offset;
                (within, dirty)
            });
            let past_min_lag = || {
                segment.newest_ms(now_ms, config.min_lag_ms)
                    < now_ms.saturating_sub(config.min_lag_ms)
            };
            if !within || (config.min_lag_ms > 0 && !past_min_lag()) {
                break;
            }
            total += segment.len();
            dirty += if is_dirty { segment.len() } else { 0 };
            let past_max_lag =
                || now_ms.saturating_sub(segment.first_timestamp_ms(now_ms)) >= config.max_lag_ms;
            overdue = overdue || is_dirty && past_max_lag();
            pending.push_back((segment.clone(), segment.generation()));
        }
        let dirty_ratio = dirty.saturating_mul(1_000_000) / total.max(1);
        // The journal or a copy has brought back records whose tombstones other replicas may lack.
        overdue |=
            (log.compacted_offset() + 1..=log.end_offset()).contains(&cleanable.tombstones_from);
        let due = dirty > 0 && (overdue || dirty_ratio >= u64::from(config.min_dirty_ppm));
        due.then_some((dirty_ratio, pending))
    }

    /// Installs the cleaned segment and returns the next step, if any. A failed step aborts the
    /// pass without changing the log.
    ///
    /// # Errors
    /// `Io` if the files cannot be swapped, which poisons the store.
    pub fn clean_done(&mut self, mut job: CleanJob) -> Result<Option<CleanJob>, StoreError> {
        self.cleaning = false;
        let outcome = job.result.take().unwrap_or(Err(StoreError::Poisoned));
        if self.is_poisoned() {
            return Err(outcome.err().unwrap_or(StoreError::Poisoned));
        }
        let disk = self.disk.clone();
        let (Some(log), Some((old, generation))) =
            (self.logs.get_mut(&job.log_id), job.pending.pop_front())
        else {
            return Ok(None);
        };
        match outcome {
            Ok(None) => {}
            Ok(Some(new)) => {
                let replaced = log.replace(&*disk, &old, generation, new);
                job.renamed = self.poison_on_io_error(replaced)?;
                if job.renamed.is_none() {
                    return Ok(None);
                }
            }
            Err(error) => {
                log.clean_failed_ms = Some(job.now_ms);
                let LogMeta { topic_id, partition } = log.meta;
                tracing::warn!(%topic_id, partition, %error, "compaction pass failed; will retry");
                return Ok(None);
            }
        }
        if job.pending.is_empty() {
            let log = self.logs.get_mut(&job.log_id).expect("looked up above");
            // A repair during the pass may have restored old records.
            if log.cleaned_before == job.from_offset {
                log.set_compacted(job.upto_offset);
            }
        }
        self.cleaning = !job.pending.is_empty() || job.renamed.is_some();
        Ok(self.cleaning.then_some(job))
    }
}
