//! What the promoted cluster has taken over from this one.

use std::collections::BTreeSet;

use base64::prelude::{Engine, BASE64_URL_SAFE_NO_PAD};
use headrace_cluster::controller::access::Acl;
use headrace_cluster::Image;
use headrace_wire::messages::DescribeAclsRequest;
use headrace_wire::CollectOrdered;

use super::report::{FailbackError, Result};
use crate::error::LinkError;
use crate::exports::{CurrentLinks, ExportedLink};
use crate::imports;
use crate::source::Source;

const ANY: i8 = 1;
const CLUSTER: i8 = 4;
/// A link without patterns mirrors none of these topics.
const SYSTEM_PREFIXES: [&str; 4] = ["__", "_headrace", "_confluent", "_redpanda"];

pub(super) struct Promoted {
    pub cluster_id: Option<String>,
    /// All of its links to this cluster.
    pub link: ExportedLink,
    acls: BTreeSet<Acl>,
}

impl Promoted {
    pub async fn read(image: &Image, source: &Source) -> Result<Promoted> {
        let invalid = |error: LinkError| FailbackError::Invalid(error.to_string());
        let own_id = image.cluster_uuid().map(|uuid| BASE64_URL_SAFE_NO_PAD.encode(uuid));
        let metadata = source.metadata(&BTreeSet::new()).await.map_err(invalid)?;
        let cluster_id = metadata.cluster_id.map(|id| id.to_string());
        let current = imports::read(source).await.map_err(invalid)?;
        let mut links = current.map(|CurrentLinks(links)| links);
        links.iter_mut().for_each(|links| links.retain(|link| link.source_cluster_id == own_id));
        let reason = match links {
            _ if cluster_id == own_id => {
                "these servers belong to this cluster; specify the promoted cluster"
            }
            None => {
                "the other cluster does not reveal its links; it must run Headrace 0.4.0 or later, \
                 and the user needs Describe and DescribeConfigs on the cluster"
            }
            Some(links) if links.is_empty() => {
                "the other cluster has no link to this one; run this command on the old primary, \
                 before the link on the promoted cluster is deleted"
            }
            Some(links) if links.iter().all(|link| link.topics.is_empty()) => {
                "the other cluster has taken no topic over; fail over or end its reverse copy first"
            }
            Some(links) => {
                let acls = read_acls(source).await.map_err(invalid)?;
                return Ok(Promoted { cluster_id, link: merge(links), acls });
            }
        };
        Err(FailbackError::Refused(reason.to_owned()))
    }

    /// Returns this cluster's own topics of which the promoted one has no copy.
    pub fn missing_topics(&self, image: &Image) -> Vec<String> {
        let taken = self.link.topics.iter().map(|takeover| &takeover.topic);
        let known = taken.chain(&self.link.mirrored).collect_set();
        let own = image.topics().filter(|topic| topic.mirror.is_none());
        let is_system = |name: &str| SYSTEM_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        own.map(|t| t.name.to_string()).filter(|n| !known.contains(n) && !is_system(n)).collect()
    }

    /// Returns the principals whose ACLs the new link will change.
    pub fn differing_principals(&self, image: &Image) -> BTreeSet<String> {
        let own = image.acls().iter().filter(|acl| acl.is_for_kafka()).cloned().collect();
        let differing = self.acls.symmetric_difference(&own);
        let copied = differing.filter(|acl| self.link.sync_acls && acl.resource_type != CLUSTER);
        copied.map(|acl| acl.principal.clone()).collect_set()
    }
}

async fn read_acls(source: &Source) -> crate::error::Result<BTreeSet<Acl>> {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    };
    let resources = source.send_any(&request).await?.resources;
    let acls = resources.iter().flat_map(|resource| {
        resource.acls.iter().map(|acl| Acl {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.to_string(),
            pattern_type: resource.pattern_type,
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation,
            permission: acl.permission_type,
        })
    });
    Ok(acls.collect())
}

/// Combines the links to one cluster. Any of them can exclude a topic.
fn merge(links: Vec<ExportedLink>) -> ExportedLink {
    let includes_all = links.iter().any(|link| link.include.is_empty());
    let mut merged = ExportedLink::default();
    for link in links {
        merged.topics.extend(link.topics);
        merged.mirrored.extend(link.mirrored);
        merged.copied.extend(link.copied);
        merged.retired.extend(link.retired);
        merged.include.extend(link.include);
        merged.exclude.extend(link.exclude);
        merged.sync_acls |= link.sync_acls;
        merged.sync_quotas |= link.sync_quotas;
    }
    if includes_all && !merged.include.is_empty() {
        merged.include.push("*".to_owned());
    }
    merged
}
