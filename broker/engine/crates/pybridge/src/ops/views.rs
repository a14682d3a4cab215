//! Read-only operations.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::controller::health::{self, ClusterView, Leadership};
use headrace_cluster::controller::properties::{
    describe_cluster, describe_topic, ConfigEntry, ConfigSource,
};
use headrace_cluster::image::{
    Image, NodeId, NodeInfo, Partition, ReplicaGroupId, Topic as TopicInfo,
};
use headrace_cluster::Node;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{done, to_json, Context, Outcome};
use crate::errors::{Code, Failure};

/// The default number of partitions per list.
const DEFAULT_LIMIT: usize = 128;
const MAX_WAIT_MS: u64 = 600_000;

fn default_limit() -> usize {
    DEFAULT_LIMIT
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NoArgs {}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WaitReady {
    timeout_ms: u64,
}

/// The maximum number of partitions per list.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Limit {
    #[serde(default = "default_limit")]
    limit: usize,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Probe {
    node_id: NodeId,
    #[serde(default = "default_limit")]
    limit: usize,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Partitions {
    topic: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Topic {
    name: String,
}

/// A snapshot of the metadata and of node liveness for one request.
pub(super) struct NodeView {
    image: Arc<Image>,
    node: Node,
    /// Computed once, because a request may cover 100,000 partitions.
    alive: Vec<NodeId>,
}

impl NodeView {
    pub(super) fn of(context: &Context) -> NodeView {
        let (image, node) = (context.node.image(), context.node.clone());
        let alive = image.nodes().map(|info| info.id).filter(|id| node.is_alive(*id)).collect();
        NodeView { image, node, alive }
    }
}

impl ClusterView for NodeView {
    fn image(&self) -> &Image {
        &self.image
    }

    fn leadership(&self, group: ReplicaGroupId) -> Option<Leadership> {
        let info = self.node.leader(group)?;
        Some(Leadership { leader: info.leader, epoch: info.epoch, in_sync: info.in_sync })
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.alive.contains(&node)
    }

    fn controller_voters(&self) -> Vec<NodeId> {
        self.node.controller_voters()
    }

    fn degraded_reason(&self, node: NodeId) -> Option<String> {
        self.node.degraded_reason(node)
    }

    fn skewed_clocks(&self) -> Vec<NodeId> {
        self.node.skewed_clocks()
    }
}

/// Waits until the node has joined its cluster.
pub async fn wait_ready(context: &Context, args: WaitReady) -> Outcome {
    let timeout = Duration::from_millis(args.timeout_ms.min(MAX_WAIT_MS));
    if let Err(missing) = context.node.wait_ready(timeout).await {
        // A fatal startup error takes precedence over the timeout.
        return Err(match context.node.failure() {
            Some(failure) => Failure::from(&*failure),
            None => Failure::new(Code::NotReady, missing.to_string()),
        });
    }
    done()
}

#[derive(Serialize, JsonSchema)]
pub struct Broker<'a> {
    is_alive: bool,
    #[serde(flatten)]
    info: &'a NodeInfo,
}

pub async fn brokers(context: &Context, _: NoArgs) -> Outcome<Vec<Broker<'static>>> {
    let image = context.node.image();
    let brokers: Vec<Broker<'_>> = image
        .nodes()
        .map(|info| Broker { is_alive: context.node.is_alive(info.id), info })
        .collect();
    to_json(&brokers)
}

pub async fn partitions(
    context: &Context,
    args: Partitions,
) -> Outcome<Vec<health::PartitionState>> {
    let view = NodeView::of(context);
    if let Some(name) = &args.topic {
        require_topic(&view.image, name)?;
    }
    let states: Vec<_> = health::partition_states(&view, args.topic.as_deref()).collect();
    to_json(&states)
}

pub(super) fn require_topic<'a>(
    image: &'a Image,
    name: &str,
) -> Result<&'a Arc<TopicInfo>, Failure> {
    image
        .topic(name)
        .ok_or_else(|| Failure::new(Code::NotFound, format!("topic '{name}' not found")))
}

pub(super) fn require_partition<'a>(
    image: &'a Image,
    topic: &str,
    index: i32,
) -> Result<&'a Partition, Failure> {
    let not_found = || Failure::new(Code::NotFound, format!("partition {topic}/{index} not found"));
    image.partition(topic, index).ok_or_else(not_found)
}

#[derive(Serialize, JsonSchema)]
pub struct Replica {
    group: ReplicaGroupId,
    topic: Option<String>,
    partition_id: i32,
    leader_id: Option<NodeId>,
    log_start_offset: i64,
    high_watermark: i64,
    log_end_offset: i64,
    size_bytes: u64,
    fenced: Option<String>,
}

/// Returns the replicas hosted on this node.
pub async fn replicas(context: &Context, _: NoArgs) -> Outcome<Vec<Replica>> {
    let image = context.node.image();
    let replicas: Vec<Replica> = context
        .node
        .local_replicas()
        .into_iter()
        .map(|status| {
            let owner = image.group(status.group);
            Replica {
                group: status.group,
                topic: owner.map(|(topic, _, _)| topic.name.to_string()),
                partition_id: owner.map_or(0, |(_, partition, _)| partition),
                leader_id: status.leader,
                log_start_offset: status.offsets.log_start,
                high_watermark: status.offsets.high_watermark,
                log_end_offset: status.offsets.log_end,
                size_bytes: status.size_bytes,
                fenced: status.fenced,
            }
        })
        .collect();
    to_json(&replicas)
}

#[derive(Serialize, JsonSchema)]
pub struct TopicSummary<'a> {
    name: &'a str,
    topic_id: String,
    internal: bool,
    partitions: usize,
    replication_factor: usize,
}

fn topic_summary(topic: &TopicInfo) -> TopicSummary<'_> {
    TopicSummary {
        name: &topic.name,
        topic_id: topic.id.to_string(),
        internal: topic.internal,
        partitions: topic.partitions.len(),
        replication_factor: topic.partitions.first().map_or(0, |p| p.replicas.len()),
    }
}

pub async fn topics(context: &Context, _: NoArgs) -> Outcome<Vec<TopicSummary<'static>>> {
    let image = context.node.image();
    let summaries: Vec<TopicSummary<'_>> = image.topics().map(|t| topic_summary(t)).collect();
    to_json(&summaries)
}

#[derive(Serialize, JsonSchema)]
pub struct ConfigProperty {
    name: String,
    value: String,
    source: &'static str,
    doc: String,
}

fn config_property(entry: ConfigEntry) -> ConfigProperty {
    let source = match entry.source {
        ConfigSource::Topic => "topic",
        ConfigSource::Node => "node",
        ConfigSource::Cluster => "cluster",
        ConfigSource::NodeFile => "node_file",
        ConfigSource::Default => "default",
        ConfigSource::ClientMetrics => "client-metrics",
        ConfigSource::Group => "group",
    };
    ConfigProperty { name: entry.name, value: entry.value, source, doc: entry.doc }
}

#[derive(Serialize, JsonSchema)]
pub struct TopicDetail<'a> {
    #[serde(flatten)]
    summary: TopicSummary<'a>,
    configs: Vec<ConfigProperty>,
}

pub async fn topic(context: &Context, args: Topic) -> Outcome<TopicDetail<'static>> {
    let image = context.node.image();
    let topic = require_topic(&image, &args.name)?;
    let configs = describe_topic(
        &topic.overrides,
        image.layers(context.node.node_id()),
        topic.replication_factor(),
    );
    let configs = configs.into_iter().map(config_property).collect();
    to_json(&TopicDetail { summary: topic_summary(topic), configs })
}

pub async fn health(context: &Context, args: Limit) -> Outcome<health::HealthOverview> {
    let mut lost_offsets = context.node.lost_offsets().await;
    lost_offsets.truncate(args.limit);
    let healing = context.node.healing().await;
    let missing_topics = context.node.missing_topics().await;
    let view = NodeView::of(context);
    let overview = run_blocking(|| health::overview(&view, args.limit));
    to_json(&health::HealthOverview { healing, lost_offsets, missing_topics, ..overview })
}

/// Runs a potentially long scan of all partitions without blocking the runtime's other tasks.
pub(super) fn run_blocking<T>(scan: impl FnOnce() -> T) -> T {
    tokio::task::block_in_place(scan)
}

/// Returns this node's counters in Prometheus text format, without per-topic series.
pub async fn counters(context: &Context, _: NoArgs) -> Outcome<String> {
    to_json(&(context.node.counters() + &context.metrics.text()))
}

/// Returns, per topic, the records that this node has appended as leader since it started.
pub async fn appended_records(context: &Context, _: NoArgs) -> Outcome<BTreeMap<String, u64>> {
    to_json(&run_blocking(|| context.node.appended_records()))
}

/// Returns the risks of stopping a node, and how many of its replicas are in sync.
pub async fn restart_probe(context: &Context, args: Probe) -> Outcome<health::RestartProbe> {
    let view = NodeView::of(context);
    require_node(&view.image, args.node_id)?;
    to_json(&health::restart_probe(&view, args.node_id, args.limit))
}

pub(super) fn require_node(image: &Image, id: NodeId) -> Result<&Arc<NodeInfo>, Failure> {
    image.node(id).ok_or_else(|| Failure::new(Code::NotFound, format!("node {id} not found")))
}

#[derive(Serialize, JsonSchema)]
pub struct ClusterInfo {
    cluster_uuid: Option<String>,
    node_id: Option<NodeId>,
    node_uuid: Option<String>,
    controller_id: Option<NodeId>,
    controller_voters: Vec<NodeId>,
    feature_level: i32,
    metadata_version: u64,
    ready: bool,
}

pub async fn cluster_info(context: &Context, _: NoArgs) -> Outcome<ClusterInfo> {
    let (node, image) = (&context.node, context.node.image());
    to_json(&ClusterInfo {
        cluster_uuid: image.cluster_uuid().map(|u| u.to_string()),
        node_id: node.node_id(),
        node_uuid: node.identity().map(|i| i.node_uuid.to_string()),
        controller_id: node.controller(),
        controller_voters: node.controller_voters(),
        feature_level: image.feature_level(),
        metadata_version: image.version(),
        ready: node.is_ready() && node.local_degraded_reason().is_none(),
    })
}

/// Returns the effective cluster properties.
pub async fn cluster_config(context: &Context, _: NoArgs) -> Outcome<Vec<ConfigProperty>> {
    let image = context.node.image();
    let properties: Vec<ConfigProperty> =
        describe_cluster(image.layers(None)).into_iter().map(config_property).collect();
    to_json(&properties)
}
