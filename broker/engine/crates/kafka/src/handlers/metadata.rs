//! Metadata and DescribeCluster.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{Engine, BASE64_URL_SAFE_NO_PAD};
use headrace_access::{Operation, Resource};
use headrace_cluster::controller::command::NewTopic;
use headrace_cluster::controller::{names, ControllerCommand, ControllerReply};
use headrace_cluster::image::{Image, Partition, Topic};
use headrace_wire::messages::describe_cluster::DescribeClusterBroker;
use headrace_wire::messages::metadata::{
    MetadataRequestTopic, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use headrace_wire::messages::{
    DescribeClusterRequest, DescribeClusterResponse, MetadataRequest, MetadataResponse,
};
use headrace_wire::{ErrorCode, Str};
use uuid::Uuid;

use super::await_leaders::await_leaders;
use super::topics::{audit_created, authorize_creation, random_uuid};
use crate::context::RequestContext;

/// How long to wait for the leaders of an auto-created topic.
const AUTO_CREATE_TIMEOUT: Duration = Duration::from_secs(5);
/// Endpoint types (KIP-919).
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) async fn metadata(cx: RequestContext, request: MetadataRequest) -> MetadataResponse {
    let mut image = cx.image();
    let requested = request.topics.filter(|topics| cx.version > 0 || !topics.is_empty());
    let operations = cx.version >= 8 && request.include_topic_authorized_operations;
    let topics = match requested {
        None => all_topics(&cx, &image, operations),
        Some(requested) => {
            let auto_create =
                request.allow_auto_topic_creation && image.local_config().auto_create_topics;
            if auto_create && create_missing(&cx, &image, &requested).await {
                image = cx.image();
            }
            let refuses_creation = request.allow_auto_topic_creation && !auto_create;
            let options = TopicOptions { operations, auto_create, refuses_creation };
            requested.iter().map(|topic| requested_topic(&cx, &image, topic, options)).collect()
        }
    };
    let cluster_operations =
        (8..=10).contains(&cx.version) && request.include_cluster_authorized_operations;
    MetadataResponse {
        brokers: brokers(&cx, &image),
        cluster_id: image.cluster_uuid().map(cluster_id),
        controller_id: controller_id(&cx, &image),
        topics,
        cluster_authorized_operations: operations_on_cluster(&cx, cluster_operations),
        ..Default::default()
    }
}

pub(crate) async fn describe_cluster(
    cx: RequestContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let rejected = match request.endpoint_type {
        BROKERS => None,
        CONTROLLERS => Some((
            ErrorCode::MismatchedEndpointType,
            Str::from("controllers do not have separate endpoints"),
        )),
        other => Some((
            ErrorCode::UnsupportedEndpointType,
            Str::from(format!("unknown endpoint type {other}")),
        )),
    };
    if let Some((error, reason)) = rejected {
        return DescribeClusterResponse {
            error_code: cx.code(error),
            error_message: Some(reason),
            ..Default::default()
        };
    }
    // No permission is required, because admin clients bootstrap with this request.
    let image = cx.image();
    let brokers = image
        .nodes()
        .filter_map(|node| {
            let fenced = !cx.node().is_advertised(node.id);
            let endpoint = node.listener(cx.listener())?;
            (!fenced || request.include_fenced_brokers).then(|| DescribeClusterBroker {
                broker_id: node.id,
                host: Str::from(&endpoint.host),
                port: i32::from(endpoint.port),
                rack: node.rack.as_deref().map(Str::from),
                is_fenced: fenced,
            })
        })
        .collect();
    DescribeClusterResponse {
        cluster_id: image.cluster_uuid().map(cluster_id).unwrap_or_default(),
        controller_id: controller_id(&cx, &image),
        brokers,
        cluster_authorized_operations: operations_on_cluster(
            &cx,
            request.include_cluster_authorized_operations,
        ),
        ..Default::default()
    }
}

/// Returns the authorized cluster operations, which are empty without DESCRIBE on the cluster.
fn operations_on_cluster(cx: &RequestContext, requested: bool) -> i32 {
    match requested {
        false => i32::MIN,
        true if cx.is_allowed(Operation::Describe, Resource::Cluster) => {
            cx.session.authorized_operations(Resource::Cluster)
        }
        true => 0,
    }
}

/// Returns the live brokers with their addresses for the client's listener.
fn brokers(cx: &RequestContext, image: &Image) -> Vec<MetadataResponseBroker> {
    let live = image.nodes().filter_map(|node| cx.reachable(image, node.id));
    live.filter_map(|node| {
        let endpoint = node.listener(cx.listener())?;
        Some(MetadataResponseBroker {
            node_id: node.id,
            host: Str::from(&endpoint.host),
            port: i32::from(endpoint.port),
            rack: node.rack.as_deref().map(Str::from),
        })
    })
    .collect()
}

/// Returns the controller if clients can reach it. Otherwise returns this node, which forwards
/// controller requests, unless it is isolated.
fn controller_id(cx: &RequestContext, image: &Image) -> i32 {
    let reachable = |id: &i32| cx.reachable(image, *id).is_some();
    let node = cx.node();
    let usable = |id: &i32| node.has_quorum() || node.node_id() != Some(*id);
    let candidate = node.controller().filter(reachable).or_else(|| node.node_id());
    candidate.filter(reachable).filter(usable).unwrap_or(-1)
}

fn all_topics(cx: &RequestContext, image: &Image, operations: bool) -> Vec<MetadataResponseTopic> {
    let visible =
        |topic: &&Arc<Topic>| cx.is_allowed(Operation::Describe, Resource::Topic(&topic.name));
    image.topics().filter(visible).map(|topic| describe(cx, image, topic, operations)).collect()
}

/// Returns the requested name unless there is an ID. Java clients send an empty name with an ID.
fn requested_name(requested: &MetadataRequestTopic) -> Option<&str> {
    requested.name.as_deref().filter(|_| requested.topic_id.is_nil())
}

#[derive(Clone, Copy)]
struct TopicOptions {
    /// Include each topic's authorized operations.
    operations: bool,
    auto_create: bool,
    /// The client allows auto-creation, but the cluster does not.
    refuses_creation: bool,
}

fn requested_topic(
    cx: &RequestContext,
    image: &Image,
    requested: &MetadataRequestTopic,
    options: TopicOptions,
) -> MetadataResponseTopic {
    let failed = |error: ErrorCode| MetadataResponseTopic {
        error_code: cx.code(error),
        name: requested.name.clone().filter(|_| requested.topic_id.is_nil()),
        topic_id: requested.topic_id,
        ..Default::default()
    };
    let name = requested_name(requested);
    let (metadata, unknown) = match name {
        Some(name) => (image.topic(name), ErrorCode::UnknownTopicOrPartition),
        None => (image.topic_by_id(requested.topic_id), ErrorCode::UnknownTopicId),
    };
    let name = name.or(metadata.map(|topic| &*topic.name));
    if let Some(Err(error)) =
        name.map(|name| cx.authorize(Operation::Describe, Resource::Topic(name)))
    {
        return failed(error);
    }
    match metadata {
        Some(topic) => describe(cx, image, topic, options.operations),
        None if options.auto_create && name.is_some_and(|name| !can_create(cx, name)) => {
            failed(ErrorCode::TopicAuthorizationFailed)
        }
        None if name.is_some_and(|name| names::check(name).is_err()) => {
            failed(ErrorCode::InvalidTopicException)
        }
        None => {
            if let Some(name) =
                name.filter(|name| options.refuses_creation && !names::is_internal(name))
            {
                cx.node().record_missing_topic(name, cx.client_id.as_deref().unwrap_or_default());
            }
            failed(unknown)
        }
    }
}

fn describe(
    cx: &RequestContext,
    image: &Image,
    topic: &Arc<Topic>,
    operations: bool,
) -> MetadataResponseTopic {
    let partitions = topic.partitions.iter().zip(0..);
    MetadataResponseTopic {
        error_code: ErrorCode::None.code(),
        name: Some(Str::from(&*topic.name)),
        topic_id: topic.id,
        is_internal: topic.internal,
        partitions: partitions
            .map(|(metadata, index)| partition(cx, image, metadata, index))
            .collect(),
        topic_authorized_operations: if operations {
            cx.session.authorized_operations(Resource::Topic(&topic.name))
        } else {
            i32::MIN
        },
    }
}

fn partition(
    cx: &RequestContext,
    image: &Image,
    metadata: &Partition,
    index: i32,
) -> MetadataResponsePartition {
    let alive = |id: &i32| cx.node().is_alive(*id) && image.node(*id).is_some();
    let offline = metadata.replicas.iter().copied().filter(|id| !alive(id)).collect();
    let base = MetadataResponsePartition {
        partition_index: index,
        leader_id: -1,
        leader_epoch: cx.last_epoch(metadata.group),
        replica_nodes: metadata.replicas.clone(),
        offline_replicas: offline,
        ..Default::default()
    };
    let Some(info) = cx.live_leader(metadata.group) else {
        let isr_nodes = metadata.replicas.iter().copied().filter(alive).collect();
        let error_code = cx.code(ErrorCode::LeaderNotAvailable);
        return MetadataResponsePartition { error_code, isr_nodes, ..base };
    };
    let (leader_id, leader_epoch) = (info.leader, info.epoch);
    let isr_nodes = cx.node().reported_in_sync(metadata.group, info, &metadata.replicas);
    if cx.reachable(image, leader_id).is_none() {
        // The leader has no address for the client's listener (KIP-103).
        let error_code = cx.code(ErrorCode::ListenerNotFound);
        return MetadataResponsePartition { error_code, isr_nodes, ..base };
    }
    MetadataResponsePartition { leader_id, leader_epoch, isr_nodes, ..base }
}

/// Auto-creates missing topics where authorized, and returns whether any creation was attempted.
/// Failures appear as unknown topics in the response.
async fn create_missing(
    cx: &RequestContext,
    image: &Image,
    requested: &[MetadataRequestTopic],
) -> bool {
    if !cx.node().has_quorum() {
        return false;
    }
    let mut names: Vec<&str> = requested
        .iter()
        .filter_map(requested_name)
        .filter(|name| image.topic(name).is_none() && names::check(name).is_ok())
        // Coordinators create their topics with specific settings.
        .filter(|name| !names::is_internal(name))
        .filter(|name| cx.is_allowed(Operation::Describe, Resource::Topic(name)))
        .filter(|name| authorize_creation(cx, name).is_ok())
        .collect();
    names.sort_unstable();
    names.dedup();
    if names.is_empty() {
        return false;
    }
    let new_topic = |name: &&str| match names::is_system_topic(name) {
        // With the default retention, a mirrored `_schemas` would lose its schemas after a week.
        true => headrace_coordinators::topic::definition(image, &cx.broker.env, name),
        false => NewTopic::with_defaults(*name, random_uuid(cx)),
    };
    let topics = names.iter().map(new_topic).collect();
    let avoid = cx.dead_nodes(image);
    let command = ControllerCommand::CreateTopics { topics, validate_only: false, avoid };
    match cx.node().controller_request(command).await {
        Ok(ControllerReply::Topics(results)) => {
            audit_created(cx, &results);
            let groups: Vec<u64> = results.into_iter().flat_map(|topic| topic.groups).collect();
            await_leaders(cx, &groups, AUTO_CREATE_TIMEOUT).await;
        }
        Ok(other) => tracing::error!(?other, "unexpected controller response to CreateTopics"),
        Err(error) => tracing::info!(%error, ?names, "failed to auto-create topics"),
    }
    true
}

fn can_create(cx: &RequestContext, topic: &str) -> bool {
    cx.is_allowed(Operation::Create, Resource::Cluster)
        || cx.is_allowed(Operation::Create, Resource::Topic(topic))
}

pub fn cluster_id(uuid: Uuid) -> Str {
    Str::from(BASE64_URL_SAFE_NO_PAD.encode(uuid))
}
