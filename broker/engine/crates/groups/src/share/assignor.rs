//! The `simple` assignor for share groups.

use std::collections::{BTreeMap, BTreeSet};

use headrace_wire::CollectOrdered;
use uuid::Uuid;

/// Partitions by topic.
pub type Assignment = BTreeMap<Uuid, Vec<i32>>;

/// Assigns the partitions of subscribed topics to the members of a share group.
///
/// For each topic, every partition gets at least one subscriber and every subscriber at least one
/// partition, with counts differing by at most one. The starting member rotates between topics, so
/// that small topics do not all land on the same member.
pub fn assign(
    members: &BTreeMap<&str, &BTreeSet<String>>,
    topics: &dyn Fn(&str) -> Option<(Uuid, i32)>,
) -> BTreeMap<String, Assignment> {
    let mut assignments: BTreeMap<String, Assignment> =
        members.keys().map(|member| ((*member).to_owned(), Assignment::new())).collect_map();
    let names: BTreeSet<&String> = members.values().copied().flatten().collect_set();
    let mut rotation = 0;
    for name in names {
        let Some((topic, partitions)) = topics(name) else { continue };
        let subscribers: Vec<&str> = members
            .iter()
            .filter(|(_, subscription)| subscription.contains(name))
            .map(|(id, _)| *id)
            .collect();
        let partitions = usize::try_from(partitions).unwrap_or(0);
        if partitions == 0 || subscribers.is_empty() {
            continue;
        }
        for slot in 0..partitions.max(subscribers.len()) {
            let subscriber = subscribers[(rotation + slot) % subscribers.len()];
            let partition = i32::try_from(slot % partitions).unwrap_or(0);
            let topics = assignments.entry(subscriber.to_owned()).or_default();
            topics.entry(topic).or_default().push(partition);
        }
        rotation += partitions;
    }
    for partitions in assignments.values_mut().flat_map(BTreeMap::values_mut) {
        partitions.sort_unstable();
    }
    assignments
}
