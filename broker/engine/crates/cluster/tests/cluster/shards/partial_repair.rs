//! Repair responses that omit entries which a replica that has not answered may still have.

use std::ops::Range;

use super::*;

const GAP: Range<u64> = 2..4;

/// Corrupts the last two entries of node 2, each of which has `size` bytes.
fn corrupt_last_entries(shards: &Shards, size: u64) {
    let sim = &shards.nodes[2].0;
    let files = sim.disk.files(Path::new("/data/shard-0/groups"));
    let segment = files.iter().find(|path| path.extension().is_some_and(|kind| kind == "log"));
    let file = sim.env.disk.open(segment.expect("exists"), OpenMode::ReadWrite).expect("opens");
    let last = file.len().expect("known") - 1;
    for position in [last - size, last] {
        file.write_all_at(&[0xff], position).expect("overwritten");
    }
}

/// Answers node 2's request for the gap with the leader's entries from index `first` onward.
fn respond(shards: &mut Shards, first: u64) {
    let mut entries = shards.entries(0);
    entries.retain(|entry| (first..GAP.end).contains(&entry.index));
    let is_partial = first > GAP.start;
    let response = Input::Entries { group: GROUP, gaps: vec![GAP], entries, is_partial };
    let (sim, shard) = &mut shards.nodes[2];
    shard.handle(response, sim.env.clock.moment());
}

#[test]
fn a_partial_response_that_omits_an_unapplied_entry_does_not_cut_the_log() {
    // A state machine must read each entry from the log to apply it.
    let mut shards =
        Shards::with(|node| NewReplica { machine: Some(Box::new(Stateless)), ..replica(node) });
    // Node 2 stores two entries, which are corrupted before it learns of their commit.
    for _ in GAP {
        shards.append(0, batch("x"));
    }
    shards.iterate(0);
    shards.iterate(2);
    corrupt_last_entries(&shards, batch("x").len() as u64);
    shards.append(0, batch("y"));
    shards.tick(&[0, 1, 2], 10);
    let (sim, shard) = &mut shards.nodes[2];
    shard.maintain(sim.env.clock.moment(), true);
    shards.tick(&[0, 1, 2], 10);
    let applied_and_last = |shards: &Shards| {
        let status = shards.nodes[2].1.status(GROUP).expect("open");
        (status.applied, status.last_index)
    };
    assert_eq!(applied_and_last(&shards), (1, 4));

    respond(&mut shards, GAP.start + 1);
    assert_eq!(applied_and_last(&shards), (1, 4), "the log must not be cut");
    assert_eq!(shards.nodes[2].1.with_log(GROUP, |log| log.first_index()), Some(1));

    // The repair is still pending, so a complete response finishes it.
    respond(&mut shards, GAP.start);
    shards.tick(&[0, 1, 2], 10);
    assert_eq!(applied_and_last(&shards), (4, 4));
    assert_eq!(shards.entries(2), shards.entries(0));
}
