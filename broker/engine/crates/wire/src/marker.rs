//! Transaction markers: the control batches that end a transaction in a partition (KIP-98).
//!
//! A marker is a single-record batch with the control and transactional bits set and the producer
//! ID and epoch in its header. The record layout is:
//!
//! | field | bytes |
//! |---|---|
//! | key: version, 0 | 2 |
//! | key: type, 0 abort, 1 commit | 2 |
//! | value: version, 0 | 2 |
//! | value: coordinator epoch | 4 |

use bytes::Bytes;

use crate::batch::BatchHeader;
use crate::error::DecodeError;
use crate::records::{BatchBuilder, RecordIter};

const VERSION: i16 = 0;
const ABORT: i16 = 0;
const COMMIT: i16 = 1;

/// A commit or abort marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// `false` for an abort.
    pub commit: bool,
    /// The epoch of the transaction coordinator that sent the marker.
    pub coordinator_epoch: i32,
    /// When the coordinator decided the outcome. As the batch's timestamp, it is the same in all
    /// partitions of the transaction. Parsing leaves it out.
    pub decided_ms: Option<i64>,
}

impl Marker {
    /// Builds the control batch, with base offset 0.
    pub fn batch(&self, now_ms: i64) -> Bytes {
        let kind = if self.commit { COMMIT } else { ABORT };
        let key = [VERSION.to_be_bytes(), kind.to_be_bytes()].concat();
        let mut value = VERSION.to_be_bytes().to_vec();
        value.extend_from_slice(&self.coordinator_epoch.to_be_bytes());
        let mut builder = BatchBuilder::new()
            .producer(self.producer_id, self.producer_epoch, -1)
            .transactional()
            .control();
        builder.push(self.decided_ms.unwrap_or(now_ms), Some(&key), Some(&value), &[]);
        builder.build().expect("a marker always fits in a batch")
    }

    /// Parses a control batch.
    ///
    /// # Errors
    /// Fails if the batch is not a transaction marker.
    pub fn parse(header: &BatchHeader, batch: &Bytes) -> Result<Marker, DecodeError> {
        let not_a_marker = DecodeError::Record("control batch is not a transaction marker");
        let first = RecordIter::new(*header, batch)?.next();
        let record = first.ok_or(not_a_marker.clone())??;
        let key = record.key.unwrap_or_default();
        let value = record.value.unwrap_or_default();
        // Later versions may append fields.
        let (Some(&[_, _, k0, k1]), Some(&[_, _, e0, e1, e2, e3])) =
            (key.first_chunk(), value.first_chunk())
        else {
            return Err(not_a_marker);
        };
        let commit = match i16::from_be_bytes([k0, k1]) {
            ABORT => false,
            COMMIT => true,
            _ => return Err(not_a_marker),
        };
        Ok(Marker {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            commit,
            coordinator_epoch: i32::from_be_bytes([e0, e1, e2, e3]),
            decided_ms: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markers_round_trip_and_invalid_keys_are_rejected() {
        for commit in [true, false] {
            let marker = Marker {
                producer_id: 7,
                producer_epoch: 3,
                commit,
                coordinator_epoch: 12,
                decided_ms: None,
            };
            let batch = marker.batch(1_000);
            let header = BatchHeader::parse(&batch).expect("valid");
            assert!(header.is_control() && header.is_transactional());
            assert_eq!((header.last_offset_delta, header.base_sequence), (0, -1));
            assert_eq!(Marker::parse(&header, &batch), Ok(marker));
        }
        for key in [&b"\0\0\0\x02"[..], b"\0\0", b""] {
            let mut builder = BatchBuilder::new().producer(1, 0, -1).control();
            builder.push(0, Some(key), Some(b"\0\0\0\0\0\0"), &[]);
            let batch = builder.build().expect("one record");
            let header = BatchHeader::parse(&batch).expect("valid");
            assert!(Marker::parse(&header, &batch).is_err());
        }
    }
}
