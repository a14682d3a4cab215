//! Tests of one [`RaftGroup`] on an in-memory log.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use headrace_log::{HardState, LogEntry};

use crate::*;

const ELECTION_TICKS: usize = 10;
const INCARNATION: u64 = 5;

/// A log of Raft-only entries, and whether reading them fails.
#[derive(Clone, Default)]
struct MemoryLog(Rc<RefCell<Vec<LogEntry>>>, Rc<Cell<bool>>);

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
        if self.1.get() {
            return Err(SourceError::Failed("a read error".into()));
        }
        Ok(self.0.borrow()[low as usize - 1..high as usize - 1].to_vec())
    }

    fn end_offset_at(&self, index: u64) -> Option<i64> {
        (index == self.last_index() || !self.1.get()).then_some(0)
    }

    fn snapshot(&self, _: &ConfState) -> Result<Snapshot, SourceError> {
        Err(SourceError::Compacted)
    }
}

fn sole_voter(log: &MemoryLog, hard_state: HardState) -> RaftGroup {
    open(log, hard_state, vec![1], None)
}

fn open(
    log: &MemoryLog,
    hard_state: HardState,
    voters: Vec<PeerId>,
    lost_log: Option<LostLog>,
) -> RaftGroup {
    let config = GroupConfig {
        patience_ticks: 0,
        group: 1,
        name: "test".into(),
        peer: 1,
        election_ticks: ELECTION_TICKS,
        heartbeat_ticks: 1,
        seed: 1,
        max_message_bytes: 1 << 20,
        max_inflight_messages: 8,
        max_committed_bytes: 1 << 20,
        lost_log,
        in_doubt: false,
        incarnation: INCARNATION,
    };
    let members = ConfState { voters, learners: Vec::new() };
    let state = PersistedState { hard_state, members, applied: 0 };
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
    let mut group = sole_voter(&log, HardState::default());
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

#[test]
fn sole_voter_commits_nothing_alone_after_proposing_a_second_voter() {
    let log = MemoryLog::default();
    let mut group = sole_voter(&log, HardState::default());
    let commit_after_sync = |group: &mut RaftGroup| {
        let token = stage(group, &log).expect("entries");
        group.persisted(token);
        stage(group, &log);
        group.status().commit
    };
    group.campaign();
    commit_after_sync(&mut group);
    for change in [Membership::AddLearner(2), Membership::AddVoter(2)] {
        group.propose_membership(change, 0).expect("is leader");
        group.propose_barrier().expect("is leader");
        assert_eq!(commit_after_sync(&mut group), 3);
    }
    let body = Body::AppendResponse { index: 5, commit: 3, reject: None };
    group.step(2, RaftMessage { term: 1, body });
    stage(&mut group, &log);
    assert_eq!((group.status().commit, &group.members().voters[..]), (5, &[1, 2][..]));

    // A crash can lose any update of the commit index.
    for commit in 0..=5 {
        let mut restarted = sole_voter(&log, HardState { term: 1, vote: 1, commit });
        for _ in 0..3 {
            restarted.campaign();
            stage(&mut restarted, &log);
        }
        assert_eq!(restarted.status().role, Role::Candidate, "commit index {commit}");
    }
}

/// Peers 3, 4 and 5 are a majority of the last membership, so peers 1 and 2 must not be one.
#[test]
fn a_stale_commit_index_does_not_revive_an_old_majority() {
    let log = MemoryLog::default();
    let mut group = open(&log, HardState::default(), vec![1, 2, 3], None);
    let add = |peer| Payload::Membership { change: Membership::AddVoter(peer), goal: 0 };
    let entries = [4, 5].map(|peer| RaftEntry { term: 1, payload: add(peer) }).into();
    let body = Body::Append { index: 0, log_term: 0, commit: 1, horizon: 0, entries };
    group.step(3, RaftMessage { term: 1, body });
    stage(&mut group, &log);
    let mut restarted = open(&log, HardState { term: 1, vote: 0, commit: 0 }, vec![1, 2, 3], None);
    for _ in 0..2 {
        restarted.campaign();
        stage(&mut restarted, &log);
    }
    for (voters, role) in [(2..=2, Role::Candidate), (2..=3, Role::Leader)] {
        for pre in [true, false] {
            for voter in voters.clone() {
                let (reject, commit, commit_term, doubtful) = (false, 0, 0, false);
                let body = Body::VoteResponse { pre, reject, commit, commit_term, doubtful };
                if pre || restarted.status().term == 2 {
                    restarted.step(voter, RaftMessage { term: 2, body });
                }
            }
        }
        assert_eq!(restarted.status().role, role);
    }
}

/// Lets peer 1 win with the votes of peer 2.
fn elect(group: &mut RaftGroup, log: &MemoryLog, doubtful: bool) {
    group.campaign();
    let term = group.status().term + 1;
    for pre in [true, false] {
        let (reject, commit, commit_term) = (false, 0, 0);
        let body = Body::VoteResponse { pre, reject, commit, commit_term, doubtful };
        group.step(2, RaftMessage { term, body });
        stage(group, log);
    }
    assert_eq!(group.status().role, Role::Leader);
}

#[test]
fn cached_entries_count_only_while_the_membership_is_stable() {
    let log = MemoryLog::default();
    let mut group = open(&log, HardState::default(), vec![1, 2], None);
    elect(&mut group, &log, false);
    let cache_one = |group: &mut RaftGroup| {
        let index = group.propose_barrier().expect("is leader");
        let token = stage(group, &log).expect("an entry");
        group.persisted(token);
        group.step(2, RaftMessage { term: 1, body: Body::Cached { index } });
        group.cached_commit()
    };
    let commit = |group: &mut RaftGroup, index| {
        let body = Body::AppendResponse { index, commit: 0, reject: None };
        group.step(2, RaftMessage { term: 1, body });
        stage(group, &log);
    };
    assert_eq!(cache_one(&mut group), 2);
    commit(&mut group, 2);
    group.propose_membership(Membership::AddVoter(3), 0).expect("is leader");
    assert_eq!(cache_one(&mut group), 2);
    commit(&mut group, 4);
    assert_eq!(cache_one(&mut group), 4, "peer 2 may not have stored the commit index");
    commit(&mut group, 5);
    assert_eq!(cache_one(&mut group), 6);
}

/// If peer 3 has become a voter, peer 2 may have shared its cached entries with peer 3 alone.
#[test]
fn a_flagged_vote_reports_a_loss_while_the_membership_is_uncertain() {
    let change = Payload::Membership { change: Membership::AddVoter(3), goal: 0 };
    for (payload, doubtful, is_reported) in
        [(change.clone(), true, true), (change, false, false), (Payload::Empty, true, false)]
    {
        let log = MemoryLog::default();
        let mut group = open(&log, HardState::default(), vec![1, 2], None);
        let entries = vec![RaftEntry { term: 1, payload }];
        let body = Body::Append { index: 0, log_term: 0, commit: 0, horizon: 0, entries };
        group.step(2, RaftMessage { term: 1, body });
        let token = stage(&mut group, &log).expect("an entry");
        group.persisted(token);
        elect(&mut group, &log, doubtful);
        assert_eq!([group.take_cache_loss(), group.take_cache_loss()], [is_reported, false]);
    }
}

#[test]
fn unreadable_entries_postpone_a_campaign() {
    let log = MemoryLog::default();
    let mut group = sole_voter(&log, HardState::default());
    group.campaign();
    stage(&mut group, &log);
    let mut restarted = sole_voter(&log, HardState { term: 1, vote: 1, commit: 1 });
    for (is_unreadable, role) in [(true, Role::Follower), (false, Role::Leader)] {
        log.1.set(is_unreadable);
        restarted.campaign();
        assert_eq!(restarted.status().role, role);
    }
}

#[test]
fn a_damaged_peer_reports_its_higher_term_to_the_leader() {
    let hard_state = HardState { term: 9, vote: 0, commit: 0 };
    let mut group =
        open(&MemoryLog::default(), hard_state, vec![1, 2, 3], Some(LostLog::default()));
    group.step(2, RaftMessage { term: 4, body: Body::Heartbeat { commit: 0 } });
    let ready = group.ready().expect("consistent").expect("a reply");
    let replies = ready.messages_now.iter().chain(&ready.messages_after_persist);
    assert_eq!(replies.map(|(to, reply)| (*to, reply.term)).collect::<Vec<_>>(), [(2, 9)]);
}

#[test]
fn recovery_ends_at_the_log_end_reported_to_this_incarnation() {
    let (log, hard_state) = (MemoryLog::default(), HardState { term: 1, vote: 0, commit: 0 });
    let mut group = open(&log, hard_state, vec![1, 2, 3], Some(LostLog::default()));
    let append = |index: u64| {
        let entries = vec![RaftEntry { term: 1, payload: Payload::Empty }];
        let body =
            Body::Append { index, log_term: index.min(1), commit: index + 1, horizon: 0, entries };
        RaftMessage { term: 1, body }
    };
    let is_lost_after_sync = |group: &mut RaftGroup| {
        let token = stage(group, &log).expect("an entry");
        group.persisted(token);
        group.lost_log()
    };
    group.step(2, RaftMessage { term: 1, body: Body::Heartbeat { commit: 0 } });
    for (index, incarnation, last_index, is_lost) in
        [(0, INCARNATION - 1, 1, true), (1, INCARNATION, 3, true), (2, INCARNATION, 9, false)]
    {
        group.step(2, RaftMessage { term: 1, body: Body::LogEnd { incarnation, last_index } });
        group.step(2, append(index));
        assert_eq!(is_lost_after_sync(&mut group), is_lost);
    }
}

#[test]
fn a_stale_heartbeat_does_not_replace_the_reset() {
    for body in [Body::Heartbeat { commit: 7 }, Body::Quiesce { commit: 7 }] {
        let (log, hard_state) = (MemoryLog::default(), HardState { term: 1, vote: 0, commit: 0 });
        let mut group = open(&log, hard_state, vec![1, 2, 3], Some(LostLog::default()));
        let message = |body| RaftMessage { term: 1, body };
        let append = |entries| {
            message(Body::Append { index: 0, log_term: 0, commit: 1, horizon: 0, entries })
        };
        group.step(2, message(Body::Heartbeat { commit: 0 }));
        group.step(2, append(Vec::new()));
        stage(&mut group, &log);
        group.step(2, message(body));
        let replies = group.ready().expect("consistent").expect("a reply").messages_now;
        assert_eq!(replies.last(), Some(&(2, message(Body::LostLog { last_index: 0 }))));
        group.staged();
        group.step(2, append(vec![RaftEntry { term: 1, payload: Payload::Empty }]));
        assert_eq!(group.status().last_index, 0, "the reset is not confirmed yet");
    }
}

#[test]
fn read_errors_block_a_truncation_only_before_it_starts() {
    let log = MemoryLog::default();
    let mut group = open(&log, HardState::default(), vec![1, 2, 3], None);
    let append = |term: u64, index: u64| {
        let entries = vec![RaftEntry { term, payload: Payload::Empty }; 3];
        RaftMessage {
            term,
            body: Body::Append { index, log_term: index, commit: 0, horizon: 0, entries },
        }
    };
    group.step(2, append(1, 0));
    let token = stage(&mut group, &log).expect("entries");
    group.persisted(token);
    group.step(3, append(2, 1));
    for (reads_fail, is_blocked) in [(true, true), (false, false), (true, false)] {
        log.1.set(reads_fail);
        assert_eq!(group.is_blocked(), is_blocked);
    }
    let replacement = group.conflict().expect("the offset is known").expect("a conflict");
    log.0.borrow_mut().splice(1.., [replacement]);
    assert!(!group.is_blocked());
    assert_eq!(group.ready().expect("the offset is known").expect("entries").entries.len(), 3);
}
