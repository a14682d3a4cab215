//! Derives replication throttles from topic and node properties.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use headrace_wire::CollectOrdered;

use super::leaders::Leaders;
use crate::image::{Image, NodeId, NodeInfo, Topic};
use crate::shard::{Rates, Throttled};

const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const LEADERS: &str = "leader.replication.throttled.replicas";
const FOLLOWERS: &str = "follower.replication.throttled.replicas";

/// A set of throttled replicas, as (partition, node) pairs.
enum ThrottledReplicas {
    All,
    Only(BTreeSet<(usize, NodeId)>),
}

impl ThrottledReplicas {
    fn of(topic: &Topic, image: &Image, key: &str) -> ThrottledReplicas {
        let set = topic.overrides.get(key).or_else(|| image.local_config().overrides.get(key));
        let pair = |item: &str| {
            let (partition, node) = item.split_once(':')?;
            Some((partition.trim().parse().ok()?, node.trim().parse().ok()?))
        };
        match set.map(String::as_str) {
            Some("*") => ThrottledReplicas::All,
            Some(value) => ThrottledReplicas::Only(value.split(',').filter_map(pair).collect()),
            None => ThrottledReplicas::Only(BTreeSet::new()),
        }
    }

    fn contains(&self, partition: usize, node: NodeId) -> bool {
        match self {
            ThrottledReplicas::All => true,
            ThrottledReplicas::Only(replicas) => replicas.contains(&(partition, node)),
        }
    }

    fn is_empty(&self) -> bool {
        matches!(self, ThrottledReplicas::Only(replicas) if replicas.is_empty())
    }
}

/// Returns a node's rate limit, or `None` if unlimited.
fn rate(image: &Image, node: NodeId, key: &str) -> Option<u64> {
    let layers = image.layers(Some(node));
    let rate = layers.node.get(key).or_else(|| layers.cluster.get(key))?.parse().ok()?;
    (rate < i64::MAX.unsigned_abs()).then_some(rate)
}

/// Returns this node's limits. Leaders that send to the same follower share its rate.
pub(super) fn rates(image: &Image, local_id: NodeId, leaders: &Leaders) -> Rates {
    let (leader_rate, moved) =
        (rate(image, local_id, LEADER_RATE), image.local_config().partition_move_rate);
    let mut rates = Rates { leader_rate, reassignment_rate: Some(moved), ..Rates::default() };
    let is_limited = |node: &Arc<NodeInfo>| rate(image, node.id, FOLLOWER_RATE).is_some();
    if rates.leader_rate.is_none() && !image.nodes().any(is_limited) {
        // Common case: no throttle is set, so skip the partition scan.
        return rates;
    }
    let mut senders: BTreeMap<NodeId, BTreeSet<NodeId>> = BTreeMap::new();
    for topic in image.topics() {
        let (sending, receiving) = (
            ThrottledReplicas::of(topic, image, LEADERS),
            ThrottledReplicas::of(topic, image, FOLLOWERS),
        );
        if sending.is_empty() && receiving.is_empty() {
            continue;
        }
        for (index, partition) in topic.partitions.iter().enumerate() {
            let Some(info) = leaders.get(partition.group) else { continue };
            let others = partition.replicas.iter().copied().filter(|&node| node != info.leader);
            let followers: BTreeSet<NodeId> =
                others.filter(|&node| receiving.contains(index, node)).collect_set();
            for &lagging in followers.iter().filter(|node| !info.in_sync.contains(node)) {
                senders.entry(lagging).or_default().insert(info.leader);
            }
            if info.leader == local_id {
                let throttled = Throttled { leader: sending.contains(index, local_id), followers };
                rates.partitions.insert(partition.group, throttled);
            }
        }
    }
    let followers: BTreeSet<NodeId> =
        rates.partitions.values().flat_map(|throttled| throttled.followers.clone()).collect_set();
    let share = |node: NodeId| {
        let senders = senders.get(&node).map_or(1, BTreeSet::len) as u64;
        Some((node, rate(image, node, FOLLOWER_RATE)? / senders))
    };
    rates.follower_rates = followers.into_iter().filter_map(share).collect();
    rates
}
