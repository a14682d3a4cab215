//! Simulated reassignments. The controller state holds the assignments, nodes receive them with a
//! delay and restart from their last copy, and leaders carry them out.

use std::collections::BTreeSet;

use headrace_cluster::controller::command::{Assignment, NewTopic, NodeRegistration, Reassignment};
use headrace_cluster::controller::{ControllerCommand, State};
use headrace_cluster::image::{Image, Partition, ReplicaGoal};
use headrace_cluster::{HostPort, NodeId, ReplicaGroupId};
use headrace_env::sim::SimRandom;
use uuid::Uuid;

use crate::node::{SimNode, MACHINE_GROUP};

const TOPIC: &str = "moving";
/// The initial replication factor.
const FACTOR: NodeId = 3;
/// Mean metadata propagation delay.
const METADATA_DELAY_MS: u64 = 60;

/// The simulated controller.
pub(crate) struct Reassignments {
    state: State,
    nodes: NodeId,
    interval_ms: u64,
    /// The groups that have had a smaller target since they last reached one of three replicas.
    has_shrunk: BTreeSet<ReplicaGroupId>,
    /// Number of completed reassignments.
    pub finished: u64,
}

impl Reassignments {
    /// Assigns groups `1..groups` to the first nodes.
    pub fn new(nodes: NodeId, groups: u64, interval_ms: u64) -> Result<Reassignments, String> {
        let (state, has_shrunk) = (State::new(), BTreeSet::new());
        let mut controller = Reassignments { state, nodes, interval_ms, has_shrunk, finished: 0 };
        for id in 0..nodes {
            controller.apply(ControllerCommand::RegisterNode(registration(id)))?;
        }
        let replicas: Vec<NodeId> = (0..FACTOR.min(nodes)).collect();
        let partitions = 0..i32::try_from(groups - 1).unwrap_or(0);
        let assignments =
            partitions.map(|partition| Assignment { partition, replicas: replicas.clone() });
        let topic = NewTopic {
            assignments: assignments.collect(),
            ..NewTopic::with_defaults(TOPIC, Uuid::from_u128(1))
        };
        let (topics, avoid) = (vec![topic], Vec::new());
        controller.apply(ControllerCommand::CreateTopics {
            topics,
            validate_only: false,
            avoid,
        })?;
        Ok(controller)
    }

    fn apply(&mut self, command: ControllerCommand) -> Result<(), String> {
        let index = self.state.applied_index() + 1;
        self.state.apply(index, command).map(|_| ()).map_err(|e| e.to_string())
    }

    /// Returns the latest metadata.
    pub fn image(&self) -> Image {
        self.state.image()
    }

    /// Whether `node` is assigned a replica of `group`.
    pub fn holds(&self, node: NodeId, group: ReplicaGroupId) -> bool {
        let image = self.state.image();
        let assignment = image.group(group);
        group == MACHINE_GROUP || assignment.is_some_and(|(_, _, p)| p.replicas.contains(&node))
    }

    /// Whether no reassignment is active and all nodes have the latest metadata.
    pub fn has_converged(&self, nodes: &[SimNode]) -> bool {
        let image = self.state.image();
        let reassigning = image.partitions().any(Partition::is_reassigning);
        !reassigning && nodes.iter().all(|node| node.metadata_version() == image.version())
    }

    /// Whether a group has at least three voters, and no node has metadata that would reduce them.
    pub fn has_three_voters(&self, group: ReplicaGroupId, nodes: &[SimNode]) -> bool {
        let image = self.state.image();
        let latest = image.group(group).map(|(.., partition)| partition);
        let mut views = nodes.iter().filter_map(|node| node.partition(group)).chain(latest);
        views.all(|p| p.target().len() >= 3) && !self.has_shrunk.contains(&group)
    }

    /// Simulates one millisecond.
    pub fn step(
        &mut self,
        nodes: &mut [SimNode],
        begin: bool,
        random: &SimRandom,
    ) -> Result<(), String> {
        if begin && random.below(self.interval_ms) == 0 {
            self.begin(nodes.iter().find_map(|node| node.truncated), random)?;
        }
        for (group, ReplicaGoal { nodes: replicas, version }) in self.reached(nodes) {
            let version = Some(version);
            self.has_shrunk.retain(|&other| other != group || replicas.len() < 3);
            self.apply(ControllerCommand::FinishReassignment {
                group,
                replicas,
                version,
                recovery: 0,
            })?;
            self.finished += 1;
        }
        for node in nodes.iter_mut().filter(|node| node.shard.is_some()) {
            if random.below(METADATA_DELAY_MS) == 0 {
                node.apply_metadata(self.state.image())?;
            }
        }
        Ok(())
    }

    /// Starts, replaces or cancels a random group's reassignment. A `damaged` group keeps three
    /// replicas.
    fn begin(&mut self, damaged: Option<ReplicaGroupId>, random: &SimRandom) -> Result<(), String> {
        let image = self.state.image();
        let count = image.topic(TOPIC).map_or(1, |topic| topic.partitions.len()) as u64;
        let partition = i32::try_from(random.below(count)).unwrap_or(0);
        let mut ids: Vec<NodeId> = (0..self.nodes).collect();
        let group = image.partition(TOPIC, partition).map_or(0, |partition| partition.group);
        let factor =
            if damaged == Some(group) { 3 } else { [1, 2, 3, 3][random.below(4) as usize] };
        self.has_shrunk.extend((factor < 3).then_some(group));
        let mut target = Vec::new();
        while target.len() < factor.min(ids.len() + target.len()) {
            target.push(ids.swap_remove(random.below(ids.len() as u64) as usize));
        }
        let replicas = (random.below(5) > 0).then_some(target);
        let change = Reassignment { topic: TOPIC.into(), partition, replicas };
        self.apply(ControllerCommand::AlterReassignments {
            changes: vec![change],
            allow_factor_change: true,
            automatic: true,
        })
    }

    /// Returns the groups whose leaders report that they reached their goal.
    fn reached(&self, nodes: &[SimNode]) -> Vec<(ReplicaGroupId, ReplicaGoal)> {
        let image = self.state.image();
        let partitions = image.partitions();
        let reports = |node: &SimNode, p: &Partition| {
            let shared = node.shard.as_ref().and_then(|shard| shard.shared(p.group));
            shared.is_some_and(|shared| shared.view().reached_goal == Some(p.target_version))
        };
        let done = |p: &&Partition| p.is_reassigning() && nodes.iter().any(|node| reports(node, p));
        partitions.filter(done).map(|p| (p.group, p.goal())).collect()
    }
}

fn registration(id: NodeId) -> NodeRegistration {
    let address = |port| HostPort { host: format!("node-{id}"), port };
    NodeRegistration {
        node_uuid: Uuid::from_u128(1 + u128::from(id.unsigned_abs())),
        requested_id: Some(id),
        cluster_uuid: None,
        rpc: address(1),
        listeners: Vec::new(),
        admin: address(2),
        rack: None,
        version: String::new(),
        feature_level_max: 1,
        config_hash: String::new(),
        started_at_ms: 0,
        shards: 1,
    }
}
