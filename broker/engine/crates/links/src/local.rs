//! Reads of the local replica.

use std::net::Ipv4Addr;

use bytes::Bytes;
use headrace_cluster::{Isolation, Offsets, PartitionError, PartitionHandle};
use headrace_coordinators::DiskReads;
use headrace_wire::batch::BatchHeader;
use headrace_wire::records::batches;

/// Waits until the offsets satisfy `condition`. Never returns if the replica is removed first.
pub(crate) async fn wait(
    handle: &PartitionHandle,
    condition: impl Fn(&Offsets) -> bool,
) -> Offsets {
    let offsets = handle.offsets_changed().wait_for(condition).await.map(|offsets| *offsets);
    match offsets {
        Ok(offsets) => offsets,
        Err(_) => std::future::pending().await,
    }
}

/// Returns the log end offset once it is committed and at least `minimum`.
pub(crate) async fn committed_end(handle: &PartitionHandle, minimum: i64) -> i64 {
    wait(handle, |offsets| offsets.high_watermark >= offsets.log_end.max(minimum)).await.log_end
}

/// Returns the committed batches from `offset`, and at least one if there is any.
pub(crate) async fn read(
    handle: &PartitionHandle,
    disk: &DiskReads,
    offset: i64,
    max_bytes: usize,
) -> Result<Vec<(BatchHeader, Bytes)>, PartitionError> {
    let read = match handle.read_cached(offset, max_bytes, Isolation::ReadUncommitted)? {
        Some(read) => read,
        None => {
            let handle = handle.clone();
            let read = move || handle.read_replica(offset, max_bytes, Isolation::ReadUncommitted);
            // All links share one client's place in the fair queue.
            disk.run(Ipv4Addr::UNSPECIFIED.into(), read).await?
        }
    };
    let parsed: Result<_, _> = read.batches.into_iter().flat_map(batches).collect();
    parsed.map_err(|error| PartitionError::Storage(error.to_string()))
}
