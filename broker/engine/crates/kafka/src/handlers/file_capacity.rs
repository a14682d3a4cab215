//! Rejects new partitions that would exhaust the open file limit. Every replica keeps a file open,
//! and a node without free descriptors cannot serve any client.

use std::cell::Cell;

use headrace_wire::ErrorCode;

use crate::context::RequestContext;
use crate::error::ApiError;

/// Returns the part of `limit` that is kept for connections, closed segments and internal topics.
fn headroom(limit: u64) -> u64 {
    (limit / 10).max(256).min(limit / 2)
}

/// This node's file descriptor headroom. Other nodes are assumed to be similar.
pub(super) struct FileCapacity {
    files: Option<(u64, u64)>,
    nodes: usize,
    replicas: Cell<usize>,
}

impl FileCapacity {
    pub fn new(cx: &RequestContext) -> FileCapacity {
        let nodes = cx.image().nodes().len().max(1);
        FileCapacity { files: cx.broker.env.disk.open_files(), nodes, replicas: Cell::new(0) }
    }

    /// Reserves capacity for new partitions, assuming their replicas spread evenly across nodes.
    ///
    /// # Errors
    /// `INVALID_PARTITIONS` if they would exceed the limit.
    pub fn reserve(&self, partitions: usize, replicas: usize) -> Result<(), ApiError> {
        let Some((open, limit)) = self.files else { return Ok(()) };
        let replicas = self.replicas.get() + partitions.saturating_mul(replicas);
        let per_node = replicas.div_ceil(self.nodes) as u64;
        if open + per_node > limit - headroom(limit) {
            let reason = format!(
                "the new replicas need {per_node} more open files per node, and this node uses \
                 {open} of {limit}; raise LimitNOFILE for headrace.service or create fewer \
                 partitions"
            );
            return Err(ApiError::new(ErrorCode::InvalidPartitions, reason));
        }
        self.replicas.set(replicas);
        Ok(())
    }
}
