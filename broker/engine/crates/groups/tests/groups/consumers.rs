//! Consumer groups (KIP-848) under random schedules: dynamic and static members join, leave, stall
//! and resubscribe, responses and writes are lost, topics change, and coordinators fail over.
//!
//! Checks that no partition has two owners, epochs never decrease, responses match the log, and
//! every subscribed partition is eventually assigned to a subscriber.

use std::collections::BTreeSet;
use std::sync::Arc;

use headrace_groups::{Config, Request, Response, TopicFilter, WriteError};
use headrace_wire::messages::consumer_group_describe::DescribedGroup;
use headrace_wire::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatResponseTopicPartitions as AssignedTopic, TopicPartitions,
};
use headrace_wire::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use headrace_wire::ErrorCode;
use uuid::Uuid;

use crate::harness::{Harness, Rng};
use crate::seeds::seeds;

const GROUP: &str = "g";
const TOPICS: [&str; 4] = ["apples", "apricots", "beans", "beets"];
const STEP_MS: i64 = 5_000;
const SESSION_MS: i64 = 45_000;
const REBALANCE_MS: i64 = 60_000;
/// The longest interval between a live member's ownership reports; well below both timeouts.
const REPORT_INTERVAL_MS: i64 = 20_000;
const MEMBERS: usize = 6;
/// Enough heartbeat rounds to outlast every timeout.
const ROUNDS: i64 = 2 * REBALANCE_MS / STEP_MS;

type PartitionSet = BTreeSet<(Uuid, i32)>;

/// The topics that a member may not describe: one bit for each of [`TOPICS`].
#[derive(Clone, Copy, Debug, Default)]
struct Hidden(usize);

impl TopicFilter for Hidden {
    fn allows(&self, topic: &str) -> bool {
        TOPICS.iter().position(|name| *name == topic).is_some_and(|bit| self.0 & (1 << bit) == 0)
    }

    fn version(&self) -> u64 {
        self.0 as u64
    }
}

#[derive(Clone, Debug, Default)]
struct Subscription {
    names: BTreeSet<String>,
    regex: &'static str,
    hidden: Hidden,
}

impl Subscription {
    fn random(rng: &mut Rng) -> Subscription {
        let names = TOPICS.iter().filter(|_| rng.below(3) == 0);
        let names = names.map(|name| (*name).to_owned()).collect();
        let hidden = Hidden(rng.below(2) * rng.below(1 << TOPICS.len()));
        Subscription { names, hidden, regex: ["", "", "ap.*", "b.*", ".*e.*"][rng.below(5)] }
    }

    fn has(&self, topic: &str) -> bool {
        let matches = match self.regex {
            "" => false,
            "ap.*" => topic.starts_with("ap"),
            "b.*" => topic.starts_with('b'),
            _ => topic.contains('e'),
        };
        (matches && self.hidden.allows(topic)) || self.names.contains(topic)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum HeartbeatMode {
    /// The member completes its revocations and reports its partitions.
    Normal,
    /// The member is still revoking and does not report its partitions.
    Revoking,
    /// Like `Normal`, but the response is lost.
    Lost,
}

/// A simulated consumer.
#[derive(Clone, Debug, Default)]
struct Client {
    id: String,
    instance: Option<String>,
    subscription: Subscription,
    /// Whether the next heartbeat sends all fields, as real clients do after an error, a lost
    /// response or a subscription change.
    full: bool,
    epoch: i32,
    assigned: PartitionSet,
    /// `assigned` plus the partitions that are still being revoked.
    owned: PartitionSet,
    /// When the member last reported its partitions.
    last_report_ms: i64,
}

fn set(topics: &[AssignedTopic]) -> PartitionSet {
    let partitions = topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, *partition)));
    partitions.collect()
}

fn partitions(owned: &PartitionSet) -> Vec<TopicPartitions> {
    let to_entry = |(topic_id, partition): &(Uuid, i32)| TopicPartitions {
        topic_id: *topic_id,
        partitions: vec![*partition],
    };
    owned.iter().map(to_entry).collect()
}

impl Harness {
    fn heartbeat(
        &mut self,
        request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        match self.send(1, Request::ConsumerHeartbeat(request)) {
            Response::ConsumerHeartbeat(response) => response,
            other => panic!("unexpected response: {other:?}"),
        }
    }

    fn describe(&mut self) -> DescribedGroup {
        match self.send(1, Request::DescribeConsumers(GROUP.to_owned())) {
            Response::DescribeConsumers(group) => group,
            other => panic!("unexpected response: {other:?}"),
        }
    }
}

impl Client {
    /// Drops all partitions and rejoins on the next heartbeat.
    fn reset(&mut self) {
        self.epoch = 0;
        self.assigned.clear();
        self.owned.clear();
        self.full = true;
    }

    fn request(&self, mode: HeartbeatMode) -> ConsumerGroupHeartbeatRequest {
        let full = self.full || self.epoch == 0;
        let names = || self.subscription.names.iter().map(Into::into).collect();
        ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.as_str().into(),
            instance_id: self.instance.as_deref().map(Into::into),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if full { REBALANCE_MS as i32 } else { -1 },
            subscribed_topic_names: full.then(names),
            subscribed_topic_regex: full.then(|| self.subscription.regex.into()),
            topic_partitions: (mode != HeartbeatMode::Revoking || full)
                .then(|| partitions(&self.owned)),
            ..Default::default()
        }
    }

    fn heartbeat(&mut self, harness: &mut Harness, mode: HeartbeatMode) {
        if mode != HeartbeatMode::Revoking {
            self.owned.clone_from(&self.assigned);
        }
        let hidden = self.subscription.hidden;
        harness.topic_filter = (hidden.0 != 0).then(|| Arc::new(hidden) as _);
        let response = harness.heartbeat(self.request(mode));
        let code = ErrorCode::try_from(response.error_code).expect("a known code");
        if mode == HeartbeatMode::Lost {
            self.full = true;
            return;
        }
        match code {
            ErrorCode::None => {
                assert!(response.member_epoch >= self.epoch, "{self:?} {response:?}");
                self.epoch = response.member_epoch;
                self.full = false;
                if let Some(assignment) = response.assignment {
                    self.assigned = set(&assignment.topic_partitions);
                    self.owned.extend(&self.assigned);
                }
                if mode == HeartbeatMode::Normal {
                    self.last_report_ms = harness.now_ms;
                }
            }
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => self.reset(),
            _ => self.full = true,
        }
    }

    /// Leaves the group; a static member leaves temporarily.
    fn leave(&mut self, harness: &mut Harness) {
        self.reset();
        let epoch = if self.instance.is_some() { -2 } else { -1 };
        harness.heartbeat(ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.as_str().into(),
            instance_id: self.instance.as_deref().map(Into::into),
            member_epoch: epoch,
            ..Default::default()
        });
    }
}

/// A seeded run that compares the clients' state with the coordinator's.
struct Run {
    seed: u64,
    rng: Rng,
    harness: Harness,
    clients: Vec<Client>,
    member_count: usize,
    /// The highest group epoch and assignment epoch seen so far.
    epochs: (i32, i32),
}

impl Run {
    fn new(seed: u64) -> Run {
        let harness = Harness::new(Config::default(), &[("apples", 4), ("beans", 3)]);
        let (rng, clients) = (Rng(seed), Vec::new());
        Run { seed, rng, harness, clients, member_count: 0, epochs: (0, 0) }
    }

    fn next_member_id(&mut self) -> String {
        self.member_count += 1;
        format!("m{}", self.member_count)
    }

    fn random_client(&mut self) -> Option<usize> {
        (!self.clients.is_empty()).then(|| self.rng.below(self.clients.len()))
    }

    fn step(&mut self) {
        let target = self.random_client();
        match (self.rng.below(20), target) {
            (0 | 1, _) if self.clients.len() < MEMBERS => self.join(),
            (2, Some(index)) => self.leave(index),
            (3, Some(index)) => drop(self.clients.swap_remove(index)),
            (4, Some(index)) => self.pause(index),
            (5, Some(index)) => {
                self.clients[index].subscription = Subscription::random(&mut self.rng);
                self.clients[index].full = true;
            }
            (13, Some(index)) => {
                self.clients[index].subscription.hidden = Subscription::random(&mut self.rng).hidden
            }
            (6, _) => self.change_topics(),
            (7, _) => self.fail_over(),
            (8, _) => self.harness.outcome = Err(WriteError::NotAvailable),
            (9 | 10, _) | (_, None) => self.wait(),
            (draw, Some(index)) => {
                let mode = match draw {
                    11 => HeartbeatMode::Revoking,
                    12 => HeartbeatMode::Lost,
                    _ => HeartbeatMode::Normal,
                };
                self.clients[index].heartbeat(&mut self.harness, mode);
                self.harness.outcome = Ok(());
            }
        }
        self.check();
    }

    fn join(&mut self) {
        let id = self.next_member_id();
        let instance = (self.rng.below(3) == 0).then(|| format!("i-{id}"));
        let (subscription, last_report_ms) =
            (Subscription::random(&mut self.rng), self.harness.now_ms);
        self.clients.push(Client {
            id,
            instance,
            subscription,
            last_report_ms,
            ..Client::default()
        });
    }

    fn leave(&mut self, index: usize) {
        self.clients[index].leave(&mut self.harness);
        if self.clients[index].instance.is_some() {
            self.clients[index].id = self.next_member_id();
        } else {
            self.clients.swap_remove(index);
        }
    }

    /// Stalls a member until its session expires, after which it rejoins.
    fn pause(&mut self, index: usize) {
        self.harness.outcome = Ok(());
        let mut paused = self.clients.swap_remove(index);
        let was_member = paused.epoch > 0;
        let before = paused.clone();
        paused.reset();
        for _ in 0..=SESSION_MS / STEP_MS {
            self.wait();
        }
        if was_member {
            let request = before.request(HeartbeatMode::Normal);
            let code = self.harness.heartbeat(request).error_code;
            assert_eq!(code, ErrorCode::UnknownMemberId.code(), "seed {}: {before:?}", self.seed);
        }
        paused.last_report_ms = self.harness.now_ms;
        self.clients.push(paused);
    }

    fn change_topics(&mut self) {
        let name = TOPICS[self.rng.below(TOPICS.len())];
        match (self.harness.cluster.topics.get_mut(name), self.rng.below(3)) {
            (Some(topic), 0) => topic.partitions += 1,
            (Some(_), 1) => drop(self.harness.cluster.topics.remove(name)),
            _ => self.harness.cluster.create(name, 1 + self.rng.below(4) as i32),
        }
        self.harness.topics_changed();
    }

    fn fail_over(&mut self) {
        let before = self.harness.describe();
        self.harness.fail_over();
        assert_eq!(self.harness.describe(), before, "seed {}: state lost in failover", self.seed);
    }

    /// Advances time while keeping live members' sessions alive.
    fn wait(&mut self) {
        self.harness.outcome = Ok(());
        self.harness.sleep(STEP_MS);
        for client in &mut self.clients {
            if self.harness.now_ms - client.last_report_ms >= REPORT_INTERVAL_MS {
                client.heartbeat(&mut self.harness, HeartbeatMode::Normal);
            }
        }
    }

    fn check(&mut self) {
        let (seed, clients) = (self.seed, &self.clients);
        let mut held = PartitionSet::new();
        for partition in clients.iter().flat_map(|client| &client.owned) {
            assert!(
                held.insert(*partition),
                "seed {seed}: {partition:?} has two owners: {clients:#?}"
            );
        }
        let group = self.harness.describe();
        let mut assigned = BTreeSet::new();
        for member in &group.members {
            for topic in &member.assignment.topic_partitions {
                for partition in &topic.partitions {
                    let is_unique = assigned.insert((topic.topic_id, *partition));
                    assert!(is_unique, "seed {seed}: {topic:?} is assigned twice: {group:#?}");
                }
            }
        }
        let epochs = (group.group_epoch, group.assignment_epoch);
        let (group_epoch, assignment_epoch) = self.epochs;
        assert!(
            epochs.0 >= group_epoch && epochs.1 >= assignment_epoch,
            "seed {seed}: {epochs:?} {group_epoch} {assignment_epoch}"
        );
        self.epochs = epochs;
    }

    /// Stops injecting faults and checks that the group converges.
    fn converge(&mut self) {
        if self.clients.is_empty() {
            self.join();
        }
        for _ in 0..ROUNDS {
            self.wait();
            for client in &mut self.clients {
                client.heartbeat(&mut self.harness, HeartbeatMode::Normal);
            }
            self.check();
        }
        let (seed, clients) = (self.seed, &self.clients);
        let topics = &self.harness.cluster.topics;
        let mut expected = PartitionSet::new();
        for (name, topic) in topics {
            if clients.iter().any(|client| client.subscription.has(name)) {
                expected.extend((0..topic.partitions).map(|partition| (topic.id, partition)));
            }
        }
        let held: PartitionSet = clients.iter().flat_map(|client| client.owned.clone()).collect();
        assert_eq!(held, expected, "seed {seed}: {clients:#?}");
        for client in clients {
            let is_subscribed =
                |id| topics.iter().any(|(n, topic)| topic.id == id && client.subscription.has(n));
            assert!(
                client.owned.iter().all(|(id, _)| is_subscribed(*id)),
                "seed {seed}: {client:?}"
            );
        }
        let group = self.harness.describe();
        assert_eq!((&*group.group_state, group.members.len()), ("Stable", clients.len()));
        self.fail_over();
    }
}

#[test]
fn random_schedules_preserve_invariants() {
    for seed in seeds(30) {
        let mut run = Run::new(seed);
        for _ in 0..80 {
            run.step();
        }
        run.converge();
    }
}
