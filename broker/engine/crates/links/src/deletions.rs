//! Finds the keys that an old primary has deleted, but whose tombstones it can no longer save.
//!
//! Compaction removes a tombstone after `delete.retention.ms`. If the promoted cluster never got
//! it, the only trace of the deletion is a value that exists there and is missing here.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use headrace_cluster::controller::links::{Fork, MirrorState};
use headrace_wire::records::Record;

use crate::error::{incomplete, LinkError, Result};
use crate::failback::{self, Page};
use crate::fetcher::{fetch_once, Isolation};
use crate::registry::Registry;
use crate::source::{Bound, Remote};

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
    let end = mirror.forks.get(&index).map_or(0, |fork| fork.end.max(fork.doubted_end));
    if !topic.config.cleanup_policy.compact || from >= end {
        return Ok(Page { next: from, ..Page::default() });
    }
    let (client, whole) = (registry.client(&mirror.link, link), Fork::default());
    let remote = Remote { topic: Arc::clone(&topic.name), index, topic_id: mirror.source_id };
    let leader = client.source.leader(&remote).await?;
    let from = from.max(client.source.offset(&remote, leader, Bound::LogStart).await?);
    let (mut theirs, mut ours) = (Reader::new(from), Reader::new(from));
    let (mut missing, mut log_start) = (Missing { end, ..Missing::default() }, 0);
    loop {
        while theirs.needs_page() {
            let data = fetch_once(&client.source, &remote, theirs.next, Isolation::Committed);
            theirs.push(Page::of(data.await?, theirs.next, &whole)?)?;
        }
        while ours.needs_page() {
            let page = failback::read(&registry.deps, (name, index), &whole, ours.next).await?;
            (log_start, missing.end) = (page.log_start, missing.end.min(page.high_watermark));
            ours.push(page)?;
        }
        let is_theirs = theirs.offset() <= ours.offset();
        let reader = if is_theirs { &mut theirs } else { &mut ours };
        match reader.records.pop_front() {
            Some(record) if record.offset < missing.end || !missing.keys.is_empty() => {
                missing.visit(&record, is_theirs && record.offset >= log_start);
            }
            _ => return Ok(missing.into_page(log_start)),
        }
    }
}

/// The committed records of one log.
struct Reader {
    records: VecDeque<Record>,
    next: i64,
    end: i64,
}

impl Reader {
    fn new(next: i64) -> Reader {
        Reader { records: VecDeque::new(), next, end: i64::MAX }
    }

    fn needs_page(&self) -> bool {
        self.records.is_empty() && self.next < self.end
    }

    fn push(&mut self, page: Page) -> Result<()> {
        let is_stuck = page.next <= self.next && page.next < page.last_stable;
        *self = Reader { records: page.records.into(), next: page.next, end: page.last_stable };
        (!is_stuck).then_some(()).ok_or_else(incomplete)
    }

    fn offset(&self) -> i64 {
        self.records.front().map_or(i64::MAX, |record| record.offset)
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
    /// Takes the records of both logs in offset order, the promoted cluster's first.
    fn visit(&mut self, record: &Record, is_candidate: bool) {
        let Some(key) = &record.key else { return };
        let size = key.len() + KEY_OVERHEAD_BYTES;
        self.bytes -= self.keys.remove(key).map_or(0, |_| size);
        if is_candidate && record.value.is_some() && record.offset < self.end {
            // A copy, so that the key does not keep its batch in memory.
            self.keys.insert(Bytes::copy_from_slice(key), record.offset);
            self.bytes += size;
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
