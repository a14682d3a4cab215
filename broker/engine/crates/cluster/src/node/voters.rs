//! Keeps the controller group's membership in line with the registered nodes.
//!
//! Every node is at least a learner. The voter count is the seed count clamped to 3 to 5, and odd
//! if there are enough nodes, because an even count tolerates no additional failure. Voters spread
//! across racks, seeds are preferred, and `controller.voter` overrides the selection. Membership
//! changes one step at a time, adding voters before removing any.

use std::sync::Arc;
use std::time::Duration;

use headrace_raft::{ConfState, Membership, PeerId};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::inner::Inner;
use crate::controller::quorum_risks::MIN_VOTERS;
use crate::controller::{healing, Domains};
use crate::identity::InitialMember;
use crate::image::{HostPort, Image, NodeId, NodeInfo, CONTROLLER_GROUP, HEALING_SINCE_LEVEL};
use crate::partition::in_sync::{node_of, peer_of};
use crate::shard::Input;

/// More voters would only slow down commits.
const MAX_VOTERS: usize = 5;
/// The time a new controller needs to hear from all live nodes.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(5);
/// How long to wait for a node's removal from the group when unregistering it.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the newest node that registered after `node` at the same address. Either may have had a
/// wrong clock, so a running node with a higher ID also counts as later.
pub(super) fn successor<'a>(
    image: &'a Image,
    node: &NodeInfo,
    is_alive: impl Fn(NodeId) -> bool,
) -> Option<&'a Arc<NodeInfo>> {
    let is_later = |n: &&Arc<NodeInfo>| {
        n.started_at_ms > node.started_at_ms || (n.id > node.id && is_alive(n.id))
    };
    let later = image.nodes().filter(|n| n.id != node.id && n.rpc == node.rpc).filter(is_later);
    later.max_by_key(|n| (is_alive(n.id), n.started_at_ms))
}

/// The controller leader's inputs for choosing the next membership change.
struct VoterPlanner<'a> {
    image: &'a Image,
    initial_members: &'a [InitialMember],
    seeds: &'a [HostPort],
    members: &'a ConfState,
    local_id: NodeId,
    alive: &'a dyn Fn(NodeId) -> bool,
    /// Whether a node is alive and can store its log.
    healthy: &'a dyn Fn(NodeId) -> bool,
    /// The nodes that have been down for so long that others take over.
    lost: &'a [NodeId],
    /// Whether this node has been leader long enough to trust its liveness data.
    settled: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Change(Membership),
    /// This node must transfer leadership before it can be demoted.
    TransferLeadership(NodeId),
}

impl VoterPlanner<'_> {
    /// Returns whether the node lost its data and rejoined under a new ID. A live node whose
    /// address was taken has merely moved, and must stay a member to register its new address.
    fn is_replaced(&self, node: &NodeInfo) -> bool {
        successor(self.image, node, self.alive).is_some() && !(self.alive)(node.id)
    }

    /// Returns whether a member was unregistered or replaced. Keeping it would only make a quorum
    /// harder to reach.
    fn is_permanently_gone(&self, peer: PeerId) -> bool {
        let id = node_of(peer);
        let initial_member = || self.initial_members.iter().find(|f| f.node_id == id);
        match self.image.node(id) {
            Some(node) => self.settled && self.is_replaced(node),
            // An initial member may not have registered yet.
            None => {
                let replaced =
                    initial_member().is_some_and(|f| self.image.nodes().any(|n| n.rpc == f.rpc));
                replaced || (self.settled && !(self.alive)(id))
            }
        }
    }

    fn voter_override(&self, id: NodeId) -> Option<bool> {
        let decommissioning = self.image.node(id).is_some_and(|node| node.decommissioning);
        if decommissioning {
            Some(false)
        } else {
            self.image.voter_override(id)
        }
    }

    /// Returns the target number of voters.
    fn target_voter_count(&self) -> usize {
        let eligible =
            |n: &&Arc<NodeInfo>| self.voter_override(n.id) != Some(false) && !self.is_replaced(n);
        let racks = || self.image.nodes().filter(eligible).map(|node| self.rack(node.id));
        let nodes = racks().count().min(self.seeds.len().clamp(MIN_VOTERS, MAX_VOTERS));
        let domains = Domains::new(racks());
        // In racks of 3, 1 and 1 nodes, only three voters survive the loss of any rack.
        if domains.can_protect(MIN_VOTERS) && !domains.can_protect(MAX_VOTERS) {
            return MIN_VOTERS;
        }
        // With two nodes both vote, so that the metadata survives the loss of a disk.
        if nodes > 2 && nodes.is_multiple_of(2) {
            nodes - 1
        } else {
            nodes
        }
    }

    /// Racks are ignored until no controller of an earlier release can undo the selection.
    fn rack(&self, id: NodeId) -> Option<&str> {
        let rack = self.image.node(id)?.rack.as_deref();
        rack.filter(|_| self.image.feature_level() >= HEALING_SINCE_LEVEL)
    }

    /// Returns the voter priority: fewest other voters in the rack, then seeds, then lower IDs.
    fn rank(&self, id: NodeId, voters: &[NodeId]) -> (usize, bool, NodeId) {
        let rack = self.rack(id);
        let shares = |&&other: &&NodeId| other != id && rack.is_some() && self.rack(other) == rack;
        let seed = self.image.node(id).is_some_and(|node| self.seeds.contains(&node.rpc));
        (voters.iter().filter(shares).count(), !seed, id)
    }

    /// Returns whether `candidate` should now replace a voter in a more crowded rack.
    fn improves_spread(&self, candidate: NodeId, voters: &[NodeId]) -> bool {
        let is_ready = |&id: &NodeId| {
            let in_service = self.image.node(id).is_some_and(|node| !node.maintenance);
            in_service && (self.healthy)(id) && self.voter_override(id).is_none()
        };
        let crowding = |id| self.rank(id, voters).0;
        voters.iter().any(|&id| crowding(id) > crowding(candidate))
            && voters.iter().chain([&candidate]).all(is_ready)
            && self.image.permit().is_none()
    }

    fn next(&self) -> Option<Step> {
        let change = |change| Some(Step::Change(change));
        let (voters, learners) = (&self.members.voters, &self.members.learners);
        // This comes first because it never waits for the quorum guard.
        let missing =
            |n: &&Arc<NodeInfo>| !self.members.contains(peer_of(n.id)) && !self.is_replaced(n);
        if let Some(node) = self.image.nodes().find(missing) {
            return change(Membership::AddLearner(peer_of(node.id)));
        }
        if let Some(&removed) =
            voters.iter().chain(learners).find(|&&peer| self.is_permanently_gone(peer))
        {
            return change(Membership::Remove(removed));
        }
        let ids = |peers: &[PeerId]| peers.iter().map(|&peer| node_of(peer)).collect::<Vec<_>>();
        let (voters, learners) = (ids(voters), ids(learners));
        // A learner that has just been unregistered still seems healthy, but can never vote.
        let is_ready = |&id: &NodeId| self.image.node(id).is_some() && (self.healthy)(id);
        let ready = || learners.iter().copied().filter(is_ready);
        let is_lost = |id: &NodeId| self.settled && self.lost.contains(id);
        let stays = |id: &NodeId| self.voter_override(*id).unwrap_or(!is_lost(id));
        let staying: Vec<NodeId> = voters.iter().copied().filter(stays).collect();
        let target = self.target_voter_count();
        let forced = ready().find(|&id| self.voter_override(id) == Some(true));
        let candidates = ready().filter(|&id| self.voter_override(id).is_none());
        let next = candidates.min_by_key(|&id| self.rank(id, &staying)).filter(|&id| {
            staying.len() < target || (voters.len() == target && self.improves_spread(id, &voters))
        });
        if let Some(id) = forced.or(next) {
            return change(Membership::AddVoter(peer_of(id)));
        }
        let excluded = voters.iter().copied().find(|&id| self.voter_override(id) == Some(false));
        let automatic = || voters.iter().copied().filter(|&id| self.voter_override(id).is_none());
        let replaced = automatic().find(is_lost).filter(|_| voters.len() > target);
        let spare = automatic().max_by_key(|&id| (!(self.alive)(id), self.rank(id, &voters)));
        let demoted = excluded.or(replaced).or(spare.filter(|_| automatic().count() > target))?;
        let others = || voters.iter().copied().filter(|&id| id != demoted);
        if demoted == self.local_id {
            let next_leader =
                others().find(|&id| (self.alive)(id) && self.voter_override(id) != Some(false));
            return next_leader.map(Step::TransferLeadership);
        }
        // Never demote the last voter, regardless of overrides.
        others().next().and(change(Membership::AddLearner(peer_of(demoted))))
    }
}

/// Takes the next membership step. This node has been controller leader since `since`.
pub(crate) fn reconcile(inner: &Inner, image: &Image, since: Instant) {
    let Some(handle) = inner.replicas.get(CONTROLLER_GROUP) else { return };
    let Some(local_id) = inner.node_id() else { return };
    let planner = VoterPlanner {
        image,
        initial_members: &inner.data_dir.initial_members(),
        seeds: &inner.config.seeds,
        members: &handle.members(),
        local_id,
        alive: &|id| inner.is_alive(id),
        healthy: &|id| inner.is_healthy(id),
        lost: &healing::lost_nodes(image, &inner.down_ms(image)),
        settled: since.elapsed() >= SETTLE_TIME,
    };
    let group = CONTROLLER_GROUP;
    let input = match planner.next() {
        None => return,
        Some(Step::Change(change)) => Input::Membership { group, change },
        Some(Step::TransferLeadership(to)) => {
            Input::Transfer { group, to: Some(to), reply: oneshot::channel().0 }
        }
    };
    // A rejected step is retried on the next poll.
    let _ = inner.shards.send(group, input);
}

/// Removes a node from the controller group, and returns whether it succeeded. Runs on the leader
/// before unregistration, after which the removal could not be known to be permanent.
pub(crate) async fn remove_member(inner: &Inner, node: NodeId) -> bool {
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    while Instant::now() < deadline {
        let Some(handle) = inner.replicas.get(CONTROLLER_GROUP) else { return false };
        if !handle.offsets().is_leader {
            return false;
        }
        if !handle.members().contains(peer_of(node)) {
            return true;
        }
        let (group, change) = (CONTROLLER_GROUP, Membership::Remove(peer_of(node)));
        let _ = inner.shards.send(group, Input::Membership { group, change });
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    false
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::controller::command::{
        ConfigChange, ConfigOp, ConfigOpKind, ConfigResource, NodeRegistration,
    };
    use crate::controller::{ControllerCommand, State, FEATURE_LEVEL_MAX};

    struct Fixture {
        state: State,
        members: ConfState,
        seeds: Vec<HostPort>,
        dead: Vec<NodeId>,
        lost: Vec<NodeId>,
        /// One letter per node.
        racks: String,
        local_id: NodeId,
    }

    fn address(id: NodeId) -> HostPort {
        HostPort { host: format!("node{id}"), port: 1 }
    }

    impl Fixture {
        /// Creates `nodes` nodes, of which the first `seeds` are initial members.
        fn new(nodes: NodeId, seeds: NodeId) -> Fixture {
            let voters = (0..seeds).map(peer_of).collect();
            let mut fixture = Fixture {
                state: State::new(),
                members: ConfState { voters, learners: Vec::new() },
                seeds: (0..seeds).map(address).collect(),
                dead: Vec::new(),
                lost: Vec::new(),
                racks: String::new(),
                local_id: 0,
            };
            (0..nodes).for_each(|id| fixture.register(id, &address(id), 1));
            fixture.apply(ControllerCommand::SetFeatureLevel { level: FEATURE_LEVEL_MAX });
            fixture
        }

        fn in_racks(racks: &str, seeds: NodeId) -> Fixture {
            let nodes = racks.len() as NodeId;
            let mut fixture = Fixture { racks: racks.into(), ..Fixture::new(nodes, seeds) };
            (0..nodes).for_each(|id| fixture.register(id, &address(id), 1));
            fixture
        }

        fn apply(&mut self, command: ControllerCommand) {
            let index = self.state.applied_index() + 1;
            self.state.apply(index, command).expect("the command is accepted");
        }

        fn register(&mut self, id: NodeId, rpc: &HostPort, started_at_ms: i64) {
            self.apply(ControllerCommand::RegisterNode(NodeRegistration {
                node_uuid: Uuid::from_u128(id as u128 + 1),
                requested_id: Some(id),
                cluster_uuid: None,
                rpc: rpc.clone(),
                listeners: Vec::new(),
                admin: rpc.clone(),
                rack: self.racks.chars().nth(id as usize).map(String::from),
                version: String::new(),
                feature_level_max: FEATURE_LEVEL_MAX,
                config_hash: String::new(),
                started_at_ms,
                shards: 1,
            }));
        }

        fn set_override(&mut self, id: NodeId, value: &str) {
            let (key, value) = ("controller.voter".into(), Some(value.into()));
            let ops = vec![ConfigOp { key, op: ConfigOpKind::Set, value }];
            let changes = vec![ConfigChange { resource: ConfigResource::Node(id), ops }];
            let (validate_only, replace) = (false, false);
            self.apply(ControllerCommand::AlterConfigs { changes, validate_only, replace });
        }

        /// Applies steps until membership converges, then returns the voters.
        fn settle(&mut self) -> Vec<NodeId> {
            for _ in 0..50 {
                let founders: Vec<InitialMember> = (0..)
                    .zip(&self.seeds)
                    .map(|(id, rpc)| {
                        let node_uuid = Uuid::from_u128(id as u128 + 1);
                        InitialMember { node_id: id, node_uuid, rpc: rpc.clone() }
                    })
                    .collect();
                let planner = VoterPlanner {
                    image: &self.state.image(),
                    initial_members: &founders,
                    seeds: &self.seeds,
                    members: &self.members,
                    local_id: self.local_id,
                    alive: &|id| !self.dead.contains(&id),
                    healthy: &|id| !self.dead.contains(&id),
                    lost: &self.lost,
                    settled: true,
                };
                let Some(step) = planner.next() else {
                    let mut voters: Vec<_> =
                        self.members.voters.iter().map(|&peer| node_of(peer)).collect();
                    voters.sort_unstable();
                    return voters;
                };
                let peers = &mut self.members;
                match step {
                    Step::TransferLeadership(to) => self.local_id = to,
                    Step::Change(change) => {
                        let (Membership::AddVoter(peer)
                        | Membership::AddLearner(peer)
                        | Membership::Remove(peer)) = change;
                        peers.voters.retain(|&p| p != peer);
                        peers.learners.retain(|&p| p != peer);
                        match change {
                            Membership::AddVoter(peer) => peers.voters.push(peer),
                            Membership::AddLearner(peer) => peers.learners.push(peer),
                            Membership::Remove(_) => {}
                        }
                        assert!(!peers.voters.is_empty());
                    }
                }
            }
            panic!("did not converge: {:?}", self.members);
        }
    }

    #[test]
    fn voter_count_is_odd_and_seeds_are_preferred() {
        for (nodes, seeds, voters) in
            [(1, 1, 1), (2, 1, 2), (3, 1, 3), (4, 3, 3), (4, 4, 3), (9, 3, 3), (9, 5, 5), (9, 7, 5)]
        {
            let expected: Vec<NodeId> = (0..voters).collect();
            assert_eq!(
                Fixture::new(nodes, seeds).settle(),
                expected,
                "{nodes} nodes, {seeds} seeds"
            );
        }
    }

    #[test]
    fn voters_survive_any_rack_in_every_layout_with_three() {
        for (nodes, seeds) in [(4, 1), (4, 3), (5, 3), (5, 5), (6, 5)] {
            for layout in 0..3usize.pow(nodes) {
                let rack = |node: u32| ['a', 'b', 'c'][layout / 3usize.pow(node) % 3];
                let racks: String = (0..nodes).map(rack).collect();
                let voters = Fixture::in_racks(&racks, seeds).settle();
                let share = |name| voters.iter().filter(|&&id| rack(id as u32) == name).count();
                let survives = "abc".chars().all(|name| 2 * share(name) < voters.len());
                assert_eq!(survives, "abc".chars().all(|name| racks.contains(name)), "{racks}");
            }
        }
    }

    #[test]
    fn lost_voter_is_replaced_until_its_rack_returns() {
        let mut fixture = Fixture::in_racks("abcab", 3);
        (fixture.dead, fixture.lost) = (vec![1], vec![1]);
        assert_eq!(fixture.settle(), [0, 2, 4]);
        (fixture.dead, fixture.lost) = (vec![2], vec![2]);
        assert_eq!(fixture.settle(), [0, 1, 4]);
        (fixture.dead, fixture.lost) = (vec![], vec![]);
        assert_eq!(fixture.settle(), [0, 1, 2]);
        let mut three = Fixture { dead: vec![2], lost: vec![2], ..Fixture::new(3, 3) };
        assert_eq!(three.settle(), [0, 1, 2], "no node can take over");
    }

    #[test]
    fn unregistered_voter_is_replaced() {
        let mut fixture = Fixture::new(5, 3);
        assert_eq!(fixture.settle(), [0, 1, 2]);
        fixture.dead = vec![1];
        assert_eq!(fixture.settle(), [0, 1, 2], "it may come back");
        fixture.apply(ControllerCommand::UnregisterNode { node_id: 1 });
        assert_eq!(fixture.settle(), [0, 2, 3]);
        fixture.dead.push(4);
        fixture.apply(ControllerCommand::UnregisterNode { node_id: 4 });
        fixture.dead.push(2);
        fixture.apply(ControllerCommand::UnregisterNode { node_id: 2 });
        assert_eq!(fixture.settle(), [0, 3]);
    }

    #[test]
    fn unregistered_learner_does_not_replace_a_lost_voter() {
        let mut fixture = Fixture::new(4, 3);
        assert_eq!(fixture.settle(), [0, 1, 2]);
        fixture.apply(ControllerCommand::UnregisterNode { node_id: 3 });
        (fixture.dead, fixture.lost) = (vec![2], vec![2]);
        assert_eq!(fixture.settle(), [0, 1, 2]);
    }

    #[test]
    fn wiped_seed_is_replaced_by_its_successor() {
        // The second start time is from a clock that is behind.
        for started_at_ms in [2, 0] {
            let mut fixture = Fixture::new(3, 3);
            fixture.dead = vec![2];
            fixture.register(7, &address(2), started_at_ms);
            assert_eq!(fixture.settle(), [0, 1, 7]);
            assert!(!fixture.members.contains(peer_of(2)));
        }
    }

    #[test]
    fn nodes_that_swap_their_addresses_stay_members() {
        let mut fixture = Fixture::new(3, 3);
        // Node 2 is alive but has not yet registered at node 1's former address.
        fixture.register(1, &address(2), 2);
        assert_eq!(fixture.settle(), [0, 1, 2]);
        // A live node that was removed during the swap is added back.
        fixture.members.voters.retain(|&peer| peer != peer_of(2));
        assert_eq!(fixture.settle(), [0, 1, 2]);
    }

    #[test]
    fn voter_override_takes_precedence_over_the_target_count() {
        let mut fixture = Fixture::new(5, 3);
        fixture.set_override(4, "true");
        assert_eq!(fixture.settle(), [0, 1, 2, 4]);
        fixture.set_override(4, "false");
        assert_eq!(fixture.settle(), [0, 1, 2]);
        fixture.set_override(0, "false");
        assert_eq!(fixture.settle(), [1, 2, 3], "the leader transferred leadership first");
        assert_ne!(fixture.local_id, 0);
        let mut alone = Fixture::new(1, 1);
        alone.set_override(0, "false");
        assert_eq!(alone.settle(), [0]);
    }
}
