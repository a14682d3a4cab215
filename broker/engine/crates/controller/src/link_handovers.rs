//! Records changes of owner.
//!
//! The owner of a topic changes in two phases. A command puts the topic into a transitional state,
//! in which its leaders hold writes. Each leader reports when its partition has drained, and the
//! last report completes the change. A switch back also waits for the release of every group.

use std::collections::BTreeSet;
use std::sync::Arc;

use headrace_wire::CollectOrdered;
use uuid::Uuid;

use super::command::{NewTopic, OwnershipChange, TopicRef};
use super::error::{reject, ControllerError, ErrorCode};
use super::links::{
    Checkpoint, Event, LinkMode, Mirror, MirrorState as S, Report, Takeover, Transition,
    OWNERS_SINCE_LEVEL,
};
use super::ownership::{access, topics};
use super::State;
use crate::image::{NodeId, Topic};

type Outcome = Result<(), ControllerError>;

fn refusal(topic: &str, reason: &str) -> ControllerError {
    let reason = format!("cannot change topic {topic:?}: {reason}");
    ControllerError::new(ErrorCode::POLICY_VIOLATION, reason)
}

impl State {
    pub(super) fn transition(
        &mut self,
        name: &str,
        names: Vec<String>,
        action: Transition,
    ) -> Outcome {
        let link = self.require_link(name)?;
        let mut changes = Vec::new();
        for topic in names {
            let topic = self.require_topic(&TopicRef::Name(topic))?;
            let mirror = topic.mirror.as_ref().filter(|mirror| mirror.link == name);
            let next = mirror.map_or(Err("it is not a mirror of this link".to_owned()), |mirror| {
                topics::next_state(link, mirror, action)
            });
            changes.push((next.map_err(|reason| refusal(&topic.name, &reason))?, topic));
        }
        let records_owners = self.records_owners();
        for (state, topic) in changes {
            self.change_mirror(&topic, |mirror| {
                if action == Transition::Failover && records_owners {
                    let has_forked = matches!(mirror.state, S::Rejoining | S::Diverged);
                    let abandoned = has_forked.then(|| "its failback was abandoned".to_owned());
                    mirror.doubt = mirror.error.take().or(abandoned);
                    // The logs still part where they did before the failback.
                    let forked = (0..).take(if has_forked { topic.partitions.len() } else { 0 });
                    mirror.forks =
                        forked.map(|i| (i, mirror.forks.remove(&i).unwrap_or_default())).collect();
                }
                (mirror.state, mirror.reverse) = (state, action == Transition::Switch);
                (mirror.error, mirror.notice) = (None, None);
                match action {
                    Transition::EndReverse if records_owners => mirror.reverse = true,
                    Transition::EndReverse => mirror.ends.clear(),
                    _ => {}
                }
            });
        }
        self.hand_over_access(name);
        Ok(())
    }

    pub(super) fn apply_reports(&mut self, reports: Vec<Report>) {
        let links = reports.into_iter().filter_map(|r| self.apply_report(r)).collect_set();
        links.iter().for_each(|link| self.hand_over_access(link));
    }

    /// Returns the link if the report has completed a transition.
    fn apply_report(&mut self, Report { topic_id, version, event }: Report) -> Option<String> {
        let mut topic = Topic::clone(self.image.topic_by_id(topic_id)?);
        let mirror = topic.mirror.as_mut()?;
        let before = match mirror.state {
            S::Switching => S::Mirroring,
            S::Returning => S::Reversed,
            other => other,
        };
        let is_draining = before != mirror.state || matches!(before, S::FailingOver | S::Rejoining);
        match event {
            Event::Unverified { partition, end } => {
                let stored = mirror.unverified.entry(partition).or_default();
                *stored = end.max(*stored);
            }
            Event::Verified { partition, end } => {
                mirror.unverified.retain(|index, stored| *index != partition || *stored > end);
            }
            _ if mirror.version != version => return None,
            Event::Checkpoints(checkpoints) => {
                for (partition, new) in checkpoints {
                    let stored = mirror.checkpoints.entry(partition).or_insert(new);
                    // A deposed leader can report late.
                    let rank = |c: &Checkpoint| (c.is_settled, c.common_end);
                    *stored = std::cmp::max_by_key(*stored, new, rank);
                }
            }
            Event::Forked { partition, fork } => {
                mirror.forks.entry(partition).or_insert(fork);
            }
            Event::Drained { partition, end } if is_draining => {
                let fork = mirror.forks.get(&partition).filter(|_| before == S::FailingOver);
                mirror.drained.insert(partition, fork.map_or(end, |fork| fork.end));
            }
            Event::Canceled(reason) if before != mirror.state => {
                self.change_mirror(&topic, |m| (m.state, m.notice) = (before, Some(reason)));
                return None;
            }
            Event::Failed(reason) if matches!(before, S::Mirroring | S::Reversed) => {
                self.change_mirror(&topic, |m| (m.state, m.error) = (before, Some(reason)));
                return None;
            }
            _ => return None,
        }
        self.image.put_topic(topic);
        self.complete_transition(topic_id)
    }

    /// Returns the link if nothing remained to be handed over.
    fn complete_transition(&mut self, topic_id: Uuid) -> Option<String> {
        let topic = Arc::clone(self.image.topic_by_id(topic_id)?);
        let name = &topic.mirror.as_ref()?.link;
        let state = topics::completed_state(self.image.links.get(name)?, &topic)?;
        let records_owners = self.records_owners();
        self.change_mirror(&topic, |mirror| {
            (mirror.state, mirror.ends) = (state, std::mem::take(&mut mirror.drained));
            mirror.records_group_owners = records_owners;
            if state == S::Mirroring {
                mirror.forks.clear();
            }
        });
        Some(name.clone())
    }

    /// Records the access that has changed hands with the link's topics.
    pub(super) fn hand_over_access(&mut self, name: &str) {
        let Some(link) = self.image.links.get(name).filter(|_| self.records_owners()) else {
            return;
        };
        let subjects = access::local_subjects(&self.image, name, link);
        if let Ok(link) = self.link_mut(name) {
            link.local_access = subjects;
        }
    }

    /// Updates the link of a topic that is being deleted.
    pub(super) fn forget_mirror(&mut self, topic: &Topic) {
        let Some(mirror) = topic.mirror.as_ref().filter(|_| self.records_owners()) else { return };
        let Ok(link) = self.link_mut(&mirror.link) else { return };
        for claim in link.groups.values_mut().filter(|claim| claim.topics.contains(&topic.id)) {
            Arc::make_mut(claim).topics.remove(&topic.id);
        }
        if !mirror.state.is_owned_by_source() {
            link.retired.insert(topic.name.to_string());
        }
    }

    pub(super) fn change_ownership(&mut self, name: &str, change: OwnershipChange) -> Outcome {
        self.check_level(OWNERS_SINCE_LEVEL)?;
        let link = self.require_link(name)?;
        match change {
            OwnershipChange::ClaimGroup { group, topics } => {
                let (topics, version) = (self.unchanged(topics), self.image.version);
                let is_mirror = |id: &Uuid| {
                    self.image.topic_by_id(*id).is_some_and(|t| t.active_mirror().is_some())
                };
                let is_standby = link.settings.mode == LinkMode::Standby;
                let on_standby: Vec<_> =
                    topics.iter().copied().filter(|id| is_standby && is_mirror(id)).collect();
                let claim = self.link_mut(name)?.groups.entry(group.into()).or_default();
                let claim = Arc::make_mut(claim);
                claim.version = version;
                claim.on_standby.retain(|topic| !topics.contains(topic));
                claim.on_standby.extend(on_standby);
                claim.topics.extend(topics);
            }
            OwnershipChange::ReleaseGroup { group, version, topics } => {
                // In a migration, the group can stay here and have its commits forwarded.
                let forgets = topics.is_empty() || link.settings.mode == LinkMode::Standby;
                let topics = self.unchanged(topics);
                let groups = &mut self.link_mut(name)?.groups;
                let claim = groups.get_mut(&*group).filter(|claim| claim.version == version);
                let Some(claim) = claim.map(Arc::make_mut) else { return Ok(()) };
                claim.topics.retain(|topic| !topics.contains(topic));
                claim.on_standby.retain(|topic| claim.topics.contains(topic));
                if forgets && claim.topics.is_empty() {
                    groups.remove(&*group);
                }
                topics.into_iter().for_each(|topic| drop(self.complete_transition(topic)));
            }
            OwnershipChange::ReleaseAccess(subjects) => {
                let allowed = BTreeSet::from_iter(access::returnable(&self.image, name, link, &[]));
                let link = self.link_mut(name)?;
                for subject in subjects.iter().filter(|subject| allowed.contains(*subject)) {
                    link.local_access.remove(subject);
                }
            }
            OwnershipChange::SetOmissions(omissions) => self.link_mut(name)?.omissions = omissions,
            OwnershipChange::Resync { replaces, topic, source_id, avoid } => {
                let before = self.image.clone();
                let outcome = self.resync(name, replaces, (topic, source_id), &avoid);
                return outcome.inspect_err(|_| self.image = before);
            }
            OwnershipChange::Rejoin { topics, copied } => self.rejoin(name, topics, copied)?,
        }
        Ok(())
    }

    fn unchanged(&self, topics: Vec<(Uuid, u64)>) -> BTreeSet<Uuid> {
        let current = |id| Some(self.image.topic_by_id(id)?.mirror.as_ref()?.version);
        let unchanged = topics.into_iter().filter(|&(id, version)| current(id) == Some(version));
        unchanged.map(|(id, _)| id).collect_set()
    }

    fn resync(
        &mut self,
        link: &str,
        replaces: Option<Uuid>,
        (new, source_id): (NewTopic, Uuid),
        avoid: &[NodeId],
    ) -> Outcome {
        let (name, mut generation) = (new.name.clone(), 0);
        if let Some(old) = self.image.topic(&name).cloned() {
            let is_copy =
                |m: &&Mirror| m.link == link && matches!(m.state, S::Mirroring | S::Diverged);
            let mirror = old.mirror.as_ref().filter(is_copy).filter(|_| replaces == Some(old.id));
            let owned = || refusal(&name, "only a topic that the source owns can be resynced");
            generation = mirror.ok_or_else(owned)?.generation;
            self.remove_topic(&old);
        }
        self.link_mut(link)?.retired.remove(&name);
        if let Some(error) = self.add_mirror(link, new, source_id, avoid).and_then(|r| r.error) {
            return Err(error);
        }
        let topic = self.require_topic(&TopicRef::Name(name))?;
        self.change_mirror(&topic, |mirror| mirror.generation = generation);
        Ok(())
    }

    fn rejoin(&mut self, name: &str, takeovers: Vec<Takeover>, copied: Vec<String>) -> Outcome {
        if self.require_link(name)?.settings.mode != LinkMode::Standby {
            let reason = format!("link {name:?} is not a standby link; choose another name");
            return reject(ErrorCode::POLICY_VIOLATION, reason);
        }
        let mut changes = Vec::new();
        for takeover in takeovers {
            let topic = self.require_topic(&TopicRef::Name(takeover.topic.clone()))?;
            let applied = takeover.applied_to(&topic).map_err(|why| refusal(&topic.name, &why))?;
            changes.extend(applied.map(|takeover| (topic, takeover)));
        }
        for (topic, Takeover { topic_id, generation, forks, doubt, .. }) in changes {
            self.forget_mirror(&topic);
            self.link_mut(name)?.retired.remove(&*topic.name);
            let own = topic.mirror.as_ref().map_or(0, |mirror| mirror.generation);
            let (state, generation) = (S::Rejoining, generation.max(own).saturating_add(1));
            let mirror =
                Mirror { state, generation, forks, doubt, ..self.new_mirror(name, topic_id) };
            self.image.put_topic(Topic { mirror: Some(mirror), ..Topic::clone(&topic) });
        }
        let link = self.link_mut(name)?;
        let copied = link.copied.drain(..).chain(copied).collect_set();
        (link.copied, link.paused) = (copied.into_iter().collect(), false);
        link.local_access.clear();
        Ok(())
    }
}
