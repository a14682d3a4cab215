//! Operations on links. No result contains credentials.

use std::collections::BTreeMap;

use headrace_cluster::controller::command::{LinkCommand, NewTopic};
use headrace_cluster::controller::links::{
    Link, LinkMode, LinkSecurity, LinkSettings, Mirror, MirrorState, Transition,
};
use headrace_cluster::controller::ownership::topics::{common_end, is_unsettled};
use headrace_cluster::image::Topic;
use headrace_cluster::{ControllerCommand, ControllerReply, HostPort, Image};
use headrace_links::{LinkPartitionStatus, Target};
use headrace_server::cluster_id;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::controller::{execute, unexpected};
use super::views::NoArgs;
use super::{done, to_json, Context, Json, KafkaMessage, Outcome};
use crate::errors::{Code, Failure};

/// A link to a source cluster.
#[derive(Serialize, JsonSchema)]
pub struct LinkView {
    name: String,
    mode: LinkMode,
    servers: Vec<HostPort>,
    /// Kafka's `security.protocol`.
    protocol: &'static str,
    mechanism: Option<String>,
    source_cluster_id: Option<String>,
    include: Vec<String>,
    exclude: Vec<String>,
    sync_acls: bool,
    sync_quotas: bool,
    paused: bool,
    /// The ACLs, roles and quotas that the control plane copied.
    copied: Vec<String>,
    /// What it could not copy when it last reached the source.
    omissions: Vec<String>,
    moved_groups: Vec<String>,
    /// The topics that were deleted here after their switch.
    retired: Vec<String>,
    topics: Vec<MirrorTopicView>,
}

/// A topic that a link mirrors or has mirrored.
#[derive(Serialize, JsonSchema)]
pub struct MirrorTopicView {
    name: String,
    partitions: usize,
    state: MirrorState,
    /// Why copying has stopped until the link is resumed.
    error: Option<String>,
    /// Why the last change of owner was canceled.
    notice: Option<String>,
    /// The end offsets at the last change of owner, by partition.
    ends: BTreeMap<String, i64>,
    /// Nil if the source has no topic IDs.
    source_id: String,
    /// The error that had stopped the topic before its failover.
    doubt: Option<String>,
    /// Whether it has compaction gaps that may have held tombstones.
    unverified: bool,
    /// By partition, once copying has ended.
    forks: Vec<ForkView>,
}

/// Where a partition's logs in the two clusters part. Times are Unix milliseconds.
#[derive(Serialize, JsonSchema)]
pub struct ForkView {
    partition: i32,
    end: i64,
    /// Whether the logs may be equal beyond `end`.
    is_lower_bound: bool,
    source_end: Option<i64>,
    /// Whether the source reported its end after copying had ended.
    is_settled: bool,
    contact_ms: Option<i64>,
    /// The transactions that the failover aborted.
    aborted: usize,
}

fn forks(topic: &Topic, mirror: &Mirror) -> Vec<ForkView> {
    let has_ended = |index: &i32| match mirror.state {
        MirrorState::FailingOver => mirror.forks.contains_key(index),
        MirrorState::Reversed => mirror.error.is_some(),
        state => state.is_final() && mirror.ends.contains_key(index),
    };
    let fork = |partition| {
        let checkpoint = mirror.checkpoints.get(&partition).copied().unwrap_or_default();
        ForkView {
            partition,
            end: common_end(mirror, partition),
            is_lower_bound: mirror.forks.is_empty() && is_unsettled(mirror, partition),
            source_end: checkpoint.source_end,
            is_settled: checkpoint.is_settled,
            contact_ms: checkpoint.contact_ms,
            aborted: mirror.forks.get(&partition).map_or(0, |fork| fork.aborted.len()),
        }
    };
    (0..).take(topic.partitions.len()).filter(has_ended).map(fork).collect()
}

fn view(image: &Image, name: &str, link: &Link) -> LinkView {
    let LinkSettings { mode, servers, security, source_cluster_id, include, exclude, .. } =
        LinkSettings::clone(&link.settings);
    let topics = image.mirrors(name).map(|(topic, mirror)| MirrorTopicView {
        name: topic.name.to_string(),
        partitions: topic.partitions.len(),
        state: mirror.state,
        error: mirror.error.clone(),
        notice: mirror.notice.clone(),
        ends: mirror.ends.iter().map(|(index, end)| (index.to_string(), *end)).collect(),
        source_id: mirror.source_id.to_string(),
        doubt: mirror.doubt.clone(),
        unverified: !mirror.unverified.is_empty(),
        forks: forks(topic, mirror),
    });
    LinkView {
        name: name.to_owned(),
        mode,
        servers: servers.into_iter().map(|(host, port)| HostPort { host, port }).collect(),
        protocol: match (&security.sasl, &security.tls) {
            (None, None) => "PLAINTEXT",
            (None, Some(_)) => "SSL",
            (Some(_), None) => "SASL_PLAINTEXT",
            (Some(_), Some(_)) => "SASL_SSL",
        },
        mechanism: security.sasl.map(|sasl| sasl.mechanism),
        source_cluster_id,
        include,
        exclude,
        sync_acls: link.settings.sync_acls,
        sync_quotas: link.settings.sync_quotas,
        paused: link.paused,
        copied: link.copied.clone(),
        omissions: link.omissions.clone(),
        moved_groups: link.groups.keys().map(ToString::to_string).collect(),
        retired: link.retired.iter().cloned().collect(),
        topics: topics.collect(),
    }
}

pub async fn list(context: &Context, _: NoArgs) -> Outcome<Vec<LinkView>> {
    let image = context.node.image();
    to_json(&image.links().iter().map(|(name, link)| view(&image, name, link)).collect::<Vec<_>>())
}

async fn change(context: &Context, command: LinkCommand) -> Outcome {
    execute(context, ControllerCommand::Link(command)).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Put {
    name: String,
    create: bool,
    mode: LinkMode,
    servers: Vec<HostPort>,
    include: Vec<String>,
    exclude: Vec<String>,
    sync_acls: bool,
    sync_quotas: bool,
    /// `None` keeps the stored credentials.
    #[serde(default)]
    security: Option<LinkSecurity>,
}

/// Creates or updates a link, and returns whether it changed.
/// New addresses and credentials must work.
pub async fn put(context: &Context, args: Put) -> Outcome<bool> {
    let Put { name, create, mode, include, exclude, sync_acls, sync_quotas, .. } = args;
    let image = context.node.image();
    let stored = image.links().get(&name).map(|link| &link.settings);
    match (create, stored) {
        (true, Some(_)) => {
            return Err(Failure::new(Code::AlreadyExists, format!("link {name:?} already exists")));
        }
        (false, None) => {
            return Err(Failure::new(Code::NotFound, format!("link {name:?} not found")))
        }
        _ => {}
    }
    let mut settings = LinkSettings {
        mode,
        servers: args.servers.into_iter().map(|server| (server.host, server.port)).collect(),
        security: args.security.or(stored.map(|s| s.security.clone())).unwrap_or_default(),
        source_cluster_id: stored.and_then(|stored| stored.source_cluster_id.clone()),
        include,
        exclude,
        sync_acls,
        sync_quotas,
    };
    if stored.is_some_and(|stored| **stored == settings) {
        return to_json(&false);
    }
    if stored.is_none_or(|s| (&s.servers, &s.security) != (&settings.servers, &settings.security)) {
        let probed = context.links.probe(settings.clone()).await;
        settings.source_cluster_id =
            probed.map_err(|error| Failure::new(Code::InvalidArgument, error.to_string()))?;
    }
    if settings.source_cluster_id.as_deref() == image.cluster_uuid().map(cluster_id).as_deref() {
        let reason = "these servers belong to this cluster; specify the source cluster";
        return Err(Failure::new(Code::InvalidArgument, reason));
    }
    let command = match create {
        true => {
            LinkCommand::Create { name, settings, random: context.env.random.next_u64() as u32 }
        }
        false => LinkCommand::Update { name, settings },
    };
    change(context, command).await?;
    to_json(&true)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Name {
    name: String,
}

pub async fn delete(context: &Context, Name { name }: Name) -> Outcome {
    change(context, LinkCommand::Delete { name }).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pause {
    name: String,
    paused: bool,
}

pub async fn pause(context: &Context, Pause { name, paused }: Pause) -> Outcome {
    change(context, LinkCommand::SetPaused { name, paused }).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Record {
    name: String,
    copied: Vec<String>,
}

pub async fn record(context: &Context, Record { name, copied }: Record) -> Outcome {
    change(context, LinkCommand::SetCopied { name, copied }).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StartTransition {
    name: String,
    topics: Vec<String>,
    action: Transition,
}

pub async fn transition(context: &Context, args: StartTransition) -> Outcome {
    let StartTransition { name, topics, action } = args;
    change(context, LinkCommand::Transition { name, topics, action }).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SourceTopic {
    name: String,
    source_id: Uuid,
    partitions: i32,
    replication_factor: i16,
    configs: BTreeMap<String, String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddTopics {
    name: String,
    topics: Vec<SourceTopic>,
}

impl SourceTopic {
    fn into_mirror(self, image: &Image) -> (NewTopic, Uuid) {
        let new = NewTopic {
            partitions: self.partitions,
            replication_factor: match self.replication_factor {
                -1 => image.automatic_replication_factor().unwrap_or(-1),
                factor => factor,
            },
            configs: self.configs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
            ..NewTopic::with_defaults(self.name, Uuid::new_v4())
        };
        (new, self.source_id)
    }
}

fn dead_nodes(context: &Context) -> Vec<i32> {
    let (node, image) = (&context.node, context.node.image());
    image.nodes().map(|info| info.id).filter(|&id| !node.is_alive(id)).collect()
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Resync {
    name: String,
    topics: Vec<SourceTopic>,
    /// From the plan of a failback. A topic with another fence is refused.
    fences: BTreeMap<String, String>,
}

/// Replaces mirror topics with empty ones.
pub async fn resync(context: &Context, Resync { name, topics, fences }: Resync) -> Outcome {
    let image = context.node.image();
    let topics = topics.into_iter().map(|topic| topic.into_mirror(&image)).collect();
    context.links.resync(&name, topics, &fences).await?;
    done()
}

/// Creates or expands mirror topics, and returns the errors by topic.
pub async fn add_topics(
    context: &Context,
    AddTopics { name, topics }: AddTopics,
) -> Outcome<BTreeMap<String, String>> {
    let (node, image) = (&context.node, context.node.image());
    let topics = topics.into_iter().map(|topic| topic.into_mirror(&image)).collect();
    let command = LinkCommand::AddTopics { name, topics, avoid: dead_nodes(context) };
    let results = match node.controller_request(ControllerCommand::Link(command)).await? {
        ControllerReply::Topics(results) => results.into_iter(),
        other => return Err(unexpected(&other)),
    };
    to_json(&results.filter_map(|result| Some((result.name, result.error?.message))).collect())
}

/// Returns the progress of the linked partitions that this node leads.
pub async fn status(context: &Context, _: NoArgs) -> Outcome<Vec<LinkPartitionStatus>> {
    to_json(&context.links.status())
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Call {
    name: String,
    api: String,
    request: serde_json::Value,
    #[serde(default)]
    broker: Option<i32>,
}

/// Sends a read-only Kafka request to the source.
pub async fn call(
    context: &Context,
    Call { name, api, request, broker }: Call,
) -> Outcome<KafkaMessage> {
    let target = broker.map(Target::Broker);
    let response = context.links.call(&name, &api, target.unwrap_or(Target::Any), request).await;
    response.map(Json::verbatim).map_err(|error| Failure::new(Code::Refused, error.to_string()))
}
