//! A run of one cluster: starts it, injects faults, lets it recover and reads everything.

use std::collections::BTreeSet;

use headrace_sim_runtime::network::Host;
use headrace_sim_runtime::system::{one_in, pick};

use crate::faults::Faults;
use crate::machine::Machine;
use crate::storage::Storage;
use crate::world::{World, FAULT_PHASE_MS};
use crate::{clients, placement};

/// Returns a description of the run, or the reason why it could not finish.
pub fn run(world: &mut World) -> Result<String, String> {
    placement::configure(&mut world.machines);
    let storage = (!one_in(4)).then(|| Storage::configure(&mut world.machines));
    world.wait("the cluster did not start", World::unhealthy_node)?;
    world.wait("the voters did not spread", |world| placement::voter_risk(&world.machines))?;
    let hosts = 0..world.machines.len() as Host;
    let setup = world.spawn("setup", hosts.clone(), clients::admin::create_topics);
    let features = world.spawn("setup", hosts.clone(), clients::admin::prepare_features);
    world.wait_for_clients(&[setup, features])?;

    let tiering = storage
        .as_ref()
        .map(|storage| storage.enable(world, hosts.clone(), pick(&[0, 0, FAULT_PHASE_MS * 2 / 3])));
    let commands = storage.as_ref().map(|storage| storage.start_commands(world));
    let faults = world.run_workload(storage.is_some())?;
    tiering.map(|task| world.response(task)).transpose()?;
    let evidence = storage.zip(commands).map(|(storage, all)| storage.audit(world, all));
    let evidence = evidence.transpose()?;
    world.deliver_delayed_writes()?;
    world.wait("the partitions did not settle", World::unsettled_partition)?;
    // A replica can be wrong only in memory, or only on disk.
    world.audit()?;
    faults.kill_all(&mut world.machines);
    world.recover_offline_groups(&faults.second_node)?;
    world.wait("the cluster did not restart", World::unhealthy_node)?;
    world.audit()?;
    for group in world.groups() {
        let verification = world.machines[0].verify(group, true).ok_or("node 0 has stopped")?;
        world.wait_for_clients(&[("verify", verification)])?;
    }
    world.wait("the cluster did not recover", World::unhealthy_node)?;
    let actions: BTreeSet<_> = world.machines.iter().flat_map(Machine::damage_actions).collect();
    let (nodes, Faults { injected, enabled, .. }) = (world.machines.len(), faults);
    let mut text = format!("{nodes} nodes, {injected} faults of {enabled:?}, actions {actions:?}");
    text += if world.has_healed { ", healed" } else { "" };
    Ok(text + &evidence.map_or(Ok(String::new()), |evidence| evidence.check(world))?)
}
