//! The owner of a group's offsets in one topic.
//!
//! They belong to the source until the group is used here and this cluster *claims* them, after a
//! last copy. It *releases* them only when the source has them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::image::Topic;
use crate::links::{Link, LinkMode, Mirror, MirrorState as S};

/// A committed offset and its metadata, or a share group's start offset.
pub type Commit = (i64, String);
/// By partition.
pub type Offsets = BTreeMap<i32, Commit>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The source, to which commits are forwarded.
    Forwarded,
    /// The source, until this cluster claims them.
    Source,
    Local,
    /// No client can use them, because they are changing hands or the logs differ.
    Frozen,
}

/// Share groups and data transforms cannot forward their progress.
pub fn owner(link: &Link, topic: &Topic, group: &str, can_forward: bool) -> Owner {
    let Some(mirror) = &topic.mirror else { return Owner::Local };
    match mirror.state {
        S::FailingOver | S::FailedOver => Owner::Local,
        S::Returning | S::Rejoining | S::Diverged => Owner::Frozen,
        S::Mirroring | S::Switching if can_forward && link.settings.mode == LinkMode::Migration => {
            mirror.error.as_ref().map_or(Owner::Forwarded, |_| Owner::Frozen)
        }
        _ if link.has_claimed(group, topic.id) => Owner::Local,
        _ => Owner::Source,
    }
}

/// Returns whether a group may use the topic in only one cluster at a time. Any group may read a
/// standby's mirror.
pub fn is_exclusive(link: &Link, mirror: &Mirror) -> bool {
    match mirror.state {
        S::Mirroring | S::Switching => link.settings.mode == LinkMode::Migration,
        S::Reversed | S::Returning | S::Switched => !link.paused,
        S::FailingOver | S::FailedOver | S::Rejoining | S::Diverged => false,
    }
}

/// Returns whether the link may copy any group's offsets in the topic.
pub fn is_copied(mirror: &Mirror) -> bool {
    match mirror.state {
        S::Mirroring | S::Switching => mirror.error.is_none(),
        S::Reversed | S::Returning => true,
        // Otherwise, nothing shows yet where the logs part.
        S::Switched => !(mirror.ends.is_empty() && mirror.checkpoints.is_empty()),
        S::FailingOver | S::FailedOver | S::Rejoining | S::Diverged => false,
    }
}

/// Returns whether offsets that the source lacks are deleted here too.
///
/// To the source, a group that runs here is empty, so its offsets expire there. After the switch, a
/// cleanup of the old cluster must not reach this one.
pub fn follows_deletions(link: &Link, topic: &Topic, group: &str) -> bool {
    let follows = |m: &Mirror| m.state.is_owned_by_source() && m.records_group_owners;
    topic.mirror.as_ref().is_some_and(follows) && !link.groups.contains_key(group)
}

/// What both clusters report about a group and a topic.
#[derive(Clone, Copy, Debug)]
pub struct Observation<'a> {
    pub local: &'a Offsets,
    pub source: &'a Offsets,
    /// The local and the source's offsets after the last copy, if this node has made it.
    pub previous: Option<&'a (Offsets, Offsets)>,
    pub has_local_members: bool,
    pub has_source_members: bool,
    /// A client here is waiting for a claim.
    pub is_requested: bool,
    pub is_share_group: bool,
    /// The topic is about to be switched back, which is quicker if idle groups have returned.
    pub is_due_to_return: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    FromSource,
    ToSource,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handover {
    Claim,
    Release,
}

/// A copy, followed by a change of owner.
pub type Step = (Option<Direction>, Option<Handover>);

fn is_ahead(offsets: &Offsets, other: &Offsets) -> bool {
    offsets.iter().any(|(index, (offset, _))| other.get(index).is_none_or(|(o, _)| offset > o))
}

pub fn next_step(link: &Link, topic: &Topic, group: &str, seen: Observation<'_>) -> Step {
    let Some(mirror) = topic.mirror.as_ref().filter(|mirror| is_copied(mirror)) else {
        return (None, seen.is_requested.then_some(Handover::Claim));
    };
    if link.groups.get(group).is_some_and(|claim| claim.on_standby.contains(&topic.id)) {
        return (None, handover_of_reader(mirror, seen));
    }
    if link.has_claimed(group, topic.id) {
        return step_as_owner(link, mirror, seen);
    }
    let owner = owner(link, topic, group, !seen.is_share_group && !seen.is_requested);
    let may_claim =
        owner == Owner::Source && !(seen.has_source_members && is_exclusive(link, mirror));
    let is_used = seen.is_requested || seen.has_local_members;
    let claim = (may_claim && is_used).then_some(Handover::Claim);
    let has_left = !mirror.state.is_owned_by_source();
    if !mirror.records_group_owners {
        // Only its progress shows that a group moved before owners were recorded.
        let has_moved = (seen.has_local_members && owner != Owner::Forwarded)
            || (has_left && !seen.has_source_members && is_ahead(seen.local, seen.source));
        if has_moved {
            let claim = may_claim.then_some(Handover::Claim);
            return (step_as_owner(link, mirror, seen).0, claim);
        }
    }
    match has_left && seen.source.is_empty() && !seen.local.is_empty() {
        true => (None, may_claim.then_some(Handover::Claim)),
        false => (Some(Direction::FromSource), claim),
    }
}

/// A group that has read a standby's mirror yields to the source's group of the same name.
fn handover_of_reader(mirror: &Mirror, seen: Observation<'_>) -> Option<Handover> {
    let is_idle = !(seen.has_local_members || seen.is_requested);
    match mirror.state {
        _ if seen.source.is_empty() => None,
        S::Mirroring | S::Switching => is_idle.then_some(Handover::Release),
        S::Reversed if is_idle && is_ahead(seen.source, seen.local) => Some(Handover::Release),
        S::Reversed => Some(Handover::Claim),
        _ => None,
    }
}

fn step_as_owner(link: &Link, mirror: &Mirror, seen: Observation<'_>) -> Step {
    let is_followed = match mirror.state {
        S::Reversed | S::Returning => true,
        S::Mirroring | S::Switching => seen.is_share_group && is_exclusive(link, mirror),
        _ => return (None, None),
    };
    // If the source follows, it is also ahead after a reset here.
    let has_changed =
        |(local, source): &(Offsets, Offsets)| local == seen.local && is_ahead(seen.source, source);
    let has_advanced = is_ahead(seen.source, seen.local)
        && (!is_followed || seen.previous.is_some_and(has_changed));
    let has_moved_back = (seen.has_source_members || has_advanced)
        && !(seen.has_local_members || seen.is_requested)
        && !is_ahead(seen.local, seen.source)
        && mirror.error.is_none();
    let copies = is_followed && !seen.has_source_members && !has_moved_back;
    let returns_early = seen.is_due_to_return && copies && !seen.has_local_members;
    let releases = has_moved_back || returns_early || mirror.state == S::Returning;
    (copies.then_some(Direction::ToSource), releases.then_some(Handover::Release))
}

/// An offset as it applies in the other cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Translation {
    pub offset: i64,
    /// The records up to the original offset are still being copied.
    pub is_pending: bool,
}

/// Limits an offset to `common_end`, which can still grow up to `horizon`.
pub fn translate(offset: i64, common_end: i64, horizon: i64) -> Translation {
    let is_pending = common_end < offset && offset <= horizon;
    Translation { offset: offset.min(common_end), is_pending }
}
