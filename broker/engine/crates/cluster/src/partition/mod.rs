//! Kafka partition semantics: appends, offsets, producer state and the ISR.

pub(crate) mod aborted;
mod first_batch;
pub(crate) mod in_sync;
pub(crate) mod leader;
pub(crate) mod producers;
pub(crate) mod reply;
pub(crate) mod shared;
pub(crate) mod snapshot;
pub(crate) mod superseded;
pub(crate) mod types;
pub(crate) mod verification;

pub use aborted::{AbortedTxn, AbortedTxns};
pub use producers::ProducerInfo;
pub use types::{
    Acks, AppendOptions, Appended, Isolation, LeaderInfo, LeadershipEvent, Offsets,
    PartitionConfig, PeerProgress, ProducerChecks, Progress, RecoverableLog, Survey,
};

pub use headrace_log::TimestampedOffset;
