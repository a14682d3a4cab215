//! Fetches and decodes one page of a partition's records.

use headrace_cluster::controller::links::Fork;
use headrace_coordinators::ServiceDeps;
use headrace_wire::aborted::AbortedFilter;
use headrace_wire::batch::BatchHeader;
use headrace_wire::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use headrace_wire::messages::FetchRequest;
use headrace_wire::records::{Record, RecordIter};

use crate::cursor::next_batch;
use crate::error::{single, LinkError, Result};
use crate::fetcher::Isolation;
use crate::local::{self, EARLIEST, LATEST};

const PAGE_BYTES: i32 = 256 << 10;

#[derive(Default)]
pub struct Page {
    pub records: Vec<Record>,
    pub next: i64,
    pub log_start: i64,
    /// Reading ends here.
    pub last_stable: i64,
    pub high_watermark: i64,
}

/// Fetches from the offset in the log that is closest to `from`, and also returns that offset.
pub(crate) async fn fetch_local(
    deps: &ServiceDeps,
    (name, index): (&str, i32),
    from: i64,
    isolation: Isolation,
) -> Result<(PartitionData, i64)> {
    let image = deps.node.image();
    let topic = image.topic(name);
    let topic = topic.ok_or_else(|| LinkError::NotSent(format!("topic {name:?} not found")))?;
    let leader = local::leader(deps, topic, index);
    let mut bounds = [0; 2];
    for (bound, timestamp) in bounds.iter_mut().zip([EARLIEST, LATEST]) {
        let listed = local::list_offsets(deps, topic, [(index, timestamp)].into()).await?;
        *bound = single(listed.into_values())?.offset;
    }
    let fetch_offset = from.max(bounds[0]).min(bounds[1]);
    let partition = FetchPartition {
        partition: index,
        fetch_offset,
        partition_max_bytes: PAGE_BYTES,
        ..Default::default()
    };
    let topics =
        vec![FetchTopic { topic_id: topic.id, partitions: vec![partition], ..Default::default() }];
    let request = FetchRequest {
        max_bytes: PAGE_BYTES,
        isolation_level: isolation as i8,
        topics,
        ..Default::default()
    };
    let data = single(single(local::send(deps, leader, &request).await?.responses)?.partitions)?;
    local::check(data.error_code)?;
    Ok((data, fetch_offset))
}

impl Page {
    /// Decodes a response, and keeps the records beyond the fork. An uncommitted read also keeps
    /// the transaction markers.
    pub(crate) fn of(
        data: PartitionData,
        fetch_offset: i64,
        isolation: Isolation,
        fork: &Fork,
    ) -> Result<Page> {
        let aborted = data.aborted_transactions.iter().flatten();
        let mut committed =
            AbortedFilter::new(aborted.map(|txn| (txn.first_offset, txn.producer_id)));
        let (last_stable, high_watermark) = (data.last_stable_offset, data.high_watermark);
        let mut page = Page {
            records: Vec::new(),
            next: fetch_offset,
            log_start: data.log_start_offset,
            last_stable,
            high_watermark,
        };
        let mut batches = data.records.unwrap_or_default().into_bytes();
        let unreadable = |error| LinkError::Fatal(format!("a batch is invalid: {error}"));
        while let Some((header, batch)) = next_batch(&mut batches)? {
            page.next = header.next_offset();
            let is_read = matches!(isolation, Isolation::Uncommitted) || committed.accepts(&header);
            if is_read && is_unmirrored(fork, &header) {
                for record in RecordIter::new(header, &batch).map_err(unreadable)? {
                    let record = record.map_err(unreadable)?;
                    page.records.extend((record.offset >= fetch_offset).then_some(record));
                }
            }
        }
        Ok(page)
    }
}

/// A transaction that the failover aborted may have committed here.
fn is_unmirrored(fork: &Fork, header: &BatchHeader) -> bool {
    let contains =
        |&(id, first): &(i64, i64)| id == header.producer_id && first <= header.base_offset;
    header.last_offset() >= fork.end || fork.aborted.iter().any(contains)
}
