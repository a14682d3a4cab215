//! Extracts the audited changes from administrative Kafka requests and their responses.

use base64::prelude::{Engine, BASE64_URL_SAFE_NO_PAD};
use headrace_access::acl_text::AclText;
use headrace_access::{Operation, Target};
use headrace_cluster::controller::access::Acl;
use headrace_coordinators::MarkerRequest;
use headrace_wire::messages as m;
use headrace_wire::{Request, Str};
use serde_json::json;

use crate::handlers::acls::acl_of;

/// A resource and the error code of the attempt to change it.
pub(crate) type Outcome = (Target, i16);

/// A request whose outcome belongs in the audit log.
pub(crate) trait Audited: Request {
    const OPERATION: Operation;

    /// Returns one outcome for each resource. Empty if the request only validates.
    fn outcomes(&self, response: &Self::Response) -> Vec<Outcome>;
}

macro_rules! audited {
    ($type:ty, $operation:ident, |$request:pat_param, $response:ident| $outcomes:expr) => {
        impl Audited for $type {
            const OPERATION: Operation = Operation::$operation;

            fn outcomes(&self, $response: &Self::Response) -> Vec<Outcome> {
                let $request = self;
                $outcomes.into_iter().collect()
            }
        }
    };
}

/// Splits the results of a topic's partitions into one outcome for each error code.
fn by_partition(target: Target, results: impl Iterator<Item = (i32, i16)>) -> Vec<Outcome> {
    let mut by_code = std::collections::BTreeMap::<i16, Vec<i32>>::new();
    results.for_each(|(partition, code)| by_code.entry(code).or_default().push(partition));
    let outcome = |(code, partitions)| (target.clone().with("partitions", json!(partitions)), code);
    by_code.into_iter().map(outcome).collect()
}

/// Returns the outcomes, or a single one if the request failed as a whole.
fn or_failed(outcomes: impl Iterator<Item = Outcome>, target: Target, code: i16) -> Vec<Outcome> {
    match code {
        0 => outcomes.collect(),
        _ => vec![(target, code)],
    }
}

fn topic(name: &Str) -> Target {
    Target::new("topic", name)
}

fn group(id: &Str) -> Target {
    Target::new("group", id)
}

fn acl(acl: &Acl) -> Target {
    Target::new("acl", &acl.principal).with_data(json!(AclText::from(acl)))
}

audited!(m::CreateTopicsRequest, Create, |request, response| {
    let results = response.topics.iter().filter(|_| !request.validate_only);
    results.map(|result| (topic(&result.name), result.error_code))
});

audited!(m::CreatePartitionsRequest, Alter, |request, response| {
    let results = response.results.iter().filter(|_| !request.validate_only);
    results.map(|result| (topic(&result.name), result.error_code))
});

audited!(m::DeleteTopicsRequest, Delete, |_, response| {
    response.responses.iter().map(|result| {
        let by_id = || Target::new("topic", BASE64_URL_SAFE_NO_PAD.encode(result.topic_id));
        (result.name.as_ref().map_or_else(by_id, topic), result.error_code)
    })
});

audited!(m::DeleteRecordsRequest, Delete, |_, response| {
    response.topics.iter().flat_map(|result| {
        let partitions = result.partitions.iter().map(|p| (p.partition_index, p.error_code));
        by_partition(topic(&result.name), partitions)
    })
});

audited!(m::DeleteGroupsRequest, Delete, |_, response| {
    response.results.iter().map(|result| (group(&result.group_id), result.error_code))
});

audited!(m::OffsetDeleteRequest, Delete, |request, response| {
    let outcomes = response.topics.iter().flat_map(|result| {
        let partitions = result.partitions.iter().map(|p| (p.partition_index, p.error_code));
        by_partition(group(&request.group_id).with("topic", json!(result.name)), partitions)
    });
    or_failed(outcomes, group(&request.group_id), response.error_code)
});

audited!(m::AlterShareGroupOffsetsRequest, Alter, |request, response| {
    let outcomes = response.responses.iter().flat_map(|result| {
        let partitions = result.partitions.iter().map(|p| (p.partition_index, p.error_code));
        by_partition(group(&request.group_id).with("topic", json!(result.topic_name)), partitions)
    });
    or_failed(outcomes, group(&request.group_id), response.error_code)
});

audited!(m::DeleteShareGroupOffsetsRequest, Delete, |request, response| {
    let outcomes = response.responses.iter().map(|result| {
        (group(&request.group_id).with("topic", json!(result.topic_name)), result.error_code)
    });
    or_failed(outcomes, group(&request.group_id), response.error_code)
});

audited!(MarkerRequest, Alter, |_, response| {
    response.markers.iter().flat_map(|marker| {
        marker.topics.iter().flat_map(|result| {
            let partitions = result.partitions.iter().map(|p| (p.partition_index, p.error_code));
            let target = topic(&result.name).with("producer_id", json!(marker.producer_id));
            by_partition(target, partitions)
        })
    })
});

audited!(m::AlterPartitionReassignmentsRequest, Alter, |_, response| {
    response.responses.iter().flat_map(|result| {
        let partitions = result.partitions.iter().map(|p| (p.partition_index, p.error_code));
        by_partition(topic(&result.name), partitions)
    })
});

audited!(m::ElectLeadersRequest, Alter, |_, response| {
    response.replica_election_results.iter().flat_map(|result| {
        let partitions = result.partition_result.iter().map(|p| (p.partition_id, p.error_code));
        by_partition(topic(&result.topic), partitions)
    })
});

audited!(m::CreateAclsRequest, Create, |request, response| {
    let creations = request.creations.iter().map(acl_of);
    creations.zip(&response.results).map(|(created, result)| (acl(&created), result.error_code))
});

audited!(m::DeleteAclsRequest, Delete, |request, response| {
    request.filters.iter().zip(&response.filter_results).flat_map(|(filter, result)| {
        let outcomes = result.matching_acls.iter().map(|matched| {
            let deleted = Acl {
                resource_type: matched.resource_type,
                resource_name: matched.resource_name.to_string(),
                pattern_type: matched.pattern_type,
                principal: matched.principal.to_string(),
                host: matched.host.to_string(),
                operation: matched.operation,
                permission: matched.permission_type,
            };
            (acl(&deleted), matched.error_code)
        });
        let principal = filter.principal_filter.as_deref().unwrap_or("*");
        or_failed(outcomes, Target::new("acl", principal), result.error_code)
    })
});

audited!(m::AlterClientQuotasRequest, Alter, |request, response| {
    let entries = request.entries.iter().zip(&response.entries);
    entries.filter(|_| !request.validate_only).map(|(entry, result)| {
        let parts = entry.entity.iter().map(|part| {
            format!("{}={}", part.entity_type, part.entity_name.as_deref().unwrap_or("<default>"))
        });
        let values = entry.ops.iter().map(|op| (&*op.key, (!op.remove).then_some(op.value)));
        let name = parts.collect::<Vec<_>>().join(",");
        (Target::new("quota", name).with_data(values.collect()), result.error_code)
    })
});

audited!(m::AlterUserScramCredentialsRequest, Alter, |_, response| {
    response.results.iter().map(|result| (Target::new("user", &result.user), result.error_code))
});

audited!(m::CreateDelegationTokenRequest, CreateTokens, |_, response| {
    let owner = format!("{}:{}", response.principal_type, response.principal_name);
    [(Target::new("user", owner).with("token_id", json!(response.token_id)), response.error_code)]
});

audited!(m::AddRaftVoterRequest, Alter, |request, response| {
    [(Target::new("node", request.voter_id), response.error_code)]
});

audited!(m::RemoveRaftVoterRequest, Alter, |request, response| {
    [(Target::new("node", request.voter_id), response.error_code)]
});

audited!(m::UnregisterBrokerRequest, Delete, |request, response| {
    [(Target::new("node", request.broker_id), response.error_code)]
});

audited!(m::UnregisterControllerRequest, Alter, |request, response| {
    [(Target::new("node", request.controller_id), response.error_code)]
});

audited!(m::UpdateFeaturesRequest, Alter, |request, response| {
    request.feature_updates.iter().filter(|_| !request.validate_only).map(|update| {
        let target = Target::new("feature", &update.feature);
        (target.with("level", json!(update.max_version_level)), response.error_code)
    })
});
