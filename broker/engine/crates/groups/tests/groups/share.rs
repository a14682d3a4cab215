//! Table-driven and randomized tests of share groups.

use std::collections::{BTreeMap, BTreeSet};

use headrace_groups::records::Record;
use headrace_groups::share::{
    assign, AcquireLimits, DeadLetter, DeadLetterCause, GroupsConfig, Heartbeat, MemberKey,
    Sessions, ShareGroups, SharePartition, SharePartitionLimits, ShareStates, StateBatch, StateKey,
    StateUpdate, StateWrite, CLOSE, OPEN,
};
use headrace_wire::messages::share_acknowledge::AcknowledgementBatch;
use headrace_wire::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use headrace_wire::{ErrorCode, Str};
use proptest::prelude::*;
use uuid::Uuid;

pub const LIMITS: SharePartitionLimits = SharePartitionLimits {
    max_deliveries: 3,
    window: 20,
    lock_ms: 1_000,
    dead_letters: false,
    backoff_ms: 0,
    max_backoff_ms: 0,
    delay_ms: 0,
};
const LARGE_FETCH: AcquireLimits =
    AcquireLimits { max_records: 100, strict: false, range_size: 100, joins: false };

pub fn acks(first_offset: i64, last_offset: i64, types: &[i8]) -> Vec<AcknowledgementBatch> {
    let acknowledge_types = types.to_vec();
    vec![AcknowledgementBatch { first_offset, last_offset, acknowledge_types }]
}

/// Acquires from one batch and returns each range's offsets and delivery count.
fn acquire(window: &mut SharePartition, member: &str, batch: (i64, i64)) -> Vec<(i64, i64, i16)> {
    let from = window.next_fetch().expect("window is not full");
    let ranges = window.acquire(member, (from, batch.1 + 1), &[batch], LARGE_FETCH, 0);
    ranges.iter().map(|r| (r.first_offset, r.last_offset, r.delivery_count)).collect()
}

/// Settles an update as durable and returns what it wrote.
fn durable(
    window: &mut SharePartition,
    update: Result<StateUpdate, ErrorCode>,
) -> (i64, i32, Vec<StateBatch>) {
    let update = update.expect("accepted");
    let written = (update.start, update.complete, update.batches.clone());
    window.settle(update, true);
    written
}

#[test]
fn acknowledgments_update_record_state() {
    let mut window = SharePartition::new(LIMITS, 0, &[], 0);
    assert_eq!(acquire(&mut window, "a", (0, 9)), [(0, 9, 1)]);
    // Accept 0-3, release 4-5, reject 6, gap 7; 8 and 9 stay acquired.
    let update = window.acknowledge("a", &acks(0, 7, &[1, 1, 1, 1, 2, 2, 3, 0]), 0);
    let written = durable(&mut window, update);
    assert_eq!((written.0, written.1), (4, 2));
    let states: Vec<_> =
        written.2.iter().map(|b| (b.first_offset, b.last_offset, b.delivery_state)).collect();
    assert_eq!(states, [(4, 5, 0), (6, 7, 4)]);
    assert_eq!(window.next_fetch(), Some(4));
    assert_eq!(acquire(&mut window, "b", (0, 9)), [(4, 5, 2)], "released records are redelivered");
    let rejected = |window: &mut SharePartition, member, from, to, types: &[i8]| {
        window.acknowledge(member, &acks(from, to, types), 0).expect_err("rejected")
    };
    for (member, from, to, types, code) in [
        ("a", 4, 5, &[1][..], ErrorCode::InvalidRecordState),
        ("b", 4, 8, &[1], ErrorCode::InvalidRecordState),
        ("b", 6, 6, &[1], ErrorCode::InvalidRecordState),
        ("b", 4, 5, &[1, 1, 1], ErrorCode::InvalidRequest),
        ("b", 4, 5, &[9], ErrorCode::InvalidRequest),
        ("b", 5, 4, &[1], ErrorCode::InvalidRequest),
        ("b", 4, 100, &[1], ErrorCode::InvalidRequest),
        ("b", 4, 5, &[], ErrorCode::InvalidRequest),
    ] {
        assert_eq!(rejected(&mut window, member, from, to, types), code, "{member} {from}-{to}");
    }
    let before_the_window =
        window.acknowledge("a", &acks(0, 3, &[1]), 0).expect("ignored silently");
    assert!(before_the_window.is_empty());
}

#[test]
fn failed_write_rolls_back_acknowledgment() {
    let mut window = SharePartition::new(LIMITS, 5, &[], 0);
    acquire(&mut window, "a", (5, 6));
    let update = window.acknowledge("a", &acks(5, 6, &[1]), 0).expect("accepted");
    let twice = window.acknowledge("a", &acks(5, 6, &[1]), 0).expect_err("write in flight");
    assert_eq!((twice, window.start()), (ErrorCode::InvalidRecordState, 5));
    window.settle(update, false);
    let update = window.acknowledge("a", &acks(5, 6, &[1]), 0).expect("still acquired");
    window.settle(update, true);
    assert_eq!((window.start(), window.end()), (7, 7));
}

#[test]
fn locks_renew_and_expire_until_delivery_limit() {
    let mut window = SharePartition::new(LIMITS, 0, &[], 0);
    for round in 1..=3 {
        assert_eq!(acquire(&mut window, "a", (0, 0)), [(0, 0, round)]);
        assert!(window.expire(999).is_none());
        let renewed = window.acknowledge("a", &acks(0, 0, &[4]), 500).expect("renewed");
        assert!(renewed.is_empty() && window.expire(1_400).is_none());
        let update = window.expire(1_500).expect("lock expired");
        window.settle(update, true);
    }
    assert_eq!((window.start(), window.next_fetch()), (1, Some(1)), "the limit is reached");
}

#[test]
fn dead_letters_stay_in_flight_until_archived() {
    let limits = SharePartitionLimits { max_deliveries: 2, dead_letters: true, ..LIMITS };
    let mut window = SharePartition::new(limits, 0, &[], 0);
    acquire(&mut window, "a", (0, 3));
    // Reject 0, gap 1, release 2, accept 3.
    let all = acks(0, 3, &[3, 0, 2, 1]);
    let failed = window.acknowledge("a", &all, 0).expect("accepted");
    assert_eq!(window.dead_letters().count(), 0, "the rejection is not durable yet");
    window.settle(failed, false);
    assert_eq!(window.dead_letters().count(), 0, "the rejection was rolled back");
    let update = window.acknowledge("a", &all, 0);
    let (start, _, mut batches) = durable(&mut window, update);
    assert_eq!(acquire(&mut window, "a", (0, 3)), [(2, 2, 2)]);
    let update = window.expire(1_000).expect("lock expired");
    batches[2] = durable(&mut window, Ok(update)).2[0];
    let letters = [
        DeadLetter { offset: 0, deliveries: 1, cause: DeadLetterCause::Rejected },
        DeadLetter { offset: 2, deliveries: 2, cause: DeadLetterCause::DeliveryLimit },
    ];
    let after_failover = SharePartition::new(limits, start, &batches, 0);
    for mut window in [window, after_failover] {
        assert_eq!(window.dead_letters().collect::<Vec<_>>(), letters);
        assert_eq!((window.start(), window.next_fetch()), (0, Some(4)));
        let update = window.archive(&letters);
        assert_eq!(durable(&mut window, Ok(update)).0, 4);
        assert_eq!(window.dead_letters().count(), 0);
    }
}

#[test]
fn lost_session_releases_all_records() {
    let mut window = SharePartition::new(LIMITS, 0, &[], 0);
    acquire(&mut window, "a", (0, 3));
    assert!(window.release("b", 0).is_none());
    let update = window.release("a", 0).expect("four records");
    assert_eq!(window.next_fetch(), Some(4), "unavailable until the write completes");
    window.settle(update, false);
    assert_eq!(acquire(&mut window, "b", (0, 3)), [(0, 3, 2)], "released despite the failed write");
}

#[test]
fn acquire_respects_fetch_and_window_limits() {
    let batches = [(0, 4), (5, 9), (10, 14), (15, 19), (20, 24)];
    let ranges = |acquire_limits| {
        let mut window = SharePartition::new(LIMITS, 0, &[], 0);
        let acquired = window.acquire("a", (0, 25), &batches, acquire_limits, 0);
        acquired.iter().map(|r| (r.first_offset, r.last_offset)).collect::<Vec<_>>()
    };
    let acquire_limits = |max_records, strict, range_size| AcquireLimits {
        max_records,
        strict,
        range_size,
        joins: false,
    };
    assert_eq!(ranges(acquire_limits(7, false, 100)), [(0, 9)], "whole batches");
    assert_eq!(ranges(acquire_limits(7, true, 100)), [(0, 6)], "strict limit");
    assert_eq!(ranges(acquire_limits(100, false, 10)), [(0, 9), (10, 19)], "window limit");
    let mut window = SharePartition::new(LIMITS, 0, &[], 0);
    window.acquire("a", (0, 25), &batches, LARGE_FETCH, 0);
    assert_eq!(window.next_fetch(), None, "full");
}

/// Returns the ranges delivered to a member that releases every record it gets.
fn failures(max_deliveries: i16, batches: &[(i64, i64)]) -> Vec<(i64, i64, i16)> {
    let limits = SharePartitionLimits { max_deliveries, window: 1_000, ..LIMITS };
    let mut window = SharePartition::new(limits, 0, &[], 0);
    let end = batches.last().map_or(0, |(_, last)| last + 1);
    let mut delivered = Vec::new();
    while let Some(from) = window.next_fetch().filter(|from| *from < end) {
        let read: Vec<_> = batches.iter().copied().filter(|(_, last)| *last >= from).collect();
        let ranges = window.acquire("a", (from, end), &read, LARGE_FETCH, 0);
        let [range] = &ranges[..] else { panic!("one range at a time, not {ranges:?}") };
        delivered.push((range.first_offset, range.last_offset, range.delivery_count));
        let update = window.release("a", 0).expect("records are acquired");
        window.settle(update, true);
    }
    delivered
}

/// Matches Apache Kafka 4.2 and later.
#[test]
fn repeated_failures_shrink_deliveries() {
    let one_by_one =
        |first: i64, last: i64, count| (first..=last).map(move |offset| (offset, offset, count));
    let mut expected = vec![(0, 99, 1), (0, 99, 2), (0, 99, 3), (0, 49, 4)];
    expected.extend(one_by_one(0, 49, 5));
    expected.push((50, 99, 4));
    expected.extend(one_by_one(50, 99, 5));
    assert_eq!(failures(5, &[(0, 99)]), expected);
    let small: Vec<_> = (0..100).map(|offset| (offset, offset)).collect();
    assert_eq!(failures(5, &small), expected, "independent of producer batching");

    let halves = failures(10, &[(0, 63)]);
    let whole: Vec<_> = (1..=5).map(|count| (0, 63, count)).collect();
    assert_eq!(halves[..5], whole);
    assert_eq!(halves[5..10], [(0, 31, 6), (0, 15, 7), (0, 7, 8), (0, 3, 9), (0, 0, 10)]);
    assert_eq!(halves[10..14], [(1, 1, 10), (2, 2, 10), (3, 3, 10), (4, 7, 9)]);
    assert_eq!(failures(2, &[(0, 9)]), [(0, 9, 1), (0, 9, 2)], "limit too low to throttle");
}

#[test]
fn poison_record_is_archived_alone() {
    const POISON: i64 = 7;
    let limits = SharePartitionLimits { max_deliveries: 5, window: 1_000, ..LIMITS };
    let mut window = SharePartition::new(limits, 0, &[], 0);
    let mut processed = Vec::new();
    while let Some(from) = window.next_fetch().filter(|from| *from < 20) {
        let read: Vec<_> = [(0, 9), (10, 19)].into_iter().filter(|b| b.1 >= from).collect();
        let ranges = window.acquire("a", (from, 20), &read, LARGE_FETCH, 0);
        let offsets = ranges.iter().flat_map(|range| range.first_offset..=range.last_offset);
        let offsets: Vec<i64> = offsets.collect();
        let update = if offsets.contains(&POISON) {
            window.release("a", 0).expect("records are acquired")
        } else {
            let batches: Vec<_> =
                offsets.iter().flat_map(|offset| acks(*offset, *offset, &[1])).collect();
            processed.extend(offsets);
            window.acknowledge("a", &batches, 0).expect("records are acquired")
        };
        window.settle(update, true);
    }
    processed.sort_unstable();
    assert_eq!(processed, (0..20).filter(|offset| *offset != POISON).collect::<Vec<_>>());
}

#[test]
fn offsets_missing_from_log_are_skipped() {
    let mut window = SharePartition::new(LIMITS, 0, &[], 0);
    let acquired = window.acquire("a", (0, 12), &[(3, 4), (8, 8)], LARGE_FETCH, 0);
    let ranges: Vec<_> = acquired.iter().map(|r| (r.first_offset, r.last_offset)).collect();
    assert_eq!((ranges, window.next_fetch()), (vec![(3, 4), (8, 8)], Some(12)));
    let update = window.acknowledge("a", &acks(3, 4, &[2]), 0).expect("released");
    window.settle(update, true);
    window.trim(4);
    assert_eq!((window.start(), window.next_fetch()), (4, Some(4)));
    assert!(window.acquire("a", (4, 8), &[], LARGE_FETCH, 0).is_empty(), "only a marker was read");
    assert_eq!(window.next_fetch(), Some(12));
    window.trim(30);
    assert_eq!((window.start(), window.end()), (8, 30), "offset 8 is still acquired");
}

#[test]
fn sessions_track_epochs_and_partitions() {
    let mut sessions = Sessions::new(2);
    let key = |member: &str| MemberKey { group: "g".into(), member: member.into() };
    assert_eq!(sessions.advance(&key("a"), 1, 7), Err(ErrorCode::ShareSessionNotFound));
    assert_eq!(sessions.advance(&key("a"), OPEN, 7), Ok(()));
    assert_eq!(sessions.advance(&key("a"), 2, 7), Err(ErrorCode::InvalidShareSessionEpoch));
    assert_eq!(sessions.advance(&key("a"), 1, 7), Ok(()));
    assert_eq!(sessions.advance(&key("b"), OPEN, 8), Ok(()));
    assert_eq!(sessions.advance(&key("c"), OPEN, 8), Err(ErrorCode::ShareSessionLimitReached));
    let (p0, p1) = ((Uuid::from_u128(1), 0), (Uuid::from_u128(1), 1));
    sessions.update_partitions(&key("a"), [p0, p1], []);
    let (first, second) = (sessions.partitions(&key("a")), sessions.partitions(&key("a")));
    assert!(first.len() == 2 && first != second, "partition order rotates");
    sessions.update_partitions(&key("a"), [], [p0]);
    assert_eq!(sessions.partitions(&key("a")), [p1]);
    assert_eq!(sessions.disconnected(8), [key("b")]);
    assert_eq!(sessions.advance(&key("a"), CLOSE, 7), Ok(()));
    assert!(sessions.close(&key("a")) && !sessions.has_group("g"));
}

#[test]
fn assignor_covers_all_members_and_partitions() {
    for members in 1..8usize {
        for partitions in 1..8i32 {
            let subscription: BTreeSet<String> = ["t".to_owned()].into();
            let names: Vec<String> = (0..members).map(|n| format!("m{n}")).collect();
            let subscriptions = names.iter().map(|name| (&**name, &subscription)).collect();
            let assignments = assign(&subscriptions, &|_| Some((Uuid::from_u128(9), partitions)));
            let sizes: Vec<usize> =
                assignments.values().map(|topics| topics.values().map(Vec::len).sum()).collect();
            let assigned: BTreeSet<i32> =
                assignments.values().flat_map(|t| t.values()).flatten().copied().collect();
            assert_eq!(assigned, (0..partitions).collect(), "{members} {partitions}");
            let (min, max) = (sizes.iter().min(), sizes.iter().max());
            assert!(min >= Some(&1) && max <= min.map(|n| n + 1).as_ref(), "{sizes:?}");
        }
    }
}

/// Share groups and their log.
#[derive(Default)]
struct Groups {
    groups: ShareGroups,
    log: Vec<Record>,
}

const CONFIG: GroupsConfig =
    GroupsConfig { session_timeout_ms: 100, heartbeat_interval_ms: 10, max_members: 2 };

fn topics(name: &str) -> Option<(Uuid, i32)> {
    (name == "t").then(|| (Uuid::from_u128(5), 4))
}

impl Groups {
    fn heartbeat(
        &mut self,
        now_ms: i64,
        member: &str,
        member_epoch: i32,
        names: Option<&[&str]>,
    ) -> Result<ShareGroupHeartbeatResponse, ErrorCode> {
        let request = ShareGroupHeartbeatRequest {
            group_id: Str::from("g"),
            member_id: Str::from(member),
            member_epoch,
            subscribed_topic_names: names.map(|n| n.iter().map(|n| Str::from(*n)).collect()),
            ..Default::default()
        };
        let heartbeat =
            Heartbeat { request, client_id: "c".into(), client_host: "/127.0.0.1".into() };
        let outcome = self.groups.heartbeat(now_ms, &heartbeat, &CONFIG, &topics);
        let (mut records, response) = outcome.map_err(|rejected| rejected.0)?;
        self.log.append(&mut records);
        Ok(response)
    }

    /// Rebuilds the groups from the log, as after a failover.
    fn reloaded(&self) -> ShareGroups {
        let mut groups = ShareGroups::default();
        for record in &self.log {
            groups.load(&record.key, record.value.as_ref());
        }
        groups
    }
}

fn partitions(response: &ShareGroupHeartbeatResponse) -> Option<Vec<i32>> {
    let assignment = response.assignment.as_ref()?;
    Some(assignment.topic_partitions.iter().flat_map(|t| t.partitions.clone()).collect())
}

#[test]
fn only_new_partitions_of_a_known_topic_start_at_zero_even_after_a_failover() {
    let (id, count) = topics("t").expect("exists");
    for (known, first) in [(None, count), (Some(id), 1), (Some(Uuid::max()), 0)] {
        let mut harness = Groups::default();
        let known = Vec::from_iter(known.map(|id| (id, "t".to_owned(), 0)));
        harness.log = harness.groups.initialize_partitions("g", &known);
        harness.heartbeat(0, "a", 0, Some(&["t"])).expect("joined");
        let expected: Vec<_> = (first..count).map(|partition| (id, partition)).collect();
        assert_eq!(harness.reloaded().partitions_to_start("g"), expected);
        harness.log.extend(harness.groups.mark_started("g", &expected));
        assert_eq!(harness.reloaded().partitions_to_start("g"), []);
    }
}

#[test]
fn a_late_first_initialization_skips_no_records() {
    let (mut states, key) = (ShareStates::default(), StateKey::default());
    for (state_epoch, offset, expected) in [(0, 0, 0), (0, 100, 0), (1, 100, 100)] {
        states.initialize(&key, state_epoch, offset, 0).expect("accepted");
        assert_eq!(states.get(&key).expect("exists").start_offset, expected);
    }
}

#[test]
fn members_join_expire_and_leave() {
    let mut harness = Groups::default();
    assert_eq!(harness.heartbeat(0, "a", 3, None).expect_err("new"), ErrorCode::GroupIdNotFound);
    assert_eq!(
        harness.heartbeat(0, "a", 0, None).expect_err("no topics"),
        ErrorCode::InvalidRequest
    );
    assert_eq!(
        harness.heartbeat(0, "", 0, Some(&["t"])).expect_err("id"),
        ErrorCode::InvalidRequest
    );
    let joined = harness.heartbeat(0, "a", 0, Some(&["t", "gone"])).expect("joined");
    assert_eq!((joined.member_epoch, partitions(&joined)), (1, Some(vec![0, 1, 2, 3])));
    let unchanged = harness.heartbeat(10, "a", 1, None).expect("valid heartbeat");
    assert_eq!((unchanged.member_epoch, partitions(&unchanged)), (1, None));
    let second = harness.heartbeat(20, "b", 0, Some(&["t"])).expect("joined");
    assert_eq!((second.member_epoch, partitions(&second).map(|p| p.len())), (2, Some(2)));
    assert_eq!(
        harness.heartbeat(20, "c", 0, Some(&["t"])).expect_err("full"),
        ErrorCode::GroupMaxSizeReached
    );
    assert_eq!(
        harness.heartbeat(20, "b", 7, None).expect_err("ahead"),
        ErrorCode::FencedMemberEpoch
    );
    let rebalanced = harness.heartbeat(30, "a", 1, None).expect("new assignment");
    assert_eq!((rebalanced.member_epoch, partitions(&rebalanced).map(|p| p.len())), (2, Some(2)));
    let retry = harness.heartbeat(31, "a", 1, None).expect("retry with previous epoch");
    assert_eq!((retry.member_epoch, partitions(&retry).map(|p| p.len())), (2, Some(2)));
    assert_eq!(harness.groups.list(), harness.reloaded().list());
    let snapshot = |groups: &ShareGroups| groups.describe("g", &|_| Some("t".into()));
    assert_eq!(snapshot(&harness.groups), snapshot(&harness.reloaded()), "state survives a reload");
    assert_eq!(harness.groups.check_empty("g"), Err(ErrorCode::NonEmptyGroup));
    let mut records = harness.groups.expire(125, &topics);
    harness.log.append(&mut records);
    assert_eq!(
        harness.heartbeat(126, "b", 2, None).expect_err("session expired"),
        ErrorCode::UnknownMemberId
    );
    let left = harness.heartbeat(126, "a", -1, None).expect("leaves");
    assert_eq!(left.member_epoch, -1);
    assert_eq!(harness.reloaded().list(), [("g".to_owned(), "Empty")]);
    assert_eq!(
        harness.reloaded().initialized_partitions("g").expect("group exists").len(),
        1,
        "share state is still tracked"
    );
    let mut records = harness.groups.delete("g").expect("empty");
    harness.log.append(&mut records);
    assert!(harness.reloaded().list().is_empty());
}

#[test]
fn stale_epochs_are_fenced() {
    let mut states = ShareStates::default();
    let key = StateKey { group: "g".into(), topic: Uuid::from_u128(1), partition: 0 };
    let write = |state_epoch, leader_epoch, start_offset| StateWrite {
        state_epoch,
        leader_epoch,
        start_offset,
        ..Default::default()
    };
    assert_eq!(states.write(&key, &write(0, 1, 5), 0), Err(ErrorCode::InvalidRequest), "unknown");
    assert_eq!(states.read(&key, 1, 0), Ok((Vec::new(), None)));
    states.initialize(&key, 2, 10, 0).expect("initialized");
    assert_eq!(states.initialize(&key, 1, 0, 0), Err(ErrorCode::FencedStateEpoch));
    let (records, state) = states.read(&key, 4, 0).expect("read");
    assert_eq!((records.len(), state.map(|state| state.start_offset)), (1, Some(10)));
    for (epochs, outcome) in [
        ((2, 3), Err(ErrorCode::FencedLeaderEpoch)),
        ((1, 4), Err(ErrorCode::FencedStateEpoch)),
        ((2, 4), Ok(())),
    ] {
        let written = states.write(&key, &write(epochs.0, epochs.1, 11), 0).map(|_| ());
        assert_eq!(written, outcome, "{epochs:?}");
    }
    assert_eq!(states.delete(&key).len(), 1);
    assert!(states.delete(&key).is_empty() && states.get(&key).is_none());
}

/// A share partition, its coordinator and a model of its consumers.
struct Harness {
    window: SharePartition,
    states: ShareStates,
    log: Vec<Record>,
    key: StateKey,
    leader_epoch: i32,
    now_ms: i64,
    /// The partition's log: one batch per produce request.
    batches: Vec<(i64, i64)>,
    /// The (member, offset) pairs that consumers currently hold.
    held: BTreeMap<(usize, i64), ()>,
    accepted: BTreeSet<i64>,
    /// Delivery counts since the last leader change, which may lose earlier ones.
    delivered: BTreeMap<i64, i16>,
    archived: BTreeSet<i64>,
    /// Delivery counts over the whole run.
    total_deliveries: BTreeMap<i64, i16>,
}

#[derive(Clone, Debug)]
enum Op {
    Produce(u8),
    Fetch { member: usize, records: u8, strict: bool },
    Acknowledge { member: usize, ack_type: i8, stride: u8, durable: bool },
    Leave(usize),
    Wait(u16),
    LeaderFailover,
    CoordinatorFailover,
}

fn op() -> impl Strategy<Value = Op> {
    let member = 0..3usize;
    prop_oneof![
        3 => (1..6u8).prop_map(Op::Produce),
        6 => (member.clone(), 1..12u8, any::<bool>())
            .prop_map(|(member, records, strict)| Op::Fetch { member, records, strict }),
        8 => (member.clone(), 0..5i8, 1..4u8, prop::bool::weighted(0.85))
            .prop_map(|(member, ack_type, stride, durable)| {
                Op::Acknowledge { member, ack_type, stride, durable }
            }),
        1 => member.prop_map(Op::Leave),
        2 => (1..1_500u16).prop_map(Op::Wait),
        1 => Just(Op::LeaderFailover),
        1 => Just(Op::CoordinatorFailover),
    ]
}

impl Harness {
    fn new() -> Harness {
        let key = StateKey { group: "g".into(), topic: Uuid::from_u128(1), partition: 0 };
        let mut states = ShareStates::default();
        let log = states.initialize(&key, 0, 0, 0).expect("fresh");
        Harness {
            window: SharePartition::new(LIMITS, 0, &[], 0),
            states,
            log,
            key,
            leader_epoch: 1,
            now_ms: 0,
            batches: Vec::new(),
            held: BTreeMap::new(),
            accepted: BTreeSet::new(),
            delivered: BTreeMap::new(),
            archived: BTreeSet::new(),
            total_deliveries: BTreeMap::new(),
        }
    }

    fn end(&self) -> i64 {
        self.batches.last().map_or(0, |(_, last)| last + 1)
    }

    fn write(&mut self, update: StateUpdate, durable: bool) {
        if durable {
            let write = StateWrite {
                state_epoch: 0,
                leader_epoch: self.leader_epoch,
                start_offset: update.start,
                complete: update.complete,
                batches: update.batches.clone(),
            };
            let records = self.states.write(&self.key, &write, self.now_ms).expect("not fenced");
            self.log.extend(records);
        }
        self.window.settle(update, durable);
    }

    fn fetch(&mut self, member: usize, max_records: usize, strict: bool) {
        let Some(from) = self.window.next_fetch() else { return };
        let read: Vec<_> = self.batches.iter().copied().filter(|(_, l)| *l >= from).collect();
        let acquire_limits = AcquireLimits { max_records, strict, range_size: 4, joins: false };
        let span = (from, self.end());
        let name = format!("m{member}");
        let acquired = self.window.acquire(&name, span, &read, acquire_limits, self.now_ms);
        let mut count = 0;
        let is_last = acquired.iter().any(|range| range.delivery_count == LIMITS.max_deliveries);
        for range in acquired {
            for offset in range.first_offset..=range.last_offset {
                count += 1;
                assert!(!self.accepted.contains(&offset), "{offset} redelivered after accept");
                assert!(!self.archived.contains(&offset), "{offset} redelivered after archive");
                assert!(range.delivery_count <= LIMITS.max_deliveries, "{offset} beyond its limit");
                assert!(!self.held.keys().any(|(_, held)| *held == offset), "{offset} held twice");
                let before = self.delivered.entry(offset).or_default();
                *before += 1;
                *self.total_deliveries.entry(offset).or_default() += 1;
                assert!(range.delivery_count >= *before, "{offset} delivery count is too low");
                self.held.insert((member, offset), ());
            }
        }
        assert!(!strict || count <= max_records);
        assert!(!is_last || count == 1, "a final attempt must contain one record");
    }

    fn acknowledge(&mut self, member: usize, ack_type: i8, stride: usize, durable: bool) {
        let held: Vec<i64> =
            self.held.keys().filter(|(m, _)| *m == member).map(|(_, offset)| *offset).collect();
        let offsets: Vec<i64> = held.into_iter().step_by(stride).collect();
        let batches: Vec<_> =
            offsets.iter().flat_map(|offset| acks(*offset, *offset, &[ack_type])).collect();
        let name = format!("m{member}");
        let update =
            self.window.acknowledge(&name, &batches, self.now_ms).expect("records are acquired");
        let persisted = !update.is_empty() && durable;
        self.write(update, durable);
        for offset in offsets.into_iter().filter(|_| persisted) {
            self.held.remove(&(member, offset));
            match ack_type {
                1 => drop(self.accepted.insert(offset)),
                0 | 3 => drop(self.archived.insert(offset)),
                _ => self.archive_if_exhausted(offset),
            }
        }
    }

    /// Marks a released record as archived if it reached the delivery limit.
    fn archive_if_exhausted(&mut self, offset: i64) {
        if self.delivered.get(&offset) == Some(&LIMITS.max_deliveries) {
            self.archived.insert(offset);
        }
    }

    fn release_held(&mut self, is_affected: impl Fn(usize) -> bool) {
        let lost: Vec<_> = self.held.keys().filter(|(m, _)| is_affected(*m)).copied().collect();
        for (member, offset) in lost {
            self.held.remove(&(member, offset));
            self.archive_if_exhausted(offset);
        }
    }

    fn step(&mut self, op: &Op) {
        match *op {
            Op::Produce(count) => {
                let first = self.end();
                self.batches.push((first, first + i64::from(count) - 1));
            }
            Op::Fetch { member, records, strict } => {
                self.fetch(member, usize::from(records), strict);
            }
            Op::Acknowledge { member, ack_type, stride, durable } => {
                self.acknowledge(member, ack_type, usize::from(stride), durable);
            }
            Op::Leave(member) => {
                if let Some(update) = self.window.release(&format!("m{member}"), self.now_ms) {
                    self.write(update, true);
                }
                self.release_held(|m| m == member);
            }
            Op::Wait(ms) => {
                self.now_ms += i64::from(ms);
                // Expire all locks at once, because the model does not track their deadlines.
                if let Some(update) = self.window.expire(self.now_ms + LIMITS.lock_ms) {
                    self.write(update, true);
                }
                self.release_held(|_| true);
            }
            Op::LeaderFailover => {
                self.leader_epoch += 1;
                let read = self.states.read(&self.key, self.leader_epoch, self.now_ms);
                let (records, state) = read.expect("newer");
                self.log.extend(records);
                let state = state.expect("initialized");
                self.window = SharePartition::new(LIMITS, state.start_offset, &state.batches, 0);
                self.held.clear();
                // Unacknowledged deliveries were not persisted.
                self.delivered.clear();
            }
            Op::CoordinatorFailover => {
                let before = self.states.get(&self.key).cloned();
                self.states = ShareStates::default();
                for record in &self.log {
                    self.states.load(&record.key, record.value.as_ref());
                }
                let reloaded = self.states.get(&self.key);
                let snapshot = |s: &headrace_groups::share::ShareState| {
                    (s.state_epoch, s.leader_epoch, s.start_offset, s.complete, s.batches.clone())
                };
                assert_eq!(
                    before.as_ref().map(snapshot),
                    reloaded.map(snapshot),
                    "state survives a reload"
                );
            }
        }
    }

    /// Consumes the remaining records and checks that none were lost.
    fn drain(&mut self) {
        self.step(&Op::Wait(2_000));
        for _ in 0..1_000 {
            self.fetch(0, 100, false);
            if self.held.is_empty() {
                break;
            }
            self.acknowledge(0, 1, 1, true);
        }
        let all: BTreeSet<i64> = (0..self.end()).collect();
        let completed: BTreeSet<i64> = self.accepted.union(&self.archived).copied().collect();
        let lost: Vec<_> = all.difference(&completed).collect();
        // After a failover, the model can miss that a record reached its delivery limit.
        let hit_limit =
            |offset: &i64| self.total_deliveries.get(offset) >= Some(&LIMITS.max_deliveries);
        assert!(lost.iter().all(|offset| hit_limit(offset)), "lost: {lost:?}");
        assert_eq!(self.window.start(), self.end());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn every_record_is_processed_or_redelivered(ops in prop::collection::vec(op(), 1..120)) {
        let mut harness = Harness::new();
        for op in &ops {
            harness.step(op);
        }
        harness.drain();
    }
}
