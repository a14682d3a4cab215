//! Forces the recovery of offline groups, as docs/troubleshoot/recovery.md advises. The history
//! must show no loss afterward.
//!
//! It does so only beyond the promise: if two replicas are damaged, restored, empty or gone, if a
//! new voter had not finished joining when the replica that it replaces was gone, or if a voter was
//! damaged during a reassignment from or to fewer than three replicas.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use headrace_cluster::controller::balance::BalanceGoal;
use headrace_cluster::image::CONTROLLER_GROUP;
use headrace_cluster::{
    ClusterUsage, ControllerCommand, Node, NodeId, RecoverableLog, ReplicaGroupId,
};
use headrace_env::sim::SimDisk;
use headrace_sim_runtime::system::now_ms;
use tokio::time::sleep;

use crate::damage::DATA_DIR;

/// Longer than any automatic recovery.
const PATIENCE_MS: u64 = 20_000;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

type Logs = BTreeMap<NodeId, RecoverableLog>;

pub struct Operator {
    pub node: Node,
    pub unlucky_disk: SimDisk,
    pub has_harmed_small_groups: bool,
}

impl Operator {
    /// Runs until every group has a leader.
    pub async fn run(self) {
        self.recover_if_offline(CONTROLLER_GROUP, now_ms() + PATIENCE_MS).await;
        let (image, deadline_ms) = (self.node.image(), now_ms() + PATIENCE_MS);
        for partition in image.partitions() {
            self.recover_if_offline(partition.group, deadline_ms).await;
        }
    }

    async fn recover_if_offline(&self, group: ReplicaGroupId, deadline_ms: u64) {
        let node = &self.node;
        while node.progress(group).await.is_err() && !replicas(node, group).is_empty() {
            sleep(POLL_INTERVAL).await;
            if now_ms() < deadline_ms {
                continue;
            }
            let Some(logs) = inspect(node, group).await else { continue };
            if self.is_beyond_promise(group, &logs) && recover(node, group, &logs).await {
                return;
            }
        }
    }

    fn is_beyond_promise(&self, group: ReplicaGroupId, logs: &Logs) -> bool {
        let (node, replicas) = (&self.node, replicas(&self.node, group));
        let (files, marker) =
            (self.unlucky_disk.files(Path::new(DATA_DIR)), format!("lost-log-{group}"));
        let is_joining = files.iter().any(|path| path.ends_with(&marker));
        let is_replacing = is_joining && replicas.iter().any(|id| !node.is_alive(*id));
        let image = node.image();
        let partition = image.group(group).map(|(.., partition)| partition);
        // The end of a new replica is unknown too, but it has lost nothing.
        let is_new = |id| partition.is_some_and(|partition| partition.adding.contains(&id));
        let is_restored = |id, log: &RecoverableLog| !log.is_end_known && !is_new(id);
        let is_harmed =
            |id: &NodeId| logs.get(id).is_none_or(|log| log.is_damaged || is_restored(*id, log));
        // A reassignment ends for the controller before it does for every replica.
        let was_reassigned = partition.is_some_and(|partition| partition.target_version > 0);
        replicas.iter().filter(|id| is_harmed(id)).count() >= 2
            || is_replacing
            || (self.has_harmed_small_groups && was_reassigned)
    }
}

/// Recovers every group from this node, as `headrace partition recover --all` would.
pub async fn recover_all(node: Node) {
    let id = node.node_id().expect("it has joined");
    node.recover(CONTROLLER_GROUP, id).await.expect("the recovery succeeds");
    node.wait_ready(Duration::from_secs(30)).await.expect("it leads the controller");
    for partition in node.image().partitions() {
        let recovered = node.recover(partition.group, id).await;
        assert!(
            recovered.is_ok() || node.image().group(partition.group).is_none(),
            "{recovered:?}"
        );
    }
}

/// Gives every partition three replicas again, and lets the nodes remove their old ones.
pub async fn restore_replicas(node: Node) {
    loop {
        let (image, usage) = (node.image(), ClusterUsage::default());
        let goals = image.topics().map(|t| BalanceGoal::ReplicationFactor(t.name.to_string(), 3));
        let changes = goals.flat_map(|goal| node.plan_reassignments(&usage, &goal, usize::MAX));
        let (changes, allow_factor_change, automatic) = (changes.collect(), true, true);
        let command =
            ControllerCommand::AlterReassignments { changes, allow_factor_change, automatic };
        drop(node.controller_request(command).await);
        let is_acknowledged = node.acknowledge_losses(CONTROLLER_GROUP).await.is_ok();
        if is_acknowledged && image.partitions().all(|partition| partition.target().len() == 3) {
            return;
        }
        sleep(POLL_INTERVAL).await;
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

async fn inspect(node: &Node, group: ReplicaGroupId) -> Option<Logs> {
    let mut logs = Logs::new();
    for id in replicas(node, group).into_iter().filter(|&id| node.is_alive(id)) {
        logs.extend(node.inspect_log(group, id).await.ok()?.map(|log| (id, log)));
    }
    Some(logs)
}

/// Recovers from the recommended replica, or else from the longest one. If no replica has an entry,
/// it starts an empty log, as `--empty` does. Returns false if the command must be repeated.
async fn recover(node: &Node, group: ReplicaGroupId, logs: &Logs) -> bool {
    let preference = |log: &RecoverableLog| (log.is_recommended(logs.values()), log.log_end);
    let best = logs.iter().max_by_key(|(_, log)| preference(log)).map(|(&id, _)| id);
    let running = replicas(node, group).into_iter().find(|&id| node.is_alive(id));
    let Some(source) = best.or(running) else { return false };
    tracing::warn!(group, source, ?logs, "forcing a recovery");
    let recovered = node.recover(group, source).await;
    recovered.inspect_err(|why| tracing::warn!(group, why, "the recovery failed")).is_ok()
}
