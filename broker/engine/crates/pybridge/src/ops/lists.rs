//! Paginated and aggregated views for the console.

use std::net::IpAddr;

use headrace_cluster::controller::{lanes, lists};
use headrace_cluster::image::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::may_see;
use super::views::{over_all, NodeView, Nothing};
use super::{to_json, Context, Outcome};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Topics {
    principal: String,
    #[serde(default)]
    groups: Vec<String>,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
    wanted: lists::Wanted,
}

#[derive(Serialize, JsonSchema)]
pub struct TopicsPage {
    #[serde(flatten)]
    page: lists::TopicsPage,
    /// Nodes that did not report their disk usage. Sizes exclude their replicas.
    silent: Vec<NodeId>,
}

pub async fn topics(context: &Context, args: Topics) -> Outcome {
    let Topics { principal, groups, host, wanted } = &args;
    let sizes = context.weights.get(&context.node).await;
    let rules = context.gate.rules();
    let is_visible = may_see(&rules, principal, groups, *host);
    let usage_of = |group| sizes.weight(group);
    let view = NodeView::of(context);
    let page = over_all(|| lists::topics_page(&view, wanted, is_visible, usage_of));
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
pub async fn balance(context: &Context, _: Nothing) -> Outcome {
    let sizes = context.weights.get(&context.node).await;
    let with_disk = |load: lists::NodeLoad| {
        let (disk_bytes, free_bytes) = sizes.disk(load.node_id).unzip();
        NodeUsage { load, disk_bytes, free_bytes }
    };
    let view = NodeView::of(context);
    let loads = over_all(|| lists::balance(&view, |group| sizes.weight(group)));
    to_json(&loads.into_iter().map(with_disk).collect::<Vec<_>>())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lanes {
    principal: String,
    #[serde(default)]
    groups: Vec<String>,
    #[serde(deserialize_with = "super::host")]
    host: IpAddr,
    measure: lanes::Measure,
    columns: usize,
}

/// Returns the load per node for ranges of partitions.
pub async fn lanes(context: &Context, args: Lanes) -> Outcome {
    let Lanes { principal, groups, host, measure, columns } = &args;
    let sizes = context.weights.get(&context.node).await;
    let rules = context.gate.rules();
    let is_visible = may_see(&rules, principal, groups, *host);
    let usage_of = |group| sizes.weight(group);
    let view = NodeView::of(context);
    to_json(&over_all(|| lanes::lanes(&view, *measure, *columns, is_visible, usage_of)))
}
