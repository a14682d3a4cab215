//! Recovery of lagging followers and damaged logs, and its interaction with compaction.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::{ControllerCommand, ControllerReply, Isolation, Node};
use headrace_env::{Disk, DiskFile, OpenMode};
use headrace_sim_runtime::scenario::{disk, simulate};
use headrace_wire::records::{read_all, BatchBuilder};

use crate::harness::{batch, idempotent_batch, now_ms, read_values, Cluster};

fn largest_segment(data_dir: &Path, group: u64) -> Arc<dyn DiskFile> {
    let dir = data_dir.join(format!("shard-{}/groups/{group:016x}", group % 2));
    let names = disk().list(&dir).expect("exists").into_iter();
    let files = names.map(|name| disk().open(&dir.join(name), OpenMode::ReadWrite).expect("opens"));
    files.max_by_key(|file| file.len().expect("exists")).expect("a segment")
}

#[test]
fn a_truncated_log_is_fetched_again() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        for n in 0..50 {
            cluster.append(group, idempotent_batch(3, 0, n)).await;
        }
        let leader = cluster.leader(group).await;
        let victim = (leader + 1) % 3;
        cluster.caught_up(group).await;
        cluster.stop(victim).await;
        let segment = largest_segment(&cluster.data_dir(victim), group);
        segment.set_len(segment.len().expect("exists") / 2).expect("is cut");
        cluster.start(victim);
        cluster.ready().await;
        cluster
            .until("the damaged log to recover", |c| {
                let handle = c.node(victim).partition(group)?;
                assert_eq!(handle.fenced(), None);
                (handle.offsets().high_watermark == 50).then_some(())
            })
            .await;
        assert_eq!(read_values(cluster.node(victim), group).len(), 50);
        // The repaired replica can form a majority again.
        cluster.stop(leader).await;
        let retried = cluster.append(group, idempotent_batch(3, 0, 49)).await;
        assert_eq!(retried.base_offset, 49);
        assert_eq!(cluster.append(group, idempotent_batch(3, 0, 50)).await.base_offset, 50);
        cluster.stop_all().await;
    });
}

#[test]
fn a_follower_behind_the_controllers_log_gets_its_snapshot() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        cluster.append(group, batch("x")).await;
        cluster.stop(2).await;
        let mut highest = 0;
        for _ in 0..1_300 {
            let command = ControllerCommand::AllocateProducerIds { node_id: 0 };
            let reply = cluster.node(0).controller_request(command).await.expect("ids");
            let ControllerReply::ProducerIds { first, .. } = reply else { panic!("{reply:?}") };
            assert!(first >= highest);
            highest = first + 1;
        }
        cluster
            .until("the log to be truncated", |c| {
                let status = c.node(0).local_replicas().into_iter().find(|s| s.group == 0)?;
                (status.offsets.log_start > 900).then_some(())
            })
            .await;
        cluster.start(2);
        cluster.ready().await;
        let image = cluster.node(0).image();
        cluster
            .until("the same metadata", |c| {
                let other = c.node(2).image();
                (other.next_producer_id() == image.next_producer_id()).then_some(())
            })
            .await;
        cluster.caught_up(group).await;
        // A node that loses both copies of the snapshot gets it again.
        cluster.stop(2).await;
        let dir = cluster.data_dir(2).join("shard-0/groups/0000000000000000");
        for name in ["start", "start-copy"] {
            disk().tamper(&dir.join(name), |bytes| bytes.clear());
        }
        cluster.start(2);
        cluster.ready().await;
        // All nodes can restart from the snapshot.
        cluster.stop_all().await;
        cluster.start_all();
        cluster.ready().await;
        for node in cluster.up() {
            assert_eq!(node.image().next_producer_id(), image.next_producer_id());
            assert!(node.image().topic("t").is_some());
        }
        cluster.append(group, batch("y")).await;
        cluster.stop_all().await;
    });
}

#[test]
fn follower_behind_the_log_start_catches_up_from_a_snapshot() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let small = [("segment.bytes", "1048576"), ("retention.bytes", "1048576")];
        let group = cluster.create_topic(0, "t", 1, 3, &small).await[0];
        let leader = cluster.leader(group).await;
        let offline = (leader + 1) % 3;
        cluster.append(group, idempotent_batch(8, 0, 0)).await;
        cluster.caught_up(group).await;
        cluster.stop(offline).await;
        let value = "v".repeat(100_000);
        for _ in 0..60 {
            cluster.append(group, batch(&value)).await;
        }
        cluster.append(group, idempotent_batch(9, 0, 0)).await;
        let start = cluster
            .until("retention", |c| {
                let offsets = c.node(leader).partition(group)?.offsets();
                (offsets.log_start > 20).then_some(offsets.log_start)
            })
            .await;
        cluster.start(offline);
        cluster.ready().await;
        cluster.until("the replica", |c| c.node(offline).partition(group).map(|_| ())).await;
        cluster.caught_up(group).await;
        let follower_offsets =
            |c: &Cluster| c.node(offline).partition(group).expect("hosted").offsets();
        cluster
            .until("the log start offset", |c| {
                (follower_offsets(c).log_start >= start).then_some(())
            })
            .await;
        assert_eq!(follower_offsets(&cluster).log_end, 62);
        // The snapshot includes producers whose batches were deleted.
        cluster.stop(leader).await;
        assert_eq!(cluster.append(group, idempotent_batch(9, 0, 0)).await.base_offset, 61);
        assert_eq!(cluster.append(group, idempotent_batch(8, 0, 0)).await.base_offset, 0);
        cluster.stop_all().await;
    });
}

pub const EAGER_COMPACTION: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "1"),
    ("segment.ms", "500"),
    ("min.cleanable.dirty.ratio", "0.01"),
];

/// Returns the offsets of the records that compaction has left on this node.
pub fn remaining_offsets(node: &Node, group: u64) -> Vec<i64> {
    let replica = node.partition(group).expect("is hosted");
    let (mut offsets, mut next) = (Vec::new(), 0);
    while next < replica.offsets().high_watermark {
        let read =
            replica.read_replica(next, 1 << 20, Isolation::ReadUncommitted).expect("readable");
        next = read.next_offset;
        let records = read.batches.into_iter().flat_map(|batch| read_all(batch).expect("valid"));
        offsets.extend(records.map(|record| record.offset));
    }
    offsets
}

pub async fn put(cluster: &Cluster, group: u64, key: &[u8], value: Option<&[u8]>) -> i64 {
    let mut builder = BatchBuilder::new();
    builder.push(now_ms(), Some(key), value, &[]);
    cluster.append(group, builder.build().expect("builds")).await.base_offset
}

/// Writes another key until compaction has removed `offset` on every running node.
pub async fn compact_away(cluster: &Cluster, group: u64, offset: i64) {
    for _ in 0..300 {
        put(cluster, group, b"filler", Some(b"value")).await;
        if cluster.up().all(|node| !remaining_offsets(node, group).contains(&offset)) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    panic!("offset {offset} was never removed");
}

#[test]
fn a_tombstone_is_kept_until_every_replica_has_it() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &EAGER_COMPACTION).await[0];
        cluster
            .until("the topic", |c| c.up().all(|n| n.partition(group).is_some()).then_some(()))
            .await;
        let value = put(&cluster, group, b"key", Some(b"value")).await;
        cluster.caught_up(group).await;
        cluster.stop(2).await;
        let tombstone = put(&cluster, group, b"key", None).await;
        compact_away(&cluster, group, value).await;
        // The second pass is the one that removes expired tombstones.
        compact_away(&cluster, group, put(&cluster, group, b"filler", Some(b"value")).await).await;
        assert!(cluster.up().all(|node| remaining_offsets(node, group).contains(&tombstone)));

        cluster.start(2);
        cluster.until("its replica", |c| c.node(2).partition(group)).await;
        cluster.caught_up(group).await;
        compact_away(&cluster, group, tombstone).await;
        assert!(!remaining_offsets(cluster.node(2), group).contains(&value));
        cluster.stop_all().await;
    });
}
