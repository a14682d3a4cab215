//! Reports completed reassignments of locally led partitions to the controller.

use std::sync::Arc;
use std::time::Duration;

use headrace_raft::recovery_number;

use super::controller;
use super::inner::Inner;
use crate::controller::ControllerCommand;
use crate::image::{ReplicaGoal, ReplicaGroupId};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Runs until the node stops.
pub(crate) async fn run(inner: Arc<Inner>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        for (group, ReplicaGoal { nodes: replicas, version }, recovery) in finished(&inner) {
            let (partition, version) = (inner.name_of(group), Some(version));
            let command =
                ControllerCommand::FinishReassignment { group, replicas, version, recovery };
            match controller::request(&inner, command).await {
                Ok(_) => tracing::info!(%partition, "reassignment finished"),
                // Retried on the next poll.
                Err(error) => tracing::debug!(%partition, %error, "reassignment not finished yet"),
            }
        }
    }
}

/// Returns each group with its goal and the recovery number of its log.
fn finished(inner: &Inner) -> Vec<(ReplicaGroupId, ReplicaGoal, u64)> {
    let image = inner.view.image();
    let reassigning = image.partitions().filter(|partition| partition.is_reassigning());
    reassigning
        .filter_map(|partition| {
            let replica = inner.replicas.get(partition.group)?;
            // Only the leader publishes the reached version.
            let done = replica.reached_goal() == Some(partition.target_version);
            let recovery = recovery_number(replica.shared().reader.last_term());
            done.then(|| (partition.group, partition.goal(), recovery))
        })
        .collect()
}
