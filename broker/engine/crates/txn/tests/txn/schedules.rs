//! Random requests, timing, clock steps, write failures and failovers. Checks that an acknowledged
//! outcome never changes, no transaction gets both commit and abort markers, and none stays open.

use std::collections::BTreeMap;

use crate::harness::{add, end, Harness, ID};
use headrace_txn::{Producer, Response, State, Token, WriteError};
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum Step {
    /// A new instance takes over.
    Init,
    Add(i32),
    End(bool),
    Append,
    FailAppend,
    /// Completes the oldest marker write.
    Mark,
    Time(i64),
    SetClock(i64),
    FailOver,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        1 => Just(Step::Init),
        5 => (0..4).prop_map(Step::Add),
        4 => any::<bool>().prop_map(Step::End),
        10 => Just(Step::Append),
        1 => Just(Step::FailAppend),
        4 => Just(Step::Mark),
        1 => (1i64..600).prop_map(Step::Time),
        1 => (-7_200_000i64..7_200_000).prop_map(Step::SetClock),
        1 => Just(Step::FailOver),
    ]
}

/// The producer's outstanding request.
enum Waiting {
    Init(Token),
    Add(Token),
    End(Token, Producer, bool),
}

struct Client {
    v2: bool,
    producer: Option<Producer>,
    waiting: Option<Waiting>,
}

#[derive(Default)]
struct Outcomes {
    /// Whether the markers were commits, by producer ID and marker epoch.
    markers: BTreeMap<(i64, i16), bool>,
    /// The outcomes acknowledged to the client, with the same keys.
    acknowledged: BTreeMap<(i64, i16), bool>,
}

impl Client {
    fn act(&mut self, harness: &mut Harness, step: &Step) {
        if self.waiting.is_some() {
            return;
        }
        self.waiting = match (step, self.producer) {
            (Step::Init, _) | (Step::Add(_) | Step::End(_), None) => {
                let request = headrace_txn::Request::Init {
                    transactional_id: ID.to_owned(),
                    timeout_ms: 1_000,
                    expected: None,
                    fresh_id: Some(7),
                };
                Some(Waiting::Init(harness.send(request)))
            }
            (Step::Add(index), Some(producer)) => {
                Some(Waiting::Add(harness.send(add(producer, &[*index], self.v2))))
            }
            (Step::End(commit), Some(producer)) => {
                let token = harness.send(end(producer, *commit, self.v2));
                Some(Waiting::End(token, producer, *commit))
            }
            _ => None,
        };
    }

    fn receive(&mut self, harness: &mut Harness, outcomes: &mut Outcomes) {
        let token = match &self.waiting {
            Some(Waiting::Init(token) | Waiting::Add(token) | Waiting::End(token, ..)) => *token,
            None => return,
        };
        let Some(response) = harness.responses.remove(&token) else { return };
        match (self.waiting.take(), response) {
            (Some(Waiting::Init(_)), Response::Producer(producer)) => {
                self.producer = Some(producer);
            }
            // In version 1, transactions share an epoch and cannot be distinguished.
            (Some(Waiting::End(_, previous, commit)), Response::Producer(current)) if self.v2 => {
                outcomes.acknowledged.insert((previous.id, previous.epoch + 1), commit);
                self.producer = Some(current);
            }
            (Some(Waiting::End(..) | Waiting::Add(_)), Response::Rejected(_)) => {
                // Reinitialize after any error.
                self.producer = None;
            }
            _ => {}
        }
    }
}

fn check_markers(harness: &Harness, outcomes: &mut Outcomes, v2: bool) {
    for markers in &harness.markers {
        let key = (markers.producer.id, markers.producer.epoch);
        if v2 {
            let before = outcomes.markers.insert(key, markers.commit);
            assert!(before.is_none_or(|b| b == markers.commit), "{key:?} has both markers");
        }
        assert!(!markers.partitions.is_empty());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn outcomes_are_final_and_all_transactions_complete(
        v2 in any::<bool>(),
        steps in proptest::collection::vec(step(), 1..120),
    ) {
        let mut harness = Harness::new();
        let mut client = Client { v2, producer: None, waiting: None };
        let mut outcomes = Outcomes::default();
        for step in &steps {
            match step {
                Step::Append => { harness.append(Ok(())); }
                Step::FailAppend => { harness.append(Err(WriteError::NotAvailable)); }
                Step::Mark if harness.markers.is_empty() => {}
                Step::Mark => { harness.complete_markers(); }
                Step::Time(ms) => harness.tick(harness.now_ms + ms),
                Step::SetClock(by_ms) => harness.step_clock(*by_ms),
                Step::FailOver => harness.fail_over(),
                other => client.act(&mut harness, other),
            }
            check_markers(&harness, &mut outcomes, v2);
            client.receive(&mut harness, &mut outcomes);
        }
        // Stop injecting faults and requests, and let the coordinator finish.
        for _ in 0..10 {
            harness.flush();
            check_markers(&harness, &mut outcomes, v2);
            while !harness.markers.is_empty() {
                harness.complete_markers();
            }
            harness.tick(harness.now_ms + 1_000);
        }
        harness.flush();
        client.receive(&mut harness, &mut outcomes);
        prop_assert!(client.waiting.is_none(), "a request got no response");
        let open = [State::Ongoing, State::PrepareCommit, State::PrepareAbort];
        prop_assert!(harness.coordinator.state(ID).is_none_or(|state| !open.contains(&state)));
        for (key, commit) in &outcomes.acknowledged {
            let marked = outcomes.markers.get(key);
            prop_assert!(marked.is_none_or(|m| m == commit), "{key:?}: outcome changed");
        }
    }
}
