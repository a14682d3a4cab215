//! Coordinators on nodes whose clocks are wrong, or are corrected.

use std::time::Duration;

use headrace_cluster::controller::command::{Assignment, NewTopic};
use headrace_cluster::controller::names::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use headrace_cluster::ControllerCommand;
use headrace_sim_runtime::scenario::simulate;
use headrace_wire::batch::BatchHeader;
use headrace_wire::messages::*;
use headrace_wire::Str;

use crate::groups::find_coordinator;
use crate::harness::*;
use crate::transactions::{call_with_retries, end, init, stable, write};
use crate::{dead_letters, share};

pub const HOUR_MS: i64 = 3_600_000;
/// Longer than the retention of offsets and transactional IDs.
const EIGHT_DAYS_MS: i64 = 8 * 24 * HOUR_MS;

pub fn now_ms() -> i64 {
    headrace_env::real().clock.now_ms()
}

/// Starts three nodes, of which the first has a wrong clock.
pub async fn start_with_wrong_clock(ahead_ms: i64) -> [TestBroker; 3] {
    let machines = [ahead_ms, 0, 0].map(SkewedClock::new).map(Machine::with_clock);
    let brokers = TestBroker::start_three_on(machines).await;
    while brokers.iter().any(|broker| broker.node.skewed_clocks().len() != 1) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    brokers
}

/// Creates topics whose only replica is on `broker`.
pub async fn create_on(broker: &TestBroker, names: &[&str]) {
    let random = headrace_env::real().random;
    let replicas = vec![broker.node.node_id().expect("has one")];
    let topic = |name: &&str| NewTopic {
        assignments: vec![Assignment { partition: 0, replicas: replicas.clone() }],
        ..NewTopic::with_defaults(*name, headrace_cluster::identity::random_uuid(&*random))
    };
    let topics = names.iter().map(topic).collect();
    let create = ControllerCommand::CreateTopics { topics, validate_only: false, avoid: vec![] };
    broker.node.controller_request(create).await.expect("a reply");
    let leads = |name: &&str| {
        let group = broker.node.image().partition(name, 0).map(|partition| partition.group);
        group.and_then(|group| broker.node.partition(group)).is_some_and(|p| p.offsets().is_leader)
    };
    while !names.iter().all(leads) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn commit(client: &mut Client, committed_offset: i64) {
    find_coordinator(client, "g").await;
    let partition =
        offset_commit::OffsetCommitRequestPartition { committed_offset, ..Default::default() };
    let request = OffsetCommitRequest {
        group_id: Str::from("g"),
        generation_id_or_member_epoch: -1,
        retention_time_ms: -1,
        topics: vec![offset_commit::OffsetCommitRequestTopic {
            name: Str::from("t"),
            partitions: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    };
    let code = |response: &OffsetCommitResponse| response.topics[0].partitions[0].error_code;
    assert_eq!(code(&call_with_retries(client, 8, &request, code).await), 0);
}

/// Checks that the last record of a topic has a time between `since_ms` and now.
async fn assert_stamped_since(client: &mut Client, topic: &str, since_ms: i64) {
    let stamp_ms = records(&client.fetch(topic, 0).await).last().expect("a record").timestamp_ms;
    assert_since(stamp_ms, since_ms, topic);
}

/// Allows for the delay of the peers' reports.
pub fn assert_since(stamp_ms: i64, since_ms: i64, name: &str) {
    let plausible = since_ms - 30_000..=now_ms() + 30_000;
    assert!(plausible.contains(&stamp_ms), "{name}: {stamp_ms} is not in {plausible:?}");
}

async fn coordinators_use_the_time_of_the_majority(ahead_ms: i64) {
    let [wrong, _second, _third] = start_with_wrong_clock(ahead_ms).await;
    create_on(&wrong, &["t", CONSUMER_OFFSETS, TRANSACTION_STATE]).await;
    let (c, since_ms) = (&mut wrong.client().await, now_ms());
    // The leader would reject a correct timestamp if its clock is behind.
    let append_time = ("message.timestamp.type", "LogAppendTime");
    dead_letters::configure(c, (dead_letters::TOPIC, "t"), append_time).await;
    commit(c, 42).await;
    assert_stamped_since(c, CONSUMER_OFFSETS, since_ms).await;

    let producer = init(c).await;
    assert_eq!(write(c, producer, 0, "a").await, 0);
    assert_stamped_since(c, TRANSACTION_STATE, since_ms).await;
    for (duration_filter, count) in [(0, 1), (HOUR_MS, 0)] {
        let list = ListTransactionsRequest { duration_filter, ..Default::default() };
        assert_eq!(c.call(1, &list).await.transaction_states.len(), count, "{duration_filter}");
    }
    assert_eq!(end(c, producer, true).await.0, 0);
    stable(c, 2).await;
    let marker = c.fetch("t", 1).await.records.expect("a marker").into_bytes();
    assert_since(BatchHeader::parse(&marker).expect("valid").base_timestamp_ms, since_ms, "marker");
}

#[test]
fn slow_clock_does_not_stamp_offsets_or_transactions() {
    simulate(coordinators_use_the_time_of_the_majority(-EIGHT_DAYS_MS));
}

#[test]
fn fast_clock_does_not_stamp_offsets_or_transactions() {
    simulate(coordinators_use_the_time_of_the_majority(EIGHT_DAYS_MS));
}

/// A single node has no peer to correct it.
async fn start_alone(clock: &std::sync::Arc<SkewedClock>) -> TestBroker {
    let broker = TestBroker::start_on(Machine::with_clock(clock.clone()), Default::default()).await;
    create_on(&broker, &["t", CONSUMER_OFFSETS, TRANSACTION_STATE]).await;
    broker
}

#[test]
fn offset_committed_after_a_correction_has_the_right_time() {
    simulate(async {
        let clock = SkewedClock::new(-EIGHT_DAYS_MS);
        let broker = start_alone(&clock).await;
        let c = &mut broker.client().await;
        commit(c, 1).await;
        clock.set(0);
        let since_ms = now_ms();
        commit(c, 42).await;
        assert_stamped_since(c, CONSUMER_OFFSETS, since_ms).await;
        broker.stop().await;
    });
}

#[test]
fn transaction_begun_before_a_correction_times_out_after_a_restart() {
    simulate(async {
        let clock = SkewedClock::new(EIGHT_DAYS_MS);
        let broker = start_alone(&clock).await;
        let c = &mut broker.client().await;
        let producer = init(c).await;
        assert_eq!(write(c, producer, 0, "a").await, 0);
        clock.set(0);
        let broker = broker.restart().await;
        // The transaction's timeout.
        tokio::time::sleep(Duration::from_secs(60)).await;
        stable(&mut broker.client().await, 2).await;
        broker.stop().await;
    });
}

async fn describe(client: &mut Client) -> describe_transactions::TransactionState {
    let request = DescribeTransactionsRequest { transactional_ids: vec![Str::from("id")] };
    let code = |response: &DescribeTransactionsResponse| response.transaction_states[0].error_code;
    call_with_retries(client, 0, &request, code).await.transaction_states.remove(0)
}

#[test]
fn step_of_all_clocks_does_not_change_when_a_transaction_times_out() {
    simulate(async {
        let clock = SkewedClock::new(0);
        let machines = [(); 3].map(|()| Machine::with_clock(clock.clone()));
        let [broker, _second, _third] = TestBroker::start_three_on(machines).await;
        create_on(&broker, &["t", TRANSACTION_STATE]).await;
        let c = &mut broker.client().await;
        let producer = init(c).await;
        let since_ms = now_ms();
        assert_eq!(write(c, producer, 0, "a").await, 0);
        // Of the timeout of 60 s, 56 s pass in simulated time.
        for ahead_ms in [2 * HOUR_MS, -2 * HOUR_MS, 30 * 24 * HOUR_MS, 0, HOUR_MS, 0, HOUR_MS] {
            clock.set(ahead_ms);
            tokio::time::sleep(Duration::from_secs(8)).await;
            let state = describe(c).await;
            assert_eq!(&*state.transaction_state, "Ongoing", "{ahead_ms}");
            assert_since(state.transaction_start_time_ms - ahead_ms, since_ms, "start");
            let list = ListTransactionsRequest { duration_filter: 60_000, ..Default::default() };
            assert_eq!(c.call(1, &list).await.transaction_states.len(), 0, "{ahead_ms}");
        }
        tokio::time::sleep(Duration::from_secs(6)).await;
        assert_eq!(&*describe(c).await.transaction_state, "CompleteAbort");
    });
}

#[test]
fn transaction_commits_after_a_restart_with_a_clock_that_stepped_ahead() {
    simulate(async {
        let clock = SkewedClock::new(0);
        let broker = start_alone(&clock).await;
        let c = &mut broker.client().await;
        let producer = init(c).await;
        assert_eq!(write(c, producer, 0, "a").await, 0);
        let broker = broker.restart_after(|_, _| clock.set(2 * HOUR_MS)).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        let c = &mut broker.client().await;
        assert_eq!(end(c, producer, true).await.0, 0);
        assert_eq!(stable(c, 2).await.aborted_transactions, Some(Vec::new()));
        broker.stop().await;
    });
}

#[test]
fn share_group_resets_by_duration_from_the_time_of_the_majority() {
    simulate(async {
        let [wrong, _second, _third] = start_with_wrong_clock(EIGHT_DAYS_MS).await;
        create_on(&wrong, &["t", CONSUMER_OFFSETS]).await;
        let c = &mut wrong.client().await;
        let reset = ("share.auto.offset.reset", "by_duration:PT1H");
        dead_letters::configure(c, (dead_letters::GROUP, "shared"), reset).await;
        c.produce("t", 0, batch_at(now_ms() - 2 * HOUR_MS, &["old"])).await;
        c.produce("t", 0, batch(&["new"])).await;
        let id = topic_id(c, "t").await;
        share::join(c, "a").await;
        assert_eq!(share::fetch(c, &share::request("a", id, 0, &[])).await, [(1, 1, 1)]);
    });
}
