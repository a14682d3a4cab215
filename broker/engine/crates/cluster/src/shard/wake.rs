//! Decides which inputs wake a shard while a journal round syncs.
//!
//! A small append whose only next step is the following round gains nothing from being staged
//! early. Such appends share the wake-up at the end of the round, and one write per partition.

use super::Input;
use crate::queue::CanWait;

/// Larger appends are copied to their segments while the round syncs.
const SMALL_BYTES: usize = 32 << 10;

/// What a shard's partitions have needed since it opened.
#[derive(Default)]
pub(super) struct WakePolicy {
    /// A producer's batch must be sent to followers at once.
    pub replicates: bool,
    /// An append can be acknowledged, or advance the high watermark, before its round.
    pub acts_before_sync: bool,
}

impl WakePolicy {
    pub fn can_wait(&self, is_syncing: bool) -> CanWait<Input> {
        if !is_syncing || self.acts_before_sync {
            |_| false
        } else if self.replicates {
            is_small_replicated_append
        } else {
            |input| match input {
                Input::Append { batch, reply, .. } => {
                    batch.len() < SMALL_BYTES && !reply.awaits_admission()
                }
                _ => is_small_replicated_append(input),
            }
        }
    }
}

fn is_small_replicated_append(input: &Input) -> bool {
    matches!(input, Input::Peer { credit: Some(credit), .. } if credit.bytes() < SMALL_BYTES)
}
