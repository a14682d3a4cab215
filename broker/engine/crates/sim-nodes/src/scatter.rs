//! Damage to the segments of all nodes, which may leave no replica complete.

use std::collections::BTreeMap;

use headrace_cluster::ReplicaGroupId;
use headrace_env::Disk;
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
        let disk = &machines[node].sim.disk;
        // A segment grows again if the later ones are quarantined, and its corruption then hides
        // the new batches up to the next index entry.
        let end_offset = |damaged: &ClosedSegment| {
            let closed = ClosedSegment::all(disk).into_iter().find(|now| now.path == damaged.path);
            let active = disk.exists(&damaged.path).then_some(i64::MAX);
            closed.map(|now| now.end_offset).or(active).unwrap_or(0).max(damaged.end_offset)
        };
        // Entries without records can be on either side of a boundary.
        let overlaps = |damaged: &ClosedSegment| {
            damaged.base_offset <= segment.end_offset && segment.base_offset <= end_offset(damaged)
        };
        machines[node].keeps_records(segment.group, segment.end_offset, machines)
            && !self.0.get(&(node, segment.group)).into_iter().flatten().any(overlaps)
    }
}
