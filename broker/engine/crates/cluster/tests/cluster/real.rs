//! Races between threads and errors of the operating system, which a simulation does not have.
//!
//! Each cluster has one node, so a slow machine cannot cause an election.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Instant;

use headrace_cluster::{HostPort, Node, NodeConfig, StartError};
use headrace_env::sim::SimDisk;
use headrace_env::Env;
use tempfile::TempDir;

use crate::harness::{Cluster, WAIT};
use crate::ports::free_port;

fn single_node() -> (TempDir, Cluster) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let seeds = vec![HostPort { host: "127.0.0.1".into(), port: free_port() }];
    let cluster =
        Cluster { dir: dir.path().into(), seeds, nodes: vec![None], first_seed_bootstraps: true };
    (dir, cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_announced_leader_has_a_handle() {
    // The simulated disk syncs at once, so elections finish while replicas are still being opened.
    let (_dir, mut cluster) = single_node();
    cluster.start_in(0, Env { disk: Arc::new(SimDisk::new()), ..headrace_env::real() });
    cluster.ready().await;
    let node = cluster.node(0);
    for topic in 0..50 {
        let mut pending = cluster.create_topic(0, &format!("t{topic}"), 10, 1, &[]).await;
        let deadline = Instant::now() + WAIT;
        while !pending.is_empty() {
            assert!(Instant::now() < deadline, "no leader for {pending:?}");
            pending.retain(|&group| {
                let is_led = node.leader(group).is_some();
                assert!(!is_led || node.partition(group).is_some(), "{group} has no handle");
                !is_led
            });
        }
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn startup_errors_name_the_conflicting_resource() {
    let (_dir, mut cluster) = single_node();
    cluster.start_in(0, headrace_env::real());
    cluster.ready().await;
    let start = |config| Node::start(config, headrace_env::real()).expect_err("rejected");
    let error = start(cluster.config(0));
    assert!(matches!(error, StartError::Locked { .. }), "{error:?}");
    let other_dir = NodeConfig { data_dir: cluster.dir.join("b"), ..cluster.config(0) };
    let error = start(other_dir);
    assert_eq!(error.setting(), "rpc_listen");
    assert!(error.to_string().contains(&cluster.seeds[0].to_string()), "{error}");
    cluster.stop_all().await;
    // The listener closes on another thread.
    cluster.until("a free port", |c| TcpListener::bind(c.seeds[0].to_string()).ok()).await;
    // The directory is unlocked but still bound to node 0.
    let error = start(NodeConfig { node_id: Some(7), ..cluster.config(0) });
    assert!(error.to_string().contains("node 0"), "{error}");
    cluster.start_in(0, headrace_env::real());
    cluster.ready().await;
    cluster.stop_all().await;
}
