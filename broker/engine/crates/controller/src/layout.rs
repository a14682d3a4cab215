//! The placement model: what each node holds, and which node is best for another replica.
//!
//! Topic creation, replication factor changes, decommissioning, healing and balancing all use it.
//! Its priorities are, in order: rack safety, disk headroom, even replicas and leaders per topic,
//! and even load. Nodes are identified by their index in [`Layout::nodes`].

use std::collections::BTreeMap;

use crate::image::{Image, NodeId, ReplicaGroupId};

/// Above this share of its capacity, a node gets replicas only if redundancy requires it.
pub(crate) const FILL_AVOID: f64 = 0.8;
/// Above this share, replicas move away. The gap to `FILL_AVOID` keeps them from coming back.
pub(crate) const FILL_SHED: f64 = 0.85;
/// Only an operator's request fills a node beyond this share.
pub(crate) const FILL_MAX: f64 = 0.9;
/// Upper bound of the `shards` setting.
const SHARDS_MAX: usize = 256;

/// The load that a partition puts on each of its replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct PartitionLoad {
    /// Bytes on disk.
    pub bytes: u64,
    /// Write rate.
    pub bytes_per_second: u64,
}

/// A partition, as far as placement is concerned.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Item {
    /// An index into [`Layout::topics`].
    pub topic: usize,
    pub partition: usize,
    pub group: ReplicaGroupId,
    pub load: PartitionLoad,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub replicas: i32,
    /// Preferred leaders.
    pub leaders: i32,
}

impl Counts {
    pub fn add(&mut self, sign: i32, leads: bool) {
        self.replicas += sign;
        self.leaders += sign * i32::from(leads);
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct NodeLoad {
    pub id: NodeId,
    /// Racks are numbered. A node without a rack is its own failure domain.
    pub rack: Option<usize>,
    /// Whether the node may get replicas.
    pub can_receive: bool,
    /// Used only if the replication factor cannot be met otherwise.
    pub is_last_resort: bool,
    /// The bytes that its replicas may take. Infinite if unknown.
    pub capacity: f64,
    pub bytes: f64,
    pub bytes_per_second: f64,
    pub counts: Counts,
    /// Stands in for the sizes, which the replicated state machine does not know.
    is_low_on_space: bool,
    /// Empty if the node has not reported its shard count.
    shards: Vec<Counts>,
}

impl NodeLoad {
    /// Returns whether `item` would fill the node beyond `share` of its capacity.
    pub fn exceeds(&self, share: f64, item: &Item) -> bool {
        self.bytes + item.load.bytes as f64 >= share * self.capacity
    }

    /// Returns whether the node is out of service with no space left.
    pub fn is_full(&self) -> bool {
        !self.can_receive && self.exceeds(FILL_MAX, &Item::default())
    }

    fn lacks_headroom(&self, item: &Item) -> bool {
        self.is_low_on_space || self.exceeds(FILL_AVOID, item)
    }

    /// The group ID determines the shard. Without regard to that, round-robin would put all of a
    /// node's leaders on one shard whenever the node count equals the shard count.
    fn shard(&self, item: &Item) -> Option<usize> {
        usize::try_from(item.group.checked_rem(self.shards.len() as u64)?).ok()
    }

    pub fn add(&mut self, item: &Item, sign: i32, leads: bool) {
        self.counts.add(sign, leads);
        self.bytes += f64::from(sign) * item.load.bytes as f64;
        self.bytes_per_second += f64::from(sign) * item.load.bytes_per_second as f64;
        if let Some(shard) = self.shard(item) {
            self.shards[shard].add(sign, leads);
        }
    }
}

pub(crate) struct Layout {
    /// Sorted by ID.
    pub nodes: Vec<NodeLoad>,
    /// Each topic's counts by node.
    pub topics: Vec<BTreeMap<usize, Counts>>,
}

impl Layout {
    /// Returns the registered nodes without any replicas.
    pub fn new(image: &Image) -> Layout {
        let mut racks: BTreeMap<&str, usize> = BTreeMap::new();
        let nodes = image.nodes().enumerate().map(|(index, node)| NodeLoad {
            id: node.id,
            rack: node.rack.as_deref().map(|rack| *racks.entry(rack).or_insert(index)),
            can_receive: !node.decommissioning,
            capacity: f64::INFINITY,
            is_low_on_space: image.low_on_space().contains(&node.id),
            shards: vec![Counts::default(); (node.shards as usize).min(SHARDS_MAX)],
            ..NodeLoad::default()
        });
        Layout { nodes: nodes.collect(), topics: Vec::new() }
    }

    pub fn indexes<'a>(&'a self, ids: &'a [NodeId]) -> impl Iterator<Item = usize> + 'a {
        ids.iter().filter_map(|id| self.nodes.binary_search_by_key(id, |node| node.id).ok())
    }

    pub fn ids(&self, replicas: &[usize]) -> Vec<NodeId> {
        replicas.iter().map(|&node| self.nodes[node].id).collect()
    }

    pub fn receivers(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.nodes.len()).filter(|&node| self.nodes[node].can_receive)
    }

    pub fn in_topic(&self, topic: usize, node: usize) -> Counts {
        self.topics[topic].get(&node).copied().unwrap_or_default()
    }

    /// Returns an average over the nodes that can receive replicas.
    pub fn average(&self, amount: impl Fn(&NodeLoad) -> f64) -> f64 {
        let total: f64 = self.receivers().map(|node| amount(&self.nodes[node])).sum();
        total / self.receivers().count().max(1) as f64
    }

    /// Like [`Layout::average`], for each topic.
    pub fn topic_averages(&self, count: fn(&Counts) -> i32) -> impl Iterator<Item = f64> + '_ {
        let nodes = self.receivers().count().max(1) as f64;
        self.topics.iter().map(move |topic| {
            let included = topic.iter().filter(|(&node, _)| self.nodes[node].can_receive);
            f64::from(included.map(|(_, counts)| count(counts)).sum::<i32>()) / nodes
        })
    }

    /// Adds a partition's replicas, or removes them if `sign` is -1.
    pub fn add(&mut self, item: &Item, replicas: &[usize], sign: i32) {
        for (position, &node) in replicas.iter().enumerate() {
            self.nodes[node].add(item, sign, position == 0);
            self.topics[item.topic].entry(node).or_default().add(sign, position == 0);
        }
    }

    /// Counts the other `replicas` in the rack of `node`.
    pub fn in_rack(&self, node: usize, replicas: &[usize]) -> usize {
        let rack = self.nodes[node].rack;
        let shares = |&&other: &&usize| other != node && self.nodes[other].rack == rack;
        rack.map_or(0, |_| replicas.iter().filter(shares).count())
    }

    /// Returns the best node for a replica besides `others`.
    ///
    /// All releases replay topic creation through this and [`Layout::best_leader`], so a change in
    /// their results needs a feature level.
    pub fn best_replica(&self, item: &Item, others: &[usize]) -> Option<usize> {
        self.best(item, others, |index, in_topic| {
            let node = &self.nodes[index];
            let is_unfit = node.is_last_resort || node.exceeds(FILL_MAX, item);
            let safety = (is_unfit, self.in_rack(index, others), node.lacks_headroom(item));
            let in_shard = node.shard(item).map(|shard| node.shards[shard].replicas);
            (safety, in_topic.replicas, in_shard, node.counts.replicas, node.bytes as u64)
        })
    }

    /// Returns the best node for the first replica of a new partition.
    pub fn best_leader(&self, item: &Item) -> Option<usize> {
        self.best(item, &[], |index, in_topic| {
            let node = &self.nodes[index];
            let safety = (node.is_last_resort, node.lacks_headroom(item));
            let in_shard = node.shard(item).map(|shard| node.shards[shard].leaders);
            let Counts { replicas, leaders } = node.counts;
            (safety, in_topic.leaders, in_shard, in_topic.replicas, leaders, replicas)
        })
    }

    /// Ties rotate by partition index, so that they do not all go to the first node.
    fn best<Rank: Ord>(
        &self,
        item: &Item,
        excluded: &[usize],
        rank: impl Fn(usize, Counts) -> Rank,
    ) -> Option<usize> {
        let first = item.partition.checked_rem(self.receivers().count())?;
        let mut in_topic = vec![Counts::default(); self.nodes.len()];
        self.topics[item.topic].iter().for_each(|(&node, &counts)| in_topic[node] = counts);
        let rotated = self.receivers().skip(first).chain(self.receivers().take(first));
        let candidates = rotated.filter(|node| !excluded.contains(node));
        candidates.min_by_key(|&node| rank(node, in_topic[node]))
    }

    /// Returns the position of the replica that is best removed, from `first` on.
    pub fn worst_replica(&self, item: &Item, replicas: &[usize], first: usize) -> Option<usize> {
        (first..replicas.len()).max_by_key(|&position| {
            let (index, node) = (replicas[position], &self.nodes[replicas[position]]);
            let is_full = node.lacks_headroom(&Item::default());
            let in_topic = self.in_topic(item.topic, index).replicas;
            (self.in_rack(index, replicas), is_full, in_topic, node.counts.replicas)
        })
    }
}

/// The sizes of the failure domains: racks, and nodes without one.
pub struct Domains {
    /// How many members fit if no domain has more than the index.
    capacities: Vec<usize>,
}

impl Domains {
    /// Takes the rack of each node.
    pub fn new<Rack: Ord>(racks: impl Iterator<Item = Option<Rack>>) -> Domains {
        let mut sizes: BTreeMap<Result<Rack, usize>, usize> = BTreeMap::new();
        for (index, rack) in racks.enumerate() {
            *sizes.entry(rack.ok_or(index)).or_default() += 1;
        }
        let capacity = |limit: usize| sizes.values().map(|&size| size.min(limit)).sum();
        let largest = sizes.values().copied().max().unwrap_or(0);
        Domains { capacities: (0..=largest).map(capacity).collect() }
    }

    /// Returns how many of `members` the fullest domain holds when they are spread evenly.
    pub fn best_spread(&self, members: usize) -> usize {
        self.capacities.iter().position(|&capacity| capacity >= members).unwrap_or(members)
    }

    /// Returns whether a majority of `members` can outlive any one domain.
    pub fn can_protect(&self, members: usize) -> bool {
        2 * self.best_spread(members) < members
    }
}
