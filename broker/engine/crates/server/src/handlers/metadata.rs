//! Metadata and DescribeCluster: who is there, who leads what, and at which address.

use std::sync::Arc;
use std::time::Duration;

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
use super::topics::{audit_created, authorize_creation, fresh_id};
use crate::access::{Operation, Resource};
use crate::context::Context;
use crate::ids::base64;

/// How long a client that made us create a topic waits for its leaders.
const CREATED_WAIT: Duration = Duration::from_secs(5);
/// Endpoints of brokers, as opposed to controllers (KIP-919).
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) async fn metadata(cx: Context, request: MetadataRequest) -> MetadataResponse {
    let mut image = cx.image();
    let wanted = request.topics.filter(|topics| cx.version > 0 || !topics.is_empty());
    let operations = cx.version >= 8 && request.include_topic_authorized_operations;
    let topics = match wanted {
        None => every_topic(&cx, &image, operations),
        Some(wanted) => {
            let creates = request.allow_auto_topic_creation && image.here().auto_create_topics;
            if creates && create_missing(&cx, &image, &wanted).await {
                image = cx.image();
            }
            let how = How { operations, creates };
            wanted.iter().map(|topic| one_topic(&cx, &image, topic, how)).collect()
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
    cx: Context,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let refused = match request.endpoint_type {
        BROKERS => None,
        CONTROLLERS => Some((
            ErrorCode::MismatchedEndpointType,
            Str::from("controllers have no endpoints of their own here"),
        )),
        other => Some((
            ErrorCode::UnsupportedEndpointType,
            Str::from(format!("there is no type {other} of endpoints")),
        )),
    };
    if let Some((error, why)) = refused {
        return DescribeClusterResponse {
            error_code: cx.code(error),
            error_message: Some(why),
            ..Default::default()
        };
    }
    // Everybody who got in may ask: admin clients begin with it.
    let image = cx.image();
    let brokers = image
        .nodes()
        .filter_map(|node| {
            let fenced = !cx.node().is_known(node.id);
            let at = node.listener(cx.listener())?;
            (!fenced || request.include_fenced_brokers).then(|| DescribeClusterBroker {
                broker_id: node.id,
                host: Str::from(&at.host),
                port: i32::from(at.port),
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

/// What the session may do with the cluster: nothing for who may not even see it.
fn operations_on_cluster(cx: &Context, asked: bool) -> i32 {
    match asked {
        false => i32::MIN,
        true if cx.may(Operation::Describe, Resource::Cluster) => {
            cx.session.authorized_operations(Resource::Cluster)
        }
        true => 0,
    }
}

/// Live nodes at the addresses of the client's listener.
fn brokers(cx: &Context, image: &Image) -> Vec<MetadataResponseBroker> {
    let live = image.nodes().filter_map(|node| cx.reachable(image, node.id));
    live.filter_map(|node| {
        let at = node.listener(cx.listener())?;
        Some(MetadataResponseBroker {
            node_id: node.id,
            host: Str::from(&at.host),
            port: i32::from(at.port),
            rack: node.rack.as_deref().map(Str::from),
        })
    })
    .collect()
}

/// The controller if clients can reach it; any node forwards, so this one will do otherwise, unless
/// it is cut off.
fn controller_id(cx: &Context, image: &Image) -> i32 {
    let reachable = |id: &i32| cx.reachable(image, *id).is_some();
    let node = cx.node();
    let fit = |id: &i32| node.is_in_touch() || node.node_id() != Some(*id);
    let known = node.controller().filter(reachable).or_else(|| node.node_id());
    known.filter(reachable).filter(fit).unwrap_or(-1)
}

fn every_topic(cx: &Context, image: &Image, operations: bool) -> Vec<MetadataResponseTopic> {
    let visible = |topic: &&Arc<Topic>| cx.may(Operation::Describe, Resource::Topic(&topic.name));
    image.topics().filter(visible).map(|topic| describe(cx, image, topic, operations)).collect()
}

/// The name by which a topic is asked for. Java's clients send an empty one beside an id.
fn named(wanted: &MetadataRequestTopic) -> Option<&str> {
    wanted.name.as_deref().filter(|_| wanted.topic_id.is_nil())
}

/// What a request wants besides the topics themselves.
#[derive(Clone, Copy)]
struct How {
    /// What the session may do with each.
    operations: bool,
    /// To have those made that do not exist.
    creates: bool,
}

/// The answer for one topic of the request, found or not.
fn one_topic(
    cx: &Context,
    image: &Image,
    wanted: &MetadataRequestTopic,
    how: How,
) -> MetadataResponseTopic {
    let failed = |error: ErrorCode| MetadataResponseTopic {
        error_code: cx.code(error),
        name: wanted.name.clone().filter(|_| wanted.topic_id.is_nil()),
        topic_id: wanted.topic_id,
        ..Default::default()
    };
    let name = named(wanted);
    let (found, unknown) = match name {
        Some(name) => (image.topic(name), ErrorCode::UnknownTopicOrPartition),
        None => (image.topic_by_id(wanted.topic_id), ErrorCode::UnknownTopicId),
    };
    let name = name.or(found.map(|topic| &*topic.name));
    if let Some(Err(error)) =
        name.map(|name| cx.authorize(Operation::Describe, Resource::Topic(name)))
    {
        return failed(error);
    }
    match found {
        Some(topic) => describe(cx, image, topic, how.operations),
        None if how.creates && name.is_some_and(|name| !may_create(cx, name)) => {
            failed(ErrorCode::TopicAuthorizationFailed)
        }
        None if name.is_some_and(|name| names::check(name).is_err()) => {
            failed(ErrorCode::InvalidTopicException)
        }
        None => failed(unknown),
    }
}

fn describe(
    cx: &Context,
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
        partitions: partitions.map(|(one, at)| partition(cx, image, one, at)).collect(),
        topic_authorized_operations: if operations {
            cx.session.authorized_operations(Resource::Topic(&topic.name))
        } else {
            i32::MIN
        },
    }
}

fn partition(cx: &Context, image: &Image, of: &Partition, at: i32) -> MetadataResponsePartition {
    let alive = |id: &i32| cx.node().is_alive(*id) && image.node(*id).is_some();
    let offline = of.replicas.iter().copied().filter(|id| !alive(id)).collect();
    let base = MetadataResponsePartition {
        partition_index: at,
        leader_id: -1,
        leader_epoch: cx.last_epoch(of.group),
        replica_nodes: of.replicas.clone(),
        offline_replicas: offline,
        ..Default::default()
    };
    let Some(info) = cx.live_leader(of.group) else {
        let isr_nodes = of.replicas.iter().copied().filter(alive).collect();
        let error_code = cx.code(ErrorCode::LeaderNotAvailable);
        return MetadataResponsePartition { error_code, isr_nodes, ..base };
    };
    if cx.reachable(image, info.leader).is_none() {
        // the leader has no address on the client's listener (KIP-103)
        let error_code = cx.code(ErrorCode::ListenerNotFound);
        return MetadataResponsePartition { error_code, isr_nodes: info.in_sync, ..base };
    }
    MetadataResponsePartition {
        leader_id: info.leader,
        leader_epoch: info.epoch,
        isr_nodes: info.in_sync,
        ..base
    }
}

/// Creates what the client asks for and the cluster lacks, where it may; true when something was
/// tried. What fails shows as an unknown topic in the answer.
async fn create_missing(cx: &Context, image: &Image, wanted: &[MetadataRequestTopic]) -> bool {
    if !cx.node().is_in_touch() {
        return false;
    }
    let mut names: Vec<&str> = wanted
        .iter()
        .filter_map(named)
        .filter(|name| image.topic(name).is_none() && names::check(name).is_ok())
        // coordinators make their own topics, with settings of their own
        .filter(|name| !names::is_internal(name))
        .filter(|name| cx.may(Operation::Describe, Resource::Topic(name)))
        .filter(|name| authorize_creation(cx, name).is_ok())
        .collect();
    names.sort_unstable();
    names.dedup();
    if names.is_empty() {
        return false;
    }
    let new_topic = |name: &&str| match names::is_made_by_nodes(name) {
        // With the default retention, a mirrored `_schemas` would lose its schemas after a week.
        true => crate::coordinator::topic::definition(image, &cx.broker.env, name),
        false => NewTopic::with_defaults(*name, fresh_id(cx)),
    };
    let topics = names.iter().map(new_topic).collect();
    let avoid = cx.dead_nodes(image);
    let command = ControllerCommand::CreateTopics { topics, validate_only: false, avoid };
    match cx.node().controller_request(command).await {
        Ok(ControllerReply::Topics(results)) => {
            audit_created(cx, &results);
            let groups: Vec<u64> = results.into_iter().flat_map(|topic| topic.groups).collect();
            await_leaders(cx, &groups, CREATED_WAIT).await;
        }
        Ok(other) => tracing::error!(?other, "the controller answered CreateTopics oddly"),
        Err(error) => tracing::info!(%error, ?names, "topics were not created on demand"),
    }
    true
}

fn may_create(cx: &Context, topic: &str) -> bool {
    cx.may(Operation::Create, Resource::Cluster)
        || cx.may(Operation::Create, Resource::Topic(topic))
}

pub(super) fn cluster_id(uuid: Uuid) -> Str {
    Str::from(base64(uuid))
}
