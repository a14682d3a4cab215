//! Damage to the segments of all nodes, which may leave no replica complete.

use std::collections::BTreeMap;

use headrace_cluster::ReplicaGroupId;
use headrace_sim_runtime::system::{pick, sample};

use crate::damage::{self, ClosedSegment, Damage};
use crate::machine::Machine;

/// The segments that have ever been damaged, by node and group.
#[derive(Default)]
pub struct ScatteredDamage(BTreeMap<(usize, ReplicaGroupId), Vec<ClosedSegment>>);

impl ScatteredDamage {
    /// Damages some of the node's segments whose records are intact on another node.
    pub fn inflict(&mut self, machines: &[Machine], node: usize) {
        let machine = &machines[node];
        let mut segments = ClosedSegment::all(&machine.sim.disk);
        segments.retain(|segment| {
            (0..machines.len())
                .any(|other| other != node && self.has_copy(machines, other, segment))
        });
        let kinds = if machine.node().is_some() { Damage::WHILE_RUNNING } else { Damage::ANY };
        for segment in sample(segments, pick(&[2, 8, 32])) {
            damage::inflict_on(pick(kinds), &machine.sim.disk, &segment.path);
            self.0.entry((node, segment.group)).or_default().push(segment);
        }
    }

    fn has_copy(&self, machines: &[Machine], node: usize, segment: &ClosedSegment) -> bool {
        // Entries without records can be on either side of a boundary.
        let overlaps = |damaged: &ClosedSegment| {
            damaged.base_offset <= segment.end_offset && segment.base_offset <= damaged.end_offset
        };
        machines[node].keeps_records(segment.group, segment.end_offset, machines)
            && !self.0.get(&(node, segment.group)).into_iter().flatten().any(overlaps)
    }
}
