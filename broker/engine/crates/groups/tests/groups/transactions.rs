//! Transactional offsets become visible atomically with the commit marker, also after a reload.

use std::collections::VecDeque;

use bytes::Bytes;
use headrace_groups::records::Record;
use headrace_groups::{
    Config, Coordinator, Effect, GroupRequestContext, Request, Response, TransactionalOffsets,
    WriteError,
};
use headrace_wire::marker::Marker;
use headrace_wire::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headrace_wire::messages::offset_delete::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use headrace_wire::messages::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use headrace_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use headrace_wire::messages::{
    ConsumerGroupHeartbeatRequest, OffsetCommitRequest, OffsetDeleteRequest, TxnOffsetCommitRequest,
};
use headrace_wire::ErrorCode;
use proptest::prelude::*;
use uuid::Uuid;

/// A record, with its producer ID if it is transactional, or a marker.
#[derive(Clone)]
enum LogEntry {
    Record(Option<i64>, Bytes, Option<Bytes>),
    Marker(Marker),
}

struct Harness {
    coordinator: Coordinator,
    log: Vec<LogEntry>,
    outcome: Result<(), WriteError>,
}

impl Harness {
    fn new() -> Harness {
        Harness {
            coordinator: Coordinator::new(Config::default(), 0),
            log: Vec::new(),
            outcome: Ok(()),
        }
    }

    fn send(&mut self, request: Request) -> Response {
        let caller = GroupRequestContext {
            token: 1,
            version: 5,
            client_id: String::new(),
            client_host: String::new(),
            uuid: Uuid::nil(),
            topic_filter: None,
        };
        let effects = self.coordinator.handle(1_000, caller, request);
        self.apply(effects).expect("a response")
    }

    /// Applies effects and returns the last response.
    fn apply(&mut self, effects: Vec<Effect>) -> Option<Response> {
        let mut queue = VecDeque::from(effects);
        let mut last_response = None;
        while let Some(effect) = queue.pop_front() {
            let (write, outcome) = match effect {
                Effect::Reply { response, .. } => {
                    last_response = Some(response);
                    continue;
                }
                Effect::AppendTransactional { write, producer_id, records, .. } => {
                    if self.outcome.is_ok() {
                        self.record(Some(producer_id), records);
                    }
                    (write, self.outcome)
                }
                Effect::AppendMarker { write, marker, .. } => {
                    if self.outcome.is_ok() {
                        self.log.push(LogEntry::Marker(marker));
                    }
                    (write, self.outcome)
                }
                Effect::Append { write, records } => {
                    self.record(None, records);
                    (write, Ok(()))
                }
            };
            queue.extend(self.coordinator.appended(1_000, write, outcome));
        }
        last_response
    }

    fn record(&mut self, producer: Option<i64>, records: Vec<Record>) {
        self.log.extend(records.into_iter().map(|r| LogEntry::Record(producer, r.key, r.value)));
    }

    fn commit(&mut self, producer_id: i64, offset: i64, generation_id: i32) -> i16 {
        self.commit_to(0, producer_id, offset, generation_id)
    }

    fn commit_to(&mut self, partition: i32, producer_id: i64, offset: i64, generation: i32) -> i16 {
        let request = TxnOffsetCommitRequest {
            group_id: "g".into(),
            producer_id,
            generation_id_or_member_epoch: generation,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: "t".into(),
                partitions: vec![TxnOffsetCommitRequestPartition {
                    partition_index: partition,
                    committed_offset: offset,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let commit = TransactionalOffsets { request, topic_ids: Vec::new(), verified: None };
        match self.send(Request::TxnOffsetCommit(commit)) {
            Response::TxnOffsetCommit(response) => response.topics[0].partitions[0].error_code,
            other => panic!("{other:?}"),
        }
    }

    fn end(&mut self, producer_id: i64, commit: bool) -> ErrorCode {
        let marker = Marker {
            producer_id,
            producer_epoch: 1,
            commit,
            coordinator_epoch: 0,
            decided_ms: None,
        };
        match self.send(Request::EndTransaction {
            marker,
            transaction_v2: true,
            began_before: None,
        }) {
            Response::TransactionEnded(code) => code,
            other => panic!("{other:?}"),
        }
    }

    /// Commits an offset outside a transaction.
    fn commit_direct(&mut self, partition: i32, offset: i64) -> i16 {
        let request = OffsetCommitRequest {
            group_id: "g".into(),
            generation_id_or_member_epoch: -1,
            retention_time_ms: -1,
            topics: vec![OffsetCommitRequestTopic {
                name: "t".into(),
                partitions: vec![OffsetCommitRequestPartition {
                    partition_index: partition,
                    committed_offset: offset,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        match self.send(Request::OffsetCommit(request)) {
            Response::OffsetCommit(response) => response.topics[0].partitions[0].error_code,
            other => panic!("{other:?}"),
        }
    }

    fn delete(&mut self) {
        let response = self.send(Request::Delete("g".into()));
        assert!(matches!(response, Response::Delete(_)), "{response:?}");
    }

    fn delete_offset(&mut self, partition: i32) -> i16 {
        let request = OffsetDeleteRequest {
            group_id: "g".into(),
            topics: vec![OffsetDeleteRequestTopic {
                name: "t".into(),
                partitions: vec![OffsetDeleteRequestPartition { partition_index: partition }],
            }],
        };
        match self.send(Request::DeleteOffsets(request)) {
            Response::DeleteOffsets(response) if response.error_code != 0 => response.error_code,
            Response::DeleteOffsets(response) => response.topics[0].partitions[0].error_code,
            other => panic!("{other:?}"),
        }
    }

    fn fetch(&mut self, stable: bool) -> (i64, i16) {
        self.fetch_from(0, stable)
    }

    fn fetch_from(&mut self, partition: i32, stable: bool) -> (i64, i16) {
        let group = OffsetFetchRequestGroup {
            group_id: "g".into(),
            topics: Some(vec![OffsetFetchRequestTopics {
                name: "t".into(),
                partition_indexes: vec![partition],
                ..Default::default()
            }]),
            ..Default::default()
        };
        let request = match stable {
            true => Request::StableOffsetFetch(group),
            false => Request::OffsetFetch(group),
        };
        match self.send(request) {
            Response::OffsetFetch(group) => {
                let fetched = &group.topics[0].partitions[0];
                (fetched.committed_offset, fetched.error_code)
            }
            other => panic!("{other:?}"),
        }
    }

    /// Simulates compaction: before the first open transaction, keeps only markers and the latest
    /// committed record of each key.
    fn compact(&mut self) {
        let txn_outcome = |from: usize, producer: i64| {
            self.log[from..].iter().find_map(|entry| match entry {
                LogEntry::Marker(marker) if marker.producer_id == producer => Some(marker.commit),
                _ => None,
            })
        };
        let is_open = |index: &usize| match &self.log[*index] {
            LogEntry::Record(Some(producer), ..) => txn_outcome(*index, *producer).is_none(),
            _ => false,
        };
        let stable = (0..self.log.len()).find(is_open).unwrap_or(self.log.len());
        let is_committed = |index: usize| match &self.log[index] {
            LogEntry::Record(Some(producer), ..) => txn_outcome(index, *producer) == Some(true),
            LogEntry::Record(None, ..) => true,
            LogEntry::Marker(_) => false,
        };
        let key_of = |index: usize| match &self.log[index] {
            LogEntry::Record(_, key, _) => Some(key.clone()),
            LogEntry::Marker(_) => None,
        };
        let is_retained = |index: usize| match key_of(index) {
            Some(_) if index >= stable => true,
            Some(key) => {
                let newer =
                    |later: usize| is_committed(later) && key_of(later).as_ref() == Some(&key);
                is_committed(index) && !(index + 1..stable).any(newer)
            }
            None => true,
        };
        let kept = (0..self.log.len())
            .filter(|&index| is_retained(index))
            .map(|index| self.log[index].clone());
        self.log = kept.collect();
    }

    /// Replaces the coordinator with one loaded from the log.
    fn fail_over(&mut self) {
        self.coordinator = Coordinator::new(Config::default(), 0);
        for entry in &self.log {
            match entry {
                LogEntry::Record(producer, key, value) => {
                    let loaded = match producer {
                        Some(producer) => {
                            self.coordinator.load_transactional(*producer, key, value.as_deref())
                        }
                        None => self.coordinator.load(key, value.as_deref()),
                    };
                    loaded.expect("valid record");
                }
                LogEntry::Marker(marker) => self.coordinator.load_marker(marker),
            }
        }
        self.coordinator.loaded(2_000);
    }
}

const UNSTABLE: i16 = ErrorCode::UnstableOffsetCommit.code();

#[test]
fn offsets_are_visible_only_after_commit_marker() {
    let mut harness = Harness::new();
    assert_eq!(harness.commit(7, 10, -1), 0);
    assert_eq!(harness.fetch(false), (-1, 0));
    assert_eq!(harness.fetch(true), (-1, UNSTABLE));
    harness.fail_over();
    assert_eq!(harness.fetch(true), (-1, UNSTABLE), "still pending after failover");
    assert_eq!(harness.end(7, true), ErrorCode::None);
    assert_eq!(harness.fetch(true), (10, 0));
    assert_eq!(harness.commit(7, 20, -1), 0);
    assert_eq!((harness.fetch(false), harness.fetch(true)), ((10, 0), (-1, UNSTABLE)));
    assert_eq!(harness.end(8, true), ErrorCode::None, "marker of another producer");
    assert_eq!(harness.fetch(true), (-1, UNSTABLE));
    assert_eq!(harness.end(7, false), ErrorCode::None);
    assert_eq!(harness.fetch(true), (10, 0), "aborted");
    harness.fail_over();
    assert_eq!(harness.fetch(true), (10, 0));
}

#[test]
fn failed_requests_leave_state_unchanged() {
    let mut harness = Harness::new();
    assert_eq!(harness.commit(7, 10, 3), ErrorCode::IllegalGeneration.code(), "no such group");
    harness.outcome = Err(WriteError::Producer(ErrorCode::InvalidProducerEpoch));
    assert_eq!(harness.commit(7, 10, -1), ErrorCode::InvalidProducerEpoch.code());
    assert_eq!(harness.fetch(true), (-1, 0));
    harness.outcome = Ok(());
    assert_eq!(harness.commit(7, 10, -1), 0);
    harness.outcome = Err(WriteError::NotAvailable);
    assert_eq!(harness.end(7, true), ErrorCode::CoordinatorNotAvailable);
    assert_eq!(harness.fetch(true), (-1, UNSTABLE), "pending until the marker is retried");
}

/// Transactional commits are validated against the member epoch (KIP-848).
#[test]
fn commit_requires_current_member_epoch() {
    let mut harness = Harness::new();
    let join = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let Response::ConsumerHeartbeat(joined) = harness.send(Request::ConsumerHeartbeat(join)) else {
        panic!("expected ConsumerHeartbeat");
    };
    assert_eq!((joined.error_code, joined.member_epoch), (0, 1));
    let mut commit = |member: &str, epoch| {
        let request = TxnOffsetCommitRequest {
            group_id: "g".into(),
            producer_id: 1,
            generation_id_or_member_epoch: epoch,
            member_id: member.into(),
            topics: vec![TxnOffsetCommitRequestTopic {
                name: "t".into(),
                partitions: vec![Default::default()],
                ..Default::default()
            }],
            ..Default::default()
        };
        let commit = TransactionalOffsets { request, topic_ids: Vec::new(), verified: None };
        let Response::TxnOffsetCommit(response) = harness.send(Request::TxnOffsetCommit(commit))
        else {
            panic!("expected TxnOffsetCommit");
        };
        response.topics[0].partitions[0].error_code
    };
    assert_eq!(commit("m", 1), 0);
    assert_eq!(commit("", -1), 0, "no member identity");
    assert_eq!(commit("m", 0), ErrorCode::IllegalGeneration.code());
    assert_eq!(commit("m", 2), ErrorCode::IllegalGeneration.code());
    assert_eq!(commit("other", 1), ErrorCode::UnknownMemberId.code());
}

/// As in Apache Kafka, record order wins over marker order.
#[test]
fn later_commit_supersedes_earlier_transaction() {
    let mut harness = Harness::new();
    assert_eq!(harness.commit(7, 10, -1), 0);
    assert_eq!(harness.commit_direct(0, 30), 0);
    assert_eq!((harness.fetch(false), harness.fetch(true)), ((30, 0), (-1, UNSTABLE)), "7 is open");
    assert_eq!(harness.end(7, true), ErrorCode::None);
    assert_eq!(harness.fetch(true), (30, 0));

    assert_eq!(harness.commit(7, 40, -1), 0);
    assert_eq!(harness.commit(8, 50, -1), 0);
    assert_eq!(harness.end(8, true), ErrorCode::None);
    assert_eq!(harness.end(7, true), ErrorCode::None);
    assert_eq!(harness.fetch(true), (50, 0));

    assert_eq!(harness.commit(7, 60, -1), 0);
    assert_eq!(harness.commit_direct(0, 50), 0, "an unchanged offset must still be written");
    assert_eq!(harness.end(7, true), ErrorCode::None);
    assert_eq!(harness.fetch(true), (50, 0));

    assert_eq!(harness.commit(7, 70, -1), 0);
    harness.delete();
    assert_eq!(harness.end(7, true), ErrorCode::None);
    assert_eq!(harness.fetch(true), (-1, 0), "deleted with its group");
}

/// A deletion affects the pending offsets written before it, but not later ones.
#[test]
fn commit_marker_does_not_restore_deleted_offsets() {
    let mut harness = Harness::new();
    assert_eq!(harness.delete_offset(0), ErrorCode::GroupIdNotFound.code());
    assert_eq!(harness.commit_to(0, 7, 10, -1), 0);
    assert_eq!(harness.commit_to(1, 7, 11, -1), 0);
    assert_eq!(harness.delete_offset(0), 0, "a pending offset can be deleted");
    assert_eq!(harness.fetch_from(0, true), (-1, 0), "no longer pending");
    assert_eq!(harness.fetch_from(1, true), (-1, UNSTABLE));
    harness.fail_over();
    assert_eq!(
        (harness.fetch_from(0, true), harness.fetch_from(1, true)),
        ((-1, 0), (-1, UNSTABLE))
    );
    assert_eq!(harness.end(7, true), ErrorCode::None);
    assert_eq!((harness.fetch_from(0, true), harness.fetch_from(1, true)), ((-1, 0), (11, 0)));

    assert_eq!(harness.commit(7, 20, -1), 0);
    assert_eq!(harness.delete_offset(0), 0);
    assert_eq!(harness.commit(7, 21, -1), 0);
    assert_eq!(harness.end(7, true), ErrorCode::None);
    assert_eq!(harness.fetch(true), (21, 0));

    assert_eq!(harness.commit(7, 30, -1), 0);
    let effects = harness.coordinator.topics_deleted(&[("t".to_owned(), Uuid::nil())]);
    harness.apply(effects);
    assert_eq!(harness.end(7, true), ErrorCode::None);
    assert_eq!(harness.fetch(true), (-1, 0), "deleted with its topic");
}

#[test]
fn offset_with_pending_commit_does_not_expire() {
    let mut harness = Harness::new();
    assert_eq!((harness.commit_direct(0, 10), harness.commit_direct(1, 11)), (0, 0));
    assert_eq!(harness.commit(7, 20, -1), 0);
    let effects = harness.coordinator.tick(1_000 + 2 * Config::default().offsets_retention_ms);
    harness.apply(effects);
    assert_eq!((harness.fetch_from(0, false), harness.fetch_from(1, false)), ((10, 0), (-1, 0)));
    assert_eq!(harness.end(7, true), ErrorCode::None);
    assert_eq!(harness.fetch(true), (20, 0));
    let effects = harness.coordinator.tick(1_000 + 4 * Config::default().offsets_retention_ms);
    harness.apply(effects);
    assert_eq!(harness.fetch(true), (-1, 0), "expires once no commit is pending");
}

#[derive(Clone, Debug)]
enum Step {
    Transactional { producer: i64, partition: i32 },
    Plain { partition: i32 },
    End { producer: i64, commit: bool },
    DeleteOffset { partition: i32 },
    Delete,
}

fn step() -> impl Strategy<Value = Step> {
    let (producer, partition) = (1i64..4, 0i32..2);
    prop_oneof![
        4 => (producer.clone(), partition.clone())
            .prop_map(|(producer, partition)| Step::Transactional { producer, partition }),
        3 => partition.clone().prop_map(|partition| Step::Plain { partition }),
        1 => partition.prop_map(|partition| Step::DeleteOffset { partition }),
        3 => (producer, any::<bool>())
            .prop_map(|(producer, commit)| Step::End { producer, commit }),
        1 => Just(Step::Delete),
    ]
}

proptest! {
    /// The offsets are the same in memory, after a reload, and after reloading a compacted log.
    #[test]
    fn offsets_survive_reload_and_compaction(steps in prop::collection::vec(step(), 1..40)) {
        let mut harness = Harness::new();
        for (n, step) in steps.into_iter().enumerate() {
            let offset = n as i64;
            match step {
                Step::Transactional { producer, partition } => {
                    prop_assert_eq!(harness.commit_to(partition, producer, offset, -1), 0);
                }
                Step::Plain { partition } => {
                    prop_assert_eq!(harness.commit_direct(partition, offset), 0);
                }
                Step::End { producer, commit } => {
                    prop_assert_eq!(harness.end(producer, commit), ErrorCode::None);
                }
                Step::DeleteOffset { partition } => {
                    harness.delete_offset(partition);
                }
                Step::Delete => harness.delete(),
            }
        }
        let fetch_all = |harness: &mut Harness| {
            let queries = [(0, false), (0, true), (1, false), (1, true)];
            queries.map(|(partition, stable)| harness.fetch_from(partition, stable))
        };
        let expected = fetch_all(&mut harness);
        harness.fail_over();
        prop_assert_eq!(fetch_all(&mut harness), expected, "from the log");
        harness.compact();
        harness.fail_over();
        prop_assert_eq!(fetch_all(&mut harness), expected, "from the compacted log");
    }
}
