//! A partition with two voters, one of which is damaged during a reassignment.

use std::time::Duration;

use headrace_sim_runtime::scenario::{network, simulate};
use tokio::time::{sleep, timeout};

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
