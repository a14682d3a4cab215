//! Buffers events in a bounded queue and writes them to a topic in batches.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use headrace_access::AuditQueue;
use headrace_coordinators::topic::InternalTopic;
use headrace_coordinators::{Peers, ServiceDeps};
use headrace_wire::records::BatchBuilder;
use serde_json::Value;
use tokio::sync::mpsc;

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
struct EventWriter {
    topic: InternalTopic,
    peers: Peers,
    queue: mpsc::Receiver<Event>,
    dropped: Arc<AtomicU64>,
}

impl EventQueue {
    /// Creates a queue and spawns its writer. The topic is created when the first event is written.
    pub fn start(topic: &'static str, deps: &ServiceDeps) -> EventQueue {
        let (queue, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let dropped = Arc::new(AtomicU64::new(0));
        let writer = EventWriter {
            topic: InternalTopic::new(topic, deps.node.clone(), deps.env.clone()),
            peers: deps.peers.clone(),
            queue: receiver,
            dropped: Arc::clone(&dropped),
        };
        headrace_env::spawn_on(&deps.runtime, writer.run());
        EventQueue { queue, dropped }
    }

    /// Enqueues an event if more than `reserved` slots are free; otherwise counts it as dropped.
    pub fn push(&self, reserved: usize, event: impl FnOnce() -> Event) {
        if self.queue.capacity() <= reserved || self.queue.try_send(event()).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl AuditQueue for EventQueue {
    fn push(&self, reserved: usize, event: &dyn Fn() -> Value) {
        EventQueue::push(self, reserved, || {
            let json = event();
            let time_ms = json["time"].as_i64().unwrap_or_default();
            Event { time_ms, key: None, json: json.to_string() }
        });
    }
}

impl EventWriter {
    /// Writes events until all senders are gone.
    async fn run(mut self) {
        let topic = self.topic.name;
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
                if self.queue.is_closed() {
                    return;
                }
                match self.write(&batch).await {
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

    async fn write(&self, events: &[Event]) -> Result<(), String> {
        let leader = self.topic.find("").await.map_err(|error| error.text().to_owned())?;
        let mut batch = BatchBuilder::new();
        for event in events {
            let key = event.key.as_deref().map(str::as_bytes);
            batch.push(event.time_ms, key, Some(event.json.as_bytes()), &[]);
        }
        let records = batch.build().map_err(|error| error.to_string())?;
        let response = self.peers.write(leader, self.topic.name, records).await;
        match response.map_err(|error| error.to_string())?.error_code {
            0 => Ok(()),
            code => Err(format!("error {code}")),
        }
    }
}
