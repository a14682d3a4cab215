//! Assigns producer IDs from blocks allocated by the controller.
//!
//! The rest of a block is lost on restart. IDs only need to be unique, not contiguous.

use std::ops::Range;

use headrace_cluster::controller::{ControllerCommand, ControllerReply};
use headrace_cluster::{ControllerError, Node};
use tokio::sync::Mutex;

/// This node's current block.
#[derive(Debug, Default)]
pub struct ProducerIds {
    /// Locked during the controller request, so that only one caller fetches the next block.
    block: Mutex<Range<i64>>,
}

impl ProducerIds {
    /// Returns a cluster-wide unique ID.
    pub async fn next(&self, node: &Node) -> Result<i64, ControllerError> {
        let mut block = self.block.lock().await;
        // The first link retires all blocks, because its source may have allocated the same IDs.
        if let Some(id) = block.next().filter(|id| !node.image().low_producer_ids().contains(id)) {
            return Ok(id);
        }
        let node_id = node.node_id().ok_or(ControllerError::NoLeader)?;
        let command = ControllerCommand::AllocateProducerIds { node_id };
        match node.controller_request(command).await? {
            ControllerReply::ProducerIds { first, count } if count > 0 => {
                *block = first + 1..first + count;
                Ok(first)
            }
            other => {
                tracing::error!(?other, "unexpected controller response to AllocateProducerIds");
                Err(ControllerError::TimedOut)
            }
        }
    }
}
