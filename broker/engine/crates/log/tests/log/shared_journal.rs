//! Several stores on one journal, whose writes complete in any order.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_env::sim::SimEnv;
use headrace_env::{Clock, Disk};
use headrace_log::{
    HardState, JournalProgress, JournalWrite, LogConfig, LogEntry, LogMeta, RecoveryReport, Round,
    SharedJournal, Store, StoreConfig, StoreError, MAX_JOURNAL_WRITES,
};
use headrace_wire::batch::stamp;
use headrace_wire::records::BatchBuilder;

use crate::seeds::seeds;

const SHARDS: usize = 3;
const LOG: u64 = 1;
const BLOCK_BYTES: usize = 4096;
const FILE_BYTES: u64 = 200_000;

/// Writes a round while no other is in flight. Returns whether it is durable.
pub(crate) fn write_shared(shared: &SharedJournal, round: Round) -> bool {
    let Some(mut write) = shared.submit(round).write else { return false };
    write.run();
    !shared.write_done(write).durable.is_empty()
}

fn entry(shard: usize, index: u64) -> LogEntry {
    let mut builder = BatchBuilder::new();
    builder.push(0, None, Some(&[shard as u8 ^ index as u8; 700]), &[]);
    let mut batch = builder.build().unwrap().to_vec();
    stamp(&mut batch, index as i64 - 1, 1);
    LogEntry { index, term: 1, batch: Bytes::from(batch) }
}

/// Advances only while a write runs, or when a test moves it.
#[derive(Default)]
struct WriteClock {
    now_ns: AtomicU64,
    step_ns: AtomicU64,
}

impl Clock for WriteClock {
    fn now_ms(&self) -> i64 {
        0
    }

    fn monotonic_ns(&self) -> u64 {
        self.now_ns.fetch_add(self.step_ns.load(Ordering::Relaxed), Ordering::Relaxed)
    }
}

/// Stores with one log each. Its commit index follows its end, and exists only in the journal.
struct Node {
    sim: SimEnv,
    shared: Arc<SharedJournal>,
    stores: Vec<Store>,
    reports: Vec<RecoveryReport>,
    /// The writes in flight, and whether each has run.
    writes: Vec<(JournalWrite, bool)>,
    /// The shard, number and last index of each round in flight.
    rounds: Vec<(usize, u64, u64)>,
    acknowledged: [u64; SHARDS],
    clock: Arc<WriteClock>,
    /// How long a write takes.
    latency_ns: u64,
    timers: Vec<(usize, Duration)>,
}

impl Node {
    fn open(mut sim: SimEnv) -> Node {
        let (dir, clock) = (Path::new("/d"), Arc::new(WriteClock::default()));
        sim.env.clock = clock.clone();
        let shared = Arc::new(SharedJournal::open(&sim.env, dir, SHARDS, FILE_BYTES).unwrap());
        let config = StoreConfig {
            journal_bytes: FILE_BYTES,
            write_once_bytes: u64::MAX,
            write_buffer_bytes: u64::MAX,
            ..StoreConfig::default()
        };
        let open =
            |shard| Store::open_sharing(&sim.env, dir, shard, config.clone(), Some(shared.clone()));
        let (stores, reports) = (0..SHARDS).map(|shard| open(shard).unwrap()).unzip();
        let (writes, rounds, acknowledged, latency_ns, timers) = Default::default();
        Node {
            sim,
            shared,
            stores,
            reports,
            writes,
            rounds,
            acknowledged,
            clock,
            latency_ns,
            timers,
        }
    }

    /// Returns a node whose stores have all switched to the shared journal.
    fn sharing(seed: u64) -> Node {
        let mut node = Node::open(SimEnv::new(seed));
        node.shared.enable();
        for store in &mut node.stores {
            store.create_log(LOG, LogMeta::default(), LogConfig::default()).unwrap();
        }
        (0..10).for_each(|_| node.settle(0..SHARDS));
        node
    }

    /// Ends the process without a power loss, and returns its machine.
    fn kill(self) -> SimEnv {
        self.sim.disk.kill();
        self.sim
    }

    fn end(&self, shard: usize) -> u64 {
        self.stores[shard].log(LOG).unwrap().last_index()
    }

    fn append(&mut self, shard: usize) -> Result<(), StoreError> {
        let index = self.end(shard) + 1;
        let hard = HardState { term: 1, vote: 0, commit: index };
        self.stores[shard].stage(LOG, vec![entry(shard, index)], Some(hard))?;
        self.begin_round(shard)
    }

    fn begin_round(&mut self, shard: usize) -> Result<(), StoreError> {
        let Some(round) = self.stores[shard].take_round()? else { return Ok(()) };
        self.rounds.push((shard, round.seq(), self.end(shard)));
        if round.is_shared() {
            round.sync_prerequisites()?;
            return self.handle(self.shared.submit(round));
        }
        round.write_and_sync().map(|()| self.acknowledge(&round))
    }

    fn acknowledge(&mut self, round: &Round) {
        let (shard, seq) = (round.shard(), round.seq());
        self.stores[shard].round_done(seq);
        let position = self.rounds.iter().position(|round| (round.0, round.1) == (shard, seq));
        self.acknowledged[shard] = self.rounds.remove(position.unwrap()).2;
    }

    fn handle(&mut self, progress: JournalProgress) -> Result<(), StoreError> {
        progress.durable.iter().for_each(|round| self.acknowledge(round));
        self.writes.extend(progress.write.map(|write| (write, false)));
        self.timers.extend(progress.timer);
        progress.failed.map_or(Ok(()), |_| Err(StoreError::Poisoned))
    }

    /// Runs a write, or reports it if it has run.
    fn advance(&mut self, position: usize) -> Result<(), StoreError> {
        let (write, has_run) = &mut self.writes[position];
        if !std::mem::replace(has_run, true) {
            self.clock.step_ns.store(self.latency_ns, Ordering::Relaxed);
            write.run();
            self.clock.step_ns.store(0, Ordering::Relaxed);
            return Ok(());
        }
        let (write, _) = self.writes.remove(position);
        self.handle(self.shared.write_done(write))
    }

    fn expire_timer(&mut self) -> Result<(), StoreError> {
        let (writer, wait) = self.timers.remove(0);
        self.clock.now_ns.fetch_add(wait.as_nanos() as u64, Ordering::Relaxed);
        self.handle(self.shared.timer_expired(writer))
    }

    fn checkpoint(&mut self, shard: usize) -> Result<(), StoreError> {
        let Some(mut job) = self.stores[shard].take_checkpoint() else { return Ok(()) };
        job.run();
        self.stores[shard].checkpoint_done(job)
    }

    fn finish_writes(&mut self) {
        while !self.writes.is_empty() {
            self.advance(0).unwrap();
        }
    }

    fn settle(&mut self, shards: std::ops::Range<usize>) {
        for shard in shards {
            self.finish_writes();
            self.begin_round(shard).and_then(|()| self.checkpoint(shard)).unwrap();
        }
        self.finish_writes();
    }

    fn random_step(&mut self) -> Result<(), StoreError> {
        let random = self.sim.random.clone();
        let shard = random.below(SHARDS as u64) as usize;
        match random.below(10) {
            0 => self.checkpoint(shard),
            1..=5 if !self.writes.is_empty() => {
                self.advance(random.below(self.writes.len() as u64) as usize)
            }
            6 if !self.timers.is_empty() => self.expire_timer(),
            _ => self.append(shard),
        }
    }

    fn assert_has(&self, acknowledged: [u64; SHARDS]) {
        for (shard, (store, report)) in self.stores.iter().zip(&self.reports).enumerate() {
            assert!(report.journal.is_none() && report.damaged.is_empty(), "{report:?}");
            assert!(store.hard_state(LOG).commit >= acknowledged[shard], "shard {shard}");
            let end = self.end(shard);
            assert!(end >= acknowledged[shard], "shard {shard}");
            let stored = store.log(LOG).unwrap().entries(1, end + 1, u64::MAX).unwrap();
            assert!(stored.into_iter().eq((1..=end).map(|index| entry(shard, index))));
        }
    }
}

fn files(sim: &SimEnv, dir: &str) -> Vec<PathBuf> {
    sim.disk.files(Path::new(dir))
}

#[test]
fn acknowledged_rounds_survive_writes_out_of_order_and_any_crash() {
    let (mut most_writes, mut most_rounds) = (0, 0);
    for seed in seeds(20) {
        let mut node = Node::sharing(seed);
        for _ in 0..6 {
            let random = node.sim.random.clone();
            let fault = random.below(4);
            node.latency_ns = [0, 0, 100_000, 4_000_000][random.below(4) as usize];
            match fault {
                0 => node.sim.disk.cut_power_after(random.below(400)),
                1 => node.sim.disk.fail_one_sync_after(random.below(100)),
                _ => {}
            }
            for _ in 0..random.below(1_200) {
                if node.random_step().is_err() {
                    break;
                }
                most_writes = most_writes.max(node.writes.len());
                most_rounds = most_rounds.max(node.rounds.iter().filter(|r| r.0 == 0).count());
            }
            let acknowledged = node.acknowledged;
            if fault == 1 {
                node.sim.disk.heal();
                node = Node::open(node.kill());
            }
            match fault {
                3 => node.sim.disk.kill(),
                _ => node.sim.disk.crash(&*random),
            }
            node = Node::open(node.sim);
            node.assert_has(acknowledged);
            node.acknowledged = acknowledged;
        }
    }
    assert_eq!(most_writes, MAX_JOURNAL_WRITES);
    assert!(most_rounds > MAX_JOURNAL_WRITES, "{most_rounds}");
}

#[test]
fn a_write_after_a_torn_one_is_neither_acknowledged_nor_damage() {
    let mut node = Node::sharing(1);
    (0..3).for_each(|_| node.append(0).unwrap());
    (0..4).for_each(|_| node.advance(1).unwrap());
    assert_eq!((node.writes.len(), node.acknowledged[0]), (1, 0));
    let node = Node::open(node.kill());
    node.assert_has([0; SHARDS]);
    assert_eq!(node.end(0), 0);
}

#[test]
fn only_on_a_slow_disk_a_timer_writes_early_rounds_beside_the_write_in_flight() {
    for (latency_ns, wait_us) in [(100_000, None), (1_000_000, Some(500)), (8_000_000, Some(2_000))]
    {
        let mut node = Node::sharing(1);
        node.latency_ns = latency_ns;
        node.append(0).unwrap();
        node.finish_writes();
        (0..SHARDS).for_each(|shard| node.append(shard).unwrap());
        let waits = Vec::from_iter(node.timers.iter().map(|(_, wait)| wait.as_micros()));
        assert_eq!((node.writes.len(), waits), (1, Vec::from_iter(wait_us)));
        if wait_us.is_some() {
            node.expire_timer().unwrap();
            assert_eq!((node.writes.len(), node.timers.len()), (2, 0));
        }
        node.finish_writes();
        assert_eq!(node.acknowledged, [2, 1, 1]);
    }
}

#[test]
fn rounds_that_wait_share_one_write() {
    let mut node = Node::sharing(1);
    (0..MAX_JOURNAL_WRITES).for_each(|_| node.append(0).unwrap());
    (0..SHARDS).for_each(|shard| node.append(shard).unwrap());
    let before = node.sim.disk.stats().syncs;
    node.finish_writes();
    assert_eq!(node.sim.disk.stats().syncs - before, MAX_JOURNAL_WRITES as u64 + 1);
    assert_eq!(node.acknowledged, [MAX_JOURNAL_WRITES as u64 + 1, 1, 1]);
}

/// Returns a machine whose shared journal spans two files, and what it has acknowledged. The last
/// write holds none of that, because its loss cannot be told from a crash.
fn killed_in_the_second_file() -> (SimEnv, [u64; SHARDS]) {
    let mut node = Node::sharing(1);
    for step in 0..60 {
        node.append(step % SHARDS).unwrap();
        node.settle(0..SHARDS);
    }
    let acknowledged = node.acknowledged;
    node.append(0).unwrap();
    node.finish_writes();
    (node.kill(), acknowledged)
}

#[test]
fn damage_to_any_block_or_file_is_harmless_or_reported() {
    let (mut reported, (sim, _)) = (0, killed_in_the_second_file());
    let own = (0..SHARDS).flat_map(|shard| files(&sim, &format!("/d/shard-{shard}/journal")));
    for path in own.chain(files(&sim, "/d/journal")) {
        for block in [0, 1, 2, 11, 30].into_iter().chain(35..50) {
            for kind in (0..4).filter(|&kind| kind < 3 || block == 0) {
                let (sim, acknowledged) = killed_in_the_second_file();
                let position = block * BLOCK_BYTES;
                sim.disk.tamper(&path, |bytes| match kind {
                    0 => bytes.get_mut(position + 40).into_iter().for_each(|byte| *byte ^= 1),
                    1 => bytes.iter_mut().skip(position).take(512).for_each(|byte| *byte = 0),
                    _ => bytes.truncate(position),
                });
                if kind == 3 {
                    sim.disk.remove_file(&path).unwrap();
                }
                let node = Node::open(sim);
                for (shard, store) in node.stores.iter().enumerate() {
                    let is_reported = node.reports[shard].journal.is_some();
                    let is_whole = store.hard_state(LOG).commit >= acknowledged[shard];
                    assert!(is_whole || is_reported, "{path:?}, block {block}, damage {kind}");
                    reported += usize::from(is_reported && !is_whole);
                }
            }
        }
    }
    assert!(reported > 20, "{reported}");
}

#[test]
fn a_corrupt_file_is_kept_and_its_valid_rounds_are_replayed() {
    let (sim, acknowledged) = killed_in_the_second_file();
    let first = files(&sim, "/d/journal").remove(0);
    sim.disk.tamper(&first, |bytes| bytes[BLOCK_BYTES + 100] ^= 1);
    let mut node = Node::open(sim);
    assert!(node.reports.iter().all(|report| report.journal.is_some()));
    assert_eq!([node.end(1), node.end(2)], acknowledged[1..]);
    (0..3).for_each(|_| node.settle(0..SHARDS));
    assert!(node.sim.disk.exists(&first.with_extension("damaged")));
}

#[test]
fn idle_and_stopped_shards_do_not_make_the_journal_grow() {
    // The last shard is idle, or has stopped.
    for running in [SHARDS, SHARDS - 1] {
        let mut node = Node::sharing(1);
        for _ in 0..2_000 {
            node.append(0).unwrap();
            node.settle(0..running);
        }
        let limit = if running == SHARDS { SHARDS + 3 } else { 2 * SHARDS + 7 };
        let count = files(&node.sim, "/d/journal").len();
        assert!(count <= limit, "{count} files with {running} running shards");
        let acknowledged = node.acknowledged;
        assert_eq!(acknowledged[0], 2_000);
        Node::open(node.kill()).assert_has(acknowledged);
    }
}

#[test]
fn stores_need_the_shared_journal_only_after_a_crash() {
    let open_alone =
        |sim: &SimEnv| Store::open(&sim.env, Path::new("/d"), 0, StoreConfig::default());
    let (sim, acknowledged) = killed_in_the_second_file();
    assert!(matches!(open_alone(&sim), Err(StoreError::NewerFormat(_))));
    let mut node = Node::open(sim);
    (0..10).for_each(|_| node.settle(0..SHARDS));
    node.stores.drain(..).for_each(|store| store.flush_and_close().unwrap());
    node.sim.disk.remove_dir_all(Path::new("/d/journal")).unwrap();
    let (store, report) = open_alone(&node.sim).unwrap();
    assert_eq!((report.journal, store.hard_state(LOG).commit), (None, acknowledged[0] + 1));
}

#[test]
fn nothing_is_shared_before_the_feature_level_allows_it() {
    let mut node = Node::open(SimEnv::new(1));
    node.stores[0].create_log(LOG, LogMeta::default(), LogConfig::default()).unwrap();
    for _ in 0..20 {
        node.append(0).unwrap();
        node.settle(0..1);
    }
    assert_eq!(node.acknowledged[0], 20);
    assert!(!node.sim.disk.exists(Path::new("/d/journal")));
}
