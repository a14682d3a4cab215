//! What write caching may acknowledge before a sync, and the reports of its losses.

use headrace_raft::Membership;
use headrace_wire::marker::Marker;

use super::*;

/// Runs one iteration of each of `nodes`, and returns the journal rounds that they have started.
fn cache(shards: &mut Shards, nodes: &[usize]) -> Vec<(usize, headrace_log::Round)> {
    let mut rounds = Vec::new();
    for &node in nodes {
        let output = shards.nodes[node].1.run_iteration();
        rounds.extend(output.round.map(|round| (node, round)));
        shards.send(node, output.frames);
    }
    rounds
}

/// Makes a power loss drop every unsynced write.
#[derive(Debug)]
struct Zero;

impl headrace_env::Random for Zero {
    fn next_u64(&self) -> u64 {
        0
    }
}

fn lose_power(shards: &mut Shards, node: usize, replica: fn(usize) -> NewReplica) {
    let (sim, shard) = &mut shards.nodes[node];
    sim.disk.crash(&Zero);
    *shard = open(sim, node, replica);
}

/// A leader pipelines its appends only after the first acknowledgment.
fn with_one_record(replica: fn(usize) -> NewReplica) -> Shards {
    let mut shards = Shards::with(replica);
    shards.append(0, batch("committed"));
    shards.settle();
    shards
}

#[test]
fn a_marker_waits_for_the_sync_without_delaying_later_batches() {
    let mut shards = Shards::new();
    let marker = Marker {
        producer_id: 7,
        producer_epoch: 0,
        commit: false,
        coordinator_epoch: 0,
        decided_ms: None,
    };
    let (mut marker, mut later) = (shards.append(0, marker.batch(0)), shards.append(0, batch("x")));
    let rounds = cache(&mut shards, &[0, 1, 2, 0]);
    assert_eq!(later.try_recv().expect("completed").expect("appended").base_offset, 1);
    assert_eq!(marker.try_recv(), Err(TryRecvError::Empty));
    for (node, round) in rounds {
        let result = round.write_and_sync().map_err(|e| e.to_string());
        shards.handle(node, Input::RoundDone { seq: round.seq(), result });
    }
    shards.settle();
    assert_eq!(marker.try_recv().expect("completed").expect("appended").base_offset, 0);
}

#[test]
fn only_a_log_that_existed_before_the_power_loss_is_reported() {
    let mut shards = with_one_record(replica);
    let alone = |group| {
        let members = ConfState { voters: vec![1], learners: Vec::new() };
        let replica = Box::new(NewReplica { group, members, ..replica(0) });
        Input::Open { replica, on_open: Box::new(drop) }
    };
    shards.handle(0, alone(2));
    shards.settle();
    lose_power(&mut shards, 0, replica);
    for group in [2, 3] {
        shards.handle(0, alone(group));
        shards.settle();
        assert!(shards.nodes[0].1.status(group).expect("open").established);
        assert_eq!(shards.cache_losses, [0]);
    }
}

/// Nodes 0 and 2 cache a record, but the voters of the next election are nodes 0 and 1.
#[test]
fn one_power_loss_during_a_membership_change_loses_no_acknowledged_record() {
    let mut shards = with_one_record(replica);
    shards.handle(0, Input::Membership { group: GROUP, change: Membership::Remove(3) });
    shards.iterate(0);
    shards.holding = Some(1);
    let mut response = shards.append(0, batch("x"));
    cache(&mut shards, &[0, 2, 0]);
    let acknowledged = i64::from(matches!(response.try_recv(), Ok(Ok(_))));

    while shards.iterate(1) {}
    cache(&mut shards, &[0]);
    let (term, commit) = shards.nodes[0].1.status(GROUP).map(|s| (s.term, s.commit)).expect("open");
    shards.deliver(0, 1, RaftMessage { term, body: Body::Heartbeat { commit } });
    shards.iterate(1);
    assert_eq!(shards.nodes[1].1.members(GROUP).expect("open").voters, [1, 2]);
    shards.holding = Some(2);
    lose_power(&mut shards, 0, |node| NewReplica { campaign: false, ..replica(node) });
    shards.tick(&[0, 1], 100);
    let leader = [0, 1].map(|node| shards.offsets(node)).into_iter().find(|o| o.is_leader);
    assert!(leader.expect("elected").high_watermark > acknowledged);
    assert_eq!(shards.cache_losses, [0; 0]);
}

fn one_of_two(node: usize) -> NewReplica {
    let replica = replica(node);
    let mut settings = (*replica.settings).clone();
    settings.goal = Some(ReplicaGoal { nodes: vec![0, 1], version: 0 });
    let members = ConfState { voters: vec![1, 2], learners: Vec::new() };
    NewReplica { settings: Arc::new(settings), members, ..replica }
}

#[test]
fn a_damaged_log_does_not_vote_for_one_that_has_lost_its_cache() {
    let mut shards = with_one_record(one_of_two);
    for value in ["kept", "lost"] {
        let mut response = shards.append(0, batch(value));
        while shards.iterate(0) {}
        cache(&mut shards, &[1, 0]);
        response.try_recv().expect("completed").expect("appended");
    }
    lose_power(&mut shards, 1, one_of_two);
    let (sim, shard) = &mut shards.nodes[0];
    sim.disk.kill();
    sim.env.disk.remove_dir_all(Path::new("/data/shard-0/journal")).expect("exists");
    let files = sim.disk.files(Path::new("/data/shard-0/groups"));
    let segment = files.iter().rfind(|path| path.extension().is_some_and(|kind| kind == "log"));
    let file = sim.env.disk.open(segment.expect("exists"), OpenMode::ReadWrite).expect("opens");
    file.set_len(file.len().expect("known") - 1).expect("is cut");
    *shard = open(sim, 0, one_of_two);
    shards.tick(&[0, 1], 5);

    let (reply, mut position) = oneshot::channel();
    shards.handle(1, Input::LogPosition { group: GROUP, reply });
    let others = vec![position.try_recv().expect("completed").expect("open")];
    let assignment = ReplicaGoal { nodes: vec![0, 1], version: 0 };
    shards.handle(0, Input::CompareLogs { group: GROUP, assignment, others });
    shards.tick(&[0, 1], 200);
    assert_eq!([0, 1].map(|node| shards.offsets(node).is_leader), [false; 2]);
    assert_eq!(shards.offsets(0).log_end, 2, "it has the last copy of a record");
}

/// Nodes 1 and 2 lose a record to a power failure, and campaign while node 0 is unreachable.
fn after_majority_power_loss() -> Shards {
    let mut shards = Shards::new();
    shards.append(0, batch("cached"));
    while shards.iterate(0) {}
    shards.holding = Some(0);
    for (node, (sim, shard)) in shards.nodes.iter_mut().enumerate() {
        match node {
            0 => sim.disk.kill(),
            _ => sim.disk.crash(sim.random.as_ref()),
        }
        *shard = open(sim, node, |node| NewReplica { campaign: false, ..replica(node) });
    }
    shards.tick(&[1, 2], 40);
    shards
}

#[test]
fn a_majority_that_lost_power_lets_an_intact_replica_lead() {
    // Up to three election timeouts after the others have begun to campaign.
    for delay in (0..=60).step_by(10) {
        let mut shards = after_majority_power_loss();
        shards.tick(&[1, 2], delay);
        shards.holding = None;
        shards.tick(&[0, 1, 2], 100);
        let ends = [0, 1, 2].map(|node| shards.offsets(node).high_watermark);
        assert_eq!((ends, shards.cache_losses), ([1; 3], vec![1]), "after {delay} ticks");
    }
}

#[test]
fn a_majority_that_lost_power_does_not_wait_for_a_dead_replica() {
    let mut shards = after_majority_power_loss();
    shards.tick(&[1, 2], 160);
    assert!((1..3).any(|node| shards.offsets(node).is_leader));
    assert_eq!(shards.cache_losses, [0]);
}
