//! A transform processor's I/O: reads the local input partition and calls coordinators and leaders.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::controller::links::LinkMode;
use headrace_cluster::{Isolation, NodeId, PartitionError, PartitionHandle, ReadResult};
use headrace_coordinators::{Coordinators, ServiceDeps};
use headrace_env::TaskSet;
use headrace_groups::TRANSFORMS_PREFIX;
use headrace_transforms::messages::{Counts, DestinationTopic, Stopped, Task};
use headrace_wire::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headrace_wire::messages::offset_fetch::OffsetFetchRequestTopic;
use headrace_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use headrace_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use headrace_wire::messages::{
    EndTxnRequest, InitProducerIdRequest, OffsetCommitRequest, OffsetFetchRequest, ProduceRequest,
    TxnOffsetCommitRequest,
};
use headrace_wire::records::batches;
use headrace_wire::{ErrorCode, Str};
use tokio::sync::watch;
use tokio::time::Instant;

use super::processor::{Outcome, ProcessorError, ProcessorIo, Producer, Recovery};
use super::status::Progress;
use super::{Delivery, Program};

const INIT_VERSION: i16 = 5;
const OFFSET_FETCH_VERSION: i16 = 7;
const OFFSET_COMMIT_VERSION: i16 = 8;
/// These three use transaction version 2 (KIP-890): writes add their partition implicitly, and
/// EndTxn bumps the epoch.
const PRODUCE_VERSION: i16 = 12;
const TXN_OFFSET_COMMIT_VERSION: i16 = 5;
const END_VERSION: i16 = 5;
/// Aborts a transaction if no other processor takes over.
const TRANSACTION_TIMEOUT_MS: i32 = 30_000;
const WRITE_TIMEOUT_MS: i32 = 10_000;
/// Input bytes per iteration.
const READ_BYTES: usize = 512 << 10;
/// How long to wait for the previous transaction to complete.
const INIT_TIMEOUT: Duration = Duration::from_secs(5);
const STANDBY_POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: Duration = Duration::from_millis(10);
/// Warn only after several seconds of failures, since leader changes cause a few.
const WARN_AFTER_FAILURES: u32 = 5;
/// All transforms count as one client in the fair disk queue.
const DISK_CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// One transform's access to an input partition that this node leads.
pub(super) struct PartitionIo {
    pub deps: ServiceDeps,
    pub coordinators: Coordinators,
    pub handle: PartitionHandle,
    /// The leader epoch that the processor belongs to.
    pub epoch: i32,
    pub index: i32,
    pub program: watch::Receiver<Arc<Program>>,
    pub stop: watch::Receiver<bool>,
    pub progress: Arc<Mutex<Progress>>,
    /// The program that processed the last batch.
    pub last_program: Mutex<Option<Arc<Program>>>,
    /// Whether the position was read on a standby, where a link keeps replacing it.
    pub has_copied_position: AtomicBool,
}

pub(super) struct OutputBatch {
    topic: Str,
    partition: i32,
    batch: Bytes,
}

/// Converts a nonzero error code into an error prefixed with `context`.
fn check(code: i16, context: &str) -> Result<(), ProcessorError> {
    match headrace_kafka::error_code(code) {
        ErrorCode::None => Ok(()),
        code => Err(ProcessorError(format!("{context}: {} ({})", code.text(), code.name()))),
    }
}

fn unavailable(context: &str) -> impl Fn(ErrorCode) -> ProcessorError + '_ {
    move |code| ProcessorError(format!("{context}: {}", code.text()))
}

impl PartitionIo {
    fn program(&self) -> Arc<Program> {
        Arc::clone(&self.program.borrow())
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_leader(&self) -> bool {
        let current = self.handle.offsets();
        current.is_leader && current.epoch == self.epoch
    }

    fn should_run(&self) -> bool {
        !*self.stop.borrow() && self.is_leader()
    }

    fn group(&self) -> String {
        format!("{TRANSFORMS_PREFIX}{}", self.program().workers.setup.name)
    }

    fn transactional_id(&self) -> String {
        format!("{}.{}", self.group(), self.index)
    }

    fn input(&self) -> Str {
        Str::from(&self.program().workers.setup.input)
    }

    async fn coordinator(&self) -> Result<NodeId, ProcessorError> {
        let coordinator = self.coordinators.groups.find(&self.group()).await;
        coordinator.map_err(unavailable("group coordinator unavailable"))
    }

    async fn txn_coordinator(&self) -> Result<NodeId, ProcessorError> {
        let coordinator = self.coordinators.transactions.find(&self.transactional_id()).await;
        coordinator.map_err(unavailable("transaction coordinator unavailable"))
    }

    /// Returns whether an output is a read-only mirror, which the primary's transform writes.
    fn is_on_standby(&self) -> bool {
        let (image, program) = (self.deps.node.image(), self.program());
        let outputs = program.workers.setup.destinations().filter_map(|name| image.topic(name));
        let mut links = outputs.filter_map(|topic| image.links().get(&topic.active_mirror()?.link));
        links.any(|link| link.settings.mode == LinkMode::Standby)
    }

    /// Follows the primary's position. Fails at the promotion, so that the processor starts over.
    async fn stand_by(&self) -> Result<(), ProcessorError> {
        while self.should_run() {
            if !self.is_on_standby() {
                return Err(ProcessorError("this standby has been promoted".to_owned()));
            }
            let next = self.position().await?;
            self.progress().set_position(next, true);
            tokio::time::sleep(STANDBY_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits until the last stable offset passes `next`. Returns false if the processor must stop.
    async fn wait(&self, next: i64) -> bool {
        let (mut offsets, mut stop) = (self.handle.offsets_changed(), self.stop.clone());
        loop {
            let current = *offsets.borrow_and_update();
            if *stop.borrow_and_update() || !current.is_leader || current.epoch != self.epoch {
                return false;
            }
            if current.last_stable > next {
                return true;
            }
            let is_open = tokio::select! {
                changed = offsets.changed() => changed.is_ok(),
                changed = stop.changed() => changed.is_ok(),
            };
            if !is_open {
                return false;
            }
        }
    }

    async fn read(&self, next: i64) -> Result<ReadResult, PartitionError> {
        self.deps
            .disk
            .read(DISK_CLIENT, &self.handle, (next, READ_BYTES), Isolation::ReadCommitted)
            .await
    }

    /// Returns the current partition counts and size limits of the output topics.
    fn outputs(&self, program: &Program) -> Result<Vec<DestinationTopic>, ProcessorError> {
        let image = self.deps.node.image();
        let output = |name: &String| {
            let topic = image.topic(name);
            let topic = topic.ok_or_else(|| ProcessorError(format!("topic '{name}' not found")))?;
            let partitions = i32::try_from(topic.partitions.len())?;
            Ok(DestinationTopic {
                partitions,
                max_batch_bytes: topic.config.max_message_bytes as usize,
            })
        };
        program.workers.setup.destinations().map(output).collect()
    }

    /// Writes at most one batch per partition.
    async fn write_round(
        &self,
        producer: Option<Producer>,
        round: &[&OutputBatch],
    ) -> Result<(), ProcessorError> {
        let node = &self.deps.node;
        let image = node.image();
        let mut by_leader: HashMap<NodeId, Vec<TopicProduceData>> = HashMap::new();
        for OutputBatch { topic, partition, batch } in round {
            let metadata = image.partition(topic, *partition);
            let leader = metadata.and_then(|metadata| node.leader(metadata.group));
            let leader = leader.filter(|info| node.is_alive(info.leader));
            let leader = leader
                .ok_or_else(|| ProcessorError(format!("{topic}/{partition} has no leader")))?;
            let data =
                PartitionProduceData { index: *partition, records: Some(batch.clone().into()) };
            by_leader.entry(leader.leader).or_default().push(TopicProduceData {
                name: topic.clone(),
                partition_data: vec![data],
                ..Default::default()
            });
        }
        let mut requests = TaskSet::new();
        for (leader, topic_data) in by_leader {
            let request = ProduceRequest {
                transactional_id: producer.map(|_| Str::from(self.transactional_id())),
                acks: -1,
                timeout_ms: WRITE_TIMEOUT_MS,
                topic_data,
            };
            let peers = self.deps.peers.clone();
            requests.spawn(async move { peers.send(leader, PRODUCE_VERSION, &request).await });
        }
        while let Some(response) = requests.join_next().await {
            for topic in response??.responses {
                for partition in topic.partition_responses {
                    let context = format!("cannot write to {}/{}", topic.name, partition.index);
                    check(partition.error_code, &context).map_err(|error| {
                        match partition.error_message.as_deref() {
                            Some(reason) => ProcessorError(format!("{context}: {reason}")),
                            None => error,
                        }
                    })?;
                }
            }
        }
        Ok(())
    }
}

impl ProcessorIo for PartitionIo {
    type Results = (Vec<OutputBatch>, Counts);

    async fn init_producer(&self) -> Result<Option<Producer>, ProcessorError> {
        if self.program().definition.delivery == Delivery::AtLeastOnce {
            return Ok(None);
        }
        let request = InitProducerIdRequest {
            transactional_id: Some(Str::from(self.transactional_id())),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let deadline = Instant::now() + INIT_TIMEOUT;
        loop {
            let node = self.txn_coordinator().await?;
            let response = self.deps.peers.send(node, INIT_VERSION, &request).await?;
            let busy = response.error_code == ErrorCode::ConcurrentTransactions.code();
            if busy && Instant::now() < deadline {
                tokio::time::sleep(RETRY_BACKOFF).await;
                continue;
            }
            check(response.error_code, "cannot start a transaction")?;
            return Ok(Some((response.producer_id, response.producer_epoch)));
        }
    }

    async fn position(&self) -> Result<i64, ProcessorError> {
        self.has_copied_position.store(self.is_on_standby(), Ordering::Relaxed);
        let topic =
            OffsetFetchRequestTopic { name: self.input(), partition_indexes: vec![self.index] };
        let request = OffsetFetchRequest {
            group_id: Str::from(self.group()),
            topics: Some(vec![topic]),
            require_stable: true,
            ..Default::default()
        };
        let node = self.coordinator().await?;
        let response = self.deps.peers.send(node, OFFSET_FETCH_VERSION, &request).await?;
        let context = "cannot fetch the committed offset";
        check(response.error_code, context)?;
        let committed = response.topics.iter().flat_map(|topic| &topic.partitions).next();
        let committed = committed.ok_or_else(|| ProcessorError(context.to_owned()))?;
        check(committed.error_code, context)?;
        let definition = &self.program().definition;
        let next = match committed.committed_offset {
            offset if offset >= 0 => offset,
            _ => definition.start.get(&self.index).copied().unwrap_or(0),
        };
        let next = next.max(self.handle.offsets().log_start);
        let is_skipped = definition.skip.get(&self.index) == Some(&next);
        Ok(next + i64::from(is_skipped))
    }

    async fn transform(
        &self,
        producer: Option<Producer>,
        next: i64,
    ) -> Result<Option<Outcome<Self::Results>>, ProcessorError> {
        if self.has_copied_position.load(Ordering::Relaxed) {
            return self.stand_by().await.map(|()| None);
        }
        let is_caught_up = self.handle.offsets().last_stable <= next;
        self.progress().set_position(next, is_caught_up);
        if !self.wait(next).await {
            return Ok(None);
        }
        let program = self.program();
        if producer.is_some() != (program.definition.delivery == Delivery::ExactlyOnce) {
            return Err(ProcessorError("the delivery guarantee changed".to_owned()));
        }
        let read = match self.read(next).await {
            Err(PartitionError::OutOfRange { start, .. }) if start > next => {
                tracing::warn!(
                    transform = program.workers.setup.name,
                    partition = self.index,
                    records = start - next,
                    "records were deleted before they were transformed"
                );
                let results = (Vec::new(), Counts::default());
                return Ok(Some(Outcome { next: start, stopped: None, results }));
            }
            read => read?,
        };
        let input = read.batches.iter().flat_map(|chunk| batches(chunk.clone()));
        if input.flatten().all(|(header, _)| header.is_control()) {
            let results = (Vec::new(), Counts::default());
            return Ok(Some(Outcome { next: read.next_offset, stopped: None, results }));
        }
        let job = Task {
            partition: self.index,
            from: next,
            aborted: read.aborted.iter().map(|txn| (txn.first_offset, txn.producer_id)).collect(),
            producer,
            destinations: self.outputs(&program)?,
            crashed: Vec::new(),
        };
        *self.last_program.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(Arc::clone(&program));
        let (reply, results) = program.workers.transform(job, &read.batches).await?;
        if reply.next > read.next_offset {
            return Err(ProcessorError(
                "the worker returned an offset beyond its input".to_owned(),
            ));
        }
        let topics: Vec<Str> = program.workers.setup.destinations().map(Str::from).collect();
        let results = reply.batches.iter().zip(results).map(|(target, batch)| OutputBatch {
            topic: topics[target.destination].clone(),
            partition: target.partition,
            batch,
        });
        let results = (results.collect(), reply.counts);
        Ok(Some(Outcome { next: reply.next, stopped: reply.stopped, results }))
    }

    async fn write(
        &self,
        producer: Option<Producer>,
        (results, counts): &Self::Results,
    ) -> Result<(), ProcessorError> {
        // A Produce request can carry only one batch per partition.
        let mut rounds: Vec<Vec<&OutputBatch>> = Vec::new();
        let mut seen: HashMap<(&str, i32), usize> = HashMap::new();
        for result in results {
            let round = seen.entry((&result.topic, result.partition)).or_default();
            if rounds.len() == *round {
                rounds.push(Vec::new());
            }
            rounds[*round].push(result);
            *round += 1;
        }
        for round in rounds {
            self.write_round(producer, &round).await?;
        }
        self.progress().uncommitted = *counts;
        Ok(())
    }

    async fn commit_offset(
        &self,
        producer: Option<Producer>,
        next: i64,
    ) -> Result<(), ProcessorError> {
        let node = self.coordinator().await?;
        let (group_id, name, partition_index) = (Str::from(self.group()), self.input(), self.index);
        let (peers, committed_leader_epoch) = (&self.deps.peers, -1);
        let context = "cannot commit the offset";
        let Some((producer_id, producer_epoch)) = producer else {
            let partitions = vec![OffsetCommitRequestPartition {
                partition_index,
                committed_offset: next,
                committed_leader_epoch,
                ..Default::default()
            }];
            let request = OffsetCommitRequest {
                group_id,
                generation_id_or_member_epoch: -1,
                retention_time_ms: -1,
                topics: vec![OffsetCommitRequestTopic { name, partitions, ..Default::default() }],
                ..Default::default()
            };
            let response = peers.send(node, OFFSET_COMMIT_VERSION, &request).await?;
            let mut codes = response.topics.iter().flat_map(|topic| &topic.partitions);
            return codes.try_for_each(|partition| check(partition.error_code, context));
        };
        let partitions = vec![TxnOffsetCommitRequestPartition {
            partition_index,
            committed_offset: next,
            committed_leader_epoch,
            ..Default::default()
        }];
        let request = TxnOffsetCommitRequest {
            transactional_id: Str::from(self.transactional_id()),
            group_id,
            producer_id,
            producer_epoch,
            generation_id_or_member_epoch: -1,
            topics: vec![TxnOffsetCommitRequestTopic { name, partitions, ..Default::default() }],
            ..Default::default()
        };
        let response = peers.send(node, TXN_OFFSET_COMMIT_VERSION, &request).await?;
        let mut codes = response.topics.iter().flat_map(|topic| &topic.partitions);
        codes.try_for_each(|partition| check(partition.error_code, context))
    }

    async fn end_transaction(
        &self,
        producer: Option<Producer>,
    ) -> Result<Option<Producer>, ProcessorError> {
        let mut next = None;
        if let Some((producer_id, producer_epoch)) = producer {
            let request = EndTxnRequest {
                transactional_id: Str::from(self.transactional_id()),
                producer_id,
                producer_epoch,
                committed: true,
            };
            let node = self.txn_coordinator().await?;
            let response = self.deps.peers.send(node, END_VERSION, &request).await?;
            check(response.error_code, "cannot commit the transaction")?;
            next = Some((response.producer_id, response.producer_epoch));
        }
        self.progress().record_commit();
        Ok(next)
    }

    async fn wait_for_resume(&self, failure: &Stopped) -> bool {
        self.progress().record_stop(failure);
        let last_program = self.last_program.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let (mut program, mut stop) = (self.program.clone(), self.stop.clone());
        let mut offsets = self.handle.offsets_changed();
        while self.should_run() {
            let current = Arc::clone(&program.borrow_and_update());
            let is_same = last_program.as_ref().is_some_and(|last_program| {
                Arc::ptr_eq(&last_program.workers, &current.workers)
                    && last_program.definition.resumed == current.definition.resumed
            });
            if !is_same {
                return true;
            }
            let is_open = tokio::select! {
                changed = program.changed() => changed.is_ok(),
                changed = stop.changed() => changed.is_ok(),
                changed = offsets.changed() => changed.is_ok(),
            };
            if !is_open {
                return false;
            }
        }
        false
    }

    fn on_error(&self, error: &ProcessorError) -> Recovery {
        if !self.is_leader() {
            return Recovery::Exit;
        }
        if *self.stop.borrow() {
            return Recovery::Abort;
        }
        let failures = self.progress().record_failure(error.0.clone());
        if failures == WARN_AFTER_FAILURES {
            let transform = &self.program().workers.setup.name;
            tracing::warn!(
                transform,
                partition = self.index,
                "transform is failing; retrying: {}",
                error.0
            );
        }
        Recovery::Retry
    }
}
