//! A partition with two voters, one of which is incomplete during a reassignment.

use std::path::Path;
use std::time::Duration;

use headrace_env::{Disk, OpenMode};
use headrace_sim_runtime::scenario::{disk, network, simulate};
use tokio::time::{sleep, timeout};

use crate::damage::{find, flip};
use crate::harness::{batch, Cluster};
use crate::membership::{reassign, truncate_segment, wait_for_reassignment, ALL};

fn read(path: &Path) -> Vec<u8> {
    let file = disk().open(path, OpenMode::Read).unwrap();
    file.read_vec_at(file.len().unwrap() as usize, 0).unwrap()
}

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
    reassign(&cluster, (added + 1) % 3, "t", vec![0, 1, 2]).await;
    sleep(Duration::from_secs(3)).await;
    let leader = cluster.leader(group).await;
    let follower = 3 - leader - added;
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
    cluster.append(group, batch("after")).await;
    wait_for_reassignment(&cluster, "t", group, &[0, 1, 2]).await;
    assert_eq!(cluster.read_all(group).await, expected);
    cluster.stop_all().await;
}

#[test]
fn the_other_voter_leads_if_no_replica_has_the_lost_batch() {
    simulate(loses_an_uncommitted_batch(Fault::CutSegment, false, &["before", "after"]));
}

#[test]
fn the_damaged_voter_copies_the_lost_batch_from_a_learner() {
    simulate(loses_an_uncommitted_batch(
        Fault::CutSegment,
        true,
        &["before", "uncommitted", "after"],
    ));
}

#[test]
fn a_voter_that_is_still_joining_votes_although_a_learner_is_ahead() {
    simulate(loses_an_uncommitted_batch(Fault::PowerLoss, true, &["before", "after"]));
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
        cluster.node(survivor).force_single_member(group, id, 0).await.expect("is recovered");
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
