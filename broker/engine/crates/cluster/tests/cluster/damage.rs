//! Damaged files lose nothing that another replica has, and no more than is corrupt otherwise.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::controller::command::TopicRef;
use headrace_cluster::{Acks, AppendOptions, ControllerCommand, Isolation, Node, PartitionHandle};
use headrace_env::{Disk, Env, OpenMode};
use headrace_sim_runtime::scenario::{self, disk, simulate};
use headrace_wire::aborted::AbortedFilter;
use headrace_wire::marker::Marker;
use headrace_wire::records::{batches, BatchBuilder, RecordIter};
use tokio::time::sleep;

use crate::harness::{batch, idempotent_batch, now_ms, read_values, try_start, Cluster};
use crate::membership::{reassign, wait_for_reassignment};
use crate::repair::{compact_away, put, remaining_offsets, EAGER_COMPACTION};
use crate::replication::SkewedClock;

pub const SMALL_SEGMENTS: [(&str, &str); 1] = [("internal.segment.bytes", "2048")];
/// Long enough for both states files to be written, and for repairs to be retried.
pub const SETTLE: Duration = Duration::from_secs(25);

fn shard_dir(cluster: &Cluster, node: usize, group: u64) -> PathBuf {
    cluster.data_dir(node).join(format!("shard-{}", group % 2))
}

pub fn files(cluster: &Cluster, node: usize, group: u64, extension: &str) -> Vec<PathBuf> {
    let dir = shard_dir(cluster, node, group).join(format!("groups/{group:016x}"));
    let has_extension = |path: &PathBuf| path.extension().is_some_and(|e| e == extension);
    disk().files(&dir).into_iter().filter(has_extension).collect()
}

/// Returns the segment that contains `text`, and its position there.
pub fn find(cluster: &Cluster, node: usize, group: u64, text: &[u8]) -> (PathBuf, usize) {
    let locate = |path: PathBuf| {
        let file = disk().open(&path, OpenMode::Read).ok()?;
        let bytes = file.read_vec_at(file.len().ok()? as usize, 0).ok()?;
        Some((path, bytes.windows(text.len()).position(|window| window == text)?))
    };
    files(cluster, node, group, "log").into_iter().find_map(locate).expect("a segment has it")
}

pub fn flip((path, position): (PathBuf, usize)) {
    disk().tamper(&path, |bytes| bytes[position] ^= 1);
}

async fn replica(cluster: &Cluster, node: usize, group: u64) -> PartitionHandle {
    cluster.until("the replica", |c| c.node(node).partition(group)).await
}

pub async fn write_values(cluster: &Cluster, group: u64, count: usize) {
    for n in 0..count {
        cluster.append(group, batch(&format!("value-{n:03}-{}", "x".repeat(100)))).await;
    }
}

/// Retention has removed the entries that added two members and a producer when `damage` strikes.
async fn keeps_members_and_producers(damage: impl Fn(&Cluster, usize, u64)) {
    let mut cluster = Cluster::started(3).await;
    let group = cluster.create_topic(0, "t", 1, 1, &SMALL_SEGMENTS).await[0];
    let first = cluster.leader(group).await;
    cluster.append(group, idempotent_batch(8, 0, 0)).await;
    reassign(&cluster, 0, "t", vec![0, 1, 2]).await;
    wait_for_reassignment(&cluster, "t", group, &[0, 1, 2]).await;
    write_values(&cluster, group, 60).await;
    let leader = replica(&cluster, cluster.leader(group).await, group).await;
    leader.delete_records(50).await.expect("is deleted");
    let oldest = files(&cluster, first, group, "log").remove(0);
    cluster.until("the segment's removal", |_| (!disk().exists(&oldest)).then_some(())).await;
    sleep(SETTLE).await;

    cluster.stop(first).await;
    damage(&cluster, first, group);
    for _restart in 0..2 {
        cluster.start(first);
        let restored = replica(&cluster, first, group).await;
        assert_eq!(restored.voters(), [0, 1, 2]);
        let producers = restored.producers().await.expect("is open");
        assert_eq!(producers.iter().map(|p| p.producer_id).collect::<Vec<_>>(), [8]);
        cluster.caught_up(group).await;
        assert_eq!(read_values(cluster.node(first), group).len(), 11);
        cluster.stop(first).await;
    }
    cluster.stop_all().await;
}

#[test]
fn a_cut_segment_does_not_make_a_replica_forget_its_state() {
    simulate(keeps_members_and_producers(|cluster, node, group| {
        let newest = files(cluster, node, group, "log").pop().expect("a segment");
        disk().tamper(&newest, |bytes| bytes.truncate(bytes.len() - 20));
    }));
}

#[test]
fn a_replica_without_states_files_gets_its_state_from_a_peer() {
    simulate(keeps_members_and_producers(|cluster, node, group| {
        for name in ["states", "states.before"] {
            disk().remove_file(&shard_dir(cluster, node, group).join(name)).expect("exists");
        }
    }));
}

#[test]
fn a_replica_without_journal_and_segments_is_not_taken_for_a_new_one() {
    simulate(keeps_members_and_producers(|cluster, node, group| {
        for name in ["journal".to_owned(), format!("groups/{group:016x}")] {
            disk().remove_dir_all(&shard_dir(cluster, node, group).join(name)).expect("exists");
        }
    }));
}

#[test]
fn a_damaged_log_that_loses_its_marker_and_state_is_still_fetched_again() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        write_values(&cluster, group, 5).await;
        sleep(SETTLE).await;
        cluster.stop_all().await;
        let segment = files(&cluster, 0, group, "log").pop().expect("a segment");
        disk().tamper(&segment, |bytes| bytes.truncate(bytes.len() - 20));
        cluster.start(0);
        sleep(SETTLE).await;
        cluster.stop(0).await;
        let states =
            ["states", "states.before"].map(|name| shard_dir(&cluster, 0, group).join(name));
        for path in states.into_iter().chain([segment.with_file_name("damage")]) {
            disk().remove_file(&path).expect("exists");
        }
        cluster.start_all();
        sleep(SETTLE).await;
        assert_eq!(read_values(cluster.node(0), group).len(), 5);
        cluster.stop_all().await;
    });
}

#[test]
fn the_scrubber_waits_for_a_replica_that_is_not_open() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &SMALL_SEGMENTS).await[0];
        write_values(&cluster, group, 40).await;
        cluster.caught_up(group).await;
        cluster.stop_all().await;
        flip(find(&cluster, 0, group, b"value-003"));
        // A damaged log stays closed until its node has registered.
        let newest = files(&cluster, 0, group, "log").pop().expect("a segment");
        disk().tamper(&newest, |bytes| bytes.truncate(bytes.len() - 20));
        cluster.start(0);
        sleep(SETTLE).await;
        cluster.start_all();
        sleep(SETTLE).await;
        assert_eq!(read_values(cluster.node(0), group).len(), 40);
        cluster.stop_all().await;
    });
}

#[test]
fn a_copy_of_a_shard_directory_is_ignored() {
    simulate(async {
        let mut cluster = Cluster::started(1).await;
        let groups = cluster.create_topic(0, "t", 4, 1, &[]).await;
        for &group in &groups {
            write_values(&cluster, group, 3).await;
        }
        // Releases before 0.4.0 did not record the shard count.
        for is_recorded in [true, false] {
            cluster.stop_all().await;
            for name in ["shard-0.bak", "shard-01", "shard-1/groups/0000000000000001.bak"] {
                disk().create_dir_all(&cluster.data_dir(0).join(name)).expect("is created");
            }
            if !is_recorded {
                disk().remove_file(&cluster.data_dir(0).join("shards")).expect("exists");
            }
            cluster.start_all();
            for &group in &groups {
                assert_eq!(cluster.read_all(group).await.len(), 3);
            }
            let copy = cluster.data_dir(0).join("shard-1/groups/0000000000000001.bak");
            assert!(disk().exists(&copy));
        }
        cluster.stop_all().await;
    });
}

#[test]
fn a_node_that_lacks_a_shard_or_its_identity_does_not_start() {
    simulate(async {
        let cases: [(&[&str], &str); 4] = [
            (&["shard-0"], "shard-0: this is one of 2 shards"),
            (&["shard-1"], "shard-1: this is one of 2 shards"),
            (&["shard-1/groups", "shard-1/journal"], "shard-1: this is one of 2 shards"),
            (&["identity.json", "identity.json.copy"], "identity.json is missing"),
        ];
        for (host, (removed, expected)) in (0..).zip(cases) {
            let mut cluster = Cluster::started(1).await;
            cluster.stop_all().await;
            let remove = |path: &Path| disk().remove_dir_all(path).or(disk().remove_file(path));
            for name in removed {
                remove(&cluster.data_dir(0).join(name)).expect("exists");
            }
            let error = try_start(cluster.config(0), scenario::env(host)).err().expect("an error");
            assert!(error.to_string().contains(expected), "{error}");
        }
    });
}

#[test]
fn read_errors_erase_nothing_of_an_only_replica() {
    simulate(async {
        let mut cluster = Cluster::started(1).await;
        let group = cluster.create_topic(0, "t", 1, 1, &SMALL_SEGMENTS).await[0];
        write_values(&cluster, group, 40).await;
        cluster.stop_all().await;
        cluster.start_all();
        let replica = replica(&cluster, 0, group).await;
        disk().set_unreadable(Some(&find(&cluster, 0, group, b"value-003").0));
        assert!(replica.read_replica(0, 1 << 20, Isolation::ReadUncommitted).is_err());
        sleep(SETTLE).await;
        disk().set_unreadable(None);
        assert_eq!(cluster.read_all(group).await.len(), 40);
        cluster.stop_all().await;
    });
}

#[test]
fn repair_does_not_revive_a_deleted_key() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &EAGER_COMPACTION).await[0];
        let value = put(&cluster, group, b"deleted", Some(b"value")).await;
        let mut tombstone = BatchBuilder::new();
        tombstone.push(now_ms(), Some(b"deleted"), None, &[("the tombstone", None)]);
        cluster.append(group, tombstone.build().expect("builds")).await;
        // Node 2 has both records, and stops before it has compacted them.
        put(&cluster, group, b"filler", Some(b"value")).await;
        sleep(Duration::from_secs(4)).await;
        assert!(remaining_offsets(cluster.node(2), group).contains(&value));
        cluster.stop(2).await;
        compact_away(&cluster, group, value).await;
        for _pass in 0..2 {
            let filler = put(&cluster, group, b"filler", Some(b"value")).await;
            compact_away(&cluster, group, filler).await;
        }
        flip(find(&cluster, 2, group, b"the tombstone"));
        cluster.start(2);
        sleep(SETTLE).await;
        let remaining = remaining_offsets(cluster.node(2), group);
        assert!(!remaining.contains(&value) || remaining.contains(&(value + 1)), "{remaining:?}");
        cluster.stop_all().await;
    });
}

#[test]
fn a_replica_that_missed_its_removal_does_not_revive_a_deleted_key() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &EAGER_COMPACTION).await[0];
        let value = put(&cluster, group, b"deleted", Some(b"value")).await;
        cluster.caught_up(group).await;
        cluster.stop(2).await;
        reassign(&cluster, 0, "t", vec![0, 1]).await;
        wait_for_reassignment(&cluster, "t", group, &[0, 1]).await;
        compact_away(&cluster, group, put(&cluster, group, b"deleted", None).await).await;
        reassign(&cluster, 0, "t", vec![0, 1, 2]).await;
        sleep(SETTLE).await;
        cluster.start(2);
        wait_for_reassignment(&cluster, "t", group, &[0, 1, 2]).await;
        cluster.caught_up(group).await;
        assert!(!remaining_offsets(cluster.node(2), group).contains(&value));
        cluster.stop_all().await;
    });
}

/// Returns the values that a `read_committed` consumer receives in one fetch.
fn committed_values(node: &Node, group: u64) -> Vec<Bytes> {
    let replica = node.partition(group).expect("is hosted");
    let read = replica.read(0, 1 << 20, Isolation::ReadCommitted).expect("is readable");
    let mut filter =
        AbortedFilter::new(read.aborted.iter().map(|t| (t.first_offset, t.producer_id)));
    let all = batches(read.batches.concat().into()).map(|batch| batch.expect("is valid"));
    let accepted = all.filter(|(header, _)| filter.accepts(header));
    let records =
        accepted.flat_map(|(header, bytes)| RecordIter::new(header, &bytes).expect("valid"));
    records.filter_map(|record| record.expect("is valid").value).collect()
}

/// Corrupts an abort marker of an only replica. An index file hides that until it is read.
async fn loses_an_abort_marker(has_index: bool) {
    const COORDINATOR_EPOCH: i32 = i32::from_be_bytes(*b"mark");
    let mut cluster = Cluster::started(1).await;
    let group = cluster.create_topic(0, "t", 1, 1, &[]).await[0];
    cluster.leader(group).await;
    let leader = replica(&cluster, 0, group).await;
    let options = AppendOptions { is_mirrored: true, ..AppendOptions::new(Acks::All) };
    for (sequence, commit) in [(0, false), (1, true)] {
        let mut records = BatchBuilder::new().producer(7, 0, sequence).transactional();
        records.push(now_ms(), None, Some(if commit { b"committed" } else { b"aborted" }), &[]);
        leader.append(records.build().expect("builds"), options).await.expect("is appended");
        let coordinator_epoch = COORDINATOR_EPOCH;
        let marker = Marker {
            producer_id: 7,
            producer_epoch: 0,
            commit,
            coordinator_epoch,
            decided_ms: None,
        };
        leader.append(marker.batch(now_ms()), options).await.expect("is appended");
    }
    cluster.stop_all().await;
    flip(find(&cluster, 0, group, b"mark"));
    for index in files(&cluster, 0, group, "idx").iter().filter(|_| !has_index) {
        disk().remove_file(index).expect("exists");
    }
    for _restart in 0..2 {
        cluster.start_all();
        cluster.leader(group).await;
        let _ = replica(&cluster, 0, group).await.read(1, 1, Isolation::ReadUncommitted);
        sleep(Duration::from_secs(3)).await;
        assert_eq!(committed_values(cluster.node(0), group), ["committed"]);
        assert_eq!(files(&cluster, 0, group, "aside").len(), 1, "the original is kept");
        cluster.stop_all().await;
    }
}

#[test]
fn a_filler_for_an_abort_marker_changes_no_transaction() {
    simulate(loses_an_abort_marker(true));
}

#[test]
fn salvaging_an_abort_marker_changes_no_transaction() {
    simulate(loses_an_abort_marker(false));
}

#[test]
fn a_topic_deleted_just_before_a_crash_does_not_pass_for_a_damaged_one() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        write_values(&cluster, group, 5).await;
        sleep(SETTLE).await;
        let deletion = ControllerCommand::DeleteTopics { topics: vec![TopicRef::Name("t".into())] };
        cluster.node(0).controller_request(deletion).await.expect("is deleted");
        let dir = shard_dir(&cluster, 0, group).join(format!("groups/{group:016x}"));
        cluster.until("the log's removal", |_| (!disk().exists(&dir)).then_some(())).await;
        // The node has not saved the commit index yet, so it restarts with the topic.
        cluster.nodes.fill_with(|| None);
        disk().kill();
        cluster.start(0);
        sleep(SETTLE).await;
        assert!(cluster.node(0).image().group(group).is_some());
        assert!(!disk().exists(&dir));
        cluster.stop_all().await;
    });
}

async fn force_recovery(cluster: &Cluster, group: u64) {
    cluster.node(0).recover(group, 0).await.expect("is recovered");
}

#[test]
fn a_forced_recovery_keeps_the_records_that_only_a_lagging_replica_has() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &SMALL_SEGMENTS).await[0];
        write_values(&cluster, group, 40).await;
        sleep(SETTLE).await;
        cluster.stop(1).await;
        write_values(&cluster, group, 5).await;
        cluster.stop_all().await;
        // Node 2 never returns. Node 0 lacks old records, and node 1 the newest ones.
        disk().remove_file(&find(&cluster, 0, group, b"value-020").0).expect("exists");
        (0..2).for_each(|node| cluster.start(node));
        sleep(SETTLE).await;
        let log = async |node| cluster.node(0).inspect_log(group, node).await.unwrap().unwrap();
        assert!(log(0).await.rank() > log(1).await.rank());
        force_recovery(&cluster, group).await;
        assert_eq!(cluster.read_all(group).await.len(), 45);
        cluster.stop_all().await;
    });
}

#[test]
fn a_forced_recovery_needs_no_saved_state() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &SMALL_SEGMENTS).await[0];
        write_values(&cluster, group, 60).await;
        let leader = replica(&cluster, cluster.leader(group).await, group).await;
        leader.delete_records(50).await.expect("is deleted");
        sleep(2 * SETTLE).await;
        cluster.stop_all().await;
        for node in 0..3 {
            for name in ["states", "states.before"] {
                disk().remove_file(&shard_dir(&cluster, node, group).join(name)).expect("exists");
            }
        }
        cluster.start_all();
        sleep(SETTLE).await;
        assert!(cluster.node(0).partition(group).is_none());
        force_recovery(&cluster, group).await;
        assert_eq!(cluster.read_all(group).await.len(), 10);
        cluster.stop_all().await;
    });
}

/// Node 2 is gone. The other two have lost different records, so that each has one intact copy.
/// The first `cut_nodes` of them also lack a segment, which quarantines the rest of their logs.
async fn keeps_the_last_copies(cut_nodes: usize, seed: usize) {
    let mut cluster = Cluster::started(3).await;
    let group = cluster.create_topic(0, "t", 1, 3, &SMALL_SEGMENTS).await[0];
    for n in 0..60 {
        cluster.append(group, batch(&format!("value-{n:03}-{}", "x".repeat(100)))).await;
        if n == 20 + 7 * seed {
            cluster.stop_all().await;
            cluster.start_all();
        }
    }
    sleep(SETTLE).await;
    let written = cluster.read_all(group).await;
    cluster.stop_all().await;
    let locate = |node, n: usize| find(&cluster, node, group, format!("value-{n:03}").as_bytes());
    for n in (28 + seed..56).step_by(2 * seed + 1) {
        flip(locate(n % 2, n));
    }
    for node in 0..cut_nodes {
        disk().remove_file(&locate(node, 15 * ((node + seed) % 2)).0).expect("exists");
    }
    (0..2).for_each(|node| cluster.start(node));
    sleep(4 * SETTLE).await;
    if cut_nodes == 2 {
        force_recovery(&cluster, group).await;
    }
    // The active segment is not scrubbed, so only a consumer's first attempt finds its corruption.
    let leader = cluster.node(cluster.leader(group).await).partition(group).expect("is hosted");
    if leader.read_replica(0, 1 << 20, Isolation::ReadUncommitted).is_err() {
        sleep(SETTLE).await;
    }
    assert_eq!(cluster.read_all(group).await, written, "seed {seed}");
    cluster.stop_all().await;
}

#[test]
fn two_corrupt_replicas_repair_each_other() {
    simulate(async {
        for seed in 0..4 {
            keeps_the_last_copies(0, seed).await;
        }
    });
}

#[test]
fn a_leader_is_repaired_from_the_quarantined_files_of_a_follower() {
    simulate(async {
        for seed in 0..4 {
            keeps_the_last_copies(1, seed).await;
        }
    });
}

#[test]
fn a_forced_recovery_merges_the_quarantined_files_of_all_replicas() {
    simulate(async {
        for seed in 0..4 {
            keeps_the_last_copies(2, seed).await;
        }
    });
}

#[test]
fn a_producer_that_was_replayed_with_a_wrong_clock_does_not_expire() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        cluster.append(group, idempotent_batch(8, 0, 0)).await;
        sleep(SETTLE).await;
        cluster.stop_all().await;
        for name in ["states", "states.before"] {
            disk().remove_file(&shard_dir(&cluster, 0, group).join(name)).expect("exists");
        }
        let env = scenario::env(0);
        cluster.start_in(0, Env { clock: Arc::new(SkewedClock(env.clock.clone(), -7)), ..env });
        for _restart in 0..2 {
            sleep(SETTLE).await;
            assert_eq!(replica(&cluster, 0, group).await.producers().await.unwrap().len(), 1);
            cluster.stop_all().await;
            cluster.start_all();
        }
        cluster.stop_all().await;
    });
}

/// Node 1 has 20 committed records that a recovery from node 0 overrules while it is down.
async fn overruled_replica_starts_over(written_since: usize) {
    let mut cluster = Cluster::started(3).await;
    let group = cluster.create_topic(0, "t", 1, 3, &SMALL_SEGMENTS).await[0];
    write_values(&cluster, group, 10).await;
    sleep(SETTLE).await;
    cluster.stop(0).await;
    write_values(&cluster, group, 20).await;
    sleep(SETTLE).await;
    cluster.stop_all().await;
    files(&cluster, 2, group, "log").iter().for_each(|path| disk().remove_file(path).unwrap());
    [0, 2].into_iter().for_each(|node| cluster.start(node));
    sleep(SETTLE).await;
    force_recovery(&cluster, group).await;
    wait_for_reassignment(&cluster, "t", group, &[0, 2]).await;
    reassign(&cluster, 0, "t", vec![0, 1, 2]).await;
    for _ in 0..written_since {
        cluster.append(group, batch("new")).await;
    }
    cluster.start(1);
    sleep(SETTLE).await;
    assert_eq!(read_values(cluster.node(1), group), read_values(cluster.node(0), group));
    assert!(!files(&cluster, 1, group, "aside").is_empty(), "the overruled records are kept");
    assert_eq!(cluster.losses(group).await, [(10, 30)].into());
    cluster.stop_all().await;
}

#[test]
fn a_replica_that_missed_a_forced_recovery_is_quarantined_and_copied_again() {
    simulate(async {
        for written_since in [0, 5, 60] {
            overruled_replica_starts_over(written_since).await;
        }
    });
}

#[test]
fn a_node_that_missed_a_controller_recovery_rejoins_after_a_restart() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "first-topic", 1, 3, &[]).await[0];
        cluster.create_topic(0, "second-topic", 1, 3, &[]).await;
        write_values(&cluster, group, 5).await;
        sleep(SETTLE).await;
        cluster.stop_all().await;
        flip(find(&cluster, 0, 0, b"first-topic"));
        flip(find(&cluster, 1, 0, b"second-topic"));
        (0..2).for_each(|node| cluster.start(node));
        sleep(SETTLE).await;
        cluster.node(0).recover(0, 0).await.expect("is recovered");
        cluster.start(2);
        let error = cluster.until("the request to restart", |c| c.node(2).fatal_error()).await;
        assert!(error.contains("forced recovery"), "{error}");
        sleep(SETTLE).await;
        cluster.stop_all().await;
        cluster.start_all();
        cluster.ready().await;
        sleep(SETTLE).await;
        assert_eq!(read_values(cluster.node(2), group).len(), 5);
        cluster.stop_all().await;
    });
}

#[test]
fn a_repaired_controller_log_is_not_replayed_without_its_snapshot() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        cluster.create_topic(0, "first-topic", 1, 3, &[]).await;
        cluster.create_topic(0, "second-topic", 1, 3, &[]).await;
        sleep(SETTLE).await;
        cluster.stop(2).await;
        cluster.start(2);
        cluster.ready().await;
        let (segment, position) = find(&cluster, 2, 0, b"first-topic");
        flip((segment.clone(), position));
        let handle = replica(&cluster, 2, 0).await;
        for offset in 0..handle.offsets().high_watermark {
            drop(handle.read_replica(offset, 1, Isolation::ReadUncommitted));
        }
        sleep(SETTLE).await;
        assert!(handle.offsets().log_start > 0, "the repair has taken a snapshot");
        cluster.stop(2).await;
        disk().remove_dir_all(&shard_dir(&cluster, 2, 0).join("journal")).expect("exists");
        for file in disk().files(segment.parent().expect("in a directory")) {
            if file.to_string_lossy().contains("/start") {
                disk().remove_file(&file).expect("exists");
            }
        }
        cluster.start(2);
        cluster.ready().await;
        assert!(cluster.node(2).image().topic("first-topic").is_some());
        cluster.stop_all().await;
    });
}

#[test]
fn a_forced_recovery_loses_only_the_batches_that_no_running_node_has() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &SMALL_SEGMENTS).await[0];
        write_values(&cluster, group, 40).await;
        sleep(SETTLE).await;
        cluster.stop_all().await;
        for (node, value) in [(0, b"value-002"), (0, b"value-006"), (1, b"value-006")] {
            flip(find(&cluster, node, group, value));
        }
        for (node, value) in [(0, b"value-039"), (1, b"value-025")] {
            disk().remove_file(&find(&cluster, node, group, value).0).expect("exists");
        }
        (0..2).for_each(|node| cluster.start(node));
        sleep(SETTLE).await;
        force_recovery(&cluster, group).await;
        sleep(SETTLE).await;
        let lost = cluster.node(0).lost_offsets().await;
        assert_eq!(lost.into_iter().flat_map(|loss| loss.ranges).collect::<Vec<_>>(), [(6, 7)]);
        cluster.stop_all().await;
    });
}

#[test]
fn a_lost_topic_creation_affects_no_other_topic() {
    simulate(async {
        let names = ["first-topic", "second-topic", "third-topic"];
        for lost in names {
            let mut cluster = Cluster::started(1).await;
            let mut kept = Vec::new();
            for name in names {
                let group = cluster.create_topic(0, name, 1, 1, &[]).await[0];
                cluster.append(group, batch(name)).await;
                kept.extend((name != lost).then_some((name, group)));
            }
            cluster.stop_all().await;
            flip(find(&cluster, 0, 0, lost.as_bytes()));
            cluster.start_all();
            cluster.ready().await;
            for (name, group) in kept {
                assert_eq!(cluster.read_all(group).await, [name]);
            }
            let new = cluster.create_topic(0, "new", 1, 1, &[]).await[0];
            assert_eq!(cluster.append(new, batch("new")).await.base_offset, 0);
            cluster.stop_all().await;
        }
    });
}

#[test]
fn an_only_replica_that_loses_its_journal_never_reuses_a_leader_epoch() {
    simulate(async {
        for has_states in [false, true] {
            let mut cluster = Cluster::started(1).await;
            let group = cluster.create_topic(0, "t", 1, 1, &SMALL_SEGMENTS).await[0];
            for _ in 0..5 {
                cluster.stop(0).await;
                cluster.start(0);
                write_values(&cluster, group, 20).await;
            }
            let before = replica(&cluster, 0, group).await.offsets().epoch;
            cluster.stop(0).await;
            let (dir, mut lost) = (shard_dir(&cluster, 0, group), files(&cluster, 0, group, "log"));
            if !has_states {
                lost.splice(1.., ["states", "states.before"].map(|name| dir.join(name)));
            }
            lost.iter().for_each(|path| disk().remove_file(path).expect("exists"));
            disk().remove_dir_all(&dir.join("journal")).expect("exists");
            cluster.start(0);
            cluster.leader(group).await;
            assert!(replica(&cluster, 0, group).await.offsets().epoch > before, "{has_states}");
            let losses = cluster.node(0).lost_offsets().await;
            let mut ranges = losses.iter().filter(|l| l.group == group).flat_map(|l| &l.ranges);
            assert!(ranges.any(|(from, upto)| from == upto), "the end is unknown: {losses:?}");
            cluster.stop_all().await;
        }
    });
}
