//! Topic and node listings. Filtering, sorting and pagination happen here, so that responses stay
//! small in a cluster with 100,000 partitions.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use headrace_wire::CollectOrdered;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::health::{in_sync, leader_and_under_replicated, ClusterView};
use super::names;
use crate::image::{NodeId, ReplicaGroupId, Topic};

/// A partition's disk usage and write rate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionUsage {
    /// Size of one replica.
    pub bytes: u64,
    /// Combined size of all replicas.
    pub stored_bytes: u64,
    /// The offsets between the start and the end of the log.
    pub records: u64,
    /// Write rate per replica.
    pub bytes_per_second: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TopicFilter {
    /// Topics created by users.
    #[default]
    #[serde(rename = "own")]
    User,
    /// Topics with a leaderless or under-replicated partition.
    #[serde(rename = "not_well")]
    Unhealthy,
    Internal,
}

/// The sort key. Ties are broken by name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TopicSort {
    #[default]
    Name,
    /// By the number of partitions.
    Partitions,
    /// By the number of unhealthy partitions.
    #[serde(rename = "trouble")]
    Health,
    /// By disk usage.
    Size,
    /// By write rate.
    #[serde(rename = "written")]
    WriteRate,
}

#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TopicQuery {
    /// A case-insensitive substring of the topic name.
    #[serde(default)]
    pub search: String,
    #[serde(default)]
    pub only: TopicFilter,
    #[serde(default)]
    pub sort: TopicSort,
    #[serde(default)]
    pub descending: bool,
    /// The number of topics to skip.
    #[serde(default)]
    pub from: usize,
    /// The page size.
    pub limit: usize,
}

/// A topic in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "TopicRow")]
pub struct TopicSummary {
    pub name: String,
    pub internal: bool,
    pub partitions: usize,
    pub replication_factor: usize,
    /// Partitions without a leader.
    pub leaderless: usize,
    /// Partitions that have a leader and at least one out-of-sync replica.
    pub under_replicated: usize,
    /// The number of configuration overrides.
    pub settings: usize,
    /// Combined size of all replicas.
    pub stored_bytes: u64,
    /// An upper bound, which includes transaction markers and compacted records.
    pub records: u64,
    /// Produce rate.
    pub bytes_per_second: u64,
}

impl TopicSummary {
    fn of(
        view: &impl ClusterView,
        topic: &Topic,
        usage_of: &impl Fn(ReplicaGroupId) -> PartitionUsage,
    ) -> TopicSummary {
        let mut summary = TopicSummary {
            name: topic.name.to_string(),
            internal: names::is_system_topic(&topic.name),
            partitions: topic.partitions.len(),
            replication_factor: topic.partitions.first().map_or(0, |p| p.replicas.len()),
            leaderless: 0,
            under_replicated: 0,
            settings: topic.overrides.len(),
            stored_bytes: 0,
            records: 0,
            bytes_per_second: 0,
        };
        for partition in &topic.partitions {
            let (leader, is_under_replicated) = leader_and_under_replicated(view, partition);
            summary.leaderless += usize::from(leader.is_none());
            summary.under_replicated += usize::from(is_under_replicated);
            let usage = usage_of(partition.group);
            summary.stored_bytes += usage.stored_bytes;
            summary.records += usage.records;
            summary.bytes_per_second += usage.bytes_per_second;
        }
        summary
    }

    fn unhealthy_counts(&self) -> (usize, usize) {
        (self.leaderless, self.under_replicated)
    }
}

/// A page of topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TopicsPage {
    /// The number of user topics.
    #[serde(rename = "own")]
    pub user: usize,
    /// The number of unhealthy topics.
    #[serde(rename = "not_well")]
    pub unhealthy: usize,
    /// The number of internal topics.
    pub internal: usize,
    /// The number of topics that match the query.
    #[serde(rename = "found")]
    pub matching: usize,
    pub topics: Vec<TopicSummary>,
}

/// Returns one page of the visible topics that match `query`.
pub fn topics_page(
    view: &impl ClusterView,
    query: &TopicQuery,
    is_visible: impl Fn(&str) -> bool,
    usage_of: impl Fn(ReplicaGroupId) -> PartitionUsage,
) -> TopicsPage {
    let search = query.search.to_lowercase();
    let mut page = TopicsPage::default();
    let mut matching = Vec::new();
    for topic in view.image().topics().filter(|topic| is_visible(&topic.name)) {
        let summary = TopicSummary::of(view, topic, &usage_of);
        let is_healthy = summary.unhealthy_counts() == (0, 0);
        page.user += usize::from(!summary.internal);
        page.internal += usize::from(summary.internal);
        page.unhealthy += usize::from(!is_healthy);
        let passes_filter = match query.only {
            TopicFilter::User => !summary.internal,
            TopicFilter::Unhealthy => !is_healthy,
            TopicFilter::Internal => summary.internal,
        };
        if passes_filter && (search.is_empty() || summary.name.to_lowercase().contains(&search)) {
            matching.push(summary);
        }
    }
    matching.sort_by(|a, b| {
        let order = match query.sort {
            TopicSort::Name => Ordering::Equal,
            TopicSort::Partitions => a.partitions.cmp(&b.partitions),
            TopicSort::Health => a.unhealthy_counts().cmp(&b.unhealthy_counts()),
            TopicSort::Size => a.stored_bytes.cmp(&b.stored_bytes),
            TopicSort::WriteRate => a.bytes_per_second.cmp(&b.bytes_per_second),
        };
        let order = order.then_with(|| a.name.cmp(&b.name));
        if query.descending {
            order.reverse()
        } else {
            order
        }
    });
    page.matching = matching.len();
    page.topics = matching.into_iter().skip(query.from).take(query.limit).collect();
    page
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct NodeLoad {
    pub node_id: NodeId,
    /// Partitions that the node currently leads.
    pub leaders: usize,
    /// Partitions for which it is the preferred leader.
    pub preferred: usize,
    pub replicas: usize,
    /// Out-of-sync replicas.
    #[serde(rename = "behind")]
    pub out_of_sync: usize,
    /// Disk usage of its replicas.
    pub bytes: u64,
    /// Combined write rate of its replicas.
    pub bytes_per_second: u64,
}

/// Returns each node's load, ordered by node ID.
pub fn node_loads(
    view: &impl ClusterView,
    usage_of: impl Fn(ReplicaGroupId) -> PartitionUsage,
) -> Vec<NodeLoad> {
    let mut loads: BTreeMap<NodeId, NodeLoad> = view
        .image()
        .nodes()
        .map(|n| (n.id, NodeLoad { node_id: n.id, ..NodeLoad::default() }))
        .collect_map();
    for topic in view.image().topics() {
        for partition in &topic.partitions {
            let (leadership, in_sync) = in_sync(view, partition.group, &partition.replicas);
            let leader = leadership.map(|leadership| leadership.leader);
            let usage = usage_of(partition.group);
            for (position, node) in partition.replicas.iter().enumerate() {
                let Some(load) = loads.get_mut(node) else { continue };
                load.replicas += 1;
                load.preferred += usize::from(position == 0);
                load.leaders += usize::from(leader == Some(*node));
                load.out_of_sync += usize::from(!in_sync.contains(node));
                load.bytes += usage.bytes;
                load.bytes_per_second += usage.bytes_per_second;
            }
        }
    }
    loads.into_values().collect()
}
