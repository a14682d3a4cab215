//! The same work every day, by permanent clients and by others that never return.

use std::collections::BTreeMap;

use bytes::Bytes;
use headrace_sim_runtime::system::now_ms;
use headrace_wire::aborted::AbortedFilter;
use headrace_wire::messages::fetch::{FetchPartition, FetchTopic};
use headrace_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use headrace_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use headrace_wire::messages::{
    ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, EndTxnRequest, FetchRequest,
    InitProducerIdRequest, ProduceRequest, ProduceResponse, TxnOffsetCommitRequest,
};
use headrace_wire::records::{batches, BatchBuilder, RecordIter};
use headrace_wire::ErrorCode;

use super::connection::{error_code, Coordinator};
use super::offsets::Member;
use super::producer::START_MS;
use super::{admin, classic_group, share_group, Client, TopicPartition};
use crate::plan::{EVENTS, TABLE};

const KEYS: u64 = 700;
const UPDATES: u64 = 200;
const TEMPORARY_KEYS: u64 = 20;
const VALUE_BYTES: usize = 500;
const TRANSACTIONS: u64 = 6;
const COMMITS: i64 = 10;

/// The latest value of each key of the compacted topic.
pub type Table = BTreeMap<String, Bytes>;

pub struct Workload {
    client: Client,
    pub table: Table,
    shared: share_group::Progress,
}

/// Undoes the short timers of the other scenarios, and enables the audit log.
pub async fn use_defaults(mut client: Client) {
    for setting in [
        ("audit.log.enable", "true"),
        ("log.cleaner.delete.retention.ms", "86400000"),
        ("log.cleaner.min.cleanable.ratio", "0.5"),
        ("log.roll.ms", "604800000"),
    ] {
        admin::configure(&mut client, (admin::BROKER_RESOURCE, ""), setting).await;
    }
}

fn named(prefix: &str, day: u64) -> &'static str {
    format!("{prefix}-{day:04}").leak()
}

pub(super) fn batch(mut builder: BatchBuilder, key: &str, value: Option<&[u8]>) -> Bytes {
    builder.push(START_MS + now_ms() as i64, Some(key.as_bytes()), value, &[]);
    builder.build().expect("not empty")
}

fn value(day: u64, number: u64) -> Bytes {
    format!("{day:04} {number:0VALUE_BYTES$}").into()
}

/// Resends the batches from the first one that was not acknowledged.
pub(super) async fn write(
    client: &mut Client,
    transactional_id: Option<&'static str>,
    topic: &'static str,
    mut batches: &[Bytes],
) -> Result<(), ErrorCode> {
    let request = |batch: &Bytes| {
        let records = Some(batch.clone().into());
        let partition_data = vec![PartitionProduceData { index: 0, records }];
        let data = TopicProduceData { name: topic.into(), partition_data, ..Default::default() };
        let transactional_id = transactional_id.map(Into::into);
        ProduceRequest { transactional_id, acks: -1, timeout_ms: 5_000, topic_data: vec![data] }
    };
    let code = |r: &ProduceResponse| error_code(r.responses[0].partition_responses[0].error_code);
    while !batches.is_empty() {
        let leader = client.leader(TopicPartition { topic, index: 0 }).await;
        let requests = Vec::from_iter(batches.iter().map(request));
        for response in client.pipeline(leader, 12, &requests).await {
            match code(&response) {
                ErrorCode::None => batches = &batches[1..],
                code if code.retriable() => {
                    client.backoff().await;
                    break;
                }
                code => return Err(code),
            }
        }
    }
    Ok(())
}

impl Workload {
    pub async fn start(mut client: Client) -> Workload {
        client.request_timeout = std::time::Duration::from_secs(8);
        admin::create_topic(&mut client, EVENTS, 1, &[]).await;
        admin::create_topic(&mut client, TABLE, 1, &[("cleanup.policy", "compact")]).await;
        Workload { client, table: Table::new(), shared: Default::default() }
    }

    pub async fn work(mut self, day: u64) -> Workload {
        self.update_table(day).await;
        self.write_idempotently(day).await;
        for id in ["permanent", named("transactional", day)] {
            while self.run_transactions(id, day).await.is_err() {}
        }
        self.use_groups(day).await;
        self.use_share_groups(day).await;
        let scratch = named("scratch", day);
        admin::create_topic(&mut self.client, scratch, 1, &[]).await;
        self.write_all(scratch, &[batch(BatchBuilder::new(), "key", Some(b"value"))]).await;
        let partition = TopicPartition { topic: scratch, index: 0 };
        while !Member::none("permanent").commit(&mut self.client, partition, 1).await {}
        admin::delete_topic(&mut self.client, named("scratch", day.saturating_sub(1))).await;
        self.client.recorder.take();
        self
    }

    async fn update_table(&mut self, day: u64) {
        let update = |n| (format!("key-{:03}", (day * UPDATES + n) % KEYS), Some(value(day, n)));
        let temporary = |day, n| format!("temporary-{day:04}-{n:02}");
        let changes = (0..UPDATES)
            .map(update)
            .chain((0..TEMPORARY_KEYS).map(|n| (temporary(day + 1, n), Some(value(day, n)))))
            .chain((0..TEMPORARY_KEYS).map(|n| (temporary(day, n), None)));
        let mut batches = Vec::new();
        for (key, value) in changes {
            batches.push(batch(BatchBuilder::new(), &key, value.as_deref()));
            match value {
                Some(value) => self.table.insert(key, value),
                None => self.table.remove(&key),
            };
        }
        self.write_all(TABLE, &batches).await;
    }

    async fn write_idempotently(&mut self, day: u64) {
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let id = loop {
            match self.client.call(self.client.any_node(), 4, &request).await {
                Some(response) if response.error_code == 0 => break response.producer_id,
                _ => self.client.backoff().await,
            }
        };
        let numbered = |n: u64| BatchBuilder::new().producer(id, 0, n as i32);
        let events = (0..5).map(|n| batch(numbered(n), "event", Some(&value(day, n))));
        self.write_all(EVENTS, &Vec::from_iter(events)).await;
        self.write_all(TABLE, &[batch(numbered(0), "idempotent", Some(&value(day, 0)))]).await;
        self.table.insert("idempotent".into(), value(day, 0));
    }

    async fn write_all(&mut self, topic: &'static str, batches: &[Bytes]) {
        write(&mut self.client, None, topic, batches).await.expect("only a transaction can fail");
    }

    /// Each writes to both topics and commits an offset. One in three aborts.
    async fn run_transactions(&mut self, id: &'static str, day: u64) -> Result<(), ErrorCode> {
        let coordinator = Coordinator::Transaction(id);
        let init = InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let producer =
            self.client.call_coordinator(coordinator, (4, &init), |r| r.error_code).await?;
        let (mut producer_id, mut producer_epoch) = (producer.producer_id, producer.producer_epoch);
        for number in 0..TRANSACTIONS {
            let builder = BatchBuilder::new().producer(producer_id, producer_epoch, 0);
            let record =
                [batch(builder.transactional(), "transactional", Some(&value(day, number)))];
            for topic in [EVENTS, TABLE] {
                write(&mut self.client, Some(id), topic, &record).await?;
            }
            let partitions = vec![TxnOffsetCommitRequestPartition::default()];
            let name = EVENTS.into();
            let commit = TxnOffsetCommitRequest {
                transactional_id: id.into(),
                group_id: id.into(),
                producer_id,
                producer_epoch,
                topics: vec![TxnOffsetCommitRequestTopic {
                    name,
                    partitions,
                    ..Default::default()
                }],
                ..Default::default()
            };
            let stored = self.client.call_coordinator(Coordinator::Group(id), (5, &commit), |r| {
                r.topics[0].partitions[0].error_code
            });
            stored.await?;
            let (transactional_id, committed) = (id.into(), number % 3 != 2);
            let end = EndTxnRequest { transactional_id, producer_id, producer_epoch, committed };
            let next =
                self.client.call_coordinator(coordinator, (5, &end), |r| r.error_code).await?;
            (producer_id, producer_epoch) = (next.producer_id, next.producer_epoch);
            if committed {
                self.table.insert("transactional".into(), value(day, number));
            }
        }
        Ok(())
    }

    async fn use_groups(&mut self, day: u64) {
        let (client, events) = (&mut self.client, TopicPartition::events(0));
        for offset in 0..COMMITS {
            while !Member::none("permanent").commit(client, events, offset).await {}
        }
        let mut classic = Member::none(named("classic", day));
        while classic_group::join(client, &mut classic).await.is_err() {}
        classic.commit(client, events, 0).await;

        let group = named("consumer", day);
        let join = ConsumerGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: group.into(),
            rebalance_timeout_ms: 6_000,
            subscribed_topic_names: Some(vec![EVENTS.into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let joined =
            client.call_coordinator(Coordinator::Group(group), (1, &join), |r| r.error_code);
        let generation = joined.await.expect("a new group").member_epoch;
        Member { id: group.into(), generation, ..Member::none(group) }
            .commit(client, events, 0)
            .await;
    }

    async fn use_share_groups(&mut self, day: u64) {
        for group in [share_group::GROUP, named("share", day)] {
            // A new group starts at the end of the topic.
            while share_group::consume(&mut self.client, group, &mut self.shared, false)
                .await
                .is_none()
            {
                self.write_all(EVENTS, &[batch(BatchBuilder::new(), "shared", Some(b"value"))])
                    .await;
            }
        }
        // A share group never expires, as in Apache Kafka.
        let group = named("share", day.saturating_sub(2));
        let delete = DeleteGroupsRequest { groups_names: vec![group.into()] };
        let deleted = self
            .client
            .call_coordinator(Coordinator::Group(group), (2, &delete), |r| r.results[0].error_code);
        let deleted = deleted.await.map(drop);
        assert!(
            day < 2 || matches!(deleted, Ok(()) | Err(ErrorCode::GroupIdNotFound)),
            "{deleted:?}"
        );
    }
}

/// Reads the compacted topic with `read_committed`. Also returns the size of its batches.
pub async fn read_table(mut client: Client) -> (Table, u64) {
    let (mut table, mut bytes, mut fetch_offset) = (Table::new(), 0, 0);
    loop {
        let leader = client.leader(TopicPartition { topic: TABLE, index: 0 }).await;
        let partitions = vec![FetchPartition {
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        }];
        let topics = vec![FetchTopic { topic: TABLE.into(), partitions, ..Default::default() }];
        let request =
            FetchRequest { max_bytes: 1 << 20, isolation_level: 1, topics, ..Default::default() };
        let response = client.call(leader, 12, &request).await;
        let data = response.and_then(|mut response| response.responses.pop()?.partitions.pop());
        let Some(data) = data.filter(|data| data.error_code == 0) else {
            client.backoff().await;
            continue;
        };
        let aborted = data.aborted_transactions.iter().flatten();
        let mut filter = AbortedFilter::new(aborted.map(|txn| (txn.first_offset, txn.producer_id)));
        for batch in batches(data.records.unwrap_or_default().into_bytes()) {
            let (header, batch) = batch.expect("a complete batch");
            (bytes, fetch_offset) = (bytes + batch.len() as u64, header.next_offset());
            let records = filter.accepts(&header).then(|| RecordIter::new(header, &batch));
            for record in records.into_iter().flat_map(|records| records.expect("a valid batch")) {
                let record = record.expect("a valid record");
                let key = String::from_utf8_lossy(&record.key.expect("a key")).into_owned();
                match record.value {
                    Some(value) => table.insert(key, value),
                    None => table.remove(&key),
                };
            }
        }
        if fetch_offset >= data.high_watermark {
            return (table, bytes);
        }
    }
}
