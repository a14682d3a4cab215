//! One minimal history for each anomaly, and similar histories that Kafka allows.

use headrace_history::{check, Anomaly, Operation};
use serde_json::{json, Value};

/// Checks operations that run one after another, unless they set their own times.
fn anomalies(operations: &[Value]) -> Vec<Anomaly> {
    let complete = |(index, fields): (usize, &Value)| {
        let mut op = json!({
            "client": "a", "start": 10 * index, "end": 10 * index + 5, "outcome": "ok",
            "partition": "t-0", "group": "g",
        });
        op.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        serde_json::from_value(op).unwrap()
    };
    let history: Vec<Operation> = operations.iter().enumerate().map(complete).collect();
    let mut anomalies: Vec<_> = check(&history).iter().map(|violation| violation.anomaly).collect();
    anomalies.dedup();
    anomalies
}

#[track_caller]
fn expect(expected: &[Anomaly], operations: &[Value]) {
    let mut actual = anomalies(operations);
    actual.retain(|anomaly| *anomaly != Anomaly::NoProgress);
    assert_eq!(actual, expected);
}

fn with(mut op: Value, fields: Value) -> Value {
    op.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    op
}

fn produce(id: u64, offset: i64) -> Value {
    json!({"type": "produce", "id": id, "offset": offset, "sequence": "p", "key": "k"})
}

fn unknown(op: Value) -> Value {
    with(op, json!({"outcome": "unknown", "offset": null}))
}

fn in_transaction(op: Value) -> Value {
    with(op, json!({"transaction": 1}))
}

fn commit_transaction() -> Value {
    json!({"type": "commit_transaction", "transaction": 1, "instance": 1})
}

fn read(to: i64, records: &[(i64, u64)]) -> Value {
    json!({"type": "read", "read_committed": true, "to": to, "records": records})
}

fn final_read(records: &[(i64, u64)]) -> Value {
    with(read(0, records), json!({"is_final": true}))
}

fn commit(value: &str) -> Value {
    json!({"type": "commit_offset", "value": value})
}

fn fetch(value: Option<&str>) -> Value {
    json!({"type": "fetch_offset", "value": value})
}

#[test]
fn acknowledged_and_previously_read_records_must_stay() {
    expect(&[Anomaly::LostRecord], &[produce(1, 0), produce(2, 1), read(2, &[(1, 2)])]);
    expect(&[Anomaly::LostRecord], &[produce(1, 0), final_read(&[])]);
    expect(&[Anomaly::LostRecord], &[unknown(produce(1, 0)), read(1, &[(0, 1)]), final_read(&[])]);
    expect(
        &[Anomaly::LostRecord],
        &[with(produce(1, 0), json!({"offset": null})), final_read(&[])],
    );
    expect(&[Anomaly::ConflictingOffset], &[produce(1, 0), produce(2, 0)]);
    expect(&[], &[produce(1, 0), produce(2, 1), read(1, &[(0, 1)])]);
    expect(&[], &[unknown(produce(1, 0)), final_read(&[])]);
}

#[test]
fn only_retrying_plain_producers_may_write_duplicates() {
    let twice = final_read(&[(0, 1), (1, 1)]);
    expect(&[Anomaly::Duplicate], &[produce(1, 1), twice.clone()]);
    expect(&[], &[with(produce(1, 1), json!({"sequence": null})), twice]);
}

#[test]
fn order_follows_sequences_and_real_time() {
    let (overlapping, other) = (json!({"end": 100}), json!({"sequence": "q"}));
    expect(&[Anomaly::Reordered], &[with(produce(1, 1), overlapping.clone()), produce(2, 0)]);
    expect(&[Anomaly::Reordered], &[produce(1, 1), with(produce(2, 0), other.clone())]);
    expect(&[Anomaly::Reordered], &[produce(1, 0), produce(2, 1), read(2, &[(1, 2), (0, 1)])]);
    expect(&[], &[with(produce(1, 1), overlapping), with(produce(2, 0), other)]);
}

#[test]
fn rejected_and_unsent_data_must_not_appear() {
    let rejected = json!({"outcome": "rejected"});
    expect(&[Anomaly::Phantom], &[read(1, &[(0, 1)])]);
    expect(&[Anomaly::Phantom], &[with(produce(1, 0), rejected.clone()), read(1, &[(0, 1)])]);
    expect(&[Anomaly::Phantom], &[with(commit("1"), rejected), fetch(Some("1"))]);
    expect(&[Anomaly::Phantom], &[fetch(Some("1")), commit("1")]);
}

#[test]
fn uncommitted_data_must_stay_invisible() {
    let (record, seen) = (in_transaction(produce(1, 0)), read(1, &[(0, 1)]));
    expect(&[Anomaly::AbortedRead], &[record.clone(), seen.clone()]);
    expect(&[Anomaly::AbortedRead], &[record.clone(), seen.clone(), commit_transaction()]);
    expect(&[Anomaly::AbortedRead], &[in_transaction(commit("1")), fetch(Some("1"))]);
    expect(&[], &[record.clone(), with(seen.clone(), json!({"read_committed": false}))]);
    expect(&[], &[record.clone(), unknown(commit_transaction()), seen]);
    expect(&[], &[record, final_read(&[])]);
}

#[test]
fn transactions_are_atomic_even_if_the_outcome_is_unknown() {
    let history = |end: Value, last: Value| {
        let records = [produce(1, 0), produce(2, 1), commit("1")].map(in_transaction);
        [&records[..], &[end, last, fetch(None)]].concat()
    };
    let (torn, lost) = (Anomaly::TornTransaction, Anomaly::LostOffset);
    expect(&[torn, lost], &history(commit_transaction(), final_read(&[])));
    expect(&[torn, lost], &history(unknown(commit_transaction()), final_read(&[(0, 1)])));
    expect(&[], &history(unknown(commit_transaction()), final_read(&[])));
}

#[test]
fn a_new_producer_instance_fences_the_old_one() {
    let init =
        |instance| json!({"type": "init_producer", "transactional_id": "x", "instance": instance});
    expect(&[Anomaly::ZombieProducer], &[init(1), init(2), commit_transaction()]);
    expect(&[], &[init(2), init(1), commit_transaction()]);
    expect(&[], &[init(1), init(2), unknown(commit_transaction())]);
}

#[test]
fn compaction_keeps_the_latest_value_of_each_key() {
    let history = |second: Value, last| [json!({"type": "compacted"}), produce(1, 0), second, last];
    let tombstone = with(produce(2, 1), json!({"tombstone": true}));
    expect(&[Anomaly::ResurrectedKey], &history(tombstone.clone(), final_read(&[(0, 1)])));
    expect(&[Anomaly::LostRecord], &history(produce(2, 1), final_read(&[])));
    expect(&[Anomaly::LostRecord], &history(in_transaction(produce(2, 1)), final_read(&[])));
    expect(&[], &history(produce(2, 1), final_read(&[(1, 2)])));
    expect(&[], &history(tombstone.clone(), final_read(&[])));
    expect(&[], &history(unknown(tombstone), final_read(&[])));
}

#[test]
fn an_earlier_tombstone_is_correct_only_on_a_mirror_that_missed_all_later_records() {
    let tombstone = |id, offset| with(produce(id, offset), json!({"tombstone": true}));
    let history = |latest, records: &[(i64, u64)], gaps: &[i64]| {
        let read = with(final_read(records), json!({"mirror_gaps": gaps}));
        [json!({"type": "compacted"}), tombstone(1, 0), produce(2, 1), latest, read]
    };
    let (lost, outdated) = (Anomaly::LostRecord, Anomaly::ResurrectedKey);
    expect(&[], &history(tombstone(3, 2), &[(0, 1)], &[1, 2]));
    for gaps in [&[][..], &[1], &[2]] {
        expect(&[outdated], &history(tombstone(3, 2), &[(0, 1)], gaps));
    }
    expect(&[outdated], &history(tombstone(3, 2), &[(0, 1), (1, 2)], &[2]));
    expect(&[lost, outdated], &history(produce(3, 2), &[(0, 1)], &[1, 2]));
}

#[test]
fn committed_offsets_never_go_back() {
    let lost = [Anomaly::LostOffset];
    expect(&lost, &[commit("1"), fetch(None)]);
    expect(&lost, &[commit("1"), commit("2"), fetch(Some("1"))]);
    expect(&lost, &[commit("1"), unknown(commit("2")), fetch(Some("2")), fetch(Some("1"))]);
    expect(&[], &[unknown(commit("1")), commit("2"), fetch(Some("2")), fetch(Some("1"))]);
}

#[test]
fn only_the_owner_of_a_partition_commits() {
    let by = |client, generation, value| {
        with(commit(value), json!({"client": client, "generation": generation}))
    };
    expect(&[Anomaly::LostOffset], &[by("a", 2, "1"), by("b", 1, "2"), fetch(Some("2"))]);
    expect(&[Anomaly::SharedPartition], &[by("a", 1, "1"), by("b", 1, "2")]);
    expect(&[], &[by("a", 1, "1"), by("b", 2, "2"), fetch(Some("2"))]);
}

#[test]
fn everything_must_work_after_the_faults_end() {
    let history = [
        json!({"type": "faults_ended"}),
        in_transaction(produce(1, 0)),
        commit_transaction(),
        commit("1"),
        fetch(Some("1")),
        final_read(&[(0, 1)]),
    ];
    assert_eq!(anomalies(&history), []);
    for omitted in [0, 1, 2, 4, 5] {
        let partial = [&history[..omitted], &history[omitted + 1..]].concat();
        assert!(anomalies(&partial).contains(&Anomaly::NoProgress), "without operation {omitted}");
    }
    let too_early = [&history[1..], &history[..1]].concat();
    assert_eq!(anomalies(&too_early), [Anomaly::NoProgress]);
}

#[test]
fn only_records_that_a_client_deleted_may_be_missing() {
    let delete = |before: i64| json!({"type": "delete_records", "before": before});
    let read = json!({"type": "read", "from": 1, "to": 2, "records": [[1, 2]], "is_final": true});
    expect(&[], &[produce(1, 0), produce(2, 1), delete(1), read.clone()]);
    expect(&[Anomaly::LostRecord], &[produce(1, 0), produce(2, 1), delete(0), read]);
}
