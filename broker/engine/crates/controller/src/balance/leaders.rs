//! Balances preferred leaders by reordering replica lists, which copies no data.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::band::Band;
use super::plan::Plan;

/// The topic property that lists preferred leader racks.
const LEADERS_PREFERENCE: &str = "redpanda.leaders.preference";
/// Keeps a plan within one controller command of moderate size.
const MAX_CHANGES: usize = 1_000;

struct Leaders<'p, 'a> {
    plan: &'p mut Plan<'a>,
    /// Each topic's preferred racks.
    racks: Vec<Vec<&'a str>>,
    topics: Vec<Band>,
    total: Band,
    /// The plan is full once it changes this many partitions.
    limit: usize,
}

pub(super) fn balance(plan: &mut Plan<'_>) {
    let racks = plan.topics.iter().map(|&(topic, _)| {
        let racks = topic.overrides.get(LEADERS_PREFERENCE).and_then(|v| v.strip_prefix("racks:"));
        racks.map_or(Vec::new(), |racks| racks.split(',').collect())
    });
    let mut leaders = Leaders {
        racks: racks.collect(),
        topics: plan.layout.topic_averages(|counts| counts.leaders).map(Band::of_topic).collect(),
        total: Band::of_node(plan.layout.average(|node| node.counts.leaders.into())),
        limit: plan.changed.len() + MAX_CHANGES,
        plan,
    };
    let partitions = 0..leaders.plan.partitions.len();
    partitions.clone().for_each(|index| leaders.improve(index));
    for topic in 0..leaders.topics.len() {
        leaders.pass_along(Some(topic), leaders.plan.topics[topic].1.clone());
    }
    leaders.pass_along(None, partitions);
}

impl<'p, 'a> Leaders<'p, 'a> {
    /// Returns how the costs change if `to` leads: by rack preference, in the topic, and in total.
    fn effect(&self, index: usize, to: usize) -> Option<[f64; 3]> {
        let (layout, partition) = (&self.plan.layout, &self.plan.partitions[index]);
        let (topic, from) = (partition.item.topic, partition.replicas[0]);
        let is_preferred = |node: usize| {
            let rack = || self.plan.image.node(layout.nodes[node].id)?.rack.as_deref();
            f64::from(self.racks[topic].iter().any(|&preferred| Some(preferred) == rack()))
        };
        let by_rack = is_preferred(from) - is_preferred(to);
        // An explicit rack preference also applies to manually assigned partitions.
        let may_change = partition.is_movable() || (by_rack < 0.0 && partition.is_idle());
        let in_topic = |node| layout.in_topic(topic, node).leaders;
        let total = |node: usize| layout.nodes[node].counts.leaders;
        (may_change && layout.nodes[to].can_receive).then(|| {
            let by_topic = self.topics[topic].transfer(in_topic(from), in_topic(to));
            [by_rack, by_topic, self.total.transfer(total(from), total(to))]
        })
    }

    fn followers(&self, index: usize) -> impl Iterator<Item = ([f64; 3], usize)> + use<'_, 'p, 'a> {
        let followers = self.plan.partitions[index].replicas.iter().skip(1);
        followers.filter_map(move |&to| Some((self.effect(index, to)?, to)))
    }

    fn elect(&mut self, index: usize, to: usize) {
        self.plan.edit(index, |replicas| {
            let position = replicas.iter().position(|&node| node == to);
            replicas.swap(0, position.unwrap_or(0));
        });
        self.plan.changed.insert(index);
    }

    fn is_full(&self) -> bool {
        self.plan.changed.len() >= self.limit
    }

    fn improve(&mut self, index: usize) {
        let best = self.followers(index).reduce(|a, b| if b.0 < a.0 { b } else { a });
        if let Some((_, to)) = best.filter(|best| best.0 < [0.0; 3] && !self.is_full()) {
            self.elect(index, to);
        }
    }

    /// Moves one leadership along a chain of nodes, for a topic or in total. A node with too many
    /// may share no partition with a node that has too few.
    fn pass_along(&mut self, topic: Option<usize>, partitions: Range<usize>) {
        if self.is_full() {
            return;
        }
        let layout = &self.plan.layout;
        let band = topic.map_or(self.total, |topic| self.topics[topic]);
        let count = |node: usize| match topic {
            Some(topic) => layout.in_topic(topic, node).leaders,
            None => layout.nodes[node].counts.leaders,
        };
        let is_even = |node| band.cost(count(node)) == 0.0;
        let hosts = |topic: usize| layout.topics[topic].keys().copied();
        if topic.map_or_else(|| layout.receivers().all(is_even), |t| hosts(t).all(is_even)) {
            return;
        }
        let mut led: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for index in partitions {
            let leader = self.plan.partitions[index].replicas.first();
            leader.into_iter().for_each(|&leader| led.entry(leader).or_default().push(index));
        }
        let mut sources: Vec<usize> = led.keys().copied().collect();
        sources.sort_by_key(|&node| -count(node));
        // The partition through which each node was reached. Fuller sources search first, so a
        // node that is no use to them is no use to the later ones.
        let mut reached: BTreeMap<usize, Option<usize>> = BTreeMap::new();
        let end = sources.into_iter().find_map(|source| {
            let mut queue = VecDeque::from_iter((!reached.contains_key(&source)).then_some(source));
            reached.entry(source).or_default();
            while let Some(node) = queue.pop_front() {
                if band.transfer(count(source), count(node)) < 0.0 {
                    return Some(node);
                }
                for &index in led.get(&node).into_iter().flatten() {
                    for ([by_rack, by_topic, _], to) in self.followers(index) {
                        let is_harmless = by_rack <= 0.0 && (topic.is_some() || by_topic <= 0.0);
                        if is_harmless && !reached.contains_key(&to) {
                            reached.insert(to, Some(index));
                            queue.push_back(to);
                        }
                    }
                }
            }
            None
        });
        let Some(mut to) = end else { return };
        while let Some(index) = reached[&to] {
            let from = self.plan.partitions[index].replicas[0];
            self.elect(index, to);
            to = from;
        }
    }
}
