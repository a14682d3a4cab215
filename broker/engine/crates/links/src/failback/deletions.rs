//! Finds the keys that only an old primary has deleted.
//!
//! Compaction removes a tombstone after `delete.retention.ms`. If the promoted cluster never got
//! it, the only trace of the deletion is a value that exists there and is missing here.
//!
//! A tombstone that is still here does not prove that the caller has saved it: the replica that
//! served the unmirrored records may have removed its copy. So only the caller can skip those keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use headrace_cluster::controller::links::MirrorState;
use headrace_wire::records::Record;

use crate::error::{LinkError, Result};
use crate::fetcher::Isolation;
use crate::page::Page;
use crate::reader::{Log, Reader};
use crate::registry::Registry;
use crate::source::Remote;

/// Limits the memory for keys, and with it the size of a page.
const MAX_KEY_BYTES: usize = 16 << 20;
const KEY_OVERHEAD_BYTES: usize = 64;

/// Returns a tombstone for each such value from offset `from` on, with the value's offset.
pub(crate) async fn read(
    registry: &Registry,
    (name, index): (&str, i32),
    from: i64,
) -> Result<Page> {
    let image = registry.deps.node.image();
    let diverged = image.topic(name).and_then(|topic| {
        let mirror = topic.mirror.as_ref().filter(|m| m.state == MirrorState::Diverged)?;
        Some((topic, mirror, image.links().get(&mirror.link)?))
    });
    let (topic, mirror, link) =
        diverged.ok_or_else(|| LinkError::NotSent("it does not await a failback".to_owned()))?;
    let end = mirror.forks.get(&index).map_or(0, |fork| fork.end);
    if !topic.config.cleanup_policy.compact || from >= end {
        return Ok(Page { next: from, ..Page::default() });
    }
    let client = registry.client(&mirror.link, link);
    let remote = Remote { topic: Arc::clone(&topic.name), index, topic_id: mirror.source_id };
    let open = |log| Reader::open(log, from, Isolation::Committed);
    let mut theirs = open(Log::Other(&client.source, &remote)).await?;
    let mut ours = open(Log::Local(&registry.deps, name, index)).await?;
    let mut missing = Missing { end, ..Missing::default() };
    loop {
        let other = theirs.next_below(missing.limit()).await?;
        if let Some(record) = &other {
            missing.add(record);
        }
        let upto = other.as_ref().map_or(i64::MAX, |record| record.offset + 1);
        while let Some(own) = ours.next_below(upto.min(missing.limit())).await? {
            if own.value.is_some() {
                missing.remove(&own);
            }
        }
        if other.is_none() {
            return Ok(missing.into_page(ours.log_start));
        }
    }
}

/// The promoted cluster's values below `end` that no record of either log has matched or replaced.
#[derive(Default)]
struct Missing {
    keys: BTreeMap<Bytes, i64>,
    bytes: usize,
    end: i64,
}

impl Missing {
    /// Returns the offset from which no record matters.
    fn limit(&self) -> i64 {
        if self.keys.is_empty() {
            self.end
        } else {
            i64::MAX
        }
    }

    fn remove(&mut self, record: &Record) {
        let Some(key) = &record.key else { return };
        if self.keys.get(key).is_some_and(|offset| *offset <= record.offset) {
            self.keys.remove(key);
            self.bytes -= key.len() + KEY_OVERHEAD_BYTES;
        }
    }

    fn add(&mut self, record: &Record) {
        self.remove(record);
        let Some(key) = &record.key else { return };
        if record.value.is_some() && record.offset < self.end {
            // A copy, so that the key does not keep its batch in memory.
            self.keys.insert(Bytes::copy_from_slice(key), record.offset);
            self.bytes += key.len() + KEY_OVERHEAD_BYTES;
            if self.bytes >= MAX_KEY_BYTES {
                self.end = record.offset + 1;
            }
        }
    }

    /// Retention, not a tombstone, has removed the values below `log_start`.
    fn into_page(self, log_start: i64) -> Page {
        let deleted = self.keys.into_iter().filter(|(_, offset)| *offset >= log_start);
        let tombstone = |(key, offset)| Record {
            offset,
            timestamp_ms: -1,
            key: Some(key),
            value: None,
            headers: Vec::new(),
        };
        Page { records: deleted.map(tombstone).collect(), next: self.end, ..Page::default() }
    }
}
