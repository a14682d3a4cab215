//! Cluster bootstrap and joining.
//!
//! - If a seed already belongs to a cluster, the node joins it and the controller assigns its ID.
//! - With `empty_seed_starts_cluster`, the first seed bootstraps a cluster alone.
//! - Otherwise all seeds must be reachable, agree on the seed list and have no cluster. They all
//!   become initial members. Each derives the same member list from the seed list and the data
//!   directory UUIDs.
//! - A seed that restarts during bootstrap finds its UUID in another seed's member list. A seed
//!   that was wiped does not, and waits to join as a new node, because it must never vote with an
//!   empty log under its old ID.

use std::sync::Arc;
use std::time::Duration;

use headrace_env::TaskSet;
use headrace_rpc::hello::{Hello, Purpose};
use tokio::time::Instant;

use super::inner::Inner;
use super::{controller, shard_threads};
use crate::controller::command::NodeRegistration;
use crate::controller::{ControllerCommand, ControllerReply, FEATURE_LEVEL_MAX};
use crate::error::{ControllerError, StartError};
use crate::identity::{Identity, IdentityError, InitialMember};
use crate::image::{HostPort, NodeId};
use crate::rpc::messages::{DiscoveryInfo, Joined, Request, Response};

const RETRY_INTERVAL: Duration = Duration::from_millis(200);
const DISCOVER_TIMEOUT: Duration = Duration::from_secs(2);
const SEED_POLL_INTERVAL: Duration = Duration::from_secs(1);
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
/// Discovery attempts after which the first seed bootstraps even if other seeds are unreachable.
const ATTEMPTS_BEFORE_BOOTSTRAP: usize = 5;

/// A previous process falls silent, and a new address is accepted, within this many election
/// timeouts.
const DUPLICATE_TIMEOUTS: u32 = 6;

/// The action to take after a round of discovery.
#[derive(Debug, PartialEq, Eq)]
enum BootstrapStep {
    Wait(String),
    Join(HostPort),
    Bootstrap(Vec<InitialMember>),
    /// Requires operator intervention.
    Blocked(String),
}

/// Returns once the node has an ID and its shards are running.
pub(crate) async fn bootstrap_or_join(inner: &Arc<Inner>) {
    let mut last_message = String::new();
    let mut log_once = |reason: String, is_error: bool| {
        if reason != last_message {
            match is_error {
                true => tracing::error!("{reason}"),
                false => tracing::info!("{reason}"),
            }
            last_message = reason;
        }
    };
    for attempts in 0.. {
        if inner.node_id().is_some() {
            return;
        }
        let others = discover_seeds(inner).await;
        let outcome =
            match plan(&discovery_info(inner), &inner.config.rpc_advertised, &others, attempts) {
                BootstrapStep::Wait(reason) => {
                    log_once(reason, false);
                    Ok(())
                }
                BootstrapStep::Blocked(reason) => {
                    log_once(reason, true);
                    Ok(())
                }
                BootstrapStep::Join(seed) => join(inner, &seed).await,
                BootstrapStep::Bootstrap(initial_members) => {
                    bootstrap(inner, initial_members).await
                }
            };
        if let Err(reason) = outcome {
            log_once(reason, true);
        }
        if inner.node_id().is_none() {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Returns this node's discovery response.
pub(crate) fn discovery_info(inner: &Inner) -> DiscoveryInfo {
    let identity = inner.data_dir.identity();
    DiscoveryInfo {
        node_uuid: identity.node_uuid,
        node_id: identity.node_id,
        configured_id: inner.config.node_id,
        cluster_uuid: identity.cluster_uuid,
        initial_members: inner.data_dir.initial_members(),
        seeds: inner.config.seeds.clone(),
        empty_seed_starts_cluster: inner.config.empty_seed_starts_cluster,
        caller_decommissioned: false,
        caller_duplicates: None,
        members: inner.view.image().nodes().map(|node| node.rpc.clone()).collect(),
    }
}

/// Sends a discovery request to all other seeds.
async fn discover_seeds(inner: &Arc<Inner>) -> Vec<(HostPort, Option<DiscoveryInfo>)> {
    let mut requests = TaskSet::new();
    let local_address = &inner.config.rpc_advertised;
    for seed in inner.config.seeds.iter().filter(|seed| *seed != local_address).cloned() {
        let inner = inner.clone();
        requests.spawn(async move {
            // Omit the cluster UUID so that nodes of other clusters respond too.
            let hello = Hello { cluster_uuid: None, ..inner.hello(Purpose::Requests) };
            let request = Request::Discover;
            let response = inner.client.request(&seed, &hello, &request, DISCOVER_TIMEOUT).await;
            let peer = match response {
                Ok(Response::Discovery(peer)) => Some(*peer),
                _ => None,
            };
            (seed, peer)
        });
    }
    requests.join_all().await
}

fn plan(
    local: &DiscoveryInfo,
    my_address: &HostPort,
    others: &[(HostPort, Option<DiscoveryInfo>)],
    attempts: usize,
) -> BootstrapStep {
    let responses = || others.iter().filter_map(|(seed, peer)| Some((seed, peer.as_ref()?)));
    if let Some((seed, _)) = responses().find(|(_, peer)| peer.cluster_uuid.is_some()) {
        return BootstrapStep::Join(seed.clone());
    }
    if let Some((_, other)) = responses().find(|(_, peer)| !peer.initial_members.is_empty()) {
        if other.initial_members.iter().any(|f| f.node_uuid == local.node_uuid) {
            return BootstrapStep::Bootstrap(other.initial_members.clone());
        }
        return BootstrapStep::Wait("cluster bootstrap is in progress; waiting to join".into());
    }
    let position = local.seeds.iter().position(|seed| seed == my_address);
    if local.empty_seed_starts_cluster {
        let all = others.iter().all(|(_, peer)| peer.is_some());
        return match position {
            Some(0) if all || attempts >= ATTEMPTS_BEFORE_BOOTSTRAP => {
                BootstrapStep::Bootstrap(vec![InitialMember {
                    node_id: local.configured_id.unwrap_or(0),
                    node_uuid: local.node_uuid,
                    rpc: my_address.clone(),
                }])
            }
            Some(0) => {
                BootstrapStep::Wait("contacting the other seeds before bootstrapping".into())
            }
            _ => BootstrapStep::Wait(format!(
                "waiting for seed {} to bootstrap the cluster",
                local.seeds[0]
            )),
        };
    }
    if position.is_none() {
        return BootstrapStep::Wait("waiting for the seeds to bootstrap the cluster".into());
    }
    plan_joint_bootstrap(local, my_address, others)
}

/// Plans a bootstrap in which all seeds are initial members.
fn plan_joint_bootstrap(
    local: &DiscoveryInfo,
    my_address: &HostPort,
    others: &[(HostPort, Option<DiscoveryInfo>)],
) -> BootstrapStep {
    let mut initial_members = Vec::with_capacity(local.seeds.len());
    for (position, seed) in local.seeds.iter().enumerate() {
        let peer = match others.iter().find(|(address, _)| address == seed) {
            Some((_, Some(peer))) => peer,
            Some((_, None)) => return BootstrapStep::Wait(format!("waiting for seed {seed}")),
            None if seed == my_address => local,
            None => return BootstrapStep::Blocked(format!("seed {seed} was not queried")),
        };
        if peer.seeds != local.seeds || peer.empty_seed_starts_cluster {
            return BootstrapStep::Blocked(format!(
                "seed {seed} has a different seed_servers or empty_seed_starts_cluster setting; \
                 these must be the same on all seeds"
            ));
        }
        let position = NodeId::try_from(position).unwrap_or(NodeId::MAX);
        let node_id = peer.configured_id.unwrap_or(position);
        let rpc = seed.clone();
        initial_members.push(InitialMember { node_id, node_uuid: peer.node_uuid, rpc });
    }
    for (index, member) in initial_members.iter().enumerate() {
        if let Some(other) = initial_members[..index].iter().find(|f| f.node_id == member.node_id) {
            return BootstrapStep::Blocked(format!(
                "seeds {} and {} both have node id {}",
                other.rpc, member.rpc, member.node_id
            ));
        }
    }
    BootstrapStep::Bootstrap(initial_members)
}

async fn bootstrap(inner: &Arc<Inner>, initial_members: Vec<InitialMember>) -> Result<(), String> {
    let identity = inner.data_dir.identity();
    let local = initial_members.iter().find(|f| f.node_uuid == identity.node_uuid);
    let node_id = local.ok_or("this node is not an initial member")?.node_id;
    tracing::info!(node_id, founders = initial_members.len(), "bootstrapping a new cluster");
    let identity = Identity { node_id: Some(node_id), initial_members, ..identity };
    activate(inner, identity).await
}

async fn join(inner: &Arc<Inner>, seed: &HostPort) -> Result<(), String> {
    let mut registration = registration(inner);
    let position = inner.config.seed_position().and_then(|p| NodeId::try_from(p).ok());
    registration.requested_id = inner.config.node_id.or(position);
    let mut response = request_join(inner, seed, &registration).await?;
    if matches!(response, Response::Failed { .. })
        && inner.config.node_id.is_none()
        && registration.requested_id.is_some()
    {
        // The ID for this seed position is bound to a lost data directory, so request a new ID.
        registration.requested_id = None;
        response = request_join(inner, seed, &registration).await?;
    }
    let joined = match response {
        Response::Joined(joined) => joined,
        Response::Failed { reason } => {
            // The controller rejected the request, so retrying will not help.
            let reason = format!("cannot join the cluster: {reason}");
            inner.health.fail(StartError::Config { setting: "node_id", reason: reason.clone() });
            return Err(reason);
        }
        other => return Err(format!("unexpected response from seed {seed}: {other:?}")),
    };
    let identity = inner.data_dir.identity().joined(joined.cluster_uuid, joined.node_id);
    let mut identity = identity.map_err(|e| e.to_string())?;
    identity.initial_members = joined.initial_members;
    if let Some(previous_id) =
        inner.config.node_id.filter(|&configured| configured != joined.node_id)
    {
        tracing::warn!(
            lost = previous_id,
            node_id = joined.node_id,
            "node data was lost; rejoined under a new ID and will replicate from peers"
        );
        identity.replaces_id = Some(previous_id);
    }
    tracing::info!(node_id = joined.node_id, cluster = %joined.cluster_uuid, "joined the cluster");
    activate(inner, identity).await
}

async fn request_join(
    inner: &Arc<Inner>,
    seed: &HostPort,
    registration: &NodeRegistration,
) -> Result<Response, String> {
    let hello = inner.hello(Purpose::Requests);
    let request = Request::Join(Box::new(registration.clone()));
    let response = inner.client.request(seed, &hello, &request, JOIN_TIMEOUT).await;
    response.map_err(|e| format!("cannot join through seed {seed}: {e}"))
}

/// Persists the identity and starts the shards.
async fn activate(inner: &Arc<Inner>, identity: Identity) -> Result<(), String> {
    let (threads, inner) = (&inner.env.threads, inner.clone());
    let starting = inner.shards.starting.clone().lock_owned().await;
    if inner.lifecycle.is_stopping() {
        return Err("the node is stopping".to_owned());
    }
    let activated = threads.spawn_blocking(move || {
        let _starting = starting;
        let activated = inner.data_dir.set_identity(identity).map_err(StartError::from);
        activated.and_then(|()| shard_threads::start(&inner)).map_err(|error| {
            let text = error.to_string();
            inner.health.fail(error);
            text
        })
    });
    activated.await.map_err(|e| e.to_string())?
}

/// Polls the seeds while this node is not ready or cannot reach a quorum. Detects a cluster
/// mismatch, a decommission or a duplicate, and learns new addresses after all nodes have moved.
pub(crate) async fn watch_seeds(inner: Arc<Inner>) {
    // A cluster's only node has a quorum without the seeds, which may start later.
    let (mut has_heard_seeds, mut duplicate_since) = (false, None);
    loop {
        let is_connected = inner.not_ready_reason().is_none() && inner.has_quorum();
        let is_alone = inner.view.image().nodes().count() < 2;
        if is_connected && inner.lifecycle.has_checked_seeds() && (has_heard_seeds || !is_alone) {
            inner.transport.set_reported_members(Vec::new());
            duplicate_since = None;
            tokio::time::sleep(SEED_POLL_INTERVAL).await;
            continue;
        }
        let local_cluster = inner.data_dir.identity().cluster_uuid;
        let others = discover_seeds(&inner).await;
        let responses = || others.iter().filter_map(|(_, peer)| peer.as_ref());
        has_heard_seeds |= others.is_empty() || responses().any(|peer| peer.cluster_uuid.is_some());
        if responses().any(|peer| peer.cluster_uuid == local_cluster && peer.caller_decommissioned)
        {
            inner.health.fail(IdentityError::Decommissioned.into());
            return;
        }
        let duplicate = responses().find_map(|peer| peer.caller_duplicates.as_ref());
        duplicate_since = duplicate.and(duplicate_since.or(Some(Instant::now())));
        let patience = Duration::from_millis(inner.config.election_timeout_ms) * DUPLICATE_TIMEOUTS;
        if let Some((address, _)) =
            duplicate.zip(duplicate_since).filter(|d| d.1.elapsed() > patience)
        {
            if let Err(error) = inner.data_dir.mark_refused() {
                tracing::warn!(%error, "cannot mark the data directory as refused");
            }
            inner.health.fail(IdentityError::Duplicate { address: address.to_string() }.into());
            return;
        }
        let members = responses().filter(|peer| peer.cluster_uuid == local_cluster);
        inner
            .transport
            .set_reported_members(members.flat_map(|peer| peer.members.clone()).collect());
        for (seed, peer) in &others {
            let Some(peer) = peer.as_ref().filter(|peer| peer.cluster_uuid == local_cluster) else {
                continue;
            };
            if let Some(id) = peer.node_id.filter(|&id| !inner.is_alive(id)) {
                inner.addresses.record(id, seed.clone());
            }
        }
        let seed_clusters: Vec<_> =
            others.into_iter().filter_map(|(_, peer)| peer?.cluster_uuid).collect();
        if let (Some(found), Some(&expected)) = (local_cluster, seed_clusters.first()) {
            if seed_clusters.iter().all(|&seed_clusters| seed_clusters != found) {
                inner.health.fail(IdentityError::OtherCluster { found, expected }.into());
                return;
            }
        }
        inner.lifecycle.set_seeds_checked();
        tokio::time::sleep(SEED_POLL_INTERVAL).await;
    }
}

pub(crate) fn registration(inner: &Inner) -> NodeRegistration {
    let identity = inner.data_dir.identity();
    let config = &inner.config;
    NodeRegistration {
        node_uuid: identity.node_uuid,
        requested_id: identity.node_id,
        cluster_uuid: identity.cluster_uuid,
        rpc: config.rpc_advertised.clone(),
        listeners: config.kafka_advertised.clone(),
        admin: config.admin_advertised.clone(),
        rack: config.rack.clone(),
        version: config.version.clone(),
        feature_level_max: FEATURE_LEVEL_MAX,
        config_hash: config.config_hash.clone(),
        started_at_ms: inner.started_at_ms,
        shards: inner.shards.all().len() as u64,
    }
}

/// Returns the requested ID and its owner's address if the ID is bound to another data directory.
/// An initial member owns its ID even before it registers.
fn conflicting_owner(
    inner: &Inner,
    initial_members: &[InitialMember],
    registration: &NodeRegistration,
) -> Option<(NodeId, HostPort)> {
    let id = registration.requested_id?;
    let image = inner.view.image();
    let registered = image.node(id).map(|n| (n.uuid, n.rpc.clone()));
    let member =
        || initial_members.iter().find(|f| f.node_id == id).map(|f| (f.node_uuid, f.rpc.clone()));
    let (uuid, rpc) = registered.or_else(member)?;
    (uuid != registration.node_uuid).then_some((id, rpc))
}

/// Handles a join request.
pub(crate) async fn handle_join(
    inner: &Arc<Inner>,
    mut registration: NodeRegistration,
) -> Response {
    let initial_members = inner.data_dir.initial_members();
    let Some(cluster_uuid) = inner.data_dir.identity().cluster_uuid else {
        return Response::NotLeader { leader: None };
    };
    if let Some((id, holder)) = conflicting_owner(inner, &initial_members, &registration) {
        if holder != registration.rpc {
            let reason = format!(
                "node id {id} belongs to the node at {holder}; set a different node_id, or omit \
                 it to have one assigned"
            );
            return Response::Failed { reason };
        }
        // The same node has lost its data, including its votes, so it needs a new ID.
        registration.requested_id = None;
    }
    registration.cluster_uuid = None;
    let command = ControllerCommand::RegisterNode(registration);
    match controller::request(inner, command).await {
        Ok(ControllerReply::NodeRegistered { node_id, .. }) => {
            Response::Joined(Box::new(Joined { node_id, cluster_uuid, initial_members }))
        }
        Ok(other) => Response::Failed { reason: format!("unexpected reply {other:?}") },
        Err(ControllerError::Rejected(error)) => Response::Failed { reason: error.to_string() },
        Err(_) => Response::NotLeader { leader: None },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn address(n: u16) -> HostPort {
        HostPort { host: "h".into(), port: n }
    }

    fn node(n: u16, alone: bool) -> DiscoveryInfo {
        DiscoveryInfo {
            node_uuid: Uuid::from_u128(u128::from(n) + 100),
            node_id: None,
            configured_id: None,
            cluster_uuid: None,
            initial_members: Vec::new(),
            seeds: (0..3).map(address).collect(),
            empty_seed_starts_cluster: alone,
            caller_decommissioned: false,
            caller_duplicates: None,
            members: Vec::new(),
        }
    }

    fn others(local_id: u16, alone: bool) -> Vec<(HostPort, Option<DiscoveryInfo>)> {
        (0..3).filter(|&n| n != local_id).map(|n| (address(n), Some(node(n, alone)))).collect()
    }

    #[test]
    fn all_seeds_derive_the_same_initial_members() {
        let plans: Vec<BootstrapStep> =
            (0..3).map(|n| plan(&node(n, false), &address(n), &others(n, false), 0)).collect();
        let BootstrapStep::Bootstrap(initial_members) = &plans[0] else { panic!("{:?}", plans[0]) };
        assert_eq!(initial_members.iter().map(|f| f.node_id).collect::<Vec<_>>(), [0, 1, 2]);
        assert!(plans.iter().all(|p| *p == plans[0]));
    }

    #[test]
    fn joint_bootstrap_waits_for_all_seeds() {
        let mut peers = others(0, false);
        peers[1].1 = None;
        assert!(matches!(plan(&node(0, false), &address(0), &peers, 99), BootstrapStep::Wait(_)));
    }

    #[test]
    fn first_seed_bootstraps_alone_if_configured() {
        let alone = plan(&node(0, true), &address(0), &others(0, true), 0);
        assert!(
            matches!(alone, BootstrapStep::Bootstrap(initial_members) if initial_members.len() == 1)
        );
        let second = plan(&node(1, true), &address(1), &others(1, true), 99);
        assert!(matches!(second, BootstrapStep::Wait(_)));
        let mut silent = others(0, true);
        silent[0].1 = None;
        assert!(matches!(plan(&node(0, true), &address(0), &silent, 0), BootstrapStep::Wait(_)));
        let later = plan(&node(0, true), &address(0), &silent, ATTEMPTS_BEFORE_BOOTSTRAP);
        assert!(matches!(later, BootstrapStep::Bootstrap(_)));
    }

    #[test]
    fn an_existing_cluster_is_joined_even_by_the_first_seed() {
        let mut peers = others(0, true);
        peers[1].1.as_mut().expect("responded").cluster_uuid = Some(Uuid::from_u128(1));
        assert_eq!(plan(&node(0, true), &address(0), &peers, 99), BootstrapStep::Join(address(2)));
    }

    #[test]
    fn restarted_seed_resumes_bootstrap_but_wiped_seed_waits() {
        let BootstrapStep::Bootstrap(initial_members) =
            plan(&node(0, false), &address(0), &others(0, false), 0)
        else {
            panic!("expected a bootstrap")
        };
        let mut peers = others(1, false);
        peers[0].1.as_mut().expect("responded").initial_members = initial_members.clone();
        assert_eq!(
            plan(&node(1, false), &address(1), &peers, 0),
            BootstrapStep::Bootstrap(initial_members)
        );
        let wiped = DiscoveryInfo { node_uuid: Uuid::from_u128(9), ..node(1, false) };
        assert!(matches!(plan(&wiped, &address(1), &peers, 0), BootstrapStep::Wait(_)));
    }

    #[test]
    fn conflicting_seeds_are_reported() {
        let mut peers = others(0, false);
        peers[0].1.as_mut().expect("responded").seeds.pop();
        let BootstrapStep::Blocked(reason) = plan(&node(0, false), &address(0), &peers, 0) else {
            panic!()
        };
        assert!(reason.contains("h:1"), "{reason}");
        let mut peers = others(0, false);
        peers[1].1.as_mut().expect("responded").configured_id = Some(1);
        let BootstrapStep::Blocked(reason) = plan(&node(0, false), &address(0), &peers, 0) else {
            panic!()
        };
        assert!(reason.contains("node id 1"), "{reason}");
    }
}
