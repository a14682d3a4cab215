//! Reads the records that a cluster lacks which has taken a topic over from this one.

use headrace_cluster::controller::links::Fork;
use headrace_coordinators::ServiceDeps;
use headrace_wire::CollectOrdered;

use crate::error::Result;
use crate::fetcher::Isolation;
use crate::page::{fetch_local, Page};
use crate::reader::{Log, Reader};

/// Returns the next records from offset `from` on.
pub(crate) async fn read(
    deps: &ServiceDeps,
    (name, index): (&str, i32),
    fork: &Fork,
    from: i64,
) -> Result<Page> {
    let (data, from) =
        fetch_local(deps, (name, index), from.max(fork.start()), Isolation::Committed).await?;
    let mut page = Page::of(data, from, Isolation::Committed, fork)?;
    let is_compacted =
        deps.node.image().topic(name).is_some_and(|t| t.config.cleanup_policy.compact);
    if is_compacted && page.records.first().is_some_and(|record| record.offset < fork.end) {
        // A replay must not undo a mirrored record that followed a transaction's.
        let mut last = page.records.iter().map(|record| (record.key.clone(), 0)).collect_map();
        let mut log =
            Reader::open(Log::Local(deps, name, index), from, Isolation::Committed).await?;
        while let Some(record) = log.next_below(fork.end).await? {
            last.entry(record.key).and_modify(|offset| *offset = record.offset);
        }
        page.records.retain(|record| last[&record.key] <= record.offset);
    }
    Ok(page)
}
