//! Reads a partition record by record, in this cluster or in the other one.

use std::collections::VecDeque;
use std::time::Duration;

use headrace_cluster::controller::links::Fork;
use headrace_coordinators::ServiceDeps;
use headrace_wire::records::Record;

use crate::error::{LinkError, Result};
use crate::fetcher::{fetch_once, Isolation};
use crate::page::{fetch_local, Page};
use crate::source::{Bound, Remote, Source};

const STALL_INTERVAL: Duration = Duration::from_millis(200);
/// A little longer than the default `transaction.timeout.ms`.
const MAX_STALLS: usize = 400;

#[derive(Clone, Copy)]
pub(crate) enum Log<'a> {
    Local(&'a ServiceDeps, &'a str, i32),
    Other(&'a Source, &'a Remote),
}

pub(crate) struct Reader<'a> {
    log: Log<'a>,
    isolation: Isolation,
    records: VecDeque<Record>,
    next: i64,
    /// At least the high watermark of the first response, so open transactions are awaited.
    pub end: i64,
    pub log_start: i64,
}

impl<'a> Reader<'a> {
    pub async fn open(log: Log<'a>, mut next: i64, isolation: Isolation) -> Result<Reader<'a>> {
        if let Log::Other(source, remote) = log {
            let log_start = || async {
                source.offset(remote, source.leader(remote).await?, Bound::LogStart).await
            };
            // Nothing else refreshes the cached leader of a diverged partition.
            next = next.max(match log_start().await {
                Ok(offset) => offset,
                Err(_) => log_start().await?,
            });
        }
        let mut reader =
            Reader { log, isolation, records: VecDeque::new(), next, end: 0, log_start: 0 };
        reader.end = reader.fetch().await?;
        Ok(reader)
    }

    /// Returns the high watermark.
    async fn fetch(&mut self) -> Result<i64> {
        let (data, from) = match self.log {
            Log::Local(deps, name, index) => {
                fetch_local(deps, (name, index), self.next, self.isolation).await?
            }
            Log::Other(source, remote) => {
                (fetch_once(source, remote, self.next, self.isolation).await?, self.next)
            }
        };
        let page = Page::of(data, from, self.isolation, &Fork::default())?;
        (self.records, self.next, self.log_start) =
            (page.records.into(), page.next, page.log_start);
        // A newer record may have replaced one that is still ahead.
        self.end = self.end.max(page.last_stable);
        Ok(page.high_watermark)
    }

    /// Returns the next record, if its offset is below `limit`.
    pub async fn next_below(&mut self, limit: i64) -> Result<Option<Record>> {
        let mut stalls = 0;
        while self.records.is_empty() && self.next < self.end.min(limit) {
            let from = self.next;
            self.fetch().await?;
            if self.next <= from {
                stalls += 1;
                if stalls > MAX_STALLS {
                    let side =
                        if matches!(self.log, Log::Local(..)) { "this" } else { "the other" };
                    return Err(LinkError::NotSent(format!(
                        "a transaction is open at offset {from} in {side} cluster"
                    )));
                }
                tokio::time::sleep(STALL_INTERVAL).await;
            }
        }
        let is_below = self.records.front().is_some_and(|record| record.offset < limit);
        Ok(is_below.then(|| self.records.pop_front()).flatten())
    }
}
