//! A run with two clusters and a link between them.
//!
//! Clients write to the target, which forwards to the source. Either more clients write directly to
//! the source, or an operator keeps switching topics back and forth. Both clusters must end with
//! logs that fit the one history.

use std::ops::Range;

use headrace_cluster::controller::command::{LinkCommand, NewTopic};
use headrace_cluster::controller::links::{
    LinkMode, LinkSecurity, LinkSettings, Mirror, MirrorState, Transition,
};
use headrace_cluster::{ControllerCommand, Node};
use headrace_sim_runtime::network::{ip, Host};
use headrace_sim_runtime::system::{between, now_ms, one_in, pick, random};
use uuid::Uuid;

use crate::clients::{self, TABLE, TOPICS};
use crate::faults::Faults;
use crate::machine::{Machine, KAFKA_PORT};
use crate::world::{World, FAULT_PHASE_MS};

pub const SOURCE: Range<Host> = 0..3;
pub const TARGET: Range<Host> = 3..6;
const LINK: &str = "old";

/// Returns a description of the run, or the reason why it could not finish.
pub fn run(world: &mut World) -> Result<String, String> {
    world.wait("the clusters did not start", World::unhealthy_node)?;
    let setup = world.spawn("setup", SOURCE, clients::admin::create_topics);
    world.wait_for_clients(&[setup])?;
    world.wait("the link was not created", create_link)?;

    let has_direct_writers = one_in(3);
    let direct = clients::direct_writers().into_iter().filter(|_| has_direct_writers);
    let mut running: Vec<_> = direct.map(|(name, run)| world.spawn(name, SOURCE, run)).collect();
    running
        .extend(clients::migrated().into_iter().map(|(name, run)| world.spawn(name, TARGET, run)));
    let mut faults = Faults::new(world.machines.len(), world.client_hosts.clone());
    let (end_ms, mut next_switch_ms) = (now_ms() + FAULT_PHASE_MS, 0);
    while now_ms() < end_ms || !faults.are_over() {
        if now_ms() < end_ms {
            faults.inject(&mut world.machines, &world.network);
            if !has_direct_writers && now_ms() >= next_switch_ms {
                next_switch_ms = now_ms() + between(0, 1_500);
                let action = pick(&[Transition::Switch, Transition::SwitchBack]);
                transition(world, pick(&TOPICS).0, action);
            }
        }
        faults.repair(&mut world.machines, &world.network);
        world.step();
    }
    world.recorder.end_faults();
    world.wait("the clusters did not recover", World::unhealthy_node)?;
    world.wait_for_clients(&running)?;
    world.wait("the topics were not switched", switch_all)?;
    let stopped = audit(world)?;
    faults.kill_all(&mut world.machines);
    world.wait("the clusters did not restart", World::unhealthy_node)?;
    audit(world)?;
    let clients = if has_direct_writers { "direct writers" } else { "switches" };
    Ok(format!(
        "{clients}, {} faults of {:?}, stopped {stopped:?}",
        faults.injected, faults.enabled
    ))
}

fn nodes(world: &World, cluster: Range<Host>) -> impl Iterator<Item = &Node> {
    cluster.filter_map(|host| world.machines[usize::from(host)].node())
}

fn submit(world: &World, command: LinkCommand) {
    let machine: &Machine = &world.machines[usize::from(pick(&Vec::from_iter(TARGET)))];
    machine.submit(ControllerCommand::Link(command));
}

fn transition(world: &World, topic: &str, action: Transition) {
    let (name, topics) = (LINK.to_owned(), vec![topic.to_owned()]);
    submit(world, LinkCommand::Transition { name, topics, action });
}

/// Returns a topic's mirror in the newest metadata.
fn mirror(world: &World, topic: &str) -> Option<Mirror> {
    let image = nodes(world, TARGET).map(Node::image).max_by_key(|image| image.version())?;
    image.topic(topic)?.mirror.clone()
}

/// Does what the control plane does, and returns a topic that is still missing.
fn create_link(world: &World) -> Option<String> {
    let (missing, _) = TOPICS.into_iter().find(|(topic, _)| mirror(world, topic).is_none())?;
    let settings = LinkSettings {
        mode: LinkMode::Migration,
        servers: SOURCE.map(|host| (ip(host).to_string(), KAFKA_PORT)).collect(),
        security: LinkSecurity::default(),
        source_cluster_id: None,
        include: Vec::new(),
        exclude: Vec::new(),
        sync_acls: false,
        sync_quotas: false,
    };
    let (name, random) = (LINK.to_owned(), random().below(1 << 32) as u32);
    submit(world, LinkCommand::Create { name: name.clone(), settings, random });
    for source in nodes(world, SOURCE).find_map(|node| node.image().topic(missing).cloned()).iter()
    {
        let new = NewTopic {
            partitions: source.partitions.len() as i32,
            replication_factor: 3,
            configs: source.overrides.iter().map(|(k, v)| (k.clone(), Some(v.clone()))).collect(),
            ..NewTopic::with_defaults(missing, Uuid::new_v4())
        };
        let (name, topics) = (name.clone(), vec![(new, source.id)]);
        submit(world, LinkCommand::AddTopics { name, topics, avoid: Vec::new() });
    }
    Some(missing.to_owned())
}

fn switch_all(world: &World) -> Option<String> {
    TOPICS.into_iter().find_map(|(topic, _)| {
        let mirror = mirror(world, topic).filter(|mirror| mirror.state != MirrorState::Reversed)?;
        transition(world, topic, Transition::Switch);
        Some(format!("{topic} is {mirror:?}"))
    })
}

fn high_watermarks(world: &World, cluster: Range<Host>, topic: &str) -> Vec<i64> {
    let of_node = |node: &Node| {
        let partitions = node.image().topic(topic)?.partitions.clone();
        partitions.iter().map(|p| Some(node.partition(p.group)?.offsets().high_watermark)).collect()
    };
    nodes(world, cluster)
        .filter_map(of_node)
        .reduce(|a: Vec<i64>, b| a.into_iter().zip(b).map(|(a, b)| a.max(b)).collect())
        .unwrap_or_default()
}

/// Reads all replicas of both clusters, and returns the topics that the source no longer follows.
fn audit(world: &mut World) -> Result<Vec<&'static str>, String> {
    let error = |world: &World, topic| mirror(world, topic).and_then(|mirror| mirror.error);
    world.wait("the source did not catch up", |world| {
        TOPICS.into_iter().find_map(|(topic, _)| {
            let ends = [SOURCE, TARGET].map(|cluster| high_watermarks(world, cluster, topic));
            (error(world, topic).is_none() && ends[0] != ends[1])
                .then(|| format!("{topic} {ends:?}"))
        })
    })?;
    let mut stopped = Vec::new();
    for (topic, _) in TOPICS {
        match error(world, topic) {
            // A write with an unknown outcome can reach the source after the switch.
            Some(error) if error.contains("another client wrote") => stopped.push(topic),
            Some(error) if error.contains("compaction") && topic == TABLE => stopped.push(topic),
            Some(error) => return Err(format!("{topic} stopped: {error}")),
            None => {}
        }
    }
    let skipped = stopped.clone();
    let audits = [
        world.spawn("audit", TARGET, |client| clients::consumer::read_all_replicas(client, vec![])),
        world
            .spawn("audit", SOURCE, |client| clients::consumer::read_all_replicas(client, skipped)),
    ];
    world.wait_for_clients(&audits).map(|()| stopped)
}
