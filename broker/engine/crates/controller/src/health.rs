//! Cluster health and restart safety, computed from one node's view.
//!
//! As in the admin API, partitions are named `kafka/<topic>/<index>` and the controller group is
//! `headrace/controller/0`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::bucket_faults::{self, BucketFault, Subject};
use super::healing::NodeHealing;
use super::internal_topics::{self, BelowTarget};
use super::quorum_risks::{self, QuorumRisk};
use crate::image::{Image, NodeId, Partition, ReplicaGroupId, Topic, CONTROLLER_GROUP};

/// The display name of the controller group.
pub const CONTROLLER_NAME: &str = "headrace/controller/0";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    pub leader: NodeId,
    /// The leader epoch, which equals the Raft term.
    pub epoch: i32,
    /// The in-sync replicas, including the leader.
    pub in_sync: Vec<NodeId>,
}

/// One node's view of the cluster.
pub trait ClusterView {
    fn image(&self) -> &Image;
    /// Returns the last known leadership of a group.
    fn leadership(&self, group: ReplicaGroupId) -> Option<Leadership>;
    /// Returns whether the node has been heard from recently.
    fn is_alive(&self, node: NodeId) -> bool;
    fn controller_voters(&self) -> Vec<NodeId>;
    /// Returns the last reported reason that a node is degraded.
    fn degraded_reason(&self, node: NodeId) -> Option<String>;
    /// Returns the live nodes whose clocks disagree with the majority.
    fn skewed_clocks(&self) -> Vec<NodeId>;
}

/// A node that is running but degraded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DegradedNode {
    pub node_id: NodeId,
    /// The problem and its remedy.
    #[serde(rename = "why")]
    pub reason: String,
}

/// Records that a partition has permanently lost, because no replica had an intact copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LostOffsets {
    pub partition: String,
    #[serde(skip)]
    pub group: ReplicaGroupId,
    /// The node that reports the loss, and has any quarantined files.
    pub node_id: NodeId,
    /// The first lost offset of each range, and the offset after its last. An empty range means
    /// that a forced recovery has given up any records from that offset onward.
    pub ranges: Vec<(i64, i64)>,
}

/// A topic that a client has asked to create automatically, although that is disabled.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct MissingTopic {
    pub topic: String,
    pub client_id: String,
}

/// Something that is wrong with the cluster's bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct BackupProblem {
    /// `None` if it concerns the cluster's metadata or deleted topics.
    pub partition: Option<String>,
    pub problem: String,
    /// Whether records that were only in the bucket cannot be read.
    pub is_loss: bool,
}

/// Returns the losses first.
fn backup_problems(image: &Image, limit: usize) -> Vec<BackupProblem> {
    let describe = |(subject, fault): &(Subject, BucketFault)| {
        let partition = match *subject {
            bucket_faults::CLUSTER => None,
            (topic, index) => Some(name(image.topic_by_id(topic)?, index)),
        };
        Some(BackupProblem { partition, problem: fault.describe()?, is_loss: fault.lost.is_some() })
    };
    let mut problems: Vec<_> = image.storage().faults.iter().filter_map(describe).collect();
    problems.sort_by_key(|problem| !problem.is_loss);
    problems.truncate(limit);
    problems
}

/// A partition or the controller without a leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct OfflinePartition {
    pub partition: String,
    /// Its nodes that are down. Start them if you can.
    pub nodes_down: Vec<NodeId>,
    /// Shows what its replicas have, and how to recover from one of them if it stays offline.
    pub command: String,
}

/// A partition's current state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PartitionState {
    /// The namespace, always `kafka`.
    pub ns: &'static str,
    pub topic: String,
    pub partition_id: i32,
    pub group: ReplicaGroupId,
    /// `None` if the partition has no live leader.
    pub leader_id: Option<NodeId>,
    pub leader_epoch: Option<i32>,
    /// Preferred leader first.
    pub replicas: Vec<NodeId>,
    /// Replicas that are live and caught up.
    pub in_sync: Vec<NodeId>,
    pub under_replicated: bool,
    pub internal: bool,
}

pub fn partition_state(
    view: &impl ClusterView,
    topic: &Topic,
    index: i32,
    partition: &Partition,
) -> PartitionState {
    let (leadership, in_sync) = in_sync(view, partition.group, &partition.replicas);
    PartitionState {
        ns: "kafka",
        topic: topic.name.to_string(),
        partition_id: index,
        group: partition.group,
        leader_id: leadership.as_ref().map(|l| l.leader),
        leader_epoch: leadership.as_ref().map(|l| l.epoch),
        replicas: partition.replicas.clone(),
        under_replicated: in_sync.len() < partition.replicas.len(),
        in_sync,
        internal: topic.internal,
    }
}

/// Returns the live leader and whether the partition is under-replicated. Cheaper than
/// [`partition_state`] for aggregating many partitions.
pub(crate) fn leader_and_under_replicated(
    view: &impl ClusterView,
    partition: &Partition,
) -> (Option<NodeId>, bool) {
    let leadership = view.leadership(partition.group).filter(|l| view.is_alive(l.leader));
    let under_replicated = leadership.as_ref().is_some_and(|leadership| {
        let caught_up = |n: &NodeId| leadership.in_sync.contains(n) && view.is_alive(*n);
        !partition.replicas.iter().all(caught_up)
    });
    (leadership.map(|leadership| leadership.leader), under_replicated)
}

/// Returns partition states ordered by topic and index, optionally for one topic only.
pub fn partition_states<'a, V: ClusterView>(
    view: &'a V,
    topic: Option<&'a str>,
) -> impl Iterator<Item = PartitionState> + 'a {
    let topics = view.image().topics().filter(move |t| topic.is_none_or(|name| *t.name == *name));
    topics.flat_map(move |t| {
        (0..).zip(&t.partitions).map(move |(index, p)| partition_state(view, t, index, p))
    })
}

/// Returns the live leader and the live in-sync replicas. Without a live leader the ISR is unknown
/// and reported as empty.
pub(super) fn in_sync(
    view: &impl ClusterView,
    group: ReplicaGroupId,
    replicas: &[NodeId],
) -> (Option<Leadership>, Vec<NodeId>) {
    let Some(leadership) = view.leadership(group).filter(|l| view.is_alive(l.leader)) else {
        return (None, Vec::new());
    };
    let caught_up = |n: &NodeId| leadership.in_sync.contains(n) && view.is_alive(*n);
    let in_sync = replicas.iter().copied().filter(caught_up).collect();
    (Some(leadership), in_sync)
}

/// Returns a partition's display name.
pub fn name(topic: &Topic, index: i32) -> String {
    format!("kafka/{}/{index}", topic.name)
}

/// A truncated list with its total count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct TruncatedList {
    count: usize,
    names: Vec<String>,
}

impl TruncatedList {
    fn push(&mut self, limit: usize, name: impl FnOnce() -> String) {
        self.count += 1;
        if self.names.len() < limit {
            self.names.push(name());
        }
    }
}

/// The cluster's health.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct HealthOverview {
    pub is_healthy: bool,
    /// Any of `nodes_down`, `nodes_out_of_service`, `no_elected_controller`,
    /// `leaderless_partitions` and `under_replicated_partitions`.
    pub unhealthy_reasons: Vec<&'static str>,
    /// Leader of the controller's group.
    pub controller_id: Option<NodeId>,
    /// Registered nodes.
    pub all_nodes: Vec<NodeId>,
    /// Nodes not heard from recently.
    pub nodes_down: Vec<NodeId>,
    /// Running nodes with a full or failed disk.
    pub nodes_out_of_service: Vec<DegradedNode>,
    pub nodes_in_maintenance: Vec<NodeId>,
    /// Nodes with clock skew. They suspend time-based retention but can be restarted normally.
    pub nodes_with_wrong_clock: Vec<NodeId>,
    /// Partitions without a live leader.
    pub leaderless_count: usize,
    /// Truncated to the requested limit.
    pub leaderless_partitions: Vec<String>,
    /// The controller if it has no leader, and then the same partitions, each with its remedy.
    pub offline_partitions: Vec<OfflinePartition>,
    /// Partitions that have a leader and at least one out-of-sync replica.
    pub under_replicated_count: usize,
    /// Truncated to the requested limit. Also names the controller, which is not counted.
    pub under_replicated_partitions: Vec<String>,
    /// A warning that does not affect `is_healthy`.
    pub internal_topics_below_target: Vec<BelowTarget>,
    /// Likewise a warning.
    pub quorum_risks: Vec<QuorumRisk>,
    /// One entry for each node that the controller considers down.
    pub healing: Vec<NodeHealing>,
    /// Listed until acknowledged, up to the requested limit. Does not affect `is_healthy`.
    pub lost_offsets: Vec<LostOffsets>,
    /// Those of the last 15 minutes. Does not affect `is_healthy`.
    pub missing_topics: Vec<MissingTopic>,
    /// Truncated to the requested limit. Does not affect `is_healthy`.
    pub backup_problems: Vec<BackupProblem>,
    /// Total partition count.
    pub partitions: usize,
}

/// Returns the cluster's health, with at most `limit` partitions per list. The caller adds
/// `healing`, `lost_offsets` and `missing_topics`, which other nodes know.
pub fn overview(view: &impl ClusterView, limit: usize) -> HealthOverview {
    let image = view.image();
    let all_nodes: Vec<NodeId> = image.nodes().map(|n| n.id).collect();
    let nodes_down: Vec<NodeId> =
        all_nodes.iter().copied().filter(|n| !view.is_alive(*n)).collect();
    let is_live = |id: &NodeId| !nodes_down.contains(id);
    let degraded = |node_id| Some(DegradedNode { node_id, reason: view.degraded_reason(node_id)? });
    let nodes_out_of_service: Vec<DegradedNode> =
        all_nodes.iter().copied().filter(is_live).filter_map(degraded).collect();
    let voters = view.controller_voters();
    let (controller, controller_in_sync) = in_sync(view, CONTROLLER_GROUP, &voters);
    let (mut leaderless, mut under_replicated) =
        (TruncatedList::default(), TruncatedList::default());
    let offline = |partition: String, replicas: &[NodeId]| OfflinePartition {
        command: format!("headrace partition recover {partition}"),
        partition,
        nodes_down: replicas.iter().copied().filter(|node| !view.is_alive(*node)).collect(),
    };
    let mut offline_partitions =
        Vec::from_iter(controller.is_none().then(|| offline(CONTROLLER_NAME.into(), &voters)));
    let controller_lags = controller.is_some() && controller_in_sync.len() < voters.len();
    if controller_lags {
        under_replicated.push(limit, || CONTROLLER_NAME.to_string());
    }
    for state in partition_states(view, None) {
        let name = || format!("kafka/{}/{}", state.topic, state.partition_id);
        if state.leader_id.is_none() {
            let is_listed = leaderless.count < limit;
            offline_partitions.extend(is_listed.then(|| offline(name(), &state.replicas)));
            leaderless.push(limit, name);
        } else if state.under_replicated {
            under_replicated.push(limit, name);
        }
    }
    let reasons = [
        (!nodes_down.is_empty(), "nodes_down"),
        (!nodes_out_of_service.is_empty(), "nodes_out_of_service"),
        (controller.is_none(), "no_elected_controller"),
        (leaderless.count > 0, "leaderless_partitions"),
        (under_replicated.count > 0, "under_replicated_partitions"),
    ];
    let unhealthy_reasons: Vec<_> = reasons.iter().filter(|r| r.0).map(|r| r.1).collect();
    HealthOverview {
        is_healthy: unhealthy_reasons.is_empty(),
        unhealthy_reasons,
        controller_id: controller.map(|c| c.leader),
        all_nodes,
        quorum_risks: quorum_risks::find(image, &voters, &nodes_down, limit),
        nodes_down,
        nodes_out_of_service,
        nodes_in_maintenance: image.nodes().filter(|n| n.maintenance).map(|n| n.id).collect(),
        nodes_with_wrong_clock: view.skewed_clocks(),
        leaderless_count: leaderless.count,
        leaderless_partitions: leaderless.names,
        offline_partitions,
        under_replicated_count: under_replicated.count - usize::from(controller_lags),
        under_replicated_partitions: under_replicated.names,
        internal_topics_below_target: internal_topics::below_target(image),
        healing: Vec::new(),
        lost_offsets: Vec::new(),
        missing_topics: Vec::new(),
        backup_problems: backup_problems(image, limit),
        partitions: image.groups().len(),
    }
}

/// The impact of stopping a node. The lists are truncated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "RestartRisks")]
pub struct Risks {
    /// Partitions whose only replica is on this node.
    pub rf1_offline: Vec<String>,
    /// Partitions that would lose their in-sync majority and stop serving reads and writes.
    pub unavailable: Vec<String>,
    /// Partitions that would reject acks=all writes because of `min.insync.replicas`.
    pub full_acks_produce_unavailable: Vec<String>,
}

/// Whether a node is safe to stop, and whether it has caught up after a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RestartProbe {
    pub node_id: NodeId,
    /// Nothing is at risk.
    pub safe: bool,
    /// Total number of partitions at risk.
    pub risk_count: usize,
    pub risks: Risks,
    /// Risks that may clear once other replicas catch up (truncated). Waiting does not help the
    /// remaining risks, because all their replicas are already in sync.
    #[serde(rename = "passing_risks")]
    pub transient_risks: Vec<String>,
    /// Replicas on the node, including the controller replica.
    pub replicas: usize,
    /// Must equal `replicas` before a rolling restart proceeds to the next node.
    pub replicas_in_sync: usize,
    /// The node's out-of-sync replicas (truncated).
    pub not_in_sync: Vec<String>,
    /// Replicas whose sync status is unknown because the partition has no leader.
    pub replicas_leaderless: usize,
    /// Partitions that the node leads.
    pub leaders: usize,
    /// Whether the node leads the controller group.
    pub is_controller: bool,
}

#[derive(Default)]
struct Prober {
    node: NodeId,
    limit: usize,
    rf1: TruncatedList,
    unavailable: TruncatedList,
    full_acks: TruncatedList,
    transient: TruncatedList,
    lagging: TruncatedList,
    replicas: usize,
    leaderless: usize,
    leaders: usize,
}

impl Prober {
    fn visit(
        &mut self,
        view: &impl ClusterView,
        group: ReplicaGroupId,
        replicas: &[NodeId],
        min_in_sync: usize,
        name: impl Fn() -> String,
    ) {
        if !replicas.contains(&self.node) {
            return;
        }
        let (leadership, in_sync) = in_sync(view, group, replicas);
        self.replicas += 1;
        self.leaderless += usize::from(leadership.is_none());
        self.leaders += usize::from(leadership.is_some_and(|l| l.leader == self.node));
        if !in_sync.contains(&self.node) {
            self.lagging.push(self.limit, &name);
        }
        let remaining = in_sync.iter().filter(|n| **n != self.node).count();
        let majority = replicas.len() / 2 + 1;
        let risk = if replicas.len() == 1 {
            &mut self.rf1
        } else if remaining < majority {
            &mut self.unavailable
        } else if remaining < min_in_sync {
            &mut self.full_acks
        } else {
            return;
        };
        risk.push(self.limit, &name);
        if replicas.len() > 1 && in_sync.len() < replicas.len() {
            self.transient.push(self.limit, name);
        }
    }
}

/// Returns the impact of stopping `node`, with at most `limit` partitions per list.
pub fn restart_probe(view: &impl ClusterView, node: NodeId, limit: usize) -> RestartProbe {
    let mut prober = Prober { node, limit, ..Prober::default() };
    let voters = view.controller_voters();
    prober.visit(view, CONTROLLER_GROUP, &voters, 1, || CONTROLLER_NAME.to_string());
    let is_controller = prober.leaders == 1;
    prober.leaders = 0;
    for topic in view.image().topics() {
        let configured = usize::try_from(topic.config.min_insync_replicas).unwrap_or(usize::MAX);
        for (index, p) in (0..).zip(&topic.partitions) {
            // Capped at the replica count, as on the produce path.
            let min_in_sync = configured.min(p.replicas.len());
            prober.visit(view, p.group, &p.replicas, min_in_sync, || name(topic, index));
        }
    }
    let risk_count = prober.rf1.count + prober.unavailable.count + prober.full_acks.count;
    RestartProbe {
        node_id: node,
        safe: risk_count == 0,
        risk_count,
        risks: Risks {
            rf1_offline: prober.rf1.names,
            unavailable: prober.unavailable.names,
            full_acks_produce_unavailable: prober.full_acks.names,
        },
        transient_risks: prober.transient.names,
        replicas: prober.replicas,
        replicas_in_sync: prober.replicas - prober.lagging.count,
        not_in_sync: prober.lagging.names,
        replicas_leaderless: prober.leaderless,
        leaders: prober.leaders,
        is_controller,
    }
}
