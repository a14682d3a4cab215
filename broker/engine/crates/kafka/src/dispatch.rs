//! Decodes request frames and routes them to handlers.
//!
//! As in Apache Kafka, an unsupported ApiVersions version gets a v0 response with error 35
//! (KIP-511). Any other unsupported API key or version closes the connection.

use std::future::{poll_fn, Future};
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use headrace_access::{QuotaType, SaslState};
use headrace_coordinators::strip_length;
use headrace_env::BoxFuture;
use headrace_wire::messages::RequestHeader;
use headrace_wire::{api, ApiKey, DecodeError, Reader, Request};
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::audited::Audited;
use crate::broker::Broker;
use crate::context::RequestContext;
use crate::error::error_code;
use crate::handlers;
use crate::http_users::{self, User, UserSessions};
use crate::net::{BindError, Call, Listeners, MemoryLease, Peer, Reply, ReplyFuture, Service};
use crate::session::Session;

/// Short, because a client may connect as soon as another listener reports the node ready.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The listener label for inter-node requests in metrics.
const INTER_NODE_LISTENER: &str = "nodes";
/// How often to log that the node is not ready yet.
const NOT_READY_LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Serves the Kafka API for one node.
pub struct KafkaService {
    broker: Arc<Broker>,
    nodes: OnceLock<Arc<Session>>,
    users: UserSessions,
    closing: watch::Sender<bool>,
}

impl KafkaService {
    pub fn new(broker: Arc<Broker>) -> Self {
        let closing = watch::channel(false).0;
        KafkaService { broker, nodes: OnceLock::new(), users: UserSessions::default(), closing }
    }

    /// Binds all listeners. Connections are accepted once the node is ready.
    ///
    /// # Errors
    /// Fails if any listener cannot be opened.
    pub fn listen(self: &Arc<Self>, runtime: &Handle) -> Result<Listeners, BindError> {
        let Broker { config, env, .. } = &*self.broker;
        Listeners::start(config, Arc::clone(self), &*env.network, runtime)
    }

    /// Handles a request that a node sent for itself or for an HTTP user.
    ///
    /// # Errors
    /// Returns the reason for which a client's connection would be closed.
    pub fn handle_internal(&self, frame: Bytes) -> BoxFuture<'_, Result<Bytes, String>> {
        Box::pin(async move {
            let (user, frame) = User::split(frame)?;
            let session = self.internal_session(user)?;
            let (pending, _) = self.route(&session, frame)?;
            let reply = pending.await;
            http_users::throttle(&session).await;
            match reply {
                Reply::Send(chunks, _) | Reply::SendAndClose(chunks, _) => Ok(strip_length(chunks)),
                Reply::Close(reason) => Err(reason),
                Reply::Nothing | Reply::SendWithFiles(..) => {
                    Err("the request produced no response".to_owned())
                }
            }
        })
    }

    /// Returns the session shared by all inter-node requests.
    fn node_session(&self) -> Arc<Session> {
        let open = || {
            let peer = self.internal_peer([127, 0, 0, 1].into(), INTER_NODE_LISTENER);
            let metrics = self.broker.metrics.clone();
            Arc::new(Session::open(peer, None, None, &self.broker.principal_mapper, metrics))
        };
        Arc::clone(self.nodes.get_or_init(open))
    }

    /// Builds a peer for requests that do not arrive on a Kafka connection.
    fn internal_peer(&self, address: IpAddr, listener: &str) -> Peer {
        Peer {
            connection: 0,
            address: (address, 0).into(),
            listener: Arc::from(listener),
            closing: self.closing.subscribe(),
            send_window: Arc::default(),
            subject: None,
            is_plaintext: false,
        }
    }

    /// Returns the session for an internal request. Users see the advertised addresses of the first
    /// listener.
    fn internal_session(&self, user: Option<User>) -> Result<Arc<Session>, String> {
        let Some(user) = user else { return Ok(self.node_session()) };
        let first = self.broker.config.listeners.first().map_or("", |listener| &listener.name);
        self.users.get_or_create(&user, &self.broker.access, |host| self.internal_peer(host, first))
    }

    /// Decodes a request and selects its handler. Also returns whether it can be pipelined.
    fn route(&self, session: &Arc<Session>, frame: Bytes) -> Result<(ReplyFuture, bool), String> {
        let Some((key, version, correlation_id)) = peek(&frame) else {
            return Err("the frame is too short for a request header".to_owned());
        };
        let api = ApiKey::try_from(key).map_err(|key| format!("unknown API key {key}"))?;
        session.check_request(api, &self.broker.node.image())?;
        let mut cx = RequestContext {
            broker: Arc::clone(&self.broker),
            session: Arc::clone(session),
            api,
            version,
            correlation_id,
            client_id: None,
            size: frame.len(),
            arrived: Instant::now(),
        };
        if !api::is_supported(api, version) {
            if api == ApiKey::ApiVersions {
                cx.version = 0;
                let pending = Box::pin(async move {
                    let response = handlers::api_versions::unsupported(&cx);
                    cx.reply(&response, MemoryLease::default())
                });
                return Ok((pending, false));
            }
            return Err(format!("{api} v{version} is not supported"));
        }
        let mut body = Reader::new(frame);
        let malformed = |error: DecodeError| format!("malformed {api} v{version}: {error}");
        let header_version = api::request_header_version(api, version);
        let header = RequestHeader::decode(&mut body, header_version).map_err(malformed)?;
        // A slice would share the frame, and a produced batch could not be stamped in place.
        cx.client_id = header.client_id.map(|id| id.detach());
        // Only Produce is pipelined. Other requests must observe the effects of earlier ones.
        // A link relies on Kafka's rule that nothing follows a failed request with acks=0.
        let pipelined =
            api == ApiKey::Produce && cx.client_id.as_deref() != Some(headrace_links::CLIENT_ID);
        let metered = cx.quota(QuotaType::Request).map(|_| cx.clone());
        let pending = decode(cx, &mut body).map_err(malformed)?;
        let pending = match metered {
            Some(cx) => Box::pin(meter(cx, pending)),
            None => pending,
        };
        Ok((pending, pipelined))
    }
}

/// Charges the time spent polling the handler to the client's request quota.
async fn meter(cx: RequestContext, mut pending: ReplyFuture) -> Reply {
    let mut busy = Duration::ZERO;
    let reply = poll_fn(|task| {
        let started = Instant::now();
        let polled = pending.as_mut().poll(task);
        busy += started.elapsed();
        polled
    });
    let reply = reply.await;
    cx.record_usage(QuotaType::Request, 100.0 * busy.as_secs_f64());
    reply
}

/// Returns the part of a frame that a retry repeats: everything after the correlation ID. `None`
/// for requests that carry records, where one failing partition must not slow down the others.
fn retry_key(frame: &Bytes) -> Option<Bytes> {
    let api = ApiKey::try_from(peek(frame)?.0).ok()?;
    (!matches!(api, ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch)).then(|| frame.slice(8..))
}

/// Mutes the connection briefly if its client keeps repeating this request although it fails.
async fn pace_retries(session: Arc<Session>, body: Bytes, pending: ReplyFuture) -> Reply {
    session.retries.begin();
    let reply = pending.await;
    if let Some(backoff) = session.retries.finish(&body, Instant::now()) {
        session.mute(backoff);
    }
    reply
}

/// Returns the API key, version and correlation ID, which start every header version.
fn peek(frame: &Bytes) -> Option<(i16, i16, i32)> {
    let &[k0, k1, v0, v1, c0, c1, c2, c3] = frame.first_chunk()?;
    let (key, version) = (i16::from_be_bytes([k0, k1]), i16::from_be_bytes([v0, v1]));
    Some((key, version, i32::from_be_bytes([c0, c1, c2, c3])))
}

impl Service for KafkaService {
    type Session = Session;

    /// Before the node has the cluster metadata it would report topics as unknown, which some
    /// clients treat as fatal.
    async fn ready(&self) {
        let node = &self.broker.node;
        let mut reported = Instant::now();
        while !node.is_ready() {
            if reported.elapsed() >= NOT_READY_LOG_INTERVAL {
                tracing::info!("node is not ready; not accepting Kafka connections yet");
                reported = Instant::now();
            }
            tokio::time::sleep(READY_POLL_INTERVAL).await;
        }
    }

    fn open(&self, peer: Peer) -> Arc<Session> {
        let metrics = self.broker.metrics.clone();
        let listeners = &self.broker.config.listeners;
        let listener = listeners.iter().find(|config| config.name == *peer.listener);
        let mechanisms = listener.map_or(&[][..], |listener| &listener.sasl);
        let sasl = (!mechanisms.is_empty()).then(|| SaslState::new(mechanisms));
        let access = Some(Arc::clone(&self.broker.access));
        Arc::new(Session::open(peer, access, sasl, &self.broker.principal_mapper, metrics))
    }

    fn is_authenticated(&self, session: &Session) -> bool {
        session.is_authenticated()
    }

    fn call(&self, session: &Arc<Session>, frame: Bytes) -> Call {
        if session.sasl.as_ref().is_some_and(SaslState::expects_raw_message) {
            let pending =
                handlers::sasl::raw_message(Arc::clone(&self.broker), Arc::clone(session), frame);
            return Call::Run { reply: Box::pin(pending), pipelined: false };
        }
        let body = retry_key(&frame);
        match self.route(session, frame) {
            Ok((mut pending, pipelined)) => {
                if let Some(body) = body {
                    pending = Box::pin(pace_retries(Arc::clone(session), body, pending));
                }
                Call::Run { reply: pending, pipelined }
            }
            Err(reason) => {
                self.broker.metrics.request_rejected();
                Call::Close(reason)
            }
        }
    }

    fn muted_until(&self, session: &Session) -> Option<Instant> {
        session.muted_until()
    }

    fn connection_throttle(&self, address: IpAddr) -> Duration {
        let image = self.broker.node.image();
        if image.quotas().is_empty() {
            return Duration::ZERO;
        }
        self.broker.quotas.connect(image.quotas(), address, Instant::now())
    }

    fn traffic(&self, _session: &Session, read_bytes: usize, written_bytes: usize) {
        self.broker.metrics.traffic(read_bytes, written_bytes);
    }
}

/// A request that is ready to run, or the reason why its body is malformed.
type Decoded = Result<ReplyFuture, DecodeError>;

/// An async function from the request `Q` to the result `R`.
trait Handler<Q, R>: FnOnce(RequestContext, Q) -> Self::Future + Send + 'static {
    type Future: Future<Output = R> + Send;
}

impl<Q, F, A> Handler<Q, A::Output> for F
where
    F: FnOnce(RequestContext, Q) -> A + Send + 'static,
    A: Future + Send,
{
    type Future = A;
}

/// Wraps a handler that maps a request to a response.
fn simple<Q>(
    cx: RequestContext,
    body: &mut Reader,
    handler: impl Handler<Q, Q::Response>,
) -> Decoded
where
    Q: Request<Response: Send> + Send + 'static,
{
    let request = Q::decode(body, cx.version)?;
    Ok(Box::pin(async move {
        let response = handler(cx.clone(), request).await;
        cx.reply(&response, MemoryLease::default())
    }))
}

/// Wraps a handler that writes audit events. It runs in a task of its own, so that a client cannot
/// keep a change out of the audit log by disconnecting before the response.
fn detached<Q>(
    cx: RequestContext,
    body: &mut Reader,
    handler: impl Handler<Q, Q::Response>,
) -> Decoded
where
    Q: Request<Response: Send> + Send + 'static,
{
    let (broker, session) = (Arc::clone(&cx.broker), Arc::clone(&cx.session));
    Ok(Box::pin(detach(broker, session, simple(cx, body, handler)?)))
}

async fn detach(broker: Arc<Broker>, session: Arc<Session>, pending: ReplyFuture) -> Reply {
    if !session.is_audited() {
        return pending.await;
    }
    let slot = Arc::clone(&broker.access.audit.pending_changes).acquire_owned().await;
    let task = headrace_env::spawn(async move {
        let _slot = slot;
        pending.await
    });
    task.await.unwrap_or_else(|error| Reply::Close(error.to_string()))
}

/// Wraps a handler that changes the cluster. The outcome is audited once the response is known.
fn audited<Q>(
    cx: RequestContext,
    body: &mut Reader,
    handler: impl Handler<Q, Q::Response>,
) -> Decoded
where
    Q: Audited<Response: Send> + Clone + Send + 'static,
{
    detached(cx, body, |cx: RequestContext, request: Q| async move {
        let copy = cx.session.is_audited().then(|| request.clone());
        let response = handler(cx.clone(), request).await;
        for (target, code) in copy.iter().flat_map(|request| request.outcomes(&response)) {
            cx.audit(Q::OPERATION, target, error_code(code));
        }
        response
    })
}

/// Wraps a discovery handler. An isolated node responds with its last known metadata and closes the
/// connection, because clients only try another node after a disconnect.
fn discovery<Q>(
    cx: RequestContext,
    body: &mut Reader,
    handler: impl Handler<Q, Q::Response>,
) -> Decoded
where
    Q: Request<Response: Send> + Send + 'static,
{
    let node = cx.node().clone();
    let pending = simple(cx, body, handler)?;
    Ok(Box::pin(async move {
        let reply = pending.await;
        match node.has_quorum() {
            true => reply,
            false => reply.then_close(),
        }
    }))
}

/// Wraps a handler that builds its own [`Reply`], to omit the response or attach a memory lease.
fn raw<Q>(cx: RequestContext, body: &mut Reader, handler: impl Handler<Q, Reply>) -> Decoded
where
    Q: Request + Send + 'static,
{
    let request = Q::decode(body, cx.version)?;
    Ok(Box::pin(async move { handler(cx, request).await }))
}

/// Continues [`decode`] for the share group APIs.
fn decode_share(cx: RequestContext, body: &mut Reader) -> Decoded {
    use handlers::{share_fetch, share_groups};
    match cx.api {
        ApiKey::ShareGroupHeartbeat => simple(cx, body, share_groups::share_group_heartbeat),
        ApiKey::ShareGroupDescribe => simple(cx, body, share_groups::share_group_describe),
        ApiKey::ShareFetch => raw(cx, body, share_fetch::share_fetch),
        ApiKey::ShareAcknowledge => simple(cx, body, share_fetch::share_acknowledge),
        ApiKey::InitializeShareGroupState => simple(cx, body, share_groups::initialize_state),
        ApiKey::ReadShareGroupState => simple(cx, body, share_groups::read_state),
        ApiKey::WriteShareGroupState => simple(cx, body, share_groups::write_state),
        ApiKey::DeleteShareGroupState => simple(cx, body, share_groups::delete_state),
        ApiKey::ReadShareGroupStateSummary => simple(cx, body, share_groups::read_summary),
        ApiKey::DescribeShareGroupOffsets => simple(cx, body, share_groups::describe_offsets),
        ApiKey::AlterShareGroupOffsets => audited(cx, body, share_groups::alter_offsets),
        ApiKey::DeleteShareGroupOffsets => audited(cx, body, share_groups::delete_offsets),
        other => {
            tracing::error!(api = other.name(), "advertised API has no handler");
            Err(DecodeError::Version { message: "request", version: cx.version })
        }
    }
}

/// Decodes the request and pairs it with its handler. Bytes after the last field are ignored, as
/// Apache Kafka ignores them.
fn decode(cx: RequestContext, body: &mut Reader) -> Decoded {
    match cx.api {
        ApiKey::Produce => {
            // Charged before the next request is read, or a whole pipeline would exceed the quota.
            let throttle_ms = cx.record_usage(QuotaType::Produce, cx.size as f64);
            raw(cx, body, move |cx, request| handlers::produce::produce(cx, request, throttle_ms))
        }
        ApiKey::Fetch => raw(cx, body, handlers::fetch::fetch),
        ApiKey::ListOffsets => simple(cx, body, handlers::list_offsets::list_offsets),
        ApiKey::Metadata => discovery(cx, body, handlers::metadata::metadata),
        ApiKey::OffsetCommit => simple(cx, body, handlers::groups::offset_commit),
        ApiKey::OffsetFetch => simple(cx, body, handlers::groups::offset_fetch),
        ApiKey::FindCoordinator => discovery(cx, body, handlers::groups::find_coordinator),
        ApiKey::JoinGroup => simple(cx, body, handlers::groups::join_group),
        ApiKey::Heartbeat => simple(cx, body, handlers::groups::heartbeat),
        ApiKey::LeaveGroup => simple(cx, body, handlers::groups::leave_group),
        ApiKey::SyncGroup => simple(cx, body, handlers::groups::sync_group),
        ApiKey::DescribeGroups => simple(cx, body, handlers::groups::describe_groups),
        ApiKey::ListGroups => simple(cx, body, handlers::groups::list_groups),
        ApiKey::DeleteGroups => audited(cx, body, handlers::groups::delete_groups),
        ApiKey::SaslHandshake => raw(cx, body, handlers::sasl::sasl_handshake),
        ApiKey::ApiVersions => simple(cx, body, handlers::api_versions::api_versions),
        ApiKey::CreateTopics => audited(cx, body, handlers::topics::create_topics),
        ApiKey::DeleteTopics => audited(cx, body, handlers::topics::delete_topics),
        ApiKey::CreatePartitions => audited(cx, body, handlers::topics::create_partitions),
        ApiKey::DeleteRecords => audited(cx, body, handlers::delete_records::delete_records),
        ApiKey::InitProducerId => simple(cx, body, handlers::producer::init_producer_id),
        ApiKey::AddPartitionsToTxn => {
            simple(cx, body, handlers::transactions::add_partitions_to_txn)
        }
        ApiKey::AddOffsetsToTxn => simple(cx, body, handlers::transactions::add_offsets_to_txn),
        ApiKey::EndTxn => simple(cx, body, handlers::transactions::end_txn),
        ApiKey::WriteTxnMarkers => audited(cx, body, handlers::txn_markers::write_txn_markers),
        ApiKey::TxnOffsetCommit => simple(cx, body, handlers::txn_offsets::txn_offset_commit),
        ApiKey::DescribeProducers => simple(cx, body, handlers::txn_admin::describe_producers),
        ApiKey::DescribeTransactions => {
            simple(cx, body, handlers::txn_admin::describe_transactions)
        }
        ApiKey::ListTransactions => simple(cx, body, handlers::txn_admin::list_transactions),
        ApiKey::OffsetForLeaderEpoch => simple(cx, body, handlers::epochs::offset_for_leader_epoch),
        ApiKey::DescribeConfigs => simple(cx, body, handlers::configs::describe_configs),
        ApiKey::AlterConfigs => detached(cx, body, handlers::configs::alter_configs),
        ApiKey::IncrementalAlterConfigs => {
            detached(cx, body, handlers::configs::incremental_alter_configs)
        }
        ApiKey::OffsetDelete => audited(cx, body, handlers::consumer_groups::offset_delete),
        ApiKey::ConsumerGroupHeartbeat => simple(cx, body, handlers::consumer_groups::heartbeat),
        ApiKey::ConsumerGroupDescribe => simple(cx, body, handlers::consumer_groups::describe),
        ApiKey::DescribeCluster => discovery(cx, body, handlers::metadata::describe_cluster),
        _ => decode_admin(cx, body),
    }
}

/// Continues [`decode`] for the administrative, security, telemetry and streams APIs.
fn decode_admin(cx: RequestContext, body: &mut Reader) -> Decoded {
    match cx.api {
        ApiKey::AlterPartitionReassignments => {
            audited(cx, body, handlers::reassignments::alter_partition_reassignments)
        }
        ApiKey::ListPartitionReassignments => {
            simple(cx, body, handlers::reassignments::list_partition_reassignments)
        }
        ApiKey::DescribeAcls => simple(cx, body, handlers::acls::describe_acls),
        ApiKey::CreateAcls => audited(cx, body, handlers::acls::create_acls),
        ApiKey::DeleteAcls => audited(cx, body, handlers::acls::delete_acls),
        ApiKey::DescribeClientQuotas => simple(cx, body, handlers::quotas::describe_client_quotas),
        ApiKey::AlterClientQuotas => audited(cx, body, handlers::quotas::alter_client_quotas),
        ApiKey::DescribeUserScramCredentials => {
            simple(cx, body, handlers::credentials::describe_user_scram_credentials)
        }
        ApiKey::AlterUserScramCredentials => {
            audited(cx, body, handlers::credentials::alter_user_scram_credentials)
        }
        ApiKey::SaslAuthenticate => raw(cx, body, handlers::sasl::sasl_authenticate),
        ApiKey::CreateDelegationToken => audited(cx, body, handlers::delegation_tokens::create),
        ApiKey::RenewDelegationToken => detached(cx, body, handlers::delegation_tokens::renew),
        ApiKey::ExpireDelegationToken => detached(cx, body, handlers::delegation_tokens::expire),
        ApiKey::DescribeDelegationToken => simple(cx, body, handlers::delegation_tokens::describe),
        ApiKey::AlterReplicaLogDirs => simple(cx, body, handlers::log_dirs::alter_replica_log_dirs),
        ApiKey::DescribeLogDirs => simple(cx, body, handlers::log_dirs::describe_log_dirs),
        ApiKey::ElectLeaders => audited(cx, body, handlers::leadership::elect_leaders),
        ApiKey::DescribeQuorum => simple(cx, body, handlers::leadership::describe_quorum),
        ApiKey::AddRaftVoter => audited(cx, body, handlers::voters::add_raft_voter),
        ApiKey::RemoveRaftVoter => audited(cx, body, handlers::voters::remove_raft_voter),
        ApiKey::UnregisterController => audited(cx, body, handlers::voters::unregister_controller),
        ApiKey::UpdateFeatures => audited(cx, body, handlers::membership::update_features),
        ApiKey::UnregisterBroker => audited(cx, body, handlers::membership::unregister_broker),
        ApiKey::GetTelemetrySubscriptions => {
            simple(cx, body, handlers::telemetry::get_telemetry_subscriptions)
        }
        ApiKey::PushTelemetry => simple(cx, body, handlers::telemetry::push_telemetry),
        ApiKey::ListConfigResources => simple(cx, body, handlers::configs::list_config_resources),
        ApiKey::StreamsGroupHeartbeat => simple(cx, body, handlers::streams_groups::heartbeat),
        ApiKey::StreamsGroupDescribe => simple(cx, body, handlers::streams_groups::describe),
        ApiKey::StreamsGroupTopologyDescriptionUpdate => {
            simple(cx, body, handlers::streams_groups::update_description)
        }
        ApiKey::DescribeTopicPartitions => {
            simple(cx, body, handlers::topic_partitions::describe_topic_partitions)
        }
        ApiKey::DescribeLinks => simple(cx, body, handlers::links::describe_links),
        _ => decode_share(cx, body),
    }
}
