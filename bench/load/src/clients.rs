//! Client configuration, record generation and delivery statistics.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rand::RngCore;
use rdkafka::consumer::BaseConsumer;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{BaseRecord, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext};

use crate::latency::Latency;
use crate::Target;

/// A client that makes no progress for this long gives up.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Producer queue size: enough for full batches, with little to purge at the end.
const QUEUE_KBYTES: &str = "32768";

/// Statistics collected from delivery reports.
#[derive(Default)]
pub struct DeliveryStats {
    /// Acknowledged records that were due within the measurement window.
    pub acknowledged: AtomicU64,
    /// Acknowledgments received within the window. Includes records due earlier, because a slow
    /// system may still be working through its warm-up backlog.
    pub arrived: AtomicU64,
    pub failed: AtomicU64,
    pub first_error: Mutex<Option<String>>,
    /// Time from when a record was due until its acknowledgment.
    pub latency: Mutex<Latency>,
    /// The start of the measurement window, in nanoseconds since the start of the run.
    pub from_ns: AtomicU64,
    /// The time of the last acknowledgment and the longest gap between two, in nanoseconds.
    pub gaps: Mutex<(u64, u64)>,
}

impl DeliveryStats {
    /// # Errors
    /// Returns the failure count and the first error if any record failed.
    pub fn check(&self) -> Result<(), String> {
        match (
            self.failed.load(Ordering::Relaxed),
            &*self.first_error.lock().expect("lock poisoned"),
        ) {
            (0, _) => Ok(()),
            (count, first_error) => Err(format!(
                "{count} records failed: {}",
                first_error.as_deref().unwrap_or("")
            )),
        }
    }
}

/// Handles delivery reports. A record's opaque value is its due time in ns after `start`.
pub struct Acks {
    pub start: Instant,
    pub stats: Arc<DeliveryStats>,
}

impl ClientContext for Acks {}

impl ProducerContext for Acks {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, due_ns: usize) {
        if let Err((error, _)) = result {
            // Records purged at the end of the run are not failures.
            use RDKafkaErrorCode::{PurgeInflight, PurgeQueue};
            if !matches!(error.rdkafka_error_code(), Some(PurgeQueue | PurgeInflight)) {
                self.stats.failed.fetch_add(1, Ordering::Relaxed);
                self.stats
                    .first_error
                    .lock()
                    .expect("lock poisoned")
                    .get_or_insert(error.to_string());
            }
            return;
        }
        let (now_ns, due_ns) = (self.start.elapsed().as_nanos() as u64, due_ns as u64);
        let from_ns = self.stats.from_ns.load(Ordering::Relaxed);
        if now_ns >= from_ns {
            self.stats.arrived.fetch_add(1, Ordering::Relaxed);
        }
        if due_ns < from_ns {
            return;
        }
        self.stats.acknowledged.fetch_add(1, Ordering::Relaxed);
        self.stats
            .latency
            .lock()
            .expect("lock poisoned")
            .record(now_ns.saturating_sub(due_ns));
        let mut gaps = self.stats.gaps.lock().expect("lock poisoned");
        let (last, longest) = *gaps;
        let gap = if last == 0 {
            0
        } else {
            now_ns.saturating_sub(last)
        };
        *gaps = (now_ns, longest.max(gap));
    }
}

pub type LoadProducer = ThreadedProducer<Acks>;

fn base_config(bootstrap: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", bootstrap)
        .set("log_level", "3");
    config.set("socket.nagle.disable", "true");
    // Extra librdkafka properties, one per line.
    let extra = std::env::var("HEADRACE_LOAD_CLIENT").unwrap_or_default();
    for (name, value) in extra.lines().filter_map(|line| line.split_once('=')) {
        config.set(name, value);
    }
    config
}

fn producer_config(target: &Target) -> ClientConfig {
    let mut config = base_config(&target.bootstrap);
    config
        .set("acks", "all")
        .set("enable.idempotence", "true")
        .set("linger.ms", target.linger_ms.to_string())
        .set("batch.size", "131072")
        .set("queue.buffering.max.messages", target.in_flight.to_string())
        .set("queue.buffering.max.kbytes", QUEUE_KBYTES);
    config
}

/// Creates an idempotent producer with acks=all.
pub fn producer(
    target: &Target,
    start: Instant,
    stats: &Arc<DeliveryStats>,
) -> Result<LoadProducer, String> {
    let context = Acks {
        start,
        stats: stats.clone(),
    };
    producer_config(target)
        .create_with_context(context)
        .map_err(|e| e.to_string())
}

/// Creates a transactional producer.
pub fn transactional(
    target: &Target,
    id: &str,
    start: Instant,
    stats: &Arc<DeliveryStats>,
) -> Result<LoadProducer, String> {
    let context = Acks {
        start,
        stats: stats.clone(),
    };
    let mut config = producer_config(target);
    config.set("transactional.id", id);
    config
        .create_with_context(context)
        .map_err(|e| e.to_string())
}

/// Creates a group consumer that never commits.
pub fn consumer(target: &Target, group: &str, offset_reset: &str) -> Result<BaseConsumer, String> {
    base_config(&target.bootstrap)
        .set("group.id", group)
        .set("auto.offset.reset", offset_reset)
        .set("enable.auto.commit", "false")
        // By default, librdkafka stops fetching for a full second when its queue is full.
        .set("fetch.queue.backoff.ms", "5")
        .create()
        .map_err(|e| e.to_string())
}

/// Appends a random suffix to `prefix`.
pub fn unique(prefix: &str) -> String {
    format!("{prefix}-{:016x}", rand::rng().next_u64())
}

/// Generates records with random values and optional keys.
pub struct Records {
    payload: Vec<u8>,
    keys: u64,
    sent: u64,
}

impl Records {
    pub fn new(target: &Target) -> Records {
        let mut payload = vec![0; target.bytes.max(8)];
        rand::rng().fill_bytes(&mut payload);
        Records {
            payload,
            keys: target.keys,
            sent: 0,
        }
    }

    /// Sends a record whose value starts with `due_ns`. Blocks while the producer queue is full,
    /// and fails if it stays full past the stall timeout.
    pub fn send(
        &mut self,
        producer: &LoadProducer,
        topic: &str,
        due_ns: u64,
    ) -> Result<(), String> {
        self.payload[..8].copy_from_slice(&due_ns.to_le_bytes());
        let key = (self.keys > 0).then(|| {
            // Scatter consecutive records across the key space.
            let key = self.sent.wrapping_mul(0x9e37_79b9_7f4a_7c15) % self.keys;
            key.to_le_bytes()
        });
        self.sent += 1;
        let started = Instant::now();
        loop {
            let record = BaseRecord::with_opaque_to(topic, due_ns as usize).payload(&self.payload);
            let sent = match &key {
                Some(key) => producer.send(record.key(key)),
                None => producer.send::<[u8; 8], Vec<u8>>(record),
            };
            match sent {
                Ok(()) => return Ok(()),
                Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), _)) => {
                    if started.elapsed() > STALL_TIMEOUT {
                        return Err("the producer queue was full for a minute".into());
                    }
                    std::thread::sleep(Duration::from_millis(1));
                }
                Err((error, _)) => return Err(error.to_string()),
            }
        }
    }
}
