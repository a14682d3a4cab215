//! A host's interface to its partition, abstracted so that hosts can be tested without a cluster.

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;
use headrace_cluster::{
    Acks, AppendOptions, Isolation, PartitionError, PartitionHandle, ProducerChecks,
};

pub(crate) type AppendFuture = Pin<Box<dyn Future<Output = Result<(), PartitionError>> + Send>>;

pub(crate) struct Chunk {
    /// Whole batches, in order.
    pub(crate) batches: Vec<Bytes>,
    pub(crate) next_offset: i64,
}

/// The committed records of one replica, on a leader or a follower. Cheap to clone.
pub(crate) trait LogSource: Clone + Send + Sync + 'static {
    /// Reads committed batches starting at `offset`. The chunk is empty at the high watermark.
    fn read(&self, offset: i64, max_bytes: usize) -> Result<Chunk, PartitionError>;

    /// Returns the log start offset and the log end offset.
    fn bounds(&self) -> (i64, i64);
}

/// One partition of an internal topic under one leader epoch.
pub(crate) trait TopicLog: Send + Sync + 'static {
    /// Submits a batch immediately, so that log order matches call order. The future resolves on
    /// commit, and fails if the leader epoch has changed.
    fn append(&self, batch: Bytes, rules: ProducerChecks) -> AppendFuture;

    fn source(&self) -> &impl LogSource;
}

/// The production implementation.
pub(crate) struct ReplicatedLog {
    pub(crate) partition: PartitionHandle,
    pub(crate) epoch: i32,
}

impl TopicLog for ReplicatedLog {
    fn append(&self, batch: Bytes, rules: ProducerChecks) -> AppendFuture {
        let options =
            AppendOptions::new(Acks::All).in_epoch(self.epoch).with_producer_checks(rules);
        let appended = self.partition.append(batch, options);
        Box::pin(async move { appended.await.map(|_| ()) })
    }

    fn source(&self) -> &impl LogSource {
        &self.partition
    }
}

impl LogSource for PartitionHandle {
    fn read(&self, offset: i64, max_bytes: usize) -> Result<Chunk, PartitionError> {
        let read = self.read_replica(offset, max_bytes, Isolation::ReadUncommitted)?;
        Ok(Chunk { batches: read.batches, next_offset: read.next_offset })
    }

    fn bounds(&self) -> (i64, i64) {
        let offsets = self.offsets();
        (offsets.log_start, offsets.log_end)
    }
}
