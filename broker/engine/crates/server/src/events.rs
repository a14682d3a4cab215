//! Buffers events in a bounded queue and writes them to a topic in batches.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use headrace_wire::records::BatchBuilder;
use tokio::sync::{mpsc, Mutex};

use crate::context::Broker;
use crate::coordinator::topic::{ensure_exists, leader_of};

const QUEUE_CAPACITY: usize = 2_000;
/// A batch is closed once it reaches this size.
const BATCH_BYTES: usize = 512 << 10;
/// How long events accumulate before a batch is written.
const LINGER: Duration = Duration::from_millis(500);
/// Write attempts per batch, enough to outlast a leader election.
const MAX_ATTEMPTS: u32 = 10;
const RETRY_BACKOFF: Duration = Duration::from_secs(2);

pub(crate) struct Event {
    pub time_ms: i64,
    pub key: Option<String>,
    pub json: String,
}

/// The sending side of the queue. Cheap to clone.
#[derive(Clone)]
pub(crate) struct EventQueue {
    queue: mpsc::Sender<Event>,
    dropped: Arc<AtomicU64>,
}

/// The receiving side of the queue.
pub(crate) struct EventWriter {
    topic: &'static str,
    queue: mpsc::Receiver<Event>,
    dropped: Arc<AtomicU64>,
}

/// Creates an event queue. The topic is created when the first event is written.
pub(crate) fn queue(topic: &'static str) -> (EventQueue, EventWriter) {
    let (queue, receiver) = mpsc::channel(QUEUE_CAPACITY);
    let dropped = Arc::new(AtomicU64::new(0));
    let events = EventWriter { topic, queue: receiver, dropped: Arc::clone(&dropped) };
    (EventQueue { queue, dropped }, events)
}

impl EventQueue {
    /// Enqueues an event if more than `reserved` slots are free; otherwise counts it as dropped.
    pub fn push(&self, reserved: usize, event: impl FnOnce() -> Event) {
        if self.queue.capacity() <= reserved || self.queue.try_send(event()).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl EventWriter {
    /// Writes events until the server shuts down.
    pub async fn run(mut self, broker: Weak<Broker>) {
        let (topic, creating) = (self.topic, Mutex::default());
        while let Some(first) = self.queue.recv().await {
            tokio::time::sleep(LINGER).await;
            let (mut bytes, mut batch) = (0, vec![first]);
            while let Some(event) =
                (bytes < BATCH_BYTES).then(|| self.queue.try_recv().ok()).flatten()
            {
                bytes += event.json.len();
                batch.push(event);
            }
            for attempt in 1..=MAX_ATTEMPTS {
                let Some(broker) = broker.upgrade() else { return };
                let written = write_all(&broker, &creating, topic, &batch).await;
                drop(broker);
                match written {
                    Ok(()) => break,
                    Err(reason) if attempt == MAX_ATTEMPTS => {
                        self.dropped.fetch_add(batch.len() as u64, Ordering::Relaxed);
                        tracing::warn!(topic, why = reason, "failed to write events");
                    }
                    Err(_) => tokio::time::sleep(RETRY_BACKOFF).await,
                }
            }
            let dropped = self.dropped.swap(0, Ordering::Relaxed);
            if dropped > 0 {
                tracing::warn!(
                    topic,
                    missed = dropped,
                    "events dropped: queue full or write failed"
                );
            }
        }
    }
}

async fn write_all(
    broker: &Broker,
    creating: &Mutex<()>,
    topic: &'static str,
    events: &[Event],
) -> Result<(), String> {
    let text = |error: headrace_wire::ErrorCode| error.text().to_owned();
    ensure_exists(&broker.node, &broker.env, creating, topic).await.map_err(text)?;
    let leader = leader_of(&broker.node, topic, "").await.map_err(text)?;
    let mut batch = BatchBuilder::new();
    for event in events {
        let key = event.key.as_deref().map(str::as_bytes);
        batch.push(event.time_ms, key, Some(event.json.as_bytes()), &[]);
    }
    let records = batch.build().map_err(|error| error.to_string())?;
    let response = broker.peers.write(leader, topic, records).await;
    match response.map_err(|error| error.to_string())?.error_code {
        0 => Ok(()),
        code => Err(format!("error {code}")),
    }
}
