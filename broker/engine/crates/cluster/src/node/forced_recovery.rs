//! `headrace partition recover`: inspects each replica of a group that cannot elect a leader, and
//! begins a new history from the one that the operator chooses.

use std::sync::Arc;
use std::time::Duration;

use headrace_log::{InspectJob, SalvagePreview};
use headrace_raft::{first_term, recovery_number, ConfState};

use super::inner::Inner;
use super::{controller, entries, reconcile, rescue, voters};
use crate::controller::command::Reassignment;
use crate::controller::{ControllerCommand, ControllerReply};
use crate::image::{
    ForcedRecovery, Image, NodeId, Partition, ReplicaGroupId, CONTROLLER_GROUP,
    RECOVERIES_SINCE_LEVEL,
};
use crate::partition::{RecoverableLog, Survey};
use crate::rpc::messages::{Request, Response};
use crate::shard::{ForcedRecoveryOrder, Input};

/// Long, because recovery reads and rewrites the quarantined part of a damaged log.
const TIMEOUT: Duration = Duration::from_secs(600);
/// How long to wait for the new assignment to reach this node.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the recoverable part of a group's log on `node`, or `None` if there is none.
pub(super) async fn inspect_log(
    inner: &Inner,
    group: ReplicaGroupId,
    node: NodeId,
) -> Result<Option<RecoverableLog>, String> {
    if inner.node_id() == Some(node) {
        return inspect_local_log(inner, group).await;
    }
    match inner.request_live(node, &Request::InspectLog { group }, TIMEOUT).await? {
        Response::RecoverableLog(log) => Ok(log),
        Response::Failed { reason } => Err(reason),
        other => Err(format!("unexpected response: {other:?}")),
    }
}

pub(super) async fn inspect_local_log(
    inner: &Inner,
    group: ReplicaGroupId,
) -> Result<Option<RecoverableLog>, String> {
    let preview = rescue::inspect(inner, group, InspectJob::run).await?;
    Ok(preview.filter(|preview| preview.end_index > 0).map(RecoverableLog::from))
}

/// Recovers a group from the replica on `source`, which starts empty if there is none. Returns the
/// new assignment. That is set first, so an interrupted recovery can simply be repeated.
pub(super) async fn recover(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
    source: NodeId,
) -> Result<Vec<NodeId>, String> {
    let others = survey(inner, group, source).await;
    let image = inner.view.image();
    let Some((topic, index, partition)) = image.group(group) else {
        return force(inner, group, source, others).await.map(|()| vec![source]);
    };
    let replicas = new_replicas(inner, &image, partition, source);
    // A source of an earlier release waits until it is the only replica.
    let is_mixed = image.feature_level() < RECOVERIES_SINCE_LEVEL;
    reassign(inner, (&topic.name, index), if is_mixed { &replicas[..1] } else { &replicas })
        .await?;
    force(inner, group, source, others).await?;
    if is_mixed {
        reassign(inner, (&topic.name, index), &replicas).await?;
    }
    Ok(replicas)
}

/// Keeps the replicas that are running, and replaces the others as far as there are nodes.
fn new_replicas(
    inner: &Inner,
    image: &Image,
    partition: &Partition,
    source: NodeId,
) -> Vec<NodeId> {
    let (target, mut replicas) = (partition.target(), vec![source]);
    let is_alive = |node| inner.is_alive(node);
    let former = target.iter().filter_map(|&id| image.node(id));
    let successors = former.filter_map(|node| voters::successor(image, node, is_alive));
    let successors: Vec<NodeId> = successors.map(|node| node.id).collect();
    let count = image.nodes().count() as u64;
    while replicas.len() < target.len() {
        let spare = image.nodes().zip(0..).filter(|(node, _)| {
            let may_keep = target.contains(&node.id) || !node.decommissioning;
            may_keep && is_alive(node.id) && !replicas.contains(&node.id)
        });
        let best = spare.min_by_key(|(node, position)| {
            let chosen = replicas.iter().filter_map(|&id| image.node(id));
            let in_rack = chosen.filter(|other| node.rack.is_some() && other.rack == node.rack);
            let is_new = (!target.contains(&node.id), !successors.contains(&node.id));
            (is_new, in_rack.count(), (partition.group + position) % count)
        });
        let Some((node, _)) = best else { break };
        replicas.push(node.id);
    }
    replicas
}

async fn reassign(
    inner: &Arc<Inner>,
    (topic, partition): (&str, i32),
    replicas: &[NodeId],
) -> Result<(), String> {
    let change = Reassignment { topic: topic.into(), partition, replicas: Some(replicas.into()) };
    let (changes, allow_factor_change) = (vec![change], true);
    let command =
        ControllerCommand::AlterReassignments { changes, allow_factor_change, automatic: true };
    match controller::request(inner, command).await.map_err(|error| error.to_string())? {
        ControllerReply::Reassignments(mut errors) => {
            errors.pop().flatten().map_or(Ok(()), |error| Err(error.to_string()))
        }
        other => Err(format!("unexpected reply: {other:?}")),
    }
}

/// Finds out what a recovery from `source` gives up.
async fn survey(inner: &Inner, group: ReplicaGroupId, source: NodeId) -> Survey {
    let image = inner.view.image();
    let (voters, is_settled) = match image.group(group) {
        Some((.., partition)) => (partition.replicas.clone(), !partition.is_reassigning()),
        None => (inner.controller_voters(), true),
    };
    let mut nodes = entries::peers(inner, group);
    nodes.extend(inner.node_id());
    let mut logs = Vec::new();
    for node in nodes {
        logs.extend(inspect_log(inner, group, node).await.ok().flatten().map(|log| (node, log)));
    }
    let position = |log: &RecoverableLog| (log.last_epoch, log.log_end);
    let chosen = logs.iter().find(|(node, _)| *node == source).map(|(_, log)| position(log));
    let ahead = logs.iter().filter(|(_, log)| log.is_damaged || Some(position(log)) > chosen);
    let knows_end = |voter: &&NodeId| logs.iter().any(|(id, log)| id == *voter && log.is_end_known);
    let unknown = voters.len() - voters.iter().filter(knows_end).count();
    Survey {
        above_term: logs.iter().map(|(_, log)| log.term).max().unwrap_or(0),
        end_offset: ahead.map(|(_, log)| log.log_end).max().unwrap_or(0),
        // During a reassignment, any one replica may have been the only voter.
        is_incomplete: voters.is_empty() || unknown > if is_settled { voters.len() / 2 } else { 0 },
    }
}

async fn force(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
    source: NodeId,
    others: Survey,
) -> Result<(), String> {
    if inner.node_id() == Some(source) {
        return force_local(inner, group, others).await;
    }
    match inner.request_live(source, &Request::ForceSingleMember { group, others }, TIMEOUT).await?
    {
        Response::SingleMember => Ok(()),
        Response::Failed { reason } => Err(reason),
        other => Err(format!("unexpected response: {other:?}")),
    }
}

pub(super) async fn force_local(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
    mut others: Survey,
) -> Result<(), String> {
    let assigned = tokio::time::timeout(METADATA_TIMEOUT, wait_for_assignment(inner, group)).await;
    let initial_members =
        assigned.map_err(|_| "timed out waiting for the node to receive the new assignment")??;
    merge(inner, group).await?;
    others.above_term = reserve_number(inner, group, others.above_term).await?;
    let order = ForcedRecoveryOrder { initial_members, others };
    let input = |reply| Input::ForceSingleMember { group, order, reply };
    inner.shards.call(group, input).await.and_then(|forced| forced).map_err(|e| e.to_string())?;
    reconcile::reopen(inner, group).await
}

async fn preview(inner: &Inner, group: ReplicaGroupId) -> Result<SalvagePreview, String> {
    Ok(rescue::inspect(inner, group, InspectJob::run).await?.ok_or("the replica was removed")?)
}

/// Copies what this replica has lost from the other ones, which may have to discard their logs.
async fn merge(inner: &Arc<Inner>, group: ReplicaGroupId) -> Result<(), String> {
    let mut peers = entries::peers(inner, group);
    peers.retain(|&node| inner.is_alive(node));
    if !peers.is_empty() {
        rescue::scrub(inner, group).await?;
        rescue::quarantine_unrepaired(inner, group).await?;
    }
    for node in peers {
        let mut own = preview(inner, group).await?;
        if !own.is_damaged {
            break;
        }
        let other = inspect_log(inner, group, node).await.ok().flatten();
        // Releases that report no epoch cannot serve the request.
        if other.as_ref().is_some_and(|log| log.last_epoch.is_none()) {
            continue;
        }
        // Two logs that end in one term are prefixes of the same log.
        let continues = |log: &RecoverableLog| {
            log.last_index > own.end_index
                && [Some(0), log.last_epoch].contains(&Some(own.last_term))
        };
        if let Some(longer) = other.filter(continues) {
            rescue::mark_lost(inner, group, longer.last_index).await?;
            own = preview(inner, group).await?;
        }
        for lost in own.lost {
            rescue::for_salvage(inner, group, node, lost).await?;
        }
    }
    Ok(())
}

/// Records the recovery in the metadata. Returns a term of the history before it, which may be that
/// of an earlier recovery that no running replica has seen.
async fn reserve_number(
    inner: &Arc<Inner>,
    group: ReplicaGroupId,
    above_term: u64,
) -> Result<u64, String> {
    let image = inner.view.image();
    let partition = image.group(group).filter(|_| image.feature_level() >= RECOVERIES_SINCE_LEVEL);
    let Some((.., partition)) = partition else { return Ok(above_term) };
    let own = preview(inner, group).await?;
    let recorded = partition.recoveries.last().map_or(0, |recovery| recovery.number);
    let previous = recovery_number(above_term.max(own.term)).max(recorded);
    let recovery = ForcedRecovery {
        number: previous + 1,
        last_term: own.last_term,
        last_index: own.end_index,
        end_offset: own.end_offset,
        first_gap: own.lost.first().map(|lost| lost.indexes.start),
        is_abandoned: false,
    };
    let recorded =
        controller::request(inner, ControllerCommand::RecordRecovery { group, recovery });
    recorded.await.map(|_| first_term(previous, 0)).map_err(|error| error.to_string())
}

/// Waits until this node is a target replica and has a log. Returns the group's initial members.
async fn wait_for_assignment(inner: &Inner, group: ReplicaGroupId) -> Result<ConfState, String> {
    if group == CONTROLLER_GROUP {
        return Ok(reconcile::initial_conf_state(&inner.data_dir.initial_members()));
    }
    let local_id = inner.node_id().ok_or("the node has no id")?;
    loop {
        let image = inner.view.image();
        let assigned = image.group(group).filter(|(.., p)| p.target().first() == Some(&local_id));
        if let Some((.., partition)) = assigned {
            if rescue::inspect(inner, group, |_| Ok(())).await?.is_some() {
                return Ok(reconcile::voters(partition.initial_voters().iter().copied()));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
