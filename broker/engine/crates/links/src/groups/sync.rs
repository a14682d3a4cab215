//! Keeps the groups that this node coordinates in step with each link's source.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::controller::links::{LinkMode, MirrorState, OWNERS_SINCE_LEVEL};
use headrace_cluster::controller::ownership::groups::{is_copied, Handover};
use headrace_env::TaskSet;
use headrace_wire::messages::list_groups::ListedGroup;
use headrace_wire::messages::ListGroupsRequest;
use headrace_wire::Str;
use tokio::time::{sleep, timeout, Instant};

use super::exchange::{Exchange, Members};
use super::shared::Shared;
use crate::client::{GroupSyncReport, LinkClient};
use crate::error::{check, LinkError, Result};
use crate::{local, lock};

const INTERVAL: Duration = Duration::from_secs(5);
/// How soon the source gets a commit in a switched topic, and a failed handover is repeated.
const URGENT_INTERVAL: Duration = Duration::from_millis(100);
const GROUPS_IN_FLIGHT: usize = 12;
/// Covers coordinators that are loading, and topics that are electing their leaders.
const ATTEMPTS: usize = 5;

/// Runs the tasks of every link until it is canceled.
pub(super) async fn run(shared: Arc<Shared>) {
    let node = &shared.registry.deps.node;
    let (mut changes, mut tasks) = (node.image_changes(), BTreeMap::new());
    loop {
        let image = node.image();
        tasks.retain(|id, _| image.links().values().any(|link| link.producer_id == *id));
        for (name, link) in image.links() {
            tasks.entry(link.producer_id).or_insert_with(|| {
                let (mut tasks, client) = (TaskSet::new(), shared.registry.client(name, link));
                tasks.spawn(run_rounds(Arc::clone(&shared), Arc::clone(&client)));
                tasks.spawn(run_urgent(Arc::clone(&shared), client));
                tasks
            });
        }
        drop(image);
        if changes.changed().await.is_err() {
            return;
        }
    }
}

fn is_paused(shared: &Shared, client: &LinkClient) -> bool {
    shared.registry.deps.node.image().links().get(&client.name).is_none_or(|link| link.paused)
}

async fn run_rounds(shared: Arc<Shared>, client: Arc<LinkClient>) -> Infallible {
    let node = &shared.registry.deps.node;
    let version = || node.image().mirrors(&client.name).map(|(_, mirror)| mirror.version).max();
    let mut changes = node.image_changes();
    loop {
        let before = version();
        if node.is_ready() && !is_paused(&shared, &client) {
            round(&shared, &client, Arc::default()).await;
        }
        shared.prune();
        // A switch is followed at once, while the source is known to be available.
        let switched = async { while version() == before && changes.changed().await.is_ok() {} };
        let _ = tokio::join!(timeout(INTERVAL, switched), sleep(URGENT_INTERVAL));
    }
}

async fn run_urgent(shared: Arc<Shared>, client: Arc<LinkClient>) -> Infallible {
    loop {
        sleep(URGENT_INTERVAL).await;
        let image = shared.registry.deps.node.image();
        let mut groups = std::mem::take(&mut *lock(&client.committed_groups));
        let Some(link) = image.links().get(&client.name).filter(|l| !l.paused) else { continue };
        for (topic, mirror) in image.mirrors(&client.name) {
            if mirror.state == MirrorState::Returning {
                groups.extend(link.groups_of(topic.id).map(|group| Str::from(&**group)));
            }
        }
        groups.retain(|group| shared.leadership(group).is_some());
        let is_recorded = link.settings.mode == LinkMode::Migration
            && image.feature_level() >= OWNERS_SINCE_LEVEL;
        let exchanges = groups.into_iter().map(|group| {
            let (shared, client) = (Arc::clone(&shared), Arc::clone(&client));
            async move {
                let is_share_group = (shared.coordinators)
                    .read_share_group(&group, |all, id| all.initialized_partitions(id).is_ok());
                let is_share_group = is_share_group.await.map_err(LinkError::Rejected)?;
                let mut exchange =
                    Exchange::begin(&shared, &client.name, &group, is_share_group).await?;
                if !exchange.link.groups.contains_key(&*group) && is_recorded {
                    // Its commits are being forwarded.
                    return exchange.record(Handover::Claim, &[]).await;
                }
                let mut returning = exchange.claimed();
                returning.retain(|t| t.mirror.iter().any(|m| m.state == MirrorState::Returning));
                if !returning.is_empty() {
                    return exchange.settle(returning, false).await.map(drop);
                }
                exchange.sync(None).await?;
                lock(&client.committed_groups).extend(exchange.is_pending.then_some(group));
                Ok::<_, LinkError>(())
            }
        });
        // The next round reports what keeps failing.
        run_all(exchanges.collect()).await;
    }
}

async fn run_all<F: Future<Output: Send> + Send + 'static>(jobs: Vec<F>) -> Vec<F::Output> {
    let (mut running, mut results) = (TaskSet::new(), Vec::new());
    for job in jobs {
        if running.len() == GROUPS_IN_FLIGHT {
            results.extend(running.join_next().await.and_then(|result| result.ok()));
        }
        running.spawn(job);
    }
    while let Some(result) = running.join_next().await {
        results.extend(result.ok());
    }
    results
}

/// A group in the listings of both clusters.
#[derive(Clone, Default)]
struct Listing {
    local: Option<ListedGroup>,
    source: Option<ListedGroup>,
}

fn has_members(group: &Option<ListedGroup>) -> bool {
    group.as_ref().is_some_and(|group| !matches!(&*group.group_state, "Empty" | "Dead" | ""))
}

/// Syncs every group that this node coordinates, and stores the report.
pub(super) async fn round(
    shared: &Arc<Shared>,
    client: &Arc<LinkClient>,
    returning: Arc<BTreeSet<String>>,
) {
    let _running = client.group_round.lock().await;
    let (image, mut report) = (shared.registry.deps.node.image(), GroupSyncReport::default());
    let mut groups = BTreeMap::new();
    if image.mirrors(&client.name).any(|(_, mirror)| is_copied(mirror)) {
        groups = list(shared, client, &mut report).await;
    }
    let is_complete = report.errors.is_empty();
    let jobs = groups.into_iter().map(|(group, listing)| {
        let (shared, link) = (Arc::clone(shared), client.name.clone());
        let returning = Arc::clone(&returning);
        async move {
            let attempt = || sync_group(&shared, &link, &group, &listing, is_complete, &returning);
            let outcome = retry_briefly(attempt).await;
            (group.to_string(), has_members(&listing.source), outcome)
        }
    });
    for (group, is_active, outcome) in run_all(jobs.collect()).await {
        match outcome {
            Ok(topics) if is_active && !topics.is_empty() => {
                drop(report.active.insert(group, topics))
            }
            Ok(_) => {}
            Err(error) => report.errors.entry(error.to_string()).or_default().push(group),
        }
    }
    *lock(&client.group_report) = report;
}

async fn retry_briefly<T, F: Future<Output = Result<T>>>(attempt: impl Fn() -> F) -> Result<T> {
    for _ in 1..ATTEMPTS {
        match attempt().await {
            Err(error) if !error.is_permanent() && !matches!(error, LinkError::Unknown(_)) => {
                sleep(2 * URGENT_INTERVAL).await;
            }
            outcome => return outcome,
        }
    }
    attempt().await
}

/// Returns the groups of either cluster that this node coordinates.
async fn list(
    shared: &Shared,
    client: &LinkClient,
    report: &mut GroupSyncReport,
) -> BTreeMap<Str, Listing> {
    let (deps, request) = (&shared.registry.deps, ListGroupsRequest::default());
    let (started, mut groups) = (Instant::now(), BTreeMap::<Str, Listing>::new());
    let mut errors = BTreeSet::new();
    let brokers = client.source.brokers().await.map_err(|error| errors.insert(error.to_string()));
    for broker in brokers.unwrap_or_default() {
        let listed = client.source.send(broker, &request).await;
        let listed = listed.and_then(|listed| check(listed.error_code).map(|()| listed.groups));
        for group in listed.map_err(|error| errors.insert(error.to_string())).unwrap_or_default() {
            groups.insert(group.group_id.clone(), Listing { local: None, source: Some(group) });
        }
    }
    let is_complete = errors.is_empty();
    client.record_listing(is_complete, started);
    if let Some(group) = groups.keys().find(|group| !has_leader(shared, group)) {
        // This creates `__consumer_offsets`.
        let _ = shared.coordinators.find(group).await;
    }
    let list_local = || async {
        let leaderless = || LinkError::NotSent("a coordinator here has no leader".to_owned());
        let listed = local::send(deps, deps.node.node_id(), &request).await?;
        groups
            .keys()
            .all(|group| has_leader(shared, group))
            .then_some(())
            .ok_or_else(leaderless)?;
        local::check(listed.error_code).map(|()| listed.groups)
    };
    let listed = retry_briefly(list_local).await.map_err(|error| errors.insert(error.to_string()));
    for group in listed.unwrap_or_default() {
        let listing = groups.entry(group.group_id.clone()).or_default();
        listing.local = Some(group);
    }
    for group in deps.node.image().links().get(&client.name).iter().flat_map(|l| l.groups.keys()) {
        groups.entry(Str::from(&**group)).or_default();
    }
    report.errors.extend(errors.into_iter().map(|error| (error, Vec::new())));
    groups.retain(|group, listing| {
        shared.leadership(group).is_some() && (is_complete || listing.source.is_some())
    });
    groups
}

fn has_leader(shared: &Shared, group: &str) -> bool {
    shared.replica_group(group).and_then(|id| shared.registry.deps.node.leader(id)).is_some()
}

/// Returns the linked topics in which the source has offsets of the group.
async fn sync_group(
    shared: &Arc<Shared>,
    link: &str,
    group: &Str,
    Listing { local, source }: &Listing,
    is_complete: bool,
    returning: &Arc<BTreeSet<String>>,
) -> Result<Vec<String>> {
    let listed = local.as_ref().or(source.as_ref());
    let is_share_group = listed.is_some_and(|group| &*group.protocol_type == "share");
    let mut exchange = Exchange::begin(shared, link, group, is_share_group).await?;
    exchange.returning = Arc::clone(returning);
    let members = Members { local: has_members(local), source: has_members(source) };
    let has_moved = exchange.link.groups.contains_key(&**group);
    if source.is_none() {
        let _gate = Arc::clone(&exchange.slot.gate).write_owned().await;
        let offsets = exchange.local().read(None, false).await?;
        if has_moved && is_complete && local.is_none() && offsets.is_empty() {
            exchange.record(Handover::Release, &exchange.claimed()).await?;
        }
        if exchange.linked(&offsets).is_empty() {
            return Ok(Vec::new());
        }
    }
    // A reader of a standby gets the source's offsets as soon as it has been released.
    if exchange.link.groups.get(&**group).is_some_and(|claim| !claim.on_standby.is_empty())
        && source.is_some()
    {
        exchange.sync(is_complete.then_some(members)).await?;
    }
    let topics = match exchange.sync(is_complete.then_some(members)).await {
        // The link's user need not have access to the groups that exist only here.
        Err(error) if error.is_permanent() && source.is_none() => Vec::new(),
        topics => topics?,
    };
    let records_owners = shared.registry.deps.node.image().feature_level() >= OWNERS_SINCE_LEVEL;
    match (exchange.link.groups.get(&**group), members.local, members.source) {
        (None, true, false) if records_owners => exchange.record(Handover::Claim, &[]).await?,
        (Some(claim), false, true) if claim.topics.is_empty() => {
            exchange.record(Handover::Release, &[]).await?;
        }
        _ => {}
    }
    Ok(topics.iter().map(|topic| topic.name.to_string()).collect())
}
