//! The context passed to every handler.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headrace_access::{Operation, Quota, QuotaType, Resource, Target};
use headrace_cluster::controller::SizeLimits;
use headrace_cluster::image::{Image, NodeInfo};
use headrace_cluster::{
    Isolation, LeaderInfo, Node, NodeId, PartitionError, PartitionHandle, ReadResult,
};
use headrace_coordinators::Caller;
use headrace_wire::messages::ResponseHeader;
use headrace_wire::{api, ApiKey, CollectOrdered, EncodeError, ErrorCode, Message, Str, Writer};

use crate::activity::ThrottledClient;
use crate::broker::Broker;
use crate::error::{error_code, ApiError};
use crate::net::{MemoryLease, Reply};
use crate::session::Session;

#[derive(Clone)]
pub(crate) struct RequestContext {
    pub broker: Arc<Broker>,
    pub session: Arc<Session>,
    pub api: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: Option<Str>,
    /// Request size in bytes.
    pub size: usize,
    pub arrived: Instant,
}

impl RequestContext {
    pub fn node(&self) -> &Node {
        &self.broker.node
    }

    pub fn image(&self) -> Arc<Image> {
        self.broker.node.image()
    }

    /// Shorthand for [`Session::authorize`].
    pub fn authorize(&self, op: Operation, resource: Resource<'_>) -> Result<(), ErrorCode> {
        self.session.authorize(self.api, op, resource)
    }

    /// Shorthand for [`Session::authorize_one_of`].
    pub fn authorize_one_of(
        &self,
        permissions: &[(Operation, Resource<'_>)],
    ) -> Result<(), ErrorCode> {
        self.session.authorize_one_of(self.api, permissions)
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

    /// Describing a group requires DESCRIBE on all of its topics.
    pub fn authorize_group_topics<'a>(
        &self,
        topics: impl Iterator<Item = &'a str>,
    ) -> Result<(), ApiError> {
        let topics: BTreeSet<&str> = topics.collect_set();
        self.authorize_topics(Operation::Describe, topics).map_err(|code| {
            ApiError::new(code, "not authorized to describe all topics that this group consumes")
        })
    }

    /// Shorthand for [`Session::audit`].
    pub fn audit(&self, op: Operation, target: Target, outcome: ErrorCode) {
        self.session.audit(self.api, op, target, outcome, None);
    }

    /// Shorthand for [`Session::is_allowed`].
    pub fn is_allowed(&self, op: Operation, resource: Resource<'_>) -> bool {
        self.session.is_allowed(op, resource)
    }

    /// Runs a blocking disk read off the network threads.
    pub async fn on_disk<T: Send + 'static>(&self, read: impl FnOnce() -> T + Send + 'static) -> T {
        self.broker.disk.run(self.session.peer.address.ip(), read).await
    }

    /// Reads a replica's committed batches; see [`PartitionHandle::read_replica`]. Cached data is
    /// returned immediately, while disk reads go through the fair queue. Returns `None` until
    /// [`PartitionHandle::download`] has fetched records that are only in the bucket.
    pub async fn read(
        &self,
        handle: &PartitionHandle,
        offset: i64,
        max_bytes: usize,
        isolation: Isolation,
    ) -> Result<Option<ReadResult>, PartitionError> {
        let local = match handle.read_cached(offset, max_bytes, isolation).transpose() {
            Some(read) => read,
            None => {
                let handle = handle.clone();
                self.on_disk(move || handle.read_replica(offset, max_bytes, isolation)).await
            }
        };
        match local {
            Err(PartitionError::Evicted) => {
                handle.try_read_remote(offset, max_bytes, isolation).transpose()
            }
            local => local.map(Some),
        }
    }

    /// Returns the wire value of `error` and counts it in the metrics.
    pub fn code(&self, error: ErrorCode) -> i16 {
        if error != ErrorCode::None {
            self.broker.metrics.error(self.api, error);
            self.session.retries.note_error();
        }
        error.code()
    }

    /// Counts an error code in a coordinator's response.
    pub fn count_error(&self, code: i16) {
        if code != ErrorCode::None.code() {
            self.code(error_code(code));
        }
    }

    /// Returns the listener name, which selects the advertised addresses.
    pub fn listener(&self) -> &str {
        &self.session.peer.listener
    }

    /// Returns the client's identity for the group coordinator.
    pub fn caller(&self) -> Caller {
        Caller {
            api_version: self.version,
            client_id: self.client_id.as_ref().map(Str::detach).unwrap_or_default(),
            client_host: Str::from(format!("/{}", self.session.peer.address.ip())),
            topic_filter: None,
        }
    }

    /// Records a rebalance if a successful response advances a member's generation or epoch.
    pub fn record_epoch(&self, group: &str, error_code: i16, previous: i32, epoch: i32) {
        if error_code == ErrorCode::None.code() && epoch > previous {
            self.broker.activity.record_epoch(group, epoch, self.session.principal().name());
        }
    }

    /// Returns the user name and client ID that quotas are keyed by.
    fn quota_identity(&self) -> (&str, &str) {
        (self.session.principal().name(), self.client_id.as_deref().unwrap_or_default())
    }

    /// Returns the client's quota of this type, if any.
    pub fn quota(&self, quota_type: QuotaType) -> Option<Quota> {
        if self.session.is_node() {
            return None;
        }
        self.session.quota(&self.image(), quota_type, self.quota_identity().1)
    }

    /// Records quota usage and returns `throttle_time_ms`. The connection is muted for that time.
    pub fn record_usage(&self, quota_type: QuotaType, amount: f64) -> i32 {
        let Some(limit) = self.quota(quota_type) else { return 0 };
        let (user, client_id) = self.quota_identity();
        let quotas = &self.broker.quotas;
        let delay = quotas.record((quota_type, limit), (user, client_id), amount, Instant::now());
        if !delay.is_zero() && self.api == ApiKey::Fetch {
            let client = ThrottledClient {
                user: user.to_owned(),
                client_id: client_id.to_owned(),
                host: self.session.peer.address.ip(),
                quota: quota_type.key(),
                limit: limit.rate.ceil() as u64,
            };
            self.broker.activity.record_throttle(client, delay);
        }
        self.throttle(delay)
    }

    /// Returns whether the client would be throttled even without further usage.
    pub fn is_over_quota(&self, quota_type: QuotaType) -> bool {
        self.quota(quota_type).is_some_and(|limit| {
            let (quota, client) = ((quota_type, limit), self.quota_identity());
            self.broker.quotas.record(quota, client, 0.0, Instant::now()).as_millis() > 0
        })
    }

    /// Returns the largest response that the client's quota allows.
    pub fn burst(&self, quota_type: QuotaType) -> usize {
        self.quota(quota_type).map_or(usize::MAX, |limit| limit.burst() as usize)
    }

    /// Charges the creation or deletion of `partitions` to the controller mutation quota.
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED` if the quota is exhausted and the request version is at least
    /// `strict_since`.
    pub fn charge_mutations(&self, partitions: usize, strict_since: i16) -> Result<(), ErrorCode> {
        let Some(limit) = self.quota(QuotaType::Mutations) else { return Ok(()) };
        let delay = self.broker.quotas.charge_mutations(
            limit,
            self.quota_identity(),
            partitions as f64,
            Instant::now(),
        );
        match delay.is_zero() || self.version < strict_since {
            true => Ok(()),
            false => Err(ErrorCode::ThrottlingQuotaExceeded),
        }
    }

    /// Applies the controller mutation throttle and returns `throttle_time_ms`.
    pub fn throttle_mutations(&self) -> i32 {
        let Some(limit) = self.quota(QuotaType::Mutations) else { return 0 };
        self.throttle(self.broker.quotas.charge_mutations(
            limit,
            self.quota_identity(),
            0.0,
            Instant::now(),
        ))
    }

    fn throttle(&self, delay: Duration) -> i32 {
        if !delay.is_zero() {
            self.session.mute(delay);
            self.broker.metrics.throttled(delay);
        }
        i32::try_from(delay.as_millis()).unwrap_or(i32::MAX)
    }

    /// Returns the node if it appears reachable for clients of this listener.
    pub fn reachable<'i>(&self, image: &'i Image, node: NodeId) -> Option<&'i NodeInfo> {
        let info = image.node(node)?;
        (self.node().is_advertised(node) && info.listener(self.listener()).is_some())
            .then_some(&**info)
    }

    /// Returns the partition's leader if it is alive as far as this node knows.
    pub fn live_leader(&self, group: u64) -> Option<LeaderInfo> {
        self.node().leader(group).filter(|info| self.node().is_alive(info.leader))
    }

    /// Returns the latest known leader epoch, even if that leader is down, or -1. Clients discard
    /// metadata with an older epoch than they have already seen.
    pub fn last_epoch(&self, group: u64) -> i32 {
        self.node().last_epoch(group).unwrap_or(-1)
    }

    /// Returns the limits used to validate maximum batch size settings.
    pub fn sizes<'i>(&self, image: &'i Image) -> SizeLimits<'i> {
        SizeLimits { image, request_max_bytes: self.broker.config.socket_request_max_bytes }
    }

    /// Returns the nodes that new replicas should not be placed on.
    pub fn dead_nodes(&self, image: &Image) -> Vec<NodeId> {
        image.nodes().map(|n| n.id).filter(|&id| !self.node().is_alive(id)).collect()
    }

    /// Reserves up to `max_bytes` of response memory, waiting until some is available.
    pub async fn reserve_response_memory(&self, max_bytes: usize) -> MemoryLease {
        let max_bytes = max_bytes.min(self.session.peer.send_window.bytes());
        self.broker.response_memory.acquire(self.session.memory_account(), max_bytes).await
    }

    /// Encodes a response. `lease` is released once it has been written to the socket.
    pub fn reply<M: Message>(&self, response: &M, lease: MemoryLease) -> Reply {
        self.reply_with(&|out| response.encode(out, self.version), lease)
    }

    fn reply_with(
        &self,
        encode: &dyn Fn(&mut Writer) -> Result<(), EncodeError>,
        lease: MemoryLease,
    ) -> Reply {
        let frame = || -> Result<_, EncodeError> {
            let mut out = Writer::new();
            let header = ResponseHeader { correlation_id: self.correlation_id };
            header.encode(&mut out, api::response_header_version(self.api, self.version))?;
            encode(&mut out)?;
            out.into_frame()
        };
        self.broker.metrics.request_completed(self.api, self.arrived.elapsed());
        match frame() {
            Ok(chunks) => Reply::Send(chunks, lease),
            Err(error) => {
                // This is a server bug. The client only sees the connection close, so log the
                // cause.
                let (api, version) = (self.api.name(), self.version);
                tracing::error!(api, version, %error, "failed to encode response");
                Reply::Close(format!("failed to encode {api} v{version} response"))
            }
        }
    }
}
