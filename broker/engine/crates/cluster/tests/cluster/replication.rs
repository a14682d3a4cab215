//! Elections, topics, appends, failover and restarts.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::{
    Acks, AppendOptions, Isolation, NodeConfig, PartitionError, ReplicaGroupId,
};
use headrace_env::sim::SimDisk;
use headrace_env::{Clock, Env};
use headrace_sim_runtime::scenario::{disk, env, simulate};
use headrace_wire::records::BatchBuilder;

use crate::harness::{batch, idempotent_batch, new_address, read_values, try_start, Cluster, WAIT};

const ALL: AppendOptions = AppendOptions::new(Acks::All);

#[test]
fn three_seeds_form_a_cluster_and_replicate() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let uuid = cluster.node(0).identity().expect("known").cluster_uuid;
        for (index, node) in cluster.up().enumerate() {
            let identity = node.identity().expect("known");
            assert_eq!((identity.cluster_uuid, identity.node_id), (uuid, index as i32));
        }
        let groups = cluster.create_topic(1, "flights", 6, 3, &[]).await;
        for &group in &groups {
            cluster.leader(group).await;
        }
        // Preferred leaders campaign immediately. After a timeout, any replica could have won.
        let led = |index: usize| {
            let node = cluster.node(index);
            groups.iter().filter(|&&g| node.partition(g).unwrap().offsets().is_leader).count()
        };
        assert_eq!([led(0), led(1), led(2)], [2, 2, 2], "the preferred replicas lead");
        for &group in &groups {
            for n in 0..20 {
                let appended = cluster.append(group, batch(&format!("{group}/{n}"))).await;
                assert_eq!(appended.base_offset, n);
            }
            let values = cluster.read_all(group).await;
            assert_eq!(values.len(), 20);
            cluster.caught_up(group).await;
            for node in cluster.up() {
                assert_eq!(read_values(node, group), values);
            }
        }
        cluster.stop_all().await;
    });
}

#[test]
fn another_replica_takes_over_and_the_old_one_catches_up() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        for n in 0..10 {
            cluster.append(group, idempotent_batch(5, 0, n)).await;
        }
        let old = cluster.leader(group).await;
        let epoch = cluster.node(old).partition(group).unwrap().offsets().epoch;
        cluster.stop(old).await;
        // The new leader deduplicates a retry of the last batch.
        let retried = cluster.append(group, idempotent_batch(5, 0, 9)).await;
        let gauge = "headrace_under_replicated_partitions 1\n";
        cluster
            .until("the missing replica to be counted", |c| {
                c.up().any(|node| node.metrics_text().contains(gauge)).then_some(())
            })
            .await;
        assert_eq!(retried.base_offset, 9);
        assert!(retried.epoch > epoch);
        for n in 10..30 {
            assert_eq!(
                cluster.append(group, idempotent_batch(5, 0, n)).await.base_offset,
                i64::from(n)
            );
        }
        cluster.start(old);
        cluster.ready().await;
        cluster
            .until("the old leader to follow", |c| c.node(old).partition(group).map(|_| ()))
            .await;
        cluster.caught_up(group).await;
        assert_eq!(read_values(cluster.node(old), group).len(), 30);
        cluster.stop_all().await;
    });
}

#[test]
fn data_survives_a_full_cluster_restart() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let groups = cluster.create_topic(2, "t", 3, 3, &[]).await;
        for &group in &groups {
            for n in 0..5 {
                cluster.append(group, idempotent_batch(1, 0, n)).await;
            }
        }
        let uuid = cluster.node(0).identity();
        cluster.stop_all().await;
        cluster.start_all();
        cluster.ready().await;
        assert_eq!(cluster.node(0).identity(), uuid);
        for &group in &groups {
            cluster.until("the replica", |c| c.node(0).partition(group).map(|_| ())).await;
            assert_eq!(
                cluster.append(group, idempotent_batch(1, 0, 4)).await.base_offset,
                4,
                "duplicate"
            );
            assert_eq!(cluster.append(group, idempotent_batch(1, 0, 5)).await.base_offset, 5);
            assert_eq!(cluster.read_all(group).await.len(), 6);
        }
        cluster.stop_all().await;
    });
}

#[test]
fn cluster_recovers_through_seeds_after_all_addresses_change() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        cluster.append(group, idempotent_batch(1, 0, 0)).await;
        cluster.stop_all().await;
        cluster.seeds = (0..3).map(|_| new_address()).collect();
        cluster.start_all();
        cluster.ready().await;
        assert_eq!(cluster.append(group, idempotent_batch(1, 0, 1)).await.base_offset, 1);
        cluster.caught_up(group).await;
        cluster.stop_all().await;
    });
}

#[test]
fn moved_node_rejoins_although_connections_to_its_old_address_fail_later() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        cluster.stop(2).await;
        // Both peers connect to the old address, and time out after the node announces a new one.
        let address = &cluster.seeds[2];
        let old = env(2).network.listen(&address.host, address.port).expect("is free");
        let _stalled = [old.accept().await.expect("a link"), old.accept().await.expect("a link")];
        drop(old);
        cluster.seeds[2] = new_address();
        cluster.start(2);
        cluster.ready().await;
        cluster.stop_all().await;
    });
}

#[test]
fn deleted_records_stay_deleted_on_every_replica() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        for n in 0..20 {
            cluster.append(group, idempotent_batch(5, 0, n)).await;
        }
        let old = cluster.leader(group).await;
        let leader = cluster.node(old).partition(group).expect("is leader");
        assert_eq!(leader.delete_records(12).await, Ok(12));
        assert_eq!(leader.delete_records(7).await, Ok(12), "the start never moves back");
        let beyond = Err(PartitionError::OutOfRange { start: 12, end: 20 });
        assert_eq!(leader.delete_records(21).await, beyond);
        let below = leader.read(11, 1 << 20, Isolation::ReadUncommitted).expect_err("deleted");
        assert_eq!(below, PartitionError::OutOfRange { start: 12, end: 20 });
        assert_eq!(leader.list_offset(0, Isolation::ReadUncommitted).unwrap().unwrap().offset, 12);
        drop(leader);
        cluster.stop(old).await;
        let next = cluster.leader(group).await;
        let leader = cluster.node(next).partition(group).expect("is leader");
        assert_eq!(leader.offsets().log_start, 12);
        assert_eq!(leader.delete_records(-1).await, Ok(20));
        assert_eq!(cluster.append(group, idempotent_batch(5, 0, 20)).await.base_offset, 20);
        drop(leader);
        cluster.stop_all().await;
        cluster.start_all();
        cluster.ready().await;
        let index = cluster.leader(group).await;
        let offsets = cluster.node(index).partition(group).expect("is leader").offsets();
        assert_eq!((offsets.log_start, offsets.log_end), (20, 21));
        cluster.stop_all().await;
    });
}

/// A clock that is ahead by a number of days.
pub struct SkewedClock(pub Arc<dyn Clock>, pub i64);

impl Clock for SkewedClock {
    fn now_ms(&self) -> i64 {
        self.0.now_ms() + self.1 * 86_400_000
    }

    fn monotonic_ns(&self) -> u64 {
        self.0.monotonic_ns()
    }
}

#[test]
fn retention_is_replicated_and_pauses_on_clock_skew() {
    simulate(async {
        let mut cluster = Cluster::new(3, false);
        let env = env(1);
        cluster
            .start_in(1, Env { clock: Arc::new(SkewedClock(env.clock.clone(), 7)), ..env.clone() });
        cluster.start_all();
        cluster.ready().await;
        for index in 0..3 {
            let is_reported = |c: &Cluster| (c.node(index).skewed_clocks() == [1]).then_some(());
            cluster.until("clock skew to be reported", is_reported).await;
        }
        let groups = cluster.create_topic(0, "t", 3, 3, &[("retention.ms", "60000")]).await;
        let mut old = BatchBuilder::new();
        old.push(env.clock.now_ms() - 3_600_000, None, Some(b"old"), &[]);
        let old = old.build().expect("builds");
        let mut led = Vec::new();
        for group in groups {
            cluster.append(group, old.clone()).await;
            let index = cluster.leader(group).await;
            led.push((group, index, epoch(&cluster, index, group)));
        }
        let starts = |c: &Cluster, group: ReplicaGroupId| -> Vec<i64> {
            c.up().filter_map(|node| Some(node.partition(group)?.offsets().log_start)).collect()
        };
        for &(group, ..) in led.iter().filter(|(_, index, _)| *index != 1) {
            let deleted = |c: &Cluster| (starts(c, group) == [1; 3]).then_some(());
            cluster.until("the expired record to be deleted on all nodes", deleted).await;
        }
        for &(group, index, before) in led.iter().filter(|(_, index, _)| *index == 1) {
            let kept = starts(&cluster, group);
            // Had another node taken over, it would have deleted the record.
            assert!(kept == [0; 3] || epoch(&cluster, index, group) != before, "{kept:?}");
        }
        cluster.stop_all().await;
    });
}

fn epoch(cluster: &Cluster, index: usize, group: ReplicaGroupId) -> i32 {
    cluster.node(index).partition(group).expect("is hosted").offsets().epoch
}

#[test]
fn single_node_cluster_serves_reads_and_writes() {
    simulate(async {
        let mut cluster = Cluster::new(1, true);
        cluster.start_all();
        cluster.ready().await;
        let group = cluster.create_topic(0, "t", 1, 1, &[]).await[0];
        for n in 0..100 {
            assert_eq!(cluster.append(group, batch("x")).await.base_offset, n);
        }
        let handle = cluster.node(0).partition(group).expect("hosted");
        for acks in [Acks::None, Acks::Leader] {
            let options = AppendOptions::new(acks).in_epoch(handle.offsets().epoch);
            handle.append(batch("y"), options).await.expect("appended");
        }
        let stale = AppendOptions::new(Acks::All).in_epoch(0);
        assert_eq!(handle.append(batch("y"), stale).await, Err(PartitionError::FencedEpoch));
        let mut changed = handle.offsets_changed();
        let reached = changed.wait_for(|o| o.high_watermark == 102);
        tokio::time::timeout(WAIT, reached).await.expect("in time").expect("alive");
        let read = handle.read(101, 1 << 20, Isolation::ReadCommitted).expect("readable");
        assert_eq!((read.next_offset, read.high_watermark), (102, 102));
        assert!(matches!(
            handle.read(103, 1, Isolation::ReadCommitted),
            Err(PartitionError::OutOfRange { start: 0, end: 102 })
        ));
        assert!(handle.read(102, 1, Isolation::ReadCommitted).expect("empty").batches.is_empty());
        cluster.stop_all().await;
        let rejected = handle.append(batch("z"), ALL).await;
        assert!(rejected.is_err());
    });
}

#[test]
fn a_scrape_reports_the_current_partition_counts() {
    simulate(async {
        let mut cluster = Cluster::started(1).await;
        for count in 1..=5 {
            let group = cluster.create_topic(0, &format!("t{count}"), 1, 1, &[]).await[0];
            cluster
                .until("a leader", |c| c.node(0).partition(group).and(c.node(0).leader(group)))
                .await;
            let metrics = cluster.node(0).metrics_text();
            for (gauge, value) in [("replicas", count), ("leaderless_partitions", 0)] {
                assert!(metrics.contains(&format!("headrace_{gauge} {value}\n")), "{metrics}");
            }
        }
        cluster.stop_all().await;
    });
}

#[test]
fn a_node_whose_journal_failed_is_not_ready() {
    simulate(async {
        let mut cluster = Cluster::new(1, true);
        cluster.start(0);
        cluster.ready().await;
        let group = cluster.create_topic(0, "t", 1, 1, &[]).await[0];
        cluster.append(group, batch("x")).await;
        disk().fail_sync_after(0);
        let handle = cluster.node(0).partition(group).expect("hosted");
        handle.append(batch("y"), ALL).await.expect_err("not durable");
        cluster.until("the failure to show", |c| (!c.node(0).is_ready()).then_some(())).await;
        let reason = cluster.node(0).local_degraded_reason().expect("degraded");
        assert!(reason.contains("a journal failed"), "{reason}");
        assert_eq!(cluster.node(0).fatal_error(), Some(reason));
        let metrics = cluster.node(0).metrics_text();
        for line in ["headrace_failed_journals 1\n", "headrace_fenced_replicas_total "] {
            assert!(metrics.contains(line), "{metrics}");
        }
        assert!(!metrics.contains("headrace_fenced_replicas_total 0"), "{metrics}");
        let stopped = tokio::time::timeout(Duration::from_secs(5), cluster.stop_all()).await;
        stopped.expect("the node does not wait for the failed round");
    });
}

#[test]
fn only_a_permission_error_is_ignored_when_syncing_the_parent_directory() {
    simulate(async {
        let cluster = Cluster::new(1, true);
        let start = |data_dir: &str, parent: &str, kind| {
            let disk = SimDisk::new();
            disk.fail_dir_sync(Path::new(parent), kind);
            let config = NodeConfig { data_dir: data_dir.into(), ..cluster.config(0) };
            try_start(config, Env { disk: Arc::new(disk), ..env(0) })
        };
        for (data_dir, parent) in
            [("/srv/a/data", "/srv/a"), ("/srv/a/data", "/srv"), ("data", ".")]
        {
            let error =
                start(data_dir, parent, ErrorKind::Other).err().expect("not durable").to_string();
            assert!(error.contains(&format!("cannot sync {parent}:")), "{error}");
        }
        use ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
        for kind in [PermissionDenied, ReadOnlyFilesystem, InvalidInput, Unsupported] {
            let node = start("/srv/a/data", "/srv/a", kind).expect("starts");
            node.wait_ready(WAIT).await.expect("gets ready");
            node.shutdown().await;
        }
    });
}
