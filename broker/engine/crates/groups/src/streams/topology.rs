//! Resolves a topology into partition counts for its internal topics and task counts for its
//! subtopologies.

use std::collections::{BTreeMap, BTreeSet};

use headrace_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use headrace_wire::messages::streams_group_topology_record::{Subtopology, TopicInfo};
use headrace_wire::messages::{streams_group_heartbeat as heartbeat, StreamsGroupTopologyValue};
use headrace_wire::{CollectOrdered, ErrorCode, Str};

use super::assignor::SubtopologySpec;
use crate::rejection::Rejection;
use crate::topics::Topics;

/// Heartbeat status codes. The values match Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// The member's topology is older than the group's.
    StaleTopology = 0,
    MissingSourceTopics = 1,
    /// Co-partitioned or internal topics have mismatched partition counts.
    IncorrectlyPartitioned = 2,
    MissingInternalTopics = 3,
    /// A member requested that the whole application shut down.
    ShutdownApplication = 4,
    /// The initial rebalance delay is running.
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

impl Status {
    pub(crate) fn with_detail(self, detail: impl Into<Str>) -> heartbeat::Status {
        heartbeat::Status { status_code: self as i8, status_detail: detail.into() }
    }
}

/// A topology resolved against the cluster's topics.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfiguredTopology {
    /// The subtopologies by ID; `None` if their task counts cannot be determined.
    pub(crate) specs: Option<BTreeMap<String, SubtopologySpec>>,
    /// The partition counts of internal topics.
    pub(crate) sizes: BTreeMap<String, i32>,
    /// Internal topics that do not exist yet.
    pub(crate) missing: Vec<CreatableTopic>,
    /// The reason that tasks cannot be assigned yet.
    pub(crate) problem: Option<(Status, String)>,
}

impl ConfiguredTopology {
    /// Whether tasks can be assigned.
    pub(crate) fn is_ready(&self) -> bool {
        self.problem.is_none()
    }
}

type Problem = (Status, String);

fn sources(subtopology: &Subtopology) -> impl Iterator<Item = &Str> {
    let repartition = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartition)
}

fn internal(topology: &StreamsGroupTopologyValue) -> impl Iterator<Item = &TopicInfo> {
    topology
        .subtopologies
        .iter()
        .flat_map(|s| s.repartition_source_topics.iter().chain(&s.state_changelog_topics))
}

/// Returns all source and internal topics.
pub(crate) fn required_topics(topology: &StreamsGroupTopologyValue) -> BTreeSet<&str> {
    let external = topology.subtopologies.iter().flat_map(|s| &s.source_topics);
    external.map(|name| &**name).chain(internal(topology).map(|topic| &*topic.name)).collect_set()
}

/// Returns the subtopology that consumes the topic.
pub(crate) fn subtopology_of<'t>(
    topology: &'t StreamsGroupTopologyValue,
    topic: &str,
) -> Option<&'t Subtopology> {
    topology.subtopologies.iter().find(|s| sources(s).any(|name| name == topic))
}

/// Returns a subtopology's source and repartition source topics.
pub(crate) fn sources_of<'t>(
    topology: &'t StreamsGroupTopologyValue,
    subtopology: &str,
) -> impl Iterator<Item = &'t Str> {
    let matching = topology.subtopologies.iter().find(|s| s.subtopology_id == *subtopology);
    matching.into_iter().flat_map(sources)
}

/// Resolves the topology against the cluster's topics.
///
/// # Errors
/// `STREAMS_INVALID_TOPOLOGY` if the topology is invalid regardless of which topics exist.
pub(crate) fn configure(
    topology: &StreamsGroupTopologyValue,
    topics: &dyn Topics,
) -> Result<ConfiguredTopology, Rejection> {
    if let Some(problem) = missing_sources(topology, topics) {
        return Ok(ConfiguredTopology { problem: Some(problem), ..ConfiguredTopology::default() });
    }
    let mut sizing = Sizing { topology, topics, sizes: BTreeMap::new() };
    sizing.size_repartition_topics()?;
    let problem = sizing.copartition().err().or_else(|| {
        sizing.size_changelogs();
        sizing.find_size_mismatch()
    });
    if problem.is_some() {
        return Ok(ConfiguredTopology { problem, ..ConfiguredTopology::default() });
    }
    let specs = topology.subtopologies.iter().map(|s| {
        let stateful = !s.state_changelog_topics.is_empty();
        (
            s.subtopology_id.to_string(),
            SubtopologySpec { tasks: sizing.largest_source(s), stateful },
        )
    });
    let specs = Some(specs.collect());
    let missing = sizing.missing();
    let names: Vec<&str> = missing.iter().map(|topic| &*topic.name).collect();
    let problem = (!names.is_empty()).then(|| {
        let message = format!("Internal topics are missing: [{}]", names.join(", "));
        (Status::MissingInternalTopics, message)
    });
    Ok(ConfiguredTopology { specs, sizes: sizing.sizes, missing, problem })
}

fn missing_sources(topology: &StreamsGroupTopologyValue, topics: &dyn Topics) -> Option<Problem> {
    let sources = topology.subtopologies.iter().flat_map(|s| &s.source_topics);
    let missing: BTreeSet<&str> =
        sources.map(|name| &**name).filter(|name| topics.find(name).is_none()).collect_set();
    let names: Vec<&str> = missing.into_iter().collect();
    (!names.is_empty()).then(|| {
        let message = format!("Source topics {} are missing.", names.join(", "));
        (Status::MissingSourceTopics, message)
    })
}

/// How to treat an upstream topic whose partition count is still unresolved.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnUnresolved {
    Wait,
    Ignore,
}

/// Checks that fixed-size repartition topics match their co-partitioned source topics.
fn check_fixed_sizes(fixed: &[&TopicInfo], size: i32) -> Result<(), Problem> {
    let Some(other) = fixed.iter().find(|topic| topic.partitions != size) else {
        return Ok(());
    };
    let message = format!(
        "Number of partitions [{}] of repartition topic [{}] doesn't match number of partitions \
         [{size}] of the source topic.",
        other.partitions, other.name
    );
    Err((Status::IncorrectlyPartitioned, message))
}

fn writes(subtopology: &Subtopology, topic: &str) -> bool {
    subtopology.repartition_sink_topics.iter().any(|name| name == topic)
}

struct Sizing<'a> {
    topology: &'a StreamsGroupTopologyValue,
    topics: &'a dyn Topics,
    /// The partition counts of the internal topics resolved so far.
    sizes: BTreeMap<String, i32>,
}

impl Sizing<'_> {
    /// Returns a topic's computed or actual partition count.
    fn size(&self, name: &str) -> Option<i32> {
        let actual = || self.topics.find(name).map(|metadata| metadata.partitions);
        self.sizes.get(name).copied().or_else(actual)
    }

    fn largest_source(&self, subtopology: &Subtopology) -> i32 {
        sources(subtopology).filter_map(|name| self.size(name)).max().unwrap_or(0)
    }

    /// Gives each unsized repartition topic the largest partition count among its producers'
    /// sources, which may themselves be repartition topics.
    fn size_repartition_topics(&mut self) -> Result<(), Rejection> {
        let topics = self.topology.subtopologies.iter().flat_map(|s| &s.repartition_source_topics);
        let mut unresolved: Vec<&str> = Vec::new();
        for topic in topics {
            match topic.partitions {
                0 => unresolved.push(&topic.name),
                size => {
                    self.sizes.insert(topic.name.to_string(), size);
                }
            }
        }
        // Resolve upstream topics first, following the client's subtopology order.
        unresolved
            .sort_by_key(|name| self.topology.subtopologies.iter().position(|s| writes(s, name)));
        while !unresolved.is_empty() {
            let unresolved_count = unresolved.len();
            self.size_next(&mut unresolved, OnUnresolved::Wait);
            // A foreign-key join forms a cycle; break it using the counts resolved so far.
            if unresolved.len() == unresolved_count {
                self.size_next(&mut unresolved, OnUnresolved::Ignore);
            }
            if unresolved.len() == unresolved_count {
                let message =
                    "Failed to compute the number of partitions of all repartition topics. \
                           There may be loops in the topology that cannot be resolved.";
                return Err(Rejection(ErrorCode::StreamsInvalidTopology, message.into()));
            }
        }
        Ok(())
    }

    /// Resolves the topics whose partition count can be derived. With `OnUnresolved::Ignore`,
    /// resolves only one, because that may unblock the others.
    fn size_next(&mut self, unresolved: &mut Vec<&str>, on_unresolved: OnUnresolved) {
        let pending: BTreeSet<&str> = unresolved.iter().copied().collect_set();
        let mut budget = if on_unresolved == OnUnresolved::Ignore { 1 } else { usize::MAX };
        unresolved.retain(|name| match self.size_by_writers(name, &pending, on_unresolved) {
            Some(size) if budget > 0 => {
                self.sizes.insert((*name).to_owned(), size);
                budget -= 1;
                false
            }
            _ => true,
        });
    }

    /// Derives a topic's partition count from the sources of its producers.
    fn size_by_writers(
        &self,
        name: &str,
        pending: &BTreeSet<&str>,
        on_unresolved: OnUnresolved,
    ) -> Option<i32> {
        let subtopologies = self.topology.subtopologies.iter();
        let writers = subtopologies.filter(|s| writes(s, name));
        let source_sizes = writers.flat_map(sources).map(|source| {
            let unresolved = pending.contains(&**source) && !self.sizes.contains_key(&**source);
            if unresolved {
                None
            } else {
                self.size(source)
            }
        });
        match on_unresolved {
            OnUnresolved::Wait => source_sizes.collect::<Option<Vec<i32>>>()?.into_iter().max(),
            OnUnresolved::Ignore => source_sizes.flatten().max(),
        }
    }

    /// Gives co-partitioned topics the same partition count. Prefers that of the external topics,
    /// then an explicitly configured count, then the largest.
    fn copartition(&mut self) -> Result<(), Problem> {
        for subtopology in &self.topology.subtopologies {
            for group in &subtopology.copartition_groups {
                let to_index = |index: &i16| usize::try_from(*index).ok();
                let external = group.source_topics.iter().filter_map(to_index);
                let external = external.filter_map(|index| subtopology.source_topics.get(index));
                let repartition = group.repartition_source_topics.iter().filter_map(to_index);
                let repartition = repartition
                    .filter_map(|index| subtopology.repartition_source_topics.get(index));
                let (fixed, unresolved): (Vec<_>, Vec<_>) =
                    repartition.partition(|topic| topic.partitions != 0);
                let size = self.common_size(external)?;
                if let Some(size) = size {
                    check_fixed_sizes(&fixed, size)?;
                }
                let size = match size {
                    None => self.common_size(fixed.iter().map(|topic| &topic.name))?,
                    external_size => external_size,
                };
                let size =
                    size.or_else(|| unresolved.iter().filter_map(|t| self.size(&t.name)).max());
                for topic in unresolved {
                    self.sizes.extend(size.map(|size| (topic.name.to_string(), size)));
                }
            }
        }
        Ok(())
    }

    fn common_size<'n>(
        &self,
        names: impl Iterator<Item = &'n Str>,
    ) -> Result<Option<i32>, Problem> {
        let sizes: BTreeMap<&str, i32> =
            names.filter_map(|name| Some((&**name, self.size(name)?))).collect_map();
        let mut distinct: Vec<i32> = sizes.values().copied().collect();
        distinct.dedup();
        if distinct.len() > 1 {
            let counts: Vec<String> = sizes.iter().map(|(name, n)| format!("{name}={n}")).collect();
            let message = format!(
                "Following topics do not have the same number of partitions: [{}]",
                counts.join(", ")
            );
            return Err((Status::IncorrectlyPartitioned, message));
        }
        Ok(distinct.first().copied())
    }

    fn size_changelogs(&mut self) {
        for subtopology in &self.topology.subtopologies {
            let size = self.largest_source(subtopology);
            let names = subtopology.state_changelog_topics.iter().map(|t| t.name.to_string());
            self.sizes.extend(names.map(|name| (name, size)));
        }
    }

    /// Finds an existing internal topic with the wrong partition count.
    fn find_size_mismatch(&self) -> Option<Problem> {
        let mismatch = |(name, size): (&String, &i32)| {
            let actual = self.topics.find(name)?.partitions;
            (actual != *size).then(|| {
                let message = format!(
                    "Existing topic {name} has different number of partitions: \
                     expected {size}, found {actual}"
                );
                (Status::IncorrectlyPartitioned, message)
            })
        };
        self.sizes.iter().find_map(mismatch)
    }

    fn missing(&self) -> Vec<CreatableTopic> {
        let absent =
            internal(self.topology).filter(|topic| self.topics.find(&topic.name).is_none());
        let by_name: BTreeMap<&str, &TopicInfo> = absent.map(|t| (&*t.name, t)).collect_map();
        let topics = by_name.into_values().map(|topic| CreatableTopic {
            name: topic.name.clone(),
            num_partitions: self.sizes.get(&*topic.name).copied().unwrap_or(-1),
            replication_factor: if topic.replication_factor == 0 {
                -1
            } else {
                topic.replication_factor
            },
            configs: topic
                .topic_configs
                .iter()
                .map(|config| CreatableTopicConfig {
                    name: config.key.clone(),
                    value: Some(config.value.clone()),
                })
                .collect(),
            ..CreatableTopic::default()
        });
        topics.collect()
    }
}
