//! Nodes that run from an older copy of a data directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use headrace_cluster::NodeConfig;
use headrace_env::{Disk, OpenMode};
use headrace_sim_runtime::scenario::{disk, env, network, simulate};
use tokio::time::sleep;

use crate::damage::{files, write_values, SETTLE};
use crate::harness::{batch, new_address, read_values, start, try_start, Cluster};
use crate::membership::reassign;
use crate::operations::{isolate, read};
use crate::repair::{compact_away, put, remaining_offsets, EAGER_COMPACTION};

/// The files of a data directory, by their relative paths.
struct Snapshot(Vec<(PathBuf, Vec<u8>)>);

impl Snapshot {
    fn take(dir: &Path) -> Snapshot {
        let file = |path: PathBuf| (path.strip_prefix(dir).unwrap().to_owned(), read(&path));
        Snapshot(disk().files(dir).into_iter().map(file).collect())
    }

    fn restore(&self, dir: &Path) {
        let _ = disk().remove_dir_all(dir);
        for (path, bytes) in &self.0 {
            disk().create_dir_all(dir.join(path).parent().unwrap()).unwrap();
            disk().open(&dir.join(path), OpenMode::Create).unwrap().write_all_at(bytes, 0).unwrap();
        }
    }
}

#[test]
fn a_restored_node_catches_up() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        for node in 0..3 {
            write_values(&cluster, group, 5).await;
            let snapshot = Snapshot::take(&cluster.data_dir(node));
            write_values(&cluster, group, 5).await;
            cluster.caught_up(group).await;
            cluster.stop(node).await;
            snapshot.restore(&cluster.data_dir(node));
            cluster.start(node);
            sleep(SETTLE).await;
            assert_eq!(read_values(cluster.node(node), group).len(), 10 * (node + 1));
        }
        assert_eq!(cluster.losses(group).await, [].into());
        cluster.stop_all().await;
    });
}

/// The leaders change in between, so that none remembers what the restored node had acknowledged.
#[test]
fn a_restored_node_does_not_revive_a_deleted_key() {
    simulate(async {
        for node in 0..3 {
            let mut cluster = Cluster::started(3).await;
            let group = cluster.create_topic(0, "t", 1, 3, &EAGER_COMPACTION).await[0];
            let value = put(&cluster, group, b"deleted", Some(b"value")).await;
            cluster.caught_up(group).await;
            let snapshot = Snapshot::take(&cluster.data_dir(node));
            compact_away(&cluster, group, put(&cluster, group, b"deleted", None).await).await;
            sleep(SETTLE).await;
            cluster.stop_all().await;
            snapshot.restore(&cluster.data_dir(node));
            cluster.start_all();
            sleep(SETTLE).await;
            cluster.caught_up(group).await;
            assert!(!remaining_offsets(cluster.node(node), group).contains(&value));
            assert_eq!(cluster.losses(group).await, [].into());
            cluster.stop_all().await;
        }
    });
}

/// Only node 1 has the last five records. Nodes 0 and 2 are stopped, and have the first five.
async fn only_one_node_is_intact(changes_leader: bool) -> (Cluster, Vec<u64>) {
    let mut cluster = Cluster::started(3).await;
    let groups = cluster.create_topic(0, "t", 12, 3, &[]).await;
    for &group in &groups {
        write_values(&cluster, group, 5).await;
    }
    reassign(
        &cluster,
        0,
        "t",
        vec![if changes_leader { 2 } else { 1 }, 0, 2 - i32::from(changes_leader)],
    )
    .await;
    sleep(SETTLE).await;
    let snapshot = Snapshot::take(&cluster.data_dir(0));
    cluster.stop(2).await;
    for &group in &groups {
        write_values(&cluster, group, 5).await;
    }
    sleep(Duration::from_secs(1)).await;
    cluster.stop(0).await;
    snapshot.restore(&cluster.data_dir(0));
    (cluster, groups)
}

#[test]
fn a_restored_node_and_a_lagging_one_wait_for_the_intact_one() {
    simulate(async {
        let (mut cluster, groups) = only_one_node_is_intact(false).await;
        cluster.start_all();
        for group in groups {
            cluster.append(group, batch("after")).await;
            // A change of leader can make the append repeat itself.
            assert_eq!(cluster.read_all(group).await.iter().position(|v| v == "after"), Some(10));
        }
        cluster.stop_all().await;
    });
}

/// With a change of leader, the restored node has also forgotten its vote.
#[test]
fn an_unreachable_intact_node_reports_and_keeps_what_the_others_lost() {
    simulate(async {
        let (mut cluster, groups) = only_one_node_is_intact(true).await;
        isolate(1);
        cluster.start_all();
        sleep(SETTLE).await;
        for &group in &groups {
            assert_eq!(cluster.append(group, batch("after")).await.base_offset, 5);
        }
        network().heal();
        sleep(SETTLE).await;
        for group in groups {
            assert_eq!(cluster.losses(group).await, [(5, 10)].into());
            assert_eq!(files(&cluster, 1, group, "aside").len(), 1);
            assert_eq!(read_values(cluster.node(1), group), read_values(cluster.node(0), group));
        }
        cluster.stop_all().await;
    });
}

#[test]
fn a_copy_of_a_running_node_is_refused() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        for (node, advertises_original) in [(0, false), (1, false), (2, false), (0, true)] {
            let epochs = || [0, group].map(|group| cluster.node(1).leader(group).unwrap().epoch);
            sleep(SETTLE).await;
            let (before, original, address) = (epochs(), cluster.config(node), new_address());
            let data_dir = PathBuf::from(format!("/copy-{}", address.host));
            Snapshot::take(&original.data_dir).restore(&data_dir);
            let rpc_advertised =
                if advertises_original { &original.rpc_advertised } else { &address };
            let rpc_advertised = rpc_advertised.clone();
            let config = NodeConfig { data_dir, rpc_listen: address, rpc_advertised, ..original };
            let copy = start(config.clone());
            let error = cluster.until("the copy to give up", |_| copy.failure()).await;
            assert!(error.to_string().contains(&cluster.seeds[node].to_string()), "{error}");
            assert_eq!(epochs(), before);
            assert!(cluster.up().all(|node| node.is_ready()));
            assert_eq!(cluster.node(1).image().node(node as i32).unwrap().rpc, cluster.seeds[node]);
            copy.shutdown().await;
            let error = try_start(config, env(0)).err().expect("it stays refused");
            assert!(error.to_string().contains("was refused"), "{error}");
        }
        cluster.stop_all().await;
    });
}
