//! From a frame to its handler: header, version rules, decoding.
//!
//! Edges as in Apache Kafka: an ApiVersions request of an unknown version is answered in version
//! 0 with error 35 (KIP-511); any other key or version that is not served ends the connection.

use std::future::{poll_fn, Future};
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use headrace_cluster::BoxFuture;
use headrace_wire::messages::RequestHeader;
use headrace_wire::{api, ApiKey, DecodeError, ErrorCode, Reader, Request};
use tokio::sync::watch;

use crate::audit::Audited;
use crate::behalf::{self, Neighbours, Sessions, User};
use crate::context::{Broker, Context};
use crate::handlers as on;
use crate::login::Login;
use crate::net::{Answer, Call, Peer, Reply, Service, Share};
use crate::peers::{without_length, AnswersNodes};
use crate::quotas::Used;
use crate::session::Session;

/// How often a starting node is looked at: who sees it ready elsewhere may connect at once.
const READY_LOOK_EVERY: Duration = Duration::from_millis(5);
/// The listener that metrics count other nodes' questions under.
const NODES: &str = "nodes";
/// While the node is not ready, the log says so this often.
const READY_REPORT_EVERY: Duration = Duration::from_secs(30);

/// The Kafka API over one node.
pub(crate) struct KafkaService {
    broker: Arc<Broker>,
    nodes: OnceLock<Arc<Session>>,
    users: Sessions,
    closing: watch::Sender<bool>,
}

impl KafkaService {
    pub fn new(broker: Arc<Broker>) -> Self {
        let closing = watch::channel(false).0;
        KafkaService { broker, nodes: OnceLock::new(), users: Sessions::default(), closing }
    }

    /// The session of what other nodes ask.
    fn node_session(&self) -> Arc<Session> {
        let open = || {
            let peer = self.without_connection([127, 0, 0, 1].into(), NODES);
            let metrics = self.broker.metrics.clone();
            Arc::new(Session::open(peer, None, None, &self.broker.names, metrics))
        };
        Arc::clone(self.nodes.get_or_init(open))
    }

    /// The other end of what comes by no connection of ours.
    fn without_connection(&self, address: IpAddr, listener: &str) -> Peer {
        Peer {
            connection: 0,
            address: (address, 0).into(),
            listener: Arc::from(listener),
            closing: self.closing.subscribe(),
            pace: Arc::default(),
            subject: None,
        }
    }

    /// The session of who asks through another node, or through another port of this one. Users are
    /// told addresses as clients of the first listener are.
    fn asking(&self, user: Option<User>) -> Result<Arc<Session>, String> {
        let Some(user) = user else { return Ok(self.node_session()) };
        let first = self.broker.config.listeners.first().map_or("", |listener| &listener.name);
        self.users.of(&user, &self.broker, |host| self.without_connection(host, first))
    }

    /// Reads the header, picks the handler, decodes the body. Tells also whether the request may
    /// run beside its neighbours.
    fn route(&self, session: &Arc<Session>, frame: Bytes) -> Result<(Answer, bool), String> {
        let Some((key, version, correlation_id)) = peek(&frame) else {
            return Err("the frame is too short for a request header".to_owned());
        };
        let api = ApiKey::try_from(key).map_err(|key| format!("API key {key} does not exist"))?;
        session.admits(api, &self.broker.node.image())?;
        let mut cx = Context {
            broker: Arc::clone(&self.broker),
            session: Arc::clone(session),
            api,
            version,
            correlation_id,
            client_id: None,
            size: frame.len(),
            arrived: Instant::now(),
        };
        if !api::is_answered(api, version) {
            if api == ApiKey::ApiVersions {
                cx.version = 0;
                let answer = Box::pin(async move {
                    let response = on::api_versions::unsupported(&cx);
                    cx.reply(&response, Share::default())
                });
                return Ok((answer, false));
            }
            return Err(format!("{api} v{version} is not served"));
        }
        let mut body = Reader::new(frame);
        let malformed = |error: DecodeError| format!("malformed {api} v{version}: {error}");
        let header_version = api::request_header_version(api, version);
        let header = RequestHeader::decode(&mut body, header_version).map_err(malformed)?;
        cx.client_id = header.client_id;
        // only produce requests overlap: anything else sees the effects of what came before it
        let overlaps = api == ApiKey::Produce && on::produce::overlaps(version, &body);
        let metered = cx.limit(Used::Processing).map(|_| cx.clone());
        let answer = decode(cx, &mut body).map_err(malformed)?;
        let answer = match metered {
            Some(cx) => Box::pin(meter(cx, answer)),
            None => answer,
        };
        Ok((answer, overlaps))
    }
}

/// The same answer, with the time that it takes counted for its client.
async fn meter(cx: Context, mut answer: Answer) -> Reply {
    let mut busy = Duration::ZERO;
    let reply = poll_fn(|task| {
        let begun = Instant::now();
        let polled = answer.as_mut().poll(task);
        busy += begun.elapsed();
        polled
    });
    let reply = reply.await;
    cx.spend(Used::Processing, 100.0 * busy.as_secs_f64());
    reply
}

/// The part of a frame that a retry repeats: everything after the correlation id. `None` for
/// requests that carry records, where one failing partition must not slow down the others.
fn retry_key(frame: &Bytes) -> Option<Bytes> {
    let api = ApiKey::try_from(peek(frame)?.0).ok()?;
    (!matches!(api, ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch)).then(|| frame.slice(8..))
}

/// Mutes the connection briefly if its client keeps repeating this request although it fails.
async fn pace_retries(session: Arc<Session>, body: Bytes, answer: Answer) -> Reply {
    session.retries.begin();
    let reply = answer.await;
    if let Some(backoff) = session.retries.finish(&body, Instant::now()) {
        session.pause(backoff);
    }
    reply
}

/// Key, version and correlation id, which every version of the header starts with.
fn peek(frame: &Bytes) -> Option<(i16, i16, i32)> {
    let &[k0, k1, v0, v1, c0, c1, c2, c3] = frame.first_chunk()?;
    let (key, version) = (i16::from_be_bytes([k0, k1]), i16::from_be_bytes([v0, v1]));
    Some((key, version, i32::from_be_bytes([c0, c1, c2, c3])))
}

impl AnswersNodes for KafkaService {
    fn answer(self: Arc<Self>, frame: Bytes) -> BoxFuture<Result<Bytes, String>> {
        Box::pin(async move {
            if let Some(question) = Neighbours::question(&frame) {
                return self.broker.neighbours.ask(question).await;
            }
            let (user, frame) = User::split(frame)?;
            let session = self.asking(user)?;
            let (answer, _) = self.route(&session, frame)?;
            let answer = answer.await;
            behalf::hold_up(&session).await;
            match answer {
                Reply::Send(chunks, _) | Reply::Last(chunks, _) => Ok(without_length(chunks)),
                Reply::Close(why) => Err(why),
                Reply::Nothing => Err("the request has no answer".to_owned()),
            }
        })
    }
}

impl Service for KafkaService {
    type Session = Session;

    /// A client that is let in before the node knows its cluster would be told that topics do not
    /// exist, which some take for final.
    async fn ready(&self) {
        let node = &self.broker.node;
        let mut reported = Instant::now();
        while !node.is_ready() {
            if reported.elapsed() >= READY_REPORT_EVERY {
                tracing::info!("the node is not ready: kafka clients have to wait");
                reported = Instant::now();
            }
            tokio::time::sleep(READY_LOOK_EVERY).await;
        }
    }

    fn open(&self, peer: Peer) -> Arc<Session> {
        let metrics = self.broker.metrics.clone();
        let listeners = &self.broker.config.listeners;
        let listener = listeners.iter().find(|one| one.name == *peer.listener);
        let ways = listener.map_or(&[][..], |listener| &listener.sasl);
        let login = (!ways.is_empty()).then(|| Login::new(ways));
        let access = Some(Arc::clone(&self.broker.access));
        Arc::new(Session::open(peer, access, login, &self.broker.names, metrics))
    }

    fn is_known(&self, session: &Session) -> bool {
        session.is_known()
    }

    fn call(&self, session: &Arc<Session>, frame: Bytes) -> Call {
        if session.login.as_ref().is_some_and(Login::is_bare) {
            let answer =
                on::sasl::bare_message(Arc::clone(&self.broker), Arc::clone(session), frame);
            return Call::Run { answer: Box::pin(answer), overlaps: false };
        }
        let body = retry_key(&frame);
        match self.route(session, frame) {
            Ok((mut answer, overlaps)) => {
                if let Some(body) = body {
                    answer = Box::pin(pace_retries(Arc::clone(session), body, answer));
                }
                Call::Run { answer, overlaps }
            }
            Err(reason) => {
                self.broker.metrics.refused();
                Call::Close(reason)
            }
        }
    }

    fn paused(&self, session: &Session) -> Option<Instant> {
        session.paused()
    }

    fn holds_up(&self, address: IpAddr) -> Duration {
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

/// A handler that makes one response of one request.
fn simple<Q, F, A>(cx: Context, body: &mut Reader, handler: F) -> Result<Answer, DecodeError>
where
    Q: Request + Send + 'static,
    Q::Response: Send,
    F: FnOnce(Context, Q) -> A + Send + 'static,
    A: Future<Output = Q::Response> + Send,
{
    let request = Q::decode(body, cx.version)?;
    Ok(Box::pin(async move {
        let response = handler(cx.clone(), request).await;
        cx.reply(&response, Share::default())
    }))
}

/// A handler that writes audit events. It runs in a task of its own, so that a client cannot keep a
/// change out of the audit log by disconnecting before the response.
fn detached<Q, F, A>(cx: Context, body: &mut Reader, handler: F) -> Result<Answer, DecodeError>
where
    Q: Request + Send + 'static,
    Q::Response: Send,
    F: FnOnce(Context, Q) -> A + Send + 'static,
    A: Future<Output = Q::Response> + Send,
{
    let (broker, session) = (Arc::clone(&cx.broker), Arc::clone(&cx.session));
    let answer = simple(cx, body, handler)?;
    Ok(Box::pin(async move {
        if !session.is_audited() {
            return answer.await;
        }
        let slot = Arc::clone(&broker.access.audit.pending_changes).acquire_owned().await;
        let task = tokio::spawn(async move {
            let _slot = slot;
            answer.await
        });
        task.await.unwrap_or_else(|error| Reply::Close(error.to_string()))
    }))
}

/// A handler that changes the cluster. The outcome is audited once the response is known.
fn audited<Q, F, A>(cx: Context, body: &mut Reader, handler: F) -> Result<Answer, DecodeError>
where
    Q: Audited + Clone + Send + 'static,
    Q::Response: Send,
    F: FnOnce(Context, Q) -> A + Send + 'static,
    A: Future<Output = Q::Response> + Send,
{
    detached(cx, body, |cx: Context, request: Q| async move {
        let copy = cx.session.is_audited().then(|| request.clone());
        let response = handler(cx.clone(), request).await;
        for (target, code) in copy.iter().flat_map(|request| request.outcomes(&response)) {
            let outcome = ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError);
            cx.audit(Q::OPERATION, target, outcome);
        }
        response
    })
}

/// A handler that tells clients where to go. A node that is cut off says what it knew, and ends the
/// connection: its client asks another node next, where it would stay with this one for as long as
/// that answers.
fn guide<Q, F, A>(cx: Context, body: &mut Reader, handler: F) -> Result<Answer, DecodeError>
where
    Q: Request + Send + 'static,
    Q::Response: Send,
    F: FnOnce(Context, Q) -> A + Send + 'static,
    A: Future<Output = Q::Response> + Send,
{
    let node = cx.node().clone();
    let answer = simple(cx, body, handler)?;
    Ok(Box::pin(async move {
        let reply = answer.await;
        match node.is_in_touch() {
            true => reply,
            false => reply.and_end(),
        }
    }))
}

/// A handler that answers itself: it may leave the answer out or charge it to a budget.
fn whole<Q, F, A>(cx: Context, body: &mut Reader, handler: F) -> Result<Answer, DecodeError>
where
    Q: Request + Send + 'static,
    F: FnOnce(Context, Q) -> A + Send + 'static,
    A: Future<Output = Reply> + Send,
{
    let request = Q::decode(body, cx.version)?;
    Ok(Box::pin(async move { handler(cx, request).await }))
}

/// As [`decode`], for share groups.
fn share(cx: Context, body: &mut Reader) -> Result<Answer, DecodeError> {
    use on::{share_fetch, share_groups};
    match cx.api {
        ApiKey::ShareGroupHeartbeat => simple(cx, body, share_groups::share_group_heartbeat),
        ApiKey::ShareGroupDescribe => simple(cx, body, share_groups::share_group_describe),
        ApiKey::ShareFetch => whole(cx, body, share_fetch::share_fetch),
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
            tracing::error!(
                api = other.name(),
                "the table of served APIs names it, no handler does"
            );
            Err(DecodeError::Version { message: "request", version: cx.version })
        }
    }
}

/// Decodes the request and pairs it with its handler. Bytes after the last field are ignored, as
/// Apache Kafka ignores them.
fn decode(cx: Context, body: &mut Reader) -> Result<Answer, DecodeError> {
    match cx.api {
        ApiKey::Produce => whole(cx, body, on::produce::produce),
        ApiKey::Fetch => whole(cx, body, on::fetch::fetch),
        ApiKey::ListOffsets => simple(cx, body, on::list_offsets::list_offsets),
        ApiKey::Metadata => guide(cx, body, on::metadata::metadata),
        ApiKey::OffsetCommit => simple(cx, body, on::groups::offset_commit),
        ApiKey::OffsetFetch => simple(cx, body, on::groups::offset_fetch),
        ApiKey::FindCoordinator => guide(cx, body, on::groups::find_coordinator),
        ApiKey::JoinGroup => simple(cx, body, on::groups::join_group),
        ApiKey::Heartbeat => simple(cx, body, on::groups::heartbeat),
        ApiKey::LeaveGroup => simple(cx, body, on::groups::leave_group),
        ApiKey::SyncGroup => simple(cx, body, on::groups::sync_group),
        ApiKey::DescribeGroups => simple(cx, body, on::groups::describe_groups),
        ApiKey::ListGroups => simple(cx, body, on::groups::list_groups),
        ApiKey::DeleteGroups => audited(cx, body, on::groups::delete_groups),
        ApiKey::SaslHandshake => whole(cx, body, on::sasl::sasl_handshake),
        ApiKey::ApiVersions => simple(cx, body, on::api_versions::api_versions),
        ApiKey::CreateTopics => audited(cx, body, on::topics::create_topics),
        ApiKey::DeleteTopics => audited(cx, body, on::topics::delete_topics),
        ApiKey::CreatePartitions => audited(cx, body, on::topics::create_partitions),
        ApiKey::DeleteRecords => audited(cx, body, on::delete_records::delete_records),
        ApiKey::InitProducerId => simple(cx, body, on::producer::init_producer_id),
        ApiKey::AddPartitionsToTxn => simple(cx, body, on::transactions::add_partitions_to_txn),
        ApiKey::AddOffsetsToTxn => simple(cx, body, on::transactions::add_offsets_to_txn),
        ApiKey::EndTxn => simple(cx, body, on::transactions::end_txn),
        ApiKey::WriteTxnMarkers => audited(cx, body, on::txn_markers::write_txn_markers),
        ApiKey::TxnOffsetCommit => simple(cx, body, on::txn_offsets::txn_offset_commit),
        ApiKey::DescribeProducers => simple(cx, body, on::txn_admin::describe_producers),
        ApiKey::DescribeTransactions => simple(cx, body, on::txn_admin::describe_transactions),
        ApiKey::ListTransactions => simple(cx, body, on::txn_admin::list_transactions),
        ApiKey::OffsetForLeaderEpoch => simple(cx, body, on::epochs::offset_for_leader_epoch),
        ApiKey::DescribeConfigs => simple(cx, body, on::configs::describe_configs),
        ApiKey::AlterConfigs => detached(cx, body, on::configs::alter_configs),
        ApiKey::IncrementalAlterConfigs => {
            detached(cx, body, on::configs::incremental_alter_configs)
        }
        ApiKey::OffsetDelete => audited(cx, body, on::consumer_groups::offset_delete),
        ApiKey::ConsumerGroupHeartbeat => simple(cx, body, on::consumer_groups::heartbeat),
        ApiKey::ConsumerGroupDescribe => simple(cx, body, on::consumer_groups::describe),
        ApiKey::DescribeCluster => guide(cx, body, on::metadata::describe_cluster),
        _ => operate(cx, body),
    }
}

/// What operators' tools ask for: replicas, rules, folders, nodes, telemetry.
fn operate(cx: Context, body: &mut Reader) -> Result<Answer, DecodeError> {
    match cx.api {
        ApiKey::AlterPartitionReassignments => {
            audited(cx, body, on::reassignments::alter_partition_reassignments)
        }
        ApiKey::ListPartitionReassignments => {
            simple(cx, body, on::reassignments::list_partition_reassignments)
        }
        ApiKey::DescribeAcls => simple(cx, body, on::acls::describe_acls),
        ApiKey::CreateAcls => audited(cx, body, on::acls::create_acls),
        ApiKey::DeleteAcls => audited(cx, body, on::acls::delete_acls),
        ApiKey::DescribeClientQuotas => simple(cx, body, on::quotas::describe_client_quotas),
        ApiKey::AlterClientQuotas => audited(cx, body, on::quotas::alter_client_quotas),
        ApiKey::DescribeUserScramCredentials => {
            simple(cx, body, on::credentials::describe_user_scram_credentials)
        }
        ApiKey::AlterUserScramCredentials => {
            audited(cx, body, on::credentials::alter_user_scram_credentials)
        }
        ApiKey::SaslAuthenticate => whole(cx, body, on::sasl::sasl_authenticate),
        ApiKey::CreateDelegationToken => audited(cx, body, on::delegation_tokens::create),
        ApiKey::RenewDelegationToken => detached(cx, body, on::delegation_tokens::renew),
        ApiKey::ExpireDelegationToken => detached(cx, body, on::delegation_tokens::expire),
        ApiKey::DescribeDelegationToken => simple(cx, body, on::delegation_tokens::describe),
        ApiKey::AlterReplicaLogDirs => simple(cx, body, on::log_dirs::alter_replica_log_dirs),
        ApiKey::DescribeLogDirs => simple(cx, body, on::log_dirs::describe_log_dirs),
        ApiKey::ElectLeaders => audited(cx, body, on::leadership::elect_leaders),
        ApiKey::DescribeQuorum => simple(cx, body, on::leadership::describe_quorum),
        ApiKey::AddRaftVoter => audited(cx, body, on::voters::add_raft_voter),
        ApiKey::RemoveRaftVoter => audited(cx, body, on::voters::remove_raft_voter),
        ApiKey::UpdateFeatures => audited(cx, body, on::membership::update_features),
        ApiKey::UnregisterBroker => audited(cx, body, on::membership::unregister_broker),
        ApiKey::GetTelemetrySubscriptions => {
            simple(cx, body, on::telemetry::get_telemetry_subscriptions)
        }
        ApiKey::PushTelemetry => simple(cx, body, on::telemetry::push_telemetry),
        ApiKey::ListConfigResources => simple(cx, body, on::configs::list_config_resources),
        ApiKey::StreamsGroupHeartbeat => simple(cx, body, on::streams_groups::heartbeat),
        ApiKey::StreamsGroupDescribe => simple(cx, body, on::streams_groups::describe),
        ApiKey::DescribeTopicPartitions => {
            simple(cx, body, on::topic_partitions::describe_topic_partitions)
        }
        _ => share(cx, body),
    }
}
