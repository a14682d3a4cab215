//! Finds the producers that still write directly to the source: their batches reach the mirror
//! without having been forwarded.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use headrace_wire::batch::BatchHeader;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::Instant;

const REMEMBERED_BATCHES: usize = 1024;
const MAX_WRITERS: usize = 100;
const WINDOW: Duration = Duration::from_secs(60);

/// A producer that recently wrote directly to the source.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct SourceWriter {
    /// -1 for all producers without idempotence.
    pub producer_id: i64,
    pub records: i64,
    /// The time since its last batch.
    pub idle_ms: u64,
}

/// The fields that the source preserves even if it recompresses a batch.
type Fingerprint = (i64, i32, i32, i64);

fn fingerprint(header: &BatchHeader) -> Fingerprint {
    // A broker that stamps the append time may also replace the base timestamp.
    let timestamp_ms = if header.producer_id < 0 { header.base_timestamp_ms } else { 0 };
    (header.producer_id, header.base_sequence, header.record_count, timestamp_ms)
}

#[derive(Default)]
pub(crate) struct DirectWriters {
    forwarded: VecDeque<Fingerprint>,
    /// The record count and the time of the last batch, by producer ID.
    writers: BTreeMap<i64, (i64, Instant)>,
}

impl DirectWriters {
    pub fn record_forwarded(&mut self, header: &BatchHeader) {
        if self.forwarded.len() == REMEMBERED_BATCHES {
            self.forwarded.pop_front();
        }
        self.forwarded.push_back(fingerprint(header));
    }

    pub fn record_mirrored(&mut self, header: &BatchHeader, now: Instant) {
        let mirrored = fingerprint(header);
        let is_same = |forwarded: &Fingerprint| match header.is_log_append_time() {
            true => (forwarded.0, forwarded.1, forwarded.2) == (mirrored.0, mirrored.1, mirrored.2),
            false => *forwarded == mirrored,
        };
        if let Some(position) = self.forwarded.iter().position(is_same) {
            self.forwarded.remove(position);
            return;
        }
        if self.writers.len() >= MAX_WRITERS && !self.writers.contains_key(&header.producer_id) {
            let oldest = self.writers.iter().min_by_key(|(_, (_, at))| *at).map(|(id, _)| *id);
            self.writers.remove(&oldest.unwrap_or_default());
        }
        let (records, at) = self.writers.entry(header.producer_id).or_insert((0, now));
        (*records, *at) = (*records + i64::from(header.record_count), now);
    }

    pub fn recent(&self) -> Vec<SourceWriter> {
        let recent = self.writers.iter().filter(|(_, (_, at))| at.elapsed() < WINDOW);
        let writer = |(&producer_id, &(records, at)): (&i64, &(i64, Instant))| SourceWriter {
            producer_id,
            records,
            idle_ms: at.elapsed().as_millis() as u64,
        };
        recent.map(writer).collect()
    }
}
