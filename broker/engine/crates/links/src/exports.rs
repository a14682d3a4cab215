//! What a link needs to know about a Headrace source beyond Kafka's API: the documents of
//! DescribeLinks. They may gain only optional fields, because the clusters' releases can differ.

use std::collections::BTreeSet;

use headrace_cluster::controller::access::{Acl, Roles};
use headrace_cluster::controller::command::LinkCommand;
use headrace_cluster::controller::links::{Link, Takeover, OWNERS_SINCE_LEVEL};
use headrace_cluster::{ControllerCommand, ControllerError, Image, Node};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub trait Document: Serialize + DeserializeOwned {
    /// Selects it in a request.
    const SECTION: i8;
    /// The configuration key under which release 0.4.0 exports it.
    const LEGACY_KEY: &'static str;

    fn of(image: &Image) -> Self;
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ExportedAccess {
    pub roles: Roles,
    /// Those whose resource types Kafka lacks.
    pub acls: Vec<Acl>,
}

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct ExportedLink {
    pub source_cluster_id: Option<String>,
    /// The topics that the link's source owns.
    pub mirrored: Vec<String>,
    /// The topics that have left the source for good.
    pub topics: Vec<Takeover>,
    pub include: Vec<String>,
    pub exclude: Vec<String>,
    pub sync_acls: bool,
    pub sync_quotas: bool,
    pub copied: Vec<String>,
    pub retired: BTreeSet<String>,
}

/// The links as of the request. A failback acts on them once, so unlike a link that polls, it must
/// not miss a switch that has just completed.
#[derive(Serialize, Deserialize)]
pub(crate) struct CurrentLinks(pub Vec<ExportedLink>);

impl Document for ExportedAccess {
    const SECTION: i8 = 0;
    const LEGACY_KEY: &'static str = "headrace.link.access";

    fn of(image: &Image) -> ExportedAccess {
        let acls = image.acls().iter().filter(|acl| !acl.is_for_kafka()).cloned().collect();
        ExportedAccess { roles: Roles::clone(image.roles()), acls }
    }
}

impl Document for Vec<ExportedLink> {
    const SECTION: i8 = 1;
    const LEGACY_KEY: &'static str = "headrace.link.takeovers";

    fn of(image: &Image) -> Vec<ExportedLink> {
        image.links().iter().map(|(name, link)| export_link(image, name, link)).collect()
    }
}

impl Document for CurrentLinks {
    const SECTION: i8 = 2;
    const LEGACY_KEY: &'static str = Vec::<ExportedLink>::LEGACY_KEY;

    fn of(image: &Image) -> CurrentLinks {
        CurrentLinks(Vec::of(image))
    }
}

fn export_link(image: &Image, name: &str, link: &Link) -> ExportedLink {
    let topics = || image.mirrors(name).map(|(topic, _)| topic);
    let mirrored = topics().filter(|topic| topic.active_mirror().is_some());
    ExportedLink {
        source_cluster_id: link.settings.source_cluster_id.clone(),
        mirrored: mirrored.map(|topic| topic.name.to_string()).collect(),
        topics: topics().filter_map(|topic| Takeover::of(topic)).collect(),
        include: link.settings.include.clone(),
        exclude: link.settings.exclude.clone(),
        sync_acls: link.settings.sync_acls,
        sync_quotas: link.settings.sync_quotas,
        copied: link.copied.clone(),
        retired: link.retired.clone(),
    }
}

/// Brings the node's metadata up to date if the section requires that.
///
/// # Errors
/// If the controller is unavailable.
pub async fn prepare(node: &Node, section: i8) -> Result<(), ControllerError> {
    // Below that level, no failback is possible, and a node might not know the command.
    if section == CurrentLinks::SECTION && node.image().feature_level() >= OWNERS_SINCE_LEVEL {
        node.controller_request(ControllerCommand::Link(LinkCommand::Report(Vec::new()))).await?;
    }
    Ok(())
}

/// Returns a section's JSON, or `None` for an unknown section.
pub fn document(image: &Image, section: i8) -> Option<String> {
    match section {
        ExportedAccess::SECTION => serde_json::to_string(&ExportedAccess::of(image)).ok(),
        Vec::<ExportedLink>::SECTION => serde_json::to_string(&Vec::<ExportedLink>::of(image)).ok(),
        CurrentLinks::SECTION => serde_json::to_string(&CurrentLinks::of(image)).ok(),
        _ => None,
    }
}
