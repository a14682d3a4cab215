//! Notes each record as a cluster commits it, so that compaction and retention destroy no evidence.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use headrace_cluster::{Isolation, Node, PartitionHandle, ReplicaGroupId};
use headrace_sim_runtime::network::Host;
use headrace_wire::records::{batches, RecordIter};
use headrace_wire::CollectOrdered;

use crate::clients::consumer::record_id;
use crate::machine::Machine;

/// Record IDs by offset.
type Records = BTreeMap<i64, u64>;

/// What one cluster has ever committed to a partition, since its topic was last created.
pub struct Log {
    hosts: Range<Host>,
    group: Option<ReplicaGroupId>,
    end: i64,
    pub records: Records,
}

impl Log {
    /// Returns the offsets that are new.
    fn follow(&mut self, machines: &[Machine], (topic, index): (&str, i32)) -> Range<i64> {
        let groups = self.nodes(machines).map(|n| Some(n.image().partition(topic, index)?.group));
        if let Some(group) = groups.max().filter(|newest| *newest > self.group) {
            (self.group, self.end, self.records) = (group, 0, Records::new());
        }
        let start = self.end;
        for replica in self.replicas(machines) {
            let from = self.end.max(replica.offsets().log_start);
            if let Some((records, end)) = read(&replica, from, 1 << 20) {
                self.records.extend(records);
                self.end = end;
            }
        }
        start..self.end
    }

    fn nodes<'m>(&self, machines: &'m [Machine]) -> impl Iterator<Item = &'m Node> {
        self.hosts.clone().filter_map(|host| machines[usize::from(host)].node())
    }

    fn replicas(&self, machines: &[Machine]) -> Vec<PartitionHandle> {
        self.nodes(machines).filter_map(|node| node.partition(self.group?)).collect()
    }

    /// Returns whether a replica has removed a record, or `None` while that cannot be told.
    pub fn has_compacted(&self, machines: &[Machine], offset: i64) -> Option<bool> {
        let reads = self.replicas(machines).into_iter().filter_map(|r| read(&r, offset, 1));
        let kept = Vec::from_iter(reads.map(|(records, _)| records.contains_key(&offset)));
        let is_removed = kept.contains(&false);
        (is_removed || kept.len() == self.hosts.len()).then_some(is_removed)
    }
}

fn read(replica: &PartitionHandle, offset: i64, max_bytes: usize) -> Option<(Records, i64)> {
    (offset < replica.offsets().high_watermark).then_some(())?;
    let read = replica.read_replica(offset, max_bytes, Isolation::ReadUncommitted).ok()?;
    let mut records = Records::new();
    for batch in read.batches.into_iter().flat_map(batches) {
        let (header, batch) = batch.ok()?;
        for record in RecordIter::new(header, &batch).ok()?.filter(|_| !header.is_control()) {
            let record = record.ok()?;
            records.insert(record.offset, record_id(&record));
        }
    }
    (read.next_offset > offset).then_some((records, read.next_offset))
}

/// Follows one partition in both clusters of a link.
pub struct Witness {
    pub partition: (&'static str, i32),
    pub source: Log,
    pub target: Log,
    /// The offsets that the target has passed over, until the source's replicas can be inspected.
    skipped: BTreeSet<i64>,
    /// Those of them that the source had compacted by then.
    compacted: BTreeSet<i64>,
}

impl Witness {
    pub fn new(partition: (&'static str, i32), clusters: [Range<Host>; 2]) -> Witness {
        let [source, target] =
            clusters.map(|hosts| Log { hosts, group: None, end: 0, records: Records::new() });
        Witness { partition, source, target, skipped: BTreeSet::new(), compacted: BTreeSet::new() }
    }

    pub fn step(&mut self, machines: &[Machine]) {
        self.source.follow(machines, self.partition);
        let passed = self.source.records.range(self.target.follow(machines, self.partition));
        let offsets = passed.map(|(offset, _)| *offset);
        self.skipped.extend(offsets.filter(|offset| !self.target.records.contains_key(offset)));
        while let Some(&offset) = self.skipped.first() {
            let Some(is_compacted) = self.source.has_compacted(machines, offset) else { break };
            self.compacted.extend(self.skipped.pop_first().filter(|_| is_compacted));
        }
    }

    /// Returns the offsets of the records that the source had removed before they were mirrored.
    pub fn compaction_gaps(&self) -> BTreeSet<i64> {
        self.compacted
            .iter()
            .copied()
            .filter(|at| !self.target.records.contains_key(at))
            .collect_set()
    }

    /// Returns the offset of the source's first record from `start` on that the target never had
    /// there.
    pub fn stray_record(&self, start: i64) -> Option<i64> {
        let mut records = self.source.records.range(start..);
        records.find(|(at, id)| self.target.records.get(at) != Some(id)).map(|(at, _)| *at)
    }
}
