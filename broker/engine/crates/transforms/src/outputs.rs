//! Groups output records into batches within each topic's size limit.

use std::collections::BTreeMap;

use bytes::Bytes;
use headrace_wire::batch::{advance_sequence, BatchHeader, HEADER_BYTES};
use headrace_wire::compression::{Codec, BODY_MAX_BYTES};
use headrace_wire::records::{recompress, BatchBuilder, Record};

use crate::messages::{Batch, DestinationTopic};

/// Maximum batch size, even if the topic allows more.
const BATCH_BYTES: usize = 1 << 20;
/// Maximum encoding overhead of a record and of a header.
const RECORD_FRAME_BYTES: usize = 40;
const HEADER_FRAME_BYTES: usize = 10;

/// The output of one task.
#[derive(Debug)]
pub(crate) struct Outputs {
    destinations: Vec<DestinationTopic>,
    producer: Option<(i64, i16)>,
    /// Keyed by destination and partition.
    open: BTreeMap<(usize, i32), OpenBatch>,
    closed: Vec<(Batch, Bytes)>,
    bytes: usize,
    /// The error, if building a batch failed.
    failed: Option<String>,
}

#[derive(Debug)]
struct OpenBatch {
    builder: BatchBuilder,
    codec: Codec,
    /// The batch's base sequence.
    sequence: i32,
}

/// Returns an upper bound on a record's encoded size.
fn max_encoded_bytes(record: &Record) -> usize {
    let size = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter();
    let headers: usize = headers.map(|h| HEADER_FRAME_BYTES + h.key.len() + size(&h.value)).sum();
    RECORD_FRAME_BYTES + size(&record.key) + size(&record.value) + headers
}

fn seal(builder: &BatchBuilder, codec: Codec) -> Result<Bytes, String> {
    let batch = builder.build().map_err(|error| error.to_string())?;
    if codec == Codec::None {
        return Ok(batch);
    }
    let header = BatchHeader::parse(&batch).map_err(|error| error.to_string())?;
    recompress(&header, &batch, codec.into(), BODY_MAX_BYTES).map_err(|error| error.to_string())
}

impl Outputs {
    pub fn new(destinations: Vec<DestinationTopic>, producer: Option<(i64, i16)>) -> Outputs {
        let (open, closed) = (BTreeMap::new(), Vec::new());
        Outputs { destinations, producer, open, closed, bytes: 0, failed: None }
    }

    pub fn destinations(&self) -> &[DestinationTopic] {
        &self.destinations
    }

    /// Returns the estimated size of the output so far.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Checks that the record fits within the topic's maximum batch size.
    pub fn check(&self, destination: usize, record: &Record, codec: Codec) -> Result<(), String> {
        let limit = self.destinations[destination].max_batch_bytes;
        if HEADER_BYTES + max_encoded_bytes(record) <= limit {
            return Ok(());
        }
        let mut builder = BatchBuilder::new();
        let batch = seal(builder.push_record(record), codec)?;
        match batch.len() {
            size if size <= limit => Ok(()),
            size => Err(format!("output of {size} bytes exceeds the topic's limit of {limit}")),
        }
    }

    /// Adds a record that passed [`Outputs::check`].
    pub fn put(&mut self, target: (usize, i32), record: &Record, codec: Codec) {
        let size = max_encoded_bytes(record);
        let limit = self.destinations[target.0].max_batch_bytes.min(BATCH_BYTES);
        let is_full =
            |open: &OpenBatch| open.codec != codec || open.builder.size_bytes() + size > limit;
        let sequence = match self.open.get(&target).is_some_and(is_full) {
            true => self.close(target),
            false => 0,
        };
        let open = self.open.entry(target).or_insert_with(|| {
            let builder = BatchBuilder::new();
            let builder = match self.producer {
                Some((id, epoch)) => builder.producer(id, epoch, sequence).transactional(),
                None => builder,
            };
            OpenBatch { builder, codec, sequence }
        });
        open.builder.push_record(record);
        self.bytes += size;
    }

    /// Closes the open batch and returns the sequence of the next one.
    fn close(&mut self, target: (usize, i32)) -> i32 {
        let Some(open) = self.open.remove(&target) else { return 0 };
        let (destination, partition) = target;
        match seal(&open.builder, open.codec) {
            Ok(batch) => {
                self.closed.push((Batch { destination, partition, bytes: batch.len() }, batch));
            }
            Err(reason) => self.failed = Some(reason),
        }
        advance_sequence(open.sequence, i32::try_from(open.builder.len()).unwrap_or(i32::MAX))
    }

    /// Returns all batches, in order within each partition.
    pub fn finish(mut self) -> Result<(Vec<Batch>, Vec<Bytes>), String> {
        while let Some(target) = self.open.keys().next().copied() {
            self.close(target);
        }
        self.failed.map_or_else(|| Ok(self.closed.into_iter().unzip()), Err)
    }
}

#[cfg(test)]
mod tests {
    use headrace_wire::records::read_all;

    use super::*;

    fn record(value: Vec<u8>) -> Record {
        let (key, headers) = (None, Vec::new());
        Record { offset: 0, timestamp_ms: 5, key, value: Some(value.into()), headers }
    }

    #[test]
    fn batches_respect_size_limit_and_sequence() {
        let destination = DestinationTopic { partitions: 2, max_batch_bytes: 1_000 };
        let mut outputs = Outputs::new(vec![destination], Some((7, 3)));
        for number in 0..100u8 {
            let record = record(vec![number; 90]);
            outputs.check(0, &record, Codec::None).unwrap();
            outputs.put((0, i32::from(number % 2)), &record, Codec::None);
        }
        let (batches, bytes) = outputs.finish().unwrap();
        let mut next = [0; 2];
        for (batch, bytes) in batches.iter().zip(&bytes) {
            assert!(bytes.len() <= 1_000 && bytes.len() == batch.bytes);
            let header = BatchHeader::parse(bytes).unwrap();
            assert_eq!((header.producer_id, header.producer_epoch), (7, 3));
            assert!(header.is_transactional());
            let next = &mut next[batch.partition as usize];
            assert_eq!(header.base_sequence, *next);
            for record in read_all(bytes.clone()).unwrap() {
                assert_eq!(record.value.unwrap()[0] as i32, *next * 2 + batch.partition);
                *next += 1;
            }
        }
        assert_eq!(next, [50, 50]);
    }

    #[test]
    fn a_record_too_large_for_its_topic_may_fit_when_compressed() {
        let destination = DestinationTopic { partitions: 1, max_batch_bytes: 1_000 };
        let outputs = Outputs::new(vec![destination], None);
        let large = record(vec![7; 50_000]);
        let reason = outputs.check(0, &large, Codec::None).expect_err("too large");
        assert!(reason.contains("limit of 1000"), "{reason}");
        outputs.check(0, &large, Codec::Zstd).unwrap();
    }
}
