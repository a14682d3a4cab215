//! Faults that the shard heartbeats of quiescent groups do not reveal.

use super::*;

pub(super) fn quiesce(shards: &mut Shards) {
    for _ in 0..2 {
        shards.tick(&[0, 1, 2], 20);
        for (sim, shard) in &mut shards.nodes {
            shard.maintain(sim.env.clock.moment(), true);
        }
        shards.settle();
    }
    assert!(shards.nodes.iter().all(|(_, shard)| shard.is_quiescent(GROUP)));
}

/// Quiesces the group and applies `fault`. Shard heartbeats continue, as they would for other
/// groups.
fn after_fault_while_quiescent(fault: impl FnOnce(&mut Shards)) -> Shards {
    let mut shards = Shards::new();
    shards.append(0, batch("x"));
    quiesce(&mut shards);
    fault(&mut shards);
    for _ in 0..100 {
        for (from, to) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
            shards.handle(to, Input::ShardHeartbeat { from, shard: 0, shards: 1 });
        }
        shards.tick(&[0, 1, 2], 1);
    }
    shards
}

/// Restarts a node without opening its replica, and gives the others a `sign` of that.
fn restart_unopened(shards: &mut Shards, node: usize, sign: fn() -> Input) {
    let (sim, shard) = &mut shards.nodes[node];
    sim.disk.kill();
    *shard = open_shard(sim, node);
    (0..3).filter(|&other| other != node).for_each(|other| shards.handle(other, sign()));
}

fn quarantine_last_entry(shards: &mut Shards, node: usize) {
    let (sim, shard) = &mut shards.nodes[node];
    let input = Input::Quarantine { group: GROUP, index: 2, reply: oneshot::channel().0 };
    shard.handle(input, sim.env.clock.moment());
}

#[test]
fn quiescent_followers_replace_a_leader_whose_shard_stays_alive() {
    let faults: [fn(&mut Shards); 4] = [
        |shards| restart_unopened(shards, 0, || Input::Unreachable { node: 0 }),
        |shards| {
            let comparison = || Input::LogPosition { group: GROUP, reply: oneshot::channel().0 };
            restart_unopened(shards, 0, comparison);
        },
        |shards| quarantine_last_entry(shards, 0),
        |shards| {
            let reply = oneshot::channel().0;
            shards.handle(
                0,
                Input::Remove {
                    group: GROUP,
                    removal: Removal::MOVED,
                    recoveries: Vec::new(),
                    reply,
                },
            );
        },
    ];
    let has_leader = |shards: Shards| (1..3).any(|node| shards.offsets(node).is_leader);
    assert_eq!(faults.map(after_fault_while_quiescent).map(has_leader), [true; 4]);
}

#[test]
fn a_quiescent_leader_wakes_for_a_follower_whose_shard_stays_alive() {
    let faults: [fn(&mut Shards); 2] = [
        |shards| restart_unopened(shards, 2, || Input::Unreachable { node: 2 }),
        |shards| quarantine_last_entry(shards, 2),
    ];
    let leads = |s: Shards| s.offsets(0).is_leader && !s.nodes[0].1.is_quiescent(GROUP);
    assert_eq!(faults.map(after_fault_while_quiescent).map(leads), [true; 2]);
}

#[test]
fn a_group_quiesces_again_after_a_connection_reset() {
    let reset = |shards: &mut Shards| shards.handle(0, Input::Unreachable { node: 1 });
    quiesce(&mut after_fault_while_quiescent(reset));
}

#[test]
fn a_connection_reset_does_not_depose_a_quiescent_leader() {
    let shards = after_fault_while_quiescent(|shards| {
        (1..3).for_each(|follower| shards.handle(follower, Input::Unreachable { node: 0 }));
    });
    assert_eq!((shards.offsets(0).is_leader, shards.offsets(0).epoch), (true, 1));
}
