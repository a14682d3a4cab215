//! What every handler gets: the node, the session, and how to answer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headrace_cluster::controller::Sizes;
use headrace_cluster::image::{Image, NodeInfo};
use headrace_cluster::{
    controller, ControllerError, Isolation, LeaderInfo, Node, NodeId, PartitionError,
    PartitionHandle, ReadResult,
};
use headrace_env::Env;
use headrace_wire::messages::ResponseHeader;
use headrace_wire::{api, ApiKey, EncodeError, ErrorCode, Message, Str, Writer};

use crate::access::{Access, Names, Operation, Resource};
use crate::audit::{Actor, Target};
use crate::behalf::Neighbours;
use crate::config::ServerConfig;
use crate::coordinator::{Caller, Coordinators, Transactions};
use crate::disk::DiskReads;
use crate::fetch_sessions::FetchSessions;
use crate::handlers::schema_checks::SchemaChecks;
use crate::login::{HttpLogins, LoginThrottle, Tokens, Users};
use crate::metrics::Metrics;
use crate::net::{Answers, Rarely, Reply, Share};
use crate::peers::Peers;
use crate::producer_ids::ProducerIds;
use crate::quotas::{Limit, Quotas, Used};
use crate::session::Session;
use crate::share::Shares;
use crate::telemetry::Telemetry;

/// One node's Kafka server: what all connections share.
pub(crate) struct Broker {
    pub node: Node,
    pub coordinators: Coordinators,
    pub shares: Arc<Shares>,
    pub transactions: Transactions,
    pub peers: Peers,
    pub config: ServerConfig,
    pub metrics: Metrics,
    pub producer_ids: ProducerIds,
    pub schema_checks: SchemaChecks,
    pub telemetry: Telemetry,
    pub fetch_sessions: FetchSessions,
    /// Memory of fetched records on their way out.
    pub answers: Answers,
    pub disk: Arc<DiskReads>,
    pub users: Users,
    /// Whose tokens count, too.
    pub tokens: Tokens,
    /// Whom certificates stand for.
    pub names: Names,
    pub login_throttle: LoginThrottle,
    pub http_logins: HttpLogins,
    pub quotas: Quotas,
    pub access: Arc<Access>,
    pub neighbours: Neighbours,
    pub refused_logins: Rarely,
    pub env: Env,
}

impl Broker {
    /// Counts a login that failed, and leaves a line now and then.
    pub fn refuse_login(&self, who: Actor<'_>, why: &str) {
        self.metrics.login_refused();
        self.access.audit.login(who, Some(why));
        let Actor { host, door: listener, .. } = who;
        if let Some(more) = self.refused_logins.allow() {
            tracing::info!(%host, listener, more, "login refused: {why}");
        }
    }
}

/// One request's surroundings.
#[derive(Clone)]
pub(crate) struct Context {
    pub broker: Arc<Broker>,
    pub session: Arc<Session>,
    pub api: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: Option<Str>,
    /// Bytes of the request.
    pub size: usize,
    pub arrived: Instant,
}

/// A refusal in words, for the responses that carry a message.
pub(crate) struct Refusal {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl Refusal {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Refusal { code, message: Some(message.into()) }
    }

    /// The message field: our words, or the code's own text.
    pub fn text(&self) -> Option<Str> {
        let own = self.message.as_deref().unwrap_or_else(|| self.code.text());
        Some(Str::from(own))
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Self {
        Refusal { code, message: None }
    }
}

impl Context {
    pub fn node(&self) -> &Node {
        &self.broker.node
    }

    pub fn image(&self) -> Arc<Image> {
        self.broker.node.image()
    }

    /// Shorthand of [`Session::authorize`].
    pub fn authorize(&self, op: Operation, resource: Resource<'_>) -> Result<(), ErrorCode> {
        self.session.authorize(self.api, op, resource)
    }

    /// Shorthand of [`Session::authorize_one_of`].
    pub fn authorize_one_of(&self, rights: &[(Operation, Resource<'_>)]) -> Result<(), ErrorCode> {
        self.session.authorize_one_of(self.api, rights)
    }

    /// Requires a permission on all of these topics, and reports each one that lacks it.
    pub fn authorize_topics(
        &self,
        op: Operation,
        topics: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<(), ErrorCode> {
        let mut allowed = Ok(());
        for topic in topics {
            allowed = allowed.and(self.authorize(op, Resource::Topic(topic.as_ref())));
        }
        allowed
    }

    /// Shorthand of [`Session::audit`].
    pub fn audit(&self, op: Operation, target: Target, outcome: ErrorCode) {
        self.session.audit(self.api, op, target, outcome, None);
    }

    /// Shorthand of [`Session::may`].
    pub fn may(&self, op: Operation, resource: Resource<'_>) -> bool {
        self.session.may(op, resource)
    }

    /// Runs what may wait for the disk, off the threads that serve sockets.
    pub async fn on_disk<T: Send + 'static>(&self, read: impl FnOnce() -> T + Send + 'static) -> T {
        self.broker.disk.run(self.session.peer.address.ip(), read).await
    }

    /// Reads a replica's committed batches, see [`PartitionHandle::read_replica`]: from memory at
    /// once, else when it is this client's turn at the disk.
    pub async fn read(
        &self,
        handle: &PartitionHandle,
        offset: i64,
        max_bytes: usize,
        isolation: Isolation,
    ) -> Result<ReadResult, PartitionError> {
        if let Some(read) = handle.read_cached(offset, max_bytes, isolation)? {
            return Ok(read);
        }
        let handle = handle.clone();
        self.on_disk(move || handle.read_replica(offset, max_bytes, isolation)).await
    }

    /// The number that a response carries; errors are counted.
    pub fn code(&self, error: ErrorCode) -> i16 {
        if error != ErrorCode::None {
            self.broker.metrics.error(self.api, error);
            self.session.retries.note_error();
        }
        error.code()
    }

    /// Counts an error that a coordinator has put into a response.
    pub fn count(&self, code: i16) {
        if code != ErrorCode::None.code() {
            let error = ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError);
            self.code(error);
        }
    }

    /// The listener's name, by which addresses are given out.
    pub fn listener(&self) -> &str {
        &self.session.peer.listener
    }

    /// Who asks, in the coordinator's terms.
    pub fn caller(&self) -> Caller {
        Caller {
            api_version: self.version,
            client_id: self.client_id.as_ref().map(Str::detach).unwrap_or_default(),
            client_host: Str::from(format!("/{}", self.session.peer.address.ip())),
            topic_filter: None,
        }
    }

    /// User and client id, by which quotas are given.
    fn who(&self) -> (&str, &str) {
        (self.session.principal().name(), self.client_id.as_deref().unwrap_or_default())
    }

    /// The quota that the client has.
    pub fn limit(&self, used: Used) -> Option<Limit> {
        if self.session.is_node() {
            return None;
        }
        self.session.limit(&self.image(), used, self.who().1)
    }

    /// Counts what the request has used. Returns the pause in milliseconds that the response tells;
    /// the connection is not read from meanwhile.
    pub fn spend(&self, used: Used, amount: f64) -> i32 {
        let Some(limit) = self.limit(used) else { return 0 };
        let now = Instant::now();
        self.pause(self.broker.quotas.spend((used, limit), self.who(), amount, now))
    }

    /// The most that a quota lets the client have in one answer.
    pub fn burst(&self, used: Used) -> usize {
        self.limit(used).map_or(usize::MAX, |limit| limit.burst() as usize)
    }

    /// Takes the client's turn to make or delete `partitions`.
    ///
    /// # Errors
    /// It has made too many lately, and its version of the request can be told so.
    pub fn mutate(&self, partitions: usize, told_from: i16) -> Result<(), ErrorCode> {
        let Some(limit) = self.limit(Used::Mutations) else { return Ok(()) };
        let pause = self.broker.quotas.mutate(limit, self.who(), partitions as f64, Instant::now());
        match pause.is_zero() || self.version < told_from {
            true => Ok(()),
            false => Err(ErrorCode::ThrottlingQuotaExceeded),
        }
    }

    /// The pause that changes of partitions have brought, as [`Self::spend`] returns it.
    pub fn pause_for_mutations(&self) -> i32 {
        let Some(limit) = self.limit(Used::Mutations) else { return 0 };
        self.pause(self.broker.quotas.mutate(limit, self.who(), 0.0, Instant::now()))
    }

    fn pause(&self, pause: Duration) -> i32 {
        if !pause.is_zero() {
            self.session.pause(pause);
            self.broker.metrics.throttled(pause);
        }
        i32::try_from(pause.as_millis()).unwrap_or(i32::MAX)
    }

    /// A node that clients of this listener can reach, as far as this one can tell.
    pub fn reachable<'i>(&self, image: &'i Image, node: NodeId) -> Option<&'i NodeInfo> {
        let info = image.node(node)?;
        (self.node().is_known(node) && info.listener(self.listener()).is_some()).then_some(&**info)
    }

    /// The partition's leader if it is alive as far as this node knows.
    pub fn live_leader(&self, group: u64) -> Option<LeaderInfo> {
        self.node().leader(group).filter(|info| self.node().is_alive(info.leader))
    }

    /// The newest epoch that is known of a partition's leaders, alive or not: a client that was
    /// told of a later one takes an answer for outdated. -1: none is.
    pub fn last_epoch(&self, group: u64) -> i32 {
        self.node().leader(group).map_or(-1, |info| info.epoch)
    }

    /// What is known of sizes, for settings of the largest batch.
    pub fn sizes<'i>(&self, image: &'i Image) -> Sizes<'i> {
        Sizes { image, request_max_bytes: self.broker.config.socket_request_max_bytes }
    }

    /// Nodes that new replicas should not be placed on.
    pub fn dead_nodes(&self, image: &Image) -> Vec<NodeId> {
        image.nodes().map(|n| n.id).filter(|&id| !self.node().is_alive(id)).collect()
    }

    /// Memory for an answer with records, at most `most` bytes: waits until there is some.
    pub async fn room(&self, most: usize) -> Share {
        let most = most.min(self.session.peer.pace.bytes());
        self.broker.answers.take(self.session.user(), most).await
    }

    /// A response as bytes; `share` is given back when they are written.
    pub fn reply<M: Message>(&self, response: &M, share: Share) -> Reply {
        let frame = || -> Result<_, EncodeError> {
            let mut out = Writer::new();
            let header = ResponseHeader { correlation_id: self.correlation_id };
            header.encode(&mut out, api::response_header_version(self.api, self.version))?;
            response.encode(&mut out, self.version)?;
            out.into_frame()
        };
        self.broker.metrics.answered(self.api, self.arrived.elapsed());
        match frame() {
            Ok(chunks) => Reply::Send(chunks, share),
            Err(error) => {
                // our own mistake: the client sees a closed connection, we see this line
                let (api, version) = (self.api.name(), self.version);
                tracing::error!(api, version, %error, "response cannot be encoded");
                Reply::Close(format!("no answer to {api} v{version}"))
            }
        }
    }
}

/// What a client is told about a partition's failure.
pub(crate) fn partition_refusal(error: PartitionError) -> Refusal {
    use PartitionError as E;
    match error {
        E::NotLeader { .. } | E::ShuttingDown => ErrorCode::NotLeaderOrFollower.into(),
        E::OutOfRange { .. } => ErrorCode::OffsetOutOfRange.into(),
        E::NotEnoughReplicas => ErrorCode::NotEnoughReplicas.into(),
        E::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend.into(),
        E::TimedOut => ErrorCode::RequestTimedOut.into(),
        E::OutOfOrderSequence => ErrorCode::OutOfOrderSequenceNumber.into(),
        E::InvalidProducerEpoch => ErrorCode::InvalidProducerEpoch.into(),
        E::UnknownProducer => ErrorCode::UnknownProducerId.into(),
        E::InvalidTransaction => ErrorCode::InvalidTxnState.into(),
        E::CoordinatorFenced => ErrorCode::TransactionCoordinatorFenced.into(),
        // It was asked for and came too late: another attempt asks again.
        E::Unverified { .. } => {
            let why = "the partition could not be verified to be part of the transaction";
            Refusal::new(ErrorCode::NotEnoughReplicas, why)
        }
        E::FencedEpoch => ErrorCode::FencedLeaderEpoch.into(),
        // only nodes ask for it
        E::EndMoved => ErrorCode::OffsetOutOfRange.into(),
        E::UnknownEpoch => ErrorCode::UnknownLeaderEpoch.into(),
        E::BatchTooLarge { .. } => Refusal::new(ErrorCode::MessageTooLarge, error.to_string()),
        E::InvalidBatch(why) => Refusal::new(ErrorCode::InvalidRecord, why),
        E::Fenced(why) | E::Storage(why) => Refusal::new(ErrorCode::KafkaStorageError, why),
        E::DiskFull => Refusal::new(ErrorCode::KafkaStorageError, error.to_string()),
        E::Overloaded => {
            Refusal::new(ErrorCode::RequestTimedOut, "too many writes wait for this partition")
        }
    }
}

/// The wire's name for a code of the controller.
pub(crate) fn code_of(code: controller::ErrorCode) -> ErrorCode {
    ErrorCode::try_from(code.0).unwrap_or(ErrorCode::UnknownServerError)
}

/// What a client is told when the controller did not do it.
pub(crate) fn controller_refusal(error: ControllerError) -> Refusal {
    match error {
        ControllerError::Refused(error) => Refusal::new(code_of(error.code), error.message),
        ControllerError::NoLeader => {
            Refusal::new(ErrorCode::NotController, "the cluster has no controller at the moment")
        }
        ControllerError::ShuttingDown => {
            Refusal::new(ErrorCode::NotController, "this node is shutting down")
        }
        ControllerError::TimedOut => {
            Refusal::new(ErrorCode::RequestTimedOut, "the controller did not answer in time")
        }
    }
}
