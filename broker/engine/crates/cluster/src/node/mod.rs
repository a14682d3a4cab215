//! [`Node`], the crate's public interface to the local cluster member.

mod addresses;
mod balance;
mod bootstrap;
mod controller;
mod controller_machine;
mod data_dir;
mod deleted_topics;
mod draining;
mod entries;
mod forced_recovery;
mod health;
mod inner;
mod leaders;
mod lifecycle;
mod liveness;
mod loss_reports;
mod losses;
mod missing_topics;
mod processes;
mod properties;
mod reassign;
mod reconcile;
mod repair;
mod replicas;
mod rescue;
mod rpc_host;
mod shard_threads;
mod shards;
mod space;
mod successor;
mod tasks;
mod throttle;
mod tombstones;
mod topic_metrics;
mod usage;
mod verifications;
mod verify;
mod verify_replica;
mod voters;

use std::sync::Arc;
use std::time::Duration;

use headrace_env::{BoxFuture, Env};
use tokio::sync::{broadcast, oneshot, watch};
use tokio::time::Instant;
use uuid::Uuid;

use crate::clocks::ClusterTime;
use crate::config::NodeConfig;
use crate::controller::balance::{plan_for, BalanceGoal};
use crate::controller::command::Reassignment;
use crate::controller::healing::NodeHealing;
use crate::controller::health::{LostOffsets, MissingTopic};
use crate::controller::{ControllerCommand, ControllerReply};
use crate::error::{ControllerError, ForwardError, NotReady, PartitionError, StartError};
use crate::holds::RetentionHold;
use crate::image::{Image, NodeId, ReplicaGroupId, CONTROLLER_GROUP};
use crate::partition::{LeaderInfo, LeadershipEvent, Offsets, Progress, RecoverableLog};
use crate::rpc::client::RequestError;
pub use crate::rpc::messages::{NodeUsage, ReplicaUsage};
use crate::rpc::messages::{Request, Response};
use crate::runtime::RpcRuntime;
use crate::shard::{Input, PartitionHandle};
use crate::verify::report::Verification;
pub use inner::ForwardHandler;
use inner::Inner;
pub use usage::ClusterUsage;

/// How long [`Node::drain_leadership`] waits for transfers.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a shard may take to close its store.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The identity of a node that has joined a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster_uuid: Uuid,
    pub node_id: NodeId,
    /// The UUID of the data directory.
    pub node_uuid: Uuid,
}

/// A replica on this node, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    pub group: ReplicaGroupId,
    pub offsets: Offsets,
    pub size_bytes: u64,
    /// The leader known to this replica.
    pub leader: Option<NodeId>,
    /// Why it is out of service, if it is.
    pub fenced: Option<String>,
}

/// A node of a cluster. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Node {
    inner: Arc<Inner>,
    /// Kept outside `inner`, because tasks on this runtime hold `inner`.
    _rpc_runtime: Arc<RpcRuntime>,
}

impl Node {
    /// Opens the data directory, binds the RPC port and starts cluster discovery. Returns before
    /// there is a leader; see [`Node::wait_ready`].
    ///
    /// Internal RPC runs on dedicated threads, which stop when the last clone is dropped.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn start(config: NodeConfig, env: Env) -> Result<Node, StartError> {
        config.check()?;
        let runtime = RpcRuntime::start(&env.threads, config.rpc_threads)?;
        let handle = runtime.handle();
        let _context = handle.enter();
        let (inner, listener) = Inner::open(config, env, handle.clone())?;
        shard_threads::start(&inner)?;
        tasks::start(&inner, listener);
        Ok(Node { inner, _rpc_runtime: Arc::new(runtime) })
    }

    /// Returns `None` until the node has joined or bootstrapped a cluster.
    pub fn identity(&self) -> Option<Identity> {
        let identity = self.inner.data_dir.identity();
        Some(Identity {
            cluster_uuid: identity.cluster_uuid?,
            node_id: identity.node_id?,
            node_uuid: identity.node_uuid,
        })
    }

    /// This node's ID, once it has one.
    pub fn node_id(&self) -> Option<NodeId> {
        self.inner.node_id()
    }

    /// Tells this process from others with its identity. For tests.
    pub fn incarnation(&self) -> u64 {
        self.inner.incarnation
    }

    /// Replaces the retention holds of this node's replicas.
    pub fn set_retention_holds(&self, holds: &[RetentionHold]) {
        self.inner.holds.replace(holds);
    }

    pub fn data_dir(&self) -> &std::path::Path {
        &self.inner.config.data_dir
    }

    /// Returns the replication progress of a group's members, as seen by its leader.
    ///
    /// # Errors
    /// `NotLeader` if no leader is known, `TimedOut` if it does not respond.
    pub fn progress(
        &self,
        group: ReplicaGroupId,
    ) -> BoxFuture<'_, Result<Progress, PartitionError>> {
        Box::pin(controller::progress(&self.inner, group))
    }

    /// Returns the bound RPC address, with the actual port if port 0 was configured.
    pub fn rpc_address(&self) -> std::net::SocketAddr {
        self.inner.rpc_address
    }

    /// Waits until the node is ready to serve.
    ///
    /// # Errors
    /// [`NotReady`] on timeout, or immediately if there is a [`Node::failure`].
    pub fn wait_ready(&self, timeout: Duration) -> BoxFuture<'_, Result<(), NotReady>> {
        Box::pin(async move {
            let deadline = Instant::now() + timeout;
            loop {
                let Some(reason) = self.inner.not_ready_reason() else { return Ok(()) };
                if Instant::now() >= deadline || self.inner.health.failure().is_some() {
                    return Err(NotReady(reason));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        })
    }

    /// Returns a permanent failure detected after startup, such as a cluster or node ID mismatch.
    /// The caller should stop the node.
    pub fn failure(&self) -> Option<Arc<StartError>> {
        self.inner.health.failure()
    }

    /// Returns whether the node is registered, a controller is known and no journal has failed.
    pub fn is_ready(&self) -> bool {
        self.inner.not_ready_reason().is_none()
    }

    /// Returns the last reported reason that `node` is degraded, such as a failed or full disk. A
    /// degraded node may still serve some partitions.
    pub fn degraded_reason(&self, node: NodeId) -> Option<String> {
        self.inner.degraded_reason_of(node)
    }

    /// Returns the longest time since any shard finished an iteration. Shards iterate on every
    /// tick, so a large value means that one is stuck.
    pub fn stalled_ms(&self) -> i64 {
        self.inner.shards.stalled_ms(self.inner.monotonic_ms())
    }

    /// Returns the reason this node is degraded, if it is.
    pub fn local_degraded_reason(&self) -> Option<String> {
        self.inner.health.degraded_reason()
    }

    /// Returns the failure that requires a restart, if any.
    pub fn fatal_error(&self) -> Option<String> {
        self.inner.health.fatal_error()
    }

    /// Returns the current metadata snapshot. Cheap.
    pub fn image(&self) -> Arc<Image> {
        self.inner.view.image()
    }

    /// Subscribes to the metadata version.
    pub fn image_changes(&self) -> watch::Receiver<u64> {
        self.inner.view.changes()
    }

    /// Returns the last known leader of a group.
    pub fn leader(&self, group: ReplicaGroupId) -> Option<LeaderInfo> {
        self.inner.leaders.get(group)
    }

    /// Returns the latest leader epoch that this node knows, even without a leader.
    pub fn last_epoch(&self, group: ReplicaGroupId) -> Option<i32> {
        self.inner.last_epoch(group)
    }

    /// Returns a leader's ISR as Apache Kafka would report it, where an election does not shrink
    /// it. A new leader counts its followers only once they have responded.
    pub fn reported_in_sync(
        &self,
        group: ReplicaGroupId,
        info: LeaderInfo,
        replicas: &[NodeId],
    ) -> Vec<NodeId> {
        let mut nodes = self.inner.leaders.former_in_sync(group);
        nodes.retain(|&node| replicas.contains(&node) && self.is_alive(node));
        nodes.extend(info.in_sync.into_iter().chain([info.leader]));
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// Records that a client has asked for a topic that Apache Kafka would create by default.
    pub fn record_missing_topic(&self, topic: &str, client_id: &str) {
        self.inner.missing_topics.record(topic, client_id, self.inner.monotonic_ms());
    }

    /// Returns what [`Node::record_missing_topic`] has recorded recently, on any live node.
    pub fn missing_topics(&self) -> BoxFuture<'_, Vec<MissingTopic>> {
        Box::pin(async move {
            let (inner, image) = (&self.inner, self.image());
            let mut topics = inner.missing_topics.local(&image, inner.monotonic_ms());
            for node in
                inner.missing_topics.peers().into_iter().filter(|&node| inner.is_alive(node))
            {
                let response = inner
                    .request(node, &Request::MissingTopics, loss_reports::HEALTH_TIMEOUT)
                    .await;
                if let Some(Ok(Response::MissingTopics(more))) = response {
                    topics.extend(more);
                }
            }
            topics.sort_unstable();
            topics.dedup();
            topics
        })
    }

    /// Returns the leader of the controller group.
    pub fn controller(&self) -> Option<NodeId> {
        Some(self.leader(CONTROLLER_GROUP)?.leader)
    }

    /// Returns the sorted controller voters. Empty until the node has joined a cluster.
    pub fn controller_voters(&self) -> Vec<NodeId> {
        let mut voters = self.inner.controller_voters();
        voters.sort_unstable();
        voters
    }

    /// Returns whether `node` was heard from recently. Always true for this node.
    pub fn is_alive(&self, node: NodeId) -> bool {
        self.inner.is_alive(node)
    }

    /// Returns the time for timestamps that are stored, and for comparisons with them. It is right
    /// even if this node's clock is wrong, but it can jump.
    pub fn cluster_time(&self) -> ClusterTime {
        self.inner.cluster_time()
    }

    /// Returns the live nodes, possibly including this one, whose clocks disagree with the
    /// majority.
    pub fn skewed_clocks(&self) -> Vec<NodeId> {
        self.inner.skewed_clocks()
    }

    /// Returns whether to advertise `node` to clients: it is alive, or was alive when this node
    /// lost contact with the quorum.
    pub fn is_advertised(&self, node: NodeId) -> bool {
        self.inner.is_advertised(node)
    }

    /// Returns whether this node can reach a majority of the controller voters. If not, its leader
    /// table may be stale.
    pub fn has_quorum(&self) -> bool {
        self.inner.has_quorum()
    }

    /// Returns the replica of `group` on this node.
    pub fn partition(&self, group: ReplicaGroupId) -> Option<PartitionHandle> {
        self.inner.replicas.get(group)
    }

    /// Returns the replicas on this node, including the controller's, by group.
    pub fn partitions(&self) -> Vec<PartitionHandle> {
        self.inner.replicas.handles()
    }

    /// Returns the node's access to buckets.
    pub fn remote(&self) -> &crate::remote::Remote {
        &self.inner.remote
    }

    /// Submits a command to the controller and waits until it is also applied on this node.
    ///
    /// # Errors
    /// `Rejected` if the controller rejected it. After `TimedOut`, it may still be applied.
    pub fn controller_request(
        &self,
        command: ControllerCommand,
    ) -> BoxFuture<'_, Result<ControllerReply, ControllerError>> {
        Box::pin(controller::request(&self.inner, command))
    }

    /// Subscribes to local leadership changes. After `Lagged`, check the partitions directly.
    pub fn leadership_events(&self) -> broadcast::Receiver<LeadershipEvent> {
        self.inner.leaders.events()
    }

    /// Sends `body` to a peer's forward handler and returns the response.
    ///
    /// # Errors
    /// `NotSent` if the request was definitely not executed, `Unknown` if it may have been.
    pub fn forward(
        &self,
        node: NodeId,
        body: bytes::Bytes,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<bytes::Bytes, ForwardError>> {
        Box::pin(async move {
            let address = self.inner.node_address(node);
            let address = address.ok_or(ForwardError::NotSent("unknown node address".into()))?;
            let hello = self.inner.hello(headrace_rpc::hello::Purpose::Requests);
            let response = self.inner.client.forward(&address, &hello, body, timeout).await;
            response.map_err(|error| match error {
                RequestError::NotSent(error) => ForwardError::NotSent(error.to_string()),
                RequestError::Unknown(error) => ForwardError::Unknown(error.to_string()),
            })
        })
    }

    /// Sets the handler for [`Node::forward`] requests from peers. Call it once. The handler runs
    /// on the RPC threads, so it must offload its work.
    pub fn on_forward(&self, handler: ForwardHandler) {
        if self.inner.forward_handler.set(handler).is_err() {
            tracing::error!("a forward handler is already registered");
        }
    }

    /// Starts a leadership transfer to `to` or to the best replica, and returns the target. Can be
    /// called on any node.
    ///
    /// # Errors
    /// `NotEnoughReplicas` if the target is not in sync, `NotLeader` if no leader is known.
    pub fn transfer_leadership(
        &self,
        group: ReplicaGroupId,
        to: Option<NodeId>,
    ) -> BoxFuture<'_, Result<NodeId, PartitionError>> {
        Box::pin(controller::transfer(&self.inner, group, to))
    }

    /// Returns the recoverable part of a group's log on `node`, or `None` if there is none.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn inspect_log(
        &self,
        group: ReplicaGroupId,
        node: NodeId,
    ) -> BoxFuture<'_, Result<Option<RecoverableLog>, String>> {
        Box::pin(forced_recovery::inspect_log(&self.inner, group, node))
    }

    /// Begins a new history of a group that cannot elect a leader, from the replica on `source`.
    /// It keeps all readable entries, and reports what only other replicas have. Returns the nodes
    /// that get a replica.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn recover(
        &self,
        group: ReplicaGroupId,
        source: NodeId,
    ) -> BoxFuture<'_, Result<Vec<NodeId>, String>> {
        Box::pin(forced_recovery::recover(&self.inner, group, source))
    }

    /// Returns what the controller does about each node that is down.
    pub fn healing(&self) -> BoxFuture<'_, Vec<NodeHealing>> {
        Box::pin(balance::healing_status(&self.inner))
    }

    /// Returns the unacknowledged losses of all live nodes.
    pub fn lost_offsets(&self) -> BoxFuture<'_, Vec<LostOffsets>> {
        Box::pin(loss_reports::lost_offsets(&self.inner))
    }

    /// Stops reporting a group's lost offsets, and returns them.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn acknowledge_losses(
        &self,
        group: ReplicaGroupId,
    ) -> BoxFuture<'_, Result<Vec<LostOffsets>, String>> {
        Box::pin(loss_reports::acknowledge_losses(&self.inner, group))
    }

    /// Compares the committed records and the state of a partition's replicas, each of which reads
    /// at most `bytes_per_s`. Dropping the future stops the work.
    pub fn verify_replicas(
        &self,
        group: ReplicaGroupId,
        bytes_per_s: u64,
    ) -> BoxFuture<'_, Verification> {
        Box::pin(verify::verify(&self.inner, group, bytes_per_s))
    }

    /// Returns the local replicas, including the controller's.
    pub fn local_replicas(&self) -> Vec<ReplicaStatus> {
        let status = |handle: PartitionHandle| ReplicaStatus {
            group: handle.group(),
            offsets: handle.offsets(),
            size_bytes: handle.size_bytes(),
            leader: handle.leader(),
            fenced: handle.fenced(),
        };
        self.inner.replicas.handles().into_iter().map(status).collect()
    }

    /// Returns the usage of each live node, omitting nodes that do not respond.
    pub fn node_usages(&self) -> BoxFuture<'_, std::collections::BTreeMap<NodeId, NodeUsage>> {
        Box::pin(async { usage::node_usages(&self.inner, &self.inner.view.image()).await })
    }

    /// Refreshes `usage` from all nodes, unless it is more recent than `max_age`.
    pub fn refresh_usage<'a>(
        &'a self,
        usage: &'a mut ClusterUsage,
        max_age: Duration,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            usage.refresh(&self.inner, &self.inner.view.image(), max_age).await;
        })
    }

    /// Plans up to `budget` reassignments toward `goal`. Slow with many partitions.
    pub fn plan_reassignments(
        &self,
        usage: &ClusterUsage,
        goal: &BalanceGoal,
        budget: usize,
    ) -> Vec<Reassignment> {
        usage.plan(&self.inner, &self.image(), false, |inputs| plan_for(inputs, goal, budget))
    }

    /// Returns all metrics in the Prometheus text format, without the closing `# EOF`.
    pub fn metrics_text(&self) -> String {
        // The last periodic sample can predate a restarted node's first gossip from its peers.
        tasks::update_gauges(&self.inner);
        self.inner.metrics.text() + &topic_metrics::text(&self.inner)
    }

    /// Like [`Node::metrics_text`], but without the per-topic series. Gauges can be a second old.
    pub fn counters(&self) -> String {
        self.inner.metrics.text()
    }

    /// Returns the records appended as leader since startup, by topic.
    pub fn appended_records(&self) -> std::collections::BTreeMap<String, u64> {
        topic_metrics::appended_records(&self.inner)
    }

    /// Stops accepting leadership and transfers existing leaderships, waiting up to ten seconds.
    pub fn drain_leadership(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.inner.draining.start_local();
            self.inner.announce_draining();
            let deadline = Instant::now() + DRAIN_TIMEOUT;
            while Instant::now() < deadline && self.inner.has_transferable_leadership() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            let remaining = self.inner.leaders.serving_count();
            tracing::info!(still_led = remaining, "leadership drain finished");
        })
    }

    /// Stops all tasks and closes the logs. Idempotent. For a graceful shutdown, call
    /// [`Node::drain_leadership`] first.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.inner.lifecycle.stop_tasks();
            self.inner.links.close();
            drop(self.inner.shards.starting.lock().await);
            for thread in self.inner.shards.take() {
                let (reply, done) = oneshot::channel();
                let mut stop = Input::Stop { reply };
                while let Err((PartitionError::Overloaded, returned)) = thread.sender.offer(stop) {
                    stop = *returned;
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                if tokio::time::timeout(CLOSE_TIMEOUT, done).await.is_err() {
                    tracing::error!(
                        "timed out closing a shard; its journal will be replayed at startup"
                    );
                }
            }
            self.inner.data_dir.unlock();
        })
    }
}
