//! Topic creation, expansion and deletion.

use std::sync::Arc;

use uuid::Uuid;

use super::command::{
    Assignment, ControllerReply, NewPartitions, NewTopic, TopicRef, TopicResult,
    MAX_PARTITIONS_PER_COMMAND,
};
use super::error::{reject, ControllerError, ErrorCode};
use super::placement::{check_replicas, Placer};
use super::properties::{describe_topic, Layers, Overrides, Scope, TopicConfig};
use super::{names, State};
use crate::image::{GroupOwner, NodeId, Partition, Topic, HEALING_SINCE_LEVEL};

type Replicas = Vec<Vec<NodeId>>;

impl State {
    pub(super) fn create_topics(
        &mut self,
        topics: Vec<NewTopic>,
        validate_only: bool,
        avoid: &[NodeId],
    ) -> ControllerReply {
        ControllerReply::Topics(self.add_topics(topics, validate_only, avoid, false))
    }

    /// A topic that `is_restored` may be tiered before the cluster has a bucket.
    pub(super) fn add_topics(
        &mut self,
        topics: Vec<NewTopic>,
        validate_only: bool,
        avoid: &[NodeId],
        is_restored: bool,
    ) -> Vec<TopicResult> {
        let mut placer = Placer::new(&self.image, avoid);
        let mut budget = MAX_PARTITIONS_PER_COMMAND;
        let results = topics.iter().map(|new| {
            let name = &new.name;
            let planned = if topics.iter().filter(|other| other.name == *name).count() > 1 {
                let reason = format!("topic '{name}' appears twice in the request");
                reject(ErrorCode::INVALID_REQUEST, reason)
            } else {
                self.plan_topic((new, is_restored), &mut placer, &mut budget)
            };
            match planned {
                Ok((overrides, replicas)) => {
                    self.add_topic(new, overrides, replicas, validate_only)
                }
                Err(error) => TopicResult::rejected(name, Uuid::nil(), error),
            }
        });
        results.collect()
    }

    fn plan_topic(
        &self,
        (new, is_restored): (&NewTopic, bool),
        placer: &mut Placer,
        budget: &mut usize,
    ) -> Result<(Overrides, Replicas), ControllerError> {
        names::check(&new.name)?;
        self.check_name_is_free(new)?;
        let overrides = self.checked_overrides(new)?;
        self.check_tiering(&new.name, &Overrides::new(), &overrides, is_restored)?;
        let replicas = if new.assignments.is_empty() {
            let (partitions, factor) = self.resolve_counts(new)?;
            charge_budget(budget, partitions)?;
            let factor = placer.check_factor(factor)?;
            placer.begin_topic(std::iter::empty());
            let place = |p: usize| placer.place(p, self.image.next_group + p as u64, factor);
            (0..partitions).map(place).collect()
        } else {
            if new.partitions != -1 || new.replication_factor != -1 {
                return reject(
                    ErrorCode::INVALID_REQUEST,
                    "specify either replica assignments or a partition count and replication \
                     factor, not both",
                );
            }
            charge_budget(budget, new.assignments.len())?;
            self.check_assignments(&new.assignments)?
        };
        Ok((overrides, replicas))
    }

    fn check_name_is_free(&self, new: &NewTopic) -> Result<(), ControllerError> {
        if self.image.topic(&new.name).is_some() {
            return reject(
                ErrorCode::TOPIC_ALREADY_EXISTS,
                format!("topic '{}' already exists", new.name),
            );
        }
        if let Some(other) = self.image.topics().find(|t| names::collides(&t.name, &new.name)) {
            return reject(
                ErrorCode::INVALID_TOPIC_EXCEPTION,
                format!(
                    "topic '{}' collides with '{}': '.' and '_' are indistinguishable in metric \
                     names",
                    new.name, other.name
                ),
            );
        }
        if new.topic_id.is_nil() || self.image.topic_by_id(new.topic_id).is_some() {
            return reject(ErrorCode::INVALID_REQUEST, "the topic ID is nil or already in use");
        }
        Ok(())
    }

    /// Returns the partition count and replication factor, with defaults applied.
    fn resolve_counts(&self, new: &NewTopic) -> Result<(usize, i16), ControllerError> {
        let cluster = self.image.cluster();
        let (partitions, factor) = match new.name.as_str() {
            names::CONSUMER_OFFSETS => {
                (cluster.offsets_topic_partitions, cluster.offsets_topic_replication_factor)
            }
            names::TRANSACTION_STATE => {
                (cluster.transaction_topic_partitions, cluster.transaction_topic_replication_factor)
            }
            names::SHARE_GROUP_STATE => {
                (cluster.share_topic_partitions, cluster.share_topic_replication_factor)
            }
            _ => (cluster.num_partitions, cluster.default_replication_factor),
        };
        let factor = match new.replication_factor {
            -1 if names::is_internal(&new.name) => self.image.capped_factor(factor),
            -1 => factor,
            requested => requested,
        };
        let partitions = if new.partitions == -1 { partitions } else { new.partitions };
        match usize::try_from(partitions) {
            Ok(n) if n > 0 => Ok((n, factor)),
            _ => reject(
                ErrorCode::INVALID_PARTITIONS,
                format!("the number of partitions must be at least 1, not {partitions}"),
            ),
        }
    }

    fn check_assignments(&self, assignments: &[Assignment]) -> Result<Replicas, ControllerError> {
        let mut sorted: Vec<&Assignment> = assignments.iter().collect();
        sorted.sort_by_key(|a| a.partition);
        for (index, assignment) in sorted.iter().enumerate() {
            if usize::try_from(assignment.partition) != Ok(index) {
                return reject(
                    ErrorCode::INVALID_REPLICA_ASSIGNMENT,
                    "assigned partitions must be numbered consecutively from 0",
                );
            }
            check_replicas(&self.image, &assignment.replicas, 0)?;
            if assignment.replicas.len() != sorted[0].replicas.len() {
                return reject(
                    ErrorCode::INVALID_REPLICA_ASSIGNMENT,
                    "every partition must have the same number of replicas",
                );
            }
        }
        Ok(sorted.into_iter().map(|a| a.replicas.clone()).collect())
    }

    fn add_topic(
        &mut self,
        new: &NewTopic,
        overrides: Overrides,
        replicas: Replicas,
        validate_only: bool,
    ) -> TopicResult {
        let id = new.topic_id;
        let layers = Layers::cluster(&self.image.cluster.overrides);
        let mut result = TopicResult {
            name: new.name.clone(),
            topic_id: id,
            partitions: i32::try_from(replicas.len()).unwrap_or(i32::MAX),
            replication_factor: factor_of(&replicas),
            configs: describe_topic(&overrides, layers, replicas.first().map_or(1, Vec::len)),
            ..TopicResult::default()
        };
        if validate_only {
            return result;
        }
        let name: Arc<str> = Arc::from(&*new.name);
        let topic = Topic {
            name: name.clone(),
            id,
            internal: names::is_internal(&name),
            partitions: Vec::new(),
            config: TopicConfig::effective(&overrides, &self.image.local_config.overrides),
            overrides,
            mirror: None,
            was_mirror: false,
            restore: None,
            initial_term: new.initial_term,
        };
        Arc::make_mut(&mut self.image.ids).insert(id, name);
        result.groups = self.append_partitions(topic, replicas, !new.assignments.is_empty());
        result
    }

    /// Appends partitions with new group IDs to `topic` and stores it.
    fn append_partitions(
        &mut self,
        mut topic: Topic,
        placement: Replicas,
        manually_assigned: bool,
    ) -> Vec<u64> {
        let owners = Arc::make_mut(&mut self.image.groups);
        let mut groups = Vec::with_capacity(placement.len());
        for replicas in placement {
            let group = self.image.next_group;
            self.image.next_group += 1;
            let partition = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
            owners.insert(group, GroupOwner { topic: topic.name.clone(), partition });
            topic
                .partitions
                .push(Partition { manually_assigned, ..Partition::new(group, replicas) });
            groups.push(group);
        }
        self.image.put_topic(topic);
        groups
    }

    pub(super) fn create_partitions(
        &mut self,
        topics: Vec<NewPartitions>,
        validate_only: bool,
        avoid: &[NodeId],
    ) -> ControllerReply {
        let mut placer = Placer::new(&self.image, avoid);
        let mut budget = MAX_PARTITIONS_PER_COMMAND;
        let results = topics.into_iter().map(|request| {
            let planned = self.plan_new_partitions(&request, &mut placer, &mut budget);
            let (topic, replicas) = match planned {
                Ok(planned) => planned,
                Err(error) => return TopicResult::rejected(request.name, Uuid::nil(), error),
            };
            let mut result = TopicResult {
                name: request.name,
                topic_id: topic.id,
                partitions: request.total,
                replication_factor: factor_of(&replicas),
                ..TopicResult::default()
            };
            if !validate_only {
                let is_manual = !request.assignments.is_empty();
                result.groups = self.append_partitions((*topic).clone(), replicas, is_manual);
            }
            result
        });
        ControllerReply::Topics(results.collect())
    }

    fn plan_new_partitions(
        &self,
        request: &NewPartitions,
        placer: &mut Placer,
        budget: &mut usize,
    ) -> Result<(Arc<Topic>, Replicas), ControllerError> {
        let topic = self.require_topic(&TopicRef::Name(request.name.clone()))?;
        let current = topic.partitions.len();
        if topic.internal {
            // Keys are hashed to partitions: growing would orphan what is stored.
            return reject(
                ErrorCode::INVALID_PARTITIONS,
                format!("cannot add partitions to internal topic '{}'", topic.name),
            );
        }
        if let Some(mirror) = topic.mirror.as_ref().filter(|mirror| !mirror.state.is_final()) {
            let (name, link) = (&topic.name, &mirror.link);
            let reason = match mirror.state.is_owned_locally() {
                true => format!(
                    "the source of link '{link}' follows topic '{name}'; first run: headrace link \
                     end-reverse {link} --topic {name}"
                ),
                false => format!(
                    "topic '{name}' is mirrored by link '{link}'; add partitions at the source"
                ),
            };
            return reject(ErrorCode::POLICY_VIOLATION, reason);
        }
        let added = match usize::try_from(request.total) {
            Ok(total) if total > current => total - current,
            _ => {
                return reject(
                    ErrorCode::INVALID_PARTITIONS,
                    format!(
                        "topic '{}' has {current} partitions; the new total must be larger, \
                         not {}",
                        topic.name, request.total
                    ),
                );
            }
        };
        charge_budget(budget, added)?;
        let factor = topic.partitions.first().map_or(1, |p| match self.image.feature_level {
            // Earlier releases also count the replicas that a reassignment removes.
            ..HEALING_SINCE_LEVEL => p.replicas.len(),
            _ => p.target().len(),
        });
        if request.assignments.is_empty() {
            let factor = placer.check_factor(i16::try_from(factor).unwrap_or(i16::MAX))?;
            placer.begin_topic(topic.partitions.iter().map(|p| &p.replicas));
            let first = self.image.next_group;
            let place = |p: usize| placer.place(current + p, first + p as u64, factor);
            return Ok((topic, (0..added).map(place).collect()));
        }
        if request.assignments.len() != added {
            return reject(
                ErrorCode::INVALID_REPLICA_ASSIGNMENT,
                format!(
                    "adding {added} partitions, but got {} assignments",
                    request.assignments.len()
                ),
            );
        }
        for replicas in &request.assignments {
            check_replicas(&self.image, replicas, factor)?;
            if replicas.len() != factor {
                return reject(
                    ErrorCode::INVALID_REPLICA_ASSIGNMENT,
                    format!("topic '{}' has replication factor {factor}", topic.name),
                );
            }
        }
        Ok((topic, request.assignments.clone()))
    }

    pub(super) fn delete_topics(&mut self, topics: &[TopicRef]) -> ControllerReply {
        let results = topics
            .iter()
            .map(|topic_ref| match self.delete_topic(topic_ref) {
                Ok(topic) => TopicResult {
                    name: topic.name.to_string(),
                    topic_id: topic.id,
                    partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
                    groups: topic.partitions.iter().map(|p| p.group).collect(),
                    ..TopicResult::default()
                },
                Err(error) => match topic_ref {
                    TopicRef::Name(name) => TopicResult::rejected(name, Uuid::nil(), error),
                    TopicRef::Id(id) => TopicResult::rejected("", *id, error),
                },
            })
            .collect();
        ControllerReply::Topics(results)
    }

    fn delete_topic(&mut self, topic_ref: &TopicRef) -> Result<Arc<Topic>, ControllerError> {
        let topic = self.require_topic(topic_ref)?;
        if !self.image.cluster().delete_topic {
            return reject(
                ErrorCode::TOPIC_DELETION_DISABLED,
                "topics cannot be deleted while delete.topic.enable is false",
            );
        }
        if topic.internal {
            return reject(
                ErrorCode::INVALID_REQUEST,
                format!("'{}' is internal and cannot be deleted", topic.name),
            );
        }
        self.remove_topic(&topic);
        Ok(topic)
    }

    pub(super) fn remove_topic(&mut self, topic: &Topic) {
        self.forget_mirror(topic);
        Arc::make_mut(&mut self.image.topics).remove(&topic.name);
        Arc::make_mut(&mut self.image.ids).remove(&topic.id);
        let owners = Arc::make_mut(&mut self.image.groups);
        for partition in &topic.partitions {
            owners.remove(&partition.group);
        }
    }

    pub(super) fn require_topic(
        &self,
        topic_ref: &TopicRef,
    ) -> Result<Arc<Topic>, ControllerError> {
        let (topic, code, label) = match topic_ref {
            TopicRef::Name(name) => (
                self.image.topic(name),
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                format!("topic '{}'", name.escape_debug()),
            ),
            TopicRef::Id(id) => (
                self.image.topic_by_id(*id),
                ErrorCode::UNKNOWN_TOPIC_ID,
                format!("topic with id {id}"),
            ),
        };
        topic.cloned().ok_or_else(|| ControllerError::new(code, format!("{label} not found")))
    }

    fn checked_overrides(&self, new: &NewTopic) -> Result<Overrides, ControllerError> {
        let level = self.image.feature_level;
        let mut overrides = Overrides::new();
        for (key, value) in &new.configs {
            let Some(value) = value else {
                return reject(ErrorCode::INVALID_CONFIG, format!("property '{key}' has no value"));
            };
            let value = Scope::Topic.check(level, key, value)?;
            if overrides.insert(key.clone(), value).is_some() {
                return reject(ErrorCode::INVALID_CONFIG, format!("property '{key}' is set twice"));
            }
        }
        names::check_overrides(&new.name, &overrides)?;
        Scope::Topic.check_consistency(level, &overrides, &self.image.cluster.overrides)?;
        Ok(overrides)
    }
}

fn charge_budget(budget: &mut usize, partitions: usize) -> Result<(), ControllerError> {
    if partitions > *budget {
        let reason = format!(
            "a request can create at most {MAX_PARTITIONS_PER_COMMAND} partitions; split it into \
             several requests"
        );
        return reject(ErrorCode::POLICY_VIOLATION, reason);
    }
    *budget -= partitions;
    Ok(())
}

fn factor_of(replicas: &Replicas) -> i16 {
    replicas.first().and_then(|r| i16::try_from(r.len()).ok()).unwrap_or(-1)
}
