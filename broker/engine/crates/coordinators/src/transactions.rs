//! Transaction coordinators, backed by `__transaction_state`, and marker delivery.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use headrace_cluster::controller::names::TRANSACTION_STATE;
use headrace_cluster::image::Image;
use headrace_cluster::{Node, NodeId};
use headrace_env::{BoxFuture, TaskSet};
use headrace_txn::{
    Config, Coordinator, Horizon, Markers, Partitions, Producer, Request, Response, WriteError,
};
use headrace_wire::marker::Marker;
use headrace_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use headrace_wire::messages::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use headrace_wire::messages::{ListOffsetsRequest, WriteTxnMarkersResponse};
use headrace_wire::{ErrorCode, Str};
use uuid::Uuid;

use crate::machine::{AppendError, Effect, Entry, StateMachine, Token, WriteId};
use crate::peers::{PeerError, Peers};
use crate::{HostSet, MarkerRequest, ServiceDeps};

/// The WriteTxnMarkers version that carries the transaction version.
const MARKERS_VERSION: i16 = 2;
const LIST_OFFSETS_VERSION: i16 = 7;
/// The ListOffsets timestamp that selects the high watermark.
const LATEST: i64 = -1;
/// The transaction version that bumps the producer epoch for every transaction (KIP-890).
const TRANSACTION_V2: i8 = 2;
/// Backoff between attempts to write markers.
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// After a coordinator reload, a topic that stays unknown for this long is considered deleted
/// rather than newly created.
const DELETED_AFTER: Duration = Duration::from_secs(10);

/// All transaction coordinators of this node. Cheap to clone.
#[derive(Clone)]
pub struct TransactionCoordinators(pub(crate) Arc<HostSet<Coordinator>>);

impl TransactionCoordinators {
    pub(crate) fn start(deps: ServiceDeps) -> TransactionCoordinators {
        let (node, peers) = (deps.node.clone(), deps.peers.clone());
        let worker = Arc::new(move |epoch, markers| {
            let writing = write_markers(node.clone(), peers.clone(), epoch, markers);
            Box::pin(writing) as BoxFuture<'static, MarkersWritten>
        });
        TransactionCoordinators(HostSet::start(TRANSACTION_STATE, deps, worker))
    }

    /// Returns the node that coordinates a transactional ID; creates `__transaction_state` on first
    /// use.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` while the topic cannot be created or its partition has no
    /// leader.
    pub async fn find(&self, transactional_id: &str) -> Result<NodeId, ErrorCode> {
        self.0.topic.find(transactional_id).await
    }

    /// Routes a request to its transactional ID's coordinator on this node.
    pub fn route(&self, request: Request) -> BoxFuture<'_, Response> {
        Box::pin(async move {
            match self.0.jobs_for(request.transactional_id().unwrap_or_default()) {
                Ok(jobs) => {
                    let not_coordinator = Response::Rejected(ErrorCode::NotCoordinator);
                    super::send(&jobs, request).await.unwrap_or(not_coordinator)
                }
                Err(code) => Response::Rejected(code),
            }
        })
    }

    /// Returns the horizon and leader epoch of a partition's coordinator, if it serves here.
    pub fn horizon(&self, partition: i32) -> BoxFuture<'_, Option<(Horizon, i32)>> {
        Box::pin(async move {
            let (jobs, epoch) = {
                let hosts = self.0.hosts.read().unwrap_or_else(std::sync::PoisonError::into_inner);
                let host = hosts.get(&partition)?;
                (host.jobs().ok()?, host.epoch)
            };
            match super::send(&jobs, Request::Horizon).await? {
                Response::Horizon(horizon) => Some((horizon, epoch)),
                _ => None,
            }
        })
    }

    /// Returns the transactional IDs that this node coordinates.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` while a partition loads.
    pub fn list(&self) -> BoxFuture<'_, Result<Vec<headrace_txn::TransactionListing>, ErrorCode>> {
        Box::pin(async move {
            let mut transactions = Vec::new();
            for jobs in self.0.all_jobs() {
                match jobs {
                    Ok(jobs) => {
                        if let Some(Response::List(listed)) =
                            super::send(&jobs, Request::List).await
                        {
                            transactions.extend(listed);
                        }
                    }
                    // Leadership just moved, so the new leader lists these transactions.
                    Err(ErrorCode::NotCoordinator) => {}
                    Err(code) => return Err(code),
                }
            }
            transactions.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
            Ok(transactions)
        })
    }
}

/// Signals that all markers of a transaction have been written.
pub(crate) struct MarkersWritten {
    transactional_id: String,
    producer: Producer,
}

impl StateMachine for Coordinator {
    const KIND: &'static str = "transactions";
    type Config = Config;
    type Request = Request;
    type Response = Response;
    type Work = Markers;
    type Event = MarkersWritten;

    fn new(config: Config, now_ms: i64) -> Self {
        Coordinator::new(config, now_ms)
    }

    fn configure(&mut self, config: Config) {
        Coordinator::configure(self, config);
    }

    fn load(&mut self, _producer_id: Option<i64>, key: &Bytes, value: Option<&Bytes>) -> bool {
        let value = value.map(|value| &value[..]);
        Coordinator::load(self, key, value).is_ok()
    }

    /// `__transaction_state` contains no transactional records.
    fn load_marker(&mut self, _marker: &Marker) {}

    fn loaded(&mut self, now_ms: i64) -> Vec<Effect<Self>> {
        effects(Coordinator::loaded(self, now_ms))
    }

    fn handle(&mut self, now_ms: i64, token: Token, request: Request) -> Vec<Effect<Self>> {
        effects(Coordinator::handle(self, now_ms, token, request))
    }

    fn handle_event(&mut self, now_ms: i64, written: MarkersWritten) -> Vec<Effect<Self>> {
        effects(self.markers_written(now_ms, &written.transactional_id, written.producer))
    }

    fn appended(
        &mut self,
        now_ms: i64,
        write: WriteId,
        outcome: Result<(), AppendError>,
    ) -> Vec<Effect<Self>> {
        let outcome = outcome.map_err(|error| match error {
            AppendError::TooLarge => WriteError::TooLarge,
            AppendError::NotAvailable | AppendError::Producer(_) => WriteError::NotAvailable,
        });
        effects(Coordinator::appended(self, now_ms, write, outcome))
    }

    fn next_tick_ms(&self) -> i64 {
        Coordinator::next_tick_ms(self)
    }

    fn tick(&mut self, now_ms: i64) -> Vec<Effect<Self>> {
        effects(Coordinator::tick(self, now_ms))
    }

    fn step_clock(&mut self, from_ms: i64, to_ms: i64) -> bool {
        Coordinator::step_clock(self, from_ms, to_ms);
        true
    }

    fn resign(&mut self, code: ErrorCode) -> Vec<Effect<Self>> {
        effects(Coordinator::resign(self, code))
    }

    fn config(image: &Arc<Image>, clock_is_trusted: bool) -> Config {
        let config = image.local_config();
        Config {
            min_producer_id: image.low_producer_ids().end,
            max_timeout_ms: config.transaction_max_timeout_ms,
            id_expiration_ms: match clock_is_trusted {
                true => i64::from(config.transactional_id_expiration_ms),
                false => i64::MAX,
            },
        }
    }

    /// Marker delivery detects deleted topics itself.
    fn topics_deleted(_topics: &[(String, Uuid)]) -> Option<MarkersWritten> {
        None
    }
}

fn effects(effects: Vec<headrace_txn::Effect>) -> Vec<Effect<Coordinator>> {
    use headrace_txn::Effect as E;
    let convert = |effect| match effect {
        E::Reply { token, response } => Effect::Reply { token, response },
        E::Append { write, record } => {
            let entry = Entry::Records(vec![(record.key, record.value)]);
            Effect::Append { write, entry }
        }
        E::WriteMarkers(markers) => Effect::Work(markers),
    };
    effects.into_iter().map(convert).collect()
}

/// Sends the markers to every partition leader, retrying until all are written.
async fn write_markers(node: Node, peers: Peers, epoch: i32, markers: Markers) -> MarkersWritten {
    let started = Instant::now();
    let mut backoff = INITIAL_BACKOFF;
    let mut remaining = markers.partitions.clone();
    loop {
        let requests = by_leader(
            &node,
            &mut remaining,
            markers.groups_below,
            started.elapsed() >= DELETED_AFTER,
        )
        .into_iter()
        .map(|(leader, partitions)| {
            send_marker(
                peers.clone(),
                leader,
                marker(&markers, partitions, epoch),
                markers.decided_ms,
            )
        });
        let mut tasks = TaskSet::new();
        requests.for_each(|request| {
            tasks.spawn(request);
        });
        while let Some(joined) = tasks.join_next().await {
            match joined {
                Ok(Ok(response)) => remove_completed(&mut remaining, &markers, &response),
                Ok(Err(error)) => {
                    let id = &markers.transactional_id;
                    tracing::debug!(transactional_id = %id, %error, "retrying marker write");
                }
                Err(error) => tracing::error!(%error, "transaction marker task failed"),
            }
        }
        if remaining.is_empty() {
            let Markers { transactional_id, producer, .. } = markers;
            return MarkersWritten { transactional_id, producer };
        }
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(MAX_BACKOFF);
    }
}

/// Groups partitions by leader, skipping leaderless ones. Removes deleted partitions from
/// `remaining`, even if the topic was recreated. If `groups_below` is unknown (0), missing
/// partitions are removed only with `drop_unknown`.
fn by_leader(
    node: &Node,
    remaining: &mut Partitions,
    groups_below: u64,
    drop_unknown: bool,
) -> BTreeMap<NodeId, Partitions> {
    let image = node.image();
    let needs_marker = |topic: &str, index: i32| match image.partition(topic, index) {
        Some(partition) => groups_below == 0 || partition.group < groups_below,
        None => groups_below == 0 && !drop_unknown,
    };
    remaining.retain(|topic, indexes| {
        indexes.retain(|&index| needs_marker(topic, index));
        !indexes.is_empty()
    });
    let mut leaders: BTreeMap<NodeId, Partitions> = BTreeMap::new();
    for (topic, indexes) in remaining.iter() {
        for index in indexes {
            let partition = image.partition(topic, *index);
            if let Some(info) = partition.and_then(|partition| node.leader(partition.group)) {
                let partitions = leaders.entry(info.leader).or_default();
                partitions.entry(topic.clone()).or_default().insert(*index);
            }
        }
    }
    leaders
}

async fn send_marker(
    peers: Peers,
    leader: NodeId,
    marker: WritableTxnMarker,
    decided_ms: i64,
) -> Result<WriteTxnMarkersResponse, PeerError> {
    let began_before = match marker.transaction_version {
        TRANSACTION_V2 => Vec::new(),
        _ => high_watermarks(&peers, leader, &marker.topics).await?,
    };
    let request =
        MarkerRequest { markers: vec![marker], began_before, decided_ms: Some(decided_ms) };
    peers.send(leader, MARKERS_VERSION, &request).await
}

/// Returns the high watermarks in the order of `topics`. A value that is too low (-1 after an
/// error, or the first batch is uncommitted) is safe: the marker is rejected and retried.
async fn high_watermarks(
    peers: &Peers,
    leader: NodeId,
    topics: &[WritableTxnMarkerTopic],
) -> Result<Vec<i64>, PeerError> {
    let latest = |&partition_index: &i32| ListOffsetsPartition {
        partition_index,
        timestamp: LATEST,
        ..Default::default()
    };
    let topics = topics.iter().map(|topic| ListOffsetsTopic {
        name: topic.name.clone(),
        partitions: topic.partition_indexes.iter().map(latest).collect(),
    });
    let request =
        ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() };
    let response = peers.send(leader, LIST_OFFSETS_VERSION, &request).await?;
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    Ok(partitions.map(|partition| partition.offset).collect())
}

fn marker(markers: &Markers, partitions: Partitions, epoch: i32) -> WritableTxnMarker {
    let topics = partitions.into_iter().map(|(topic, indexes)| WritableTxnMarkerTopic {
        name: Str::from(topic),
        partition_indexes: indexes.into_iter().collect(),
    });
    WritableTxnMarker {
        producer_id: markers.producer.id,
        producer_epoch: markers.producer.epoch,
        transaction_result: markers.commit,
        topics: topics.collect(),
        coordinator_epoch: epoch,
        transaction_version: if markers.transaction_v2 { TRANSACTION_V2 } else { 0 },
    }
}

fn remove_completed(
    remaining: &mut Partitions,
    markers: &Markers,
    response: &WriteTxnMarkersResponse,
) {
    for topic in response.markers.iter().flat_map(|marker| &marker.topics) {
        for partition in &topic.partitions {
            let code = ErrorCode::try_from(partition.error_code);
            match code.unwrap_or(ErrorCode::UnknownServerError) {
                ErrorCode::None => {}
                // The producer has a newer epoch in this partition, so the transaction already
                // ended.
                ErrorCode::InvalidProducerEpoch => {
                    let (id, index) = (&markers.transactional_id, partition.partition_index);
                    tracing::warn!(transactional_id = %id, topic = %topic.name, index,
                        "skipping marker: the partition has a newer producer epoch");
                }
                _ => continue,
            }
            if let Some(indexes) = remaining.get_mut(&*topic.name) {
                indexes.remove(&partition.partition_index);
            }
        }
    }
    remaining.retain(|_, indexes| !indexes.is_empty());
}
