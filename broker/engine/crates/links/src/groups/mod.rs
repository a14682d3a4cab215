//! Lets a group move between the clusters of a link at its exact offsets.
//!
//! `ownership::groups` decides, and the group's coordinator acts: on each join, commit and fetch of
//! offsets, and every few seconds.

mod exchange;
mod shared;
mod store;
mod sync;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::controller::links::{Link, MirrorState, OWNERS_SINCE_LEVEL};
use headrace_cluster::controller::ownership::groups::{
    follows_deletions, is_exclusive, owner, Handover, Offsets, Owner,
};
use headrace_cluster::image::Topic;
use headrace_coordinators::GroupCoordinators;
use headrace_env::BoxFuture;
use headrace_wire::{ErrorCode, Str};
use tokio::sync::OwnedRwLockReadGuard;
use tokio::time::{sleep, timeout};

use crate::client::{GroupSyncReport, LinkClient};
use crate::error::{incomplete, LinkError, Result};
use crate::lock;
use crate::registry::Registry;
use exchange::{promptly, Exchange};
use shared::{Shared, Slot};
pub use store::GroupOffsets;
use store::{Cluster, Store};

/// Heartbeats wait behind these requests on the client's connection.
const TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How long the source must have been unavailable before a group uses a switched topic without its
/// consent: if the link has copied offsets of the group, and otherwise.
const KNOWN_GROUP_WAIT: Duration = Duration::from_secs(120);
const NEW_GROUP_WAIT: Duration = Duration::from_secs(15);

/// The error code and message for a client.
pub type Refusal = (ErrorCode, String);

/// Some topics of one link.
struct Linked {
    client: Arc<LinkClient>,
    link: Arc<Link>,
    topics: Vec<Arc<Topic>>,
}

impl Linked {
    fn owned_by(&self, wanted: Owner, group: &str, can_forward: bool) -> Vec<Arc<Topic>> {
        let topics = self.topics.iter();
        topics.filter(|t| owner(&self.link, t, group, can_forward) == wanted).cloned().collect()
    }

    /// Returns whether the group owns its offsets in all of the topics for good.
    fn is_final(&self, group: &str) -> bool {
        self.states().all(MirrorState::is_final)
            && self.owned_by(Owner::Source, group, true).is_empty()
    }

    fn states(&self) -> impl Iterator<Item = MirrorState> + '_ {
        self.topics.iter().flat_map(|topic| &topic.mirror).map(|mirror| mirror.state)
    }

    fn check_thawed(&self, group: &str, can_forward: bool) -> Result<()> {
        let Some(topic) = self.owned_by(Owner::Frozen, group, can_forward).pop() else {
            return Ok(());
        };
        Err(LinkError::NotSent(format!("topic {:?} is switching or has stopped", topic.name)))
    }

    fn source<'a>(&'a self, group: &'a Str) -> Store<'a> {
        Store { cluster: Cluster::Source(&self.client.source), group, is_share_group: false }
    }
}

fn runs_in_one_cluster(link: &Link, topic: &Topic) -> bool {
    topic.mirror.as_ref().is_some_and(|mirror| is_exclusive(link, mirror))
}

/// Keeps a group's offsets with their owner until it is dropped.
pub struct CommitPermit {
    group: Str,
    links: Vec<Linked>,
    can_forward: bool,
    slot: Arc<Slot>,
    _gate: OwnedRwLockReadGuard<()>,
}

impl CommitPermit {
    /// Returns the topics whose commits count only once the source has them.
    pub fn forwarded(&self) -> Vec<Arc<Topic>> {
        let of_link = |l: &Linked| l.owned_by(Owner::Forwarded, &self.group, self.can_forward);
        self.links.iter().flat_map(of_link).collect()
    }

    /// Commits offsets in [`Self::forwarded`] topics at their sources.
    ///
    /// # Errors
    /// For example UNKNOWN_MEMBER_ID if members have joined at the source. The consumer then
    /// rejoins here, and waits for them to leave.
    pub fn forward(
        &self,
        mut offsets: GroupOffsets,
    ) -> BoxFuture<'_, std::result::Result<(), Refusal>> {
        Box::pin(async move {
            for linked in &self.links {
                let take = |t: &Arc<Topic>| Some((Arc::clone(t), offsets.remove(&*t.name)?));
                let topics: Vec<_> = linked.topics.iter().filter_map(take).collect();
                promptly(linked.source(&self.group).write(&topics))
                    .await
                    .map_err(|e| refusal(&e))?;
            }
            Ok(())
        })
    }
}

impl Drop for CommitPermit {
    fn drop(&mut self) {
        self.slot.commits.fetch_add(1, Ordering::Release);
        let is_news = |linked: &&Linked| {
            !linked.link.groups.contains_key(&*self.group)
                && linked.states().any(MirrorState::is_owned_by_source)
                || linked.states().any(|state| state == MirrorState::Reversed)
        };
        for linked in self.links.iter().filter(is_news) {
            lock(&linked.client.committed_groups).insert(self.group.clone());
        }
    }
}

fn refusal(error: &LinkError) -> Refusal {
    let code = match error {
        LinkError::Rejected(code) if error.is_permanent() => *code,
        _ => ErrorCode::CoordinatorLoadInProgress,
    };
    (code, format!("a link cannot serve the group: {error}"))
}

/// The groups of linked topics, on their coordinator. Cheap to clone.
#[derive(Clone)]
pub struct LinkedGroups(Arc<Shared>);

impl LinkedGroups {
    pub(crate) fn start(registry: &Arc<Registry>, coordinators: GroupCoordinators) -> LinkedGroups {
        let shared = Arc::new(Shared::new(Arc::clone(registry), coordinators));
        registry.spawn(sync::run(Arc::clone(&shared)));
        LinkedGroups(shared)
    }

    /// Returns the outcome of this node's last sync of a link's groups, or of one made `now`.
    /// That one also hands over the idle groups of the topics that are `returning`.
    pub fn report<'a>(
        &'a self,
        link: &'a str,
        now: bool,
        returning: BTreeSet<String>,
    ) -> BoxFuture<'a, Option<GroupSyncReport>> {
        Box::pin(async move {
            let registry = &self.0.registry;
            if now {
                registry.reporter.send(None).await;
            }
            let client = registry.client(link, registry.deps.node.image().links().get(link)?);
            if now {
                let (shared, client) = (Arc::clone(&self.0), Arc::clone(&client));
                registry
                    .spawn(async move { sync::round(&shared, &client, returning.into()).await })
                    .await
                    .ok()?;
            }
            let report = lock(&client.group_report).clone();
            Some(report)
        })
    }

    /// Has the start offsets of a share group copied soon, because a member has left.
    pub fn record_departure(&self, group: &Str) {
        let image = self.0.registry.deps.node.image();
        for (name, link) in
            image.links().iter().filter(|(_, link)| link.groups.contains_key(&**group))
        {
            lock(&self.0.registry.client(name, link).committed_groups).insert(group.detach());
        }
    }

    /// Splits the current versions of `topics` by link.
    fn by_link(&self, topics: &[Arc<Topic>]) -> Vec<Linked> {
        let (image, mut links) = (self.0.registry.deps.node.image(), BTreeMap::new());
        for topic in topics.iter().filter_map(|topic| image.topic_by_id(topic.id)) {
            let Some(name) = topic.mirror.as_ref().map(|mirror| &mirror.link) else { continue };
            let Some(link) = image.links().get(name).cloned() else { continue };
            let new =
                || Linked { client: self.0.registry.client(name, &link), link, topics: vec![] };
            links.entry(name).or_insert_with(new).topics.push(Arc::clone(topic));
        }
        links.into_values().collect()
    }

    /// Repeats an attempt as the group's coordinator, for as long as a client can wait.
    async fn serve<T, F: Future<Output = Result<T>>>(
        &self,
        group: &Str,
        topics: &[Arc<Topic>],
        attempt: impl Fn() -> F,
    ) -> std::result::Result<T, Refusal> {
        let mut failure = LinkError::Unknown("timed out".to_owned());
        let is_final = self.by_link(topics).iter().all(|linked| linked.is_final(group));
        let attempts = async {
            while is_final || self.0.informed_leadership(group).await.is_some() {
                match Box::pin(attempt()).await {
                    Err(error) if !error.is_permanent() => failure = error,
                    outcome => return outcome.map_err(|error| refusal(&error)),
                }
                sleep(RETRY_INTERVAL).await;
            }
            Err((ErrorCode::NotCoordinator, ErrorCode::NotCoordinator.text().to_owned()))
        };
        let outcome = timeout(TIMEOUT, attempts).await;
        outcome.unwrap_or_else(|_| {
            tracing::debug!(%group, %failure, "a link cannot serve a group");
            Err(refusal(&failure))
        })
    }

    /// Copies the source's exact offsets in `topics`, and takes them over if it `claims` them.
    async fn fetch_from_source(
        &self,
        linked: &Linked,
        (group, is_share_group): (&Str, bool),
        topics: Vec<Arc<Topic>>,
        claims: bool,
    ) -> Result<()> {
        let mut exchange =
            Exchange::begin(&self.0, &linked.client.name, group, is_share_group).await?;
        let fetch = async move {
            let topics = exchange.refreshed(&topics);
            let is_exclusive =
                topics.iter().any(|topic| runs_in_one_cluster(&exchange.link, topic));
            if !exchange.link.paused {
                let error = match exchange.settle(topics.clone(), claims).await {
                    Ok(members) if claims && is_exclusive && members.source => {
                        return Err(LinkError::Rejected(ErrorCode::UnknownMemberId));
                    }
                    Ok(_) => return Ok(()),
                    Err(error) => error,
                };
                let is_new = exchange.local().read(Some(&topics), false).await?.is_empty();
                let wait = if is_new { NEW_GROUP_WAIT } else { KNOWN_GROUP_WAIT };
                if is_exclusive && !error.is_permanent() && exchange.client.outage() < wait {
                    return Err(error);
                }
            }
            let is_free =
                |t: &Arc<Topic>| owner(&exchange.link, t, &exchange.group, false) == Owner::Source;
            let topics: Vec<_> = topics.into_iter().filter(is_free).collect();
            match claims {
                true => exchange.record(Handover::Claim, &topics).await,
                false => Ok(()),
            }
        };
        headrace_env::spawn(fetch).await.map_err(|_| incomplete())?
    }

    fn records_owners(&self) -> bool {
        self.0.registry.deps.node.image().feature_level() >= OWNERS_SINCE_LEVEL
    }

    /// Succeeds if a new member may join. Unless it `is_subscribed` to `topics`, it may use any.
    ///
    /// # Errors
    /// The group has members at a source, or that is unknown.
    pub fn admit<'a>(
        &'a self,
        (group, is_share_group): (&'a Str, bool),
        topics: &'a [Arc<Topic>],
        is_subscribed: bool,
    ) -> BoxFuture<'a, std::result::Result<(), Refusal>> {
        Box::pin(async move {
            let attempt = || async {
                for mut linked in self.by_link(topics) {
                    let unclaimed = linked.owned_by(Owner::Source, group, false);
                    linked.topics.retain(|topic| runs_in_one_cluster(&linked.link, topic));
                    if self.runs_at_source(&linked, (group, is_share_group), is_subscribed).await? {
                        return Ok(Some(linked.client.name.clone()));
                    }
                    // Other groups are claimed by their first commit.
                    if is_share_group && !unclaimed.is_empty() && self.records_owners() {
                        self.fetch_from_source(&linked, (group, true), unclaimed, true).await?;
                    }
                }
                Ok(None)
            };
            let Some(link) = self.serve(group, topics, attempt).await? else { return Ok(()) };
            let reason =
                format!("waiting for the group's members to leave the source of link {link:?}");
            Err((ErrorCode::CoordinatorLoadInProgress, reason))
        })
    }

    async fn runs_at_source(
        &self,
        linked: &Linked,
        (group, is_share_group): (&Str, bool),
        is_subscribed: bool,
    ) -> Result<bool> {
        let claim = linked.link.groups.get(&**group);
        let has_left = claim.is_some() && linked.states().all(MirrorState::is_final);
        if linked.topics.is_empty() || has_left {
            return Ok(false);
        }
        let needs_source = is_subscribed && linked.states().any(MirrorState::is_owned_by_source);
        let cluster = Cluster::Local(&self.0.registry.deps, &self.0.coordinators);
        if !needs_source && (Store { cluster, group, is_share_group }).has_members().await? {
            return Ok(false);
        }
        match promptly(linked.source(group).has_members()).await {
            Ok(false) if claim.is_some_and(|claim| !claim.topics.is_empty()) => {
                // The group may have run at the source since its last member left.
                let exchange = Exchange::begin(&self.0, &linked.client.name, group, is_share_group);
                let mut exchange = promptly(exchange).await?;
                let sync = headrace_env::spawn(async move {
                    let claimed = exchange.claimed();
                    exchange.settle(claimed.clone(), false).await?;
                    exchange.settle(claimed, false).await
                });
                let _ = timeout(TIMEOUT / 3, sync).await;
                Ok(false)
            }
            Err(error) if !needs_source => {
                let is_gone = error.is_permanent() || linked.client.outage() >= NEW_GROUP_WAIT;
                (claim.is_some() || is_gone).then_some(false).ok_or(error)
            }
            has_members => has_members,
        }
    }

    /// Makes this cluster the owner of the group's offsets in `topics`, unless they are forwarded.
    ///
    /// # Errors
    /// The offsets cannot change hands now.
    pub fn begin_commit<'a>(
        &'a self,
        group: &'a Str,
        topics: &'a [Arc<Topic>],
        can_forward: bool,
    ) -> BoxFuture<'a, std::result::Result<CommitPermit, Refusal>> {
        Box::pin(async move {
            let unclaimed = |linked: &Linked| {
                let topics = linked.owned_by(Owner::Source, group, can_forward);
                Some(topics).filter(|topics| !topics.is_empty() && self.records_owners())
            };
            let attempt = || async {
                let slot = self.0.slot(group);
                for linked in self.by_link(topics) {
                    if let Some(topics) = unclaimed(&linked) {
                        self.fetch_from_source(&linked, (group, false), topics, true).await?;
                    }
                }
                let _gate = Arc::clone(&slot.gate).read_owned().await;
                let links = self.by_link(topics);
                links.iter().try_for_each(|linked| linked.check_thawed(group, can_forward))?;
                if links.iter().any(|linked| unclaimed(linked).is_some()) {
                    return Err(LinkError::NotSent("its offsets are changing hands".to_owned()));
                }
                Ok(CommitPermit { group: group.detach(), links, can_forward, slot, _gate })
            };
            self.serve(group, topics, attempt).await
        })
    }

    /// Brings the local offsets in `topics` up to date, and returns those that replace them.
    ///
    /// # Errors
    /// Their owner cannot be reached.
    pub fn prepare_fetch<'a>(
        &'a self,
        group: &'a Str,
        topics: &'a [Arc<Topic>],
    ) -> BoxFuture<'a, std::result::Result<GroupOffsets, Refusal>> {
        Box::pin(async move {
            let attempt = || async {
                let mut offsets = GroupOffsets::new();
                for linked in self.by_link(topics) {
                    linked.check_thawed(group, true)?;
                    let mut unclaimed = linked.owned_by(Owner::Source, group, true);
                    unclaimed.retain(|topic| runs_in_one_cluster(&linked.link, topic));
                    if !unclaimed.is_empty() {
                        self.fetch_from_source(&linked, (group, false), unclaimed, false).await?;
                    }
                    let forwarded = linked.owned_by(Owner::Forwarded, group, true);
                    if !forwarded.is_empty() {
                        offsets.extend(self.read_forwarded(&linked, group, forwarded).await?);
                    }
                }
                Ok(offsets)
            };
            self.serve(group, topics, attempt).await
        })
    }

    /// Returns the source's offsets, and the local ones that it has lost rather than deleted.
    async fn read_forwarded(
        &self,
        linked: &Linked,
        group: &Str,
        mut topics: Vec<Arc<Topic>>,
    ) -> Result<GroupOffsets> {
        let cluster = Cluster::Local(&self.0.registry.deps, &self.0.coordinators);
        let mut local =
            Store { cluster, ..linked.source(group) }.read(Some(&topics), false).await?;
        let source = linked.source(group).read(Some(&topics), true).await?;
        topics.retain(|topic| {
            let count = |all: &GroupOffsets| all.get(&*topic.name).map_or(0, Offsets::len);
            count(&local) > 0
                && count(&source) < topic.partitions.len()
                && follows_deletions(&linked.link, topic, group)
        });
        let gone = linked.client.source.missing(&topics).await?;
        for topic in topics.iter().filter(|topic| !gone.contains(&topic.id)) {
            local.insert(topic.name.to_string(), Offsets::new());
        }
        source
            .into_iter()
            .for_each(|(topic, offsets)| local.entry(topic).or_default().extend(offsets));
        Ok(local)
    }
}
