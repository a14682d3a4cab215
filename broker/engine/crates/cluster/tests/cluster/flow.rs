//! Flow control between nodes, with slow links and disks. All durations are simulated time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::{Duration, Instant};

use headrace_cluster::{Node, NodeConfig};
use headrace_env::{Env, Threads};
use headrace_sim_runtime::scenario::{self, network, simulate};
use tokio::time::sleep;

use crate::harness::{batch, start, try_start, Cluster};

const MB: u64 = 1_000_000;

fn metric(node: &Node, name: &str) -> u64 {
    let (text, prefix) = (node.metrics_text(), format!("headrace_{name} "));
    text.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).expect("a metric")
}

fn total(cluster: &Cluster, name: &str) -> u64 {
    cluster.up().map(|node| metric(node, name)).sum()
}

fn end_offset(node: &Node, groups: &[u64]) -> i64 {
    groups.iter().filter_map(|&group| Some(node.partition(group)?.offsets().log_end)).sum()
}

async fn start_with(change: impl Fn(NodeConfig) -> NodeConfig) -> Cluster {
    let mut cluster = Cluster::new(3, false);
    cluster.nodes = (0..3).map(|node| Some(start(change(cluster.config(node))))).collect();
    cluster.ready().await;
    cluster
}

/// Stops node 2, and writes 240 batches or 48 MB to 12 partitions.
async fn with_backlog() -> (Cluster, Vec<u64>) {
    let mut cluster = start_with(|config| NodeConfig { tail_cache_bytes: 300_000, ..config }).await;
    let groups = cluster.create_topic(0, "backlog", 12, 3, &[]).await;
    sleep(Duration::from_secs(2)).await;
    cluster.stop(2).await;
    for &group in groups.iter().cycle().take(240) {
        cluster.append(group, batch(&"x".repeat(200_000))).await;
    }
    (cluster, groups)
}

#[test]
fn a_large_batch_on_slow_links_is_sent_once_and_deposes_no_leader() {
    simulate(async {
        let mut cluster = Cluster::started(3).await;
        let groups = cluster.create_topic(0, "t", 6, 3, &[]).await;
        sleep(Duration::from_secs(10)).await;
        (0..9).for_each(|pair| network().set_bandwidth((pair / 3, pair % 3), Some(MB)));
        let elections = total(&cluster, "elections_won_total");
        cluster.append(groups[0], batch(&"x".repeat(8 * MB as usize))).await;
        cluster.caught_up(groups[0]).await;
        assert_eq!(total(&cluster, "elections_won_total"), elections);
        assert!(total(&cluster, "rpc_sent_bytes_total") < 17 * MB);
        cluster.stop_all().await;
    });
}

#[test]
fn a_backlog_crosses_a_slow_link_once_and_delays_no_live_append() {
    simulate(async {
        let (mut cluster, groups) = with_backlog().await;
        (0..2).for_each(|leader| network().set_bandwidth((leader, 2), Some(MB)));
        cluster.start(2);
        cluster.ready().await;
        let live = cluster.create_topic(0, "live", 3, 3, &[("min.insync.replicas", "3")]).await;
        sleep(Duration::from_secs(2)).await;
        let mut waits = Vec::new();
        while end_offset(cluster.node(2), &groups) < 240 {
            let sent = Instant::now();
            cluster.append(live[waits.len() % 3], batch("live")).await;
            waits.push(sent.elapsed());
            sleep(Duration::from_millis(200)).await;
            assert!(waits.len() < 300, "catch-up does not fill the link");
        }
        assert!(waits.len() > 50 && waits.iter().all(|wait| wait.as_secs() < 1), "{waits:?}");
        assert!(metric(cluster.node(2), "rpc_received_bytes_total") < 50 * MB);
        assert!(total(&cluster, "rpc_dropped_bytes_total") < MB);
        cluster.stop_all().await;
    });
}

#[test]
fn a_follower_with_a_slow_disk_holds_no_more_than_its_buffer() {
    simulate(async {
        let (mut cluster, groups) = with_backlog().await;
        let latency_ms = Arc::new(AtomicU64::new(0));
        let latency = latency_ms.clone();
        let latency = move || Duration::from_millis(latency.load(Ordering::Relaxed));
        let env = Env { threads: Threads::Simulated(Arc::new(latency)), ..scenario::env(2) };
        let config = NodeConfig { replication_buffer_bytes: 8 << 20, ..cluster.config(2) };
        cluster.nodes[2] = Some(try_start(config, env).expect("starts"));
        let received = |cluster: &Cluster| end_offset(cluster.node(2), &groups);
        let before = cluster.until("catch-up", |c| Some(received(c)).filter(|&n| n > 70)).await;
        latency_ms.store(10_000, Ordering::Relaxed);
        sleep(Duration::from_secs(9)).await;
        // Four connections each get half a MiB and one more message. A round may just be ending.
        let unsynced = received(&cluster) - before;
        assert!(before < 140 && unsynced <= 60, "{unsynced} batches after {before}");
        latency_ms.store(0, Ordering::Relaxed);
        cluster.until("the rest", |c| (received(c) == 240).then_some(())).await;
        cluster.stop_all().await;
    });
}

#[test]
fn followers_that_serve_consumers_learn_of_a_commit_before_the_next_heartbeat() {
    simulate(async {
        let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
        let mut cluster = start_with(|config| NodeConfig {
            cluster_properties: [("replica.selector.class".into(), selector.into())].into(),
            heartbeat_ms: 900,
            election_timeout_ms: 4_000,
            ..config
        })
        .await;
        let group = cluster.create_topic(0, "t", 1, 3, &[]).await[0];
        cluster.append(group, batch("first")).await;
        let started = Instant::now();
        for _ in 0..10 {
            cluster.append(group, batch("next")).await;
            cluster.caught_up(group).await;
        }
        assert!(started.elapsed() < Duration::from_secs(2), "{:?}", started.elapsed());
        cluster.stop_all().await;
    });
}
