//! Consumer lag: the records of a partition that a consumer can still read from an offset.
//!
//! Deleted and compacted records, transaction markers and aborted records have offsets but are not
//! lag. They are found by reading the log, within limits; each offset beyond counts as one record.

use headrace_cluster::{Isolation, PartitionError, PartitionHandle, ReadResult};
use headrace_wire::aborted::AbortedFilter;
use headrace_wire::batch::BatchHeader;
use headrace_wire::records::batches;
use headrace_wire::scan::Scan;

/// The size of one read. A log without gaps or transactions is read only once.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;
/// How much is read to count records.
const COUNT_BYTES_MAX: usize = 1 << 20;
/// How much is read to find the first record.
const SEARCH_BYTES_MAX: usize = 16 << 20;

#[derive(Default)]
pub(crate) struct Lag {
    pub records: i64,
    /// The timestamp of the first unread record.
    pub timestamp_ms: Option<i64>,
}

impl Lag {
    /// Adds the records of a batch that are at or after `from`.
    fn add(&mut self, header: BatchHeader, batch: &[u8], from: i64) {
        self.records += i64::from(header.record_count);
        if self.timestamp_ms.is_some() {
            return;
        }
        let Ok(scan) = Scan::new(header, batch) else { return };
        for record in scan.map_while(Result::ok) {
            if record.offset >= from {
                self.timestamp_ms = Some(record.timestamp_ms);
                return;
            }
            self.records -= 1;
        }
    }
}

/// Measures the lag between the offsets `committed` and `end`. Blocks on disk I/O. If `committed`
/// is in the bucket, only `evicted`, a read from there, is examined.
///
/// # Errors
/// See [`PartitionHandle::read_replica`].
pub(crate) fn measure(
    handle: &PartitionHandle,
    committed: i64,
    end: i64,
    mut evicted: Option<ReadResult>,
) -> Result<Lag, PartitionError> {
    let offsets = handle.offsets();
    let from = committed.max(offsets.log_start);
    let (mut lag, mut position, mut read_bytes) = (Lag::default(), from, 0);
    let (mut has_transactions, mut last_timestamp_ms) = (false, None);
    while position < end {
        // Only committed reads list aborted transactions, and they stop at the last stable offset.
        let isolation = match position < offsets.last_stable {
            true => Isolation::ReadCommitted,
            false => Isolation::ReadUncommitted,
        };
        let local = || handle.read_replica(position, CHUNK_BYTES, isolation);
        let read = match evicted.take().map_or_else(local, Ok) {
            Err(PartitionError::Evicted) => break,
            read => read?,
        };
        if read.next_offset <= position {
            break;
        }
        let mut aborted =
            AbortedFilter::new(read.aborted.iter().map(|txn| (txn.first_offset, txn.producer_id)));
        read_bytes += CHUNK_BYTES.max(read.batches.iter().map(|buffer| buffer.len()).sum());
        for parsed in read.batches.into_iter().flat_map(batches) {
            let (header, batch) = parsed.map_err(|e| PartitionError::Storage(e.to_string()))?;
            has_transactions |= header.is_transactional();
            last_timestamp_ms = Some(header.max_timestamp_ms);
            if header.base_offset < end && aborted.accepts(&header) {
                lag.add(header, &batch, from);
            }
        }
        position = read.next_offset;
        let is_dense = !has_transactions && lag.records == position - from;
        let limit = if lag.records == 0 { SEARCH_BYTES_MAX } else { COUNT_BYTES_MAX };
        if is_dense || read_bytes >= limit {
            break;
        }
    }
    if position < end {
        lag.records += end - position;
        lag.timestamp_ms = lag.timestamp_ms.or(last_timestamp_ms);
    }
    Ok(lag)
}
