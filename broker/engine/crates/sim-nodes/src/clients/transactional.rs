//! Transactional producers, which write records and offsets and then commit, abort or vanish.

use std::collections::BTreeSet;

use headrace_history::{Action, Commit, Outcome};
use headrace_sim_runtime::system::{between, one_in, pick, sample, sleep_between};
use headrace_wire::messages::add_partitions_to_txn::AddPartitionsToTxnTopic;
use headrace_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use headrace_wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    ProduceRequest, TxnOffsetCommitRequest,
};
use headrace_wire::ErrorCode;

use super::connection::Coordinator;
use super::offsets::{self, Member};
use super::producer::{any_leader, request, Identity};
use super::{topics, Client, TopicPartition};

/// V2 (KIP-890) adds partitions implicitly and bumps the epoch after each transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    V1,
    V2,
}

struct Producer<'a> {
    client: &'a mut Client,
    /// Also the name of the group whose offsets it commits.
    transactional_id: &'static str,
    protocol: Protocol,
    instance: u64,
    identity: Identity,
    added: BTreeSet<TopicPartition>,
}

pub async fn run(mut client: Client, transactional_id: &'static str, protocol: Protocol) {
    loop {
        let Ok(mut producer) = Producer::init(&mut client, transactional_id, protocol).await else {
            continue;
        };
        let abandoned = producer.client.abandoned;
        // In V1, a delayed request of one transaction is valid in the next (KAFKA-17754). Only a
        // new epoch is safe once a connection has been abandoned.
        while protocol == Protocol::V2 || producer.client.abandoned == abandoned {
            let is_last_round = producer.client.recorder.faults_ended();
            let Ok(committed) = producer.transaction().await else { break };
            if one_in(4) || is_last_round {
                let fetched =
                    offsets::fetch(producer.client, &Member::none(transactional_id)).await;
                if is_last_round && committed && fetched.is_some() {
                    return;
                }
            }
            sleep_between(0, 100).await;
        }
    }
}

/// Takes over another producer's transactional ID from time to time.
pub async fn run_rival(mut client: Client, transactional_id: &'static str, protocol: Protocol) {
    loop {
        sleep_between(0, 10_000).await;
        let is_last_round = client.recorder.faults_ended();
        if let Ok(mut producer) = Producer::init(&mut client, transactional_id, protocol).await {
            if producer.transaction().await == Ok(true) && is_last_round {
                return;
            }
        }
    }
}

/// Commits an offset in a transaction of its own, and returns whether that succeeded.
pub(super) async fn commit_only(
    client: &mut Client,
    group: &'static str,
    offset: (TopicPartition, i64),
) -> bool {
    let transaction = client.recorder.next_id();
    let Ok(mut producer) = Producer::init(client, group, Protocol::V2).await else { return false };
    let is_stored = producer.commit_offset(transaction, offset).await.is_ok();
    producer.end(transaction, is_stored).await == Ok(true)
}

impl<'a> Producer<'a> {
    async fn init(
        client: &'a mut Client,
        transactional_id: &'static str,
        protocol: Protocol,
    ) -> Result<Self, ErrorCode> {
        let instance = client.recorder.next_id();
        let action = Action::InitProducer { transactional_id: transactional_id.into(), instance };
        let pending = client.recorder.begin(client.name, action);
        let request = InitProducerIdRequest {
            transactional_id: Some(transactional_id.into()),
            transaction_timeout_ms: pick(&[3_000, 30_000]),
            ..Default::default()
        };
        let coordinator = Coordinator::Transaction(transactional_id);
        let response =
            client.call_coordinator(coordinator, (4, &request), |r| r.error_code).await?;
        client.recorder.finish(pending, Outcome::Ok);
        let identity = Identity::new(response.producer_id, response.producer_epoch);
        Ok(Producer {
            client,
            transactional_id,
            protocol,
            instance,
            identity,
            added: BTreeSet::new(),
        })
    }

    fn version(&self, v1: i16, v2: i16) -> i16 {
        if self.protocol == Protocol::V1 {
            v1
        } else {
            v2
        }
    }

    /// Returns whether the transaction committed. After an error, the producer must start over.
    async fn transaction(&mut self) -> Result<bool, ErrorCode> {
        let transaction = self.client.recorder.next_id();
        self.added.clear();
        for _ in 0..between(1, 3) {
            self.produce(transaction).await?;
            sleep_between(0, if one_in(100) { 6_000 } else { 150 }).await;
        }
        if one_in(2) || self.client.recorder.faults_ended() {
            let index = pick(&[0, 1]) % topics()[0].1;
            let offset = (TopicPartition::events(index), transaction as i64);
            self.commit_offset(transaction, offset).await?;
        }
        if one_in(50) {
            // The application crashes and leaves the transaction open.
            sleep_between(0, 5_000).await;
            return Err(ErrorCode::ProducerFenced);
        }
        self.end(transaction, !one_in(3)).await
    }

    async fn end(&mut self, transaction: u64, committed: bool) -> Result<bool, ErrorCode> {
        let action = Action::CommitTransaction { transaction, instance: self.instance };
        let pending = committed.then(|| self.client.recorder.begin(self.client.name, action));
        let request = EndTxnRequest {
            transactional_id: self.transactional_id.into(),
            producer_id: self.identity.id,
            producer_epoch: self.identity.epoch,
            committed,
        };
        let (coordinator, version) =
            (Coordinator::Transaction(self.transactional_id), self.version(4, 5));
        let response = self
            .client
            .call_coordinator(coordinator, (version, &request), |r| r.error_code)
            .await?;
        pending.into_iter().for_each(|pending| self.client.recorder.finish(pending, Outcome::Ok));
        if self.protocol == Protocol::V2 {
            self.identity = Identity::new(response.producer_id, response.producer_epoch);
        }
        Ok(committed)
    }

    async fn produce(&mut self, transaction: u64) -> Result<(), ErrorCode> {
        let partitions = sample(any_leader(self.client).await.1, between(1, 2));
        let mut batches = Vec::new();
        for partition in partitions {
            if self.protocol == Protocol::V1 && self.added.insert(partition) {
                self.add_partition(partition).await?;
            }
            batches.push(self.identity.batch(self.client, partition, Some(transaction)));
        }
        while let Some(first) = batches.first() {
            let leader = self.client.leader(first.partition).await;
            let request = ProduceRequest {
                transactional_id: Some(self.transactional_id.into()),
                ..request(&batches)
            };
            let Some(response) = self.client.call(leader, self.version(11, 12), &request).await
            else {
                continue;
            };
            let mut errors = Vec::new();
            let mut results = response.responses.iter().map(|topic| &topic.partition_responses[0]);
            batches.retain(|batch| {
                let outcome =
                    batch.acknowledge(self.client, results.next().expect("one per batch"));
                outcome.inspect_err(|code| errors.push(*code)).is_err()
            });
            if !errors.is_empty() {
                self.client.backoff().await;
            }
            errors.into_iter().find(|code| !code.retriable()).map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    async fn add_partition(&mut self, partition: TopicPartition) -> Result<(), ErrorCode> {
        let topic =
            AddPartitionsToTxnTopic { name: partition.name(), partitions: vec![partition.index] };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.transactional_id.into(),
            v3_and_below_producer_id: self.identity.id,
            v3_and_below_producer_epoch: self.identity.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        let coordinator = Coordinator::Transaction(self.transactional_id);
        let added = self.client.call_coordinator(coordinator, (3, &request), |response| {
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        added.await.map(drop)
    }

    async fn commit_offset(
        &mut self,
        transaction: u64,
        (partition, committed_offset): (TopicPartition, i64),
    ) -> Result<(), ErrorCode> {
        let (name, producer_id, producer_epoch) =
            (self.transactional_id, self.identity.id, self.identity.epoch);
        if self.protocol == Protocol::V1 {
            let request = AddOffsetsToTxnRequest {
                transactional_id: name.into(),
                producer_id,
                producer_epoch,
                group_id: name.into(),
            };
            self.client
                .call_coordinator(Coordinator::Transaction(name), (3, &request), |r| r.error_code)
                .await?;
        }
        let id = self.client.recorder.next_id();
        let offset = TxnOffsetCommitRequestPartition {
            partition_index: partition.index,
            committed_offset,
            committed_metadata: Some(id.to_string().into()),
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: name.into(),
            group_id: name.into(),
            producer_id,
            producer_epoch,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: partition.name(),
                partitions: vec![offset],
                ..Default::default()
            }],
            ..Default::default()
        };
        let commit = Commit {
            group: name.into(),
            partition: partition.to_string(),
            value: format!("{committed_offset}/{id}"),
            generation: None,
            transaction: Some(transaction),
        };
        let pending = self.client.recorder.begin(self.client.name, Action::CommitOffset(commit));
        let call = (self.version(4, 5), &request);
        self.client
            .call_coordinator(Coordinator::Group(name), call, |r| {
                r.topics[0].partitions[0].error_code
            })
            .await?;
        self.client.recorder.finish(pending, Outcome::Ok);
        Ok(())
    }
}
