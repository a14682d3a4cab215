//! Kafka requests between nodes, such as transaction markers and verifications. They travel over
//! the internal RPC and are served by the same handlers as client requests.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::{ForwardError, Node, NodeId};
use headrace_env::{BoxFuture, TaskSet};
use headrace_wire::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, TopicProduceData,
};
use headrace_wire::messages::{ProduceRequest, RequestHeader, ResponseHeader};
use headrace_wire::{
    api, AnyRequest, AnyResponse, DecodeError, EncodeError, Reader, Request, Str, Writer,
};
use tokio::runtime::Handle;

const TIMEOUT: Duration = Duration::from_secs(15);
/// How long a batch may take to be committed.
const WRITE_TIMEOUT_MS: i32 = 10_000;
/// The last Produce version that identifies topics by name.
const PRODUCE_VERSION: i16 = 12;
/// The length prefix, which is omitted between nodes because the RPC has its own framing.
const LENGTH_BYTES: usize = 4;

/// Handles a request frame (header and body, without the length prefix).
pub trait PeerHandler: Send + Sync {
    fn handle(self: Arc<Self>, frame: Bytes) -> BoxFuture<'static, Result<Bytes, String>>;
}

#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    #[error("the request cannot be encoded: {0}")]
    Encode(#[from] EncodeError),
    #[error("invalid response: {0}")]
    Decode(#[from] DecodeError),
    /// The request was definitely not executed.
    #[error("node unreachable: {0}")]
    NotSent(String),
    #[error("no response: {0}")]
    NoResponse(String),
}

/// A client for any node in the cluster, including this one. Cheap to clone.
#[derive(Clone)]
pub struct Peers {
    node: Node,
    local: Arc<OnceLock<Weak<dyn PeerHandler>>>,
}

impl Peers {
    pub fn new(node: Node) -> Peers {
        Peers { node, local: Arc::default() }
    }

    /// Registers the local request handler; call once. Peer requests run on `runtime`, so that they
    /// do not delay the RPC threads that carry Raft traffic.
    pub fn serve(&self, service: &Arc<dyn PeerHandler>, runtime: Handle) {
        if self.local.set(Arc::downgrade(service)).is_err() {
            tracing::error!("a peer request handler is already registered");
            return;
        }
        let local = Arc::clone(&self.local);
        self.node.on_forward(Box::new(move |frame| {
            // Dropping the future drops the `TaskSet`, which aborts the task.
            let mut task = TaskSet::new();
            task.spawn_on(&runtime, handle_locally(&local, frame));
            Box::pin(async move {
                let aborted = Err("the request was aborted".to_owned());
                task.join_next().await.and_then(Result::ok).unwrap_or(aborted)
            })
        }));
    }

    /// Sends a request to `node`.
    ///
    /// # Errors
    /// The request may have been executed despite a decode error or a missing response.
    pub async fn send<Q: Request>(
        &self,
        node: NodeId,
        version: i16,
        request: &Q,
    ) -> Result<Q::Response, PeerError> {
        self.send_as(&[], node, version, request, TIMEOUT).await
    }

    /// Sends a request to `node` as the user that `user_prefix` identifies, or as this node if it
    /// is empty.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub async fn send_as<Q: Request>(
        &self,
        user_prefix: &[u8],
        node: NodeId,
        version: i16,
        request: &Q,
        timeout: Duration,
    ) -> Result<Q::Response, PeerError> {
        self.exchange(user_prefix, node, version, request, timeout).await.map(AnyResponse::of::<Q>)
    }

    /// Like [`Self::send_as`], for a request of any API.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub fn exchange<'a>(
        &'a self,
        user_prefix: &'a [u8],
        node: NodeId,
        version: i16,
        request: &'a dyn AnyRequest,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<AnyResponse, PeerError>> {
        Box::pin(async move {
            let mut out = Writer::new();
            out.put(user_prefix);
            let header = RequestHeader {
                request_api_key: request.key() as i16,
                request_api_version: version,
                correlation_id: 0,
                client_id: None,
            };
            header.encode(&mut out, api::request_header_version(request.key(), version))?;
            request.encode_body(&mut out, version)?;
            let mut body = Reader::new(self.send_frame(node, out.into_bytes(), timeout).await?);
            ResponseHeader::decode(
                &mut body,
                api::response_header_version(request.key(), version),
            )?;
            Ok(request.decode_response(&mut body, version)?)
        })
    }

    /// Sends a frame to the [`PeerHandler`] of `node`.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub fn send_frame(
        &self,
        node: NodeId,
        frame: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Bytes, PeerError>> {
        Box::pin(async move {
            if self.node.node_id() == Some(node) {
                return handle_locally(&self.local, frame).await.map_err(PeerError::NoResponse);
            }
            self.node.forward(node, frame, timeout).await.map_err(|error| match error {
                ForwardError::NotSent(reason) => PeerError::NotSent(reason),
                ForwardError::Unknown(reason) => PeerError::NoResponse(reason),
            })
        })
    }

    /// Produces a batch to a single-partition topic and waits for the commit.
    ///
    /// # Errors
    /// See [`Self::send`]. Errors from the leader are returned in the response.
    pub async fn write(
        &self,
        leader: NodeId,
        topic: &str,
        batch: Bytes,
    ) -> Result<PartitionProduceResponse, PeerError> {
        self.write_partition(leader, topic, 0, batch).await
    }

    /// Like [`Self::write`], for any partition.
    pub(crate) fn write_partition<'a>(
        &'a self,
        leader: NodeId,
        topic: &'a str,
        index: i32,
        batch: Bytes,
    ) -> BoxFuture<'a, Result<PartitionProduceResponse, PeerError>> {
        Box::pin(async move {
            let partition = PartitionProduceData { index, records: Some(batch.into()) };
            let topic = TopicProduceData {
                name: Str::from(topic),
                partition_data: vec![partition],
                ..Default::default()
            };
            let request = ProduceRequest {
                transactional_id: None,
                acks: -1,
                timeout_ms: WRITE_TIMEOUT_MS,
                topic_data: vec![topic],
            };
            let response = self.send(leader, PRODUCE_VERSION, &request).await?;
            let mut partitions =
                response.responses.into_iter().flat_map(|topic| topic.partition_responses);
            partitions.next().ok_or_else(|| {
                PeerError::NoResponse("the topic is missing from the reply".to_owned())
            })
        })
    }
}

fn handle_locally(
    local: &OnceLock<Weak<dyn PeerHandler>>,
    frame: Bytes,
) -> BoxFuture<'static, Result<Bytes, String>> {
    match local.get().and_then(Weak::upgrade) {
        Some(service) => service.handle(frame),
        None => Box::pin(async { Err("this node is starting or stopping".to_owned()) }),
    }
}

/// Joins a response's chunks and strips the length prefix.
pub fn strip_length(chunks: Vec<Bytes>) -> Bytes {
    let mut frame = Bytes::from(chunks.concat());
    frame.split_off(LENGTH_BYTES.min(frame.len()))
}
