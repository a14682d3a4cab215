//! The owner of a topic, and the offset up to which both clusters have the same records.

use crate::image::Topic;
use crate::links::{Fork, Link, Mirror, MirrorState as S, Takeover, Transition as T};

/// Returns the state in which an operator's action begins.
///
/// # Errors
/// Why the action is not possible.
pub fn next_state(link: &Link, mirror: &Mirror, action: T) -> Result<S, String> {
    let next = match (action, mirror.state) {
        (T::Failover, S::Mirroring | S::Switching | S::Rejoining | S::Diverged) => {
            return Ok(S::FailingOver)
        }
        (T::EndReverse, S::Reversed) => return Ok(S::Switched),
        (T::Switch | T::SwitchWithoutReverse, S::Mirroring) => S::Switching,
        (T::SwitchBack, S::Reversed) => S::Returning,
        (_, state) => return Err(format!("its state is {}", serde_json::json!(state))),
    };
    match &mirror.error {
        Some(error) => Err(format!("copying has stopped: {error}")),
        None if link.paused => Err("the link is paused; resume it first".to_owned()),
        None => Ok(next),
    }
}

/// Returns the state that ends a transition, once nothing remains to be handed over.
pub fn completed_state(link: &Link, topic: &Topic) -> Option<S> {
    let mirror = topic.mirror.as_ref().filter(|m| m.drained.len() == topic.partitions.len())?;
    let is_at_fork = |(index, end)| mirror.forks.get(index).map(|fork| &fork.end) == Some(end);
    match mirror.state {
        S::Switching if mirror.reverse => Some(S::Reversed),
        S::Switching => Some(S::Switched),
        S::Returning => link.groups_of(topic.id).next().is_none().then_some(S::Mirroring),
        S::FailingOver => Some(S::FailedOver),
        S::Rejoining if mirror.doubt.is_none() && mirror.drained.iter().all(is_at_fork) => {
            Some(S::Mirroring)
        }
        S::Rejoining => Some(S::Diverged),
        _ => None,
    }
}

/// Returns an offset up to which the source has the same records as a topic that has left it.
pub fn common_end(mirror: &Mirror, partition: i32) -> i64 {
    let at_change = mirror.ends.get(&partition).copied().unwrap_or(0);
    match (mirror.state, mirror.checkpoints.get(&partition)) {
        (S::FailingOver | S::FailedOver, _) => {
            mirror.forks.get(&partition).map_or(at_change, |fork| fork.end)
        }
        (_, Some(checkpoint)) if checkpoint.is_settled => checkpoint.common_end,
        (S::Switched, _) if !mirror.reverse => at_change,
        (_, checkpoint) => checkpoint.map_or(at_change, |c| c.common_end.max(at_change)),
    }
}

/// Returns whether copying has ended, and the logs have not been compared since.
pub fn is_unsettled(mirror: &Mirror, partition: i32) -> bool {
    let has_ended = match mirror.state {
        S::Reversed => mirror.error.is_some(),
        // Before feature level 4, ending the reverse copy erased the offsets of the switch.
        S::Switched if mirror.ends.is_empty() => true,
        S::Switched => mirror.reverse && mirror.ends.contains_key(&partition),
        S::FailedOver => mirror.forks.contains_key(&partition),
        _ => false,
    };
    has_ended && !mirror.checkpoints.get(&partition).is_some_and(|c| c.is_settled)
}

impl Takeover {
    /// Returns `None` unless the topic has left its source for good.
    pub fn of(topic: &Topic) -> Option<Takeover> {
        let mirror = topic.mirror.as_ref().filter(|mirror| mirror.state.is_final())?;
        let partitions = (0..).take(topic.partitions.len());
        let is_unknown =
            mirror.state == S::Switched && partitions.clone().any(|p| is_unsettled(mirror, p));
        let is_unverified = mirror.state == S::FailedOver && !mirror.unverified.is_empty();
        let unverified =
            || is_unverified.then(|| "its compaction gaps were not verified".to_owned());
        let doubt = mirror.doubt.clone().or_else(unverified);
        let copied = |index| Fork { end: common_end(mirror, index), aborted: Vec::new() };
        let fork = |index| mirror.forks.get(&index).cloned().unwrap_or_else(|| copied(index));
        let unknown = || is_unknown.then(|| "the end of the reverse copy is unknown".to_owned());
        Some(Takeover {
            topic: topic.name.to_string(),
            topic_id: topic.id,
            previous_id: mirror.source_id,
            generation: mirror.generation,
            forks: partitions.map(|index| (index, fork(index))).collect(),
            doubt: doubt.or_else(unknown),
        })
    }

    /// Returns the takeover as it applies to the previous owner's topic, or `None` if that has
    /// already rejoined.
    ///
    /// # Errors
    /// Why the topic must not become a mirror.
    pub fn applied_to(&self, topic: &Topic) -> Result<Option<Takeover>, String> {
        match &topic.mirror {
            Some(m) if matches!(m.state, S::Rejoining | S::Diverged) => {}
            Some(m) if m.source_id == self.topic_id && m.state.is_owned_by_source() => {
                return Ok(None)
            }
            Some(m) if m.source_id == self.topic_id && m.generation > self.generation => {
                return Err("this cluster has taken it over since; fail back the other".to_owned())
            }
            Some(m) if !m.state.is_final() => return Err(format!("link {:?} copies it", m.link)),
            _ => {}
        }
        let mut takeover = self.clone();
        if topic.id != self.previous_id {
            takeover.forks.values_mut().for_each(|fork| *fork = Fork::default());
            takeover.doubt = None;
        }
        Ok(Some(takeover))
    }
}
