//! Checks where two logs really part.
//!
//! The new owner knows how far it copied. But the old primary may have lost some of those records
//! since, and used their offsets again.

use std::sync::Arc;

use headrace_cluster::controller::links::{Fork, Takeover};
use headrace_cluster::image::TimestampType;
use headrace_coordinators::ServiceDeps;
use headrace_env::TaskSet;
use headrace_wire::records::Record;

use crate::error::{incomplete, LinkError, Result};
use crate::fetcher::{fetch_once, Isolation};
use crate::reader::{Log, Reader};
use crate::registry::Registry;
use crate::source::{Remote, Source};

const CONCURRENT_PARTITIONS: usize = 16;
const WINDOW_GROWTH: i64 = 16;

/// What comparing the logs has shown, as sorted partition names.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// Compaction, retention or new timestamps may hide a difference before the fork.
    pub uncompared: Vec<String>,
    /// This cluster has lost records that were mirrored. Empty if the caller has said so.
    pub lost: Vec<String>,
}

/// Lowers each fork to the offset up to which both logs have the same records.
///
/// Offsets that cannot be compared count as mirrored, unless this cluster has lost records
/// according to `is_restored` or to any of its logs.
pub(super) async fn verify(
    registry: &Arc<Registry>,
    source: &Arc<Source>,
    takeovers: &mut [Takeover],
    is_restored: bool,
) -> Result<Findings> {
    let mut lost = Vec::new();
    if !is_restored {
        let findings = lower_all(registry, source, &mut takeovers.to_vec(), false).await?;
        if findings.lost.is_empty() {
            return Ok(findings);
        }
        lost = findings.lost;
    }
    Ok(Findings { lost, ..lower_all(registry, source, takeovers, true).await? })
}

async fn lower_all(
    registry: &Arc<Registry>,
    source: &Arc<Source>,
    takeovers: &mut [Takeover],
    is_restored: bool,
) -> Result<Findings> {
    let (mut claims, mut findings) = (Vec::new(), Findings::default());
    for (position, Takeover { topic, topic_id, forks, .. }) in takeovers.iter().enumerate() {
        for (&index, fork) in forks.iter().filter(|(_, fork)| fork.end > 0) {
            let remote = Remote { topic: topic.as_str().into(), index, topic_id: *topic_id };
            claims.push((position, remote, fork.clone()));
        }
    }
    for chunk in claims.chunks(CONCURRENT_PARTITIONS) {
        let mut tasks = TaskSet::new();
        for (position, remote, mut fork) in chunk.iter().cloned() {
            let (registry, source) = (Arc::clone(registry), Arc::clone(source));
            tasks.spawn(async move {
                match lower(&registry.deps, &source, &remote, &mut fork, is_restored).await {
                    Ok(is_exact) => Ok((position, remote, fork, is_exact)),
                    Err(error) => {
                        Err(LinkError::NotSent(format!("cannot compare {remote}: {error}")))
                    }
                }
            });
        }
        while let Some(joined) = tasks.join_next().await {
            let (position, remote, fork, is_exact) = joined.map_err(|_| incomplete())??;
            let forks = &mut takeovers[position].forks;
            findings.lost.extend((fork.end < forks[&remote.index].end).then(|| remote.to_string()));
            findings.uncompared.extend((!is_exact).then(|| remote.to_string()));
            forks.insert(remote.index, fork);
        }
    }
    findings.uncompared.sort();
    findings.lost.sort();
    Ok(findings)
}

/// Corrects one fork, and returns whether the logs prove where it is.
async fn lower(
    deps: &ServiceDeps,
    source: &Source,
    remote: &Remote,
    fork: &mut Fork,
    is_restored: bool,
) -> Result<bool> {
    let Comparison { proven_end, possible_end, other_start } =
        compare(deps, source, remote, fork.end, is_restored).await?;
    let end = if is_restored { proven_end } else { possible_end };
    if (other_start..fork.end).contains(&end) {
        // A transaction that was open at the real fork may have committed only here.
        let data = fetch_once(source, remote, end, Isolation::Committed).await?;
        let aborted = data.aborted_transactions.into_iter().flatten();
        fork.aborted.extend(aborted.map(|txn| (txn.producer_id, txn.first_offset)));
        fork.aborted.retain(|(_, first)| *first < end);
        fork.aborted.sort_unstable();
        fork.aborted.dedup();
    }
    fork.end = end;
    Ok(proven_end == possible_end)
}

#[derive(Default)]
struct Comparison {
    /// Every record that this log has below this offset was mirrored.
    proven_end: i64,
    /// No difference is visible below this offset, but compaction or retention may hide one.
    possible_end: i64,
    /// The other log's start offset.
    other_start: i64,
}

/// Searches backward from `end` for a record or marker that both logs have at the same offset.
async fn compare(
    deps: &ServiceDeps,
    source: &Source,
    remote: &Remote,
    mut end: i64,
    is_restored: bool,
) -> Result<Comparison> {
    let image = deps.node.image();
    let topic = image.topic(&remote.topic).filter(|t| t.partitions.len() > remote.index as usize);
    let Some(topic) = topic else { return Ok(Comparison::default()) };
    // The source stamps a record again when it is copied back.
    let is_restamped = topic.config.timestamp_type == TimestampType::LogAppendTime && !is_restored;
    let may_be_equal = |a: &Record, b: &Record| {
        (&a.key, &a.value, &a.headers) == (&b.key, &b.value, &b.headers)
            && (a.timestamp_ms == b.timestamp_ms || is_restamped)
    };
    let (local, mut window) = (Log::Local(deps, &remote.topic, remote.index), WINDOW_GROWTH);
    loop {
        let start = (end - window).max(0);
        let mut ours = Reader::open(local, start, Isolation::Uncommitted).await?;
        let mut theirs =
            Reader::open(Log::Other(source, remote), start, Isolation::Uncommitted).await?;
        end = end.min(ours.end).min(theirs.end);
        let (mut proven_end, mut has_match) = (ours.log_start, false);
        while let Some(other) = theirs.next_below(end).await? {
            while ours.next_below(other.offset).await?.is_some() {}
            match ours.next_below(other.offset + 1).await? {
                Some(own) if may_be_equal(&own, &other) => {
                    has_match = true;
                    if own.timestamp_ms == other.timestamp_ms {
                        proven_end = own.offset + 1;
                    }
                }
                Some(own) => end = own.offset,
                None => {}
            }
        }
        if has_match || start <= ours.log_start.max(theirs.log_start) {
            let (proven_end, other_start) = (proven_end.min(end), theirs.log_start);
            return Ok(Comparison { proven_end, possible_end: end, other_start });
        }
        window = window.saturating_mul(WINDOW_GROWTH);
    }
}
