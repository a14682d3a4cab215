//! A run of one cluster: starts it, injects faults, lets it recover and reads everything.

use headrace_sim_runtime::network::Host;
use headrace_sim_runtime::system::{now_ms, one_in, pick, Stream};

use crate::clients::{self, admin, probe};
use crate::faults::Faults;
use crate::machine::Machine;
use crate::plan::{PROBE, VALIDATED};
use crate::storage::Storage;
use crate::world::{World, RECOVERY_LIMIT_MS};
use crate::{epilogue, placement, retention, snapshot, timeline};

const HEALED: &str = "a healed node";
const EXPIRED: &str = "expired records";
const CACHED: &str = "write caching";
pub const GOALS: [&str; 7] = [
    HEALED,
    EXPIRED,
    CACHED,
    snapshot::RESTORED,
    crate::machine::REJOINED,
    epilogue::GOALS[0],
    epilogue::GOALS[1],
];
/// No run may reach this decision, because an intact copy of each record exists.
pub const FORBIDDEN_ACTION: &str = "write_fillers";

/// The longest that a partition may be unavailable while at most one node or rack is unhealthy.
const OUTAGE_LIMIT_MS: u64 = 15_000;

/// Returns a description of the run, or the reason why it could not finish.
pub fn run(world: &mut World) -> Result<String, String> {
    let plan = world.plan.clone();
    let storage = plan.bucket_at_ms.map(|_| Storage::new(&plan, &world.machines));
    world.wait("the cluster did not start", World::unhealthy_node)?;
    world.wait("the voters did not spread", |world| placement::voter_risk(&world.machines))?;
    let setup = world.request("setup", |client| admin::set_up(client, plan.clone()));
    world.response(setup)?;

    let hosts = 0..world.machines.len() as Host;
    let tiering = storage.as_ref().zip(plan.bucket_at_ms);
    let tiering = tiering.map(|(storage, at_ms)| storage.enable(world, hosts, at_ms));
    let commands = storage.as_ref().map(|storage| storage.start_commands(world));
    let faults = run_workload(world)?;
    tiering.map(|task| world.response(task)).transpose()?;
    let evidence = storage.zip(commands).map(|(storage, all)| storage.audit(world, all));
    let evidence = evidence.transpose()?;
    world.deliver_delayed_writes()?;
    world.wait("the partitions did not settle", World::unsettled_partition)?;
    // A replica can be wrong only in memory, or only on disk.
    world.audit()?;
    faults.kill_all(&mut world.machines);
    world.recover_offline_groups(&faults)?;
    world.wait("the cluster did not restart", World::unhealthy_node)?;
    world.audit()?;
    for group in world.groups() {
        let verification = world.machines[0].verify(group, true).ok_or("node 0 has stopped")?;
        world.wait_for_clients(&[("verify", verification)])?;
    }
    world.wait("the cluster did not recover", World::unhealthy_node)?;
    check_retention(world)?;
    if timeline::coverage().1.contains(FORBIDDEN_ACTION) {
        return Err("a replica gave up records that another one has".to_owned());
    }
    // These cannot always tell whether the records that they lack had been deleted or committed.
    if !["forced_recovery", "salvage"].iter().any(|action| timeline::coverage().1.contains(*action))
    {
        let reports = world.machines[0].spawn(|node| async move {
            assert_eq!(node.lost_offsets().await, [], "a loss is reported although none occurred");
        });
        world.wait_for_clients(&[("loss reports", reports.ok_or("node 0 has stopped")?)])?;
    }
    if plan.topics.keys().any(|topic| plan.setting(topic, "write.caching") == Some(true)) {
        timeline::reach(CACHED);
    }
    evidence.map_or(Ok(()), |evidence| evidence.check(world))?;
    Ok(format!("{} nodes, {} clients, ", plan.nodes.len(), plan.clients.len()))
}

/// Runs the clients and the faults, and waits until the cluster has settled.
fn run_workload(world: &mut World) -> Result<Faults, String> {
    let (plan, hosts) = (world.plan.clone(), 0..world.machines.len() as Host);
    let workload = clients::of(&plan)?.into_iter();
    let mut running =
        Vec::from_iter(workload.map(|(name, run)| world.spawn(name, hosts.clone(), run)));
    let mut faults = Faults::new(&plan, world.client_hosts.clone());
    // The probes and the operator start later than `faults`, which therefore never cuts them off.
    let count = plan.partitions(PROBE);
    for host in hosts.clone().filter(|_| count > 0) {
        world.spawn("probe", host..host + 1, |client| probe::run(client, count));
    }
    for operation in plan.operations.clone() {
        let label = format!("operator at {}", operation.at_ms());
        let perform = |client| admin::perform(client, operation);
        running.push(world.spawn_as(("operator", &label), hosts.clone(), perform));
    }
    inject_faults(world, &mut faults)?;
    world.recover_offline_groups(&faults)?;
    epilogue::run(world, (faults.second_node.index + 1) % plan.nodes.len())?;
    tracing::warn!("the faults have ended");
    world.recorder.end_faults();
    world.wait("the cluster did not recover", World::unhealthy_node)?;
    running.push(world.spawn("last-writes", hosts, clients::write_everywhere));
    world.wait_for_clients(&running)?;
    world.wait("the partitions did not settle", World::unsettled_partition)?;
    world.wait("the voters did not spread", |world| placement::voter_risk(&world.machines))?;
    Ok(faults)
}

/// Runs until all faults are over. Fails if a healthy majority makes no progress.
fn inject_faults(world: &mut World, faults: &mut Faults) -> Result<(), String> {
    let _stream = Stream::fork().enter();
    let (mut next_check_ms, mut is_rack_safe) = (0, true);
    while faults.step(&mut world.machines, &world.network) {
        world.step();
        if now_ms() < next_check_ms {
            continue;
        }
        next_check_ms = now_ms() + 500;
        world.machines.iter_mut().try_for_each(Machine::check_temporary_files)?;
        let groups = world.groups();
        if world.plan.verifies && one_in(4) && !groups.is_empty() {
            pick(&Vec::from_iter(&world.machines)).verify(pick(&groups), false);
        }
        if placement::has_healed(&world.machines) {
            timeline::reach(HEALED);
        }
        is_rack_safe &= placement::is_untouched(&world.machines, PROBE);
        let healthy_since_ms = faults.majority_healthy_since_ms(&world.machines, is_rack_safe);
        for partition in 0..world.plan.partitions(PROBE) {
            let since_ms = world.recorder.probed_ms(partition).max(healthy_since_ms);
            if now_ms().saturating_sub(since_ms) > OUTAGE_LIMIT_MS {
                return Err(format!("{PROBE}-{partition} is unavailable since {since_ms} ms"));
            }
        }
    }
    Ok(())
}

fn check_retention(world: &mut World) -> Result<(), String> {
    // The audits have checked the records that remain, so their expiry stays out of the history.
    let Some(retention_ms) = world.retention_ms.take() else { return Ok(()) };
    if retention::check(&world.machines, &world.recorder, retention_ms)? {
        timeline::reach(EXPIRED);
    }
    if retention_ms > RECOVERY_LIMIT_MS / 2 {
        return Ok(());
    }
    world.wait(&format!("retention did not empty {VALIDATED}"), |world| {
        retention::remaining_record(&world.machines, &world.recorder)
    })
}
