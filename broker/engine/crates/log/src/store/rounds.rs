//! Turns staged changes into journal rounds, and switches journal files.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use super::Task;
use crate::frame::{Change, Summary};
use crate::journal::JournalFile;
use crate::log::Log;
use crate::round::Prerequisites;
use crate::types::{LogStart, MAX_ROUNDS_IN_FLIGHT};
use crate::{LogId, Round, Store, StoreError};

/// Maximum number of full journal files awaiting a checkpoint. Beyond it, the shard blocks on the
/// checkpoint, which applies backpressure.
pub(super) const RETIRED_MAX: usize = 3;

#[derive(Default)]
pub(super) struct RoundsInFlight {
    /// The staged bytes of each round, oldest first.
    pub(super) bytes: VecDeque<u64>,
    /// When the newest round was taken, if it went straight to the shared journal. Only then does
    /// the next one reach the journal after it.
    overlaps_since_ns: Option<u64>,
}

fn summary(log: &Log) -> Summary {
    let start = LogStart { app: Bytes::new(), ..log.start() };
    let end = log.truncating_to.unwrap_or_else(|| log.end());
    Summary { meta: log.meta, hard: log.hard, start, end }
}

impl Store {
    /// Returns how long staged changes must wait for their round, or `None` if they wait for one
    /// that is in flight.
    pub fn next_round_in(&self) -> Option<Duration> {
        if self.in_flight.bytes.is_empty() {
            return Some(Duration::ZERO);
        }
        let since_ns = self.in_flight.overlaps_since_ns?;
        let spacing = self.shared.as_ref()?.round_spacing()?;
        let has_room = self.in_flight.bytes.len() < MAX_ROUNDS_IN_FLIGHT as usize;
        (has_room && !self.is_journal_full() && !self.is_switch_due()).then(|| {
            spacing
                .saturating_sub(Duration::from_nanos(self.origin.clock.monotonic_ns() - since_ns))
        })
    }

    /// Returns the number of the round that will hold the staged changes.
    pub fn next_round(&self) -> u64 {
        self.next_round
    }

    pub fn has_staged_changes(&self) -> bool {
        !self.staged.is_empty()
    }

    fn is_journal_full(&self) -> bool {
        self.journal.written_bytes() + self.bypassed_bytes + self.staged_bytes
            > self.config.journal_bytes
    }

    /// Whether a new journal file should begin although this one is not full.
    pub(super) fn is_switch_due(&self) -> bool {
        let continues_in = self.journal.continues_in;
        let is_wanted = self.must_switch
            || self.shared.as_ref().is_some_and(|shared| shared.needs_switch(continues_in));
        // Earlier files are freed first, so that this switch never waits for a checkpoint.
        is_wanted && self.retired.is_empty() && !self.checkpoint_in_flight
    }

    pub(super) fn prefers_shared_journal(&self) -> bool {
        self.shared.as_ref().is_some_and(|shared| shared.is_preferred())
    }

    /// Collects all staged changes into one round. Returns `None` if nothing is staged, if
    /// [`Store::next_round_in`] is not zero, or if the journal is full and waits for a checkpoint.
    pub fn take_round(&mut self) -> Result<Option<Round>, StoreError> {
        self.check_usable()?;
        // Decided once, because another thread can change the answer.
        let must_switch = self.in_flight.bytes.is_empty() && self.is_switch_due();
        if (self.staged.is_empty() && !must_switch) || self.next_round_in() != Some(Duration::ZERO)
        {
            return Ok(None);
        }
        let (limit, full) = (self.config.journal_bytes, self.is_journal_full());
        if full && self.checkpoint_in_flight && self.retired.len() >= RETIRED_MAX {
            // Wait for the checkpoint, or the journal would grow without bound.
            return Ok(None);
        }
        // The first file is not preallocated. Switch as soon as a preallocated one is ready.
        let spare_ready = self.journal.continues_in.is_none()
            && !self.journal.is_preallocated(limit)
            && self.retired.is_empty()
            && self.spare.last().is_some_and(|spare| spare.is_preallocated(limit));
        let next = Vec::with_capacity(self.staged.len());
        let staged = std::mem::replace(&mut self.staged, next);
        let bytes = std::mem::take(&mut self.staged_bytes);
        // If the journal is lost, only its directory shows that a log had entries and votes.
        let creates_log = staged.iter().any(|(_, change)| matches!(change, Change::Create(_)));
        let mut round = if full || spare_ready || must_switch {
            let rotated = self.rotate_journal();
            self.poison_on_io_error(rotated)?;
            if let Some(shared) = &self.shared {
                self.journal.attach(shared, self.origin.shard);
            }
            self.build_baseline_round(staged)
        } else {
            self.build_round(staged, bytes)
        };
        if creates_log {
            round.first.directories.push((self.disk.clone(), self.dir.join("groups")));
        }
        self.in_flight.bytes.push_back(bytes);
        self.in_flight.overlaps_since_ns =
            (round.is_shared() && !round.has_prerequisites()).then(|| round.taken_ns());
        Ok(Some(round))
    }

    fn encode_round(&mut self, changes: &[(LogId, Change)], first: Prerequisites) -> Round {
        let encoded = self.journal.round(self.next_round, changes);
        self.next_round += 1;
        Round::new(encoded, first, self.origin.clone())
    }

    fn build_round(&mut self, mut staged: Vec<(LogId, Change)>, bytes: u64) -> Round {
        assert!(!self.journal.is_fresh(), "a journal file must begin with a baseline");
        let first = self.bypass_journal(&mut staged, bytes);
        self.encode_round(&staged, first)
    }

    /// Replaces large runs of appends with `Synced` frames, so that their batches are written only
    /// once. Returns the files that the round must sync instead.
    fn bypass_journal(
        &mut self,
        staged: &mut Vec<(LogId, Change)>,
        round_bytes: u64,
    ) -> Prerequisites {
        let mut first = Prerequisites::default();
        let min_bytes = self.config.write_once_bytes.max(self.origin.model.min_bypass_bytes());
        if round_bytes < min_bytes {
            return first;
        }
        let mut runs: BTreeMap<LogId, u64> = BTreeMap::new();
        for (id, change) in staged.iter() {
            if let Change::Append(entry) = change {
                *runs.entry(*id).or_default() += entry.batch.len() as u64;
            }
        }
        // Recovery learns of a truncation only from the appends that caused it.
        let may_bypass =
            |log: &Log| log.config.may_bypass_journal && log.barrier_round <= self.done_round;
        runs.retain(|id, bytes| *bytes >= min_bytes && may_bypass(&self.logs[id]));
        staged
            .retain(|(id, change)| !matches!(change, Change::Append(_)) || !runs.contains_key(id));
        for (id, bytes) in runs {
            let log = self.logs.get_mut(&id).expect("removing a log drops its staged changes");
            let (segments, dir) = log.take_unsynced();
            first.segments.extend(segments);
            first.directories.extend(dir.map(|dir| (self.disk.clone(), dir)));
            staged.push((id, Change::Synced(summary(log))));
            first.bypassed_bytes += bytes;
        }
        self.bypassed_bytes += first.bypassed_bytes;
        first
    }

    fn build_baseline_round(&mut self, staged: Vec<(LogId, Change)>) -> Round {
        assert!(self.in_flight.bytes.is_empty(), "a baseline must follow all earlier rounds");
        self.record_switch(&staged);
        let baseline = |id| (id, Change::Baseline(summary(&self.logs[&id])));
        let mut changes: Vec<(LogId, Change)> = self.log_ids().into_iter().map(baseline).collect();
        // Recovery would keep a directory that the journal does not mention.
        let removals = self.files.all().filter(|q| matches!(q.task, Task::RemoveDirectory(..)));
        changes.extend(removals.map(|queued| (queued.log_id, Change::Remove)));
        changes.extend(staged);
        self.baseline_round = self.next_round;
        // The file may be new.
        let directories = vec![(self.disk.clone(), self.dir.join("journal"))];
        self.encode_round(&changes, Prerequisites { directories, ..Prerequisites::default() })
    }

    /// Durably starts a journal file that does not depend on the shared journal.
    pub(super) fn write_baseline(&mut self) -> Result<(), StoreError> {
        let staged = std::mem::take(&mut self.staged);
        let rotated = self.rotate_journal();
        self.poison_on_io_error(rotated)?;
        let round = self.build_baseline_round(staged);
        self.in_flight.bytes.push_back(std::mem::take(&mut self.staged_bytes));
        round.write_and_sync()?;
        self.round_done(round.seq());
        Ok(())
    }

    /// Switches to a new journal file.
    fn rotate_journal(&mut self) -> Result<(), StoreError> {
        if self.journal.seq != 0 {
            if self.retired.len() >= RETIRED_MAX && !self.checkpoint_in_flight {
                tracing::warn!(dir = %self.dir.display(), "journal full; blocking on a checkpoint");
                self.checkpoint_now()?;
            }
            let next = match self.spare.pop() {
                Some(file) => file,
                None => self.new_journal_file("")?,
            };
            let full = std::mem::replace(&mut self.journal, next);
            self.retired.push(full);
        }
        self.journal.activate(self.next_journal_seq);
        self.next_journal_seq += 1;
        self.bypassed_bytes = 0;
        Ok(())
    }

    /// `suffix` avoids a name collision with a spare that is still being preallocated.
    pub(super) fn new_journal_file(&self, suffix: &str) -> Result<JournalFile, StoreError> {
        let name = format!("{:06}{suffix}.wal", self.next_journal_seq);
        JournalFile::create(&*self.disk, &self.dir.join("journal"), &name)
    }

    /// Marks a round as durable. [`Store::take_file_job`] removes the files that it made obsolete.
    ///
    /// # Panics
    /// If `seq` is not the oldest round in flight.
    pub fn round_done(&mut self, seq: u64) {
        let is_oldest = seq == self.done_round + 1 && self.in_flight.bytes.pop_front().is_some();
        assert!(is_oldest, "round {seq} is not the oldest in flight");
        self.done_round = seq;
        self.removed.retain(|(round, _)| *round > seq);
    }
}
