//! Replicas of a partition whose history compaction has replaced with ranges.

use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::{Acks, AppendOptions, Isolation, PartitionHandle, VerificationStatus};
use headrace_env::Disk;
use headrace_sim_runtime::scenario::{disk, simulate};
use headrace_wire::marker::Marker;
use headrace_wire::records::{batches, BatchBuilder};
use tokio::time::sleep;

use crate::damage::{files, SETTLE};
use crate::harness::{now_ms, Cluster};
use crate::membership::{reassign, wait_for_reassignment};
use crate::repair::{put, EAGER_COMPACTION};

const TRANSACTIONS: i32 = 300;
const IDEMPOTENT_PRODUCER: i64 = 8;

fn record(mut builder: BatchBuilder, key: &str) -> Bytes {
    builder.push(now_ms(), Some(key.as_bytes()), Some(b"value"), &[]);
    builder.build().expect("builds")
}

fn idempotent_record() -> Bytes {
    record(BatchBuilder::new().producer(IDEMPOTENT_PRODUCER, 0, 0), "key")
}

async fn replica(cluster: &Cluster, node: usize, group: u64) -> PartitionHandle {
    cluster.until("the replica", |c| c.node(node).partition(group)).await
}

/// Returns the base offsets of the batches that a new consumer gets, and the aborted transactions.
fn download(replica: &PartitionHandle) -> (Vec<i64>, usize) {
    let read = replica.read_replica(0, 1 << 20, Isolation::ReadCommitted).expect("can be read");
    let headers = read.batches.into_iter().flat_map(batches).map(|b| b.expect("valid").0);
    (headers.filter(|h| h.record_count > 0).map(|h| h.base_offset).collect(), read.aborted.len())
}

/// Runs transactions on nodes 0 and 1, and waits until only the last commit and a tick remain.
async fn with_history() -> (Cluster, u64, Vec<i64>) {
    let cluster = Cluster::started(3).await;
    let group = cluster.create_topic(0, "t", 1, 1, &EAGER_COMPACTION).await[0];
    assert_eq!(cluster.append(group, idempotent_record()).await.base_offset, 0);
    reassign(&cluster, 0, "t", vec![0, 1]).await;
    wait_for_reassignment(&cluster, "t", group, &[0, 1]).await;
    cluster
        .until("the preferred leader", |c| {
            c.node(0).partition(group)?.offsets().is_leader.then_some(())
        })
        .await;
    let leader = replica(&cluster, 0, group).await;
    for n in 0..TRANSACTIONS {
        let (producer_epoch, coordinator_epoch, decided_ms, commit) = (0, 0, None, n % 2 == 1);
        let marker =
            Marker { producer_id: 7, producer_epoch, commit, coordinator_epoch, decided_ms };
        let update = record(BatchBuilder::new().producer(7, 0, n).transactional(), "key");
        for batch in [update, marker.batch(now_ms())] {
            leader.append(batch, AppendOptions::new(Acks::All).mirrored()).await.expect("appends");
        }
    }
    for _ in 0..8 {
        put(&cluster, group, b"tick", Some(b"x")).await;
        sleep(SETTLE).await;
    }
    let (last_marker, end) = (2 * i64::from(TRANSACTIONS), leader.offsets().log_end);
    let live = vec![last_marker - 1, last_marker, end - 1];
    for node in 0..2 {
        let replica = replica(&cluster, node, group).await;
        assert_eq!(download(&replica), (live.clone(), 0));
        assert!(replica.size_bytes() < 1_500, "{} bytes", replica.size_bytes());
        assert!(files(&cluster, node, group, "log").len() <= 3);
    }
    (cluster, group, live)
}

/// Checks that `node` has the records and the state, by making it the only replica.
async fn check_complete(mut cluster: Cluster, node: usize, group: u64, live: Vec<i64>) {
    sleep(Duration::from_secs(10)).await;
    let verification = cluster.node(0).verify_replicas(group, 32 << 20).await;
    assert_eq!(verification.status, VerificationStatus::Equal, "{verification:?}");
    reassign(&cluster, 0, "t", vec![node as i32]).await;
    wait_for_reassignment(&cluster, "t", group, &[node as i32]).await;
    cluster.stop(node).await;
    cluster.start(node);
    assert_eq!(cluster.append(group, idempotent_record()).await.base_offset, 0, "a duplicate");
    let replica = replica(&cluster, node, group).await;
    assert_eq!(download(&replica), (live, 0));
    assert_eq!(replica.offsets().last_stable, replica.offsets().log_end);
    assert!(replica.size_bytes() < 2_500, "{} bytes", replica.size_bytes());
    assert!(cluster.losses(group).await.is_empty());
    cluster.stop_all().await;
}

#[test]
fn a_new_replica_gets_the_ranges_and_the_state_that_they_hide() {
    simulate(async {
        let (cluster, group, live) = with_history().await;
        reassign(&cluster, 0, "t", vec![0, 1, 2]).await;
        wait_for_reassignment(&cluster, "t", group, &[0, 1, 2]).await;
        check_complete(cluster, 2, group, live).await;
    });
}

#[test]
fn a_replica_that_loses_its_segments_or_its_state_gets_them_back() {
    for (loses_segments, loses_state) in [(true, false), (false, true), (true, true)] {
        simulate(async {
            let (mut cluster, group, live) = with_history().await;
            cluster.stop(1).await;
            let mut lost = files(&cluster, 1, group, "log");
            lost.retain(|_| loses_segments);
            let shard = cluster.data_dir(1).join(format!("shard-{}", group % 2));
            let states = ["states", "states.before"].map(|name| shard.join(name));
            lost.extend(states.into_iter().filter(|_| loses_state));
            lost.iter().for_each(|path| disk().remove_file(path).expect("exists"));
            cluster.start(1);
            check_complete(cluster, 1, group, live).await;
        });
    }
}
