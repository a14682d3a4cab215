//! Transaction verification (KIP-890). Before a transaction's first write to a partition, the
//! leader checks with the coordinator that the partition was added or, with transaction version 2,
//! adds it.

use std::time::Duration;

use headrace_txn::Producer;
use headrace_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use headrace_wire::messages::AddPartitionsToTxnRequest;
use headrace_wire::{ErrorCode, Str};
use tokio::time::Instant;

use crate::context::RequestContext;

/// The AddPartitionsToTxn version used between nodes.
const VERSION: i16 = 5;
/// How long to retry, since the previous transaction is often about to complete.
const RETRY_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: Duration = Duration::from_millis(10);

/// Partitions in which a transaction is about to begin.
pub(super) struct Verification {
    pub transactional_id: Str,
    pub producer: Producer,
    pub partitions: Vec<(Str, i32)>,
    /// Add the partitions instead of only verifying them.
    pub add: bool,
}

/// Returns the coordinator's error code for each partition, in request order.
pub(super) async fn verify(cx: &RequestContext, verification: &Verification) -> Vec<ErrorCode> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    loop {
        let codes = verify_once(cx, verification).await;
        let codes = codes.unwrap_or_else(|code| vec![code; verification.partitions.len()]);
        // These errors apply to the whole transaction.
        match codes.first() {
            Some(
                ErrorCode::ConcurrentTransactions
                | ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable,
            ) if Instant::now() < deadline => tokio::time::sleep(RETRY_BACKOFF).await,
            _ => return codes,
        }
    }
}

async fn verify_once(
    cx: &RequestContext,
    verification: &Verification,
) -> Result<Vec<ErrorCode>, ErrorCode> {
    let id = &verification.transactional_id;
    let node = cx.broker.transactions.find(id).await?;
    let topic = |run: &[(Str, i32)]| AddPartitionsToTxnTopic {
        name: run[0].0.clone(),
        partitions: run.iter().map(|(_, index)| *index).collect(),
    };
    let request = AddPartitionsToTxnRequest {
        transactions: vec![AddPartitionsToTxnTransaction {
            transactional_id: id.clone(),
            producer_id: verification.producer.id,
            producer_epoch: verification.producer.epoch,
            verify_only: !verification.add,
            topics: verification.partitions.chunk_by(|a, b| a.0 == b.0).map(topic).collect(),
        }],
        ..Default::default()
    };
    let sent = cx.broker.peers.send(node, VERSION, &request).await;
    let response = sent.map_err(|error| {
        tracing::debug!(transactional_id = %id, %error, "failed to verify transaction");
        ErrorCode::CoordinatorNotAvailable
    })?;
    let topics = response.results_by_transaction.iter().flat_map(|result| &result.topic_results);
    let codes: Vec<ErrorCode> = topics
        .flat_map(|topic| &topic.results_by_partition)
        .flat_map(|partition| ErrorCode::try_from(partition.partition_error_code))
        .collect();
    (codes.len() == verification.partitions.len())
        .then_some(codes)
        .ok_or(ErrorCode::UnknownServerError)
}
