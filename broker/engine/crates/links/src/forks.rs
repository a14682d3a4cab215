//! Checks where two logs really part.
//!
//! The new owner knows how far it copied. But the old primary may have lost some of those records
//! since, and used their offsets again.

use std::sync::Arc;

use headrace_cluster::controller::links::Takeover;
use headrace_cluster::image::TimestampType;
use headrace_coordinators::ServiceDeps;
use headrace_wire::records::Record;
use tokio::task::JoinSet;

use crate::error::{incomplete, LinkError, Result};
use crate::fetcher::Isolation;
use crate::reader::{Log, Reader};
use crate::registry::Registry;
use crate::source::{Remote, Source};

const CONCURRENT_PARTITIONS: usize = 16;
const WINDOW_GROWTH: i64 = 16;

/// Lowers each fork to the offset up to which both logs have the same records.
pub(crate) async fn verify(
    registry: &Arc<Registry>,
    source: Arc<Source>,
    takeovers: &mut [Takeover],
) -> Result<()> {
    let mut claims = Vec::new();
    for (position, Takeover { topic, topic_id, forks, .. }) in takeovers.iter().enumerate() {
        for (&index, fork) in forks.iter().filter(|(_, fork)| fork.end > 0) {
            let remote = Remote { topic: topic.as_str().into(), index, topic_id: *topic_id };
            claims.push((position, remote, fork.end));
        }
    }
    for chunk in claims.chunks(CONCURRENT_PARTITIONS) {
        let mut tasks = JoinSet::new();
        for (position, remote, end) in chunk.iter().cloned() {
            let (registry, source) = (Arc::clone(registry), Arc::clone(&source));
            tasks.spawn(async move {
                let end = common_end(&registry.deps, &source, &remote, end).await;
                let failed =
                    |error| LinkError::NotSent(format!("cannot compare {remote}: {error}"));
                end.map(|end| (position, remote.index, end)).map_err(failed)
            });
        }
        while let Some(joined) = tasks.join_next().await {
            let (position, index, end) = joined.map_err(|_| incomplete())??;
            takeovers[position].forks.entry(index).and_modify(|fork| fork.end = end);
        }
    }
    Ok(())
}

/// Searches backward from `end` for a record that both logs have at the same offset.
async fn common_end(
    deps: &ServiceDeps,
    source: &Source,
    remote: &Remote,
    mut end: i64,
) -> Result<i64> {
    let image = deps.node.image();
    let topic = image.topic(&remote.topic).filter(|t| t.partitions.len() > remote.index as usize);
    let Some(topic) = topic else { return Ok(0) };
    // The source stamps a record again when it is copied back.
    let is_restamped = topic.config.timestamp_type == TimestampType::LogAppendTime;
    let is_equal = |a: &Record, b: &Record| {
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
        let (mut equal_end, mut differs) = (None, false);
        while let (false, Some(other)) = (differs, theirs.next_below(end).await?) {
            while ours.next_below(other.offset).await?.is_some() {}
            match ours.next_below(other.offset + 1).await? {
                Some(own) if is_equal(&own, &other) => equal_end = Some(own.offset + 1),
                own => differs = own.is_some(),
            }
        }
        if equal_end.is_some() || start <= ours.log_start.max(theirs.log_start) {
            return Ok(if differs { equal_end.unwrap_or(ours.log_start) } else { end });
        }
        window = window.saturating_mul(WINDOW_GROWTH);
    }
}
