//! The server-side assignors, `uniform` and `range`. Both are sticky and, as in Apache Kafka since
//! 4.0, not rack-aware.

use std::collections::{BTreeMap, BTreeSet};

use headrace_wire::CollectOrdered;
use uuid::Uuid;

use super::member::Partitions;

/// The assignor's input for one member.
pub(crate) struct MemberSpec {
    /// The subscribed topics that exist.
    pub(crate) topics: BTreeSet<Uuid>,
    /// The previous target assignment.
    pub(crate) previous: Partitions,
}

/// Members by ID. A static member keeps its target when its ID changes.
pub(crate) type MemberSpecs = BTreeMap<String, MemberSpec>;

pub(crate) type PartitionCounts = BTreeMap<Uuid, i32>;

/// Computes every member's target assignment.
pub(crate) fn assign(
    assignor: &str,
    candidates: &MemberSpecs,
    counts: &PartitionCounts,
) -> BTreeMap<String, Partitions> {
    let mut targets = match assignor {
        "range" => range(candidates, counts),
        _ => uniform(candidates, counts),
    };
    for id in candidates.keys() {
        targets.entry(id.clone()).or_default();
    }
    targets
}

/// Returns the subscribers of each topic, sorted by member ID.
fn subscribers<'a>(candidates: &'a MemberSpecs) -> BTreeMap<Uuid, Vec<&'a str>> {
    let mut subscribers: BTreeMap<Uuid, Vec<&'a str>> = BTreeMap::new();
    for (id, candidate) in candidates {
        for topic in &candidate.topics {
            subscribers.entry(*topic).or_default().push(id);
        }
    }
    subscribers
}

/// Assigns each topic in contiguous ranges, so that equal partition numbers of co-partitioned
/// topics go to the same member.
fn range(candidates: &MemberSpecs, counts: &PartitionCounts) -> BTreeMap<String, Partitions> {
    let mut targets: BTreeMap<String, Partitions> = BTreeMap::new();
    // Topics with the same size and subscribers follow the first of them, whatever they had before.
    let mut models: BTreeMap<(usize, Vec<&str>), Uuid> = BTreeMap::new();
    let mut topics = Vec::from_iter(subscribers(candidates));
    topics.sort_by_cached_key(|(id, _)| !candidates.values().any(|c| c.previous.contains_key(id)));
    for (topic, members) in topics {
        let count = counts.get(&topic).copied().unwrap_or(0).max(0).unsigned_abs() as usize;
        let model = *models.entry((count, members.clone())).or_insert(topic);
        let (quota, mut extra) = (count / members.len(), count % members.len());
        let mut unassigned: BTreeSet<i32> = (0..).take(count).collect_set();
        let mut unfilled = Vec::new();
        for member in members {
            let previous = candidates.get(member).and_then(|c| c.previous.get(&model));
            let mut kept: BTreeSet<i32> = previous
                .into_iter()
                .flatten()
                .copied()
                .filter(|p| unassigned.contains(p))
                .collect_set();
            let capacity = quota + usize::from(kept.len() > quota && extra > 0);
            extra -= capacity - quota;
            while kept.len() > capacity {
                kept.pop_last();
            }
            unassigned.retain(|partition| !kept.contains(partition));
            if capacity == quota {
                unfilled.push((member, quota - kept.len()));
            }
            targets.entry(member.to_owned()).or_default().insert(topic, kept);
        }
        for (member, missing) in unfilled {
            let missing = missing + usize::from(extra > 0);
            extra = extra.saturating_sub(1);
            let target = targets.entry(member.to_owned()).or_default().entry(topic).or_default();
            target.extend(std::iter::from_fn(|| unassigned.pop_first()).take(missing));
        }
    }
    for target in targets.values_mut() {
        target.retain(|_, partitions| !partitions.is_empty());
    }
    targets
}

/// Balances partitions across all topics as evenly as subscriptions allow. Keeps existing
/// assignments, gives the rest to the least loaded members, then evens out the load.
fn uniform(candidates: &MemberSpecs, counts: &PartitionCounts) -> BTreeMap<String, Partitions> {
    let subscribers = subscribers(candidates);
    let total: usize = subscribers.keys().map(|id| counts.get(id).map_or(0, |n| *n as usize)).sum();
    let homogeneous = subscribers.values().all(|members| members.len() == candidates.len());
    let mut builder = AssignmentBuilder::new(candidates, homogeneous.then_some(total));
    let mut unassigned: Vec<(Uuid, i32)> = Vec::new();
    for (topic, members) in &subscribers {
        for partition in 0..counts.get(topic).copied().unwrap_or(0) {
            if !builder.keep(candidates, members, (*topic, partition)) {
                unassigned.push((*topic, partition));
            }
        }
    }
    // Assign the most constrained partitions (fewest subscribers) first.
    unassigned.sort_by_key(|(topic, partition)| (subscribers[topic].len(), *partition, *topic));
    for topic_partition in unassigned {
        builder.assign_to_least_loaded(&subscribers[&topic_partition.0], topic_partition);
    }
    builder.balance(&subscribers);
    builder.targets()
}

struct AssignmentBuilder {
    owners: BTreeMap<(Uuid, i32), String>,
    loads: BTreeMap<String, usize>,
    /// The most partitions each member may keep. Set only if all subscriptions are identical.
    quotas: BTreeMap<String, usize>,
}

impl AssignmentBuilder {
    fn new(candidates: &MemberSpecs, even_total: Option<usize>) -> Self {
        let loads = candidates.keys().map(|id| (id.clone(), 0)).collect_map();
        let mut quotas = BTreeMap::new();
        if let Some(total) = even_total.filter(|_| !candidates.is_empty()) {
            let (base_quota, extra) = (total / candidates.len(), total % candidates.len());
            // The most loaded members keep the extra partitions, which minimizes movement.
            let mut ids: Vec<&String> = candidates.keys().collect();
            let previous_load = |id: &String| -> usize {
                let previous = candidates.get(id).map(|c| &c.previous);
                previous.into_iter().flatten().map(|(_, partitions)| partitions.len()).sum()
            };
            ids.sort_by_key(|id| std::cmp::Reverse(previous_load(id)));
            for (rank, id) in ids.into_iter().enumerate() {
                quotas.insert(id.clone(), base_quota + usize::from(rank < extra));
            }
        }
        AssignmentBuilder { owners: BTreeMap::new(), loads, quotas }
    }

    /// Keeps a partition with its previous owner if the quota allows.
    fn keep(
        &mut self,
        candidates: &MemberSpecs,
        members: &[&str],
        topic_partition: (Uuid, i32),
    ) -> bool {
        let was_owner = |id: &&&str| {
            let previous = candidates.get(**id).and_then(|c| c.previous.get(&topic_partition.0));
            previous.is_some_and(|partitions| partitions.contains(&topic_partition.1))
        };
        let Some(owner) = members.iter().find(was_owner) else { return false };
        let load = self.loads.get(*owner).copied().unwrap_or(0);
        if self.quotas.get(*owner).is_some_and(|quota| load >= *quota) {
            return false;
        }
        self.assign(owner, topic_partition);
        true
    }

    fn assign(&mut self, id: &str, topic_partition: (Uuid, i32)) {
        if let Some(previous) = self.owners.insert(topic_partition, id.to_owned()) {
            *self.loads.entry(previous).or_default() -= 1;
        }
        *self.loads.entry(id.to_owned()).or_default() += 1;
    }

    fn load(&self, id: &str) -> usize {
        self.loads.get(id).copied().unwrap_or(0)
    }

    fn assign_to_least_loaded(&mut self, members: &[&str], topic_partition: (Uuid, i32)) {
        if let Some(id) = members.iter().min_by_key(|id| self.load(id)) {
            self.assign(id, topic_partition);
        }
    }

    /// Moves partitions until no move improves the balance. Terminates because each move reduces
    /// the sum of squared loads.
    fn balance(&mut self, subscribers: &BTreeMap<Uuid, Vec<&str>>) {
        let mut moved = true;
        while moved {
            moved = false;
            let topic_partitions: Vec<(Uuid, i32)> = self.owners.keys().copied().collect();
            for topic_partition in topic_partitions {
                let load = self.load(&self.owners[&topic_partition]);
                let least_loaded =
                    subscribers[&topic_partition.0].iter().min_by_key(|id| self.load(id)).copied();
                if let Some(other) = least_loaded.filter(|id| self.load(id) + 1 < load) {
                    self.assign(other, topic_partition);
                    moved = true;
                }
            }
        }
    }

    fn targets(self) -> BTreeMap<String, Partitions> {
        let mut targets: BTreeMap<String, Partitions> = BTreeMap::new();
        for ((topic, partition), id) in self.owners {
            targets.entry(id).or_default().entry(topic).or_default().insert(partition);
        }
        targets
    }
}
