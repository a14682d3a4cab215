//! Writes a log on a simulated disk and remembers what was written.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use headrace_env::sim::SimEnv;
use headrace_log::{
    Cleanable, Compaction, HardState, LogConfig, LogEntry, LogMeta, LogStart, RecoveryReport,
    Removable, Store, StoreConfig, StoreError,
};
use headrace_wire::batch;
use headrace_wire::records::BatchBuilder;

use super::files::{read_files, FileKind, Files, DATA_DIR, LOG};
use super::trace;
use crate::input::Input;

const MAX_STEPS: usize = 48;

/// The operation codes of the input. All other values append a batch.
pub mod step {
    pub const SYNC: u8 = 0;
    pub const CHECKPOINT: u8 = 1;
    pub const ELECT: u8 = 2;
    pub const CONFLICT: u8 = 3;
    pub const ADVANCE_START: u8 = 4;
    pub const RESET: u8 = 5;
    pub const COMPACT: u8 = 6;
    pub const BACK_UP: u8 = 7;
    pub const APPEND: u8 = 8;
    pub const COUNT: u8 = 12;
}

/// The ways in which the writing process ends.
pub mod shutdown {
    pub const CLEAN: u8 = 0;
    pub const KILL: u8 = 1;
    pub const POWER_LOSS: u8 = 2;
    pub const COUNT: u8 = 3;
}

pub struct History {
    pub sim: SimEnv,
    /// Every entry that was ever staged, including those that a conflict replaced.
    pub written: Vec<LogEntry>,
    /// Recovery must restore the log up to this index, or report damage.
    pub durable_index: u64,
    pub compacted: bool,
    pub closed_cleanly: bool,
    /// Earlier versions of the files.
    pub backup: Files,
}

/// Opens the store with limits that a few entries reach.
pub fn open(sim: &SimEnv) -> Result<(Store, RecoveryReport), StoreError> {
    let config = StoreConfig {
        journal_bytes: 32 << 10,
        tail_cache_bytes: 0,
        write_once_bytes: 600,
        write_buffer_bytes: 2_000,
    };
    Store::open(&sim.env, Path::new(DATA_DIR), 0, config)
}

pub fn sync(store: &mut Store) {
    while let Some(round) = store.take_round().expect("the disk works") {
        round.write_and_sync().expect("the disk works");
        store.round_done(round.seq());
        store.run_file_tasks().expect("the disk works");
    }
}

impl History {
    /// Reads a shutdown, a step count, and two bytes for each step.
    pub fn write(input: &mut Input) -> History {
        let ending = input.u8();
        let sim = SimEnv::new(ending.into());
        let (mut store, _) = open(&sim).expect("the disk is empty");
        let compaction = Some(Compaction {
            min_dirty_ppm: 1,
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            delete_retention_ms: 0,
        });
        let (segment_bytes, index_interval_bytes) = (700, 200);
        let config =
            LogConfig { segment_bytes, index_interval_bytes, compaction, ..LogConfig::default() };
        store.create_log(LOG, LogMeta::default(), config).expect("a new log");
        sync(&mut store);
        let history = History {
            sim,
            written: Vec::new(),
            durable_index: 0,
            compacted: false,
            closed_cleanly: ending % shutdown::COUNT == shutdown::CLEAN,
            backup: Files::new(),
        };
        let mut writer = Writer { history, store, term: 1, commit: 0 };
        for _ in 0..input.below(MAX_STEPS) {
            let code = input.u8() % step::COUNT;
            writer.step(code, input.u8());
            let end = writer.store.log(LOG).expect("created").end();
            trace(format_args!("step {code}: {end:?}"));
        }
        let Writer { mut history, store, .. } = writer;
        trace(format_args!("shutdown {}", ending % shutdown::COUNT));
        match ending % shutdown::COUNT {
            shutdown::CLEAN => {
                history.durable_index = store.log(LOG).expect("created").last_index();
                store.flush_and_close().expect("the disk works");
            }
            shutdown::KILL => history.sim.disk.kill(),
            _ => history.sim.disk.crash(&*history.sim.random),
        }
        history
    }
}

struct Writer {
    history: History,
    store: Store,
    term: u64,
    /// Conflicts do not truncate entries up to this index.
    commit: u64,
}

impl Writer {
    fn step(&mut self, code: u8, argument: u8) {
        let log = self.store.log(LOG).expect("created").reader();
        let (last, number) = (log.last_index(), u64::from(argument));
        let uncommitted = self.commit + 1 + number % (last - self.commit).max(1);
        let no_op = || batch::raft_only(0, 0, -1, batch::NO_CHANGE);
        match code {
            step::SYNC => self.sync(),
            step::CHECKPOINT => {
                if let Some(mut job) = self.store.take_checkpoint() {
                    job.run();
                    self.store.checkpoint_done(job).expect("the disk works");
                }
            }
            step::ELECT | step::CONFLICT => {
                // Recovery cannot tell a segment from its version before a conflict.
                if code == step::CONFLICT {
                    self.history.backup.retain(|path, _| FileKind::of(path) == FileKind::Journal);
                }
                self.term += 1 + number % 2;
                self.stage(if code == step::ELECT { last + 1 } else { uncommitted }, no_op());
            }
            step::ADVANCE_START => {
                self.sync();
                let index = uncommitted.min(last);
                self.commit = index;
                let (term, offset) = (log.term_at(index).expect("held"), log.end_offset_at(index));
                let start = LogStart { index, term, offset, app: Bytes::from_static(b"state") };
                self.store.truncate_prefix(LOG, start).expect("within the log");
            }
            step::RESET => {
                self.commit = last + 1 + number;
                let (index, offset) = (self.commit, log.end_offset() + i64::from(argument));
                let start = LogStart { index, term: self.term, offset, app: Bytes::new() };
                self.sync();
                self.store.begin_reset(LOG, start, self.hard_state()).expect("the disk works");
                self.store.run_file_tasks().expect("the disk works");
                self.sync();
            }
            step::COMPACT => self.compact(),
            step::BACK_UP => self.history.backup = read_files(&self.history.sim),
            _ => self.stage(last + 1, self.records(argument)),
        }
    }

    fn hard_state(&self) -> HardState {
        HardState { term: self.term, vote: 1, commit: self.commit }
    }

    /// Builds a batch whose values occur in no other batch.
    fn records(&self, shape: u8) -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        for record in 0..=shape % 3 {
            let width = usize::from(shape / 4);
            let value = format!("{:width$}.{record}", self.history.written.len());
            builder.push(1_000 + i64::from(shape), Some(&[record]), Some(value.as_bytes()), &[]);
        }
        builder.build().expect("at least one record").to_vec()
    }

    fn stage(&mut self, index: u64, mut batch: Vec<u8>) {
        let offset = self.store.log(LOG).expect("created").end_offset_at(index - 1);
        batch::stamp(&mut batch, offset, self.term as i32);
        let entry = LogEntry { index, term: self.term, batch: batch.into() };
        self.history.written.push(entry.clone());
        self.history.durable_index = self.history.durable_index.min(index - 1);
        self.store.stage(LOG, vec![entry], Some(self.hard_state())).expect("a valid entry");
    }

    fn sync(&mut self) {
        sync(&mut self.store);
        self.history.durable_index = self.store.log(LOG).expect("created").last_index();
    }

    fn compact(&mut self) {
        const NOW_MS: i64 = 1 << 40;
        let roll = |_| Removable { by_age: true, ..Removable::default() };
        self.store.maintain(NOW_MS, &roll).expect("the disk works");
        self.sync();
        let end = self.store.log(LOG).expect("created").end();
        (self.commit, self.history.compacted) = (end.index, true);
        let bounds = Cleanable {
            upto_index: end.index,
            upto_offset: end.offset,
            tombstones_from: end.offset,
            is_aborted: Arc::new(|_| false),
        };
        let mut next = self.store.take_clean(NOW_MS, &|_| Some(bounds.clone()));
        while let Some(mut job) = next {
            job.run();
            next = self.store.clean_done(job).expect("the disk works");
        }
    }
}
