//! The parts of a node that its tasks and threads share, and the queries that span several parts.

use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use headrace_env::{BoxFuture, Env, Listener, Moment};
use headrace_log::{IoBudget, SpaceBudget};
use headrace_rpc::hello::{Hello, Purpose};
use headrace_rpc::link::Links;
use headrace_rpc::transport::Transport;
use headrace_wire::CollectOrdered;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use super::addresses::Addresses;
use super::controller_machine::ControllerView;
use super::data_dir::DataDir;
use super::deleted_topics::DeletedTopics;
use super::draining::Draining;
use super::health::Health;
use super::leaders::Leaders;
use super::lifecycle::Lifecycle;
use super::liveness::Liveness;
use super::losses::Losses;
use super::missing_topics::MissingTopics;
use super::processes::Processes;
use super::replicas::Replicas;
use super::shards::Shards;
use super::verifications::Verifications;
use crate::clocks::{Clocks, ClusterTime};
use crate::config::NodeConfig;
use crate::error::StartError;
use crate::holds::RetentionHolds;
use crate::image::{HostPort, Image, NodeId, ReplicaGroupId, CONTROLLER_GROUP};
use crate::metrics::Metrics;
use crate::partition::in_sync::node_of;
use crate::remote::Remote;
use crate::rpc::client::{Client, RequestError};
use crate::rpc::messages::{Request, Response};
use crate::shard::{Input, Throttle};

/// Handles requests forwarded by the server layer of a peer.
pub type ForwardHandler =
    Box<dyn Fn(Bytes) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync + 'static>;

/// All of a node's state outside of its shards. Each part has its own locks.
pub(crate) struct Inner {
    pub config: NodeConfig,
    pub env: Env,
    pub rt: Handle,
    pub rpc_address: SocketAddr,
    pub metrics: Arc<Metrics>,
    pub view: Arc<ControllerView>,
    pub leaders: Leaders,
    pub links: Links,
    pub client: Client,
    pub transport: Arc<Transport>,
    pub started_at_ms: i64,
    /// Tells this process from the node's others.
    pub incarnation: u64,
    pub forward_handler: OnceLock<ForwardHandler>,
    /// Wakes the gossip task.
    pub gossip_wakeup: Notify,
    pub data_dir: DataDir,
    pub lifecycle: Lifecycle,
    pub health: Health,
    pub draining: Draining,
    pub shards: Shards,
    pub replicas: Replicas,
    pub losses: Losses,
    pub missing_topics: MissingTopics,
    pub deleted_topics: DeletedTopics,
    pub verifications: Verifications,
    pub throttle: Arc<Throttle>,
    pub space: Arc<SpaceBudget>,
    pub holds: Arc<RetentionHolds>,
    pub io: Arc<IoBudget>,
    pub remote: Arc<Remote>,
    pub addresses: Addresses,
    pub liveness: Liveness,
    pub processes: Processes,
    clocks: Mutex<Clocks>,
}

impl std::fmt::Debug for Inner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Inner({:?})", self.data_dir.identity())
    }
}

impl Inner {
    /// Locks the data directory and binds the RPC port.
    pub fn open(
        config: NodeConfig,
        env: Env,
        rt: Handle,
    ) -> Result<(Arc<Inner>, Box<dyn Listener>), StartError> {
        let data_dir = DataDir::open(&env, &config)?;
        let transport = Transport::new(config.rpc_tls, config.tls.as_ref(), env.network.clone())
            .map_err(|error| StartError::Config { setting: "tls", reason: error.to_string() })?;
        let transport = Arc::new(transport);
        let address = &config.rpc_listen;
        let listener = (env.network.listen(&address.host, address.port))
            .map_err(|source| StartError::Bind { address: address.to_string(), source })?;
        let metrics = Arc::new(Metrics::default());
        let timeout_ms = 2 * i64::try_from(config.election_timeout_ms).unwrap_or(i64::MAX / 2);
        let view = Arc::new(ControllerView::new());
        let image_view = view.clone();
        let image = Box::new(move || image_view.image());
        let inner = Arc::new(Inner {
            remote: Arc::new(Remote::new(env.clone(), config.storage_cache_bytes, image)),
            view,
            leaders: Leaders::new(),
            links: Links::new(transport.clone(), config.rpc_data_connections, metrics.rpc.clone()),
            client: Client::new(transport.clone()),
            transport,
            started_at_ms: env.clock.now_ms(),
            incarnation: env.random.next_u64(),
            forward_handler: OnceLock::new(),
            gossip_wakeup: Notify::new(),
            data_dir,
            lifecycle: Lifecycle::default(),
            health: Health::default(),
            draining: Draining::default(),
            shards: Shards::default(),
            replicas: Replicas::default(),
            clocks: Mutex::default(),
            losses: Losses::default(),
            missing_topics: MissingTopics::default(),
            deleted_topics: DeletedTopics::default(),
            verifications: Verifications::default(),
            throttle: Arc::default(),
            space: Arc::default(),
            holds: Arc::new(RetentionHolds::new(&config.retention_holds)),
            io: Arc::new(IoBudget::new(
                config.background_min_bytes_per_second,
                config.scrub_bytes_per_second,
            )),
            liveness: Liveness::new(env.clock.moment().monotonic_ms, timeout_ms),
            addresses: Addresses::default(),
            processes: Processes::default(),
            config,
            env,
            rt,
            rpc_address: listener.address(),
            metrics,
        });
        Ok((inner, listener))
    }

    /// Returns this node's ID, once it has one.
    pub fn node_id(&self) -> Option<NodeId> {
        self.data_dir.node_id()
    }

    pub fn monotonic_ms(&self) -> i64 {
        self.env.clock.moment().monotonic_ms
    }

    /// Runs a task on the RPC threads until the node stops.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.lifecycle.track(headrace_env::spawn_on(&self.rt, task).abort_handle());
    }

    /// Returns a group's name for log messages.
    pub fn name_of(&self, group: ReplicaGroupId) -> Arc<str> {
        let hosted = self.replicas.get(group).map(|handle| handle.name().clone());
        let from_metadata = || {
            let image = self.view.image();
            let (topic, index, _) = image.group(group)?;
            Some(crate::controller::health::name(topic, index).into())
        };
        hosted.or_else(from_metadata).unwrap_or_else(|| "a deleted partition".into())
    }

    pub fn hello(&self, purpose: Purpose) -> Hello {
        let identity = self.data_dir.identity();
        Hello {
            purpose,
            node_uuid: identity.node_uuid,
            node_id: identity.node_id,
            cluster_uuid: identity.cluster_uuid,
            rpc: self.config.rpc_advertised.clone(),
            deadlines: true,
            credits: true,
            incarnation: self.incarnation,
        }
    }

    /// Sends a request to a peer. Returns `None` if its address is unknown.
    pub async fn request(
        &self,
        node: NodeId,
        request: &Request,
        timeout: Duration,
    ) -> Option<Result<Response, RequestError>> {
        let (address, hello) = (self.node_address(node)?, self.hello(Purpose::Requests));
        Some(self.client.request(&address, &hello, request, timeout).await)
    }

    /// Like [`Inner::request`], but fails at once for a node that is down.
    pub async fn request_live(
        &self,
        node: NodeId,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, String> {
        if !self.is_alive(node) {
            return Err("the node is down".into());
        }
        let response = self.request(node, request, timeout).await.ok_or("unknown node address")?;
        response.map_err(|error| error.to_string())
    }

    /// Returns whether this node leads the controller group.
    pub fn is_controller(&self) -> bool {
        self.leaders.get(CONTROLLER_GROUP).is_some_and(|info| Some(info.leader) == self.node_id())
    }

    /// Returns whether a group has a leader that is alive.
    pub fn has_live_leader(&self, group: ReplicaGroupId) -> bool {
        self.leaders.get(group).is_some_and(|info| self.is_alive(info.leader))
    }

    pub fn last_epoch(&self, group: ReplicaGroupId) -> Option<i32> {
        if let Some(info) = self.leaders.get(group) {
            return Some(info.epoch);
        }
        // After a restart, only the log knows it.
        let term = self.replicas.get(group).map(|replica| replica.shared().reader.last_term());
        let stored = term.and_then(|term| i32::try_from(term).ok()).filter(|&epoch| epoch > 0);
        self.leaders.former_epoch(group).max(stored)
    }

    pub fn record_contact(&self, node: NodeId) {
        self.liveness.record_contact(node, self.monotonic_ms());
    }

    /// Marks the node as registered and ready to serve clients.
    pub fn enter_service(&self) {
        self.liveness.restart_grace_period(self.monotonic_ms());
        self.lifecycle.set_registered();
    }

    /// Records a peer's wall-clock time, or `None` if its release does not report one.
    pub fn record_peer_time(&self, node: NodeId, wall_ms: Option<i64>) {
        self.clocks().record(node, wall_ms, self.monotonic_ms());
    }

    fn clocks(&self) -> std::sync::MutexGuard<'_, Clocks> {
        self.clocks.lock().unwrap_or_else(|e| e.into_inner())
    }

    /// Returns whether a majority of nodes agree with the local time `wall_ms`.
    pub fn clock_is_confirmed(&self, wall_ms: i64) -> bool {
        let Some((local_id, nodes)) = self.clock_voters() else { return false };
        let now = Moment { wall_ms, monotonic_ms: self.monotonic_ms() };
        self.clocks().is_confirmed(local_id, &nodes, now)
    }

    pub fn cluster_time(&self) -> ClusterTime {
        let now = self.env.clock.moment();
        match self.clock_voters() {
            Some((local_id, nodes)) => self.clocks().cluster_time(local_id, &nodes, now),
            None => ClusterTime { now_ms: now.wall_ms, is_confirmed: false },
        }
    }

    /// Returns this node and all nodes. Stale metadata must not make a single clock the majority.
    fn clock_voters(&self) -> Option<(NodeId, Vec<NodeId>)> {
        let is_current = self.lifecycle.is_registered();
        let nodes: Vec<NodeId> = self.view.image().nodes().map(|node| node.id).collect();
        (is_current || nodes.len() > 1).then_some((self.node_id()?, nodes))
    }

    /// Returns the live nodes whose clocks disagree with the majority.
    pub fn skewed_clocks(&self) -> Vec<NodeId> {
        let Some(local_id) = self.node_id() else { return Vec::new() };
        let image = self.view.image();
        let nodes = image.nodes().map(|node| node.id).filter(|&node| self.is_alive(node));
        let nodes: Vec<NodeId> = nodes.collect();
        self.clocks().skewed_nodes(local_id, &nodes, self.env.clock.moment())
    }

    pub fn is_alive(&self, node: NodeId) -> bool {
        let is_local = self.node_id() == Some(node);
        is_local || self.liveness.is_alive(node, self.monotonic_ms())
    }

    pub fn is_healthy(&self, node: NodeId) -> bool {
        self.is_alive(node) && self.degraded_reason_of(node).is_none()
    }

    /// Returns how long each node that is down has been silent.
    pub fn down_ms(&self, image: &Image) -> BTreeMap<NodeId, i64> {
        let down = image.nodes().map(|node| node.id).filter(|&id| !self.is_alive(id));
        down.map(|id| (id, self.liveness.silence_ms(id, self.monotonic_ms()))).collect_map()
    }

    /// Returns the controller voters known to this node.
    pub fn controller_voters(&self) -> Vec<NodeId> {
        let Some(handle) = self.replicas.get(CONTROLLER_GROUP) else { return Vec::new() };
        handle.members().voters.iter().map(|&peer| node_of(peer)).collect()
    }

    pub fn has_quorum(&self) -> bool {
        let Some(local_id) = self.node_id() else { return false };
        self.liveness.has_quorum(local_id, &self.controller_voters(), self.monotonic_ms())
    }

    pub fn is_advertised(&self, node: NodeId) -> bool {
        let Some(local_id) = self.node_id() else { return false };
        let now_ms = self.monotonic_ms();
        node == local_id
            || self.liveness.is_advertised(node, local_id, &self.controller_voters(), now_ms)
    }

    /// Returns a peer's announced address, falling back to its registered or bootstrap address.
    pub fn node_address(&self, node: NodeId) -> Option<HostPort> {
        let registered = || self.view.image().node(node).map(|info| info.rpc.clone());
        self.addresses.get(node).or_else(registered).or_else(|| {
            let members = self.data_dir.initial_members();
            members.iter().find(|f| f.node_id == node).map(|f| f.rpc.clone())
        })
    }

    /// Returns the last reported reason that `node` is degraded.
    pub fn degraded_reason_of(&self, node: NodeId) -> Option<String> {
        match self.node_id() == Some(node) {
            true => self.health.degraded_reason(),
            false => self.health.peer_degraded_reason(node),
        }
    }

    /// Returns whether this node should transfer its leaderships away.
    pub fn should_drain_leadership(&self) -> bool {
        self.draining.is_local() || self.health.is_disk_full()
    }

    /// Returns the reason the node is not ready, if any.
    pub fn not_ready_reason(&self) -> Option<String> {
        if let Some(error) = self.health.fatal_error() {
            return Some(error);
        }
        let identity = self.data_dir.identity();
        let text = if self.lifecycle.is_stopping() {
            "it is shutting down"
        } else if identity.node_id.is_none() {
            let text = "no cluster found yet; check that the seeds are up and list each other";
            let rejection = self.transport.handshake_error().map(|reason| format!(" ({reason})"));
            return Some(format!("{text}{}", rejection.unwrap_or_default()));
        } else if identity.cluster_uuid.is_none() {
            "cluster bootstrap has not finished; a majority of the seeds must be up"
        } else if self.leaders.get(CONTROLLER_GROUP).is_none() {
            "the cluster has no controller; a majority of its voters must be up"
        } else if !self.lifecycle.is_registered() {
            "it is not registered with the controller yet"
        } else if !self.lifecycle.has_checked_seeds() && self.view.image().nodes().count() == 1 {
            // A cluster's only node registers without any peer confirming its cluster.
            "it has not checked its data directory against the seeds yet"
        } else {
            return None;
        };
        Some(text.to_string())
    }

    /// Tells the shards and the peers that [`Self::should_drain_leadership`] may have changed.
    pub fn announce_draining(&self) {
        self.broadcast_draining();
        self.gossip_wakeup.notify_one();
    }

    /// Sends the shards the set of nodes that are draining or in maintenance mode.
    pub fn broadcast_draining(&self) {
        let mut nodes = self.draining.peers();
        nodes.extend(self.view.image().nodes().filter(|n| n.maintenance).map(|n| n.id));
        if let Some(local_id) = self.node_id().filter(|_| self.should_drain_leadership()) {
            nodes.insert(local_id);
        }
        // If a queue is full, the next reconciliation sends it again.
        self.shards.broadcast(|| Input::Draining(nodes.clone()));
    }

    /// Returns whether this node leads a group that has an eligible successor.
    pub fn has_transferable_leadership(&self) -> bool {
        let Some(local_id) = self.node_id() else { return false };
        let draining = self.draining.peers();
        self.leaders.served().iter().any(|(_, info)| {
            info.in_sync
                .iter()
                .any(|&n| n != local_id && !draining.contains(&n) && self.is_alive(n))
        })
    }
}
