//! Log compaction, which keeps the latest record for each key. README.md lists the invariants.
//!
//! [`Store::take_clean`] starts a pass over the dirtiest log, [`CleanJob::run`] cleans one segment
//! or merges several on any thread, and [`Store::clean_done`] installs the result and returns the
//! next step. Each step first syncs the previous step's replacement, so a pass ends with a step
//! that only syncs.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use bytes::Bytes;
use headrace_env::Disk;
use headrace_wire::batch::BatchHeader;
use headrace_wire::records::{retain, Record, RecordIter};

use super::clean_plan::{Inputs, Plan};
use crate::fold::Folder;
use crate::io_budget::Pacer;
use crate::log::Renamed;
use crate::segment::{Purpose, Replacement, Rewrite, HEADER_BYTES};
use crate::space::SpaceBudget;
use crate::types::{Cleanable, Compaction, Foldable, LogMeta};
use crate::{LogId, Store, StoreError};

/// Memory limit of the offset map. Keys that do not fit wait for the next pass.
const OFFSET_MAP_BYTES: usize = 32 << 20;
/// Per-key overhead in the offset map.
const KEY_OVERHEAD_BYTES: usize = 96;
const CHUNK_BYTES: usize = 1 << 20;
/// How long a log waits after a failed pass, so that the other logs get their turn.
const RETRY_MS: i64 = 60_000;

/// One step of a pass. [`CleanJob::run`] blocks and may run on any thread.
pub struct CleanJob {
    pub(crate) log_id: LogId,
    disk: Arc<dyn Disk>,
    space: Arc<SpaceBudget>,
    pacer: Pacer,
    config: Compaction,
    cleanable: Cleanable,
    now_ms: i64,
    pending: VecDeque<Inputs>,
    /// False if the pass only shrinks compacted segments.
    maps_keys: bool,
    foldable: Foldable,
    folder: Folder,
    has_changed: bool,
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
        write!(f, "CleanJob(log {}, {} steps)", self.log_id, self.pending.len())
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
        let Some(inputs) = self.pending.front().cloned() else { return Ok(None) };
        let latest = match self.latest.take() {
            Some(latest) => latest,
            None if self.maps_keys => self.build_offset_map()?,
            None => HashMap::new(),
        };
        let cleaned = self.rewrite(&inputs, &latest)?;
        self.latest = Some(latest);
        if let (Some(_), [(segment, generation)]) = (&cleaned, &inputs[..]) {
            segment.remove_index_early(&*self.disk, *generation).inspect_err(poison)?;
        }
        Ok(cleaned)
    }

    /// Maps each key to its latest offset. Lowers `upto_offset` if the map fills up.
    fn build_offset_map(&mut self) -> Result<HashMap<Bytes, i64>, StoreError> {
        let mut latest: HashMap<Bytes, i64> = HashMap::new();
        let mut map_bytes = 0;
        for (segment, _) in self.pending.iter().flatten() {
            if segment.with(|body| body.next_offset) <= self.from_offset {
                continue;
            }
            let mut walker = segment.walk(|m| m.offset <= self.from_offset, CHUNK_BYTES);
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

    /// Returns the segment that replaces `inputs`, or `None` if nothing changed.
    fn rewrite(
        &mut self,
        inputs: &Inputs,
        latest: &HashMap<Bytes, i64>,
    ) -> Result<Option<Replacement>, StoreError> {
        let (first, last) = (&inputs[0].0, &inputs[inputs.len() - 1].0);
        let reserve = |bytes| self.space.reserve(&*self.disk, &first.path, bytes);
        let reservation = match reserve(inputs.iter().map(|(segment, _)| segment.len()).sum()) {
            // A disk that is nearly full needs compaction most, and the result may be much smaller.
            Err(StoreError::NoSpace { .. }) => {
                let mut bytes = HEADER_BYTES;
                self.clean_batches(inputs, latest, &mut self.folder.clone(), |batch| {
                    bytes += batch.len() as u64;
                    Ok(())
                })?;
                reserve(bytes)?
            }
            reserved => reserved?,
        };
        let cleaned_ms = inputs.iter().map(|(s, _)| s.header.cleaned_ms).fold(0, u64::max);
        let first_time = cleaned_ms == 0 && last.with(|body| body.next_offset) <= self.upto_offset;
        let now_ms = u64::try_from(self.now_ms).unwrap_or(0).max(1);
        let cleaned_ms = if first_time { now_ms } else { cleaned_ms };
        let purpose = Purpose::Compaction;
        let mut out = Rewrite::start(&self.disk, first, purpose, cleaned_ms, reservation)?;
        let mut folder = self.folder.clone();
        let changed = self.clean_batches(inputs, latest, &mut folder, |batch| {
            self.pacer.pace_compaction(batch.len());
            out.put(batch)
        })?;
        self.folder = folder;
        (changed || first_time || inputs.len() > 1).then(|| out.finish(last)).transpose()
    }

    /// Passes the batches to `put` without obsolete records and history. Returns whether there
    /// were any.
    fn clean_batches(
        &self,
        inputs: &Inputs,
        latest: &HashMap<Bytes, i64>,
        folder: &mut Folder,
        mut put: impl FnMut(Bytes) -> Result<(), StoreError>,
    ) -> Result<bool, StoreError> {
        for (segment, _) in inputs {
            let has_expired = self.config.has_expired(segment, self.now_ms);
            let should_keep = |record: &Record| {
                if record.offset >= self.upto_offset {
                    return true;
                }
                // Records without a key are dropped, as in Apache Kafka.
                let Some(key) = &record.key else { return false };
                let newest = latest.get(key).is_none_or(|&offset| offset <= record.offset);
                let expired = has_expired && record.offset < self.cleanable.tombstones_from;
                newest && !(record.value.is_none() && expired)
            };
            folder.drops_markers = has_expired;
            let mut walker = segment.walk(|_| false, CHUNK_BYTES);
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
                folder.push(entry, cleaned, &mut put)?;
            }
        }
        folder.finish(&mut put)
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
        let is_recent = |then_ms: i64| (0..RETRY_MS).contains(&now_ms.saturating_sub(then_ms));
        let plan = |id: LogId| {
            let log = &self.logs[&id];
            let config = log.config.compaction?;
            let is_busy = removing.iter().any(|segment| segment.path.parent() == Some(&log.dir))
                || log.clean_failed_ms.is_some_and(is_recent)
                || log.truncating_to.is_some();
            let cleanable = (!is_busy).then(|| bounds(id))??;
            Some((log.plan_pass(&cleanable, now_ms)?, log, config, cleanable))
        };
        // Reversed, so that the lowest ID wins a tie.
        let plans = self.log_ids().into_iter().rev().filter_map(plan);
        let (plan, log, config, cleanable) = plans.max_by_key(|(plan, ..)| plan.dirty_ratio)?;
        let Plan { dirty_ratio, steps, foldable } = plan;
        let (last, _) = steps.back()?.last()?;
        let job = CleanJob {
            log_id: log.log_id,
            disk: self.disk.clone(),
            space: self.space.clone(),
            pacer: self.pacer.clone(),
            config,
            cleanable,
            now_ms,
            maps_keys: dirty_ratio.is_some(),
            foldable,
            folder: Folder::new(foldable, log.first_index()),
            has_changed: false,
            from_offset: log.cleaned_before,
            upto_offset: last.with(|body| body.next_offset),
            pending: steps,
            latest: None,
            renamed: None,
            poisoned: self.poisoned.clone(),
            result: None,
        };
        let log = self.logs.get_mut(&job.log_id)?;
        if foldable.includes_transactions || log.transactions_folded_at.is_none() {
            log.transactions_folded_at = Some(log.active_start().1);
        }
        self.cleaning = true;
        Some(job)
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
        let (Some(log), Some(old)) = (self.logs.get_mut(&job.log_id), job.pending.pop_front())
        else {
            return Ok(None);
        };
        match outcome {
            Ok(None) => {}
            Ok(Some(new)) => {
                job.has_changed = true;
                let replaced = log.replace(&*disk, &old, new);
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
            log.folded = if job.has_changed { Foldable::default() } else { job.foldable };
            // A repair during the pass may have restored old records.
            if job.maps_keys && log.cleaned_before == job.from_offset {
                log.set_compacted(job.upto_offset);
            }
        }
        self.cleaning = !job.pending.is_empty() || job.renamed.is_some();
        Ok(self.cleaning.then_some(job))
    }
}
