//! Requests to another cluster as JSON, using the protocol's field names.

use headrace_cluster::controller::links::{LinkMode, LinkSecurity, LinkSettings};
use headrace_cluster::HostPort;
use headrace_env::{BoxFuture, Env};
use headrace_wire::messages as m;
use serde::Serialize;
use serde_json::{json, Value};

use crate::error::{LinkError, Result};
use crate::json_request::JsonRequest;
use crate::source::{ClientOptions, Source, Target, TokenSource};

/// The APIs that are relayed unchanged and only read.
const READING_APIS: &[&str] = &[
    "ConsumerGroupDescribe",
    "DescribeAcls",
    "DescribeClientQuotas",
    "DescribeConfigs",
    "DescribeGroups",
    "DescribeLogDirs",
    "DescribeProducers",
    "ListGroups",
    "ListOffsets",
];
/// The further APIs of [`SourceClient::administer`].
const ADMIN_APIS: &[&str] = &[
    "AlterShareGroupOffsets",
    "CreateAcls",
    "CreatePartitions",
    "CreateTopics",
    "DeleteAcls",
    "DeleteGroups",
    "DeleteRecords",
    "DeleteShareGroupOffsets",
    "DeleteTopics",
    "DescribeShareGroupOffsets",
    "DescribeTransactions",
    "ElectLeaders",
    "FindCoordinator",
    "IncrementalAlterConfigs",
    "InitProducerId",
    "ListPartitionReassignments",
    "ListTransactions",
    "OffsetCommit",
    "OffsetDelete",
    "OffsetFetch",
    "ShareGroupDescribe",
    "StreamsGroupDescribe",
    "WriteTxnMarkers",
];

/// A link's client without a link, for commands that run without a node.
pub struct SourceClient(pub(crate) Source);

impl SourceClient {
    pub fn new(
        security: LinkSecurity,
        env: Env,
        tokens: TokenSource,
        options: ClientOptions,
    ) -> Self {
        let settings = LinkSettings::new(LinkMode::Standby, Vec::new(), security);
        SourceClient(Source::new(settings.into(), env, tokens, options))
    }

    /// Sends a read-only JSON request and returns the JSON response.
    ///
    /// # Errors
    /// Fails if the API is unknown or the broker does not respond.
    pub fn call<'a>(
        &'a self,
        address: HostPort,
        api: &'a str,
        request: Value,
    ) -> BoxFuture<'a, Result<String>> {
        Box::pin(call(&self.0, api, Target::Address(address), request))
    }

    /// Like `call`, with the admin APIs that change the cluster.
    pub fn administer<'a>(
        &'a self,
        address: HostPort,
        api: &'a str,
        request: Value,
    ) -> BoxFuture<'a, Result<String>> {
        Box::pin(async move {
            let (source, to) = (&self.0, Target::Address(address));
            match ADMIN_APIS.contains(&api) {
                true => relay(source, api, to, request).await,
                false => call(source, api, to, request).await,
            }
        })
    }
}

pub(crate) async fn call(source: &Source, api: &str, to: Target, request: Value) -> Result<String> {
    match api {
        "ApiVersions" => {
            let apis = source.send_to(to, &m::ApiVersionsRequest::default()).await?.api_keys;
            to_json(&Vec::from_iter(apis.iter().map(|a| [a.api_key, a.min_version, a.max_version])))
        }
        "Metadata" => {
            let request = serde_json::from_value(request).map_err(not_sent)?;
            let request = m::MetadataRequest { allow_auto_topic_creation: false, ..request };
            let response = source.send_to(to, &request).await?;
            source.check_cluster(&response)?;
            to_json(&response)
        }
        "DescribeUserScramCredentials" => {
            // Null also selects all users, but Kafka then never responds if access is denied.
            let request = m::DescribeUserScramCredentialsRequest { users: Some(Vec::new()) };
            let response = source.send_to(to, &request).await?;
            // Kafka with ZooKeeper also lists users that have only a quota.
            let users = response.results.iter().filter(|user| !user.credential_infos.is_empty());
            to_json(&json!({ "error_code": response.error_code, "user_count": users.count() }))
        }
        _ if READING_APIS.contains(&api) => relay(source, api, to, request).await,
        _ => Err(LinkError::NotSent(format!("unknown API {api:?}"))),
    }
}

async fn relay(source: &Source, api: &str, to: Target, request: Value) -> Result<String> {
    let parsed = JsonRequest::parse(api, request).map_err(not_sent)?;
    let response = source.exchange(to, &*parsed.request).await?;
    (parsed.response_to_json)(response).map_err(unknown)
}

fn not_sent(error: serde_json::Error) -> LinkError {
    LinkError::NotSent(error.to_string())
}

fn unknown(error: serde_json::Error) -> LinkError {
    LinkError::Unknown(error.to_string())
}

fn to_json(response: &impl Serialize) -> Result<String> {
    serde_json::to_string(response).map_err(unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_relayed_api_can_be_parsed() {
        for api in [READING_APIS, ADMIN_APIS].concat() {
            assert_eq!(JsonRequest::parse(api, json!({})).unwrap().request.key().name(), api);
        }
        assert!(JsonRequest::parse("Produce", json!({})).is_err());
    }
}
