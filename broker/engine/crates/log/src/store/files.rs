//! Truncations, resets and file removals, which run on another thread.
//!
//! A conflict is resolved in three steps, so that no crash leaves entries missing that the journal
//! does not account for:
//!
//! 1. [`Store::begin_truncation`] stages the first replacement entry in the journal only.
//! 2. Once that round is durable, a [`FileJob`] shortens the segments.
//! 3. [`Store::files_done`] drops the old entries from memory and appends the replacement.
//!
//! A checkpoint can free the replacement's journal file before step 3. A crash then loses that
//! entry and may keep some old ones, which is safe because the replica has not acknowledged it.
//!
//! A reset takes the opposite order, because recovery would mistake old segments for the new log's.
//! The job removes the files, and only then does [`Store::files_done`] stage the reset.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use headrace_env::Disk;

use super::lost;
use super::{QueuedTask, Reset, Task, Truncation};
use crate::frame::Change;
use crate::log::{damage, remove_log_files, truncate_segments, TruncationMarker};
use crate::{HardState, LogEnd, LogEntry, LogId, LogStart, Store, StoreError};

/// Tasks per job. Small, so that the first logs resume before the last are truncated.
const TASKS_MAX: usize = 16;

/// Truncates and removes files. [`FileJob::run`] blocks and may run on any thread.
pub struct FileJob {
    disk: Arc<dyn Disk>,
    tasks: Vec<Arc<QueuedTask>>,
    poisoned: Arc<AtomicBool>,
    results: Vec<Result<(), StoreError>>,
}

impl std::fmt::Debug for FileJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "FileJob({} tasks)", self.tasks.len())
    }
}

/// A log whose truncation, reset or recovery has finished. An error means that corruption has
/// prevented a truncation, and that the log is unchanged.
pub type Resumable = (LogId, Result<(), StoreError>);

impl FileJob {
    /// Runs the tasks. The results are kept for [`Store::files_done`].
    pub fn run(&mut self) {
        for queued in &self.tasks {
            if self.poisoned.load(Ordering::Acquire) {
                return;
            }
            let result = queued.task.run(&*self.disk);
            if matches!(result, Err(StoreError::Io { .. })) {
                self.poisoned.store(true, Ordering::Release);
            }
            self.results.push(result);
        }
    }
}

impl Task {
    fn run(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        match self {
            Task::Truncate(Truncation { dir, segments, marker, lock, .. }) => {
                marker.write(disk, dir)?;
                let _guard = lock.write();
                truncate_segments(disk, dir, segments, marker.index)
            }
            Task::Reset(Reset { dir, segments, .. }) => remove_log_files(disk, dir, segments),
            Task::RemoveSegment(segment) => segment.remove(disk),
            Task::RemoveDirectory(dir, segments) => {
                segments.iter().try_for_each(|segment| segment.complete_merge())?;
                disk.remove_dir_all(dir).map_err(StoreError::io("remove", dir))
            }
            Task::SyncReplacement(renamed) => renamed.sync(disk),
            Task::ClearDamage(dir) => damage::clear(disk, dir),
            Task::AbandonDamage(dir) => damage::abandon(disk, dir),
            Task::WriteMarker(path) => lost::write_marker(disk, path),
            Task::RemoveMarker(path) | Task::FinishDiscard(path) => lost::remove_marker(disk, path),
        }
    }
}

impl Store {
    /// Starts replacing the entries from `entry.index` onward with `entry`. The log must not be
    /// staged to or reset until [`Store::files_done`] reports it. Until then, reads return the old
    /// entries or fail, except for those before `entry`.
    ///
    /// # Errors
    /// `BadEntry`, `UnknownLog` or `Poisoned`.
    ///
    /// # Panics
    /// If `entry` follows the log end, or the log is already being truncated.
    pub fn begin_truncation(&mut self, id: LogId, entry: LogEntry) -> Result<(), StoreError> {
        self.check_usable()?;
        let log = self.logs.get_mut(&id).ok_or(StoreError::UnknownLog(id))?;
        assert!(entry.index <= log.last_index(), "nothing to truncate");
        assert!(log.truncating_to.is_none(), "one truncation at a time");
        let header = log.check(std::slice::from_ref(&entry))?[0];
        let (index, round) = (entry.index - 1, self.next_round);
        let term = log.term_at(index).expect("checked to be within the log");
        log.truncating_to = Some(LogEnd { index, term, offset: header.base_offset });
        log.barrier_round = round;
        let truncation = Truncation {
            dir: log.dir.clone(),
            segments: log.with(|state| state.segments.clone()),
            marker: TruncationMarker { index: entry.index, round },
            lock: log.truncating.clone(),
            replacement: (entry.clone(), header),
        };
        self.files.push(id, round, Task::Truncate(truncation));
        self.push(id, Change::Append(entry));
        Ok(())
    }

    /// Starts replacing a log with an empty one at `start`. The log must not be staged to until
    /// [`Store::files_done`] reports it, and the reset is durable with the round after that. Until
    /// then, reads return the old entries, and a crash may leave the log damaged.
    ///
    /// # Errors
    /// `UnknownLog` or `Poisoned`.
    ///
    /// # Panics
    /// If `hard` has a lower term than the log, or the log is being truncated or reset.
    pub fn begin_reset(
        &mut self,
        id: LogId,
        start: LogStart,
        hard: HardState,
    ) -> Result<(), StoreError> {
        self.queue_reset(id, start, hard, false)
    }

    pub(super) fn queue_reset(
        &mut self,
        id: LogId,
        start: LogStart,
        hard: HardState,
        is_discard: bool,
    ) -> Result<(), StoreError> {
        self.check_usable()?;
        let log = self.logs.get_mut(&id).ok_or(StoreError::UnknownLog(id))?;
        assert!(hard.term >= log.hard.term, "the term must not decrease");
        assert!(log.truncating_to.is_none(), "one truncation at a time");
        // Baselines keep the old end, so that recovery reports the removed entries as missing.
        log.truncating_to = Some(log.end());
        log.barrier_round = u64::MAX;
        let (dir, segments) = (log.dir.clone(), log.with(|state| state.segments.clone()));
        // Tasks run in order, so no earlier removal can hit a new segment with the same name.
        let reset = Reset { dir, segments, start, hard, is_discard };
        self.files.push(id, self.done_round, Task::Reset(reset));
        Ok(())
    }

    /// Whether a log's reset is waiting or running.
    pub fn is_resetting(&self, id: LogId) -> bool {
        self.files.all().any(|queued| queued.log_id == id && matches!(queued.task, Task::Reset(_)))
    }

    /// Whether a log has tasks that are waiting or running.
    pub fn has_file_tasks(&self, id: LogId) -> bool {
        self.files.all().any(|task| task.log_id == id)
    }

    pub fn file_job_in_flight(&self) -> bool {
        !self.files.running.is_empty()
    }

    /// Returns a job for the tasks whose rounds are durable, unless one is in flight.
    pub fn take_file_job(&mut self) -> Option<FileJob> {
        let is_due = |task: &&QueuedTask| task.round <= self.done_round;
        let due = self.files.waiting.iter().take(TASKS_MAX).take_while(is_due).count();
        if due == 0 || self.file_job_in_flight() || self.is_poisoned() {
            return None;
        }
        self.files.running = self.files.waiting.drain(..due).map(Arc::new).collect();
        let (disk, tasks) = (self.disk.clone(), self.files.running.clone());
        Some(FileJob { disk, tasks, poisoned: self.poisoned.clone(), results: Vec::new() })
    }

    /// Completes a job and returns the logs that can be written to again.
    ///
    /// # Errors
    /// `Io` or `Poisoned`.
    pub fn files_done(&mut self, job: FileJob) -> Result<Vec<Resumable>, StoreError> {
        self.files.running.clear();
        let mut resumable = Vec::new();
        for (queued, result) in job.tasks.iter().zip(job.results) {
            match (&queued.task, result) {
                (_, Err(error @ StoreError::Io { .. })) => return Err(error),
                (Task::Truncate(truncation), result) => {
                    // The log may have been removed.
                    let Some(log) = self.logs.get_mut(&queued.log_id) else { continue };
                    log.truncating_to = None;
                    if result.is_ok() {
                        let (entry, header) = &truncation.replacement;
                        log.forget_from(entry.index);
                        let entries = std::slice::from_ref(entry);
                        let appended = log.append(&*self.disk, entries, &[*header]);
                        self.poison_on_io_error(appended)?;
                        self.add_to_tail(queued.log_id, entry);
                    }
                    resumable.push((queued.log_id, result));
                }
                (Task::Reset(Reset { start, hard, is_discard, .. }), Ok(())) => {
                    let Some(log) = self.logs.get_mut(&queued.log_id) else { continue };
                    log.reset(start.clone());
                    (log.hard, log.truncating_to) = (*hard, None);
                    (log.barrier_round, log.is_discarding) = (self.next_round, *is_discard);
                    self.push(queued.log_id, Change::Reset(start.clone(), *hard));
                    if *is_discard {
                        let marker = lost::discard_marker(&self.dir, queued.log_id);
                        self.files.push(
                            queued.log_id,
                            self.next_round,
                            Task::FinishDiscard(marker),
                        );
                    }
                    resumable.push((queued.log_id, Ok(())));
                }
                (Task::RemoveMarker(_), Ok(())) => resumable.push((queued.log_id, Ok(()))),
                (Task::FinishDiscard(_), Ok(())) => {
                    let Some(log) = self.logs.get_mut(&queued.log_id) else { continue };
                    log.is_discarding = false;
                    resumable.push((queued.log_id, Ok(())));
                }
                (_, result) => result?,
            }
        }
        self.check_usable().map(|()| resumable)
    }

    /// Runs the tasks that are due on this thread. No job may be in flight.
    ///
    /// # Errors
    /// The first task's error.
    pub fn run_file_tasks(&mut self) -> Result<(), StoreError> {
        while let Some(mut job) = self.take_file_job() {
            job.run();
            self.files_done(job)?.into_iter().try_for_each(|(_, result)| result)?;
        }
        Ok(())
    }
}
