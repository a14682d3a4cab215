//! Verification names replicas that differ, and no others.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::controller::command::TopicRef;
use headrace_cluster::{
    Acks, AppendOptions, ControllerCommand, DifferenceKind, NodeId, Verification,
    VerificationStatus,
};
use headrace_env::{Disk, Env};
use headrace_sim_runtime::scenario::{disk, env, simulate};
use headrace_wire::batch::{self, BatchHeader, HEADER_BYTES};
use headrace_wire::marker::Marker;
use headrace_wire::records::BatchBuilder;
use tokio::time::{sleep, timeout};

use crate::damage::{find, flip};
use crate::harness::{batch, idempotent_batch, now_ms, Cluster};
use crate::membership::{reassign, wait_for_reassignment};
use crate::repair::{compact_away, put, remaining_offsets, EAGER_COMPACTION};
use crate::replication::SkewedClock;

const FAST: u64 = 32 << 20;
/// Makes a verification of a few kilobytes span several compaction passes.
const SLOW: u64 = 2_000;

async fn create(cluster: &Cluster, configs: &[(&str, &str)]) -> u64 {
    let group = cluster.create_topic(0, "t", 1, 3, configs).await[0];
    let hosts = |c: &Cluster| c.up().filter(|node| node.partition(group).is_some()).count();
    cluster.until("the replicas", |c| (hosts(c) == 3).then_some(())).await;
    group
}

/// Changes the batch that contains `text` on a stopped node, and gives it a valid checksum.
fn rewrite(cluster: &Cluster, node: usize, group: u64, text: &[u8], change: fn(&mut [u8], usize)) {
    let (path, position) = find(cluster, node, group, text);
    disk().tamper(&path, |bytes| {
        let header_at = |start: usize| {
            let header = BatchHeader::parse(&bytes[start..]).ok()?;
            header.verify_crc(&bytes[start..]).ok().map(|()| start..start + header.size_bytes)
        };
        let range = (0..position - HEADER_BYTES).rev().find_map(header_at).expect("a batch");
        change(&mut bytes[range.clone()], position - range.start);
        batch::seal(&mut bytes[range]);
    });
}

/// Changes the first byte of `text` in a node's log, in a way that the node cannot detect.
async fn alter(cluster: &mut Cluster, node: usize, group: u64, text: &[u8]) {
    cluster.caught_up(group).await;
    cluster.stop(node).await;
    rewrite(cluster, node, group, text, |batch, position| batch[position] ^= 1);
    restart(cluster, node, group).await;
}

async fn restart(cluster: &mut Cluster, node: usize, group: u64) {
    cluster.start(node);
    cluster.ready().await;
    let is_back = |c: &Cluster| c.up().all(|n| (0..3).all(|peer| n.is_alive(peer)));
    cluster.until("the replica", |c| c.node(node).partition(group).filter(|_| is_back(c))).await;
}

type Summary = Vec<(DifferenceKind, Option<(i64, i64)>, Vec<NodeId>)>;

fn differences(verification: Verification) -> Summary {
    verification.differences.into_iter().map(|d| (d.kind, d.offsets, d.nodes)).collect()
}

fn all_report(cluster: &Cluster, differing: usize) -> bool {
    let line = format!("headrace_partitions_with_differing_replicas {differing}\n");
    cluster.up().all(|node| node.metrics_text().contains(&line))
}

#[test]
fn a_differing_batch_is_named_until_its_replica_is_replaced() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = create(&cluster, &[]).await;
        // More than one query reads.
        for n in 0..40 {
            cluster.append(group, batch(&format!("value-{n:02}{}", "x".repeat(100_000)))).await;
        }
        alter(&mut cluster, 1, group, b"value-33").await;
        let verification = cluster.node(0).verify_replicas(group, FAST).await;
        assert_eq!(verification.status, VerificationStatus::Different);
        assert_eq!(differences(verification), [(DifferenceKind::Records, Some((33, 34)), vec![1])]);
        assert!(all_report(&cluster, 1));

        cluster.stop(1).await;
        let verification = cluster.node(0).verify_replicas(group, FAST).await;
        assert_eq!(verification.status, VerificationStatus::NotCompared);
        assert_eq!((verification.compared, verification.not_compared[0].node_id), (vec![0, 2], 1));
        assert!(all_report(&cluster, 1));

        restart(&mut cluster, 1, group).await;
        for replicas in [vec![0, 2], vec![0, 1, 2]] {
            reassign(&cluster, 0, "t", replicas.clone()).await;
            wait_for_reassignment(&cluster, "t", group, &replicas).await;
        }
        let verification = cluster.node(2).verify_replicas(group, FAST).await;
        assert_eq!(verification.status, VerificationStatus::Equal, "{verification:?}");
        assert!(all_report(&cluster, 0));
        cluster.stop_all().await;
    });
}

#[test]
fn differing_state_is_named_until_the_topic_is_deleted() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = create(&cluster, &[]).await;
        cluster.append(group, idempotent_batch(8, 0, 0)).await;
        cluster.append(group, batch("stray")).await;
        cluster.caught_up(group).await;
        cluster.stop(2).await;
        // The replica replays its log, and finds a transaction that the others do not have.
        for name in ["states", "states.before"] {
            let path = cluster.data_dir(2).join(format!("shard-{}/{name}", group % 2));
            let _ = disk().remove_file(&path);
        }
        rewrite(&cluster, 2, group, b"stray", |bytes, _| {
            const ATTRIBUTES: usize = 22;
            const TRANSACTIONAL: u8 = 0x10;
            bytes[ATTRIBUTES] |= TRANSACTIONAL;
            batch::set_producer(bytes, 8, 0, 1);
        });
        restart(&mut cluster, 2, group).await;
        let expected = [
            (DifferenceKind::Transactions, None, vec![2]),
            (DifferenceKind::Producers, None, vec![2]),
            (DifferenceKind::Records, Some((1, 2)), vec![2]),
        ];
        assert_eq!(differences(cluster.node(0).verify_replicas(group, FAST).await), expected);

        let command = ControllerCommand::DeleteTopics { topics: vec![TopicRef::Name("t".into())] };
        let delete = cluster.node(0).controller_request(command);
        let (verification, _) = tokio::join!(cluster.node(0).verify_replicas(group, 10), delete);
        assert_eq!(verification.status, VerificationStatus::Deleted);
        cluster.until("the metric to clear", |c| all_report(c, 0).then_some(())).await;
        cluster.stop_all().await;
    });
}

#[test]
fn an_unreadable_replica_is_not_compared() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = create(&cluster, &[]).await;
        cluster.append(group, batch("value")).await;
        cluster.caught_up(group).await;
        cluster.stop(1).await;
        restart(&mut cluster, 1, group).await;
        flip(find(&cluster, 1, group, b"value"));
        let verification = cluster.node(0).verify_replicas(group, FAST).await;
        assert_eq!(verification.status, VerificationStatus::NotCompared, "{verification:?}");
        assert_eq!(verification.compared, [0, 2]);
        cluster.stop_all().await;
    });
}

/// Alters `text` on node 2 before it has compacted anything, and returns the differences.
async fn compacted_with_altered(text: &[u8]) -> Summary {
    let mut cluster = Cluster::started(3).await;
    let group = create(&cluster, &EAGER_COMPACTION).await;
    let first = put(&cluster, group, b"updated", Some(b"superseded")).await;
    put(&cluster, group, b"updated", Some(b"latest")).await;
    put(&cluster, group, b"deleted", Some(b"value")).await;
    let mut tombstone = BatchBuilder::new();
    tombstone.push(now_ms(), Some(b"deleted"), None, &[("tombstone", None)]);
    cluster.append(group, tombstone.build().expect("builds")).await;
    cluster.caught_up(group).await;
    cluster.stop(2).await;
    compact_away(&cluster, group, first).await;
    rewrite(&cluster, 2, group, text, |batch, position| batch[position] ^= 1);
    restart(&mut cluster, 2, group).await;
    assert!(remaining_offsets(cluster.node(2), group).contains(&first));
    let verification = cluster.node(0).verify_replicas(group, FAST).await;
    assert_eq!(verification.compared, [0, 1, 2], "{verification:?}");
    cluster.stop_all().await;
    differences(verification)
}

#[test]
fn compaction_progress_is_no_difference() {
    simulate(async { assert_eq!(compacted_with_altered(b"superseded").await, []) });
}

#[test]
fn a_wrong_latest_value_is_named() {
    simulate(async {
        let expected = [(DifferenceKind::Keys, Some((1, 2)), vec![2])];
        assert_eq!(compacted_with_altered(b"latest").await, expected);
    });
}

#[test]
fn a_revived_key_is_named() {
    simulate(async {
        // The end of the tombstone's key, its null value and its header count. It now deletes
        // another key.
        let expected = [(DifferenceKind::Keys, Some((2, 3)), vec![2])];
        assert_eq!(compacted_with_altered(b"d\x01\x02\x12tombstone").await, expected);
    });
}

/// Returns step `n` of a load with updates, tombstones, and committed and aborted transactions.
fn load_batch(n: i32) -> Bytes {
    let (round, step) = (n / 5, n % 5);
    let mut builder = match step {
        0 => BatchBuilder::new().producer(7, 0, 2 * round).transactional(),
        3 => {
            let commit = round % 2 == 0;
            let marker = Marker {
                producer_id: 7,
                producer_epoch: 0,
                commit,
                coordinator_epoch: 0,
                decided_ms: None,
            };
            return marker.batch(now_ms());
        }
        _ => BatchBuilder::new(),
    };
    for key in [n % 7, 7 + n % 61] {
        let value = (n % 3 != 0).then_some(&b"value"[..]);
        builder.push(now_ms(), Some(&key.to_be_bytes()), value, &[]);
    }
    builder.build().expect("builds")
}

/// Appends until `is_done`, and deletes old records now and then.
async fn run_load(cluster: &Cluster, group: u64, is_done: &Cell<bool>) {
    let options = AppendOptions { is_mirrored: true, ..AppendOptions::new(Acks::All) };
    for n in (0..).take_while(|_| !is_done.get()) {
        let node = cluster.node(cluster.leader(group).await);
        let leader = node.partition(group).expect("is hosted");
        // A reassignment can move the leader, and the load need not be complete.
        let _ = leader.append(load_batch(n), options).await;
        if n % 200 == 199 {
            let _ = leader.delete_records((leader.offsets().high_watermark - 301).max(0)).await;
        }
        sleep(Duration::from_millis(100)).await;
    }
}

async fn verify_under_load(configs: &[(&str, &str)]) {
    let mut cluster = Cluster::started(4).await;
    let group = create(&cluster, configs).await;
    let is_done = Cell::new(false);
    let verify = async {
        for round in 0..16 {
            sleep(Duration::from_millis(2_300)).await;
            let rate = if round % 2 == 0 { FAST } else { 5 * SLOW };
            let verification = cluster.node(round % 4).verify_replicas(group, rate).await;
            assert_eq!(verification.status, VerificationStatus::Equal, "{verification:?}");
        }
        for replicas in [vec![1, 2, 3], vec![3, 0, 1], vec![0, 1, 2]] {
            let moving = reassign(&cluster, 0, "t", replicas.clone());
            let (verification, ()) =
                tokio::join!(cluster.node(0).verify_replicas(group, SLOW), moving);
            assert_eq!(differences(verification), []);
            wait_for_reassignment(&cluster, "t", group, &replicas).await;
            assert_eq!(differences(cluster.node(0).verify_replicas(group, SLOW).await), []);
        }
        is_done.set(true);
    };
    tokio::join!(run_load(&cluster, group, &is_done), verify);
    cluster.stop_all().await;
}

#[test]
fn writes_transactions_deletions_and_reassignments_are_no_difference() {
    simulate(verify_under_load(&[("internal.segment.bytes", "2048")]));
}

#[test]
fn compaction_during_a_verification_is_no_difference() {
    simulate(verify_under_load(&EAGER_COMPACTION));
}

#[test]
fn a_value_that_is_superseded_during_the_scan_is_no_difference() {
    simulate(async {
        let mut cluster = Cluster::new(3, false);
        // A node with a wrong clock does not compact.
        cluster.start_in(2, Env { clock: Arc::new(SkewedClock(env(2).clock, 7)), ..env(2) });
        cluster.start_all();
        cluster.ready().await;
        let configs = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "500"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        let group = create(&cluster, &configs).await;
        let first = put(&cluster, group, b"counter", Some(b"value")).await;
        for key in 0..4 {
            put(&cluster, group, &[key], Some(&vec![0; 800_000])).await;
        }
        let load = async {
            loop {
                put(&cluster, group, b"counter", Some(b"value")).await;
                sleep(Duration::from_secs(1)).await;
            }
        };
        let verify = async {
            while remaining_offsets(cluster.node(0), group).contains(&first) {
                sleep(Duration::from_secs(1)).await;
            }
            assert!(remaining_offsets(cluster.node(2), group).contains(&first));
            // The counter is compacted between the scan's two reads.
            cluster.node(0).verify_replicas(group, 50_000).await
        };
        let verification = tokio::select! { biased; () = load => unreachable!(), v = verify => v };
        assert_eq!(verification.status, VerificationStatus::Equal, "{verification:?}");
        cluster.stop_all().await;
    });
}

#[test]
fn tombstones_are_kept_until_an_abandoned_verification_expires() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = create(&cluster, &EAGER_COMPACTION).await;
        let value = put(&cluster, group, b"key", Some(b"value")).await;
        let tombstone = put(&cluster, group, b"key", None).await;
        let abandoned = timeout(Duration::from_secs(2), cluster.node(0).verify_replicas(group, 1));
        assert!(abandoned.await.is_err());
        compact_away(&cluster, group, value).await;
        for _pass in 0..2 {
            let filler = put(&cluster, group, b"filler", Some(b"value")).await;
            compact_away(&cluster, group, filler).await;
        }
        assert!(cluster.up().all(|node| remaining_offsets(node, group).contains(&tombstone)));
        sleep(Duration::from_secs(120)).await;
        compact_away(&cluster, group, tombstone).await;
        cluster.stop_all().await;
    });
}
