//! Streams groups (KIP-1071): topology validation and random schedules with failures. A task never
//! has two active owners, and eventually has exactly one.

use std::collections::BTreeSet;

use headrace_groups::{Config, Request, Response, WriteError};
use headrace_wire::messages::create_topics::CreatableTopic;
use headrace_wire::messages::streams_group_describe::DescribedGroup;
use headrace_wire::messages::streams_group_heartbeat::{
    CopartitionGroup, StreamsGroupHeartbeatResponseTaskIds as AssignedTasks, Subtopology, TaskIds,
    TopicInfo, Topology,
};
use headrace_wire::messages::streams_group_topology_description_update as update;
use headrace_wire::messages::{
    ConsumerGroupHeartbeatRequest, JoinGroupRequest, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
};
use headrace_wire::{ErrorCode, Str};

use crate::harness::{Harness, Rng};
use crate::seeds::seeds;

const GROUP: &str = "app";
const STEP_MS: i64 = 5_000;

fn topic(name: &str, partitions: i32) -> TopicInfo {
    TopicInfo { name: name.into(), partitions, ..Default::default() }
}

/// A topology with source `lines`, repartition topic `words` and changelog `counts`.
fn word_count() -> Topology {
    let read = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["lines".into()],
        repartition_sink_topics: vec!["words".into()],
        ..Default::default()
    };
    let count = Subtopology {
        subtopology_id: "1".into(),
        repartition_source_topics: vec![topic("words", 0)],
        state_changelog_topics: vec![topic("counts", 0)],
        ..Default::default()
    };
    Topology { epoch: 0, subtopologies: vec![read, count] }
}

impl Harness {
    fn streams_heartbeat(
        &mut self,
        request: StreamsGroupHeartbeatRequest,
    ) -> (StreamsGroupHeartbeatResponse, Vec<CreatableTopic>) {
        match self.send(0, Request::StreamsHeartbeat(request)) {
            Response::StreamsHeartbeat(response, to_create) => (response, to_create),
            other => panic!("unexpected response: {other:?}"),
        }
    }

    fn streams_describe(&mut self) -> DescribedGroup {
        match self.send(0, Request::DescribeStreams(GROUP.to_owned())) {
            Response::DescribeStreams(group) => *group,
            other => panic!("unexpected response: {other:?}"),
        }
    }
}

type TaskSet = BTreeSet<(String, i32)>;

/// A simulated streams member.
#[derive(Clone, Debug, Default)]
struct Client {
    id: String,
    process: String,
    instance: Option<Str>,
    epoch: i32,
    active: TaskSet,
    standby: TaskSet,
    statuses: Vec<i8>,
}

fn set(tasks: &[AssignedTasks]) -> TaskSet {
    let pairs = tasks.iter().flat_map(|ids| {
        ids.partitions.iter().map(|partition| (ids.subtopology_id.to_string(), *partition))
    });
    pairs.collect()
}

fn ids(tasks: &TaskSet) -> Vec<TaskIds> {
    let to_entry = |(id, partition): &(String, i32)| TaskIds {
        subtopology_id: id.into(),
        partitions: vec![*partition],
    };
    tasks.iter().map(to_entry).collect()
}

impl Client {
    fn new(id: &str, process: &str) -> Client {
        Client { id: id.to_owned(), process: process.to_owned(), ..Client::default() }
    }

    fn request(&self) -> StreamsGroupHeartbeatRequest {
        let is_joining = self.epoch == 0;
        StreamsGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.as_str().into(),
            member_epoch: self.epoch,
            instance_id: self.instance.clone(),
            rebalance_timeout_ms: if is_joining { 60_000 } else { -1 },
            topology: is_joining.then(word_count),
            process_id: is_joining.then(|| Str::from(&self.process)),
            active_tasks: Some(ids(&self.active)),
            standby_tasks: Some(ids(&self.standby)),
            warmup_tasks: Some(Vec::new()),
            ..Default::default()
        }
    }

    /// Sends a heartbeat and applies the new assignment immediately.
    fn heartbeat(&mut self, harness: &mut Harness) -> (i16, Vec<CreatableTopic>) {
        let (response, to_create) = harness.streams_heartbeat(self.request());
        match ErrorCode::try_from(response.error_code).expect("a known code") {
            ErrorCode::None => {
                self.epoch = response.member_epoch;
                if let Some(tasks) = &response.active_tasks {
                    self.active = set(tasks);
                }
                if let Some(tasks) = &response.standby_tasks {
                    self.standby = set(tasks);
                }
                let statuses = response.status.expect("a list");
                self.statuses = statuses.iter().map(|status| status.status_code).collect();
            }
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => self.reset(),
            _ => {}
        }
        (response.error_code, to_create)
    }

    /// Leaves, temporarily if the member is static, and prepares to join under a new member ID.
    fn restart(&mut self, harness: &mut Harness, id: &str, process: &str) {
        self.epoch = if self.instance.is_some() { -2 } else { -1 };
        harness.streams_heartbeat(self.request());
        (self.id, self.process) = (id.to_owned(), process.to_owned());
        self.reset();
    }

    fn reset(&mut self) {
        *self = Client { instance: self.instance.take(), ..Client::new(&self.id, &self.process) };
    }
}

fn all_tasks() -> TaskSet {
    ["0", "1"].iter().flat_map(|id| (0..4).map(|p| ((*id).to_owned(), p))).collect()
}

fn assert_converges(harness: &mut Harness, clients: &mut [Client]) {
    for _ in 0..20 {
        harness.sleep(STEP_MS);
        for client in &mut *clients {
            assert_eq!(client.heartbeat(harness).0, 0, "{client:?}");
        }
    }
    let active: Vec<_> = clients.iter().flat_map(|client| client.active.clone()).collect();
    assert_eq!(active.len(), 8, "each task has one owner: {clients:?}");
    assert_eq!(active.into_iter().collect::<TaskSet>(), all_tasks());
    assert_eq!(&*harness.streams_describe().group_state, "Stable");
}

#[test]
fn assignment_waits_for_topics() {
    let mut harness = Harness::new(Config::default(), &[]);
    let mut client = Client::new("m", "p");
    assert_eq!(client.heartbeat(&mut harness), (0, Vec::new()));
    assert_eq!((client.epoch, &client.statuses[..]), (2, &[1][..]), "source topic is missing");
    assert_eq!(&*harness.streams_describe().group_state, "NotReady");
    harness.cluster.create("lines", 4);
    harness.topics_changed();
    let (code, to_create) = client.heartbeat(&mut harness);
    assert_eq!((code, &client.statuses[..]), (0, &[3][..]));
    let requested: Vec<_> =
        to_create.iter().map(|topic| (&*topic.name, topic.num_partitions)).collect();
    assert_eq!(requested, [("counts", 4), ("words", 4)]);
    harness.cluster.create("counts", 4);
    harness.cluster.create("words", 3);
    harness.topics_changed();
    client.heartbeat(&mut harness);
    assert_eq!((&client.statuses[..], client.active.len()), (&[2][..], 0), "wrong partition count");
    harness.cluster.create("words", 4);
    harness.topics_changed();
    client.heartbeat(&mut harness);
    assert_eq!((&client.statuses[..], &client.active), (&[][..], &all_tasks()));
    let described = harness.streams_describe();
    assert_eq!(&*described.group_state, "Stable");
    let subtopologies = described.topology.and_then(|topology| topology.subtopologies);
    let changelog = &subtopologies.expect("subtopologies")[1].state_changelog_topics[0];
    assert_eq!((&*changelog.name, changelog.partitions), ("counts", 4));
}

#[test]
fn copartitioned_topics_need_equal_partition_counts() {
    let mut harness = Harness::new(Config::default(), &[("a", 4), ("b", 3)]);
    let mut request = Client::new("m", "p").request();
    let group = CopartitionGroup { source_topics: vec![0, 1], ..Default::default() };
    let join = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["a".into(), "b".into()],
        copartition_groups: vec![group],
        ..Default::default()
    };
    request.topology = Some(Topology { epoch: 0, subtopologies: vec![join] });
    let (response, _) = harness.streams_heartbeat(request);
    assert_eq!(response.status.expect("status")[0].status_code, 2);
}

#[test]
fn fixed_repartition_size_must_match_source() {
    let mut harness = Harness::new(Config::default(), &[("a", 4)]);
    let mut request = Client::new("m", "p").request();
    let group = CopartitionGroup {
        source_topics: vec![0],
        repartition_source_topics: vec![0],
        ..Default::default()
    };
    let join = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["a".into()],
        repartition_source_topics: vec![topic("b", 2)],
        copartition_groups: vec![group],
        ..Default::default()
    };
    request.topology = Some(Topology { epoch: 0, subtopologies: vec![join] });
    let (response, _) = harness.streams_heartbeat(request);
    let status = &response.status.expect("status")[0];
    let message = "Number of partitions [2] of repartition topic [b] doesn't match number of \
               partitions [4] of the source topic.";
    assert_eq!((status.status_code, &*status.status_detail), (2, message));
}

/// The two subtopologies form a cycle, as in a foreign-key join.
#[test]
fn cyclic_repartition_topics_use_source_size() {
    let mut harness = Harness::new(Config::default(), &[("left", 4), ("right", 2)]);
    let mut request = Client::new("m", "p").request();
    let left = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["left".into()],
        repartition_source_topics: vec![topic("responses", 0)],
        repartition_sink_topics: vec!["requests".into()],
        ..Default::default()
    };
    let right = Subtopology {
        subtopology_id: "1".into(),
        source_topics: vec!["right".into()],
        repartition_source_topics: vec![topic("requests", 0)],
        repartition_sink_topics: vec!["responses".into()],
        ..Default::default()
    };
    request.topology = Some(Topology { epoch: 0, subtopologies: vec![left, right] });
    let (response, to_create) = harness.streams_heartbeat(request);
    assert_eq!(response.error_code, 0);
    let requested: Vec<_> =
        to_create.iter().map(|topic| (&*topic.name, topic.num_partitions)).collect();
    assert_eq!(requested, [("requests", 4), ("responses", 4)]);
}

#[test]
fn unresolvable_cycle_is_rejected() {
    let mut harness = Harness::new(Config::default(), &[]);
    let mut request = Client::new("m", "p").request();
    let cycle = Subtopology {
        subtopology_id: "0".into(),
        repartition_source_topics: vec![topic("cycle", 0)],
        repartition_sink_topics: vec!["cycle".into()],
        ..Default::default()
    };
    request.topology = Some(Topology { epoch: 0, subtopologies: vec![cycle] });
    let (response, _) = harness.streams_heartbeat(request);
    assert_eq!(response.error_code, ErrorCode::StreamsInvalidTopology.code());
    assert_eq!(harness.streams_describe().error_code, ErrorCode::GroupIdNotFound.code());
}

fn ready() -> Harness {
    Harness::new(Config::default(), &[("lines", 4), ("words", 4), ("counts", 4)])
}

#[test]
fn initial_delay_batches_first_assignment() {
    let mut harness = ready();
    harness.cluster.delay_ms = 3_000;
    harness.topics_changed();
    let mut clients = [Client::new("a", "p"), Client::new("b", "q")];
    for client in &mut clients {
        client.heartbeat(&mut harness);
        assert_eq!((client.epoch, &client.statuses[..]), (1, &[5][..]));
        assert!(client.active.is_empty());
    }
    harness.sleep(3_000);
    for client in &mut clients {
        client.heartbeat(&mut harness);
        assert_eq!((client.active.len(), &client.statuses[..]), (4, &[][..]));
    }
}

#[test]
fn invalid_heartbeats_are_rejected() {
    let mut harness = ready();
    let mut client = Client::new("m", "p");
    client.heartbeat(&mut harness);
    type Change = fn(&mut StreamsGroupHeartbeatRequest);
    let cases: [(Change, ErrorCode); 9] = [
        (|r| r.instance_id = Some("i".into()), ErrorCode::UnknownMemberId),
        (|r| r.member_id = "".into(), ErrorCode::InvalidRequest),
        (|r| r.warmup_tasks = None, ErrorCode::InvalidRequest),
        (|r| r.topology = Some(word_count()), ErrorCode::InvalidRequest),
        (|r| r.member_epoch = -2, ErrorCode::InvalidRequest),
        (|r| r.member_epoch = 99, ErrorCode::FencedMemberEpoch),
        (|r| r.member_id = "other".into(), ErrorCode::UnknownMemberId),
        (|r| r.group_id = "nope".into(), ErrorCode::GroupIdNotFound),
        (
            |r| r.active_tasks.as_mut().expect("set")[0].partitions = vec![4],
            ErrorCode::InvalidRequest,
        ),
    ];
    for (index, (change, code)) in cases.into_iter().enumerate() {
        let mut request = client.request();
        change(&mut request);
        assert_eq!(harness.streams_heartbeat(request).0.error_code, code.code(), "case {index}");
    }
    let mut other = Client::new("n", "p").request();
    other.topology.as_mut().expect("set").subtopologies[0].source_topics = vec!["words".into()];
    assert_eq!(harness.streams_heartbeat(other).0.error_code, ErrorCode::InvalidRequest.code());
    assert_eq!(client.heartbeat(&mut harness).0, 0, "rejected requests have no effect");
}

#[test]
fn full_group_rejects_new_members() {
    let config = Config { max_streams_members: 2, ..Config::default() };
    let mut harness = Harness::new(config, &[("lines", 4), ("words", 4), ("counts", 4)]);
    let [mut late, mut clients @ ..] = ["late", "a", "b"].map(|id| Client::new(id, "p"));
    clients.iter_mut().for_each(|client| assert_eq!(client.heartbeat(&mut harness).0, 0));
    let rejected = harness.streams_heartbeat(late.request()).0;
    assert_eq!(rejected.error_code, ErrorCode::GroupMaxSizeReached.code());
    assert!(rejected.error_message.is_some_and(|message| message.contains("2 members")));
    harness.fail_over();
    assert_eq!(late.heartbeat(&mut harness).0, ErrorCode::GroupMaxSizeReached.code());
    clients[0].reset();
    assert_eq!(clients[0].heartbeat(&mut harness).0, 0, "an existing member can rejoin");
    clients[1].epoch = -1;
    assert_eq!(harness.streams_heartbeat(clients[1].request()).0.error_code, 0, "leave succeeds");
    assert_eq!(late.heartbeat(&mut harness).0, 0);
}

#[test]
fn non_empty_group_rejects_other_protocols() {
    let mut harness = ready();
    let mut client = Client::new("m", "p");
    client.heartbeat(&mut harness);
    let join = || JoinGroupRequest {
        group_id: GROUP.into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![Default::default()],
        ..Default::default()
    };
    let Response::Join(rejected) = harness.send(9, Request::Join(join())) else {
        panic!("expected Join")
    };
    assert_eq!(rejected.error_code, ErrorCode::InconsistentGroupProtocol.code());
    let consumer = ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "c".into(),
        rebalance_timeout_ms: 1_000,
        subscribed_topic_names: Some(vec!["lines".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let Response::ConsumerHeartbeat(rejected) =
        harness.send(1, Request::ConsumerHeartbeat(consumer))
    else {
        panic!("expected ConsumerHeartbeat")
    };
    assert_eq!(rejected.error_code, ErrorCode::GroupIdNotFound.code());
    let Response::List(listed) =
        harness.send(5, Request::List { states: vec![], types: vec!["streams".to_owned()] })
    else {
        panic!("expected List")
    };
    assert_eq!((listed.len(), &*listed[0].group_state), (1, "Stable"));

    client.epoch = -1;
    let (left, _) = harness.streams_heartbeat(StreamsGroupHeartbeatRequest {
        active_tasks: None,
        standby_tasks: None,
        warmup_tasks: None,
        ..client.request()
    });
    assert_eq!((left.error_code, left.member_epoch), (0, -1));
    let Response::Join(joined) = harness.send(9, Request::Join(join())) else {
        panic!("expected Join")
    };
    assert_eq!(
        joined.error_code,
        ErrorCode::MemberIdRequired.code(),
        "an empty group can be converted"
    );
    assert_eq!(harness.streams_describe().error_code, ErrorCode::GroupIdNotFound.code());
}

#[test]
fn shutdown_status_lasts_until_group_is_empty() {
    let mut harness = ready();
    let mut clients = [Client::new("a", "p"), Client::new("b", "q")];
    clients.iter_mut().for_each(|client| assert_eq!(client.heartbeat(&mut harness).0, 0));
    let request =
        StreamsGroupHeartbeatRequest { shutdown_application: true, ..clients[0].request() };
    harness.streams_heartbeat(request);
    clients[1].heartbeat(&mut harness);
    assert_eq!(clients[1].statuses, [4]);
    harness.sleep(60_000);
    let mut fresh = Client::new("c", "r");
    fresh.heartbeat(&mut harness);
    assert!(fresh.statuses.is_empty());
}

#[test]
fn static_member_keeps_its_tasks_until_its_session_expires() {
    let mut harness = ready();
    let fixed = Client { instance: Some("i".into()), ..Client::new("a", "p") };
    let mut clients = [fixed, Client::new("b", "q")];
    assert_converges(&mut harness, &mut clients);
    let (tasks, epoch) = (clients[0].active.clone(), harness.streams_describe().group_epoch);
    let mut twin = Client { instance: Some("i".into()), ..Client::new("twin", "p") };
    assert_eq!(twin.heartbeat(&mut harness).0, ErrorCode::UnreleasedInstanceId.code());
    let mut predecessor = clients[0].clone();
    clients[0].restart(&mut harness, "a2", "p");
    harness.fail_over();
    clients.iter_mut().rev().for_each(|client| assert_eq!(client.heartbeat(&mut harness).0, 0));
    assert_eq!((&clients[0].active, harness.streams_describe().group_epoch), (&tasks, epoch));
    assert_eq!(predecessor.heartbeat(&mut harness).0, ErrorCode::FencedInstanceId.code());
    clients[0].restart(&mut harness, "a3", "p");
    assert_converges(&mut harness, &mut clients[1..]);
}

#[test]
fn description_is_requested_until_stored_and_again_after_a_failover() {
    let mut harness = ready();
    let mut client = Client::new("m", "p");
    client.heartbeat(&mut harness);
    let is_requested = |harness: &mut Harness| match harness
        .send(1, Request::StreamsHeartbeat(client.request()))
    {
        Response::StreamsHeartbeat(response, _) if response.error_code == 0 => {
            response.topology_description_required
        }
        other => panic!("unexpected response: {other:?}"),
    };
    let push = |harness: &mut Harness, subtopologies: usize| {
        let subtopology = update::TopologyDescriptionSubtopology {
            subtopology_id: "x".repeat(1_000).into(),
            nodes: Vec::new(),
        };
        let mut request = update::StreamsGroupTopologyDescriptionUpdateRequest {
            group_id: GROUP.into(),
            member_id: "m".into(),
            ..Default::default()
        };
        request.topology_description.subtopologies = vec![subtopology; subtopologies];
        match harness.send(0, Request::UpdateTopologyDescription(request)) {
            Response::UpdateTopologyDescription(response) => response.error_code,
            other => panic!("unexpected response: {other:?}"),
        }
    };
    assert!(is_requested(&mut harness) && !is_requested(&mut harness));
    harness.sleep(30_000);
    assert!(is_requested(&mut harness), "the first request was not answered");
    assert_eq!(push(&mut harness, 2), 0);
    harness.sleep(30_000);
    assert!(!is_requested(&mut harness));
    assert_eq!(
        harness.streams_describe().topology_description.expect("stored").subtopologies.len(),
        2
    );
    harness.fail_over();
    assert!(is_requested(&mut harness));
    assert_eq!(push(&mut harness, 2_000), ErrorCode::StreamsTopologyDescriptionUpdateFailed.code());
    harness.sleep(30_000);
    assert!(!is_requested(&mut harness), "it would be too large again");
}

/// Checks that no task is active on two clients.
fn check_single_owner(clients: &[Client], seed: u64) {
    let mut held = TaskSet::new();
    for task in clients.iter().flat_map(|client| &client.active) {
        assert!(held.insert(task.clone()), "seed {seed}: {task:?} has two owners: {clients:?}");
    }
}

#[test]
fn random_schedules_preserve_invariants() {
    for seed in seeds(20) {
        let mut rng = Rng(seed);
        let mut harness = ready();
        harness.cluster.standbys = rng.below(3) as i32;
        harness.topics_changed();
        let mut clients: Vec<Client> = Vec::new();
        for step in 0..60 {
            match rng.below(10) {
                0 if clients.len() < 5 => {
                    let process = format!("p{}", rng.below(3));
                    let instance = Some(Str::from(format!("i{step}"))).filter(|_| step % 2 == 0);
                    clients.push(Client { instance, ..Client::new(&format!("m{step}"), &process) });
                }
                1 if !clients.is_empty() => {
                    let leaving = clients.swap_remove(rng.below(clients.len()));
                    let request = StreamsGroupHeartbeatRequest {
                        group_id: GROUP.into(),
                        member_id: leaving.id.as_str().into(),
                        member_epoch: -1,
                        ..Default::default()
                    };
                    harness.streams_heartbeat(request);
                }
                2 => harness.fail_over(),
                5 if !clients.is_empty() && harness.outcome.is_ok() => {
                    let index = rng.below(clients.len());
                    let process = format!("p{}", rng.below(3));
                    clients[index].restart(&mut harness, &format!("m{step}"), &process);
                }
                3 => harness.outcome = Err(WriteError::NotAvailable),
                4 => {
                    harness.cluster.standbys = rng.below(3) as i32;
                    harness.topics_changed();
                }
                _ if !clients.is_empty() => {
                    let index = rng.below(clients.len());
                    clients[index].heartbeat(&mut harness);
                    harness.outcome = Ok(());
                }
                _ => harness.sleep(1_000),
            }
            check_single_owner(&clients, seed);
        }
        harness.outcome = Ok(());
        if clients.is_empty() {
            clients.push(Client::new("last", "p0"));
        }
        // Make every client rejoin, since some have missed responses.
        harness.sleep(1_000);
        clients.iter_mut().for_each(|client| client.reset());
        assert_converges(&mut harness, &mut clients);
        for client in &clients {
            let same_process = clients.iter().filter(|other| other.process == client.process);
            let task_count = same_process.flat_map(|m| m.active.iter().chain(&m.standby)).count();
            let same_process = clients.iter().filter(|other| other.process == client.process);
            let distinct: TaskSet =
                same_process.flat_map(|m| m.active.iter().chain(&m.standby)).cloned().collect();
            assert_eq!(task_count, distinct.len(), "duplicate task in a process: {clients:?}");
        }
        let before = harness.streams_describe();
        harness.fail_over();
        assert_eq!(harness.streams_describe(), before, "state lost in failover");
    }
}
