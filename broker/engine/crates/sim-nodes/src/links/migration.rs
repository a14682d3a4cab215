//! A migration.
//!
//! Clients write to the target, which forwards to the source. Either more clients write directly to
//! the source, or an operator keeps switching topics back and forth. One group keeps moving between
//! the clusters. Both must end with logs and offsets that fit the one history.

use std::sync::Arc;

use headrace_cluster::controller::links::{LinkMode, Mirror, MirrorState, Transition};
use headrace_cluster::controller::ownership::topics::{common_end, is_unsettled};
use headrace_history::{Action, Operation, Outcome};
use headrace_sim_runtime::system::{between, now_ms, pick};
use headrace_wire::CollectOrdered;

use super::operator::{high_watermarks, uses_source, Operator, SOURCE, TARGET};
use crate::clients::moving_group::{self, LinkView};
use crate::clients::{self, topics, MAX_BATCH_RECORDS};
use crate::faults::Faults;
use crate::plan::EVENTS;
use crate::witness::Witness;
use crate::world::World;

const SOURCE_AUDIT: &str = "source audit";

pub fn run(world: &mut World) -> Result<String, String> {
    let operator = Operator::new(TARGET, SOURCE);
    operator.create_link(world, LinkMode::Migration)?;

    let (workload, view) = (clients::of(&world.plan)?, Arc::<LinkView>::default());
    let has_direct_writers = workload.iter().any(|(name, _)| uses_source(name));
    let spawn =
        |(name, run)| world.spawn(name, if uses_source(name) { SOURCE } else { TARGET }, run);
    let mut running = Vec::from_iter(workload.into_iter().map(spawn));
    let moving = |client| moving_group::run(client, [SOURCE, TARGET], Arc::clone(&view));
    running.push(world.spawn("moving", SOURCE, moving));
    let mut faults = Faults::new(&world.plan, world.client_hosts.clone());
    let (end_ms, mut next_action_ms, mut version) = (faults.end_ms, 0, 0);
    while faults.step(&mut world.machines, &world.network) {
        if now_ms() >= next_action_ms {
            next_action_ms = now_ms() + between(0, 1_500);
            operator.repair(world);
            if !has_direct_writers && now_ms() < end_ms {
                let action = pick(&[Transition::Switch, Transition::SwitchBack]);
                operator.transition(world, pick(topics()).0, action);
            }
        }
        world.step();
        // Restarted nodes show older metadata for a while.
        if let Some(mirror) = operator.mirror(world, EVENTS).filter(|m| m.version >= version) {
            version = mirror.version;
            let is_mirroring = mirror.state == MirrorState::Mirroring;
            view.update(is_mirroring.then(|| high_watermarks(world, &TARGET, EVENTS)[0]));
        }
    }
    view.update(None);
    world.recorder.end_faults();
    world.wait("the clusters did not recover", World::unhealthy_node)?;
    world.wait("clients made no progress", |world| {
        operator.repair(world);
        running.iter().find(|(_, task)| !task.is_finished()).map(|(name, _)| name.to_string())
    })?;
    world.wait("the topics were not switched", |world| {
        operator.repair(world);
        operator.take_over(world, Transition::Switch)
    })?;
    world.deliver_delayed_writes()?;
    let stopped = audit(world, &operator)?;
    faults.kill_all(&mut world.machines);
    world.wait("the clusters did not restart", World::unhealthy_node)?;
    audit(world, &operator)?;
    let clients = if has_direct_writers { "direct writers" } else { "switches" };
    let repaired = if operator.has_repaired.get() { ", resynced" } else { "" };
    Ok(format!("{clients}, stopped {stopped:?}{repaired}, "))
}

/// Reads all replicas of both clusters, and returns the topics that the source no longer follows.
fn audit(world: &mut World, operator: &Operator) -> Result<Vec<&'static str>, String> {
    world.wait("the source did not catch up", |world| {
        operator
            .obstacle(world, |topic, m| m.error.is_some() || operator.has_equal_ends(world, topic))
    })?;
    let mut stopped = Vec::new();
    for &(topic, _) in topics() {
        if let Some(mirror) = operator.mirror(world, topic).filter(|m| m.error.is_some()) {
            if !world
                .witnesses
                .iter()
                .any(|w| w.partition.0 == topic && confirms(world, w, &mirror))
            {
                return Err(format!("{topic} stopped without a cause: {mirror:?}"));
            }
            stopped.push(topic);
        }
    }
    world.wait("the logs were not compared", |world| {
        operator.obstacle(world, |_, m| !m.ends.keys().any(|&index| is_unsettled(m, index)))
    })?;
    let audits = [
        world.spawn("audit", TARGET, clients::consumer::read_all_replicas),
        world.spawn(SOURCE_AUDIT, SOURCE, clients::consumer::read_all_replicas),
        world.spawn("moving", TARGET, moving_group::audit),
    ];
    world.wait_for_clients(&audits)?;
    super::declare_gaps(world, "audit");
    for topic in &stopped {
        let mirror = operator.mirror(world, topic).ok_or("no node is running")?;
        for witness in world.witnesses.iter().filter(|witness| witness.partition.0 == *topic) {
            let index = witness.partition.1;
            let (partition, end) = (format!("{topic}-{index}"), common_end(&mirror, index));
            if let Some(offset) = witness.stray_record(mirror.ends[&index]).filter(|at| *at < end) {
                return Err(format!("{partition} differs at offset {offset}, before {end}"));
            }
            world.recorder.edit(|history| check_beyond(history, &partition, end))?;
        }
    }
    Ok(stopped)
}

/// Returns whether the cause that a stopped reverse copy names did occur in a partition.
fn confirms(world: &World, witness: &Witness, mirror: &Mirror) -> bool {
    let ((topic, index), error) = (witness.partition, mirror.error.as_deref().unwrap_or_default());
    let Some((_, cause)) = error.split_once(&format!("follow {topic}-{index}: ")) else {
        return false;
    };
    if let Some(gap) = cause.strip_prefix("compaction has left a gap ") {
        let named = gap.split([' ', ';']).find_map(|word| word.parse::<i64>().ok());
        let from = named.map_or(i64::MAX, |offset| offset - i64::from(gap.starts_with("before")));
        let mut batch = witness.target.records.range(from..).take(MAX_BATCH_RECORDS);
        return batch
            .any(|(at, _)| witness.target.has_compacted(&world.machines, *at) == Some(true));
    }
    // A write with an unknown outcome can reach the source after the switch.
    cause.contains("another client wrote") && witness.stray_record(mirror.ends[&index]).is_some()
}

/// Checks the source's records from `end` on: each was sent, and is in that log only once. What
/// remains of its reads must then fit the target's log.
fn check_beyond(history: &mut [Operation], partition: &str, end: i64) -> Result<(), String> {
    let at_end = Vec::from_iter(history.iter().filter_map(|op| match &op.action {
        Action::Read(read) if read.is_final && read.partition == partition => {
            let record = read.records.iter().find(|(offset, _)| *offset == end);
            Some((op.client.starts_with(SOURCE_AUDIT), record.copied()))
        }
        _ => None,
    }));
    let stray = at_end.iter().find_map(|(is_source, record)| record.filter(|_| *is_source));
    if stray.is_some() && at_end.iter().all(|(_, record)| *record == stray) {
        return Err(format!("all replicas of both clusters have the record at {partition}@{end}"));
    }
    let sent = history.iter().filter(|op| op.outcome != Outcome::Rejected);
    let sent = sent
        .filter_map(|op| match &op.action {
            Action::Produce(record) if record.partition == partition => Some(record.id),
            _ => None,
        })
        .collect_set();
    for op in history.iter_mut().filter(|op| op.client.starts_with(SOURCE_AUDIT)) {
        let Action::Read(read) = &mut op.action else { continue };
        if read.partition == partition {
            let mut unread = sent.clone();
            if let Some((offset, id)) = read.records.iter().find(|(_, id)| !unread.remove(id)) {
                return Err(format!("the source has an extra record {id} at {partition}@{offset}"));
            }
            read.records.retain(|(offset, _)| *offset < end);
            (read.to, read.is_final) = (end, false);
        }
    }
    Ok(())
}
