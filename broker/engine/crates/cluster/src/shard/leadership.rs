//! Logs leadership changes with their reasons.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::image::NodeId;
use crate::metrics::Metrics;

/// Maximum partitions per log line. A node failure can affect thousands.
const NAMES_MAX: usize = 50;

/// The recent leadership history from which a change's reason is derived.
#[derive(Debug, Default)]
pub(crate) struct LeaderHistory {
    previous_leader: Option<NodeId>,
    transfer_from: Option<NodeId>,
    transfer_to: Option<(NodeId, &'static str)>,
}

impl LeaderHistory {
    /// Records that `node` is transferring leadership to this replica.
    pub fn record_transfer_from(&mut self, node: NodeId) {
        self.transfer_from = Some(node);
    }

    /// Records that this replica is transferring leadership to `node`.
    pub fn record_transfer_to(&mut self, node: NodeId, reason: &'static str) {
        self.transfer_to = Some((node, reason));
    }

    /// Records the current leader, if known.
    pub fn observe(&mut self, leader: Option<NodeId>) {
        self.previous_leader = leader.or(self.previous_leader);
    }

    /// Returns the reason this replica became leader.
    pub fn gain_reason(&mut self, local_id: NodeId) -> String {
        match (self.transfer_from.take(), self.previous_leader) {
            (Some(node), _) => format!("transferred from node {node}"),
            (None, Some(node)) if node != local_id => format!("previous leader {node} timed out"),
            (None, Some(_)) => "this node was reelected".into(),
            (None, None) => "no previous leader".into(),
        }
    }

    /// Returns the reason this replica stepped down.
    pub fn loss_reason(&mut self, next: Option<NodeId>) -> String {
        let transfer =
            self.transfer_to.take().filter(|(to, _)| next.is_none_or(|next| next == *to));
        match (transfer, next) {
            (Some((to, reason)), _) => format!("transferred to node {to}: {reason}"),
            (None, Some(next)) => format!("node {next} was elected"),
            (None, None) => "quorum lost, or another replica started an election".into(),
        }
    }
}

/// A leadership change and its reason.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Change {
    Gained(String),
    Lost(String),
}

/// The changes in one iteration, grouped by reason.
#[derive(Debug, Default)]
pub(crate) struct Changes(BTreeMap<Change, Vec<Arc<str>>>);

impl Changes {
    pub fn add(&mut self, change: Change, partition: Arc<str>) {
        self.0.entry(change).or_default().push(partition);
    }

    /// Updates the metrics and logs one line per reason.
    pub fn report(&mut self, metrics: &Metrics) {
        for (change, partitions) in std::mem::take(&mut self.0) {
            let (event, reason, counter) = match &change {
                Change::Gained(reason) => ("leadership gained", reason, &metrics.elections_won),
                Change::Lost(reason) => ("leadership lost", reason, &metrics.leaderships_lost),
            };
            counter.inc_by(partitions.len() as u64);
            for chunk in partitions.chunks(NAMES_MAX) {
                let partitions = chunk.join(" ");
                tracing::info!(partitions, why = reason, "{event}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_reflects_the_latest_event() {
        let mut history = LeaderHistory::default();
        assert_eq!(history.gain_reason(0), "no previous leader");
        history.observe(Some(0));
        history.record_transfer_to(2, "preferred leader");
        assert_eq!(history.loss_reason(Some(2)), "transferred to node 2: preferred leader");
        history.observe(Some(2));
        history.observe(None);
        assert_eq!(history.gain_reason(0), "previous leader 2 timed out");
        history.record_transfer_to(2, "preferred leader");
        assert_eq!(history.loss_reason(Some(1)), "node 1 was elected");
        history.record_transfer_from(1);
        assert_eq!(history.gain_reason(0), "transferred from node 1");
        assert!(history.loss_reason(None).starts_with("quorum lost"));
    }
}
