//! A sticky, balanced task assignor.
//!
//! An active task stays with its previous owner if the quota allows. Otherwise it goes to a
//! previous standby or, failing that, to the least loaded member. Standbys go to processes that do
//! not already host the task, preferring those whose rack-aware tags differ from its other hosts'.

use std::collections::BTreeMap;

use headrace_wire::CollectOrdered;

use super::tasks::{add_task, contains_task, Tasks};

/// The assignor's input for one member.
#[derive(Clone, Debug)]
pub(crate) struct MemberSpec {
    pub(crate) process_id: String,
    /// The member's value for each rack-aware tag.
    pub(crate) tags: Vec<Option<String>>,
    pub(crate) previous: Tasks,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SubtopologySpec {
    pub(crate) tasks: i32,
    /// Only stateful subtopologies get standby tasks.
    pub(crate) stateful: bool,
}

struct AssignmentBuilder<'a> {
    candidates: &'a BTreeMap<String, MemberSpec>,
    targets: BTreeMap<&'a str, Tasks>,
    active: BTreeMap<&'a str, usize>,
    standby: BTreeMap<&'a str, usize>,
}

/// Computes every member's target assignment.
pub(crate) fn assign(
    candidates: &BTreeMap<String, MemberSpec>,
    specs: &BTreeMap<String, SubtopologySpec>,
    standby_replicas: usize,
) -> BTreeMap<String, Tasks> {
    let zero = || candidates.keys().map(|id| (id.as_str(), 0)).collect_map();
    let targets = candidates.keys().map(|id| (id.as_str(), Tasks::default())).collect();
    let mut builder = AssignmentBuilder { candidates, targets, active: zero(), standby: zero() };
    if !candidates.is_empty() {
        // Adjacent tasks in this order go to different members, which spreads each subtopology.
        let mut tasks: Vec<(i32, &str)> = specs
            .iter()
            .flat_map(|(id, spec)| (0..spec.tasks).map(move |p| (p, id.as_str())))
            .collect();
        tasks.sort_unstable();
        builder.place_active(&tasks);
        tasks.retain(|(_, id)| specs[*id].stateful);
        builder.place_standbys(&tasks, standby_replicas);
    }
    builder.targets.into_iter().map(|(id, tasks)| (id.to_owned(), tasks)).collect_map()
}

impl<'a> AssignmentBuilder<'a> {
    fn place_active(&mut self, tasks: &[(i32, &str)]) {
        let floor = tasks.len() / self.candidates.len();
        let mut extras = tasks.len() % self.candidates.len();
        let mut unassigned = Vec::new();
        for &(partition, id) in tasks {
            let candidates = self.candidates;
            let was_active =
                |(_, c): &(&String, &MemberSpec)| contains_task(&c.previous.active, id, partition);
            match candidates.iter().find(was_active) {
                Some((member, _)) if self.try_reserve(member, floor, &mut extras) => {
                    self.assign_active(member, id, partition);
                }
                _ => unassigned.push((partition, id)),
            }
        }
        for (partition, id) in unassigned {
            let candidates = self.candidates;
            let standbys = candidates
                .iter()
                .filter(|(_, c)| contains_task(&c.previous.standby, id, partition));
            let mut successors = standbys.map(|(member, _)| member.as_str());
            let successor = successors.find(|member| self.try_reserve(member, floor, &mut extras));
            let member = successor.or_else(|| {
                let member = self.least_loaded(|_| true)?;
                // The quotas sum to the task count, so the least loaded member has capacity.
                self.try_reserve(member, floor, &mut extras).then_some(member)
            });
            if let Some(member) = member {
                self.assign_active(member, id, partition);
            }
        }
    }

    fn place_standbys(&mut self, tasks: &[(i32, &str)], replicas: usize) {
        let total = tasks.len() * replicas;
        let quota = total.div_ceil(self.candidates.len());
        for _ in 0..replicas {
            for &(partition, id) in tasks {
                let (candidates, hosts) = (self.candidates, self.hosts(id, partition));
                let spread = |member: &str| candidates[member].spread_from(&hosts);
                let widest = candidates.keys().filter_map(|member| spread(member)).max();
                let is_eligible = |member: &str| widest.is_some() && spread(member) == widest;
                let kept = candidates.iter().find(|(member, candidate)| {
                    contains_task(&candidate.previous.standby, id, partition)
                        && self.standby[member.as_str()] < quota
                        && is_eligible(member)
                });
                let member = kept.map(|(member, _)| member.as_str());
                let Some(member) = member.or_else(|| self.least_loaded(is_eligible)) else {
                    continue;
                };
                self.update_target(member, |tasks| add_task(&mut tasks.standby, id, partition));
                *self.standby.entry(member).or_default() += 1;
            }
        }
    }

    /// Reserves capacity for one more task. The `extras` above `floor` are first come, first
    /// served.
    fn try_reserve(&self, member: &str, floor: usize, extras: &mut usize) -> bool {
        let load = self.active[member];
        if load == floor && *extras > 0 {
            *extras -= 1;
            return true;
        }
        load < floor
    }

    fn assign_active(&mut self, member: &'a str, id: &str, partition: i32) {
        self.update_target(member, |tasks| add_task(&mut tasks.active, id, partition));
        *self.active.entry(member).or_default() += 1;
    }

    fn update_target(&mut self, member: &'a str, change: impl FnOnce(&mut Tasks)) {
        change(self.targets.entry(member).or_default());
    }

    /// Returns the least loaded eligible member. Ties are broken by process load.
    fn least_loaded(&self, is_eligible: impl Fn(&str) -> bool) -> Option<&'a str> {
        let load = |member: &str| self.active[member] + self.standby[member];
        let mut processes: BTreeMap<&str, usize> = BTreeMap::new();
        for (member, candidate) in self.candidates {
            *processes.entry(&candidate.process_id).or_default() += load(member);
        }
        let eligible = self.candidates.iter().filter(|(member, _)| is_eligible(member));
        let best = eligible.min_by_key(|(member, candidate)| {
            (load(member), processes[candidate.process_id.as_str()], *member)
        });
        best.map(|(member, _)| member.as_str())
    }

    /// Returns the members that have the task, as active or standby.
    fn hosts(&self, id: &str, partition: i32) -> Vec<&'a MemberSpec> {
        let hosts = self.targets.iter().filter(|(_, tasks)| {
            contains_task(&tasks.active, id, partition)
                || contains_task(&tasks.standby, id, partition)
        });
        hosts.map(|(member, _)| &self.candidates[*member]).collect()
    }
}

impl MemberSpec {
    /// Returns the number of tags in which this member differs from all `hosts`, or `None` if it
    /// shares a process with one.
    fn spread_from(&self, hosts: &[&MemberSpec]) -> Option<usize> {
        if hosts.iter().any(|host| host.process_id == self.process_id) {
            return None;
        }
        let differs = |(index, value): &(usize, &Option<String>)| {
            value.is_some() && hosts.iter().all(|host| host.tags.get(*index) != Some(value))
        };
        Some(self.tags.iter().enumerate().filter(differs).count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn specs(sizes: &[(&str, i32, bool)]) -> BTreeMap<String, SubtopologySpec> {
        let spec = |&(id, tasks, stateful): &(&str, i32, bool)| {
            (id.to_owned(), SubtopologySpec { tasks, stateful })
        };
        sizes.iter().map(spec).collect()
    }

    fn new_members(members: &[(&str, &str)]) -> BTreeMap<String, MemberSpec> {
        let candidate = |&(id, process): &(&str, &str)| {
            let process_id = process.to_owned();
            (id.to_owned(), MemberSpec { process_id, tags: Vec::new(), previous: Tasks::default() })
        };
        members.iter().map(candidate).collect()
    }

    fn loads(assignment: &BTreeMap<String, Tasks>) -> Vec<(usize, usize)> {
        let count = |ids: &super::super::tasks::TaskIds| ids.values().map(|p| p.len()).sum();
        assignment.values().map(|tasks| (count(&tasks.active), count(&tasks.standby))).collect()
    }

    /// Sets each member's previous assignment.
    fn with_previous(
        mut members: BTreeMap<String, MemberSpec>,
        assignment: &BTreeMap<String, Tasks>,
    ) -> BTreeMap<String, MemberSpec> {
        for (id, candidate) in &mut members {
            candidate.previous = assignment.get(id).cloned().unwrap_or_default();
        }
        members
    }

    #[test]
    fn assignment_is_balanced_and_sticky() {
        let specs = specs(&[("0", 4, false), ("1", 3, true)]);
        let one_member = new_members(&[("a", "p")]);
        let initial = assign(&one_member, &specs, 0);
        assert_eq!(loads(&initial), [(7, 0)]);
        let two_members = with_previous(new_members(&[("a", "p"), ("b", "q")]), &initial);
        let rebalanced = assign(&two_members, &specs, 0);
        assert_eq!(loads(&rebalanced), [(4, 0), (3, 0)]);
        for (id, partitions) in &rebalanced["a"].active {
            assert!(partitions.is_subset(&initial["a"].active[id]), "a must keep its own tasks");
        }
        assert_eq!(
            assign(&with_previous(two_members, &rebalanced), &specs, 0),
            rebalanced,
            "assignment must be sticky"
        );
    }

    #[test]
    fn standbys_run_in_other_processes_and_take_over() {
        let specs = specs(&[("0", 2, false), ("1", 4, true)]);
        let members = new_members(&[("a", "p"), ("b", "p"), ("c", "q")]);
        let assignment = assign(&members, &specs, 1);
        let standbys = |id: &str| assignment[id].standby.clone();
        for (id, tasks) in &assignment {
            for (subtopology, partition) in super::super::tasks::iter_tasks(&tasks.active) {
                let process = &members[id].process_id;
                let standby_owners = assignment
                    .iter()
                    .filter(|(_, t)| contains_task(&t.standby, subtopology, partition));
                let standby_owners: Vec<&String> = standby_owners.map(|(other, _)| other).collect();
                assert_eq!(standby_owners.len(), usize::from(subtopology == "1"));
                assert!(standby_owners.iter().all(|other| members[*other].process_id != *process));
            }
        }
        // Process q fails: its tasks move to their standbys.
        let lost = assignment["c"].active.clone();
        let mut survivors = with_previous(members.clone(), &assignment);
        survivors.remove("c");
        let after = assign(&survivors, &specs, 1);
        assert_eq!(loads(&after).iter().map(|(active, _)| active).sum::<usize>(), 6);
        let inherited = lost.get("1").into_iter().flatten().filter(|p| {
            ["a", "b"].iter().any(|m| {
                contains_task(&standbys(m), "1", **p) && contains_task(&after[*m].active, "1", **p)
            })
        });
        assert!(inherited.count() >= 1);
        assert!(
            after.values().all(|tasks| tasks.standby.is_empty()),
            "standbys need two processes"
        );
    }

    #[test]
    fn standbys_run_in_another_zone() {
        let mut members = new_members(&[("a", "p"), ("b", "q"), ("c", "r"), ("d", "s")]);
        for (member, zone) in members.values_mut().zip(["east", "east", "west", "west"]) {
            member.tags = vec![Some(zone.to_owned())];
        }
        let assignment = assign(&members, &specs(&[("0", 8, true)]), 1);
        for partition in 0..8 {
            let hosts = assignment.iter().filter(|(_, tasks)| {
                [&tasks.active, &tasks.standby].iter().any(|ids| contains_task(ids, "0", partition))
            });
            let zones: Vec<_> = hosts.map(|(id, _)| &members[id].tags).collect();
            assert!(zones.len() == 2 && zones[0] != zones[1], "task {partition}: {zones:?}");
        }
        assert_eq!(loads(&assignment), [(2, 2); 4]);
    }

    #[test]
    fn empty_group_gets_empty_assignment() {
        assert!(assign(&BTreeMap::new(), &specs(&[("0", 3, true)]), 2).is_empty());
    }
}
