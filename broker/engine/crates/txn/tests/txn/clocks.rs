//! Timeouts and expiration when the wall clock steps, with and without failovers.

use headrace_txn::{Producer, Request, Response, State, WriteError};

use crate::harness::{add, end, Harness, ID};

const TIMEOUT_MS: i64 = 60_000;
const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const START_MS: i64 = 1_800_000_000_000;
/// The first is shorter than the timeout.
const STEPS_MS: [i64; 5] = [35_000, 2 * HOUR_MS, -2 * HOUR_MS, 30 * DAY_MS, -30 * DAY_MS];

fn init(harness: &mut Harness, id: &str) -> Producer {
    let request = Request::Init {
        transactional_id: id.to_owned(),
        timeout_ms: TIMEOUT_MS as i32,
        expected: None,
        fresh_id: None,
    };
    let Response::Producer(producer) = harness.call(request) else { panic!("no producer") };
    producer
}

fn idle() -> (Harness, Producer) {
    let mut harness = Harness::new();
    harness.now_ms = START_MS;
    harness.fail_over();
    let producer = init(&mut harness, ID);
    (harness, producer)
}

fn open() -> (Harness, Producer) {
    let (mut harness, producer) = idle();
    assert_eq!(harness.add(producer, &[0], true), Response::Added);
    (harness, producer)
}

fn start_ms(harness: &mut Harness) -> i64 {
    match harness.call(Request::Describe(ID.to_owned())) {
        Response::Description(description) => description.start_ms,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn assert_times_out_in(harness: &mut Harness, remaining_ms: i64) {
    harness.run_for(remaining_ms - 1);
    assert_eq!(harness.coordinator.state(ID), Some(State::Ongoing));
    harness.run_for(1);
    assert_eq!(harness.coordinator.state(ID), Some(State::PrepareAbort));
}

#[test]
fn step_changes_neither_the_timeout_nor_the_duration() {
    for step_ms in STEPS_MS {
        let (mut harness, _) = open();
        harness.run_for(12_345);
        harness.step_clock(step_ms);
        assert_eq!(start_ms(&mut harness), harness.now_ms - 12_345);
        assert_times_out_in(&mut harness, TIMEOUT_MS - 12_345);
    }
}

#[test]
fn step_during_the_first_write_does_not_change_the_timeout() {
    for step_ms in STEPS_MS {
        let (mut harness, producer) = idle();
        harness.send(add(producer, &[0], true));
        harness.step_clock(step_ms);
        harness.flush();
        assert_times_out_in(&mut harness, TIMEOUT_MS);
    }
}

#[test]
fn step_starts_a_new_horizon_and_keeps_the_time_of_a_decision() {
    let (mut harness, producer) = open();
    harness.send(end(producer, true, true));
    harness.step_clock(-HOUR_MS);
    harness.flush();
    assert_eq!(harness.markers[0].decided_ms, START_MS);
    assert_eq!(start_ms(&mut harness), START_MS - HOUR_MS);
    let Response::Horizon(horizon) = harness.call(Request::Horizon) else { panic!("no horizon") };
    assert_ne!(horizon.loaded_ms, START_MS);
    assert_eq!(horizon.unsettled_ms, (START_MS - HOUR_MS, START_MS));
}

#[test]
fn loaded_transaction_resumes_its_timeout_after_a_step() {
    for step_ms in STEPS_MS {
        let (mut harness, producer) = open();
        harness.run_for(20_000);
        harness.now_ms += step_ms;
        harness.fail_over();
        harness.run_for(1_000);
        // This record has a start time from before the step.
        assert_eq!(harness.add(producer, &[1], true), Response::Added);
        harness.fail_over();
        assert_times_out_in(&mut harness, TIMEOUT_MS - 21_000);
    }
}

#[test]
fn repeated_failovers_keep_the_start_time_and_do_not_prevent_the_timeout() {
    let (mut harness, _) = open();
    // Each coordinator records five of its six seconds.
    for _ in 0..11 {
        harness.run_for(6_000);
        harness.fail_over();
        assert_eq!(start_ms(&mut harness), START_MS);
    }
    assert_times_out_in(&mut harness, 5_000);
}

#[test]
fn elapsed_time_is_written_only_for_long_transactions_and_retried() {
    let (mut harness, producer) = idle();
    harness.run_for(1);
    assert_eq!(harness.add(producer, &[0], true), Response::Added);
    harness.tick(START_MS + 5_000);
    assert!(harness.writing.is_empty());
    harness.tick(START_MS + 10_000);
    assert!(harness.append(Err(WriteError::NotAvailable)));
    harness.run_for(5_000);
    harness.fail_over();
    assert_times_out_in(&mut harness, TIMEOUT_MS - 14_999);
}

#[test]
fn step_does_not_change_when_an_idle_id_expires() {
    for step_ms in [30 * DAY_MS, -30 * DAY_MS] {
        for is_running in [true, false] {
            let (mut harness, _) = idle();
            match is_running {
                true => harness.step_clock(step_ms),
                false => {
                    harness.now_ms += step_ms;
                    harness.fail_over();
                }
            }
            // The next coordinator finds records from both sides of the step.
            init(&mut harness, "other");
            if !is_running {
                harness.fail_over();
            }
            harness.run_for(7 * DAY_MS - 1);
            assert_eq!(harness.coordinator.state(ID), Some(State::Empty), "{step_ms}");
            harness.run_for(1);
            assert_eq!(harness.coordinator.state(ID), None, "{step_ms}");
        }
    }
}

#[test]
fn daily_failovers_do_not_let_idle_ids_accumulate() {
    let (mut harness, _) = idle();
    for day in 1..=7 {
        harness.run_for(DAY_MS);
        assert_eq!(harness.coordinator.state(ID), Some(State::Empty), "day {day}");
        init(&mut harness, &format!("day-{day}"));
        harness.fail_over();
    }
    harness.run_for(DAY_MS);
    assert_eq!(harness.coordinator.state(ID), None);
    assert_eq!(harness.coordinator.state("day-1"), Some(State::Empty));
}
