//! Tests the README's invariants against a fake log that fails on demand.

use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::clocks::ClusterTime;
use headrace_cluster::{PartitionError, ProducerChecks};
use headrace_env::sim::SimEnv;
use headrace_groups::{Config, Request, Response};
use headrace_wire::batch::{stamp, BatchHeader};
use headrace_wire::messages::join_group::JoinGroupRequestProtocol;
use headrace_wire::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headrace_wire::messages::offset_fetch::OffsetFetchRequestGroup;
use headrace_wire::messages::{JoinGroupRequest, OffsetCommitRequest};
use headrace_wire::records::retain;
use headrace_wire::ErrorCode;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use uuid::Uuid;

use crate::disk::DiskReads;
use crate::groups::{GroupRequest, Groups};
use crate::host::{ConfigSource, HostParams, Job};
use crate::load::{load, LoadError, Replay};
use crate::log::{AppendFuture, Chunk, LogSource, TopicLog};
use crate::machine::StateMachine;
use headrace_env::Threads;

type Host = super::host::Host<Groups>;

static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// How the fake log handles appends.
#[derive(Clone, Debug, PartialEq)]
enum Mode {
    Accept,
    /// Blocks until the mode changes, then follows the new mode.
    Hold,
    /// Fails without appending.
    Reject(PartitionError),
    /// Appends but reports an error.
    LoseAck(PartitionError),
}

#[derive(Clone)]
struct FakeLog {
    batches: Arc<Mutex<Vec<Bytes>>>,
    mode: watch::Sender<Mode>,
    readable: Arc<AtomicBool>,
}

impl FakeLog {
    fn new() -> Self {
        FakeLog {
            batches: Arc::default(),
            mode: watch::channel(Mode::Accept).0,
            readable: Arc::new(AtomicBool::new(true)),
        }
    }

    fn set(&self, mode: Mode) {
        self.mode.send_replace(mode);
    }

    fn end(&self) -> i64 {
        let batches = self.batches.lock().expect("lock is not poisoned");
        batches.last().map_or(0, |batch| BatchHeader::parse(batch).expect("valid").next_offset())
    }

    fn len(&self) -> usize {
        self.batches.lock().expect("lock is not poisoned").len()
    }

    /// Removes the records at `offsets`, as compaction does.
    fn compact(&self, offsets: &[i64]) {
        for batch in self.batches.lock().expect("lock is not poisoned").iter_mut() {
            let header = BatchHeader::parse(batch).expect("valid");
            let kept = retain(&header, batch, |record| !offsets.contains(&record.offset));
            *batch = kept.expect("readable").unwrap_or(batch.clone());
        }
    }

    fn put(&self, batch: &Bytes) {
        let mut batch = batch.to_vec();
        stamp(&mut batch, self.end(), 1);
        self.batches.lock().expect("lock is not poisoned").push(batch.into());
    }
}

impl TopicLog for FakeLog {
    fn append(&self, batch: Bytes, _: ProducerChecks) -> AppendFuture {
        BatchHeader::parse(&batch).and_then(|h| h.verify_crc(&batch)).expect("a sealed batch");
        let (log, mut mode) = (self.clone(), self.mode.subscribe());
        Box::pin(async move {
            let current = mode.wait_for(|mode| *mode != Mode::Hold).await.expect("open").clone();
            match current {
                Mode::Accept => {
                    log.put(&batch);
                    Ok(())
                }
                Mode::Reject(error) => Err(error),
                Mode::LoseAck(error) => {
                    log.put(&batch);
                    Err(error)
                }
                Mode::Hold => unreachable!("waited for the mode to change"),
            }
        })
    }

    fn source(&self) -> &impl LogSource {
        self
    }
}

impl LogSource for FakeLog {
    fn read(&self, offset: i64, _max_bytes: usize) -> Result<Chunk, PartitionError> {
        while !self.readable.load(Ordering::Acquire) {
            std::thread::sleep(Duration::from_millis(2));
        }
        let batches = self.batches.lock().expect("lock is not poisoned");
        let header = |batch: &Bytes| BatchHeader::parse(batch).expect("valid");
        let batch_at_offset = batches.iter().find(|batch| header(batch).next_offset() > offset);
        let next_offset = batch_at_offset.map_or(offset, |batch| header(batch).next_offset());
        Ok(Chunk { batches: batch_at_offset.cloned().into_iter().collect(), next_offset })
    }

    fn bounds(&self) -> (i64, i64) {
        (0, self.end())
    }
}

const NOW_MS: i64 = 1_800_000_000_000;

struct FixedConfig {
    config: Option<Config>,
    polls: AtomicU64,
}

impl ConfigSource<Groups> for FixedConfig {
    /// Like a node that has just started with a wrong clock, until its peers have reported.
    fn cluster_time(&self) -> ClusterTime {
        let is_confirmed = self.polls.fetch_add(1, Ordering::Relaxed) > 0;
        ClusterTime { now_ms: if is_confirmed { NOW_MS } else { 0 }, is_confirmed }
    }

    fn changed(&mut self, _clock_is_trusted: bool) -> Option<Config> {
        self.config.take()
    }
}

fn start(log: &FakeLog, epoch: i32, previous: Option<Host>) -> Host {
    let config = Config { initial_rebalance_delay_ms: 0, ..Config::default() };
    let parts = HostParams {
        partition: 0,
        epoch,
        log: log.clone(),
        settings: FixedConfig { config: Some(config), polls: AtomicU64::new(0) },
        clock: SimEnv::new(0).env.clock,
        worker: Arc::new(|_, work| match work {}),
        disk: Arc::new(DiskReads::new(Threads::Real)),
        max_batch_bytes: 4_096,
        standby: None,
    };
    Host::start(parts, previous, &Handle::current())
}

/// Waits for `condition`, for at most 10 s.
async fn wait_until(description: &str, condition: impl Fn() -> bool) {
    for _ in 0..2_000 {
        if condition() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("timed out waiting for: {description}");
}

async fn ready(host: &Host) {
    wait_until("loaded", || host.jobs().is_ok()).await;
}

/// Enqueues the request immediately. The future yields `None` if the host drops it.
fn send(host: &Host, request: Request) -> impl Future<Output = Option<Response>> {
    let (reply_tx, reply_rx) = oneshot::channel();
    let group_request = GroupRequest {
        version: 3,
        client_id: "c".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        uuid: Uuid::from_u128(NEXT_ID.fetch_add(1, Ordering::Relaxed).into()),
        topic_filter: None,
        request,
    };
    let jobs = host.jobs().expect("ready");
    let sent = jobs.try_send(Job::Request(Box::new(group_request), reply_tx));
    async move {
        sent.ok()?;
        reply_rx.await.ok()
    }
}

fn commit(offset: i64, metadata: &str) -> Request {
    Request::OffsetCommit(OffsetCommitRequest {
        group_id: "g".into(),
        generation_id_or_member_epoch: -1,
        retention_time_ms: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: offset,
                committed_metadata: Some(metadata.into()),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    })
}

fn join() -> Request {
    Request::Join(JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "range".into(), ..Default::default() }],
        ..Default::default()
    })
}

fn code(response: Option<Response>) -> ErrorCode {
    let raw = match response.expect("a response") {
        Response::OffsetCommit(response) => response.topics[0].partitions[0].error_code,
        Response::Join(response) => response.error_code,
        other => panic!("{other:?}"),
    };
    ErrorCode::try_from(raw).expect("known")
}

async fn committed(host: &Host) -> i64 {
    let request = OffsetFetchRequestGroup { group_id: "g".into(), ..Default::default() };
    match send(host, Request::OffsetFetch(request)).await.expect("a response") {
        Response::OffsetFetch(group) => {
            group.topics.first().map_or(-1, |topic| topic.partitions[0].committed_offset)
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_coordinator_recovers_state_from_log() {
    let log = FakeLog::new();
    let first = start(&log, 1, None);
    ready(&first).await;
    for offset in 1..=20 {
        assert_eq!(code(send(&first, commit(offset, "")).await), ErrorCode::None);
    }
    let second = start(&log, 2, Some(first));
    ready(&second).await;
    assert_eq!(committed(&second).await, 20);
    second.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_are_rejected_while_loading() {
    let log = FakeLog::new();
    let first = start(&log, 1, None);
    ready(&first).await;
    assert_eq!(code(send(&first, commit(5, "")).await), ErrorCode::None);
    log.readable.store(false, Ordering::Release);
    let second = start(&log, 2, Some(first));
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert_eq!(second.jobs().err(), Some(ErrorCode::CoordinatorLoadInProgress));
    log.readable.store(true, Ordering::Release);
    ready(&second).await;
    assert_eq!(committed(&second).await, 5);
    second.stop();
    assert_eq!(second.jobs().err(), Some(ErrorCode::NotCoordinator));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_append_leaves_state_unchanged() {
    let log = FakeLog::new();
    let host = start(&log, 1, None);
    ready(&host).await;
    assert_eq!(code(send(&host, commit(1, "")).await), ErrorCode::None);
    log.set(Mode::Reject(PartitionError::NotEnoughReplicas));
    let response = send(&host, commit(2, "")).await;
    assert_eq!(code(response), ErrorCode::CoordinatorNotAvailable);
    assert_eq!(committed(&host).await, 1);
    log.set(Mode::Accept);
    assert_eq!(code(send(&host, commit(3, "")).await), ErrorCode::None);
    assert_eq!(committed(&host).await, 3);
    // The metadata is within its 4096-byte limit but overflows the 4096-byte batch.
    let response = send(&host, commit(4, &"m".repeat(4_090))).await;
    assert_eq!(code(response), ErrorCode::InvalidCommitOffsetSize);
    assert_eq!(committed(&host).await, 3);
    host.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_append_outcome_stops_coordinator() {
    for error in [PartitionError::TimedOut, PartitionError::NotLeader { leader: None }] {
        let log = FakeLog::new();
        let host = start(&log, 1, None);
        ready(&host).await;
        log.set(Mode::LoseAck(error));
        let waiting = send(&host, commit(7, ""));
        assert_eq!(code(waiting.await), ErrorCode::NotCoordinator);
        wait_until("host exit", || host.is_finished()).await;
        log.set(Mode::Accept);
        let next = start(&log, 1, Some(host));
        ready(&next).await;
        assert_eq!(committed(&next).await, 7, "the append succeeded despite the error");
        next.stop();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queued_commits_are_batched_in_order() {
    let log = FakeLog::new();
    let host = start(&log, 1, None);
    ready(&host).await;
    log.set(Mode::Hold);
    let responses: Vec<_> = (1..=200).map(|offset| send(&host, commit(offset, ""))).collect();
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert_eq!(committed(&host).await, -1, "nothing is durable, so nothing is visible");
    log.set(Mode::Accept);
    for response in responses {
        assert_eq!(code(response.await), ErrorCode::None);
    }
    assert_eq!(committed(&host).await, 200);
    assert_eq!(log.end(), 200);
    assert!(log.len() < 50, "{} batches", log.len());
    host.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_requests_fail_when_coordinator_stops() {
    let log = FakeLog::new();
    let host = start(&log, 1, None);
    ready(&host).await;
    assert_eq!(code(send(&host, join()).await), ErrorCode::None);
    // The first member never rejoins, so the second waits for the rebalance.
    let waiting = send(&host, join());
    log.set(Mode::Hold);
    let commits = send(&host, commit(1, ""));
    tokio::time::sleep(Duration::from_millis(50)).await;
    host.stop();
    assert_eq!(code(waiting.await), ErrorCode::NotCoordinator);
    // A standalone commit to a non-empty group is rejected immediately.
    assert_eq!(code(commits.await), ErrorCode::UnknownMemberId);
    wait_until("host exit", || host.is_finished()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_coordinator_waits_for_in_flight_appends() {
    let log = FakeLog::new();
    let first = start(&log, 1, None);
    ready(&first).await;
    log.set(Mode::Hold);
    let waiting = send(&first, commit(9, ""));
    tokio::time::sleep(Duration::from_millis(50)).await;
    let second = start(&log, 2, Some(first));
    assert_eq!(code(waiting.await), ErrorCode::NotCoordinator);
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert_eq!(second.jobs().err(), Some(ErrorCode::CoordinatorLoadInProgress));
    log.set(Mode::Accept);
    ready(&second).await;
    assert_eq!(committed(&second).await, 9);
    second.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_topic_deletes_its_offsets() {
    let log = FakeLog::new();
    let host = start(&log, 1, None);
    ready(&host).await;
    assert_eq!(code(send(&host, commit(9, "")).await), ErrorCode::None);
    let deleted = vec![("t".to_owned(), Uuid::from_u128(3))];
    host.queue()
        .send(Job::Event(super::groups::Event::TopicsDeleted(deleted)))
        .await
        .expect("open");
    wait_until("a tombstone", || log.end() == 2).await;
    assert_eq!(committed(&host).await, -1);
    host.stop();
}

#[tokio::test]
async fn host_waits_for_a_confirmed_time() {
    let log = FakeLog::new();
    let host = start(&log, 1, None);
    ready(&host).await;
    assert_eq!(code(send(&host, commit(1, "")).await), ErrorCode::None);
    let batch = log.batches.lock().expect("lock is not poisoned")[0].clone();
    assert_eq!(BatchHeader::parse(&batch).expect("valid").max_timestamp_ms, NOW_MS);
    host.stop();
}

#[tokio::test]
async fn failover_replays_only_what_the_standby_has_not_seen() {
    let log = FakeLog::new();
    let host = start(&log, 1, None);
    ready(&host).await;
    for offset in 0..3 {
        assert_eq!(code(send(&host, commit(offset, "")).await), ErrorCode::None);
    }
    let disk = DiskReads::new(Threads::Real);
    let standby = || Replay::new(Groups::new(Config::default(), 0), 0);
    let replayed = async |standby| {
        let loaded = load::<Groups>(&disk, &log, standby, Config::default(), 0).await;
        loaded.expect("readable").1.records
    };
    assert_eq!(replayed(None).await, 3);
    assert_eq!(replayed(standby().step(&disk, &log).await.ok()).await, 2);
    let mut beyond_the_log = standby();
    beyond_the_log.next_offset = 4;
    assert_eq!(replayed(Some(beyond_the_log)).await, 3);
}

#[tokio::test]
async fn replay_that_missed_a_tombstone_is_discarded() {
    let (log, disk) = (FakeLog::new(), DiskReads::new(Threads::Real));
    let host = start(&log, 1, None);
    ready(&host).await;
    assert_eq!(code(send(&host, commit(9, "")).await), ErrorCode::None);
    let standby = Replay::new(Groups::new(Config::default(), 0), 0);
    let standby = standby.step(&disk, &log).await.expect("readable");
    let deleted = crate::groups::Event::TopicsDeleted(vec![("t".to_owned(), Uuid::from_u128(3))]);
    host.queue().send(Job::Event(deleted)).await.expect("open");
    wait_until("a tombstone", || log.end() == 2).await;
    log.compact(&[0, 1]);

    let loaded = load(&disk, &log, Some(standby), Config::default(), 0).await;
    assert!(matches!(loaded, Err(LoadError::Compacted)));
    let next = start(&log, 2, Some(host));
    ready(&next).await;
    assert_eq!(committed(&next).await, -1);
    next.stop();
}

#[tokio::test]
async fn compaction_that_hides_nothing_keeps_the_standby() {
    let (log, disk) = (FakeLog::new(), DiskReads::new(Threads::Real));
    let host = start(&log, 1, None);
    ready(&host).await;
    for offset in 0..3 {
        assert_eq!(code(send(&host, commit(offset, "")).await), ErrorCode::None);
    }
    log.compact(&[0]);
    let mut standby = Replay::new(Groups::new(Config::default(), 0), 0);
    while standby.next_offset < 2 {
        standby = standby.step(&disk, &log).await.expect("readable");
    }
    let standby = standby.verify(&disk, &log).await.expect("compacted before the replay");
    log.compact(&[1]);
    let loaded = load(&disk, &log, Some(standby), Config::default(), 0).await;
    assert_eq!(loaded.expect("compacted behind the replay").1.records, 1);
    host.stop();
}
