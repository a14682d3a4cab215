//! A node's background tasks: the RPC listener, gossip and controller maintenance.

use bytes::Bytes;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::Duration;

use headrace_env::Listener;
use headrace_raft::RaftMessage;
use tokio::time::Instant;
use uuid::Uuid;

use super::inner::Inner;
use super::{
    balance, bootstrap, controller, properties, reassign, reconcile, recovery, space, successor,
    tombstones, voters,
};
use crate::controller::{ControllerCommand, ControllerReply, FEATURE_LEVEL_MAX};
use crate::error::{ControllerError, PartitionError, StartError};
use crate::identity::random_uuid;
use crate::image::{HostPort, Image, NodeId, ReplicaGroupId, CONTROLLER_GROUP};
use crate::partition::LeaderInfo;
use crate::rpc::frame::kind;
use crate::rpc::gossip::Gossip;
use crate::rpc::hello::{Hello, Purpose};
use crate::rpc::link::LinkHost;
use crate::rpc::messages::{DiscoveryInfo, Request, Response};
use crate::rpc::server::{serve, ServerHost};
use crate::shard::Input;

/// Maximum time between gossip messages, which also serve as heartbeats.
const GOSSIP_INTERVAL: Duration = Duration::from_millis(300);
/// Interval for resending all leaderships, in case a message was lost.
const FULL_GOSSIP_INTERVAL: Duration = Duration::from_secs(5);
const METRICS_INTERVAL: Duration = Duration::from_secs(1);
/// Changes within this window are batched into one message.
const GOSSIP_LINGER: Duration = Duration::from_millis(2);
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(200);
/// Shorter during bootstrap, because no client is served until it finishes.
const BOOTSTRAP_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long bootstrap waits for all initial members to register.
const INITIAL_MEMBERS_TIMEOUT: Duration = Duration::from_secs(10);
const REGISTER_RETRY: Duration = Duration::from_millis(500);
/// Backoff when a shard's queue is full.
const SHARD_RETRY_INTERVAL: Duration = Duration::from_millis(1);
const SHARD_RETRIES: usize = 5_000;

pub(crate) fn start(inner: &Arc<Inner>, listener: Box<dyn Listener>) {
    let spawn = |name: &'static str, task: futures::Task| {
        tracing::debug!(name, "starting task");
        inner.track_task(inner.rt.spawn(task).abort_handle());
    };
    spawn("listen", Box::pin(listen(inner.clone(), listener)));
    spawn("space", Box::pin(space::watch(inner.clone())));
    spawn("main", Box::pin(main(inner.clone())));
}

mod futures {
    pub(super) type Task =
        std::pin::Pin<Box<dyn std::future::Future<Output = ()> + Send + 'static>>;
}

async fn listen(inner: Arc<Inner>, listener: Box<dyn Listener>) {
    let transport = inner.transport.clone();
    tokio::select! {
        () = serve(listener, transport.clone(), inner) => {}
        () = transport.watch_certificates() => {}
    }
}

async fn main(inner: Arc<Inner>) {
    bootstrap::bootstrap_or_join(&inner).await;
    inner.track_task(inner.rt.spawn(bootstrap::watch_seeds(inner.clone())).abort_handle());
    if let Err(reason) = reconcile::open_controller(&inner).await {
        tracing::error!(why = reason, "cannot open the controller replica; this node cannot serve");
        return;
    }
    inner.track_task(inner.rt.spawn(reconcile::run(inner.clone())).abort_handle());
    inner.track_task(inner.rt.spawn(reassign::run(inner.clone())).abort_handle());
    inner.track_task(inner.rt.spawn(successor::run(inner.clone())).abort_handle());
    inner.track_task(inner.rt.spawn(balance::run(inner.clone())).abort_handle());
    inner.track_task(inner.rt.spawn(tombstones::run(inner.clone())).abort_handle());
    inner.track_task(inner.rt.spawn(gossip(inner.clone())).abort_handle());
    inner.track_task(inner.rt.spawn(run_maintenance(inner.clone())).abort_handle());
    register(&inner).await;
}

/// Registers this node with the controller, once per startup.
async fn register(inner: &Arc<Inner>) {
    loop {
        let command = ControllerCommand::RegisterNode(bootstrap::registration(inner));
        match controller::request(inner, command).await {
            Ok(ControllerReply::NodeRegistered { node_id, .. }) => {
                tracing::info!(node_id, "registered with the controller");
                properties::apply_from_file(inner).await;
                inner.enter_service();
                return;
            }
            Ok(other) => tracing::error!(?other, "unexpected reply to a registration"),
            Err(ControllerError::Rejected(error)) => {
                inner.fail(StartError::Config { setting: "node_id", reason: error.to_string() });
            }
            Err(error) => tracing::warn!(%error, "not registered with the controller yet"),
        }
        tokio::time::sleep(REGISTER_RETRY).await;
    }
}

/// Gossips this node's leaderships and status to its peers.
async fn gossip(inner: Arc<Inner>) {
    let (mut next_full, mut next_metrics) = (Instant::now(), Instant::now());
    let mut next_orphans = Instant::now();
    let host: Arc<dyn LinkHost> = inner.clone();
    loop {
        let wait = tokio::time::timeout(GOSSIP_INTERVAL, inner.gossip_wakeup.notified());
        if wait.await.is_ok() {
            tokio::time::sleep(GOSSIP_LINGER).await;
        }
        open_links(&inner, &host);
        let full = Instant::now() >= next_full;
        let changed = inner.leaders.take_changed();
        let mut leaders = if full { inner.leaders.served() } else { changed };
        if Instant::now() >= next_orphans {
            next_orphans = Instant::now() + GOSSIP_INTERVAL;
            let Some(leader) = inner.identity().node_id else { continue };
            let info = |epoch| LeaderInfo { leader, epoch, in_sync: Vec::new() };
            let orphans = inner.leaders.take_orphans(full);
            leaders.extend(orphans.into_iter().map(|(group, epoch)| (group, info(epoch))));
        }
        // After a restart, peers must quickly learn which groups this node no longer leads.
        if full && inner.registered.load(Ordering::Acquire) {
            next_full = Instant::now() + FULL_GOSSIP_INTERVAL;
        }
        let (draining, degraded_reason) =
            (inner.should_drain_leadership(), inner.degraded_reason());
        let now_ms = Some(inner.env.clock.now_ms());
        let message =
            Gossip { draining, complete: full, leaders, now_ms, degraded_reason }.encode();
        for node in inner.links.nodes() {
            inner.links.send(node, kind::GOSSIP, message.clone());
        }
        if Instant::now() >= next_metrics {
            next_metrics = Instant::now() + METRICS_INTERVAL;
            update_gauges(&inner);
        }
    }
}

/// Opens links to all known peers and closes the rest.
fn open_links(inner: &Arc<Inner>, host: &Arc<dyn LinkHost>) {
    let Some(local_id) = inner.identity().node_id else { return };
    let image = inner.view.image();
    let initial = inner.initial_members();
    let initial = initial.iter().filter(|member| !image.is_decommissioned(member.node_uuid));
    let peers = image.nodes().map(|n| n.id).chain(initial.map(|f| f.node_id));
    // Until this node catches up, its metadata may lack the controller that it must respond to.
    let callers = (!inner.registered.load(Ordering::Acquire)).then(|| inner.inbound_peers());
    let peers = peers.chain(callers.unwrap_or_default());
    let peers: BTreeSet<NodeId> = peers.filter(|&node| node != local_id).collect();
    for &node in &peers {
        inner.links.open(node, host, &inner.rt);
    }
    if inner.links.count() > peers.len() {
        inner.links.retain(&peers);
    }
}

/// Counts as the health overview does: without the controller, and only live replicas are in sync.
fn update_gauges(inner: &Inner) {
    let hosted = {
        let hosted = inner.hosted.read().unwrap_or_else(|e| e.into_inner());
        hosted.len() - usize::from(hosted.contains_key(&CONTROLLER_GROUP))
    };
    inner.metrics.replicas.set(i64::try_from(hosted).unwrap_or(i64::MAX));
    let mut served = inner.leaders.served();
    served.retain(|(group, _)| *group != CONTROLLER_GROUP);
    inner.metrics.leaders.set(i64::try_from(served.len()).unwrap_or(i64::MAX));
    let skewed = inner.skewed_clocks();
    let before = inner.metrics.skewed_clocks.set(i64::try_from(skewed.len()).unwrap_or(i64::MAX));
    if !skewed.is_empty() && before == 0 {
        tracing::warn!(nodes = ?skewed, "clock skew detected; time-based retention is paused");
    }
    let image = inner.view.image();
    let alive: Vec<NodeId> = image.nodes().map(|n| n.id).filter(|&n| inner.is_alive(n)).collect();
    let under_replicated = served.iter().filter(|(group, info)| {
        let is_in_sync = |node: &NodeId| info.in_sync.contains(node) && alive.contains(node);
        image.group(*group).is_some_and(|(_, _, p)| !p.replicas.iter().all(is_in_sync))
    });
    inner.metrics.under_replicated.set(i64::try_from(under_replicated.count()).unwrap_or(i64::MAX));
    let groups = image.groups();
    let led = (groups.len(), inner.leaders.count_led(groups.map(|(&group, _)| group), &alive));
    inner.metrics.leaderless.set(i64::try_from(led.0 - led.1).unwrap_or(i64::MAX));
}

/// Runs periodic maintenance, including the controller leader's.
async fn run_maintenance(inner: Arc<Inner>) {
    let (mut bootstrap_since, mut leader_since) = (None, None);
    loop {
        let bootstrapped = inner.identity().cluster_uuid.is_some();
        tokio::time::sleep(if bootstrapped {
            MAINTENANCE_INTERVAL
        } else {
            BOOTSTRAP_POLL_INTERVAL
        })
        .await;
        let image = inner.view.image();
        persist_cluster_uuid(&inner, &image);
        let Some(local_id) = inner.identity().node_id else { continue };
        report_shard_count(&inner, &image, local_id).await;
        let is_leader =
            inner.leaders.get(CONTROLLER_GROUP).is_some_and(|info| info.leader == local_id);
        if !is_leader {
            leader_since = None;
            continue;
        }
        if image.cluster_uuid().is_none() {
            let since: Instant = *bootstrap_since.get_or_insert_with(Instant::now);
            if initial_members_registered(&inner, &image)
                || since.elapsed() >= INITIAL_MEMBERS_TIMEOUT
            {
                finish_bootstrap(&inner).await;
            }
        } else {
            voters::reconcile(&inner, &image, *leader_since.get_or_insert_with(Instant::now));
            raise_feature_level(&inner, &image).await;
        }
    }
}

/// Persists the cluster UUID in the data directory once it is known.
fn persist_cluster_uuid(inner: &Inner, image: &Image) {
    let identity = inner.identity();
    let (Some(cluster), Some(id)) = (image.cluster_uuid(), identity.node_id) else { return };
    if identity.cluster_uuid == Some(cluster) {
        return;
    }
    let saved = identity.joined(cluster, id).and_then(|identity| inner.set_identity(identity));
    if let Err(error) = saved {
        tracing::error!(%error, "cannot save the cluster UUID");
    }
}

/// Registers again to report the shard count, which the controller ignores below feature level 2.
async fn report_shard_count(inner: &Arc<Inner>, image: &Image, local_id: NodeId) {
    let registration = bootstrap::registration(inner);
    let up_to_date = image.node(local_id).is_none_or(|node| node.shards == registration.shards);
    if up_to_date || image.feature_level() < 2 {
        return;
    }
    if let Err(error) =
        controller::request(inner, ControllerCommand::RegisterNode(registration)).await
    {
        tracing::debug!(%error, "cannot report the shard count");
    }
}

/// Returns whether all initial members are registered and can receive replicas.
fn initial_members_registered(inner: &Inner, image: &Image) -> bool {
    inner.initial_members().iter().all(|member| image.node(member.node_id).is_some())
}

/// Raises the feature level to the highest that all nodes support.
async fn raise_feature_level(inner: &Arc<Inner>, image: &Image) {
    let supported = image.nodes().map(|node| node.feature_level_max).min();
    let Some(level) = supported.map(|supported| supported.min(FEATURE_LEVEL_MAX)) else { return };
    // A rolling upgrade in progress may still be rolled back.
    let deferred = !image.cluster().auto_raise_feature_level || image.permit().is_some();
    if level <= image.feature_level() || deferred {
        return;
    }
    match controller::request(inner, ControllerCommand::SetFeatureLevel { level }).await {
        Ok(_) => tracing::info!(level, "feature level raised"),
        // An older node joined or there is no quorum. The next poll checks again.
        Err(error) => tracing::debug!(%error, level, "the feature level was not raised"),
    }
}

/// Finishes bootstrap by setting the cluster UUID. Clients are served only afterward, so they see
/// everything applied before it.
async fn finish_bootstrap(inner: &Arc<Inner>) {
    raise_feature_level(inner, &inner.view.image()).await;
    // `authorization` needs level 2, and is applied only before the cluster has its UUID.
    let authorizes = inner.config.cluster_properties.contains_key("authorization");
    if authorizes && inner.view.image().feature_level() < 2 {
        return;
    }
    if let Err(error) = properties::set_missing(inner).await {
        tracing::debug!(%error, "the new cluster's properties are not set yet");
        return;
    }
    let cluster_uuid = random_uuid(inner.env.random.as_ref());
    let seed_nodes = i32::try_from(inner.config.seeds.len()).unwrap_or(i32::MAX);
    let command =
        ControllerCommand::SetClusterUuid { cluster_uuid, seed_nodes, replicated_by_default: true };
    match controller::request(inner, command).await {
        Ok(_) => tracing::info!(cluster = %cluster_uuid, "cluster bootstrap finished"),
        // Another leader set it first or there is no quorum. The next poll checks again.
        Err(error) => tracing::debug!(%error, "cannot set the cluster UUID"),
    }
}

impl ServerHost for Inner {
    fn admit(&self, caller: &Hello) -> io::Result<Hello> {
        let identity = self.identity();
        if let (Some(local), Some(remote)) = (identity.cluster_uuid, caller.cluster_uuid) {
            if local != remote {
                let node = &caller.rpc;
                tracing::warn!(%node, cluster = %remote, "rejected a node of another cluster");
                return Err(permission_denied(format!(
                    "this node ({}) belongs to cluster {local}, but the caller belongs to {remote}",
                    self.config.rpc_advertised
                )));
            }
        }
        if let (Purpose::Link, Some(id)) = (caller.purpose, caller.node_id) {
            self.admit_link(caller, id)?;
            self.record_address(id, caller.rpc.clone());
            self.record_contact(id);
        }
        Ok(self.hello(caller.purpose))
    }

    fn peer_addresses(&self) -> Vec<HostPort> {
        let image = self.view.image();
        let initial =
            self.initial_members().into_iter().filter(|f| !image.is_decommissioned(f.node_uuid));
        let members = image.nodes().map(|node| node.rpc.clone()).chain(initial.map(|f| f.rpc));
        let mut addresses: BTreeSet<_> = members.chain(self.config.seeds.clone()).collect();
        addresses.remove(&self.config.rpc_advertised);
        addresses.into_iter().collect()
    }

    fn is_removed(&self, caller: &Hello) -> bool {
        self.view.image().is_decommissioned(caller.node_uuid)
    }

    fn authorize(&self, caller: &Hello, request: &Request) -> bool {
        match request {
            // This is also how a removed node learns that it was removed.
            Request::Discover => true,
            Request::Join(registration) => registration.node_uuid == caller.node_uuid,
            _ => self.is_member(caller),
        }
    }

    async fn raft(&self, from: NodeId, messages: Vec<(ReplicaGroupId, RaftMessage)>, bytes: usize) {
        self.record_contact(from);
        let shards = self.shards();
        if shards.is_empty() {
            return;
        }
        let mut parts: Vec<Vec<(ReplicaGroupId, RaftMessage)>> = vec![Vec::new(); shards.len()];
        for (group, message) in messages {
            parts[(group % shards.len() as u64) as usize].push((group, message));
        }
        for (shard, messages) in shards.iter().zip(parts) {
            if messages.is_empty() {
                continue;
            }
            let mut input = Box::new(Input::Peer { from, messages, bytes });
            for _ in 0..SHARD_RETRIES {
                match shard.offer(*input) {
                    // Backpressure: the link is not read while the queue is full.
                    Err((PartitionError::Overloaded, returned)) => input = returned,
                    Ok(()) | Err(_) => break,
                }
                tokio::time::sleep(SHARD_RETRY_INTERVAL).await;
            }
        }
    }

    fn shard_heartbeat(&self, from: NodeId, shard: u64, shards: u64) {
        self.record_contact(from);
        for sender in self.shards().iter() {
            // A shard whose queue is full gets the next heartbeat instead.
            let _ = sender.try_send(Input::ShardHeartbeat { from, shard, shards });
        }
    }

    fn gossip(&self, from: NodeId, gossip: Gossip) {
        self.record_contact(from);
        self.record_peer_time(from, gossip.now_ms);
        self.set_peer_draining(from, gossip.draining);
        self.set_peer_degraded(from, gossip.degraded_reason);
        let claims = gossip.complete.then_some(&gossip.leaders[..]);
        self.leaders.expire_unclaimed(from, claims, self.env.clock.moment().monotonic_ms);
        for (group, info) in gossip.leaders {
            match info.in_sync.is_empty() {
                true => self.leaders.withdraw(group, from, info.epoch),
                false => self.leaders.update(group, info),
            }
        }
    }

    async fn entries(self: Arc<Self>, group: ReplicaGroupId, range: Range<u64>) -> Bytes {
        super::repair::serve(&self, group, range).await
    }

    async fn request(self: Arc<Self>, caller: Hello, request: Request) -> Response {
        match request {
            // Handled separately, because the response has its own frame kind.
            Request::Entries { .. } => {
                Response::Failed { reason: "unexpected request".to_string() }
            }
            Request::Discover => {
                let caller_decommissioned = self.view.image().is_decommissioned(caller.node_uuid);
                Response::Discovery(Box::new(DiscoveryInfo {
                    caller_decommissioned,
                    ..bootstrap::discovery_info(&self)
                }))
            }
            Request::Usage => Response::Usage(Box::new(balance::local_usage(&self).await)),
            Request::Join(registration) => bootstrap::handle_join(&self, *registration).await,
            Request::Controller(command) => controller::serve(&self, *command).await,
            Request::Progress { group } => match controller::local_progress(&self, group).await {
                Ok(progress) => Response::Progress(progress),
                Err(PartitionError::NotLeader { leader }) => Response::NotLeader { leader },
                Err(error) => Response::Failed { reason: error.to_string() },
            },
            Request::InspectLog { group } => {
                match recovery::inspect_local_log(&self, group).await {
                    Ok(log) => Response::RecoverableLog(log),
                    Err(reason) => Response::Failed { reason },
                }
            }
            Request::ForceSingleMember { group, above_term } => {
                match recovery::force_single_member_local(&self, group, above_term).await {
                    Ok(()) => Response::SingleMember,
                    Err(reason) => Response::Failed { reason },
                }
            }
            Request::Transfer { group, to } => {
                match controller::transfer_local(&self, group, to).await {
                    Ok(to) => Response::Transferring { to },
                    Err(PartitionError::NotLeader { leader }) => Response::NotLeader { leader },
                    Err(error) => Response::Failed { reason: error.to_string() },
                }
            }
        }
    }

    async fn forwarded(self: Arc<Self>, caller: &Hello, body: Bytes) -> Result<Bytes, String> {
        let local = self.identity().cluster_uuid;
        if local.is_none() || caller.cluster_uuid != local || !self.is_member(caller) {
            return Err("only cluster members can forward requests".to_string());
        }
        match self.forward_handler.get() {
            Some(handler) => handler(body).await,
            None => Err("this node is not ready for forwarded requests".to_string()),
        }
    }

    fn record_received(&self, bytes: usize) {
        self.metrics.rpc_received_bytes.inc_by(bytes as u64);
    }
}

/// Creates a non-retriable error.
fn permission_denied(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}

impl Inner {
    /// Returns the UUID of the data directory that a node ID is bound to.
    fn uuid_of(&self, id: NodeId) -> Option<Uuid> {
        let registered = self.view.image().node(id).map(|node| node.uuid);
        registered.or_else(|| {
            self.initial_members().iter().find(|f| f.node_id == id).map(|f| f.node_uuid)
        })
    }

    fn is_member(&self, caller: &Hello) -> bool {
        let bound = caller.node_id.and_then(|id| self.uuid_of(id));
        bound == Some(caller.node_uuid) && !self.is_removed(caller)
    }

    /// Checks that the claimed node ID is bound to the caller's data directory.
    fn admit_link(&self, caller: &Hello, id: NodeId) -> io::Result<()> {
        if self.is_removed(caller) {
            return Err(permission_denied(format!("node {id} was decommissioned")));
        }
        match self.uuid_of(id) {
            Some(uuid) if uuid == caller.node_uuid => Ok(()),
            Some(uuid) => {
                let directory = caller.node_uuid;
                tracing::warn!(node = id, folder = %directory, known = %uuid, "peer link rejected");
                Err(permission_denied(format!(
                    "node id {id} belongs to data directory {uuid}, not {directory}; \
                     its data was copied or replaced, so empty the directory and restart that \
                     node"
                )))
            }
            // The peer has just registered and the local metadata is behind.
            None if caller.cluster_uuid.is_some()
                && caller.cluster_uuid == self.identity().cluster_uuid =>
            {
                Ok(())
            }
            // Membership cannot be checked until this node has finished bootstrapping.
            None if self.identity().cluster_uuid.is_none() => {
                let reason = format!("cannot verify node {id} before joining a cluster");
                Err(io::Error::new(io::ErrorKind::NotConnected, reason))
            }
            None => Err(permission_denied(format!("unknown node {id}"))),
        }
    }
}
