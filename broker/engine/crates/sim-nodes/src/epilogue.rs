//! Events that the cluster survives without a loss only if nothing else goes wrong at the time.

use headrace_cluster::image::CONTROLLER_GROUP;
use headrace_cluster::{Node, Offsets, ReplicaGroupId};
use headrace_sim_runtime::network::Host;
use headrace_sim_runtime::system::{between, now_ms};

use crate::faults::routes;
use crate::machine::{Machine, Stop};
use crate::plan::Epilogue;
use crate::snapshot::Snapshot;
use crate::world::World;
use crate::{operator, timeline};

pub const GOALS: [&str; 2] = ["a refused clone", "nodes that return after a forced recovery"];
const CLONE_HOST: Host = 50;
const CLONE_LIMIT_MS: u64 = 30_000;

pub fn run(world: &mut World, survivor: usize) -> Result<(), String> {
    let Some(epilogue) = world.plan.epilogue else { return Ok(()) };
    world.wait("the cluster did not settle for the epilogue", World::unsettled_partition)?;
    tracing::warn!(?epilogue, "the epilogue begins");
    match epilogue {
        Epilogue::Clone { node, keeps_address } => clone(world, node.into(), keeps_address),
        Epilogue::LoseMajority { returns_apart } => lose_majority(world, survivor, returns_apart),
    }
}

fn clone(world: &mut World, node: usize, keeps_address: bool) -> Result<(), String> {
    // Every peer must have heard the original since its own start.
    world.idle(5_000);
    let disk = Snapshot::take(&world.machines[node].sim.disk).ok_or("a disk is unreadable")?;
    let mut copy =
        world.machines[node].copy_to(CLONE_HOST, &world.plan, &world.buckets, keeps_address);
    copy.replace_disk(disk.restore());
    let deadline_ms = now_ms() + CLONE_LIMIT_MS;
    while copy.node().and_then(Node::failure).is_none() {
        world.step();
        copy.step(world.plan.step_ms);
        if copy.node().is_some_and(Node::is_ready) || now_ms() > deadline_ms {
            return Err(format!("the copy of node {node} was not refused"));
        }
        if let Some(failure) = world.machines.iter().find_map(Machine::unexpected_failure) {
            return Err(format!("a copy has stopped a member: {failure}"));
        }
    }
    copy.stop(Stop::Kill);
    timeline::reach(GOALS[0]);
    Ok(())
}

/// The survivor has every record, and no client reaches the others while they have their own
/// majority. The history must therefore show no loss.
fn lose_majority(world: &mut World, survivor: usize, returns_apart: bool) -> Result<(), String> {
    let lost = Vec::from_iter((0..3).filter(|&host| usize::from(host) != survivor));
    let clients = world.client_hosts.clone();
    let to_lost = Vec::from_iter(lost.iter().flat_map(|&host| routes(host, &clients)));
    let (to_survivor, between_nodes) =
        (routes(survivor as Host, &clients), routes(survivor as Host, &lost));
    to_lost.iter().chain(&to_survivor).for_each(|&route| world.network.cut(route));
    let groups = [vec![CONTROLLER_GROUP], world.groups()].concat();
    world.idle(1_000);
    world.wait("the replicas did not catch up", |world| lagging_group(&world.machines, &groups))?;
    lost.iter()
        .for_each(|&host| world.machines[usize::from(host)].stop_until(Stop::Kill, u64::MAX));
    world.idle(5_000);
    let task = world.machines[survivor].spawn(operator::recover_all).ok_or("a node has stopped")?;
    world.wait_for_clients(&[("forced recovery", task)])?;
    to_survivor.iter().for_each(|&route| world.network.restore(route));
    world.idle(between(0, 8_000));

    between_nodes.iter().filter(|_| returns_apart).for_each(|&route| world.network.cut(route));
    world.machines.iter_mut().for_each(|machine| machine.stopped_until_ms = 0);
    world.idle(between(0, 15_000));
    between_nodes.iter().filter(|_| returns_apart).for_each(|&route| world.network.restore(route));
    world.wait("the nodes did not rejoin", |world| {
        let has_rejoined = |m: &Machine| m.node().is_some_and(|n| n.controller_voters().len() == 3);
        let leader = world.machines[survivor].node()?.leader(CONTROLLER_GROUP);
        let is_complete = leader.is_some_and(|leader| leader.in_sync.len() == 3);
        let is_done = is_complete && world.machines.iter().all(has_rejoined);
        world.unhealthy_node().or((!is_done).then(String::new))
    })?;
    let task =
        world.machines[survivor].spawn(operator::restore_replicas).ok_or("a node has stopped")?;
    world.wait_for_clients(&[("restoring the replicas", task)])?;
    to_lost.iter().for_each(|&route| world.network.restore(route));
    timeline::reach(GOALS[1]);
    Ok(())
}

fn lagging_group(machines: &[Machine], groups: &[ReplicaGroupId]) -> Option<String> {
    let lags = |group: &&ReplicaGroupId| {
        let replicas = machines.iter().filter_map(|machine| machine.node()?.partition(**group));
        let offsets = Vec::from_iter(replicas.map(|replica| replica.offsets()));
        // Each replica of the controller trims its own log.
        let start = |offsets: &Offsets| (**group != CONTROLLER_GROUP).then_some(offsets.log_start);
        let has_all = |a: &Offsets| {
            offsets.iter().all(|b| (a.high_watermark, start(a)) == (b.log_end, start(b)))
        };
        !offsets.iter().all(has_all)
    };
    groups.iter().find(lags).map(|group| format!("group {group}"))
}
