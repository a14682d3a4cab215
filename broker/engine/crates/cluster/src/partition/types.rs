//! Request and response types of partition operations.

use headrace_log::SalvagePreview;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::image::NodeId;

/// When an append is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// As soon as the leader assigns its offset.
    None,
    /// Once it is durable on the leader.
    Leader,
    /// When it is committed (on the disks of a majority) and enough replicas are in sync.
    All,
}

#[derive(Clone, Copy, Debug)]
pub struct AppendOptions {
    pub acks: Acks,
    /// Rejects the append if the leader epoch differs.
    pub expected_epoch: Option<i32>,
    /// Rejects the append if the log end offset differs, which allows compare-and-append.
    pub expected_end: Option<i64>,
    pub producer: ProducerChecks,
    /// Another cluster has accepted the batch, so its producer and timestamps are not checked or
    /// changed.
    pub is_mirrored: bool,
    /// Succeeds only if the log already has the batch. A new batch is out of order.
    pub must_be_duplicate: bool,
}

/// Additional inputs for validating a batch that has a producer ID.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProducerChecks {
    /// Transaction protocol version 2 (KIP-890). Each transaction has its own epoch and starts at
    /// sequence 0, and its marker has a higher epoch than its records.
    pub transaction_v2: bool,
    /// The guard from [`crate::PartitionError::Unverified`], once the coordinator has confirmed.
    pub verified: Option<u64>,
    /// Identifies the transaction of a marker: its first offset is below this one.
    pub began_before: Option<i64>,
}

impl AppendOptions {
    /// Creates options for an unconditional append.
    pub const fn new(acks: Acks) -> Self {
        let producer = ProducerChecks { transaction_v2: false, verified: None, began_before: None };
        AppendOptions {
            acks,
            expected_epoch: None,
            expected_end: None,
            producer,
            is_mirrored: false,
            must_be_duplicate: false,
        }
    }

    /// Requires this leader epoch.
    #[must_use]
    pub const fn in_epoch(self, epoch: i32) -> Self {
        AppendOptions { expected_epoch: Some(epoch), ..self }
    }

    /// Requires this log end offset.
    #[must_use]
    pub const fn at_end(self, end: Option<i64>) -> Self {
        AppendOptions { expected_end: end, ..self }
    }

    #[must_use]
    pub const fn mirrored(self) -> Self {
        AppendOptions { is_mirrored: true, ..self }
    }

    #[must_use]
    pub const fn duplicate_only(self) -> Self {
        AppendOptions { must_be_duplicate: true, ..self }
    }

    #[must_use]
    pub const fn with_producer_checks(self, producer: ProducerChecks) -> Self {
        AppendOptions { producer, ..self }
    }
}

/// An appended batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The first record's offset.
    pub base_offset: i64,
    /// The log append time in Unix ms, or -1 if the topic uses CreateTime.
    pub log_append_time_ms: i64,
    pub log_start_offset: i64,
    /// The leader's epoch.
    pub epoch: i32,
}

/// A fetch's isolation level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Up to the high watermark.
    ReadUncommitted,
    /// Up to the last stable offset.
    ReadCommitted,
}

/// A replica's log offsets and leadership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Offsets {
    pub log_start: i64,
    /// The records from `log_start` up to this offset are only in the bucket.
    pub local_start: i64,
    /// The offset after the last committed record.
    pub high_watermark: i64,
    /// The first offset of the oldest open transaction, or the high watermark.
    pub last_stable: i64,
    pub log_end: i64,
    /// The leader epoch, which equals the Raft term.
    pub epoch: i32,
    /// Whether this replica is leader and has committed an entry in its own term.
    pub is_leader: bool,
}

/// The topic settings that apply to appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionConfig {
    /// The leader stamps the time of the append (`message.timestamp.type=LogAppendTime`).
    pub log_append_time: bool,
    /// `min.insync.replicas`.
    pub min_insync_replicas: usize,
    /// `producer.id.expiration.ms`.
    pub producer_expiration_ms: i64,
    /// `write.caching`: records are acknowledged once they are in a majority's page cache.
    pub write_caching: bool,
    /// Internal topics may use the disk reserve.
    pub internal: bool,
    /// Consumers may read from followers, which therefore learn of each commit at once.
    pub follower_reads: bool,
}

/// The last known leadership of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderInfo {
    pub leader: NodeId,
    pub epoch: i32,
    /// The sorted ISR.
    pub in_sync: Vec<NodeId>,
}

/// This node gained or lost leadership of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeadershipEvent {
    pub group: u64,
    pub epoch: i32,
    /// True if leadership was gained and the replica can serve.
    pub is_leader: bool,
}

/// The part of a log that a node would retain in a forced recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoverableLog {
    pub log_start: i64,
    /// The offset at which appends would resume.
    pub log_end: i64,
    /// Offset ranges whose records are lost.
    pub missing: Vec<(i64, i64)>,
    /// The largest record timestamp in Unix ms, or -1.
    pub newest_ms: i64,
    /// The highest term that the replica has seen.
    pub term: u64,
    /// The leader epoch of the last readable entry. Releases before 0.4.0 do not report it.
    #[serde(default)]
    pub last_epoch: Option<u64>,
    /// Whether the log may have lost entries.
    #[serde(default)]
    pub is_damaged: bool,
    /// Whether the log is known to have never been longer. Releases before 0.5.0 report false.
    #[serde(default)]
    pub is_end_known: bool,
    /// The index of the last entry. Releases before 0.5.0 report 0.
    #[serde(default)]
    pub last_index: u64,
}

/// What the other replicas have, when one is forced to become the only member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survey {
    /// The highest term that any of them has seen.
    pub above_term: u64,
    /// The end of the longest log that may continue the chosen one.
    #[serde(default)]
    pub end_offset: i64,
    /// Whether a majority may have committed entries that no replica has reported.
    #[serde(default)]
    pub is_incomplete: bool,
}

impl RecoverableLog {
    /// Orders logs by how much of the committed history they have. As in an election, the epoch
    /// comes first: the extra records of a longer log with an older epoch were never committed.
    /// The last readable record is next, because a recovery fills earlier gaps from the other logs.
    pub fn rank(&self) -> Option<(u64, i64, i64, bool)> {
        let lost_tail = self.missing.iter().find(|(_, upto)| *upto == self.log_end);
        let readable_end = lost_tail.map_or(self.log_end, |&(from, _)| from);
        let lost: i64 = self.missing.iter().map(|(from, upto)| upto - from).sum();
        Some((self.last_epoch?, readable_end, -lost, !self.is_damaged))
    }

    /// Whether this is one of the best of `logs`, and no operator has to confirm that. Only the
    /// journal can confirm an epoch, so a log without one must not displace more and newer records.
    pub fn is_recommended<'a>(&self, mut logs: impl Iterator<Item = &'a RecoverableLog>) -> bool {
        logs.all(|other| {
            let has_more = other.log_end > self.log_end && other.newest_ms > self.newest_ms;
            let is_in_doubt = !self.is_end_known && self.is_damaged && has_more;
            !is_in_doubt && other.rank().is_some() && other.rank() <= self.rank()
        })
    }
}

impl From<SalvagePreview> for RecoverableLog {
    fn from(preview: SalvagePreview) -> RecoverableLog {
        RecoverableLog {
            log_start: preview.start_offset,
            log_end: preview.end_offset,
            missing: preview.missing,
            newest_ms: preview.newest_ms,
            term: preview.term,
            last_epoch: Some(preview.last_term),
            is_damaged: preview.is_damaged,
            is_end_known: preview.is_end_known,
            last_index: preview.end_index,
        }
    }
}

/// A group's replication progress, as seen by its leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub leader: NodeId,
    pub epoch: i32,
    /// The offset after the last committed record.
    pub high_watermark: i64,
    /// All members including the leader, ordered by node ID.
    pub members: Vec<PeerProgress>,
}

/// One member's replication progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerProgress {
    pub node: NodeId,
    /// False for a learner.
    pub voter: bool,
    /// The log end offset that the member has acknowledged.
    pub log_end: i64,
    /// When the leader last heard from the member, Unix ms.
    #[serde(rename = "heard_ms")]
    pub last_contact_ms: Option<i64>,
    /// When the member was last caught up, Unix ms.
    pub caught_up_ms: Option<i64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(epoch: u64, log_end: i64, newest_ms: i64, has_journal: bool) -> RecoverableLog {
        RecoverableLog {
            log_start: 0,
            log_end,
            missing: Vec::new(),
            newest_ms,
            term: epoch,
            last_epoch: Some(epoch),
            is_damaged: !has_journal,
            is_end_known: has_journal,
            last_index: log_end as u64,
        }
    }

    fn recommended(logs: [RecoverableLog; 2]) -> [bool; 2] {
        logs.each_ref().map(|log| log.is_recommended(logs.iter()))
    }

    #[test]
    fn an_unconfirmed_epoch_displaces_no_log_with_more_and_newer_records() {
        assert_eq!(recommended([log(9, 11, 1, false), log(2, 385, 30, true)]), [false, false]);
        assert_eq!(recommended([log(9, 11, 1, true), log(2, 385, 30, true)]), [true, false]);
        // The uncommitted tail of a former leader.
        assert_eq!(recommended([log(3, 11, 30, false), log(2, 15, 20, true)]), [true, false]);
        assert_eq!(recommended([log(2, 11, 1, false), log(2, 385, 30, true)]), [false, true]);
    }

    #[test]
    fn no_log_is_recommended_if_one_reports_no_epoch() {
        let old = RecoverableLog { last_epoch: None, ..log(1, 5, 1, true) };
        assert_eq!(recommended([old, log(2, 9, 2, true)]), [false, false]);
    }
}
