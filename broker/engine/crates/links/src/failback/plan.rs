//! Decides which topics rejoin and where their logs part, and describes that. It changes nothing.

use std::sync::Arc;

use headrace_cluster::controller::links::{LinkMode, LinkSettings, Mirror, Takeover};
use headrace_cluster::image::Topic;
use headrace_coordinators::ServiceDeps;
use headrace_wire::CollectOrdered;

use super::forks::{self, Findings};
use super::promoted::Promoted;
use super::report::{
    abridged, Divergence, FailbackError, FailbackPlan, FailbackRequest, FailbackWarning, Result,
    WarningCause as Cause,
};
use crate::error::{retry_briefly, LinkError};
use crate::local::{self, EARLIEST, LATEST};
use crate::registry::Registry;

pub(super) struct Draft {
    /// Of the new link, which selects what the promoted cluster's did.
    pub settings: LinkSettings,
    pub promoted: Promoted,
    /// As they apply here, without the topics that are mirrors already.
    pub takeovers: Vec<Takeover>,
    findings: Findings,
    restored: Option<bool>,
}

impl Draft {
    /// Compares the logs of both clusters.
    pub async fn new(registry: &Arc<Registry>, request: &FailbackRequest) -> Result<Draft> {
        let FailbackRequest { servers, security, restored, dry_run, .. } = request.clone();
        let settings = LinkSettings::new(LinkMode::Standby, servers, security);
        let source = registry.connect(settings.clone()).map_err(FailbackError::Refused)?;
        let image = registry.deps.node.image();
        let (promoted, mut takeovers) = (Promoted::read(&image, &source).await?, Vec::new());
        for takeover in &promoted.link.topics {
            let Some(topic) = image.topic(&takeover.topic) else { continue };
            let fence = topic.mirror.as_ref().filter(|_| topic.awaits_failback());
            let applied = match fence.filter(|mirror| mirror.source_id == takeover.topic_id) {
                Some(Mirror { link, .. }) if *link != request.name => Err(format!(
                    "the failback of link {link:?} has begun; repeat it with that name"
                )),
                _ => takeover.applied_to(topic),
            };
            takeovers.extend(applied.map_err(|reason| {
                FailbackError::Refused(format!("topic {:?} cannot fail back: {reason}", topic.name))
            })?);
        }
        let is_restored = restored == Some(true);
        let findings = forks::verify(registry, &source.into(), &mut takeovers, is_restored).await?;
        let restored = decide_restored(&findings, restored, dry_run)?;
        let settings = LinkSettings {
            source_cluster_id: promoted.cluster_id.clone(),
            include: promoted.link.include.clone(),
            exclude: promoted.link.exclude.clone(),
            sync_acls: promoted.link.sync_acls,
            sync_quotas: promoted.link.sync_quotas,
            ..settings
        };
        Ok(Draft { settings, promoted, takeovers, findings, restored })
    }

    /// Begins the plan with what the new link is about to change.
    pub fn outline(&self, deps: &ServiceDeps) -> FailbackPlan {
        let (image, Findings { uncompared, lost }) = (deps.node.image(), &self.findings);
        let mut plan = FailbackPlan {
            topics: self.takeovers.iter().map(|takeover| takeover.topic.clone()).collect(),
            uncompared: uncompared.clone(),
            restored: self.restored,
            ..FailbackPlan::default()
        };
        for Takeover { topic, doubt, .. } in self.takeovers.iter().filter(|t| t.doubt.is_some()) {
            let detail = doubt.iter().flat_map(|doubt| doubt.split(';')).next().map(Into::into);
            let (cause, subjects) = (Cause::InexactCopy, vec![topic.clone()]);
            plan.warnings.push(FailbackWarning { cause, subjects, detail });
        }
        if !self.takeovers.is_empty() {
            let missing = self.promoted.missing_topics(&image).into_iter();
            let (deleted, unknown): (Vec<_>, _) =
                missing.partition(|name| self.promoted.link.retired.contains(name));
            plan.warn(Cause::NeverMirrored, unknown);
            plan.warn(Cause::DeletedThere, deleted);
            plan.warn(Cause::AclsDiffer, self.promoted.differing_principals(&image));
        }
        plan.warn(Cause::LostRecords, lost.clone());
        match self.restored {
            Some(true) => plan.warn(Cause::Uncompared, uncompared.clone()),
            None => plan.warn(Cause::Undecided, uncompared.clone()),
            Some(false) => {}
        }
        plan
    }

    /// Adds the offsets, which are final unless this is a dry run.
    pub async fn complete(
        &self,
        deps: &ServiceDeps,
        request: &FailbackRequest,
        plan: &mut FailbackPlan,
    ) -> Result<()> {
        let (image, mut expired) = (deps.node.image(), Vec::new());
        for Takeover { topic: name, forks, doubt, .. } in &self.takeovers {
            let deleted = || LinkError::NotSent(format!("topic {name:?} was deleted"));
            let topic = image.topic(name).ok_or_else(deleted)?;
            // A topic that has not diverged is already mirroring the other cluster's new records.
            let ends = match topic.mirror.as_ref().filter(|_| !request.dry_run) {
                Some(mirror) => mirror.ends.values().copied().collect(),
                None => offsets(deps, topic, LATEST).await?,
            };
            let starts = offsets(deps, topic, EARLIEST).await?;
            let mut differs = doubt.is_some() || topic.partitions.len() > forks.len();
            for (partition, (start, end)) in (0..).zip(starts.into_iter().zip(ends)) {
                let fork = forks.get(&partition).cloned().unwrap_or_default();
                let (first, start) = (fork.start(), start.min(end));
                if first < start {
                    expired.push(format!("{name}-{partition} (offsets {first} to {})", start - 1));
                }
                differs |= end != fork.end || !fork.aborted.is_empty();
                let (topic, diverged_at, aborted) = (name.clone(), fork.end, fork.aborted);
                plan.partitions.push(Divergence { topic, partition, diverged_at, aborted, end });
            }
            plan.recopied.extend(differs.then(|| name.clone()));
            let is_fenced = !request.dry_run || topic.awaits_failback();
            plan.fences.extend(is_fenced.then(|| (name.clone(), fence_id(topic))));
        }
        plan.warn(Cause::Expired, expired);
        let waiting = image.mirrors(&request.name).filter(|(topic, _)| topic.awaits_failback());
        let names = waiting.map(|(topic, _)| topic.name.to_string());
        let planned = self.takeovers.iter().map(|takeover| &takeover.topic).collect_set();
        plan.warn(Cause::Vanished, names.filter(|name| !planned.contains(name)));
        Ok(())
    }
}

/// Changes whenever a topic is fenced anew, or recreated.
pub(super) fn fence_id(topic: &Topic) -> String {
    let version = topic.mirror.as_ref().map_or(0, |mirror| mirror.version);
    format!("{:016x}-{version}", topic.id.as_u64_pair().0)
}

/// Returns whether this cluster has lost records, or refuses a missing or disproved answer.
fn decide_restored(
    findings: &Findings,
    stated: Option<bool>,
    dry_run: bool,
) -> Result<Option<bool>> {
    let (is_proven, matters) = (!findings.lost.is_empty(), !findings.uncompared.is_empty());
    let reason = match (stated, is_proven) {
        (Some(false), true) if matters => format!(
            "{}: this cluster has lost records that were mirrored; omit --intact",
            abridged(&findings.lost)
        ),
        (None, false) if matters && !dry_run => format!(
            "{}: the logs cannot show whether the last offsets were mirrored; pass --restored if \
             this cluster has lost records, as after a restore from a snapshot, and otherwise \
             --intact",
            abridged(&findings.uncompared)
        ),
        (_, true) => return Ok(Some(true)),
        (stated, false) => return Ok(stated),
    };
    Err(FailbackError::Refused(reason))
}

/// Returns an offset of each partition.
async fn offsets(deps: &ServiceDeps, topic: &Topic, timestamp: i64) -> Result<Vec<i64>> {
    let queries = || (0..).take(topic.partitions.len()).map(|index| (index, timestamp)).collect();
    let listed = retry_briefly(|| local::list_offsets(deps, topic, queries())).await?;
    Ok(listed.into_values().map(|partition| partition.offset).collect())
}
