//! A standby takes over while clients keep using the primary, which later rejoins as its mirror.
//!
//! The logs fork, by a failover with lag or by a switch with stray writers. Each committed record
//! must end either in both clusters or among those that the failback saves.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::mpsc;

use headrace_cluster::controller::command::{LinkCommand, OwnershipChange};
use headrace_cluster::controller::links::{Fork, LinkMode, MirrorState, Takeover, Transition};
use headrace_cluster::controller::ownership::access;
use headrace_cluster::controller::ownership::topics::is_unsettled;
use headrace_history::{Action, Operation, Outcome, Read, Record};
use headrace_sim_runtime::network::Host;
use headrace_sim_runtime::system::{between, now_ms, one_in, pick, sleep_between};

use super::operator::{self, Operator, LINK, SOURCE, TARGET};
use crate::clients::{self, offsets, EVENTS, TABLE, TOPICS};
use crate::faults::Faults;
use crate::world::{World, FAULT_PHASE_MS};

const GROUP_ACL: &str = r#"acl:[3,"standalone",3,"User:app","*",3,3]"#;

pub fn run(world: &mut World) -> Result<String, String> {
    let (standby, primary) = (Operator::new(TARGET, SOURCE), Operator::new(SOURCE, TARGET));
    standby.create_link(world, LinkMode::Standby)?;
    let copied = vec![GROUP_ACL.to_owned()];
    standby.submit(world, LinkCommand::SetCopied { name: LINK.to_owned(), copied });
    world.idle(500);
    let action = pick(&[Transition::Failover, Transition::Failover, Transition::Switch]);
    let faults = fork(world, &standby, action)?;
    let takeovers = finish_takeover(world, &standby)?;
    let promoted = check_offsets(world, &standby, action)?;
    let ends = TOPICS.map(|(topic, _)| standby.mirror(world, topic).unwrap_or_default().ends);

    rejoin(world, &primary, &takeovers, MirrorState::Diverged)?;
    if one_in(2) {
        faults.kill_all(&mut world.machines);
        world.wait("the clusters did not restart", World::unhealthy_node)?;
    }
    let mut branches = Vec::new();
    for (takeover, ends) in takeovers.iter().zip(ends) {
        for &index in takeover.forks.keys() {
            branches.push(save(world, takeover, index, ends[&index])?);
        }
    }
    catch_up(world, &primary)?;
    world.idle(6_000);
    if committed(world, SOURCE)? != promoted {
        return Err(format!("the old primary did not get the offsets {promoted:?}"));
    }
    world.deliver_delayed_writes()?;
    // The roles are restored without copying anything again.
    world.wait("no switch back", |w| primary.take_over(w, Transition::SwitchWithoutReverse))?;
    let takeovers = finish_takeover(world, &primary)?;
    rejoin(world, &standby, &takeovers, MirrorState::Mirroring)?;
    catch_up(world, &standby)?;
    let read = |client| clients::consumer::read_all_replicas(client, Vec::new());
    let audits = [SOURCE, TARGET].map(|cluster| world.spawn("audit", cluster, read));
    world.wait_for_clients(&audits)?;

    let saved: usize = branches.iter().map(|branch| branch.saved.len()).sum();
    let now = world.recorder.now();
    world
        .recorder
        .edit(|history| branches.iter().for_each(|branch| branch.split_off(history, now)));
    let Faults { injected, enabled, .. } = faults;
    Ok(format!("{action:?} and failback, {injected} faults of {enabled:?}, saved {saved}"))
}

/// Runs clients and faults. The standby takes over at some point, and then gets clients too.
fn fork(world: &mut World, standby: &Operator, action: Transition) -> Result<Faults, String> {
    let writers = clients::direct_writers().into_iter();
    let mut running: Vec<_> = writers.map(|(name, run)| world.spawn(name, SOURCE, run)).collect();
    running.push(world.spawn("source-group", SOURCE, offsets::run_standalone));
    let mut faults = Faults::new(world.machines.len(), world.client_hosts.clone());
    let (end_ms, cut_ms) = (now_ms() + FAULT_PHASE_MS, now_ms() + between(2_000, 25_000));
    let mut routes =
        Vec::from_iter(SOURCE.flat_map(|a| TARGET.flat_map(move |b| [(a, b), (b, a)])));
    routes.truncate(pick(&[0, routes.len(), routes.len()]));
    let (outage, mut is_cut) = (cut_ms..cut_ms + between(0, 15_000), false);
    let (mut next_ms, mut promoted) = (cut_ms + between(0, 15_000), clients::promoted());
    while now_ms() < end_ms || !faults.are_over() || !promoted.is_empty() {
        if now_ms() < end_ms {
            faults.inject(&mut world.machines, &world.network);
        }
        if is_cut != outage.contains(&now_ms()) {
            is_cut = !is_cut;
            let network = &world.network;
            routes.iter().for_each(|&r| if is_cut { network.cut(r) } else { network.restore(r) });
        }
        if now_ms() >= next_ms && !promoted.is_empty() {
            next_ms = now_ms() + 500;
            if action == Transition::Switch {
                standby.repair(world);
            }
            match standby.take_over(world, action) {
                None => {
                    running.extend(promoted.drain(..).map(|(n, run)| world.spawn(n, TARGET, run)))
                }
                Some(why) if now_ms() > end_ms + 180_000 => {
                    return Err(format!("no takeover: {why}"))
                }
                Some(_) => {}
            }
        }
        faults.repair(&mut world.machines, &world.network);
        world.step();
    }
    world.recorder.end_faults();
    world.wait("the clusters did not recover", World::unhealthy_node)?;
    world.wait_for_clients(&running).map(|()| faults)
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
    Ok(TOPICS.into_iter().filter_map(of).collect())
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
        if copy[&index] > fork.end || (action == Transition::Switch && !is_exact) {
            return Err(format!("offsets {original:?} became {copy:?}, with {index} at {fork:?}"));
        }
    }
    Ok(copy)
}

fn rejoin(
    world: &mut World,
    cluster: &Operator,
    takeovers: &[Takeover],
    expected: MirrorState,
) -> Result<(), String> {
    cluster.create_link(world, LinkMode::Standby)?;
    world.wait("the topics did not rejoin", |world| {
        if cluster.mirror(world, EVENTS).is_none_or(|mirror| mirror.state.is_final()) {
            let (topics, copied) = (takeovers.to_vec(), vec![GROUP_ACL.to_owned()]);
            cluster.change(world, OwnershipChange::Rejoin { topics, copied });
        }
        cluster.obstacle(world, |_, mirror| mirror.state == expected)
    })?;
    check_access(world, cluster, false)
}

fn catch_up(world: &mut World, cluster: &Operator) -> Result<(), String> {
    world.wait("the mirror did not catch up", |world| {
        cluster.repair(world);
        cluster.obstacle(world, |topic, mirror| {
            if mirror.state == MirrorState::Diverged {
                cluster.resync(world, topic);
            }
            let is_healthy = mirror.error.is_none() && mirror.unverified.is_empty();
            mirror.state == MirrorState::Mirroring
                && is_healthy
                && cluster.has_equal_ends(world, topic)
        })
    })
}

/// The part of a partition that only the old primary has.
struct Branch {
    partition: String,
    fork: Fork,
    /// The standby has said that its records below this offset are no exact copy.
    doubted_below: i64,
    /// Offsets and record IDs.
    saved: Vec<(i64, u64)>,
}

fn save(world: &mut World, takeover: &Takeover, index: i32, end: i64) -> Result<Branch, String> {
    let (topic, fork) = (takeover.topic.clone(), takeover.forks[&index].clone());
    if takeover.doubt.is_some() && topic != TABLE {
        return Err(format!("the takeover is in doubt: {takeover:?}"));
    }
    let doubted_below = takeover.doubt.as_ref().map_or(0, |_| end);
    let partition = format!("{topic}-{index}");
    let branch = Branch { partition, fork: fork.clone(), doubted_below, saved: Vec::new() };
    let (machine, (sender, saved)) = (&world.machines[usize::from(SOURCE.start)], mpsc::channel());
    let links = machine.links().ok_or("node 0 has stopped")?;
    let read = machine.spawn(|_| async move {
        let (mut next, mut end) = (0, i64::MAX);
        while next < end {
            let Ok(page) = links.read_unmirrored((&topic, index), &fork, next).await else {
                sleep_between(100, 100).await;
                continue;
            };
            (next, end) = (page.next, page.high_watermark);
            for record in &page.records {
                let _ = sender.send((record.offset, clients::consumer::record_id(record)));
            }
            sleep_between(1, 1).await;
        }
    });
    world.wait_for_clients(&[("save", read.ok_or("node 0 has stopped")?)])?;
    Ok(Branch { saved: saved.try_iter().collect(), ..branch })
}

impl Branch {
    fn contains(&self, record: &Record) -> bool {
        let sequence = record.sequence.as_deref().unwrap_or_default();
        let producer_id = sequence.split('/').nth(1).and_then(|id| id.parse().ok());
        let producer_id = producer_id.filter(|_| record.transaction.is_some());
        let aborted = self.fork.aborted.iter().find(|(id, _)| Some(*id) == producer_id);
        record.offset >= Some(aborted.map_or(self.fork.end, |(_, first)| *first))
    }

    /// Makes the branch a partition of its own in the history, with the saved records as its final
    /// read. The checker then finds any record that is in neither partition, or in both.
    fn split_off(&self, history: &mut Vec<Operation>, now: u64) {
        let (name, mut added) = (format!("{} (saved)", self.partition), Vec::new());
        let saved: BTreeSet<u64> = self.saved.iter().map(|(_, id)| *id).collect();
        // These reads span the fork.
        history.retain(|op| !(op.client == "source-group" && matches!(op.action, Action::Read(_))));
        for op in history.iter_mut() {
            let (is_primary, template) = (op.client.starts_with("source-"), op.clone());
            match &mut op.action {
                Action::Produce(record) if record.partition == self.partition => {
                    if is_primary && (saved.contains(&record.id) || self.contains(record)) {
                        record.partition.clone_from(&name);
                    } else if record.offset.is_none_or(|offset| offset >= self.fork.start()) {
                        // The primary may have had it, if only from the reverse copy.
                        let (partition, sequence) = (name.clone(), Some(record.id.to_string()));
                        // A mirrored value removes an earlier one of its key from the branch.
                        let tombstone = record.tombstone || (is_primary && record.offset.is_some());
                        let copy = Record {
                            partition,
                            sequence,
                            tombstone,
                            offset: None,
                            ..record.clone()
                        };
                        let (outcome, action) = (Outcome::Unknown, Action::Produce(copy));
                        added.push(Operation { outcome, action, start: 0, ..template });
                    }
                }
                Action::Read(read) if read.partition == self.partition => {
                    read.records.retain(|(offset, _)| *offset >= self.doubted_below);
                }
                Action::Compacted { partition } if *partition == self.partition => {
                    let action = Action::Compacted { partition: name.clone() };
                    added.push(Operation { action, ..template });
                }
                _ => {}
            }
        }
        let (partition, records) = (name, self.saved.clone());
        let read =
            Read { partition, records, read_committed: true, is_final: true, from: 0, to: 0 };
        let (client, action) = ("failback".to_owned(), Action::Read(read));
        added.push(Operation { client, start: now, end: now, outcome: Outcome::Ok, action });
        history.append(&mut added);
    }
}
