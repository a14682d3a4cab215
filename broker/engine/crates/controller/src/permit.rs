//! The restart permit, which allows one named holder to stop one node at a time.
//!
//! The permit expires, so a failed holder or node cannot block restarts indefinitely.

use std::sync::Arc;

use super::command::ControllerReply;
use super::error::{reject, ControllerError, ErrorCode};
use super::State;
use crate::image::{NodeId, RestartPermit};

/// Keeps the name short enough to display on one line.
const MAX_HOLDER_BYTES: usize = 200;
/// Maximum duration without renewal: one day.
const MAX_HOLD_MS: i64 = 86_400_000;

impl State {
    pub(super) fn take_permit(
        &mut self,
        holder: String,
        node_id: Option<NodeId>,
        now_ms: i64,
        duration_ms: i64,
    ) -> Result<ControllerReply, ControllerError> {
        self.check_level(2)?;
        if holder.trim().is_empty() || holder.len() > MAX_HOLDER_BYTES {
            let reason = format!("the holder name must be 1 to {MAX_HOLDER_BYTES} bytes long");
            return reject(ErrorCode::INVALID_REQUEST, reason);
        }
        if !(0..=MAX_HOLD_MS).contains(&duration_ms) {
            let reason =
                format!("the permit duration must be 0 to {MAX_HOLD_MS} ms, got {duration_ms}");
            return reject(ErrorCode::INVALID_REQUEST, reason);
        }
        if let Some(other) = self.image.permit().filter(|p| p.holder != holder) {
            let ttl_s = (other.expires_ms - now_ms + 999) / 1_000;
            if ttl_s > 0 {
                let (owner, node) = (&other.holder, other.node_id);
                let node = node.map_or(String::new(), |id| format!(" (currently node {id})"));
                return reject(
                    ErrorCode::POLICY_VIOLATION,
                    format!(
                        "{owner} is restarting nodes{node}; the restart permit expires in \
                         {ttl_s} s"
                    ),
                );
            }
        }
        let previous = self.image.permit().and_then(|permit| permit.node_id);
        let next = node_id.filter(|_| duration_ms > 0);
        if let Some(id) = next {
            // By requesting the next node, the holder confirms that the previous one is back up.
            self.check_no_maintenance_except(&[previous, next])?;
            self.require_node(id)?;
        }
        if let Some(id) = previous.filter(|_| previous != next) {
            self.end_maintenance(id);
        }
        if let Some(id) = next {
            self.set_maintenance(id, true)?;
        }
        let expires_ms = now_ms.saturating_add(duration_ms);
        let permit = RestartPermit { holder, node_id: next, expires_ms };
        self.image.permit = (duration_ms > 0).then(|| Arc::new(permit));
        Ok(ControllerReply::Done)
    }

    /// Removes an expired permit and takes its node out of maintenance mode.
    pub(super) fn end_permit(&mut self, now_ms: i64) -> ControllerReply {
        if let Some(permit) = self.image.permit.take_if(|permit| permit.expires_ms <= now_ms) {
            if let Some(id) = permit.node_id {
                self.end_maintenance(id);
            }
        }
        ControllerReply::Done
    }

    fn end_maintenance(&mut self, id: NodeId) {
        // It may have left the cluster since.
        let _ = self.set_maintenance(id, false);
    }
}
