//! Paginated and aggregated views for the console.

use std::net::IpAddr;

use headrace_cluster::controller::{lists, partition_map};
use headrace_cluster::image::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::topic_visibility;
use super::views::{run_blocking, NoArgs, NodeView};
use super::{to_json, Context, Outcome};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TopicsPageArgs {
    principal: String,
    #[serde(default)]
    groups: Vec<String>,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
    query: lists::TopicQuery,
}

#[derive(Serialize, JsonSchema)]
pub struct TopicsPage {
    #[serde(flatten)]
    page: lists::TopicsPage,
    /// Nodes that did not report their disk usage. Sizes exclude their replicas.
    silent: Vec<NodeId>,
}

pub async fn topics(context: &Context, args: TopicsPageArgs) -> Outcome<TopicsPage> {
    let TopicsPageArgs { principal, groups, host, query } = &args;
    let sizes = context.size_cache.get(&context.node).await;
    let rules = context.access.authorizer();
    let is_visible = topic_visibility(&rules, principal, groups, *host);
    let usage_of = |group| sizes.partition_usage(group);
    let view = NodeView::of(context);
    let page = run_blocking(|| lists::topics_page(&view, query, is_visible, usage_of));
    let image = context.node.image();
    let silent = image.nodes().map(|node| node.id).filter(|id| sizes.disk(*id).is_none());
    to_json(&TopicsPage { page, silent: silent.collect() })
}

#[derive(Serialize, JsonSchema)]
pub struct NodeUsage {
    #[serde(flatten)]
    load: lists::NodeLoad,
    /// `None` if the node has not responded recently.
    disk_bytes: Option<u64>,
    free_bytes: Option<u64>,
}

/// Returns the load and disk usage of each node.
pub async fn node_usage(context: &Context, _: NoArgs) -> Outcome<Vec<NodeUsage>> {
    let sizes = context.size_cache.get(&context.node).await;
    let with_disk = |load: lists::NodeLoad| {
        let (disk_bytes, free_bytes) = sizes.disk(load.node_id).unzip();
        NodeUsage { load, disk_bytes, free_bytes }
    };
    let view = NodeView::of(context);
    let loads = run_blocking(|| lists::node_loads(&view, |group| sizes.partition_usage(group)));
    to_json(&loads.into_iter().map(with_disk).collect::<Vec<_>>())
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PartitionMapArgs {
    principal: String,
    #[serde(default)]
    groups: Vec<String>,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
    measure: partition_map::Measure,
    columns: usize,
}

/// Returns the load per node for ranges of partitions.
pub async fn partition_map(
    context: &Context,
    args: PartitionMapArgs,
) -> Outcome<partition_map::PartitionMap> {
    let PartitionMapArgs { principal, groups, host, measure, columns } = &args;
    let sizes = context.size_cache.get(&context.node).await;
    let rules = context.access.authorizer();
    let is_visible = topic_visibility(&rules, principal, groups, *host);
    let usage_of = |group| sizes.partition_usage(group);
    let view = NodeView::of(context);
    to_json(&run_blocking(|| {
        partition_map::partition_map(&view, *measure, *columns, is_visible, usage_of)
    }))
}
