//! Observes the effect of racks and healing.

use headrace_cluster::controller::quorum_risks;
use headrace_cluster::image::NodeId;

use crate::machine::Machine;

/// Describes a rack or node that the controller depends on, if any node sees one.
pub fn voter_risk(machines: &[Machine]) -> Option<String> {
    machines.iter().filter_map(Machine::node).find_map(|node| {
        let voters = node.controller_voters();
        let risks = quorum_risks::find(&node.image(), &voters, &[], 0);
        let risk = risks.iter().find(|risk| risk.controller)?;
        Some(format!("{voters:?} depend on {}", risk.domain))
    })
}

/// Returns whether a topic still has its initial replicas, which must survive any rack. Operators
/// may ignore racks, and a partition has two replicas in one rack while it moves.
pub fn is_untouched(machines: &[Machine], topic: &str) -> bool {
    machines.iter().filter_map(Machine::node).all(|node| {
        let image = node.image();
        image.topic(topic).is_none_or(|t| t.partitions.iter().all(|p| p.target_version == 0))
    })
}

/// Returns whether a node that is down has no replicas left.
pub fn has_healed(machines: &[Machine]) -> bool {
    machines.iter().filter_map(Machine::node).filter(|node| node.is_ready()).any(|node| {
        let image = node.image();
        let is_healed = |id: NodeId| !node.is_alive(id) && image.replica_count(id) == 0;
        let mut nodes = image.nodes();
        nodes.len() == machines.len() && nodes.any(|info| is_healed(info.id))
    })
}
