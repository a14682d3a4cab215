//! Assigns producer IDs from blocks allocated by the controller.
//!
//! Blocks are reserved ahead of need, so that new producers start while there is no controller.
//! They are lost on restart. IDs only need to be unique, not contiguous.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use headrace_cluster::controller::command::PRODUCER_ID_BLOCK;
use headrace_cluster::controller::{names, ControllerCommand, ControllerReply};
use headrace_cluster::{ControllerError, Node};
use tokio::runtime::Handle;

/// Another block is reserved once fewer IDs are left.
const MIN_RESERVE: usize = PRODUCER_ID_BLOCK as usize / 2;
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// This node's unused IDs.
#[derive(Debug, Default)]
pub struct ProducerIds {
    reserved: Mutex<VecDeque<i64>>,
    /// Held during the controller request, so that only one caller fetches the next block.
    fetching: tokio::sync::Mutex<()>,
}

impl ProducerIds {
    /// Keeps a reserve until the result is dropped.
    pub fn start(node: &Node, runtime: &Handle) -> Arc<ProducerIds> {
        let ids = Arc::default();
        headrace_env::spawn_on(runtime, keep_reserve(Arc::downgrade(&ids), node.clone()));
        ids
    }

    /// Returns a cluster-wide unique ID.
    pub async fn next(&self, node: &Node) -> Result<i64, ControllerError> {
        loop {
            if let Some(id) = self.reserved(node).pop_front() {
                return Ok(id);
            }
            self.reserve(node, 1).await?;
        }
    }

    fn reserved(&self, node: &Node) -> MutexGuard<'_, VecDeque<i64>> {
        let mut reserved = self.reserved.lock().unwrap_or_else(PoisonError::into_inner);
        // The first link retires all blocks, because its source may have allocated the same IDs.
        let retired = node.image().low_producer_ids();
        while reserved.front().is_some_and(|id| retired.contains(id)) {
            reserved.pop_front();
        }
        reserved
    }

    /// Fetches a block if fewer than `minimum` IDs are left.
    async fn reserve(&self, node: &Node, minimum: usize) -> Result<(), ControllerError> {
        let _fetching = self.fetching.lock().await;
        if self.reserved(node).len() >= minimum {
            return Ok(());
        }
        let node_id = node.node_id().ok_or(ControllerError::NoLeader)?;
        match node.controller_request(ControllerCommand::AllocateProducerIds { node_id }).await? {
            ControllerReply::ProducerIds { first, count } if count > 0 => {
                self.reserved(node).extend(first..first + count);
                Ok(())
            }
            other => {
                tracing::error!(?other, "unexpected controller response to AllocateProducerIds");
                Err(ControllerError::TimedOut)
            }
        }
    }
}

async fn keep_reserve(ids: Weak<ProducerIds>, node: Node) {
    let mut changes = node.image_changes();
    while let Some(ids) = ids.upgrade() {
        // An empty cluster may become the target of a link, which would then reject the source's
        // producers that have one of the reserved IDs.
        let is_used = node.image().topics().any(|topic| !names::is_system_topic(&topic.name));
        if is_used && node.is_ready() {
            if let Err(error) = ids.reserve(&node, MIN_RESERVE).await {
                tracing::debug!(%error, "cannot reserve producer IDs; retrying");
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        drop(ids);
        let _ = tokio::time::timeout(POLL_INTERVAL, changes.changed()).await;
    }
}
