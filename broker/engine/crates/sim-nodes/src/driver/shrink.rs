//! Reduces a failing plan by bisection, to one that fails in the same way.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, Instant};

use headrace_wire::CollectOrdered;

use super::pool;
use crate::plan::{Operation, Plan, Scenario};
use crate::run::Report;

/// The shrinker gives up after this many seeds without progress.
const MAX_IDLE_ROUNDS: u64 = 40;
const MAX_GAP_MS: u64 = 5_000;
/// How long the clients keep running after the last fault has begun.
const TAILS_MS: [u64; 2] = [3_000, 12_000];

/// A list of a plan: its length, and how to remove some items.
type List = (fn(&Plan) -> usize, fn(&mut Plan, Range<usize>));

const FAULTS: List = (|plan| plan.faults.len(), |plan, range| drop(plan.faults.drain(range)));
const OPERATIONS: List =
    (|plan| plan.operations.len(), |plan, range| drop(plan.operations.drain(range)));
const CLIENTS: List = (|plan| plan.clients.len(), |plan, range| drop(plan.clients.drain(range)));

struct Shrinker<'a> {
    plan: Plan,
    report: Report,
    /// The seed with which candidates run, or else that of the plan.
    other_seed: Option<u64>,
    deadline: Instant,
    /// Gets each smaller plan, so that an interruption loses nothing.
    save: &'a dyn Fn(&Plan),
}

/// Returns the smallest failing plan that it finds within the time, and its report.
///
/// Removing a fault shifts the timing of everything after it, so a candidate that can fail often
/// passes with the plan's seed. A round without progress is therefore repeated with another seed.
pub fn shrink(plan: Plan, report: Report, time: Duration, save: &dyn Fn(&Plan)) -> (Plan, Report) {
    // The checks of links and of progress fail on any engine without some of the clients.
    let is_about_progress = report.failure.as_ref().is_some_and(|f| f.kind == "NoProgress");
    let can_lose_clients = plan.scenario == Scenario::Cluster && !is_about_progress;
    let mut shrinker =
        Shrinker { plan, report, other_seed: None, deadline: Instant::now() + time, save };
    // A fault that waits for an event needs the faults that cause the event.
    let timed = Plan { faults: shrinker.report.faults.clone(), ..shrinker.plan.clone() };
    shrinker.adopt_first(vec![((), timed)]);
    let (mut seeds, mut idle_rounds) = (0.., 0);
    while idle_rounds < MAX_IDLE_ROUNDS && Instant::now() < shrinker.deadline {
        let before = shrinker.plan.clone();
        shrinker.drop_features();
        [FAULTS, OPERATIONS].into_iter().for_each(|list| shrinker.bisect(list));
        if can_lose_clients {
            shrinker.bisect(CLIENTS);
        }
        shrinker.shorten();
        (shrinker.other_seed, idle_rounds) = match shrinker.plan == before {
            true => (seeds.next(), idle_rounds + 1),
            false => (None, 0),
        };
    }
    (shrinker.plan, shrinker.report)
}

impl Shrinker<'_> {
    /// Removes halves, then quarters and so on. The last items go first, because removing them
    /// leaves the earlier part of the run unchanged.
    fn bisect(&mut self, (len, remove): List) {
        let mut size = len(&self.plan).div_ceil(2);
        while size > 0 {
            let mut end = len(&self.plan);
            while end > 0 {
                let without = |end: usize| {
                    let mut plan = self.plan.clone();
                    remove(&mut plan, end.saturating_sub(size)..end);
                    (end.saturating_sub(size), plan)
                };
                let candidates = (1..=end).rev().step_by(size).map(without).collect();
                end = self.adopt_first(candidates).unwrap_or(0);
            }
            size = if size == 1 { 0 } else { size.div_ceil(2) };
        }
    }

    fn times(&self) -> BTreeSet<u64> {
        let operations = self.plan.operations.iter().map(Operation::at_ms);
        operations.chain(self.plan.faults.iter().map(|fault| fault.at_ms)).chain([0]).collect_set()
    }

    /// Shorter runs are easier to read, and leave time for more candidates.
    fn shorten(&mut self) {
        let times = Vec::from_iter(self.times());
        for pair in times.windows(2).rev().filter(|pair| pair[1] - pair[0] > 2 * MAX_GAP_MS) {
            let plan = self.plan.clone().advanced(pair[1], pair[1] - pair[0] - MAX_GAP_MS);
            self.adopt_first(vec![((), plan)]);
        }
        let plan = &self.plan;
        let last_ms = self.times().pop_last().unwrap_or(0);
        let durations = TAILS_MS.map(|ms| last_ms + ms).into_iter();
        let shorter = durations.filter(|ms| *ms < plan.duration_ms);
        self.adopt_first(
            shorter.map(|duration_ms| ((), Plan { duration_ms, ..plan.clone() })).collect(),
        );
    }

    fn drop_features(&mut self) {
        if self.plan.bucket_at_ms.is_some() {
            self.adopt_first(vec![((), Plan { bucket_at_ms: None, ..self.plan.clone() })]);
        }
        if self.plan.epilogue.is_some() {
            self.adopt_first(vec![((), Plan { epilogue: None, ..self.plan.clone() })]);
        }
        if self.plan.verifies {
            self.adopt_first(vec![((), Plan { verifies: false, ..self.plan.clone() })]);
        }
    }

    /// Continues with the first candidate that fails like the plan, and returns its label.
    fn adopt_first<T: Send>(&mut self, candidates: Vec<(T, Plan)>) -> Option<T> {
        let kind = |report: &Report| report.failure.as_ref().map(|failure| failure.kind.clone());
        let (expected, seed, deadline) = (kind(&self.report), self.other_seed, self.deadline);
        let reseed =
            |(label, plan): (T, Plan)| (label, Plan { seed: seed.unwrap_or(plan.seed), ..plan });
        let runs = candidates.into_iter().map(reseed).take_while(|_| Instant::now() < deadline);
        let hits = pool::find(runs, |_, _, report| kind(report) == expected);
        let (label, plan, report) = hits.into_iter().next()?;
        (self.save)(&plan);
        (self.plan, self.report) = (plan, report);
        Some(label)
    }
}
