//! Runs many plans, reports each failure at once, shrinks it and sums up the coverage.

pub mod pool;
mod shrink;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use headrace_cluster::recovery::{Action, COUNTED_ACTIONS, OTHER_LABELS};

use crate::plan::{Event, Plan};
use crate::run::Report;
use crate::{single, storage};

/// More failures than this usually have one cause.
const MAX_FAILURES: usize = 10;
/// A decision that fewer runs reach is not tested well enough to stay automatic.
const MIN_DECISIONS: u64 = 30;

pub struct Driver {
    /// No run starts after this time.
    pub deadline: Option<Instant>,
    pub shrink_time: Duration,
    /// Where the failing plans are written.
    pub directory: PathBuf,
}

#[derive(Default)]
pub struct Totals {
    pub runs: u64,
    faults: u64,
    /// The CPU time of these runs, without shrinking.
    cpu_seconds: f64,
    /// The number of runs by goal.
    reached: BTreeMap<String, u64>,
    /// Whether a run has reached each goal that a plan names, by the subject of that plan.
    pub expected: BTreeMap<(String, String), bool>,
    /// The kind of each failure, and the file of its plan.
    pub failures: Vec<(String, PathBuf)>,
}

impl Driver {
    /// Runs named plans, and adds them to `totals`. The first failure of each kind is shrunk.
    pub fn run(
        &self,
        plans: &mut (dyn Iterator<Item = (String, Plan)> + Send),
        totals: &mut Totals,
    ) {
        let has_time = || self.deadline.is_none_or(|deadline| Instant::now() < deadline);
        let mut plans = plans.take_while(|_| has_time()).fuse();
        let mut shrunk = BTreeSet::new();
        while totals.failures.len() < MAX_FAILURES {
            let before = pool::cpu_seconds();
            let failed = pool::find(&mut plans, |name, plan, report| {
                totals.add(plan, report);
                let Some(failure) = &report.failure else { return false };
                let path = self.save(name, plan);
                println!(
                    "FAILED {name}: {}\n{}\nplan: {}",
                    report.summary,
                    failure.text.trim_end(),
                    path.display()
                );
                totals.failures.push((failure.kind.clone(), path));
                true
            });
            totals.cpu_seconds += pool::cpu_seconds() - before;
            if failed.is_empty() {
                break;
            }
            for (name, plan, report) in failed {
                let is_new = shrunk.insert(report.failure.as_ref().map(|f| f.kind.clone()));
                let overdue = self.deadline.map_or(Duration::ZERO, |deadline| deadline.elapsed());
                let time = self.shrink_time.saturating_sub(overdue);
                if is_new && !time.is_zero() {
                    self.shrink(&name, plan, report, time);
                }
            }
        }
    }

    pub fn shrink(&self, name: &str, plan: Plan, report: Report, time: Duration) {
        let (start, faults) = (Instant::now(), plan.faults.len());
        // An earlier result may be smaller.
        let numbered = (2..).map(|n| format!("{name}-shrunk-{n}"));
        let mut names = std::iter::once(format!("{name}-shrunk")).chain(numbered);
        let unused = names.find(|name| !self.path(name).exists()).expect("the names are endless");
        let save = |plan: &Plan| self.save(&unused, plan);
        println!("shrinking {name} for up to {} s", time.as_secs_f64().round());
        let (plan, report) = shrink::shrink(plan, report, time, &|plan| drop(save(plan)));
        let (path, seconds) = (save(&plan), start.elapsed().as_secs());
        println!("shrunk from {faults} to {} faults in {seconds} s:", plan.faults.len());
        print!("{}", plan.to_json());
        report
            .failure
            .inspect(|failure| println!("{}{}", failure.timeline, failure.text.trim_end()));
        let program = std::env::current_exe().unwrap_or_default();
        println!("replay it with: RUST_LOG=info {} {}", program.display(), path.display());
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.json"))
    }

    fn save(&self, name: &str, plan: &Plan) -> PathBuf {
        let path = self.path(name);
        let saved = std::fs::create_dir_all(&self.directory);
        if let Err(error) = saved.and_then(|()| std::fs::write(&path, plan.to_json())) {
            print!("cannot write {}: {error}\n{}", path.display(), plan.to_json());
        }
        path
    }
}

impl Totals {
    fn add(&mut self, plan: &Plan, report: &Report) {
        for goal in &plan.reaches {
            let is_reached = self.expected.entry((plan.about.clone(), goal.clone())).or_default();
            *is_reached |= report.reached.contains(goal);
        }
        (self.runs, self.faults) = (self.runs + 1, self.faults + report.faults.len() as u64);
        for goal in &report.reached {
            *self.reached.entry(goal.clone()).or_default() += 1;
        }
    }

    /// Returns whether the runs have reached every goal that `plan` names.
    pub fn has_reached_goals_of(&self, plan: &Plan) -> bool {
        let is_reached = |goal: &String| self.expected.get(&(plan.about.clone(), goal.clone()));
        plan.reaches.iter().all(|goal| is_reached(goal) == Some(&true))
    }

    /// Returns the goals that no run of one cluster has reached, and the rare decisions.
    pub fn missed_goals(&self) -> Vec<String> {
        let actions = COUNTED_ACTIONS.into_iter().filter_map(Action::label);
        let actions = actions.chain(OTHER_LABELS[..3].iter().copied());
        let actions = actions.filter(|action| *action != single::FORBIDDEN_ACTION);
        let is_rare = |action: &&str| self.reached.get(*action).is_none_or(|&n| n < MIN_DECISIONS);
        let goals = single::GOALS.into_iter().chain(storage::GOALS).map(str::to_owned);
        let goals = goals.chain(Event::ALL.map(Event::goal));
        let missed = goals.filter(|goal| !self.reached.contains_key(goal));
        actions.filter(is_rare).map(str::to_owned).chain(missed).collect()
    }

    pub fn print(&self) {
        let counts = self.reached.iter().map(|(goal, count)| format!("{goal} {count}"));
        println!("runs that reached: {}", Vec::from_iter(counts).join(", "));
        for (kind, path) in &self.failures {
            println!("failed: {kind}: {}", path.display());
        }
        if self.failures.len() >= MAX_FAILURES {
            println!("stopped after {MAX_FAILURES} failures");
        }
        let Totals { runs, faults, cpu_seconds, .. } = self;
        let rate = *faults as f64 * 60.0 / cpu_seconds.max(0.001);
        println!(
            "{runs} runs, {} failed; {faults} faults in {cpu_seconds:.0} CPU seconds, \
             {rate:.0} per CPU minute",
            self.failures.len()
        );
    }
}
