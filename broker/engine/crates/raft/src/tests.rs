//! Tests of one [`RaftGroup`] on an in-memory log.

use std::cell::RefCell;
use std::rc::Rc;

use headrace_log::{HardState, LogEntry};

use crate::*;

const ELECTION_TICKS: usize = 10;

/// A log of Raft-only entries.
#[derive(Clone, Default)]
struct MemoryLog(Rc<RefCell<Vec<LogEntry>>>);

impl EntrySource for MemoryLog {
    fn first_index(&self) -> u64 {
        1
    }

    fn last_index(&self) -> u64 {
        self.0.borrow().len() as u64
    }

    fn term(&self, index: u64) -> Option<u64> {
        let Some(position) = (index as usize).checked_sub(1) else { return Some(0) };
        Some(self.0.borrow().get(position)?.term)
    }

    fn entries(&self, low: u64, high: u64, _: u64) -> Result<Vec<LogEntry>, SourceError> {
        Ok(self.0.borrow()[low as usize - 1..high as usize - 1].to_vec())
    }

    fn end_offset_at(&self, _: u64) -> i64 {
        0
    }

    fn snapshot(&self, _: &ConfState) -> Result<Snapshot, SourceError> {
        Err(SourceError::Compacted)
    }
}

fn sole_voter(log: &MemoryLog) -> RaftGroup {
    let config = GroupConfig {
        group: 1,
        name: "test".into(),
        peer: 1,
        election_ticks: ELECTION_TICKS,
        heartbeat_ticks: 1,
        seed: 1,
        max_message_bytes: 1 << 20,
        max_inflight_messages: 8,
        max_committed_bytes: 1 << 20,
        broadcast_commit: false,
        lost_log: None,
        doubt: None,
    };
    let members = ConfState { voters: vec![1], learners: Vec::new() };
    let state = PersistedState { hard_state: HardState::default(), members, applied: 0 };
    RaftGroup::new(config, state, Box::new(log.clone())).expect("valid")
}

/// Stages all pending writes and returns the token that makes them durable.
fn stage(group: &mut RaftGroup, log: &MemoryLog) -> Option<Token> {
    let mut token = None;
    while let Some(ready) = group.ready().expect("consistent") {
        log.0.borrow_mut().extend(ready.entries);
        token = Some(ready.token);
        group.staged();
    }
    token
}

#[test]
fn sole_voter_is_reelected_only_after_its_entries_are_durable() {
    let log = MemoryLog::default();
    let mut group = sole_voter(&log);
    group.campaign();
    stage(&mut group, &log);
    group.step_down();
    let in_flight = stage(&mut group, &log).expect("the role changed");
    for _ in 0..3 * ELECTION_TICKS {
        group.tick();
        group.campaign();
        stage(&mut group, &log);
    }
    assert_eq!(group.status().role, Role::Follower);
    group.persisted(in_flight);
    group.tick();
    let token = stage(&mut group, &log).expect("elected");
    group.persisted(token);
    let status = group.status();
    assert!(status.established && status.commit == 2, "{status:?}");
}
