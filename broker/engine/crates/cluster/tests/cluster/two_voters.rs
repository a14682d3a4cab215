//! A partition with two voters, one of which is incomplete during a reassignment. It stays offline,
//! and a forced recovery then keeps every record that any replica has.

use std::time::Duration;

use headrace_cluster::Isolation;
use headrace_env::{Disk, OpenMode};
use headrace_sim_runtime::scenario::{disk, network, simulate};
use tokio::time::{sleep, timeout};

use crate::damage::{find, flip, write_values, SETTLE, SMALL_SEGMENTS};
use crate::harness::{batch, read_values_except, Cluster};
use crate::membership::{lose_journals, reassign, truncate_segment, wait_for_reassignment, ALL};
use crate::operations::read;

enum Fault {
    CutSegment,
    /// The leader had not synced the batch, and the other voter had not finished joining.
    PowerLoss,
}

/// The leader loses a batch that the other voter never received.
async fn loses_an_uncommitted_batch(fault: Fault, reaches_learner: bool, expected: &[&str]) {
    let mut cluster = Cluster::started(3).await;
    let group = cluster.create_topic(0, "t", 1, 2, &[]).await[0];
    cluster.append(group, batch("before")).await;
    let added = (0..3).find(|&n| cluster.node(n).partition(group).is_none()).expect("exists");
    cluster.stop(added).await;
    let leader = cluster.leader(group).await;
    let follower = 3 - leader - added;
    // The leader stays the preferred one, so that leadership does not move before the fault.
    let target = [leader, follower, added].map(|node| node as i32);
    reassign(&cluster, leader, "t", target.to_vec()).await;
    sleep(Duration::from_secs(3)).await;
    if reaches_learner {
        cluster.start(added);
        cluster.until("the learner", |c| c.node(added).partition(group)).await;
    }
    network().cut((leader as u8, follower as u8));
    let shard_dir = |node| cluster.data_dir(node).join(format!("shard-{}", group % 2));
    let (leader_dir, follower_dir) = (shard_dir(leader), shard_dir(follower));
    let synced: Vec<_> = disk().files(&leader_dir).into_iter().map(|p| (read(&p), p)).collect();
    let partition = cluster.node(leader).partition(group).expect("is hosted");
    let append = partition.append(batch("uncommitted"), ALL);
    assert!(!matches!(timeout(Duration::from_secs(1), append).await, Ok(Ok(_))));
    assert_eq!((partition.offsets().log_end, partition.voters().len()), (2, 2));
    drop(partition);
    cluster.stop_all().await;
    match fault {
        Fault::CutSegment => truncate_segment(&cluster, leader, group),
        Fault::PowerLoss => {
            disk().files(&leader_dir).iter().for_each(|path| disk().remove_file(path).unwrap());
            let marker = (Vec::new(), follower_dir.join(format!("lost-log-{group}")));
            for (content, path) in synced.into_iter().chain([marker]) {
                disk().open(&path, OpenMode::Create).unwrap().write_all_at(&content, 0).unwrap();
            }
        }
    }
    network().heal();
    [leader, follower, added].into_iter().for_each(|node| cluster.start(node));
    sleep(SETTLE).await;
    cluster.recover(group).await;
    cluster.append(group, batch("after")).await;
    assert_eq!(cluster.read_all(group).await, expected);
    cluster.stop_all().await;
}

#[test]
fn the_other_voter_is_recommended_if_no_replica_has_the_lost_batch() {
    simulate(loses_an_uncommitted_batch(Fault::CutSegment, false, &["before", "after"]));
}

#[test]
fn a_learner_that_has_the_lost_batch_is_recommended() {
    simulate(loses_an_uncommitted_batch(
        Fault::CutSegment,
        true,
        &["before", "uncommitted", "after"],
    ));
}

#[test]
fn a_voter_that_is_still_joining_does_not_vote() {
    simulate(loses_an_uncommitted_batch(
        Fault::PowerLoss,
        true,
        &["before", "uncommitted", "after"],
    ));
}

/// The returning replica still considers itself a voter, but the other one has committed alone.
async fn missed_a_forced_recovery(corrupt: &str) {
    let mut cluster = Cluster::started(3).await;
    let group = cluster.create_topic(0, "t", 1, 2, &[]).await[0];
    cluster.append(group, batch("before")).await;
    let survivor = cluster.leader(group).await;
    let follows = |&n: &usize| n != survivor && cluster.node(n).partition(group).is_some();
    let stale = (0..3).find(follows).expect("it has acknowledged a write");
    let force_recovery = async |cluster: &Cluster| {
        let id = survivor as i32;
        reassign(cluster, survivor, "t", vec![id]).await;
        cluster.node(survivor).recover(group, id).await.expect("is recovered");
        wait_for_reassignment(cluster, "t", group, &[id]).await;
    };
    cluster.stop(stale).await;
    sleep(Duration::from_secs(5)).await;
    force_recovery(&cluster).await;
    reassign(&cluster, survivor, "t", vec![survivor as i32, stale as i32]).await;
    for n in 0..5 {
        cluster.append(group, batch(&format!("value-{n}"))).await;
    }
    cluster.stop(survivor).await;
    let (segment, position) = find(&cluster, survivor, group, corrupt.as_bytes());
    disk().remove_file(&segment.with_extension("idx")).expect("exists");
    flip((segment, position));
    cluster.start_all();
    sleep(Duration::from_secs(40)).await;
    force_recovery(&cluster).await;
    assert_eq!(cluster.append(group, batch("after")).await.base_offset, 6);
    find(&cluster, survivor, group, b"value-4");
    cluster.stop_all().await;
}

#[test]
fn a_voter_that_missed_a_forced_recovery_is_not_elected() {
    simulate(missed_a_forced_recovery("before"));
}

#[test]
fn a_voter_that_missed_a_forced_recovery_does_not_confirm_a_cut_log() {
    simulate(missed_a_forced_recovery("value-1"));
}

/// Writes `count + 1` records and removes one of two voters, which does not learn of the commit.
/// Leaves the network partitioned, and returns the group and the last voter.
async fn interrupt_removal(cluster: &Cluster, count: usize, deleted_before: i64) -> (u64, usize) {
    let group = cluster.create_topic(0, "t", 1, 2, &SMALL_SEGMENTS).await[0];
    write_values(cluster, group, count).await;
    cluster.append(group, batch("newest")).await;
    let voter = cluster.leader(group).await;
    let partition = cluster.node(voter).partition(group).expect("is hosted");
    partition.delete_records(deleted_before).await.expect("is deleted");
    sleep(2 * SETTLE).await;
    let interrupt = async {
        while partition.voters().len() > 1 {
            sleep(Duration::from_millis(1)).await;
        }
        [(0, 1), (1, 2), (2, 0)].into_iter().for_each(|(a, b)| {
            network().cut((a, b));
            network().cut((b, a));
        });
    };
    tokio::join!(reassign(cluster, voter, "t", vec![voter as i32]), interrupt);
    (group, voter)
}

async fn last_voter_loses_its_log(deleted_before: i64) -> (Cluster, u64, usize) {
    let mut cluster = Cluster::started(3).await;
    let (group, voter) = interrupt_removal(&cluster, 60, deleted_before).await;
    cluster.stop_all().await;
    network().heal();
    lose_journals(&cluster, voter);
    let log = format!("shard-{}/groups/{group:016x}", group % 2);
    for path in disk().files(&cluster.data_dir(voter).join(log)) {
        disk().remove_file(&path).expect("exists");
    }
    cluster.start_all();
    (cluster, group, voter)
}

/// Returns the stopped cluster, the group, the last voter and the removed one, whose log is too
/// short to win an election.
async fn last_voter_commits_alone() -> (Cluster, u64, usize, usize) {
    let mut cluster = Cluster::started(3).await;
    let (group, voter) = interrupt_removal(&cluster, 60, 0).await;
    let is_removed = |&node: &_| node != voter && cluster.node(node).partition(group).is_some();
    let removed = (0..3).find(is_removed).expect("keeps its replica");
    let partition = cluster.node(voter).partition(group).expect("is hosted");
    partition.append(batch("only copy"), ALL).await.expect("is committed");
    drop(partition);
    cluster.stop_all().await;
    network().heal();
    (cluster, group, voter, removed)
}

async fn recover_from(cluster: &Cluster, group: u64, node: usize) {
    sleep(SETTLE).await;
    assert!(cluster.node(0).progress(group).await.is_err(), "it has a leader");
    cluster.node(0).recover(group, node as i32).await.expect("is recovered");
}

/// Only the record that the removed voter never had may be lost.
async fn assert_recovers(cluster: &Cluster, group: u64, voter: usize) {
    recover_from(cluster, group, voter).await;
    cluster.append(group, batch("after")).await;
    wait_for_reassignment(cluster, "t", group, &[voter as i32]).await;
    assert_eq!(read_values_except(cluster.node(voter), group, Some(61)).len(), 62);
}

async fn repairs_older_segments(cut_at: &str) {
    let (mut cluster, group, voter, _) = last_voter_commits_alone().await;
    let locate = |value: &str| find(&cluster, voter, group, value.as_bytes());
    let (segment, position) = locate(cut_at);
    disk().tamper(&segment, |bytes| bytes.truncate(position));
    for value in ["value-003", "value-015", "value-027", "value-039"] {
        flip(locate(value));
    }
    cluster.start_all();
    assert_recovers(&cluster, group, voter).await;
    cluster.stop_all().await;
}

#[test]
fn the_last_voter_repairs_older_segments_if_its_log_is_the_shorter_one() {
    simulate(repairs_older_segments("value-058"));
}

#[test]
fn the_last_voter_repairs_older_segments_if_its_log_is_the_longer_one() {
    simulate(repairs_older_segments("only copy"));
}

#[test]
fn the_last_voter_gives_up_a_batch_that_is_corrupt_on_both_replicas() {
    simulate(async {
        let (mut cluster, group, voter, removed) = last_voter_commits_alone().await;
        let (segment, position) = find(&cluster, voter, group, b"only copy");
        disk().tamper(&segment, |bytes| bytes.truncate(position));
        for node in [voter, removed] {
            flip(find(&cluster, node, group, b"value-015"));
        }
        cluster.start_all();
        recover_from(&cluster, group, voter).await;
        assert_eq!(cluster.append(group, batch("after")).await.base_offset, 62);
        assert_eq!(cluster.losses(group).await, [(15, 16), (61, 62)].into());
        cluster.stop_all().await;
    });
}

/// Repairs have failed while the replica that is being removed was down.
async fn shrinks_with_known_corruption(is_repairable: bool) {
    let mut cluster = Cluster::started(3).await;
    let group = cluster.create_topic(0, "t", 1, 2, &SMALL_SEGMENTS).await[0];
    write_values(&cluster, group, 120).await;
    let kept = cluster.leader(group).await;
    let is_removed = |&node: &_| node != kept && cluster.node(node).partition(group).is_some();
    let removed = (0..3).find(is_removed).expect("has acknowledged the writes");
    cluster.stop_all().await;
    let corrupt = (3..100).step_by(12);
    for offset in corrupt.clone() {
        flip(find(&cluster, kept, group, format!("value-{offset:03}").as_bytes()));
    }
    if !is_repairable {
        flip(find(&cluster, removed, group, b"value-015"));
    }
    (0..3).filter(|&node| node != removed).for_each(|node| cluster.start(node));
    sleep(SETTLE).await;
    let partition = cluster.node(kept).partition(group).expect("is hosted");
    for offset in corrupt {
        partition.read_replica(offset, 1, Isolation::ReadUncommitted).expect_err("is corrupt");
    }
    drop(partition);
    reassign(&cluster, kept, "t", vec![kept as i32]).await;
    sleep(6 * SETTLE).await;
    cluster.start(removed);
    sleep(4 * SETTLE).await;
    wait_for_reassignment(&cluster, "t", group, &[kept as i32]).await;
    let values = read_values_except(cluster.node(kept), group, (!is_repairable).then_some(15));
    assert_eq!(values.len(), 119 + usize::from(is_repairable));
    cluster.stop_all().await;
}

#[test]
fn the_other_voter_is_removed_after_known_corruption_is_repaired() {
    simulate(shrinks_with_known_corruption(true));
}

#[test]
fn the_other_voter_is_removed_although_a_batch_is_corrupt_on_both() {
    simulate(shrinks_with_known_corruption(false));
}

#[test]
fn the_last_voter_rescues_entries_beyond_its_known_log_end() {
    simulate(async {
        let (mut cluster, group, voter) = last_voter_loses_its_log(50).await;
        recover_from(&cluster, group, voter).await;
        assert_eq!(cluster.append(group, batch("after")).await.base_offset, 61);
        find(&cluster, voter, group, b"newest");
        cluster.stop_all().await;
    });
}

/// No committed entry is left to prove that the removed voter's last entry belongs to the lost log.
#[test]
fn an_emptied_partition_keeps_its_offsets_when_recovered_from_the_removed_voter() {
    simulate(async {
        let (mut cluster, group, voter) = last_voter_loses_its_log(61).await;
        sleep(4 * SETTLE).await;
        let is_removed = |&node: &_| node != voter && cluster.node(node).partition(group).is_some();
        let removed = (0..3).find(is_removed).expect("keeps its replica") as i32;
        assert_eq!(cluster.recover(group).await, removed);
        assert_eq!(cluster.append(group, batch("after")).await.base_offset, 61);
        cluster.stop_all().await;
    });
}
