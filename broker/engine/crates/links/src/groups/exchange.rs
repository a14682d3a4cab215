//! Compares a group in both clusters, and performs the steps that `ownership::groups` chooses.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::controller::command::OwnershipChange;
use headrace_cluster::controller::links::{Link, OWNERS_SINCE_LEVEL};
use headrace_cluster::controller::ownership::groups::{
    follows_deletions, is_copied, next_step, Direction, Handover, Observation, Offsets,
};
use headrace_cluster::image::Topic;
use headrace_cluster::Image;
use headrace_wire::Str;

use super::shared::{Copies, Leadership, Shared, Slot};
use super::store::{Cluster, GroupOffsets, Store};
use crate::client::LinkClient;
use crate::error::{LinkError, Result};
use crate::{reporter, translation};

/// The group's commits may be waiting.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn promptly<T>(read: impl Future<Output = Result<T>>) -> Result<T> {
    let timed_out = |_| Err(LinkError::Unknown("a group coordinator did not respond".to_owned()));
    tokio::time::timeout(READ_TIMEOUT, Box::pin(read)).await.unwrap_or_else(timed_out)
}

fn interrupted() -> LinkError {
    LinkError::NotSent("the group's coordinator or a topic's owner has changed".to_owned())
}

#[derive(Clone, Copy)]
pub(super) struct Members {
    pub local: bool,
    pub source: bool,
}

/// What to do about one topic.
struct Task {
    topic: Arc<Topic>,
    local: Offsets,
    source: Offsets,
    copy: Option<Direction>,
    handover: Option<Handover>,
}

impl Task {
    /// A mirror's own leaders stop it if the source recreates the topic.
    fn only_advances_mirror(&self) -> bool {
        self.topic.mirror.as_ref().is_some_and(|mirror| mirror.state.is_owned_by_source())
            && self.local.iter().all(|(index, commit)| self.source.get(index) >= Some(commit))
    }
}

/// One group on one link, as of one version of the metadata.
pub(super) struct Exchange {
    pub shared: Arc<Shared>,
    pub client: Arc<LinkClient>,
    pub link: Arc<Link>,
    pub group: Str,
    pub slot: Arc<Slot>,
    /// Whether a copy has stopped short of records that are still on their way.
    pub is_pending: bool,
    /// The topics that are about to be switched back.
    pub returning: Arc<BTreeSet<String>>,
    is_share_group: bool,
    image: Arc<Image>,
    leadership: Leadership,
    copies: tokio::sync::OwnedMutexGuard<Copies>,
}

impl Exchange {
    /// Waits for the group's previous exchange. Run the methods in a task that is not canceled.
    pub async fn begin(
        shared: &Arc<Shared>,
        link: &str,
        group: &Str,
        is_share_group: bool,
    ) -> Result<Exchange> {
        let slot = shared.slot(group);
        let copies = Arc::clone(&slot.copies).lock_owned().await;
        let leadership = shared.informed_leadership(group).await.ok_or_else(interrupted)?;
        let (name, image) = (link, shared.registry.deps.node.image());
        let link = Arc::clone(image.links().get(name).ok_or_else(interrupted)?);
        let (client, group) = (shared.registry.client(name, &link), group.detach());
        let (shared, is_pending) = (Arc::clone(shared), false);
        Ok(Exchange {
            shared,
            client,
            link,
            group,
            slot,
            is_pending,
            returning: Arc::default(),
            is_share_group,
            image,
            leadership,
            copies,
        })
    }

    pub fn local(&self) -> Store<'_> {
        let cluster = Cluster::Local(&self.shared.registry.deps, &self.shared.coordinators);
        Store { cluster, group: &self.group, is_share_group: self.is_share_group }
    }

    fn source(&self) -> Store<'_> {
        Store { cluster: Cluster::Source(&self.client.source), ..self.local() }
    }

    /// Returns the current versions of topics.
    pub fn refreshed(&self, topics: &[Arc<Topic>]) -> Vec<Arc<Topic>> {
        topics.iter().filter_map(|topic| self.image.topic_by_id(topic.id)).cloned().collect()
    }

    pub fn claimed(&self) -> Vec<Arc<Topic>> {
        let ids = self.link.groups.get(&*self.group).into_iter().flat_map(|claim| &claim.topics);
        ids.filter_map(|id| self.image.topic_by_id(*id)).cloned().collect()
    }

    /// Returns the topics in which the link copies some of `offsets`.
    pub fn linked(&self, offsets: &GroupOffsets) -> Vec<Arc<Topic>> {
        let is_linked = |topic: &&Arc<Topic>| {
            topic.mirror.as_ref().is_some_and(|m| m.link == self.client.name && is_copied(m))
        };
        offsets
            .keys()
            .filter_map(|name| self.image.topic(name))
            .filter(is_linked)
            .cloned()
            .collect()
    }

    async fn members(&self) -> Result<Members> {
        let local = self.local().has_members().await?;
        Ok(Members { local, source: self.source().has_members().await? })
    }

    /// Copies without delaying commits, unless the owner changes. Returns the topics in which the
    /// source has offsets.
    pub async fn sync(&mut self, members: Option<Members>) -> Result<Vec<Arc<Topic>>> {
        let commits = self.slot.commits.load(Ordering::Acquire);
        let members = match members {
            Some(members) => members,
            None => self.members().await?,
        };
        let source = self.source().read(None, false).await?;
        let at_source = self.linked(&source);
        let mut topics = self.linked(&self.local().read(None, false).await?);
        topics.extend(self.claimed().into_iter().chain(at_source.clone()));
        topics.sort_by_key(|topic| topic.id);
        topics.dedup_by_key(|topic| topic.id);
        // Unlike a listing, this omits the offsets in a deleted topic of the same name.
        let local = self.local().read(Some(&topics), false).await?;
        let tasks = self.plan(topics, (local, source), members, false);
        let (handovers, copies): (Vec<_>, Vec<_>) =
            tasks.into_iter().partition(|task| task.handover.is_some());
        self.perform(copies, members, Some(commits)).await?;
        if !handovers.is_empty() {
            self.settle(handovers.into_iter().map(|task| task.topic).collect(), false).await?;
        }
        Ok(at_source)
    }

    /// Holds the group's commits, copies its exact offsets and changes their owner if that is due.
    pub async fn settle(&mut self, topics: Vec<Arc<Topic>>, is_requested: bool) -> Result<Members> {
        let _gate = Arc::clone(&self.slot.gate).write_owned().await;
        // In this order, the offsets include the last commit of a member that has left.
        let members = promptly(self.members()).await?;
        let source = promptly(self.source().read(Some(&topics), true)).await?;
        let local = promptly(self.local().read(Some(&topics), true)).await?;
        let tasks = self.plan(topics, (local, source), members, is_requested);
        self.perform(tasks, members, None).await.map(|()| members)
    }

    fn plan(
        &self,
        topics: Vec<Arc<Topic>>,
        (mut local, mut source): (GroupOffsets, GroupOffsets),
        members: Members,
        is_requested: bool,
    ) -> Vec<Task> {
        let task = |topic: Arc<Topic>| {
            let [local, mut source] =
                [&mut local, &mut source].map(|all| all.remove(&*topic.name).unwrap_or_default());
            source.retain(|index, _| (0..topic.partitions.len() as i32).contains(index));
            let seen = Observation {
                local: &local,
                source: &source,
                previous: self.copies.get(&topic.id),
                has_local_members: members.local,
                has_source_members: members.source,
                is_requested,
                is_due_to_return: self.returning.contains(&*topic.name),
                is_share_group: self.is_share_group,
            };
            let (copy, handover) = next_step(&self.link, &topic, &self.group, seen);
            // A share group's start offsets cannot change while it has members.
            let is_locked = self.is_share_group && members.local;
            let copy =
                copy.filter(|&to| local != source && !(is_locked && to == Direction::FromSource));
            let handover = handover.filter(|_| self.image.feature_level() >= OWNERS_SINCE_LEVEL);
            Task { topic, local, source, copy, handover }
        };
        topics.into_iter().map(task).collect()
    }

    /// `commits` is their count before the offsets were read, unless the caller holds the gate.
    async fn perform(
        &mut self,
        mut tasks: Vec<Task>,
        members: Members,
        commits: Option<u64>,
    ) -> Result<()> {
        let copied = tasks.iter().filter(|task| task.copy.is_some());
        let copied: Vec<_> = copied.map(|task| Arc::clone(&task.topic)).collect();
        let doubtful =
            tasks.iter().filter(|task| task.copy.is_some() && !task.only_advances_mirror());
        let doubtful: Vec<_> = doubtful.map(|task| Arc::clone(&task.topic)).collect();
        // Checked after the read, because deleting a topic also deletes its offsets.
        let gone = promptly(self.client.source.missing(&doubtful)).await?;
        tasks.iter_mut().filter(|t| gone.contains(&t.topic.id)).for_each(|task| task.copy = None);
        let (mut imports, mut exports) = (Vec::new(), Vec::new());
        for task in &mut tasks {
            let (from, to, changes) = match task.copy {
                Some(Direction::FromSource) => (&task.source, &mut task.local, &mut imports),
                Some(Direction::ToSource) => (&task.local, &mut task.source, &mut exports),
                None => continue,
            };
            let changed = self.translate(&task.topic, from, to, commits.is_none()).await?;
            to.extend(changed.clone());
            changes.extend((!changed.is_empty()).then(|| (Arc::clone(&task.topic), changed)));
        }
        if !exports.is_empty() {
            self.leadership.handle.confirm_leadership(self.leadership.epoch).await?;
            self.check_current(&copied)?;
            self.source().write(&exports).await?;
        }
        // A commit in the meantime is newer than what was read.
        let gate = Arc::clone(&self.slot.gate).try_write_owned();
        if commits.is_none_or(|n| gate.is_ok() && n == self.slot.commits.load(Ordering::Acquire)) {
            self.check_current(&copied)?;
            self.local().write(&imports).await?;
            for task in tasks.iter().filter(|_| !members.local) {
                self.copy_deletions(task).await?;
            }
        }
        drop(gate);
        for handover in [Handover::Release, Handover::Claim] {
            let topics = tasks.iter().filter(|task| task.handover == Some(handover));
            let topics: Vec<_> = topics.map(|task| Arc::clone(&task.topic)).collect();
            if !topics.is_empty() {
                self.record(handover, &topics).await?;
            }
        }
        self.copies.extend(tasks.into_iter().map(|t| (t.topic.id, (t.local, t.source))));
        Ok(())
    }

    /// Returns the commits that make `to` equal to `from`, as far as the logs are equal.
    async fn translate(
        &mut self,
        topic: &Topic,
        from: &Offsets,
        to: &Offsets,
        is_exact: bool,
    ) -> Result<Offsets> {
        let differing = from.iter().filter(|(index, commit)| to.get(index) != Some(commit));
        let differing = differing.map(|(index, (offset, _))| (*index, *offset)).collect();
        let mut changed = Offsets::new();
        let translated = translation::request(&self.shared.registry.deps, topic, differing);
        for (index, translation) in promptly(translated).await? {
            let Some((original, metadata)) = from.get(&index) else { continue };
            if translation.is_pending && is_exact {
                let reason = format!("{}-{index} is not copied up to the offset yet", topic.name);
                return Err(LinkError::NotSent(reason));
            }
            self.is_pending |= translation.is_pending;
            let (commit, current) = ((translation.offset, metadata.clone()), to.get(&index));
            let is_closer = current.is_some_and(|(at, _)| (commit.0..=*original).contains(at));
            if current != Some(&commit) && !(translation.is_pending && is_closer) {
                changed.insert(index, commit);
            }
        }
        Ok(changed)
    }

    async fn copy_deletions(&self, task: &Task) -> Result<()> {
        let follows = follows_deletions(&self.link, &task.topic, &self.group);
        let deleted = task.local.keys().filter(|index| !task.source.contains_key(index));
        let deleted: Vec<_> = deleted.copied().collect();
        match follows && task.copy == Some(Direction::FromSource) && !deleted.is_empty() {
            true => self.local().delete(&task.topic, &deleted).await,
            false => Ok(()),
        }
    }

    fn check_current(&self, topics: &[Arc<Topic>]) -> Result<()> {
        let image = self.shared.registry.deps.node.image();
        let is_unchanged = |topic: &Arc<Topic>| {
            image.topic_by_id(topic.id).and_then(|topic| version(topic)) == version(topic)
        };
        let claim = |link: &Arc<Link>| link.groups.get(&*self.group).cloned();
        let has_same_claim =
            image.links().get(&self.client.name).and_then(claim) == claim(&self.link);
        match self.leadership.is_current() && has_same_claim && topics.iter().all(is_unchanged) {
            true => Ok(()),
            false => Err(interrupted()),
        }
    }

    /// Returns once the controller has applied or ignored a change of owner.
    pub async fn record(&mut self, handover: Handover, topics: &[Arc<Topic>]) -> Result<()> {
        self.check_current(topics)?;
        let (link, group) = (&self.client.name, self.group.to_string());
        let names: Vec<_> = topics.iter().map(|topic| &topic.name).collect();
        tracing::info!(link, group, ?handover, topics = ?names, "group changes its owner");
        let topics = topics.iter().filter_map(|topic| Some((topic.id, version(topic)?))).collect();
        let version = self.link.groups.get(&*group).map_or(0, |claim| claim.version);
        let change = match handover {
            Handover::Claim => OwnershipChange::ClaimGroup { group, topics },
            Handover::Release => OwnershipChange::ReleaseGroup { group, version, topics },
        };
        let node = &self.shared.registry.deps.node;
        reporter::change_ownership(node, link, change).await?;
        self.link = Arc::clone(node.image().links().get(link).ok_or_else(interrupted)?);
        Ok(())
    }
}

fn version(topic: &Topic) -> Option<u64> {
    topic.mirror.as_ref().map(|mirror| mirror.version)
}
