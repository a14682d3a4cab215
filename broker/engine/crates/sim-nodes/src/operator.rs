//! Forces the recovery of offline groups after faults on several nodes, as docs/operate/recovery.md
//! advises.
//!
//! A group with two damaged replicas may be unable to prove that a log has every committed record.
//! So may a new voter that restarted before it had joined, if the replica that it replaces is gone.
//! The steps are those of `headrace.cluster.recovery`, and the history must show no loss afterward.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use headrace_cluster::image::CONTROLLER_GROUP;
use headrace_cluster::{Node, NodeId, RecoverableLog, ReplicaGroupId};
use headrace_env::sim::SimDisk;
use headrace_sim_runtime::system::now_ms;
use tokio::time::sleep;

use crate::damage::DATA_DIR;

/// Longer than any automatic recovery.
const PATIENCE_MS: u64 = 20_000;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Runs until every group has a leader.
pub async fn run(node: Node, unlucky_disk: SimDisk) {
    recover_if_offline(&node, &unlucky_disk, CONTROLLER_GROUP, now_ms() + PATIENCE_MS).await;
    let (image, deadline_ms) = (node.image(), now_ms() + PATIENCE_MS);
    for partition in image.partitions() {
        recover_if_offline(&node, &unlucky_disk, partition.group, deadline_ms).await;
    }
}

async fn recover_if_offline(
    node: &Node,
    unlucky_disk: &SimDisk,
    group: ReplicaGroupId,
    deadline_ms: u64,
) {
    while node.progress(group).await.is_err() && !replicas(node, group).is_empty() {
        sleep(POLL_INTERVAL).await;
        if now_ms() < deadline_ms {
            continue;
        }
        let replicas = replicas(node, group);
        let Some(logs) = inspect(node, group, &replicas).await else { continue };
        let (files, marker) =
            (unlucky_disk.files(Path::new(DATA_DIR)), format!("lost-log-{group}"));
        let is_joining = files.iter().any(|path| path.ends_with(&marker));
        let is_replacing = is_joining && replicas.iter().any(|id| !node.is_alive(*id));
        let is_harmed =
            |id: &&NodeId| !node.is_alive(**id) || logs.get(id).is_some_and(|log| log.is_damaged);
        if replicas.iter().filter(is_harmed).count() >= 2 || is_replacing {
            return recover(node, group, logs).await;
        }
    }
}

fn replicas(node: &Node, group: ReplicaGroupId) -> Vec<NodeId> {
    let image = node.image();
    match image.group(group) {
        Some((.., partition)) => partition.replicas.clone(),
        None if group == CONTROLLER_GROUP => image.nodes().map(|node| node.id).collect(),
        None => Vec::new(),
    }
}

type Logs = BTreeMap<NodeId, RecoverableLog>;

async fn inspect(node: &Node, group: ReplicaGroupId, replicas: &[NodeId]) -> Option<Logs> {
    let mut logs = Logs::new();
    for &id in replicas.iter().filter(|&&id| node.is_alive(id)) {
        logs.extend(node.inspect_log(group, id).await.ok()?.map(|log| (id, log)));
    }
    Some(logs)
}

async fn recover(node: &Node, group: ReplicaGroupId, logs: Logs) {
    let (&source, _) = logs.iter().max_by_key(|(_, log)| log.rank()).expect("two logs");
    tracing::warn!(group, source, ?logs, "forcing a recovery");
    node.recover(group, source).await.expect("the recovery succeeds");
}
