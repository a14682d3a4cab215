//! A node's background tasks: the RPC listener, gossip and controller maintenance.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::Duration;

use headrace_env::Listener;
use headrace_rpc::frame::kind;
use headrace_rpc::link::LinkHost;
use headrace_rpc::server::serve;
use headrace_wire::CollectOrdered;
use tokio::time::Instant;

use super::inner::Inner;
use super::{
    balance, bootstrap, controller, properties, reassign, reconcile, space, successor, tombstones,
    voters,
};
use crate::controller::{ControllerCommand, ControllerReply, FEATURE_LEVEL_MAX};
use crate::error::{ControllerError, StartError};
use crate::identity::random_uuid;
use crate::image::{Image, NodeId, CONTROLLER_GROUP};
use crate::partition::LeaderInfo;
use crate::rpc::gossip::Gossip;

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
const OPEN_RETRY: Duration = Duration::from_secs(5);
const REGISTER_RETRY: Duration = Duration::from_millis(500);
/// Longer than a controller election.
const REGISTER_PATIENCE: Duration = Duration::from_secs(5);

pub(crate) fn start(inner: &Arc<Inner>, listener: Box<dyn Listener>) {
    inner.spawn(listen(inner.clone(), listener));
    inner.spawn(space::watch(inner.clone()));
    inner.spawn(main(inner.clone()));
}

async fn listen(inner: Arc<Inner>, listener: Box<dyn Listener>) {
    let transport = inner.transport.clone();
    let (buffer_bytes, counters) =
        (inner.config.replication_buffer_bytes, inner.metrics.rpc.clone());
    tokio::select! {
        () = serve(listener, transport.clone(), inner, buffer_bytes, counters) => {}
        () = transport.watch_certificates() => {}
    }
}

async fn main(inner: Arc<Inner>) {
    bootstrap::bootstrap_or_join(&inner).await;
    inner.spawn(bootstrap::watch_seeds(inner.clone()));
    // The cause may be a read error that passes.
    while let Err(reason) = reconcile::open_controller(&inner).await {
        tracing::error!(why = reason, "cannot open the controller replica; this node cannot serve");
        tokio::time::sleep(OPEN_RETRY).await;
    }
    inner.spawn(reconcile::run(inner.clone()));
    inner.spawn(reassign::run(inner.clone()));
    inner.spawn(successor::run(inner.clone()));
    inner.spawn(balance::run(inner.clone()));
    inner.spawn(tombstones::run(inner.clone()));
    inner.spawn(gossip(inner.clone()));
    inner.spawn(run_maintenance(inner.clone()));
    let mut registration = std::pin::pin!(register(&inner));
    if tokio::time::timeout(REGISTER_PATIENCE, &mut registration).await.is_err() {
        // The node serves no clients yet, but it can lead if it reaches other replicas.
        inner.draining.set_unregistered(true);
        inner.announce_draining();
        registration.await;
        inner.draining.set_unregistered(false);
        inner.announce_draining();
    }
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
                inner
                    .health
                    .fail(StartError::Config { setting: "node_id", reason: error.to_string() });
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
        let (full, image) = (Instant::now() >= next_full, inner.view.image());
        let changed = inner.leaders.take_changed();
        let mut leaders = if full { inner.leaders.served() } else { changed };
        if Instant::now() >= next_orphans {
            next_orphans = Instant::now() + GOSSIP_INTERVAL;
            let Some(leader) = inner.node_id() else { continue };
            let info = |epoch| LeaderInfo { leader, epoch, in_sync: Vec::new() };
            inner.leaders.age_former(|group| image.group(group).is_some());
            let orphans = inner.leaders.take_orphans(full);
            leaders.extend(orphans.into_iter().map(|(group, epoch)| (group, info(epoch))));
        }
        // After a restart, peers must quickly learn which groups this node no longer leads.
        if full && inner.lifecycle.is_registered() {
            next_full = Instant::now() + FULL_GOSSIP_INTERVAL;
        }
        let (draining, degraded_reason) =
            (inner.should_drain_leadership(), inner.health.degraded_reason());
        let now_ms = Some(inner.env.clock.now_ms());
        let has_losses = inner.losses.local_count() > 0;
        let message = Gossip {
            draining,
            complete: full,
            has_losses,
            has_lost_metadata: inner.losses.has_lost_metadata(),
            has_missing_topics: !inner
                .missing_topics
                .local(&image, inner.monotonic_ms())
                .is_empty(),
            leaders,
            now_ms,
            degraded_reason,
        }
        .encode();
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
    let Some(local_id) = inner.node_id() else { return };
    let image = inner.view.image();
    let initial = inner.data_dir.initial_members();
    let initial = initial.iter().filter(|member| !image.is_decommissioned(member.node_uuid));
    let peers = image.nodes().map(|n| n.id).chain(initial.map(|f| f.node_id));
    // Until this node catches up, its metadata may lack the controller that it must respond to.
    let callers = (!inner.lifecycle.is_registered()).then(|| inner.addresses.nodes());
    let peers = peers.chain(callers.unwrap_or_default());
    let peers: BTreeSet<NodeId> = peers.filter(|&node| node != local_id).collect_set();
    for &node in &peers {
        inner.links.open(node, host, &inner.rt);
    }
    if inner.links.count() > peers.len() {
        inner.links.retain(&peers);
    }
}

/// Counts as the health overview does: without the controller, and only live replicas are in sync.
pub(super) fn update_gauges(inner: &Inner) {
    let hosted = {
        let hosted = inner.replicas.hosted();
        hosted.len() - usize::from(hosted.contains_key(&CONTROLLER_GROUP))
    };
    inner.metrics.replicas.set(i64::try_from(hosted).unwrap_or(i64::MAX));
    inner.metrics.background_io_bytes.inner().store(inner.io.total_bytes(), Ordering::Relaxed);
    let mut served = inner.leaders.served();
    served.retain(|(group, _)| *group != CONTROLLER_GROUP);
    inner.metrics.leaders.set(i64::try_from(served.len()).unwrap_or(i64::MAX));
    inner.metrics.losses.set(i64::try_from(inner.losses.local_count()).unwrap_or(i64::MAX));
    let skewed = inner.skewed_clocks();
    let before = inner.metrics.skewed_clocks.set(i64::try_from(skewed.len()).unwrap_or(i64::MAX));
    if !skewed.is_empty() && before == 0 {
        tracing::warn!(nodes = ?skewed, "clock skew detected; time-based retention is paused");
    }
    let image = inner.view.image();
    inner.verifications.expire(&image, inner.monotonic_ms());
    let differing = inner.verifications.differing_count();
    inner.metrics.differing.set(i64::try_from(differing).unwrap_or(i64::MAX));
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
        let bootstrapped = inner.data_dir.identity().cluster_uuid.is_some();
        tokio::time::sleep(if bootstrapped {
            MAINTENANCE_INTERVAL
        } else {
            BOOTSTRAP_POLL_INTERVAL
        })
        .await;
        let image = inner.view.image();
        persist_cluster_uuid(&inner, &image);
        let Some(local_id) = inner.node_id() else { continue };
        report_shard_count(&inner, &image, local_id).await;
        if !inner.is_controller() {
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
    let identity = inner.data_dir.identity();
    let (Some(cluster), Some(id)) = (image.cluster_uuid(), identity.node_id) else { return };
    if identity.cluster_uuid == Some(cluster) {
        return;
    }
    let saved =
        identity.joined(cluster, id).and_then(|identity| inner.data_dir.set_identity(identity));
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
    inner.data_dir.initial_members().iter().all(|member| image.node(member.node_id).is_some())
}

/// Raises the feature level to the highest that all nodes support. Returns false if that failed.
async fn raise_feature_level(inner: &Arc<Inner>, image: &Image) -> bool {
    let supported = image.nodes().map(|node| node.feature_level_max).min();
    let level = supported.unwrap_or(0).min(FEATURE_LEVEL_MAX);
    // A rolling upgrade in progress may still be rolled back.
    let deferred = !image.cluster().auto_raise_feature_level || image.permit().is_some();
    if level <= image.feature_level() || deferred {
        return true;
    }
    match controller::request(inner, ControllerCommand::SetFeatureLevel { level }).await {
        Ok(_) => tracing::info!(level, "feature level raised"),
        // An older node joined or there is no quorum. The next poll checks again.
        Err(error) => tracing::debug!(%error, level, "the feature level was not raised"),
    }
    inner.view.image().feature_level() >= level
}

/// Finishes bootstrap by setting the cluster UUID. Clients are served only afterward, so they see
/// everything applied before it.
async fn finish_bootstrap(inner: &Arc<Inner>) {
    // The level at bootstrap decides whether the cluster heals by default.
    if !raise_feature_level(inner, &inner.view.image()).await {
        return;
    }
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
