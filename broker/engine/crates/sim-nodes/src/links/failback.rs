//! A standby takes over while clients keep using the primary, which later rejoins as its mirror.
//!
//! The logs fork, by a failover with lag or by a switch with stray writers. Each committed record
//! must end either in both clusters or among those that the failback saves.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::mpsc;

use headrace_cluster::controller::command::LinkCommand;
use headrace_cluster::controller::links::{LinkMode, MirrorState, Takeover, Transition};
use headrace_cluster::controller::operations::Phase;
use headrace_cluster::controller::ownership::access;
use headrace_cluster::controller::ownership::topics::is_unsettled;
use headrace_history::{Action, Operation};
use headrace_server::failback::FailbackPlan;
use headrace_sim_runtime::network::Host;
use headrace_sim_runtime::system::{between, now_ms, one_in};

use super::branch::Branch;
use super::operator::{self, Operator, LINK, SOURCE, TARGET};
use crate::clients::{self, offsets, topics};
use crate::faults::Faults;
use crate::plan::{EVENTS, TABLE};
use crate::timeline;
use crate::world::World;

const GROUP_ACL: &str = r#"acl:[3,"standalone",3,"User:app","*",3,3]"#;

/// When the standby takes over, and when the clusters cannot reach each other.
type Times = (u64, Range<u64>);

pub fn run(world: &mut World, action: Transition, times: Times) -> Result<String, String> {
    let (standby, primary) = (Operator::new(TARGET, SOURCE), Operator::new(SOURCE, TARGET));
    standby.create_link(world, LinkMode::Standby)?;
    let copied = vec![GROUP_ACL.to_owned()];
    standby.submit(world, LinkCommand::SetCopied { name: LINK.to_owned(), copied });
    world.idle(500);
    let faults = fork(world, &standby, action, times)?;
    let takeovers = finish_takeover(world, &standby)?;
    let promoted = check_offsets(world, &standby, action)?;
    check_forks(&primary.fail_back(world, None, true)?, &takeovers)?;

    if one_in(3) {
        // A kill at any point of the request.
        primary.request_failback(world, Some(false), false);
        world.idle(between(0, 500));
        faults.kill_all(&mut world.machines);
        world.wait("the clusters did not restart", World::unhealthy_node)?;
    }
    let plan = rejoin(world, &primary, MirrorState::Diverged)?;
    if one_in(2) {
        faults.kill_all(&mut world.machines);
        world.wait("the clusters did not restart", World::unhealthy_node)?;
        let repeated = primary.fail_back(world, Some(false), false)?;
        if (&repeated.fences, repeated.operation) != (&plan.fences, plan.operation) {
            return Err(format!("{plan:?} was repeated as {repeated:?}"));
        }
    }
    let mut branches = Vec::new();
    for takeover in &takeovers {
        for &index in takeover.forks.keys() {
            branches.push(Branch::save(world, takeover, index)?);
        }
    }
    catch_up(world, &primary, &plan)?;
    world.idle(6_000);
    if committed(world, SOURCE)? != promoted {
        return Err(format!("the old primary did not get the offsets {promoted:?}"));
    }
    world.deliver_delayed_writes()?;
    // The roles are restored without copying anything again.
    switch_back(world, &primary)?;
    let plan = rejoin(world, &standby, MirrorState::Mirroring)?;
    catch_up(world, &standby, &plan)?;
    let audits = [SOURCE, TARGET]
        .map(|cluster| world.spawn("audit", cluster, clients::consumer::read_all_replicas));
    world.wait_for_clients(&audits)?;
    // The old primary's logs are now copies of the standby's.
    super::declare_gaps(world, "audit");

    let saved: usize = branches.iter().map(|branch| branch.saved.len()).sum();
    let deleted: usize = branches.iter().map(|branch| branch.deleted.len()).sum();
    if deleted > 0 {
        timeline::reach("an inferred deletion");
    }
    let now = world.recorder.now();
    for branch in &branches {
        world.recorder.edit(|history| {
            branch.check_replay(history).map(|()| branch.split_off(history, now))
        })?;
    }
    let saved = format!("saved {saved} records and {deleted} deletions");
    Ok(format!("{action:?} and failback, {saved}, "))
}

/// Runs clients and faults. The standby takes over at some point, and then gets clients too.
fn fork(
    world: &mut World,
    standby: &Operator,
    action: Transition,
    (takeover_at_ms, outage_ms): Times,
) -> Result<Faults, String> {
    let (writers, mut promoted): (Vec<_>, Vec<_>) =
        clients::of(&world.plan)?.into_iter().partition(|(name, _)| operator::uses_source(name));
    let mut running =
        Vec::from_iter(writers.into_iter().map(|(n, run)| world.spawn(n, SOURCE, run)));
    let mut faults = Faults::new(&world.plan, world.client_hosts.clone());
    let (start_ms, end_ms) = (faults.start_ms, faults.end_ms);
    let routes = Vec::from_iter(SOURCE.flat_map(|a| TARGET.flat_map(move |b| [(a, b), (b, a)])));
    let (outage, mut is_cut) = (start_ms + outage_ms.start..start_ms + outage_ms.end, false);
    let (mut next_ms, mut has_taken_over) = (start_ms + takeover_at_ms, false);
    while faults.step(&mut world.machines, &world.network) || !has_taken_over || is_cut {
        if is_cut != outage.contains(&now_ms()) {
            is_cut = !is_cut;
            let network = &world.network;
            routes.iter().for_each(|&r| if is_cut { network.cut(r) } else { network.restore(r) });
        }
        if now_ms() >= next_ms && !has_taken_over {
            next_ms = now_ms() + 500;
            if action == Transition::Switch {
                standby.repair(world);
            }
            match standby.take_over(world, action) {
                None => {
                    tracing::warn!("the standby has taken over by a {action:?}");
                    has_taken_over = true;
                    running.extend(promoted.drain(..).map(|(n, run)| world.spawn(n, TARGET, run)))
                }
                Some(why) if now_ms() > end_ms + 180_000 => {
                    return Err(format!("no takeover: {why}"))
                }
                Some(_) => {}
            }
        }
        world.step();
    }
    world.recorder.end_faults();
    world.wait("the clusters did not recover", World::unhealthy_node)?;
    world.wait_for_clients(&running).map(|()| faults)
}

/// The first server of the next failback may have heard only of the first topic's switch.
fn switch_back(world: &mut World, primary: &Operator) -> Result<(), String> {
    let action = Transition::SwitchWithoutReverse;
    let mut routes = Vec::new();
    if one_in(2) {
        world.wait("no switch of one topic", |world| {
            primary.transition(world, TABLE, action);
            let mirror = primary.mirror(world, TABLE);
            (!mirror.as_ref().is_some_and(|m| m.state.is_final())).then(|| format!("{mirror:?}"))
        })?;
        world.idle(500);
        routes.extend(SOURCE.skip(1).flat_map(|peer| [(SOURCE.start, peer), (peer, SOURCE.start)]));
    }
    routes.iter().for_each(|&route| world.network.cut(route));
    world.wait("no switch back", |world| primary.take_over(world, action))?;
    finish_takeover(world, primary)?;
    routes.iter().for_each(|&route| world.network.restore(route));
    Ok(())
}

fn finish_takeover(world: &mut World, owner: &Operator) -> Result<Vec<Takeover>, String> {
    world.wait("the takeover did not settle", |world| {
        owner.obstacle(world, |topic, mirror| {
            if mirror.state == MirrorState::Reversed {
                owner.transition(world, topic, Transition::EndReverse);
            }
            mirror.state.is_final() && !mirror.ends.keys().any(|&p| is_unsettled(mirror, p))
        })
    })?;
    check_access(world, owner, true)?;
    let of = |(name, _)| Takeover::of(&*operator::topic(world, &owner.local, name)?);
    Ok(topics().iter().copied().filter_map(of).collect())
}

/// The primary has lost no committed record, so comparing the logs must confirm each fork. Only
/// compaction may prevent that.
fn check_forks(plan: &FailbackPlan, takeovers: &[Takeover]) -> Result<(), String> {
    let claimed = takeovers.iter().flat_map(|takeover| {
        let forks = takeover.forks.iter();
        forks.map(|(index, fork)| (&takeover.topic, *index, fork.end, &fork.aborted))
    });
    let planned =
        plan.partitions.iter().map(|p| (&p.topic, p.partition, p.diverged_at, &p.aborted));
    let is_explained = plan.uncompared.iter().all(|name| name.starts_with(TABLE));
    let is_equal = BTreeSet::from_iter(claimed) == BTreeSet::from_iter(planned);
    (is_equal && plan.restored.is_none() && is_explained)
        .then_some(())
        .ok_or_else(|| format!("{takeovers:?} became {plan:?}"))
}

fn check_access(world: &World, cluster: &Operator, is_owner: bool) -> Result<(), String> {
    let image = operator::image(world, &cluster.local).ok_or("no node is running")?;
    let subjects = access::local_subjects(&image, LINK, &image.links()[LINK]);
    let is_right = access::is_local(&subjects, GROUP_ACL) == is_owner;
    is_right.then_some(()).ok_or_else(|| format!("{:?} owns {subjects:?}", cluster.local))
}

fn committed(world: &mut World, cluster: Range<Host>) -> Result<BTreeMap<i32, i64>, String> {
    let (sender, offsets) = mpsc::channel();
    let fetch = |client| async move { drop(sender.send(offsets::of_standalone(client).await)) };
    let task = world.spawn("offsets", cluster, fetch);
    world.wait_for_clients(&[task])?;
    offsets.try_recv().map_err(|error| error.to_string())
}

/// Returns the offsets that the group on the primary would get on the standby. It must skip no
/// record there, and after a switch it must repeat none that both clusters have.
fn check_offsets(
    world: &mut World,
    standby: &Operator,
    action: Transition,
) -> Result<BTreeMap<i32, i64>, String> {
    let (original, copy) = (committed(world, SOURCE)?, committed(world, TARGET)?);
    let topic = operator::topic(world, &standby.local, EVENTS);
    for (index, fork) in topic.and_then(|topic| Takeover::of(&topic)).ok_or("no takeover")?.forks {
        let is_exact = copy[&index] == original[&index].min(fork.end);
        if copy[&index] > fork.end.min(furthest_commit(world, index))
            || (action == Transition::Switch && !is_exact)
        {
            return Err(format!("offsets {original:?} became {copy:?}, with {index} at {fork:?}"));
        }
    }
    Ok(copy)
}

/// Returns the highest offset that the group on the primary has tried to commit.
fn furthest_commit(world: &World, index: i32) -> i64 {
    let partition = format!("{EVENTS}-{index}");
    let offset = |op: &Operation| match &op.action {
        Action::CommitOffset(commit)
            if op.client == "source-group" && commit.partition == partition =>
        {
            commit.value.split('/').next()?.parse().ok()
        }
        _ => None,
    };
    world.recorder.edit(|history| history.iter().filter_map(offset).max().unwrap_or(-1))
}

fn rejoin(
    world: &mut World,
    cluster: &Operator,
    expected: MirrorState,
) -> Result<FailbackPlan, String> {
    let plan = cluster.fail_back(world, Some(false), false)?;
    if let Some(topic) = cluster.obstacle(world, |_, mirror| mirror.state == expected) {
        return Err(format!("after {plan:?}, {topic}"));
    }
    check_access(world, cluster, false).map(|()| plan)
}

/// Discards the diverged topics, and waits until the operation is done.
fn catch_up(world: &mut World, cluster: &Operator, plan: &FailbackPlan) -> Result<(), String> {
    world.wait("the mirror did not catch up", |world| {
        cluster.repair(world);
        cluster.obstacle(world, |topic, mirror| {
            if mirror.state == MirrorState::Diverged && plan.recopied.iter().any(|t| t == topic) {
                cluster.resync(world, topic, plan.fences.clone());
            }
            let is_healthy = mirror.error.is_none() && mirror.unverified.is_empty();
            mirror.state == MirrorState::Mirroring
                && is_healthy
                && cluster.has_equal_ends(world, topic)
        })
    })?;
    world.wait("the failback did not end", |world| {
        let image = operator::image(world, &cluster.local).unwrap_or_default();
        let last = image.operations().last();
        (!last.is_some_and(|o| o.step.phase == Phase::Done)).then(|| format!("{last:?}"))
    })
}
