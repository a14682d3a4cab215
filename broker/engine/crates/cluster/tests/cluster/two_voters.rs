//! A partition with two voters, one of which is damaged during a reassignment.

use std::time::Duration;

use headrace_env::Disk;
use headrace_sim_runtime::scenario::{disk, network, simulate};
use tokio::time::{sleep, timeout};

use crate::damage::{find, flip};
use crate::harness::{batch, Cluster};
use crate::membership::{reassign, truncate_segment, wait_for_reassignment, ALL};

/// The leader loses a batch that the other voter never received.
async fn loses_an_uncommitted_batch(reaches_learner: bool, expected: &[&str]) {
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
    let partition = cluster.node(leader).partition(group).expect("is hosted");
    let append = partition.append(batch("uncommitted"), ALL);
    assert!(!matches!(timeout(Duration::from_secs(1), append).await, Ok(Ok(_))));
    assert_eq!((partition.offsets().log_end, partition.voters().len()), (2, 2));
    drop(partition);
    cluster.stop_all().await;
    truncate_segment(&cluster, leader, group);
    network().heal();
    [leader, follower, added].into_iter().for_each(|node| cluster.start(node));
    cluster.append(group, batch("after")).await;
    wait_for_reassignment(&cluster, "t", group, &[0, 1, 2]).await;
    assert_eq!(cluster.read_all(group).await, expected);
    cluster.stop_all().await;
}

#[test]
fn the_other_voter_leads_if_no_replica_has_the_lost_batch() {
    simulate(loses_an_uncommitted_batch(false, &["before", "after"]));
}

#[test]
fn the_damaged_voter_copies_the_lost_batch_from_a_learner() {
    simulate(loses_an_uncommitted_batch(true, &["before", "uncommitted", "after"]));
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
