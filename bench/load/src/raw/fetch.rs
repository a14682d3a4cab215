//! A reader that checks batch headers and discards the records.

use std::io;
use std::num::NonZeroUsize;
use std::time::Instant;

use super::batch::PREFIX_BYTES;
use super::leaders::Leader;
use super::wire::{Api, Connection, Encoder};
use super::Load;
use crate::clients::STALL_TIMEOUT;

const FETCH: Api = Api {
    key: 1,
    version: 11,
};
// The Java consumer's defaults.
const MAX_WAIT_MS: i32 = 500;
const MIN_BYTES: i32 = 1;
const MAX_BYTES: i32 = 50 << 20;

/// Fetches the run's batches from one leader, and returns their total size.
pub fn read(load: &Load, leader: &Leader) -> io::Result<usize> {
    let mut connection = Connection::open(&leader.address, load.options.ca.as_deref())?;
    let (mut bytes, mut progressed) = (0, Instant::now());
    for _ in 0..load.options.replays.map_or(1, NonZeroUsize::get) {
        // Batches received, by partition.
        let mut received = vec![0; load.first_offsets.len()];
        while leader
            .partitions
            .iter()
            .any(|&partition| received[partition] < load.options.batches)
        {
            ensure!(
                progressed.elapsed() < STALL_TIMEOUT,
                "Fetch stalled after {bytes} bytes"
            );
            let mut request = connection.request(FETCH);
            encode(&mut request, load, leader, &received);
            connection.call(request)?;
            connection.skip(4)?; // throttle time
            connection.check_error("Fetch")?;
            connection.skip(4)?; // session ID
            for _ in 0..connection.topic()? {
                let partition = connection.partition("Fetch", &leader.partitions)?;
                connection.skip(24)?; // high watermark, last stable offset, log start offset
                connection.skip_array(16)?; // aborted transactions
                connection.skip(4)?; // preferred read replica
                let batches = check_records(&mut connection, load, partition, received[partition])?;
                if batches > 0 {
                    received[partition] += batches;
                    bytes += batches * load.batch.bytes.len();
                    progressed = Instant::now();
                }
            }
            connection.end_response()?;
        }
    }
    Ok(bytes)
}

fn encode(request: &mut Encoder, load: &Load, leader: &Leader, received: &[usize]) {
    request.i32(-1); // replica ID
    request.i32(MAX_WAIT_MS).i32(MIN_BYTES).i32(MAX_BYTES);
    request.i8(0).i32(0).i32(-1); // read_uncommitted, no session
    request
        .topic(&load.options.topic)
        .count(leader.partitions.len());
    for &partition in &leader.partitions {
        request.count(partition).i32(-1); // no leader epoch
        request.i64(load.offset(partition, received[partition]));
        request.i64(-1).i32(load.options.fetch_bytes); // no log start offset
    }
    request.count(0).i16(0); // no forgotten topics, no rack
}

/// Consumes a partition's records and returns the number of complete batches.
///
/// All batches have the same size, so a missing or repeated one shifts the offset of the last.
fn check_records(
    connection: &mut Connection,
    load: &Load,
    partition: usize,
    received: usize,
) -> io::Result<usize> {
    let (length, size) = (connection.count()?, load.batch.bytes.len());
    let batches = length / size;
    ensure!(
        received + batches <= load.options.batches,
        "partition {partition} has more batches than were produced"
    );
    let mut position = 0;
    for index in [0, batches.saturating_sub(1)].into_iter().take(batches) {
        connection.skip(index * size - position)?;
        let actual = (connection.i64()?, connection.count()? + PREFIX_BYTES);
        let expected = (load.offset(partition, received + index), size);
        ensure!(
            actual == expected,
            "partition {partition}: expected (offset, size) {expected:?}, fetched {actual:?}"
        );
        position = index * size + PREFIX_BYTES;
    }
    connection.skip(length - position)?;
    Ok(batches)
}
