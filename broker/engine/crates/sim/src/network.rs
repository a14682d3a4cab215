//! A network that delays, drops, duplicates and partitions.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use bytes::Bytes;
use headrace_cluster::NodeId;
use headrace_env::sim::SimRandom;

/// Loss and duplication rates per thousand messages, and the maximum delay.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NetworkFaults {
    pub loss: u64,
    pub duplicates: u64,
    pub delay_ms: u64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Packet {
    arrival_ms: i64,
    sequence: u64,
    from: NodeId,
    to: NodeId,
    frame: Bytes,
}

#[derive(Debug, Default)]
pub(crate) struct Network {
    packets: BinaryHeap<Reverse<Packet>>,
    sent: u64,
    /// Blocked links, as (from, to).
    cuts: BTreeSet<(NodeId, NodeId)>,
}

impl Network {
    pub fn send(
        &mut self,
        now_ms: i64,
        from: NodeId,
        to: NodeId,
        frame: Bytes,
        faults: NetworkFaults,
        random: &SimRandom,
    ) {
        if self.is_cut(from, to) || random.below(1000) < faults.loss {
            return;
        }
        let copies = 1 + u64::from(random.below(1000) < faults.duplicates);
        for _ in 0..copies {
            let delay = 1 + random.below(faults.delay_ms + 1);
            let arrival_ms = now_ms + i64::try_from(delay).unwrap_or(1);
            self.sent += 1;
            let packet = Packet { arrival_ms, sequence: self.sent, from, to, frame: frame.clone() };
            self.packets.push(Reverse(packet));
        }
    }

    /// The next frame that arrives by `now_ms`.
    pub fn next(&mut self, now_ms: i64) -> Option<(NodeId, NodeId, Bytes)> {
        while self.packets.peek().is_some_and(|p| p.0.arrival_ms <= now_ms) {
            let Reverse(packet) = self.packets.pop()?;
            if !self.is_cut(packet.from, packet.to) {
                return Some((packet.from, packet.to, packet.frame));
            }
        }
        None
    }

    /// Blocks both directions.
    pub fn cut(&mut self, a: NodeId, b: NodeId) {
        self.cuts.extend([(a, b), (b, a)]);
    }

    /// Blocks only the direction from `from` to `to`.
    pub fn cut_one_way(&mut self, from: NodeId, to: NodeId) {
        self.cuts.insert((from, to));
    }

    pub fn heal(&mut self) {
        self.cuts.clear();
    }

    pub fn has_cuts(&self) -> bool {
        !self.cuts.is_empty()
    }

    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.cuts.contains(&(from, to))
    }
}
