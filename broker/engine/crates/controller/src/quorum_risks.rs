//! Finds racks and nodes whose failure would cost a quorum that better placement would keep.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use crate::image::{Image, NodeId};
use crate::layout::{Domains, Layout};

/// The fewest voters that survive the loss of one.
pub const MIN_VOTERS: usize = 3;

/// A rack, or a node without a rack, that holds at least half of a group that could be spread.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct QuorumRisk {
    /// Such as `rack a` or `node 3`.
    pub domain: String,
    /// Whether the controller depends on it.
    pub controller: bool,
    /// The number of partitions that depend on it.
    pub partition_count: usize,
    /// Their topics, truncated to the requested limit.
    pub topics: Vec<String>,
}

/// Nothing can be spread to the nodes that are `down`.
pub fn find(image: &Image, voters: &[NodeId], down: &[NodeId], limit: usize) -> Vec<QuorumRisk> {
    let layout = Layout::new(image);
    let usable = layout.nodes.iter().filter(|node| node.can_receive && !down.contains(&node.id));
    let domains = Domains::new(usable.map(|node| node.rack));
    // Returns the first node of the domain that the members depend on, and its share of them.
    let dominant = |members: &[NodeId]| {
        let members: Vec<usize> = layout.indexes(members).collect();
        let shares = members.iter().map(|&node| (layout.in_rack(node, &members) + 1, node));
        let (share, node) = shares.max().filter(|(share, _)| 2 * share >= members.len())?;
        Some((layout.nodes[node].rack.unwrap_or(node), share))
    };
    let mut risks: BTreeMap<usize, QuorumRisk> = BTreeMap::new();
    if let Some((domain, share)) = dominant(voters) {
        if domains.can_protect(MIN_VOTERS) || share > domains.best_spread(voters.len()) {
            risks.entry(domain).or_default().controller = true;
        }
    }
    for topic in image.topics() {
        for target in topic.partitions.iter().map(|partition| partition.target()) {
            let is_avoidable = |&(_, share): &_| share > domains.best_spread(target.len());
            let Some((domain, _)) = dominant(&target).filter(is_avoidable) else { continue };
            let risk = risks.entry(domain).or_default();
            risk.partition_count += 1;
            if risk.topics.len() < limit && risk.topics.last().is_none_or(|t| **t != *topic.name) {
                risk.topics.push(topic.name.to_string());
            }
        }
    }
    let named = |(index, risk): (usize, QuorumRisk)| {
        let id = layout.nodes[index].id;
        let rack = image.node(id).and_then(|node| node.rack.as_ref());
        let domain = rack.map_or_else(|| format!("node {id}"), |rack| format!("rack {rack}"));
        QuorumRisk { domain, ..risk }
    };
    risks.into_iter().map(named).collect()
}
