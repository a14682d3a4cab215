//! Requests between the links of one cluster's nodes, as JSON.

use std::time::Duration;

use headrace_cluster::NodeId;
use headrace_coordinators::ServiceDeps;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::error::{LinkError, Result};

/// Older nodes do not know these requests.
pub(crate) const SINCE_LEVEL: i32 = 5;
/// Takes the place of a Kafka API key.
pub(crate) const FRAME_KEY: [u8; 2] = (-10i16).to_be_bytes();
const TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// To the leader of these partitions. Response: a `Translation` of each offset, by partition.
    Translate { topic: Uuid, offsets: Vec<(i32, i64)> },
    /// Response: the [`Backlog`] of each mirrored partition that the node leads.
    Backlog { link: String },
}

/// What a partition lacks until it has caught up with the source once.
#[derive(Serialize, Deserialize)]
pub(crate) struct Backlog {
    pub partition: String,
    pub has_caught_up: bool,
    pub records: Option<u64>,
    pub error: Option<String>,
}

pub(crate) async fn send<T: DeserializeOwned>(
    deps: &ServiceDeps,
    node: NodeId,
    request: &Request,
) -> Result<T> {
    let failed = |error: &dyn std::fmt::Display| {
        LinkError::Unknown(format!("node {node} of this cluster: {error}"))
    };
    let mut frame = FRAME_KEY.to_vec();
    serde_json::to_writer(&mut frame, request).map_err(|error| failed(&error))?;
    let response = deps.peers.send_frame(node, frame.into(), TIMEOUT).await;
    serde_json::from_slice(&response.map_err(|error| failed(&error))?).map_err(|e| failed(&e))
}
