//! A node that restarts without its journal.

use super::*;

/// A replica with one batch per segment, whose group is assigned to `nodes`.
fn assigned(node: usize, nodes: &[NodeId], version: u64) -> NewReplica {
    let replica = replica(node);
    let mut settings = (*replica.settings).clone();
    settings.goal = Some(ReplicaGoal { nodes: nodes.to_vec(), version });
    (settings.log.segment_bytes, settings.config.write_caching) = (1, false);
    NewReplica { settings: Arc::new(settings), ..replica }
}

/// Runs ten ticks, and the housekeeping of every node.
fn run_housekeeping(shards: &mut Shards) {
    for (sim, shard) in &mut shards.nodes {
        let now = sim.env.clock.moment();
        if let Some(states) = shard.maintain(now, true) {
            states.write(sim.env.disk.as_ref(), Path::new("/data/shard-0")).expect("is saved");
            shard.handle(Input::StatesSaved(states.indices), now);
        }
    }
    shards.tick(&[0, 1, 2], 10);
}

fn restart_without_journal(shards: &mut Shards, node: usize) {
    let (sim, shard) = &mut shards.nodes[node];
    sim.disk.kill();
    sim.env.disk.remove_dir_all(Path::new("/data/shard-0/journal")).expect("exists");
    *shard = open_shard(sim, node);
}

fn try_open(shards: &mut Shards, node: usize, replica: NewReplica) -> Result<(), PartitionError> {
    let (sim, shard) = &mut shards.nodes[node];
    shard.open_now(replica, sim.env.clock.moment())
}

fn log_dir() -> PathBuf {
    format!("/data/shard-0/groups/{GROUP:016x}").into()
}

#[test]
fn a_damaged_follower_wakes_a_leader_that_missed_its_restart() {
    let mut shards = Shards::with(|node| assigned(node, &[0, 1, 2], 0));
    shards.append(0, batch("x"));
    quiescence::quiesce(&mut shards);
    restart_without_journal(&mut shards, 2);
    try_open(&mut shards, 2, assigned(2, &[0, 1, 2], 0)).expect("opens");
    for _ in 0..20 {
        shards.handle(0, Input::ShardHeartbeat { from: 2, shard: 0, shards: 1 });
        run_housekeeping(&mut shards);
    }
    assert_eq!(shards.nodes[2].1.status(GROUP).expect("is open").leader, Some(1));
    assert!(shards.nodes[2].1.is_quiescent(GROUP), "it has recovered");
}

#[test]
fn followers_replace_a_leader_that_restarted_unnoticed_and_cannot_open() {
    let mut shards = Shards::with(|node| assigned(node, &[0, 1, 2], 0));
    shards.append(0, batch("x"));
    quiescence::quiesce(&mut shards);
    restart_without_journal(&mut shards, 0);
    let disk = &shards.nodes[0].0.disk;
    let files = disk.files(&log_dir());
    let segment = files.iter().rfind(|path| path.extension().is_some_and(|kind| kind == "log"));
    disk.set_unreadable(segment.map(PathBuf::as_path));
    try_open(&mut shards, 0, assigned(0, &[0, 1, 2], 0)).expect_err("is unreadable");
    for _ in 0..100 {
        (1..3).for_each(|to| {
            shards.handle(to, Input::ShardHeartbeat { from: 0, shard: 0, shards: 1 })
        });
        shards.tick(&[0, 1, 2], 1);
    }
    assert!((1..3).any(|node| shards.offsets(node).is_leader));
}

/// Moves a partition to node 2, which receives the log start offset 3 only in a snapshot.
fn moved_by_snapshot() -> Shards {
    let mut shards = Shards::with(|node| assigned(node, &[0, 1, 2], 0));
    shards.holding = Some(2);
    for sequence in 0..3 {
        shards.append(0, idempotent_batch(7, 0, sequence));
        shards.settle();
    }
    let reply = oneshot::channel().0;
    shards.handle(0, Input::DeleteRecords { group: GROUP, before_offset: 3, reply });
    shards.settle();
    shards.append(0, batch("kept"));
    (0..220).for_each(|_| run_housekeeping(&mut shards));
    assert_eq!(shards.nodes[0].1.with_log(GROUP, |log| log.start().offset), Some(3));
    shards.holding = None;
    for node in 0..3 {
        let settings = assigned(node, &[2], 1).settings;
        shards.handle(node, Input::Configure { group: GROUP, settings });
    }
    (0..30).for_each(|_| run_housekeeping(&mut shards));
    assert_eq!(shards.nodes[2].1.members(GROUP).expect("is open").voters, [3]);
    shards
}

#[test]
fn a_new_only_replica_leads_again_with_the_state_of_its_snapshot() {
    for loses_segments in [false, true] {
        let mut shards = moved_by_snapshot();
        let disk = &shards.nodes[2].0.env.disk;
        for name in disk.list(&log_dir()).expect("exists").iter().filter(|_| loses_segments) {
            disk.remove_file(&log_dir().join(name)).expect("exists");
        }
        restart_without_journal(&mut shards, 2);
        let stale = NewReplica { joining: true, peers: Peers::Unknown, ..assigned(2, &[2], 1) };
        try_open(&mut shards, 2, stale).expect_err("waits for the current metadata");
        let current = NewReplica { peers: Peers::None, ..assigned(2, &[2], 1) };
        try_open(&mut shards, 2, current).expect("opens");
        shards.tick(&[2], 100);
        let Offsets { is_leader, log_start, high_watermark, .. } = shards.offsets(2);
        assert_eq!((is_leader, log_start,), (true, 3));
        assert!(loses_segments || high_watermark == 4);
        let mut duplicate = shards.append(2, idempotent_batch(7, 0, 2));
        shards.tick(&[2], 5);
        assert_eq!(duplicate.try_recv().expect("completed").expect("accepted").base_offset, 2);
    }
}
