//! Chooses a run's racks and healing settings, and observes their effect.

use headrace_cluster::controller::quorum_risks;
use headrace_cluster::image::NodeId;
use headrace_sim_runtime::system::{between, one_in, pick, sample};

use crate::machine::Machine;

/// Most runs have three racks, without regard to the seeds, and heal within a long fault.
pub fn configure(machines: &mut [Machine]) {
    let count = machines.len() as u64;
    let racks = (0..count).map(|host| if host < 3 { host } else { between(0, 2) });
    let (racks, has_racks) = (sample(racks.collect(), count), !one_in(3));
    let (delay_ms, percent) = (pick(&[1_000, 1_000, 8_000, 900_000]), pick(&[25, 100]));
    for (machine, rack) in machines.iter_mut().zip(racks) {
        if has_racks {
            machine.set_rack(rack as usize);
        }
        machine.set_property("partition.healing.delay.ms", delay_ms);
        machine.set_property("partition.healing.max.down.percent", percent);
    }
}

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
