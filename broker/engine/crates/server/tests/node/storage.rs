//! A node with a simulated bucket, for the tests of tiering and restores.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use headrace_cluster::controller::command::{
    ConfigChange, ConfigOp, ConfigOpKind, ConfigResource, TopicRef,
};
use headrace_cluster::{ControllerCommand, ControllerReply, PartitionHandle};
use headrace_env::sim::SimBuckets;
use headrace_env::Env;
use headrace_server::backup::{RestoreReport, RestoreRequest};
use headrace_server::ServerConfig;
use headrace_wire::aborted::AbortedFilter;
use headrace_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use headrace_wire::messages::{FetchRequest, ListOffsetsRequest};
use headrace_wire::records::{batches, Record, RecordIter};
use tokio::time::sleep;

use crate::harness::*;

pub const URL: &str = "s3://bucket";
/// Segments and objects of 2 KiB, of which only the open segment stays local.
pub const TIERED: &[(&str, &str)] = &[
    ("remote.storage.enable", "true"),
    ("local.retention.bytes", "0"),
    ("internal.segment.bytes", "2048"),
];
pub const DELETE_DELAY: Duration = Duration::from_secs(2);

pub struct Site {
    pub broker: TestBroker,
    pub client: Client,
    pub buckets: SimBuckets,
}

pub fn now_ms() -> i64 {
    headrace_env::real().clock.now_ms()
}

pub fn value(number: i64) -> String {
    format!("{number:0200}")
}

pub async fn eventually(what: &str, condition: impl Fn() -> bool) {
    for _ in 0..1_200 {
        if condition() {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("timed out waiting until {what}");
}

impl Site {
    pub async fn without_bucket(buckets: &SimBuckets) -> Site {
        let machine = Machine::with_buckets(buckets);
        let broker = TestBroker::start_on(machine, ServerConfig::default()).await;
        eventually("the level is raised", || broker.node.image().feature_level() >= 5).await;
        let site = Site { client: broker.client().await, broker, buckets: buckets.clone() };
        let settings = [
            ("remote.backup.retention.ms", "0"),
            ("remote.delete.delay.ms", "2000"),
            ("offsets.topic.num.partitions", "1"),
            ("transaction.state.log.num.partitions", "1"),
        ];
        site.alter(ConfigResource::Cluster, &settings).await.unwrap();
        site
    }

    pub async fn start() -> Site {
        let site = Site::without_bucket(&SimBuckets::new(1)).await;
        site.broker.server.backups().set_bucket(Some(URL.into()), false).await.unwrap();
        site
    }

    pub async fn restart(self) -> Site {
        self.restart_after(|_, _| {}).await
    }

    pub async fn restart_after(self, change: impl FnOnce(&mut Env, &Path)) -> Site {
        let broker = self.broker.restart_after(change).await;
        Site { client: broker.client().await, broker, buckets: self.buckets }
    }

    pub async fn alter(
        &self,
        resource: ConfigResource,
        set: &[(&str, &str)],
    ) -> Result<(), String> {
        let op = |&(key, value): &(&str, &str)| ConfigOp {
            key: key.into(),
            op: ConfigOpKind::Set,
            value: Some(value.into()),
        };
        let changes = vec![ConfigChange { resource, ops: set.iter().map(op).collect() }];
        let command =
            ControllerCommand::AlterConfigs { changes, validate_only: false, replace: false };
        let reply = self.broker.node.controller_request(command).await.unwrap();
        let ControllerReply::Configs(mut results) = reply else { panic!("{reply:?}") };
        results.remove(0).error.map_or(Ok(()), |error| Err(error.message))
    }

    pub async fn alter_topic(&self, topic: &str, set: &[(&str, &str)]) -> Result<(), String> {
        self.alter(ConfigResource::Topic(topic.into()), set).await
    }

    pub async fn delete_topic(&self, topic: &str) {
        let command =
            ControllerCommand::DeleteTopics { topics: vec![TopicRef::Name(topic.into())] };
        self.broker.node.controller_request(command).await.unwrap();
    }

    pub async fn create(&mut self, topic: &str, partitions: i32, configs: &[(&str, &str)]) {
        self.client.create_topic(topic, partitions, configs).await;
        self.await_leaders().await;
    }

    pub async fn await_leaders(&self) {
        let node = &self.broker.node;
        let is_led = |group| node.partition(group).is_some_and(|h| h.offsets().is_leader);
        eventually("all are led", || node.image().partitions().all(|p| is_led(p.group))).await;
    }

    pub fn handle(&self, topic: &str) -> PartitionHandle {
        let group = self.broker.node.image().partition(topic, 0).unwrap().group;
        self.broker.node.partition(group).unwrap()
    }

    /// Writes one batch for each number, with the timestamp that `time_ms` gives it.
    pub async fn write_at(
        &mut self,
        topic: &str,
        numbers: Range<i64>,
        time_ms: impl Fn(i64) -> i64,
    ) {
        for number in numbers {
            let batch = batch_at(time_ms(number), &[&value(number)]);
            assert_eq!(self.client.produce(topic, 0, batch).await.error_code, 0);
        }
    }

    pub async fn write(&mut self, topic: &str, numbers: Range<i64>) {
        self.write_at(topic, numbers, |_| now_ms()).await;
    }

    pub async fn flush(&self) {
        let mut ticket = None;
        for _ in 0..60 {
            let progress = self.broker.server.backups().flush(ticket).await.unwrap();
            if progress.is_done {
                return;
            }
            ticket = progress.ticket;
        }
        panic!("the flush never finished: {:?}", self.broker.server.backups().status().await);
    }

    /// Flushes, and waits until the records below `offset` are only in the bucket.
    pub async fn evict(&self, topic: &str, offset: i64) {
        self.flush().await;
        eventually("evicted", || self.handle(topic).offsets().local_start >= offset).await;
    }

    pub async fn restore(&self, request: RestoreRequest) -> RestoreReport {
        let report = self.broker.server.backups().restore(request).await.unwrap();
        let node = &self.broker.node;
        eventually("restored", || node.image().topics().all(|t| t.active_restore().is_none()))
            .await;
        report
    }

    pub async fn list_offset(&mut self, topic: &str, timestamp: i64) -> (i64, i32) {
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: topic.into(), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        let listed = self.client.call(11, &request).await.topics.remove(0).partitions.remove(0);
        assert_eq!(listed.error_code, 0);
        (listed.offset, listed.leader_epoch)
    }

    /// Reads a partition as a `read_committed` consumer that seeks to `offset`.
    pub async fn read_from(&mut self, topic: &str, partition: i32, mut offset: i64) -> Vec<Record> {
        let mut records = Vec::new();
        loop {
            let request = fetch_request(topic, partition, offset);
            let request = FetchRequest { isolation_level: 1, max_wait_ms: 500, ..request };
            let data = fetched(self.client.call(11, &request).await);
            assert_eq!(data.error_code, 0, "at offset {offset}");
            let aborted = data.aborted_transactions.unwrap_or_default().into_iter();
            let mut filter = AbortedFilter::new(aborted.map(|t| (t.first_offset, t.producer_id)));
            for batch in batches(data.records.unwrap_or_default().into_bytes()) {
                let (header, batch) = batch.unwrap();
                header.verify_crc(&batch).unwrap();
                if filter.accepts(&header) {
                    let all = RecordIter::new(header, &batch).unwrap().map(Result::unwrap);
                    records.extend(all.filter(|record| record.offset >= offset));
                }
                offset = header.next_offset();
            }
            if offset >= data.last_stable_offset {
                return records;
            }
        }
    }

    /// Returns the offset and number of each record of partition 0.
    pub async fn numbers(&mut self, topic: &str) -> Vec<(i64, i64)> {
        let start = self.list_offset(topic, -2).await.0;
        self.read_from(topic, 0, start).await.iter().map(|r| (r.offset, number(r))).collect()
    }

    pub fn keys(&self, containing: &str) -> Vec<String> {
        let keys = self.buckets.with_objects(|objects| Vec::from_iter(objects.keys().cloned()));
        keys.into_iter().filter(|key| key.contains(containing)).collect()
    }

    /// Returns the keys of a topic's objects.
    pub fn keys_of(&self, topic: &str) -> Vec<String> {
        self.keys(&self.broker.node.image().topic(topic).unwrap().id.to_string())
    }
}

pub fn number(record: &Record) -> i64 {
    std::str::from_utf8(record.value.as_ref().unwrap()).unwrap().parse().unwrap()
}

/// Returns records whose numbers are their offsets.
pub fn dense(offsets: Range<i64>) -> Vec<(i64, i64)> {
    offsets.map(|offset| (offset, offset)).collect()
}
