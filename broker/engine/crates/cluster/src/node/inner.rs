//! State shared by a node's tasks and threads.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, RwLock};

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use headrace_env::{DiskFile, Env, Listener, Moment};
use headrace_log::StoreConfig;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use super::controller_machine::ControllerView;
use super::leaders::Leaders;
use super::liveness::Liveness;
use crate::clocks::Clocks;
use crate::config::NodeConfig;
use crate::controller::health;
use crate::error::StartError;
use crate::identity::{self, Identity, IdentityError, InitialMember};
use crate::image::{ClusterConfig, HostPort, NodeId, ReplicaGroupId, CONTROLLER_GROUP};
use crate::metrics::Metrics;
use crate::partition::in_sync::node_of;
use crate::rpc::client::Client;
use crate::rpc::frame::kind;
use crate::rpc::heartbeat;
use crate::rpc::hello::{Hello, Purpose};
use crate::rpc::link::{LinkHost, Links};
use crate::rpc::transport::Transport;
use crate::runtime::{start_shard, ShardOutput, ShardThread};
use crate::shard::{
    FreeSpace, Input, PartitionHandle, ShardConfig, ShardEvent, ShardSender, Throttle,
};

const LOCK_FILE: &str = "lock";
/// More ticks per heartbeat make timeouts more precise.
const TICKS_PER_HEARTBEAT: u64 = 3;
/// The number of entries after which the controller log is snapshotted and truncated.
const MACHINE_LOG_ENTRIES: u64 = 1_000;
/// Interval between replica state checkpoints, which bounds log replay after a crash.
const STATES_INTERVAL_MS: i64 = 10_000;
/// Idle time after which a replica group quiesces.
const IDLE_MS: i64 = 2_000;
/// A quiescent group wakes after this long as a safety net. With thousands of partitions, these
/// wakeups are most of an idle node's work.
const MAX_QUIESCENCE_MS: i64 = 300_000;

/// Handles requests forwarded by the server layer of a peer.
pub type ForwardHandler =
    Box<dyn Fn(Bytes) -> BoxFuture<Result<Bytes, String>> + Send + Sync + 'static>;
pub type BoxFuture<T> = std::pin::Pin<Box<dyn std::future::Future<Output = T> + Send>>;

/// A replica that is open on this node.
#[derive(Clone, Debug)]
pub(crate) struct HostedReplica {
    pub handle: PartitionHandle,
    pub settings: Arc<crate::shard::ReplicaSettings>,
}

/// All of a node's state outside of its shards.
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
    pub forward_handler: OnceLock<ForwardHandler>,
    /// Wakes the gossip task.
    pub gossip_wakeup: Notify,
    pub registered: AtomicBool,
    pub hosted: RwLock<HashMap<ReplicaGroupId, HostedReplica>>,
    identity: ArcSwap<Identity>,
    senders: ArcSwap<Vec<ShardSender>>,
    threads: Mutex<Vec<ShardThread>>,
    /// Groups found on disk whose metadata is not known yet.
    pub stored: Mutex<BTreeSet<ReplicaGroupId>>,
    lock: Mutex<Option<Arc<dyn DiskFile>>>,
    tasks: Mutex<Vec<tokio::task::AbortHandle>>,
    failure: ArcSwapOption<StartError>,
    /// The error that stopped a shard's store, if any.
    store_failure: ArcSwapOption<String>,
    /// The health message while the disk is nearly full.
    disk_full: ArcSwapOption<String>,
    stopping: AtomicBool,
    draining: AtomicBool,
    /// Peers that report that they are draining leadership.
    draining_peers: Mutex<BTreeSet<NodeId>>,
    /// Peers that report being degraded, with the reason.
    degraded_peers: Mutex<BTreeMap<NodeId, String>>,
    clocks: Mutex<Clocks>,
    pub throttle: Arc<Throttle>,
    liveness: Liveness,
    /// Addresses that peers announced when they connected.
    addresses: RwLock<BTreeMap<NodeId, HostPort>>,
}

impl std::fmt::Debug for Inner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Inner({:?})", self.identity.load())
    }
}

impl Inner {
    /// Locks the data directory and binds the RPC port.
    pub fn open(
        config: NodeConfig,
        env: Env,
        rt: Handle,
    ) -> Result<(Arc<Inner>, Box<dyn Listener>), StartError> {
        let lock = lock_data_dir(&config, &env)?;
        let identity = identity::load_or_create(&env, &config.data_dir)?;
        if let Some(configured) = config.node_id {
            identity.check_node(configured)?;
        }
        let member = identity.node_id.is_some();
        if member && identity.initial_members.is_empty() {
            let path = config.data_dir.join(identity::FILE_NAME);
            let reason = "it has a node ID but no initial members".to_string();
            return Err(IdentityError::Damaged { path, reason }.into());
        }
        let transport = Transport::new(config.rpc_tls, config.tls.as_ref(), env.network.clone())
            .map_err(|error| StartError::Config { setting: "tls", reason: error.to_string() })?;
        let transport = Arc::new(transport);
        let address = &config.rpc_listen;
        let listener = (env.network.listen(&address.host, address.port))
            .map_err(|source| StartError::Bind { address: address.to_string(), source })?;
        let metrics = Arc::new(Metrics::default());
        let timeout_ms = 2 * i64::try_from(config.election_timeout_ms).unwrap_or(i64::MAX / 2);
        let inner = Arc::new(Inner {
            view: Arc::new(ControllerView::new()),
            leaders: Leaders::new(),
            links: Links::new(transport.clone(), metrics.clone()),
            client: Client::new(transport.clone()),
            transport,
            started_at_ms: env.clock.now_ms(),
            forward_handler: OnceLock::new(),
            gossip_wakeup: Notify::new(),
            registered: AtomicBool::new(false),
            hosted: RwLock::default(),
            identity: ArcSwap::from_pointee(identity),
            senders: ArcSwap::default(),
            threads: Mutex::default(),
            stored: Mutex::default(),
            lock: Mutex::new(Some(lock)),
            tasks: Mutex::default(),
            failure: ArcSwapOption::empty(),
            store_failure: ArcSwapOption::empty(),
            disk_full: ArcSwapOption::empty(),
            stopping: AtomicBool::new(false),
            draining: AtomicBool::new(false),
            draining_peers: Mutex::default(),
            degraded_peers: Mutex::default(),
            clocks: Mutex::default(),
            throttle: Arc::default(),
            liveness: Liveness::new(monotonic_ms(&env), timeout_ms),
            addresses: RwLock::default(),
            config,
            env,
            rt,
            rpc_address: listener.address(),
            metrics,
        });
        if member {
            inner.start_shards()?;
        }
        Ok((inner, listener))
    }

    pub fn identity(&self) -> Identity {
        Identity::clone(&self.identity.load())
    }

    /// Durably stores the node's identity.
    pub fn set_identity(&self, identity: Identity) -> Result<(), IdentityError> {
        identity::write(self.env.disk.as_ref(), &self.config.data_dir, &identity)?;
        self.identity.store(Arc::new(identity));
        Ok(())
    }

    pub fn initial_members(&self) -> Vec<InitialMember> {
        self.identity.load().initial_members.clone()
    }

    /// Starts the shards' threads. The node must have its ID.
    pub fn start_shards(self: &Arc<Self>) -> Result<(), StartError> {
        let Some(node) = self.identity().node_id else { return Ok(()) };
        let count = self.shard_count()?;
        let mut senders = Vec::with_capacity(count);
        for index in 0..count {
            let dir = self.shard_dir(index);
            let disk = &self.env.disk;
            disk.create_dir_all(&dir).and_then(|()| disk.sync_dir(&self.config.data_dir)).map_err(
                |source| StartError::Io {
                    operation: format!("cannot create {}", dir.display()),
                    source,
                },
            )?;
            let output: Arc<dyn ShardOutput> = Arc::new(Output(Arc::downgrade(self)));
            let (thread, report, groups) = start_shard(
                &self.env,
                index,
                self.shard_config(node, dir),
                self.store_config(),
                self.metrics.clone(),
                output,
            )?;
            tracing::info!(shard = index, groups = groups.len(), ?report, "shard opened");
            self.stored.lock().unwrap_or_else(|e| e.into_inner()).extend(groups);
            senders.push(thread.sender.clone());
            self.threads.lock().unwrap_or_else(|e| e.into_inner()).push(thread);
        }
        self.senders.store(Arc::new(senders));
        Ok(())
    }

    /// Returns the shard count, which is fixed at first use because each group lives in one shard.
    fn shard_count(&self) -> Result<usize, StartError> {
        let disk = &self.env.disk;
        let names = disk.list(&self.config.data_dir).map_err(|source| StartError::Io {
            operation: format!("cannot list {}", self.config.data_dir.display()),
            source,
        })?;
        let existing = names.iter().filter(|name| name.starts_with("shard-")).count();
        let configured = self.config.shards;
        if existing > 0 && existing != configured {
            tracing::info!(
                found = existing,
                wanted = configured,
                "keeping the existing shard count"
            );
        }
        Ok(if existing > 0 { existing } else { configured })
    }

    fn shard_dir(&self, index: usize) -> PathBuf {
        self.config.data_dir.join(format!("shard-{index}"))
    }

    fn shard_config(&self, node: NodeId, dir: PathBuf) -> ShardConfig {
        let tick_ms = (self.config.heartbeat_ms / TICKS_PER_HEARTBEAT).max(1);
        let election_ticks = (self.config.election_timeout_ms / tick_ms) as usize;
        ShardConfig {
            node,
            dir,
            seed: self.initial_members().first().map_or(0, |f| f.node_uuid.as_u64_pair().0),
            tick_ms,
            election_ticks,
            heartbeat_ticks: TICKS_PER_HEARTBEAT as usize,
            replica_lag_ms: self.config.replica_lag_ms,
            leader_balancing: self.config.leader_balancing,
            max_inflight_appends: self.config.max_inflight_appends,
            max_inflight_bytes: self.config.max_inflight_bytes,
            machine_log_entries: MACHINE_LOG_ENTRIES,
            idle_ms: IDLE_MS,
            max_quiescence_ms: MAX_QUIESCENCE_MS,
            states_interval_ms: STATES_INTERVAL_MS,
            throttle: self.throttle.clone(),
        }
    }

    fn store_config(&self) -> StoreConfig {
        StoreConfig {
            journal_bytes: self.config.journal_bytes,
            tail_cache_bytes: self.config.tail_cache_bytes,
        }
    }

    /// Returns the shard that owns `group`; `None` while there are none.
    pub fn shard(&self, group: ReplicaGroupId) -> Option<ShardSender> {
        let senders = self.senders.load();
        let count = senders.len() as u64;
        senders.get(usize::try_from(group.checked_rem(count)?).ok()?).cloned()
    }

    pub fn shards(&self) -> Arc<Vec<ShardSender>> {
        self.senders.load_full()
    }

    pub fn partition(&self, group: ReplicaGroupId) -> Option<PartitionHandle> {
        let hosted = self.hosted.read().unwrap_or_else(|e| e.into_inner());
        hosted.get(&group).map(|h| h.handle.clone())
    }

    /// Returns a group's name for log messages.
    pub fn name_of(&self, group: ReplicaGroupId) -> Arc<str> {
        let hosted = self.partition(group).map(|handle| handle.name().clone());
        let from_metadata = || {
            let image = self.view.image();
            let (topic, index, _) = image.group(group)?;
            Some(health::name(topic, index).into())
        };
        hosted.or_else(from_metadata).unwrap_or_else(|| "a deleted partition".into())
    }

    pub fn handles(&self) -> Vec<PartitionHandle> {
        let hosted = self.hosted.read().unwrap_or_else(|e| e.into_inner());
        let mut handles: Vec<_> = hosted.values().map(|h| h.handle.clone()).collect();
        handles.sort_unstable_by_key(PartitionHandle::group);
        handles
    }

    pub fn hello(&self, purpose: Purpose) -> Hello {
        let identity = self.identity();
        Hello {
            purpose,
            node_uuid: identity.node_uuid,
            node_id: identity.node_id,
            cluster_uuid: identity.cluster_uuid,
            rpc: self.config.rpc_advertised.clone(),
            deadlines: true,
        }
    }

    pub fn record_contact(&self, node: NodeId) {
        self.liveness.record_contact(node, monotonic_ms(&self.env));
    }

    /// Marks the node as registered and ready to serve clients.
    pub fn enter_service(&self) {
        self.liveness.restart_grace_period(monotonic_ms(&self.env));
        self.registered.store(true, Ordering::Release);
    }

    /// Records a peer's wall-clock time, or `None` if its release does not report one.
    pub fn record_peer_time(&self, node: NodeId, wall_ms: Option<i64>) {
        let monotonic_ms = monotonic_ms(&self.env);
        self.clocks().record(node, wall_ms, monotonic_ms);
    }

    fn clocks(&self) -> std::sync::MutexGuard<'_, Clocks> {
        self.clocks.lock().unwrap_or_else(|e| e.into_inner())
    }

    /// Returns whether a majority of nodes agree with the local time `wall_ms`.
    pub fn clock_is_confirmed(&self, wall_ms: i64) -> bool {
        let Some(local_id) = self.identity.load().node_id else { return false };
        let nodes: Vec<NodeId> = self.view.image().nodes().map(|node| node.id).collect();
        let now = Moment { wall_ms, monotonic_ms: monotonic_ms(&self.env) };
        self.clocks().is_confirmed(local_id, &nodes, now)
    }

    /// Returns the live nodes whose clocks disagree with the majority.
    pub fn skewed_clocks(&self) -> Vec<NodeId> {
        let Some(local_id) = self.identity.load().node_id else { return Vec::new() };
        let image = self.view.image();
        let nodes = image.nodes().map(|node| node.id).filter(|&node| self.is_alive(node));
        let nodes: Vec<NodeId> = nodes.collect();
        self.clocks().skewed_nodes(local_id, &nodes, self.env.clock.moment())
    }

    pub fn is_alive(&self, node: NodeId) -> bool {
        let is_local = self.identity().node_id == Some(node);
        is_local || self.liveness.is_alive(node, monotonic_ms(&self.env))
    }

    /// Returns the controller voters known to this node.
    pub fn controller_voters(&self) -> Vec<NodeId> {
        let Some(handle) = self.partition(CONTROLLER_GROUP) else { return Vec::new() };
        handle.members().voters.iter().map(|&peer| node_of(peer)).collect()
    }

    pub fn has_quorum(&self) -> bool {
        let Some(local_id) = self.identity().node_id else { return false };
        self.liveness.has_quorum(local_id, &self.controller_voters(), monotonic_ms(&self.env))
    }

    pub fn is_advertised(&self, node: NodeId) -> bool {
        let Some(local_id) = self.identity().node_id else { return false };
        let now_ms = monotonic_ms(&self.env);
        node == local_id
            || self.liveness.is_advertised(node, local_id, &self.controller_voters(), now_ms)
    }

    /// Returns a peer's announced address, falling back to its registered or bootstrap address.
    pub fn node_address(&self, node: NodeId) -> Option<HostPort> {
        let announced =
            self.addresses.read().unwrap_or_else(|e| e.into_inner()).get(&node).cloned();
        let registered = || self.view.image().node(node).map(|info| info.rpc.clone());
        announced.or_else(registered).or_else(|| {
            let members = self.initial_members();
            members.iter().find(|f| f.node_id == node).map(|f| f.rpc.clone())
        })
    }

    /// Returns the nodes that have opened a link to this one.
    pub fn inbound_peers(&self) -> Vec<NodeId> {
        self.addresses.read().unwrap_or_else(|e| e.into_inner()).keys().copied().collect()
    }

    pub fn record_address(&self, node: NodeId, address: HostPort) {
        self.addresses.write().unwrap_or_else(|e| e.into_inner()).insert(node, address);
    }

    /// Records a permanent failure. Repeats are not logged.
    pub fn fail(&self, error: StartError) {
        let text = error.to_string();
        let previous = self.failure.swap(Some(Arc::new(error)));
        if previous.is_none_or(|previous| previous.to_string() != text) {
            tracing::error!("{text}");
        }
    }

    pub fn failure(&self) -> Option<Arc<StartError>> {
        self.failure.load_full()
    }

    /// Returns the longest time that any shard has spent in its current iteration.
    pub fn stalled_ms(&self) -> i64 {
        let now_ms = monotonic_ms(&self.env);
        let threads = self.threads.lock().unwrap_or_else(|e| e.into_inner());
        let since =
            |thread: &ShardThread| now_ms - thread.last_iteration_ms.load(Ordering::Relaxed);
        threads.iter().map(since).max().unwrap_or(0).max(0)
    }

    /// Returns the failure that requires a restart, if any.
    pub fn fatal_error(&self) -> Option<String> {
        if let Some(failure) = self.failure() {
            return Some(failure.to_string());
        }
        let reason = self.store_failure.load_full()?;
        Some(format!("a journal failed ({reason}); check the disk, then restart the node"))
    }

    /// Returns the reason this node is degraded, if it is.
    pub fn degraded_reason(&self) -> Option<String> {
        self.fatal_error().or_else(|| self.disk_full.load().as_deref().cloned())
    }

    /// Returns the last reported reason that `node` is degraded.
    pub fn degraded_reason_of(&self, node: NodeId) -> Option<String> {
        if self.identity().node_id == Some(node) {
            return self.degraded_reason();
        }
        self.degraded_peers.lock().unwrap_or_else(|e| e.into_inner()).get(&node).cloned()
    }

    pub fn set_peer_degraded(&self, node: NodeId, status: Option<String>) {
        let mut others = self.degraded_peers.lock().unwrap_or_else(|e| e.into_inner());
        match status {
            Some(reason) => others.insert(node, reason),
            None => others.remove(&node),
        };
    }

    /// Records a change in free space. A node that is low on space gives up leadership if it can.
    pub fn set_free_space(&self, space: FreeSpace, usable: u64, reserve: u64) {
        let dir = self.config.data_dir.display();
        let impact = match space {
            FreeSpace::Sufficient => None,
            FreeSpace::Low => Some("produce requests are rejected"),
            FreeSpace::Critical => {
                Some("produce requests are rejected and replication to this node is paused")
            }
        };
        let text = impact.map(|impact| {
            format!(
                "the disk of {dir} is nearly full ({usable} bytes free, {reserve} reserved); \
                 {impact} until space is freed"
            )
        });
        match &text {
            Some(text) => tracing::error!("{text}"),
            None => tracing::info!(usable, reserve, "disk space recovered"),
        }
        self.disk_full.store(text.map(Arc::new));
        self.broadcast_draining();
        self.gossip_wakeup.notify_one();
    }

    /// Returns whether this node should transfer its leaderships away.
    pub fn should_drain_leadership(&self) -> bool {
        self.is_draining() || self.disk_full.load().is_some()
    }

    /// Returns the reason the node is not ready, if any.
    pub fn not_ready_reason(&self) -> Option<String> {
        if let Some(error) = self.fatal_error() {
            return Some(error);
        }
        let identity = self.identity();
        let text = if self.stopping.load(Ordering::Acquire) {
            "it is shutting down"
        } else if identity.node_id.is_none() {
            let text = "no cluster found yet; check that the seeds are up and list each other";
            let rejection = self.transport.handshake_error().map(|reason| format!(" ({reason})"));
            return Some(format!("{text}{}", rejection.unwrap_or_default()));
        } else if identity.cluster_uuid.is_none() {
            "cluster bootstrap has not finished; a majority of the seeds must be up"
        } else if self.leaders.get(CONTROLLER_GROUP).is_none() {
            "the cluster has no controller; a majority of its voters must be up"
        } else if !self.registered.load(Ordering::Acquire) {
            "it is not registered with the controller yet"
        } else {
            return None;
        };
        Some(text.to_string())
    }

    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    pub fn start_draining(&self) {
        self.draining.store(true, Ordering::Release);
        self.broadcast_draining();
        self.gossip_wakeup.notify_one();
    }

    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    /// Records whether a peer is draining leadership.
    pub fn set_peer_draining(&self, node: NodeId, draining: bool) {
        let mut others = self.draining_peers.lock().unwrap_or_else(|e| e.into_inner());
        let changed = if draining { others.insert(node) } else { others.remove(&node) };
        drop(others);
        if changed {
            self.broadcast_draining();
        }
    }

    /// Sends the shards the set of nodes that are draining or in maintenance mode.
    pub fn broadcast_draining(&self) {
        let mut nodes = self.draining_peers.lock().unwrap_or_else(|e| e.into_inner()).clone();
        nodes.extend(self.view.image().nodes().filter(|n| n.maintenance).map(|n| n.id));
        if let Some(local_id) = self.identity().node_id.filter(|_| self.should_drain_leadership()) {
            nodes.insert(local_id);
        }
        self.broadcast(|| Input::Draining(nodes.clone()));
    }

    /// Sends the shards the housekeeping settings.
    pub fn broadcast_housekeeping(&self, config: &ClusterConfig) {
        self.broadcast(|| Input::Housekeeping {
            cleaner_backoff_ms: config.log_cleaner_backoff_ms,
            retention_check_ms: config.log_retention_check_interval_ms,
            leader_balancing: self.config.leader_balancing && config.auto_leader_rebalance,
        });
    }

    fn broadcast(&self, input: impl Fn() -> Input) {
        for shard in self.shards().iter() {
            // If the queue is full, the next reconciliation sends it again.
            let _ = shard.try_send(input());
        }
    }

    /// Returns whether this node leads a group that has an eligible successor.
    pub fn has_transferable_leadership(&self) -> bool {
        let Some(local_id) = self.identity().node_id else { return false };
        let draining = self.draining_peers.lock().unwrap_or_else(|e| e.into_inner()).clone();
        self.leaders.served().iter().any(|(_, info)| {
            info.in_sync
                .iter()
                .any(|&n| n != local_id && !draining.contains(&n) && self.is_alive(n))
        })
    }

    /// Registers a task to abort at shutdown.
    pub fn track_task(&self, task: tokio::task::AbortHandle) {
        self.tasks.lock().unwrap_or_else(|e| e.into_inner()).push(task);
    }

    pub fn stop_tasks(&self) {
        self.stopping.store(true, Ordering::Release);
        for task in std::mem::take(&mut *self.tasks.lock().unwrap_or_else(|e| e.into_inner())) {
            task.abort();
        }
        self.links.close();
    }

    pub fn take_shards(&self) -> Vec<ShardThread> {
        self.senders.store(Arc::default());
        std::mem::take(&mut *self.threads.lock().unwrap_or_else(|e| e.into_inner()))
    }

    /// Releases the data directory lock.
    pub fn unlock(&self) {
        self.lock.lock().unwrap_or_else(|e| e.into_inner()).take();
    }
}

fn monotonic_ms(env: &Env) -> i64 {
    env.clock.moment().monotonic_ms
}

fn lock_data_dir(config: &NodeConfig, env: &Env) -> Result<Arc<dyn DiskFile>, StartError> {
    let path = config.data_dir.join(LOCK_FILE);
    let io = |source: io::Error| StartError::Io {
        operation: format!("cannot use the data directory {}", config.data_dir.display()),
        source,
    };
    env.disk.create_dir_all(&config.data_dir).map_err(io)?;
    if !env.disk.exists(&config.data_dir.join(identity::FILE_NAME)) {
        // A new directory survives a power loss only once its parent is synced. A parent that the
        // node cannot open was not created by it.
        config.data_dir.ancestors().skip(1).for_each(|parent| drop(env.disk.sync_dir(parent)));
    }
    env.disk.lock_exclusive(&path).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => StartError::Locked { path },
        _ => io(error),
    })
}

/// Routes shard output to the node. Weak, so that shard threads do not keep the node alive.
struct Output(std::sync::Weak<Inner>);

impl ShardOutput for Output {
    fn frame(&self, to: NodeId, parts: Vec<Bytes>) {
        if let Some(inner) = self.0.upgrade() {
            inner.links.send(to, kind::RAFT, parts);
        }
    }

    fn shard_heartbeat(&self, to: NodeId, shard: usize) {
        if let Some(inner) = self.0.upgrade() {
            let shards = inner.shards().len();
            inner.links.send(
                to,
                kind::SHARD_HEARTBEAT,
                heartbeat::encode(shard as u64, shards as u64),
            );
        }
    }

    fn clock_is_confirmed(&self, now_ms: i64) -> bool {
        self.0.upgrade().is_some_and(|inner| inner.clock_is_confirmed(now_ms))
    }

    fn event(&self, event: ShardEvent) {
        let Some(inner) = self.0.upgrade() else { return };
        match event {
            ShardEvent::Leadership { group, info, serving, epoch } => {
                let Some(local_id) = inner.identity().node_id else { return };
                if inner.leaders.update_local(local_id, group, info, serving, epoch) {
                    inner.gossip_wakeup.notify_one();
                }
            }
            // The shard has logged it; the handle shows it.
            ShardEvent::Fenced { group, .. } => inner.leaders.remove(group),
            ShardEvent::RepairNeeded { group, gaps } => {
                inner.rt.spawn(super::repair::fetch(inner.clone(), group, gaps));
            }
            ShardEvent::StoreFailed { reason } => inner.store_failure.store(Some(Arc::new(reason))),
        }
    }
}

impl LinkHost for Inner {
    fn hello(&self) -> Hello {
        Inner::hello(self, Purpose::Link)
    }

    fn address(&self, node: NodeId) -> Option<HostPort> {
        self.node_address(node)
    }

    fn unreachable(&self, node: NodeId, reason: io::ErrorKind) {
        // The peer may have moved, so fall back to its registered address.
        self.addresses.write().unwrap_or_else(|e| e.into_inner()).remove(&node);
        if reason == io::ErrorKind::ConnectionRefused {
            self.liveness.record_refused(node);
        }
        for shard in self.shards().iter() {
            // Best effort: Raft eventually detects this on its own.
            let _ = shard.try_send(Input::Unreachable { node });
        }
    }
}
