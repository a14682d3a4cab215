//! Each request in each state, for both transaction versions.

use crate::harness::{add, end, partitions, rejected, Harness, ID};
use headrace_txn::{Config, Coordinator, Producer, Request, Response, State, WriteError};
use headrace_wire::ErrorCode;

const V1: bool = false;
const V2: bool = true;

fn epoch(producer: Producer, by: i16) -> Producer {
    Producer { epoch: producer.epoch + by, ..producer }
}

/// Drives a transaction to `state` and returns the harness and the producer.
fn in_state(state: State, v2: bool) -> (Harness, Producer) {
    let mut harness = Harness::new();
    let producer = harness.init_producer();
    if state == State::Empty {
        return (harness, producer);
    }
    assert_eq!(harness.add(producer, &[0, 1], v2), Response::Added);
    if state == State::Ongoing {
        return (harness, producer);
    }
    let commit = matches!(state, State::PrepareCommit | State::CompleteCommit);
    let after = if v2 { epoch(producer, 1) } else { producer };
    assert_eq!(harness.end(producer, commit, v2), Response::Producer(after));
    if matches!(state, State::CompleteCommit | State::CompleteAbort) {
        let markers = harness.complete_markers();
        assert_eq!((markers.commit, markers.transaction_v2), (commit, v2));
        assert_eq!((markers.producer, markers.partitions), (after, partitions(&[0, 1])));
        harness.flush();
    }
    assert_eq!(harness.coordinator.state(ID), Some(state));
    (harness, producer)
}

#[test]
fn repeated_end_txn_v1() {
    use ErrorCode::{ConcurrentTransactions as Busy, InvalidTxnState as Invalid, None as Success};
    for (state, commit, abort) in [
        (State::Empty, Invalid, Invalid),
        (State::PrepareCommit, Busy, Busy),
        (State::PrepareAbort, Busy, Busy),
        (State::CompleteCommit, Success, Invalid),
        (State::CompleteAbort, Invalid, Success),
    ] {
        for (committed, expected) in [(true, commit), (false, abort)] {
            let (mut harness, producer) = in_state(state, V1);
            let expected = match expected {
                Success => Response::Producer(producer),
                code => rejected(code),
            };
            assert_eq!(harness.end(producer, committed, V1), expected, "{state:?} {committed}");
        }
    }
}

#[test]
fn repeated_end_txn_v2() {
    use ErrorCode::{ConcurrentTransactions as Busy, InvalidTxnState as Invalid, None as Success};
    // The old epoch indicates a retry after a lost response.
    for (state, commit, abort) in [
        (State::PrepareCommit, Busy, Busy),
        (State::PrepareAbort, Busy, Busy),
        (State::CompleteCommit, Success, Invalid),
        (State::CompleteAbort, ErrorCode::ProducerFenced, Success),
    ] {
        for (committed, expected) in [(true, commit), (false, abort)] {
            let (mut harness, producer) = in_state(state, V2);
            let expected = match expected {
                Success => Response::Producer(epoch(producer, 1)),
                code => rejected(code),
            };
            assert_eq!(harness.end(producer, committed, V2), expected, "{state:?} {committed}");
        }
    }
    // The new epoch indicates a new, empty transaction.
    for state in [State::CompleteCommit, State::CompleteAbort] {
        let (mut harness, producer) = in_state(state, V2);
        let producer = epoch(producer, 1);
        assert_eq!(harness.end(producer, true, V2), rejected(Invalid));
        assert_eq!(harness.end(producer, false, V2), Response::Producer(epoch(producer, 1)));
        assert_eq!(harness.coordinator.state(ID), Some(State::CompleteAbort));
        assert!(harness.markers.is_empty(), "an empty transaction needs no markers");
    }
    for commit in [true, false] {
        let (mut harness, producer) = in_state(State::PrepareCommit, V2);
        let early = harness.end(epoch(producer, 1), commit, V2);
        assert_eq!(early, rejected(Busy), "the bumped epoch must not be fenced");
    }
}

#[test]
fn add_partitions_validates_producer_in_every_state() {
    for state in State::ALL {
        let (mut harness, producer) = in_state(state, V1);
        // Requests in the prepare states are queued; the next test covers them.
        if !matches!(state, State::PrepareCommit | State::PrepareAbort) {
            assert_eq!(harness.add(producer, &[5], V1), Response::Added, "{state:?}");
        }
        let stale = rejected(ErrorCode::ProducerFenced);
        assert_eq!(harness.add(epoch(producer, 1), &[5], V1), stale);
        let other = Producer { id: 1, epoch: 0 };
        assert_eq!(harness.add(other, &[5], V1), rejected(ErrorCode::InvalidProducerIdMapping));
    }
}

#[test]
fn next_transaction_waits_for_previous_markers() {
    for state in [State::PrepareCommit, State::PrepareAbort] {
        let (mut harness, producer) = in_state(state, V2);
        let producer = epoch(producer, 1);
        let tokens = [5, 6].map(|index| harness.send(add(producer, &[index], V2)));
        harness.flush();
        assert!(harness.responses.is_empty(), "requests must wait for the markers");
        let end_token = harness.send(end(producer, true, V2));
        harness.complete_markers();
        harness.flush();
        for token in tokens {
            assert_eq!(harness.responses.remove(&token), Some(Response::Added), "{state:?}");
        }
        let ended = harness.responses.remove(&end_token);
        assert_eq!(
            ended,
            Some(rejected(ErrorCode::ConcurrentTransactions)),
            "EndTxn is not queued"
        );
        assert_eq!(harness.coordinator.state(ID), Some(State::Ongoing));
    }
}

#[test]
fn marker_wait_times_out() {
    let (mut harness, producer) = in_state(State::PrepareCommit, V1);
    let queued = harness.send(add(producer, &[5], V1));
    let due_ms = harness.coordinator.next_tick_ms();
    harness.tick(due_ms - 1);
    assert!(harness.responses.is_empty());
    harness.tick(due_ms);
    let rejection = Some(rejected(ErrorCode::ConcurrentTransactions));
    assert_eq!(harness.responses.remove(&queued), rejection);
    let retry = harness.send(add(producer, &[5], V1));
    assert_eq!(harness.coordinator.next_tick_ms(), 2 * due_ms, "the timeout restarts");
    harness.fail_over();
    assert_eq!(harness.responses.remove(&retry), Some(rejected(ErrorCode::NotCoordinator)));
}

#[test]
fn transaction_that_starts_in_the_future_gets_one_timeout_after_a_failover() {
    let mut harness = Harness::new();
    harness.now_ms = 1_800_000;
    let producer = harness.init_producer();
    assert_eq!(harness.add(producer, &[0], V2), Response::Added);
    harness.now_ms = 0;
    harness.fail_over();
    for (now_ms, state) in [(999, State::Ongoing), (1_000, State::PrepareAbort)] {
        harness.tick(now_ms);
        harness.flush();
        assert_eq!(harness.coordinator.state(ID), Some(state));
    }
}

#[test]
fn expiry_is_not_postponed_by_the_clock_at_which_the_replay_began() {
    let mut coordinator = Coordinator::new(Config::default(), 30 * 86_400_000);
    let record = in_state(State::Empty, V2).0.log.remove(0);
    coordinator.load(&record.key, record.value.as_deref()).expect("valid record");
    coordinator.loaded(0);
    assert_eq!(coordinator.tick(Config::default().id_expiration_ms).len(), 1, "a tombstone");
}

#[test]
fn marker_wait_queue_is_bounded() {
    let (mut harness, producer) = in_state(State::PrepareCommit, V1);
    for _ in 0..100 {
        harness.send(add(producer, &[5], V1));
    }
    let busy = rejected(ErrorCode::ConcurrentTransactions);
    assert_eq!(harness.responses.len(), 36, "64 requests are queued");
    assert!(harness.responses.values().all(|response| *response == busy));
    harness.complete_markers();
    harness.flush();
    let added = harness.responses.values().filter(|response| **response == Response::Added);
    assert_eq!(added.count(), 64);
}

#[test]
fn verify_reports_missing_partitions() {
    let (mut harness, producer) = in_state(State::Ongoing, V1);
    let mut verify = |producer, indexes: &[i32]| {
        let transactional_id = ID.to_owned();
        let partitions = partitions(indexes);
        harness.call(Request::Verify { transactional_id, producer, partitions })
    };
    assert_eq!(verify(producer, &[1]), Response::Verified { missing: Default::default() });
    assert_eq!(verify(producer, &[1, 7]), Response::Verified { missing: partitions(&[7]) });
    assert_eq!(verify(epoch(producer, -1), &[1]), rejected(ErrorCode::ProducerFenced));
}

#[test]
fn new_instance_aborts_open_transaction_and_fences_producer() {
    for v2 in [V1, V2] {
        let (mut harness, old) = in_state(State::Ongoing, v2);
        assert_eq!(harness.init(None), rejected(ErrorCode::ConcurrentTransactions));
        assert_eq!(harness.coordinator.state(ID), Some(State::PrepareAbort));
        assert_eq!(harness.init(None), rejected(ErrorCode::ConcurrentTransactions));
        let markers = harness.complete_markers();
        assert_eq!((markers.producer, markers.commit), (epoch(old, 1), false));
        harness.flush();
        assert_eq!(harness.init_producer(), epoch(old, 2));
        assert_eq!(harness.add(old, &[0], v2), rejected(ErrorCode::ProducerFenced));
        assert_eq!(harness.end(old, true, v2), rejected(ErrorCode::ProducerFenced));
    }
}

#[test]
fn producer_can_bump_epoch_unless_fenced() {
    let mut harness = Harness::new();
    let first = harness.init_producer();
    assert_eq!(harness.init(Some(first)), Response::Producer(epoch(first, 1)));
    assert_eq!(harness.init(Some(first)), Response::Producer(epoch(first, 1)), "retry");
    let second = harness.init_producer();
    assert_eq!(second, epoch(first, 2));
    let fenced = rejected(ErrorCode::ProducerFenced);
    assert_eq!(harness.init(Some(epoch(first, 1))), fenced);
    assert_eq!(harness.init(Some(Producer { id: 9, epoch: 0 })), fenced);
}

#[test]
fn abort_at_the_reserved_epoch_allocates_new_producer_id() {
    let mut harness = Harness::new();
    let mut producer = harness.init_producer();
    while producer.epoch < i16::MAX - 1 {
        producer = harness.init_producer();
    }
    assert_eq!(harness.add(producer, &[0], V2), Response::Added);
    // The timeout fences the producer with the epoch that is reserved for markers.
    harness.tick(3_600_000);
    harness.flush();
    harness.complete_markers();
    harness.flush();
    let response = harness.end(epoch(producer, 1), false, V2);
    assert!(matches!(response, Response::Producer(next) if next.id != producer.id), "{response:?}");
}

#[test]
fn epoch_exhaustion_allocates_new_producer_id() {
    let mut harness = Harness::new();
    let mut producer = harness.init_producer();
    let id = producer.id;
    while producer.epoch < i16::MAX - 1 {
        producer = harness.init_producer();
    }
    assert_eq!(producer.id, id);
    let next = harness.init_producer();
    assert_eq!((next.epoch, next.id != id), (0, true));

    // In version 2, the ID is replaced at the end of a transaction.
    let mut harness = Harness::new();
    let mut producer = harness.init_producer();
    while producer.epoch < i16::MAX - 1 {
        producer = harness.init_producer();
    }
    assert_eq!(harness.add(producer, &[0], V2), Response::Added);
    let Response::Producer(next) = harness.end(producer, true, V2) else { panic!("EndTxn failed") };
    assert_eq!((next.epoch, next.id != producer.id), (0, true));
    assert_eq!(
        harness.complete_markers().producer,
        epoch(producer, 1),
        "markers use the old producer ID"
    );
    harness.flush();
    assert_eq!(harness.end(producer, true, V2), Response::Producer(next), "retry");
    assert_eq!(harness.add(next, &[0], V2), Response::Added);
    harness.fail_over();
    assert_eq!(harness.end(next, false, V2), Response::Producer(epoch(next, 1)));
}

#[test]
fn timed_out_transaction_is_aborted() {
    let (mut harness, producer) = in_state(State::Ongoing, V2);
    assert_eq!(harness.coordinator.next_tick_ms(), 1_000);
    harness.tick(999);
    assert!(harness.writing.is_empty());
    harness.tick(1_000);
    assert!(harness.append(Err(WriteError::NotAvailable)), "the abort is attempted");
    assert_eq!(harness.coordinator.state(ID), Some(State::Ongoing));
    harness.tick(1_500);
    harness.flush();
    let markers = harness.complete_markers();
    assert_eq!((markers.producer, markers.commit), (epoch(producer, 1), false));
    harness.flush();
    assert_eq!(harness.end(producer, true, V2), rejected(ErrorCode::ProducerFenced));
    assert_eq!(harness.end(producer, false, V2), Response::Producer(epoch(producer, 1)));
}

#[test]
fn failover_preserves_decisions() {
    for state in State::ALL {
        for v2 in [V1, V2] {
            let (mut harness, producer) = in_state(state, v2);
            harness.fail_over();
            assert_eq!(harness.coordinator.state(ID), Some(state));
            let prepared = matches!(state, State::PrepareCommit | State::PrepareAbort);
            assert_eq!(harness.markers.len(), usize::from(prepared), "{state:?}");
            if prepared {
                let markers = harness.complete_markers();
                assert_eq!(markers.commit, state == State::PrepareCommit);
                // A failed completion write is retried.
                assert!(harness.append(Err(WriteError::NotAvailable)));
                harness.tick(500);
                harness.flush();
                let complete = harness.coordinator.state(ID);
                assert!(matches!(complete, Some(State::CompleteCommit | State::CompleteAbort)));
            }
            let next = if v2 && prepared { epoch(producer, 1) } else { producer };
            let next = match state {
                State::CompleteCommit | State::CompleteAbort if v2 => epoch(producer, 1),
                _ => next,
            };
            assert_eq!(harness.add(next, &[3], v2), Response::Added, "{state:?}");
        }
    }
}

#[test]
fn requests_queue_behind_in_flight_write() {
    let mut harness = Harness::new();
    let producer = harness.init_producer();
    let first = harness.send(add(producer, &[0], V2));
    let second = harness.send(add(producer, &[1], V2));
    let third = harness.send(crate::harness::end(producer, true, V2));
    assert!(harness.responses.is_empty() && harness.writing.len() == 1);
    assert!(harness.append(Err(WriteError::NotAvailable)));
    assert_eq!(harness.responses[&first], rejected(ErrorCode::CoordinatorNotAvailable));
    harness.flush();
    assert_eq!(harness.responses[&second], Response::Added);
    assert_eq!(harness.responses[&third], Response::Producer(epoch(producer, 1)));
    assert_eq!(
        harness.complete_markers().partitions,
        partitions(&[1]),
        "the failed addition has no effect"
    );
}

#[test]
fn queued_additions_are_batched() {
    let mut harness = Harness::new();
    let producer = harness.init_producer();
    let before = harness.log.len();
    let tokens = [0, 1, 2, 3].map(|index| harness.send(add(producer, &[index], V2)));
    harness.flush();
    for token in tokens {
        assert_eq!(harness.responses[&token], Response::Added);
    }
    assert_eq!(harness.log.len() - before, 2, "queued additions share one write");
    harness.end(producer, true, V2);
    assert_eq!(harness.complete_markers().partitions, partitions(&[0, 1, 2, 3]));
}

#[test]
fn invalid_requests_are_rejected_and_idle_ids_expire() {
    let mut harness = Harness::new();
    let init = |id: &str, timeout_ms| Request::Init {
        transactional_id: id.to_owned(),
        timeout_ms,
        expected: None,
        fresh_id: Some(1),
    };
    assert_eq!(harness.call(init("", 1)), rejected(ErrorCode::InvalidRequest));
    for timeout_ms in [0, -1, 900_001] {
        let rejection = rejected(ErrorCode::InvalidTransactionTimeout);
        assert_eq!(harness.call(init("x", timeout_ms)), rejection);
    }
    assert_eq!(harness.coordinator.state("x"), None);
    harness.init_producer();
    let week_ms = 7 * 24 * 60 * 60 * 1000;
    harness.tick(week_ms - 1);
    harness.flush();
    assert_eq!(harness.coordinator.state(ID), Some(State::Empty));
    harness.tick(week_ms + 2 * 60 * 60 * 1000);
    harness.flush();
    assert_eq!(harness.coordinator.state(ID), None);
    assert!(harness.log.last().expect("a tombstone").value.is_none());
}
