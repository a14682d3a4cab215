//! Before a transaction begins in a partition, its leader asks the transaction's coordinator
//! (KIP-890): whether the partition was added, or, for a client of the second protocol, to add it.

use std::time::Duration;

use headrace_txn::Producer;
use headrace_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use headrace_wire::messages::AddPartitionsToTxnRequest;
use headrace_wire::{ErrorCode, Str};
use tokio::time::Instant;

use crate::context::Context;

/// The version between nodes.
const VERSION: i16 = 5;
/// The transaction before is often a moment from its end: it is waited for so long.
const PATIENCE: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(10);

/// Partitions in which a transaction is about to begin.
pub(super) struct Question {
    pub transactional_id: Str,
    pub producer: Producer,
    pub partitions: Vec<(Str, i32)>,
    /// Add them; otherwise they must have been added.
    pub add: bool,
}

/// Returns the coordinator's error code for each partition, in the order of the question.
pub(super) async fn ask(cx: &Context, question: &Question) -> Vec<ErrorCode> {
    let until = Instant::now() + PATIENCE;
    loop {
        let codes = ask_once(cx, question).await;
        let codes = codes.unwrap_or_else(|code| vec![code; question.partitions.len()]);
        // These errors apply to the whole transaction.
        match codes.first() {
            Some(
                ErrorCode::ConcurrentTransactions
                | ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable,
            ) if Instant::now() < until => tokio::time::sleep(PAUSE).await,
            _ => return codes,
        }
    }
}

async fn ask_once(cx: &Context, question: &Question) -> Result<Vec<ErrorCode>, ErrorCode> {
    let id = &question.transactional_id;
    let node = cx.broker.transactions.find(id).await?;
    let topic = |run: &[(Str, i32)]| AddPartitionsToTxnTopic {
        name: run[0].0.clone(),
        partitions: run.iter().map(|(_, index)| *index).collect(),
    };
    let request = AddPartitionsToTxnRequest {
        transactions: vec![AddPartitionsToTxnTransaction {
            transactional_id: id.clone(),
            producer_id: question.producer.id,
            producer_epoch: question.producer.epoch,
            verify_only: !question.add,
            topics: question.partitions.chunk_by(|a, b| a.0 == b.0).map(topic).collect(),
        }],
        ..Default::default()
    };
    let asked = cx.broker.peers.ask(node, VERSION, &request).await;
    let response = asked.map_err(|error| {
        tracing::debug!(transactional_id = %id, %error, "a transaction cannot be verified");
        ErrorCode::CoordinatorNotAvailable
    })?;
    let topics = response.results_by_transaction.iter().flat_map(|result| &result.topic_results);
    let codes: Vec<ErrorCode> = topics
        .flat_map(|topic| &topic.results_by_partition)
        .flat_map(|partition| ErrorCode::try_from(partition.partition_error_code))
        .collect();
    (codes.len() == question.partitions.len()).then_some(codes).ok_or(ErrorCode::UnknownServerError)
}
