//! Kafka requests as JSON, using the protocol's field names.

use headrace_wire::{messages as m, AnyRequest, AnyResponse, Request};
use serde::de::DeserializeOwned;
use serde::Serialize;
use serde_json::{Result, Value};

/// A parsed request. The JSON code of every API is compiled here, once for all callers.
pub struct JsonRequest {
    pub request: Box<dyn AnyRequest>,
    pub response_to_json: fn(AnyResponse) -> Result<String>,
}

macro_rules! parsers {
    ($($request:ident)*) => {
        &[$((stringify!($request), parse::<m::$request>)),*]
    };
}

type Parser = fn(Value) -> Result<JsonRequest>;

const PARSERS: &[(&str, Parser)] = parsers! {
    AlterShareGroupOffsetsRequest ConsumerGroupDescribeRequest ConsumerGroupHeartbeatRequest
    CreateAclsRequest CreatePartitionsRequest CreateTopicsRequest DeleteAclsRequest
    DeleteGroupsRequest DeleteRecordsRequest DeleteShareGroupOffsetsRequest DeleteTopicsRequest
    DescribeAclsRequest DescribeClientQuotasRequest DescribeClusterRequest DescribeConfigsRequest
    DescribeGroupsRequest DescribeLogDirsRequest DescribeProducersRequest
    DescribeShareGroupOffsetsRequest DescribeTransactionsRequest ElectLeadersRequest
    FindCoordinatorRequest IncrementalAlterConfigsRequest InitProducerIdRequest ListGroupsRequest
    ListOffsetsRequest ListPartitionReassignmentsRequest ListTransactionsRequest MetadataRequest
    OffsetCommitRequest OffsetDeleteRequest OffsetFetchRequest ShareGroupDescribeRequest
    StreamsGroupDescribeRequest WriteTxnMarkersRequest
};

impl JsonRequest {
    /// # Errors
    /// Fails if the API is unknown or the request is malformed.
    pub fn parse(api: &str, request: Value) -> Result<JsonRequest> {
        match PARSERS.iter().find(|(name, _)| name.strip_suffix("Request") == Some(api)) {
            Some((_, parse)) => parse(request),
            None => Err(serde::de::Error::custom(format!("unknown API {api:?}"))),
        }
    }
}

fn parse<Q>(request: Value) -> Result<JsonRequest>
where
    Q: Request<Response: Serialize> + DeserializeOwned,
{
    Ok(JsonRequest {
        request: Box::new(serde_json::from_value::<Q>(request)?),
        response_to_json: |response| serde_json::to_string(&response.of::<Q>()),
    })
}
