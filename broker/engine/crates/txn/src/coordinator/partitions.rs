//! Adds partitions to a transaction and verifies them for partition leaders. With KIP-890, leaders
//! also add partitions for the producer.

use headrace_wire::ErrorCode;

use super::writes::Completion;
use super::Coordinator;
use crate::api::{Effect, Producer, Request, Response, Token};
use crate::state::{Metadata, Partitions, State, TRANSACTION_V2};

pub(super) struct Add {
    pub producer: Producer,
    pub partitions: Partitions,
    pub transaction_v2: bool,
    pub groups_below: u64,
}

impl Coordinator {
    /// Returns the response, or `None` if it is deferred until a write completes.
    pub(super) fn add(
        &mut self,
        now_ms: i64,
        tokens: Vec<Token>,
        id: &str,
        add: Add,
    ) -> Option<Response> {
        let metadata = match self.validate_producer(id, add.producer) {
            Ok(metadata) => metadata,
            Err(code) => return Some(Response::Rejected(code)),
        };
        let is_new = metadata.state != State::Ongoing;
        if !is_new && missing(metadata, &add.partitions).is_empty() {
            return Some(Response::Added);
        }
        let mut partitions = if is_new { Partitions::new() } else { metadata.partitions.clone() };
        for (topic, indexes) in add.partitions {
            partitions.entry(topic).or_default().extend(indexes);
        }
        let current = match is_new {
            true => Metadata { start_ms: now_ms, update_ms: now_ms, ..metadata.clone() },
            false => self.transactions[id].with_progress(now_ms),
        };
        let next = Metadata {
            state: State::Ongoing,
            partitions,
            groups_below: add.groups_below,
            client_version: if add.transaction_v2 { TRANSACTION_V2 } else { 0 },
            ..current
        };
        self.write(id, Some(next), Completion::Add { tokens })
    }

    /// Merges `add` with the same producer's queued additions into one write. The leaders of a
    /// transaction's partitions tend to send them at the same time.
    pub(super) fn add_batched(&mut self, now_ms: i64, first: Token, id: &str, mut add: Add) {
        let mut tokens = vec![first];
        let Some(txn) = self.transactions.get_mut(id) else { return };
        let can_merge = |request: &Request| {
            matches!(request, Request::Add { producer, transaction_v2, .. }
                if *producer == add.producer && *transaction_v2 == add.transaction_v2)
        };
        let count = txn.waiting.iter().take_while(|(_, request)| can_merge(request)).count();
        for (token, request) in txn.waiting.drain(..count) {
            tokens.push(token);
            if let Request::Add { partitions, groups_below, .. } = request {
                add.groups_below = add.groups_below.max(groups_below);
                for (topic, indexes) in partitions {
                    add.partitions.entry(topic).or_default().extend(indexes);
                }
            }
        }
        if let Some(response) = self.add(now_ms, tokens.clone(), id, add) {
            for token in tokens {
                let response = response.clone();
                self.effects.push(Effect::Reply { token, response });
            }
        }
    }

    /// Returns the partitions that are not part of the producer's open transaction.
    pub(super) fn verify(&self, id: &str, producer: Producer, partitions: &Partitions) -> Response {
        match self.validate_producer(id, producer) {
            Ok(metadata) => Response::Verified { missing: missing(metadata, partitions) },
            Err(code) => Response::Rejected(code),
        }
    }

    /// Returns the metadata if this producer can currently add partitions.
    fn validate_producer(&self, id: &str, producer: Producer) -> Result<&Metadata, ErrorCode> {
        let metadata = match self.transactions.get(id) {
            Some(txn) if txn.metadata.producer_id == producer.id => &txn.metadata,
            _ => return Err(ErrorCode::InvalidProducerIdMapping),
        };
        if metadata.epoch != producer.epoch {
            return Err(ErrorCode::ProducerFenced);
        }
        if metadata.state.is_prepared() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        Ok(metadata)
    }
}

fn missing(metadata: &Metadata, requested: &Partitions) -> Partitions {
    let mut missing = Partitions::new();
    for (topic, indexes) in requested {
        let added = metadata.partitions.get(topic);
        let absent =
            indexes.iter().filter(|index| added.is_none_or(|added| !added.contains(index)));
        let absent: std::collections::BTreeSet<i32> = absent.copied().collect();
        if !absent.is_empty() {
            missing.insert(topic.clone(), absent);
        }
    }
    missing
}
