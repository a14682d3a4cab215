//! The interface between a host and its coordinator state machine.

use std::sync::Arc;

use bytes::Bytes;
use headrace_cluster::image::Image;
use headrace_wire::marker::Marker;
use headrace_wire::ErrorCode;
use uuid::Uuid;

/// Identifies a pending request.
pub(crate) type Token = u64;
/// Identifies a pending append.
pub(crate) type WriteId = u64;

/// A coordinator that turns requests, time, append outcomes and events into effects.
pub(crate) trait StateMachine: Sized + Send + 'static {
    /// The name used in log messages, for example `groups`.
    const KIND: &'static str;
    type Config: Default + Send + 'static;
    type Request: Send + 'static;
    type Response: Send + 'static;
    /// An action outside the partition.
    type Work: Send + 'static;
    /// A notification of completed work or a cluster change.
    type Event: Send + 'static;

    fn new(config: Self::Config, now_ms: i64) -> Self;
    fn configure(&mut self, config: Self::Config);
    /// Replays one record; `producer_id` is set if it is transactional. Returns false if the record
    /// is not recognized.
    fn load(&mut self, producer_id: Option<i64>, key: &Bytes, value: Option<&Bytes>) -> bool;
    /// Replays a transaction marker.
    fn load_marker(&mut self, marker: &Marker);
    /// Called when the replay is complete.
    fn loaded(&mut self, now_ms: i64) -> Vec<Effect<Self>>;
    fn handle(&mut self, now_ms: i64, token: Token, request: Self::Request) -> Vec<Effect<Self>>;
    fn handle_event(&mut self, now_ms: i64, event: Self::Event) -> Vec<Effect<Self>>;
    fn appended(
        &mut self,
        now_ms: i64,
        write: WriteId,
        outcome: Result<(), AppendError>,
    ) -> Vec<Effect<Self>>;
    fn next_tick_ms(&self) -> i64;
    fn tick(&mut self, now_ms: i64) -> Vec<Effect<Self>>;
    /// Moves the timers after the clock was set. Returns false if that takes a reload instead.
    fn step_clock(&mut self, _from_ms: i64, _to_ms: i64) -> bool {
        false
    }
    /// Fails all pending requests with `code`.
    fn resign(&mut self, code: ErrorCode) -> Vec<Effect<Self>>;

    /// Derives the configuration from cluster properties. Expiration is disabled while the clock is
    /// not trusted.
    fn config(image: &Arc<Image>, clock_is_trusted: bool) -> Self::Config;
    /// Returns the event for deleted topics, or `None` if the state machine ignores deletions.
    fn topics_deleted(topics: &[(String, Uuid)]) -> Option<Self::Event>;
}

/// An action for the host to perform. Effects must be applied in order.
pub(crate) enum Effect<M: StateMachine> {
    Reply {
        token: Token,
        response: M::Response,
    },
    Append {
        write: WriteId,
        entry: Entry,
    },
    Work(M::Work),
    /// The state differs from the log and must be discarded.
    Reload,
}

pub(crate) type KeyValue = (Bytes, Option<Bytes>);

/// A unit that is appended atomically.
pub(crate) enum Entry {
    /// Records, which may share a batch with others.
    Records(Vec<KeyValue>),
    /// Records of a transaction.
    Transactional {
        producer_id: i64,
        producer_epoch: i16,
        /// The transaction's verification, see [`headrace_cluster::ProducerChecks`].
        verified: Option<u64>,
        records: Vec<KeyValue>,
    },
    Marker {
        marker: Marker,
        transaction_v2: bool,
        began_before: Option<i64>,
    },
}

/// An append failure that left the log unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendError {
    /// Too few replicas, overload, a full disk or a stale transaction verification.
    NotAvailable,
    /// Exceeds the maximum batch size.
    TooLarge,
    /// The producer or coordinator is fenced, or the transaction state is invalid.
    Producer(ErrorCode),
}
