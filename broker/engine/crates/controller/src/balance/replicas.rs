//! Evens out disk headroom, replica counts and load.
//!
//! A step must lower one of the model's costs without raising a more important one. So with
//! unchanged sizes no layout can recur, and balancing ends.

use std::collections::BTreeMap;

use super::band::Band;
use super::plan::Plan;
use crate::layout::{NodeLoad, FILL_AVOID, FILL_SHED};

/// The allowed deviations, and the average per node below which any is allowed.
const BYTES: (f64, f64) = (0.2, 1e9);
const BYTES_PER_SECOND: (f64, f64) = (0.3, 1e6);
/// A smaller improvement is not worth a copy.
const MIN_GAIN: f64 = 1e-6;
/// These bound the search in large clusters that cannot be balanced any further.
const DESTINATIONS_PER_RACK: usize = 32;
const FAILED_TRIALS_PER_NODE: usize = 256;
const EXCHANGE_CANDIDATES: usize = 4;

/// What a pass evens out.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Measure {
    Headroom,
    Topic(usize),
    Replicas,
    Bytes,
    WriteRate,
}

/// A partition, and the nodes that one of its replicas moves from and to.
type Move = (usize, usize, usize);

struct Balancer<'p, 'a> {
    plan: &'p mut Plan<'a>,
    nodes: Vec<usize>,
    topics: Vec<Band>,
    replicas: Band,
    /// By node, in proportion to its capacity.
    bytes: Vec<Band>,
    write_rate: Band,
}

pub(super) fn balance(plan: &mut Plan<'_>) {
    let mut balancer = Balancer::new(plan);
    balancer.even_out(Measure::Headroom);
    // A node with a full disk can only give.
    balancer.nodes = balancer.plan.layout.receivers().collect();
    (0..balancer.topics.len()).for_each(|topic| balancer.even_out(Measure::Topic(topic)));
    for measure in [Measure::Replicas, Measure::Bytes, Measure::WriteRate] {
        balancer.even_out(measure);
    }
}

impl<'p, 'a> Balancer<'p, 'a> {
    fn new(plan: &'p mut Plan<'a>) -> Self {
        let (layout, nodes) = (&plan.layout, Vec::from_iter(0..plan.layout.nodes.len()));
        let band = |average: f64, weight: f64, (tolerance, minimum): (f64, f64)| {
            let fair = (average * weight).max(1.0);
            if average < minimum {
                Band::ANY
            } else {
                Band::around(fair, fair * tolerance)
            }
        };
        let (bytes, capacity) = (layout.average(|n| n.bytes), layout.average(|n| n.capacity));
        let weight =
            |node: &NodeLoad| if capacity.is_normal() { node.capacity / capacity } else { 1.0 };
        Balancer {
            topics: layout.topic_averages(|counts| counts.replicas).map(Band::of_topic).collect(),
            replicas: Band::of_node(layout.average(|node| node.counts.replicas.into())),
            bytes: layout.nodes.iter().map(|node| band(bytes, weight(node), BYTES)).collect(),
            write_rate: band(layout.average(|node| node.bytes_per_second), 1.0, BYTES_PER_SECOND),
            nodes,
            plan,
        }
    }

    /// Returns what a node holds, and what it should hold.
    fn level(&self, measure: Measure, index: usize) -> (f64, Band) {
        let node = &self.plan.layout.nodes[index];
        match measure {
            Measure::Headroom => {
                let (fair, high) = (FILL_AVOID * node.capacity, FILL_SHED * node.capacity);
                (node.bytes, Band { fair: fair.max(1.0), high, ..Band::ANY })
            }
            Measure::Topic(topic) => {
                (self.plan.layout.in_topic(topic, index).replicas.into(), self.topics[topic])
            }
            Measure::Replicas => (node.counts.replicas.into(), self.replicas),
            Measure::Bytes => (node.bytes, self.bytes[index]),
            Measure::WriteRate => (node.bytes_per_second, self.write_rate),
        }
    }

    /// Returns what one replica of a partition adds to a node's level.
    fn amount(&self, measure: Measure, partition: usize) -> u64 {
        let load = self.plan.partitions[partition].item.load;
        match measure {
            Measure::Topic(_) | Measure::Replicas => 1,
            Measure::Headroom | Measure::Bytes => load.bytes,
            Measure::WriteRate => load.bytes_per_second,
        }
    }

    fn cost(&self, measure: Measure, node: usize) -> f64 {
        let (amount, band) = self.level(measure, node);
        match measure {
            Measure::Topic(_) | Measure::Replicas => band.cost(amount),
            _ => band.cost(amount) / band.fair.powi(2),
        }
    }

    fn is_even(&self, measure: Measure) -> bool {
        let is_even = |&node: &usize| self.cost(measure, node) == 0.0;
        match measure {
            // Most nodes have no replica of a small topic, and need none.
            Measure::Topic(topic) if self.topics[topic].low <= 0.0 => {
                self.plan.layout.topics[topic].keys().all(is_even)
            }
            _ => self.nodes.iter().all(is_even),
        }
    }

    /// Takes replicas from the fullest node that can give any, until none can.
    fn even_out(&mut self, measure: Measure) {
        if self.plan.budget == 0 || self.is_even(measure) {
            return;
        }
        let range = match measure {
            Measure::Topic(topic) => self.plan.topics[topic].1.clone(),
            _ => 0..self.plan.partitions.len(),
        };
        let mut hosted = vec![Vec::new(); self.plan.layout.nodes.len()];
        for index in range.filter(|&index| self.plan.partitions[index].is_movable()) {
            self.plan.partitions[index].replicas.iter().for_each(|&node| hosted[node].push(index));
        }
        let mut is_exhausted: Vec<bool> = hosted.iter().map(Vec::is_empty).collect();
        let mut has_moved = true;
        while has_moved && self.plan.budget > 0 {
            let mut order = self.nodes.clone();
            order.sort_by_cached_key(|&node| {
                let (amount, band) = self.level(measure, node);
                ((1e9 * amount / band.fair) as u64, self.plan.layout.nodes[node].counts.replicas)
            });
            let emptiest = self.first_of_each_rack(&order);
            let emptiest: Vec<_> = emptiest.map(|node| (node, self.level(measure, node))).collect();
            has_moved = order.iter().rev().any(|&from| {
                is_exhausted[from] =
                    is_exhausted[from] || !self.unload(measure, from, &emptiest, &mut hosted);
                !is_exhausted[from]
            });
        }
    }

    fn first_of_each_rack<'s>(
        &'s self,
        nodes: &'s [usize],
    ) -> impl Iterator<Item = usize> + use<'s, 'p, 'a> {
        let mut counts: BTreeMap<Option<usize>, usize> = BTreeMap::new();
        nodes.iter().copied().filter(|&node| self.plan.layout.nodes[node].can_receive).filter(
            move |&node| {
                let count = counts.entry(self.plan.layout.nodes[node].rack).or_default();
                *count += 1;
                *count <= DESTINATIONS_PER_RACK
            },
        )
    }

    /// Moves or exchanges one replica of `from`, and returns whether that was possible.
    fn unload(
        &mut self,
        measure: Measure,
        from: usize,
        emptiest: &[(usize, (f64, Band))],
        hosted: &mut [Vec<usize>],
    ) -> bool {
        let (amount, band) = self.level(measure, from);
        let may_gain = |&(to, (other, other_band)): &(usize, (f64, Band))| {
            let is_emptier = (other + 1.0) / other_band.fair < amount / band.fair;
            (is_emptier && (amount > band.high || other < other_band.low)).then_some(to)
        };
        let destinations: Vec<usize> = emptiest.iter().filter_map(may_gain).collect();
        if destinations.is_empty() {
            return false;
        }
        // Copy as few bytes as it takes to reach the fair share.
        let surplus = (amount - band.fair) as u64;
        hosted[from].sort_by_cached_key(|&index| {
            let item = self.plan.partitions[index].item;
            let in_topic = self.plan.layout.in_topic(item.topic, from).replicas;
            let is_needed = f64::from(in_topic) <= self.topics[item.topic].low;
            // Nodes that all gave up the same partitions would split into groups that share none.
            let shuffled = crc32c::crc32c(&(item.group * (from as u64 + 1)).to_le_bytes());
            (is_needed, self.amount(measure, index).abs_diff(surplus), item.load.bytes, shuffled)
        });
        let mut failed = Vec::new();
        for &index in &hosted[from] {
            for step in destinations.iter().map(|&to| (index, from, to)) {
                if self.is_rack_safe(step) {
                    if self.try_moves(&[step]) {
                        return true;
                    }
                    failed.push(step);
                }
            }
            if failed.len() >= FAILED_TRIALS_PER_NODE {
                break;
            }
        }
        let is_load = matches!(measure, Measure::Bytes | Measure::WriteRate);
        is_load && self.plan.budget >= 2 && self.exchange(measure, &failed, hosted)
    }

    /// Tries each step together with a much lighter replica in return, which keeps the counts.
    fn exchange(&mut self, measure: Measure, steps: &[Move], hosted: &[Vec<usize>]) -> bool {
        let mut partners: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for &(heavy, from, to) in steps {
            if partners.len() == EXCHANGE_CANDIDATES && !partners.contains_key(&to) {
                continue;
            }
            let lightest = partners.entry(to).or_insert_with(|| {
                let mut partitions = hosted[to].clone();
                partitions.sort_by_cached_key(|&index| self.amount(measure, index));
                partitions
            });
            let end = lightest.partition_point(|&light| {
                self.amount(measure, light) < self.amount(measure, heavy).div_ceil(2)
            });
            let in_topic = &self.plan.topics[self.plan.partitions[heavy].item.topic].1;
            let candidates = |is_same_topic: bool| {
                let lighter = lightest[..end].iter().map(|&light| (light, to, from));
                let matching = lighter.filter(move |m| in_topic.contains(&m.0) == is_same_topic);
                matching.filter(|&step| self.is_rack_safe(step)).take(EXCHANGE_CANDIDATES)
            };
            let returns: Vec<Move> = candidates(true).chain(candidates(false)).collect();
            if returns.into_iter().any(|step| self.try_moves(&[(heavy, from, to), step])) {
                return true;
            }
        }
        false
    }

    /// Returns whether a move is possible, and leaves no rack with more replicas than before.
    fn is_rack_safe(&self, (index, from, to): Move) -> bool {
        let (layout, replicas) = (&self.plan.layout, &self.plan.partitions[index].replicas);
        let neighbors = layout.in_rack(to, replicas).saturating_sub(layout.in_rack(to, &[from]));
        neighbors <= layout.in_rack(from, replicas)
            && replicas.contains(&from)
            && !replicas.contains(&to)
    }

    /// Keeps the moves, which are all between the same two nodes, if they improve the layout.
    fn try_moves(&mut self, moves: &[Move]) -> bool {
        let (first, from, to) = moves[0];
        let fits = |&(index, _, to): &Move| {
            !self.plan.layout.nodes[to].exceeds(FILL_AVOID, &self.plan.partitions[index].item)
        };
        if !moves.iter().all(fits) {
            return false;
        }
        let topics = [first, moves[moves.len() - 1].0].map(|p| self.plan.partitions[p].item.topic);
        let costs = |this: &Self| {
            let cost = |measure| this.cost(measure, from) + this.cost(measure, to);
            let per_topic = cost(Measure::Topic(topics[0])) + cost(Measure::Topic(topics[1]));
            let load = cost(Measure::Bytes) + cost(Measure::WriteRate);
            [cost(Measure::Headroom), per_topic, cost(Measure::Replicas), load]
        };
        let before = costs(self);
        moves.iter().for_each(|&(index, from, to)| self.plan.replace(index, from, to));
        let mut gains = before.into_iter().zip(costs(self)).map(|(before, after)| before - after);
        let is_better = gains.find(|gain| gain.abs() > MIN_GAIN).is_some_and(|gain| gain > 0.0);
        for &(index, from, to) in moves {
            match is_better {
                true => self.plan.commit(index),
                false => self.plan.replace(index, to, from),
            }
        }
        is_better
    }
}
