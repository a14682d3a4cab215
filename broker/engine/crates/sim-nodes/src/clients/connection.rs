//! A client's connections, and its knowledge of leaders and coordinators.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use headrace_env::{Network, OnClose, Socket};
use headrace_sim_runtime::network::ip;
use headrace_sim_runtime::system::{pick, random, sleep_between};
use headrace_wire::messages::{
    FindCoordinatorRequest, MetadataRequest, MetadataResponse, RequestHeader, ResponseHeader,
};
use headrace_wire::{api, AnyRequest, AnyResponse, ErrorCode, Reader, Request, Writer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use uuid::Uuid;

use super::TopicPartition;
use crate::machine::KAFKA_PORT;
use crate::recorder::Recorder;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The key of a FindCoordinator request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Coordinator {
    Group(&'static str),
    Transaction(&'static str),
}

pub struct Client {
    pub name: &'static str,
    pub recorder: Recorder,
    /// The IDs of its cluster's nodes.
    pub nodes: Range<i32>,
    /// The number of abandoned connections, each of which may still deliver a request.
    pub abandoned: u64,
    pub request_timeout: Duration,
    network: Arc<dyn Network>,
    sockets: BTreeMap<i32, Socket>,
    metadata: MetadataResponse,
    coordinators: BTreeMap<Coordinator, i32>,
}

pub fn error_code(code: i16) -> ErrorCode {
    ErrorCode::try_from(code).expect("a known error code")
}

impl Client {
    pub fn new(
        name: &'static str,
        network: Arc<dyn Network>,
        nodes: Range<i32>,
        recorder: Recorder,
    ) -> Client {
        Client {
            name,
            recorder,
            nodes,
            abandoned: 0,
            request_timeout: Duration::from_secs(pick(&[2, 8, 30])),
            network,
            sockets: BTreeMap::new(),
            metadata: MetadataResponse::default(),
            coordinators: BTreeMap::new(),
        }
    }

    pub fn any_node(&self) -> i32 {
        self.nodes.start + random().below(self.nodes.len() as u64) as i32
    }

    /// Sends requests without waiting, then returns the responses up to the first failure.
    pub async fn pipeline<Q: Request>(
        &mut self,
        node: i32,
        version: i16,
        requests: &[Q],
    ) -> Vec<Q::Response> {
        let requests = Vec::from_iter(requests.iter().map(|request| request as &dyn AnyRequest));
        let responses = self.pipeline_any(node, version, &requests).await;
        responses.into_iter().map(AnyResponse::of::<Q>).collect()
    }

    async fn pipeline_any(
        &mut self,
        node: i32,
        version: i16,
        requests: &[&dyn AnyRequest],
    ) -> Vec<AnyResponse> {
        let mut responses = Vec::new();
        let limit = self.request_timeout;
        if timeout(limit, self.exchange(node, version, requests, &mut responses))
            .await
            .ok()
            .flatten()
            .is_none()
        {
            self.abandoned += 1;
            self.backoff().await;
        }
        responses
    }

    /// Returns `None` if the outcome is unknown.
    pub async fn call<Q: Request>(
        &mut self,
        node: i32,
        version: i16,
        request: &Q,
    ) -> Option<Q::Response> {
        self.pipeline_any(node, version, &[request]).await.pop().map(AnyResponse::of::<Q>)
    }

    async fn exchange(
        &mut self,
        node: i32,
        version: i16,
        requests: &[&dyn AnyRequest],
        responses: &mut Vec<AnyResponse>,
    ) -> Option<()> {
        let host = ip(self.recorder.host(node)).to_string();
        let mut socket = match self.sockets.remove(&node) {
            Some(socket) => socket,
            None => {
                timeout(CONNECT_TIMEOUT, self.network.connect(&host, KAFKA_PORT, OnClose::Deliver))
                    .await
                    .ok()?
                    .ok()?
            }
        };
        for (correlation_id, request) in (0..).zip(requests) {
            let client_id = Some(self.name.into());
            let header = RequestHeader {
                request_api_key: request.key() as i16,
                request_api_version: version,
                correlation_id,
                client_id,
            };
            let mut out = Writer::new();
            header
                .encode(&mut out, api::request_header_version(request.key(), version))
                .expect("a header");
            request.encode_body(&mut out, version).expect("the version has these fields");
            socket.write_all(&out.into_frame().expect("a small request").concat()).await.ok()?;
        }
        for (correlation_id, request) in (0..).zip(requests) {
            let mut frame = vec![0; socket.read_u32().await.ok()? as usize];
            socket.read_exact(&mut frame).await.ok()?;
            let mut body = Reader::new(frame.into());
            let header = ResponseHeader::decode(
                &mut body,
                api::response_header_version(request.key(), version),
            );
            assert_eq!(
                header.expect("a header").correlation_id,
                correlation_id,
                "responses are in order"
            );
            responses.push(request.decode_response(&mut body, version).expect("a valid response"));
        }
        self.sockets.insert(node, socket);
        Some(())
    }

    /// Waits before a retry, and forgets the leaders and coordinators.
    pub async fn backoff(&mut self) {
        self.metadata.topics.clear();
        self.coordinators.clear();
        sleep_between(20, 300).await;
    }

    pub async fn metadata(&mut self) -> &MetadataResponse {
        while self.metadata.topics.is_empty() {
            let request = MetadataRequest { topics: None, ..Default::default() };
            self.metadata = self.call(self.any_node(), 12, &request).await.unwrap_or_default();
        }
        &self.metadata
    }

    /// Returns a topic's ID, and the leader of its first partition or else any node.
    pub(super) async fn locate(&mut self, name: &str) -> Option<(Uuid, i32)> {
        let any_node = self.any_node();
        let topics = &self.metadata().await.topics;
        let topic = topics.iter().find(|topic| topic.name.as_deref() == Some(name))?;
        let leader = topic.partitions.iter().find(|p| p.partition_index == 0)?.leader_id;
        Some((topic.topic_id, if leader < 0 { any_node } else { leader }))
    }

    /// Returns a partition's leader, if it has one, and its replicas.
    pub(super) async fn placement(&mut self, partition: TopicPartition) -> (Option<i32>, Vec<i32>) {
        let topics = self.metadata().await.topics.iter();
        let topic = topics.filter(|topic| topic.name.as_deref() == Some(partition.topic));
        let state = topic
            .flat_map(|topic| &topic.partitions)
            .find(|p| p.partition_index == partition.index);
        state.map_or((None, Vec::new()), |p| {
            ((p.leader_id >= 0).then_some(p.leader_id), p.replica_nodes.clone())
        })
    }

    /// Returns the partition's leader, or any node if none is known.
    pub(super) async fn leader(&mut self, partition: TopicPartition) -> i32 {
        self.placement(partition).await.0.unwrap_or_else(|| self.any_node())
    }

    pub async fn coordinator(&mut self, coordinator: Coordinator) -> i32 {
        let (key, key_type) = match coordinator {
            Coordinator::Group(key) => (key.into(), 0),
            Coordinator::Transaction(key) => (key.into(), 1),
        };
        let request = FindCoordinatorRequest { key, key_type, ..Default::default() };
        while !self.coordinators.contains_key(&coordinator) {
            match self.call(self.any_node(), 3, &request).await {
                Some(response) if response.error_code == 0 => {
                    self.coordinators.insert(coordinator, response.node_id);
                }
                _ => self.backoff().await,
            }
        }
        self.coordinators[&coordinator]
    }

    /// Retries a request until the coordinator accepts it or rejects it for good.
    pub async fn call_coordinator<Q: Request>(
        &mut self,
        coordinator: Coordinator,
        (version, request): (i16, &Q),
        code_of: fn(&Q::Response) -> i16,
    ) -> Result<Q::Response, ErrorCode> {
        loop {
            let node = self.coordinator(coordinator).await;
            let Some(response) = self.call(node, version, request).await else { continue };
            match error_code(code_of(&response)) {
                ErrorCode::None => return Ok(response),
                code => {
                    tracing::debug!(client = self.name, api = ?Q::KEY, node, ?code, "failed");
                    self.backoff().await;
                    if !code.retriable() {
                        return Err(code);
                    }
                }
            }
        }
    }
}
