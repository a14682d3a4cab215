//! The engine's lifecycle, independent of Python.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headrace_bucket::RealBuckets;
use headrace_cluster::Node;
use headrace_env::Env;
use headrace_server::Server;
use serde::Serialize;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::config::EngineConfig;
use crate::errors::{Code, Failure};
use crate::ops;
use crate::queue::{Completion, Queue};

/// With one more per core, this exceeds the server's limit on concurrent disk reads.
const BLOCKING_THREADS: usize = 16;
/// How long to wait for the runtime's threads after all tasks have stopped.
const RUNTIME_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

struct Running {
    runtime: Runtime,
    node: Node,
    server: Server,
    env: Env,
    size_cache: Arc<ops::SizeCache>,
    verifications: Arc<ops::PausedVerifications>,
}

enum Phase {
    Created,
    Running(Box<Running>),
    Stopping,
    Stopped,
}

impl Phase {
    fn name(&self) -> &'static str {
        match self {
            Phase::Created => "created",
            Phase::Running(_) => "running",
            Phase::Stopping => "stopping",
            Phase::Stopped => "stopped",
        }
    }
}

/// An in-process node.
pub struct Engine {
    config: EngineConfig,
    phase: Mutex<Phase>,
    /// Set while `start` holds the `phase` lock to open the data directory, which can take minutes.
    opening: AtomicBool,
    queue: Arc<Queue>,
    skip_transfer: watch::Sender<bool>,
}

#[derive(Default, Serialize)]
struct Status {
    state: &'static str,
    version: &'static str,
    ready: bool,
    node_id: Option<i32>,
    node_uuid: Option<String>,
    cluster_uuid: Option<String>,
    controller_id: Option<i32>,
    metadata_version: u64,
    kafka: Vec<(String, String)>,
    /// A fatal error that prevents the node from ever serving.
    failure: Option<Failure>,
    /// Why the node is out of service.
    trouble: Option<String>,
    /// A failure that only a restart can clear.
    broken: Option<String>,
    /// A token was signed with an unknown key, so the provider's keys should be reloaded.
    lacks_token_key: bool,
    /// How long a shard has been stalled.
    stalled_ms: i64,
}

impl Engine {
    /// Validates the configuration without opening anything.
    pub fn new(config_json: &str) -> Result<Engine, Failure> {
        let config = EngineConfig::parse(config_json)?;
        disable_huge_pages();
        let queue = Queue::new()
            .map_err(|e| Failure::new(Code::Storage, format!("cannot create an eventfd: {e}")))?;
        let (skip_transfer, _) = watch::channel(false);
        let (phase, opening) = (Mutex::new(Phase::Created), AtomicBool::new(false));
        Ok(Engine { config, phase, opening, queue, skip_transfer })
    }

    fn phase(&self) -> MutexGuard<'_, Phase> {
        self.phase.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens the data directory and the listeners. Does not wait for the node to join its cluster.
    pub fn start(&self) -> Result<(), Failure> {
        self.opening.store(true, Ordering::Release);
        let started = self.open();
        self.opening.store(false, Ordering::Release);
        started
    }

    fn open(&self) -> Result<(), Failure> {
        let mut phase = self.phase();
        if !matches!(*phase, Phase::Created) {
            let message = format!("the engine is {} and cannot be started again", phase.name());
            return Err(Failure::new(Code::InvalidArgument, message));
        }
        crate::logging::start(&self.config.log);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(self.config.io_threads())
            .max_blocking_threads(BLOCKING_THREADS + headrace_env::Threads::Real.cores())
            .thread_name("headrace-io")
            .enable_all()
            .build()
            .map_err(|e| Failure::new(Code::Internal, format!("cannot start threads: {e}")))?;
        let buckets = RealBuckets::new(self.config.node.storage_credentials_file.clone());
        let env = Env { buckets: Arc::new(buckets), ..headrace_env::real() };
        let handle = runtime.handle().clone();
        let node = Node::start(self.config.node.clone(), env.clone())?;
        match Server::start(self.config.kafka.clone(), node.clone(), env.clone(), handle) {
            Ok(server) => {
                let (size_cache, verifications) = Default::default();
                let running = Running { runtime, node, server, env, size_cache, verifications };
                *phase = Phase::Running(Box::new(running));
                Ok(())
            }
            Err(error) => {
                runtime.block_on(node.shutdown());
                runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
                Err(error.into())
            }
        }
    }

    /// Returns a descriptor that is readable while completions are queued.
    pub fn fileno(&self) -> i32 {
        self.queue.fileno()
    }

    /// Starts an operation and returns the ID under which [`Engine::drain`] reports its result.
    pub fn submit(&self, op: &str, args: &str) -> Result<u64, Failure> {
        let phase = self.phase();
        let Phase::Running(running) = &*phase else {
            let code = match *phase {
                Phase::Created => Code::NotReady,
                _ => Code::ShuttingDown,
            };
            return Err(Failure::new(code, format!("the engine is {}", phase.name())));
        };
        let context = ops::Context {
            node: running.node.clone(),
            env: running.env.clone(),
            access: running.server.http_security(),
            metrics: running.server.metrics(),
            client: running.server.internal_client(),
            schemas: running.server.schemas(),
            transforms: running.server.transforms(),
            links: running.server.links(),
            backups: running.server.backups(),
            size_cache: running.size_cache.clone(),
            verifications: running.verifications.clone(),
            certificate_expires: running.server.certificate_expires(),
            request_max_bytes: self.config.kafka.socket_request_max_bytes,
        };
        let operation = ops::prepare(op, args, context)?;
        let slot = self.queue.reserve()?;
        let id = slot.id();
        headrace_env::spawn_on(
            running.runtime.handle(),
            async move { slot.complete(operation.await) },
        );
        Ok(id)
    }

    /// Returns the completed operations, oldest first.
    pub fn drain(&self) -> Vec<Completion> {
        self.queue.drain()
    }

    fn is_opening(&self) -> bool {
        self.opening.load(Ordering::Acquire)
    }

    /// Returns OpenMetrics text without the EOF marker.
    pub fn metrics(&self) -> String {
        if self.is_opening() {
            return String::new();
        }
        match &*self.phase() {
            Phase::Running(running) => running.node.metrics_text() + &running.server.metrics_text(),
            _ => String::new(),
        }
    }

    /// Returns the node's local status as JSON.
    pub fn status(&self) -> String {
        let phase = (!self.is_opening()).then(|| self.phase());
        let mut status = Status {
            state: phase.as_ref().map_or("opening", |phase| phase.name()),
            version: env!("CARGO_PKG_VERSION"),
            ..Status::default()
        };
        if let Some(Phase::Running(running)) = phase.as_deref() {
            let (node, identity) = (&running.node, running.node.identity());
            status.failure = node.failure().map(|e| Failure::from(&*e));
            status.trouble = node.local_degraded_reason();
            status.broken = node.fatal_error();
            status.stalled_ms = node.stalled_ms();
            status.ready = node.is_ready() && status.trouble.is_none();
            status.node_id = node.node_id();
            status.node_uuid = identity.as_ref().map(|i| i.node_uuid.to_string());
            status.cluster_uuid = node.image().cluster_uuid().map(|u| u.to_string());
            status.controller_id = node.controller();
            status.metadata_version = node.image().version();
            status.lacks_token_key = running.server.http_security().lacks_token_key();
            let addresses = running.server.addresses().iter();
            status.kafka =
                addresses.map(|(name, address)| (name.clone(), address.to_string())).collect();
        }
        serde_json::to_string(&status).unwrap_or_default()
    }

    /// Makes an ongoing shutdown skip the remaining leadership transfers.
    pub fn skip_leadership_transfer(&self) {
        self.skip_transfer.send_replace(true);
    }

    /// Transfers leadership, drains requests and closes the logs. Blocks; idempotent.
    pub fn stop(&self) {
        let running = {
            let mut phase = self.phase();
            match std::mem::replace(&mut *phase, Phase::Stopping) {
                Phase::Running(running) => running,
                Phase::Created => {
                    *phase = Phase::Stopped;
                    return;
                }
                previous => {
                    *phase = previous;
                    return;
                }
            }
        };
        let Running { runtime, node, server, .. } = *running;
        let limit = Duration::from_millis(self.config.process.stop_timeout_ms);
        let mut hurry = self.skip_transfer.subscribe();
        runtime.block_on(async {
            let leave = async {
                tokio::select! {
                    () = node.drain_leadership() => {}
                    _ = hurry.wait_for(|skip| *skip) => {
                        tracing::warn!("skipping leadership transfer");
                    }
                }
            };
            // The timeout covers only the transfer and the drain; the logs must always be closed
            // cleanly.
            let drain = async {
                leave.await;
                server.shutdown().await;
            };
            if tokio::time::timeout(limit, drain).await.is_err() {
                tracing::warn!(?limit, "graceful shutdown timed out; stopping anyway");
            }
            node.shutdown().await;
        });
        runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
        *self.phase() = Phase::Stopped;
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The allocator requests transparent huge pages, which are fully resident once one byte is used.
/// They cost a node 25% more memory and gained no throughput.
fn disable_huge_pages() {
    // SAFETY: sets a process flag and touches no memory. Older kernels return an error.
    unsafe {
        libc::prctl(libc::PR_SET_THP_DISABLE, 1, 0, 0, 0);
    }
}
