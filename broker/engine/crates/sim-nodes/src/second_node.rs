//! Damage to a second node, which leaves only one intact copy of a record.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::image::CONTROLLER_GROUP;
use headrace_cluster::{Node, NodeId};
use headrace_sim_runtime::system::{one_in, pick, sample, Stream};

use crate::damage::{self, ClosedSegment, Damage};
use crate::machine::{Machine, Stop};

pub struct SecondNode {
    /// The node that can lose any data.
    first: usize,
    pub index: usize,
    pub is_damaged: bool,
    /// Set once a third node has all committed records of the stopped node.
    is_redundant: Option<Arc<AtomicBool>>,
    /// Decides what that node then loses.
    stream: Stream,
}

impl SecondNode {
    pub fn after(first: usize, nodes: usize) -> SecondNode {
        SecondNode {
            first,
            index: (first + 1) % nodes,
            is_damaged: false,
            is_redundant: None,
            stream: Stream::new(0),
        }
    }

    /// Returns the machines whose files are never damaged.
    pub fn others<'a>(&self, machines: &'a [Machine]) -> impl Iterator<Item = &'a Machine> {
        let damaged = [self.first, self.index];
        (0..machines.len()).filter(move |node| !damaged.contains(node)).map(|node| &machines[node])
    }

    /// Damages segments whose records a third node has, even if that node lacks newer ones.
    pub fn damage_segments(&mut self, machines: &[Machine]) {
        let machine = &machines[self.index];
        let mut segments = ClosedSegment::all(&machine.sim.disk);
        segments.retain(|segment| {
            self.others(machines)
                .any(|m| m.keeps_records(segment.group, segment.end_offset, machines))
        });
        let kinds = if machine.node().is_some() { Damage::WHILE_RUNNING } else { Damage::ANY };
        for segment in sample(segments, pick(&[1, 2, 8])) {
            damage::inflict_on(pick(kinds), &machine.sim.disk, &segment.path);
            self.is_damaged = true;
        }
    }

    /// Stops the node. If a third node catches up before it restarts, any of its files can be lost.
    pub fn stop(&mut self, machines: &mut [Machine], until_ms: u64) {
        self.stream = Stream::fork();
        machines[self.index].stop_until(pick(&[Stop::Kill, Stop::PowerLoss]), until_ms);
        let is_redundant = self.is_redundant.insert(Arc::default()).clone();
        let damaged = [self.first, self.index].map(|node| node as NodeId);
        self.others(machines).next().expect("a third node").spawn(|node| async move {
            wait_for_third_copies(&node, damaged).await;
            is_redundant.store(true, Ordering::Relaxed);
        });
    }

    /// Completes [`SecondNode::stop`].
    pub fn step(&mut self, machines: &mut [Machine]) {
        let machine = &mut machines[self.index];
        if machine.node().is_some() {
            self.is_redundant = None;
        } else if self.is_redundant.take_if(|flag| flag.load(Ordering::Relaxed)).is_some() {
            let _stream = self.stream.enter();
            machine.pending_damage.extend(damage::draw(Damage::ANY));
            machine.loses_journal |= one_in(3);
            self.is_damaged = true;
        }
    }
}

/// Waits until each group has a voter outside `damaged` that has synced its leader's current log.
async fn wait_for_third_copies(node: &Node, damaged: [NodeId; 2]) {
    let image = node.image();
    for group in image.partitions().map(|p| p.group).chain([CONTROLLER_GROUP]) {
        let mut goal = None;
        while group == CONTROLLER_GROUP || node.image().group(group).is_some() {
            let members = node.progress(group).await.map(|p| p.members).unwrap_or_default();
            goal = goal.or(members.iter().map(|member| member.log_end).max());
            if members
                .iter()
                .any(|m| m.voter && !damaged.contains(&m.node) && Some(m.log_end) >= goal)
            {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}
