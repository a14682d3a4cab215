//! Reports completed reassignments of locally led partitions to the controller.

use std::sync::Arc;
use std::time::Duration;

use super::controller;
use super::inner::Inner;
use crate::controller::ControllerCommand;
use crate::image::{ReplicaGoal, ReplicaGroupId};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Runs until the node stops.
pub(crate) async fn run(inner: Arc<Inner>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        for (group, ReplicaGoal { nodes: replicas, version }) in finished(&inner) {
            let (partition, version) = (inner.name_of(group), Some(version));
            let command = ControllerCommand::FinishReassignment { group, replicas, version };
            match controller::request(&inner, command).await {
                Ok(_) => tracing::info!(%partition, "reassignment finished"),
                // Retried on the next poll.
                Err(error) => tracing::debug!(%partition, %error, "reassignment not finished yet"),
            }
        }
    }
}

fn finished(inner: &Inner) -> Vec<(ReplicaGroupId, ReplicaGoal)> {
    let image = inner.view.image();
    let reassigning = image.partitions().filter(|partition| partition.is_reassigning());
    reassigning
        .filter_map(|partition| {
            let group = partition.group;
            // Only the leader publishes the reached version.
            let done = inner.replicas.get(group)?.reached_goal() == Some(partition.target_version);
            done.then(|| (group, partition.goal()))
        })
        .collect()
}
