//! Read-only requests to the source as JSON, using the protocol's field names.

use headrace_wire::messages as m;
use headrace_wire::Request;
use serde::de::DeserializeOwned;
use serde::Serialize;
use serde_json::Value;

use crate::error::{LinkError, Result};
use crate::source::Source;

/// The broker of the source that handles a request.
pub enum Target {
    Any,
    Broker(i32),
    GroupCoordinator(String),
}

pub(crate) async fn call(source: &Source, api: &str, to: Target, request: Value) -> Result<String> {
    match api {
        "Metadata" => {
            let request: m::MetadataRequest = parse(request)?;
            let request = m::MetadataRequest { allow_auto_topic_creation: false, ..request };
            let response = source.send_any(&request).await?;
            source.check_cluster(&response)?;
            to_json(&response)
        }
        "DescribeAcls" => send::<m::DescribeAclsRequest>(source, to, request).await,
        "DescribeClientQuotas" => send::<m::DescribeClientQuotasRequest>(source, to, request).await,
        "DescribeConfigs" => send::<m::DescribeConfigsRequest>(source, to, request).await,
        "ListGroups" => send::<m::ListGroupsRequest>(source, to, request).await,
        "ListOffsets" => send::<m::ListOffsetsRequest>(source, to, request).await,
        "OffsetFetch" => send::<m::OffsetFetchRequest>(source, to, request).await,
        _ => Err(LinkError::NotSent(format!("unknown API {api:?}"))),
    }
}

async fn send<Q>(source: &Source, target: Target, request: Value) -> Result<String>
where
    Q: Request<Response: Serialize> + DeserializeOwned,
{
    let request: Q = parse(request)?;
    let response = match target {
        Target::Any => source.send_any(&request).await?,
        Target::Broker(broker) => source.send(broker, &request).await?,
        Target::GroupCoordinator(group) => {
            let code_of = |response: &Q::Response| {
                let json = serde_json::to_value(response).unwrap_or_default();
                i16::from(json["error_code"] != 0)
            };
            source.send_to_coordinator(&group, &request, code_of).await?
        }
    };
    to_json(&response)
}

fn parse<Q: DeserializeOwned>(request: Value) -> Result<Q> {
    serde_json::from_value(request).map_err(|error| LinkError::NotSent(error.to_string()))
}

fn to_json(response: &impl Serialize) -> Result<String> {
    serde_json::to_string(response).map_err(|error| LinkError::Unknown(error.to_string()))
}
