//! Enforces `producer.state.max.entries`, which all shards of a node share.

use super::replica::Replica;
use crate::metrics::Metrics;
use crate::partition::producers::Producers;

/// Every partition keeps this many, so that a low limit cannot switch off deduplication.
const MIN_PER_PARTITION: usize = 5;

#[derive(Debug, Default)]
pub(super) struct ProducerLimit {
    /// The node's limit and its number of shards, once known.
    limit: Option<(usize, usize)>,
    /// This shard's contribution to the node's gauge.
    reported: usize,
    has_warned: bool,
}

impl ProducerLimit {
    pub fn configure(&mut self, limit: usize, shards: usize) {
        self.limit = Some((limit, shards));
    }

    /// If the node is over its limit and this shard over its share, shrinks the largest tables. So
    /// an application that leaks producers does not affect other topics.
    pub fn enforce<'a>(
        &mut self,
        replicas: impl Iterator<Item = &'a mut Replica>,
        metrics: &Metrics,
    ) {
        let mut replicas: Vec<_> = replicas.collect();
        let count = |r: &&mut Replica| r.app.borrow().producers().map_or(0, Producers::count);
        let mut counts: Vec<usize> = replicas.iter().map(count).collect();
        let others = (metrics.producer_states.get() as usize).saturating_sub(self.reported);
        let (limit, shards) = self.limit.unwrap_or((usize::MAX, 1));
        let allowed = limit.saturating_sub(others).max(limit / shards.max(1));
        let mut total: usize = counts.iter().sum();
        if total > allowed {
            if !std::mem::replace(&mut self.has_warned, true) {
                let largest = replicas.iter().max_by_key(|r| count(r)).map(|r| &*r.name);
                tracing::warn!(
                    limit,
                    largest,
                    "producer.state.max.entries reached; forgetting the \
                    least recently active producers"
                );
            }
            let cap = highest_cap(&mut counts, allowed).max(MIN_PER_PARTITION);
            for replica in &mut replicas {
                replica.app.borrow_mut().truncate_producers(cap);
                replica.leader.iter_mut().for_each(|leader| leader.truncate_producers(cap));
            }
            total = replicas.iter().map(count).sum();
        }
        metrics.producer_states.inc_by(total as i64 - self.reported as i64);
        self.reported = total;
    }
}

/// Returns the highest cap on each count that keeps their sum within `allowed`.
fn highest_cap(counts: &mut [usize], mut allowed: usize) -> usize {
    counts.sort_unstable();
    for (position, &count) in counts.iter().enumerate() {
        let cap = allowed / (counts.len() - position);
        if count > cap {
            return cap;
        }
        allowed -= count;
    }
    usize::MAX
}
