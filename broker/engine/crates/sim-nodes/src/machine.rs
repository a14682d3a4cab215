//! A host that runs one node and, like systemd, restarts it when it exits.

use std::collections::BTreeMap;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::identity::IdentityError;
use headrace_cluster::{
    ControllerCommand, HostPort, Image, Listener, Node, NodeConfig, NodeId, ReplicaGroupId,
    StartError, VerificationStatus,
};
use headrace_env::sim::{SimBuckets, SimDisk, SimEnv};
use headrace_env::{Disk, Env, Random, Task, Threads};
use headrace_server::{Links, ListenerConfig, SchemaVerdict, Schemas, Server, ServerConfig};
use headrace_sim_runtime::network::{ip, Host, SimNetwork};
use headrace_sim_runtime::process::Process;
use headrace_sim_runtime::system::{between, now_ms, one_in, pick, random, sleep_between, Stream};
use tokio::sync::Notify;

use crate::bucket::{BucketAccess, Endpoint, Services};
use crate::damage::{PendingDamage, DATA_DIR};
use crate::plan::{Event, Plan};
use crate::timeline;
use crate::triggers::{self, WatchedDisk};

pub const REJOINED: &str = "a decommissioned host that joins again";
pub const KAFKA_PORT: u16 = 9092;
const RPC_PORT: u16 = 33145;
const RESTART_DELAY_MS: u64 = 1_000;
/// Far longer than it takes to rewrite a segment on a disk of normal speed.
const REWRITE_LIMIT_MS: u64 = 4_000;
pub const DISK_RESERVE_BYTES: u64 = 256 << 10;

/// Short timeouts and small topics, so that rare events happen within a run.
const CLUSTER_PROPERTIES: &[(&str, &str)] = &[
    ("group.consumer.heartbeat.interval.ms", "500"),
    ("group.consumer.min.heartbeat.interval.ms", "500"),
    ("group.consumer.min.session.timeout.ms", "6000"),
    ("group.consumer.session.timeout.ms", "6000"),
    ("group.initial.rebalance.delay.ms", "200"),
    ("log.cleaner.backoff.ms", "1000"),
    ("log.cleaner.delete.retention.ms", "2000"),
    ("log.cleaner.min.cleanable.ratio", "0.01"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.roll.ms", "4000"),
    ("offsets.retention.check.interval.ms", "1000"),
    ("offsets.topic.num.partitions", "2"),
    ("remote.backup.retention.ms", "0"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "2"),
];

/// How a node's process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    Graceful,
    Kill,
    PowerLoss,
}

struct Running {
    node: Node,
    links: Links,
    main: Task,
    terminate: Arc<Notify>,
    process: Process,
    /// When each copy that compaction or repair is writing was first seen.
    temporary_files: BTreeMap<PathBuf, u64>,
}

pub struct Machine {
    host: Host,
    config: NodeConfig,
    /// Without racks, each host has its own number.
    pub rack: usize,
    network: SimNetwork,
    pub sim: SimEnv,
    pub bucket: BucketAccess,
    pub endpoint: Endpoint,
    /// The longest time that a job takes on the healthy disk.
    disk_latency_ms: u64,
    /// The same while the disk is slow, and otherwise 0.
    pub slow_disk_ms: Arc<AtomicU64>,
    /// Every jump that the clock has made and later undone.
    pub clock_jumps_ms: Vec<i64>,
    stream: Stream,
    running: Option<Running>,
    /// Why the last start failed, if it did.
    start_error: Option<String>,
    pub stopped_until_ms: u64,
    pub paused_until_ms: u64,
    /// The power fails after a few more disk operations.
    pub is_losing_power: bool,
    /// When all reads start to fail.
    pub unreadable_from_ms: Option<u64>,
    /// Deletes the journals before the next start.
    pub loses_journal: bool,
    /// Empties the data directory before the next start.
    pub loses_everything: bool,
    /// Inflicted before the next start.
    pub pending_damage: Vec<PendingDamage>,
    /// Some partitions may have no other replica.
    has_only_replicas: bool,
    /// The power has failed since the node last started, so unsynced segments are incomplete.
    lost_page_cache: bool,
    /// Its journal was deleted, and no start has synced the segments of its only replicas since.
    needs_page_cache: bool,
    /// The metadata with which its last process ended.
    last_image: Arc<Image>,
    last_id: NodeId,
}

impl Machine {
    /// The cluster's seeds are the three hosts from `first_seed`.
    pub fn new(
        plan: &Plan,
        (host, first_seed): (Host, Host),
        network: &SimNetwork,
        buckets: &SimBuckets,
    ) -> Machine {
        let address = |host: Host| HostPort { host: ip(host).to_string(), port: RPC_PORT };
        let kafka = Listener { name: "kafka".into(), host: ip(host).to_string(), port: KAFKA_PORT };
        let properties = CLUSTER_PROPERTIES.iter().map(|&(key, value)| (key.into(), value.into()));
        let planned = plan.properties.iter().map(|(key, value)| (key.clone(), value.to_string()));
        let settings = &plan.nodes[usize::from(host)];
        let config = NodeConfig {
            rack: settings.rack.map(|rack| rack.to_string()),
            node_id: Some(host.into()),
            data_dir: DATA_DIR.into(),
            rpc_listen: address(host),
            rpc_advertised: address(host),
            kafka_advertised: vec![kafka],
            seeds: (first_seed..first_seed + 3).map(address).collect(),
            empty_seed_starts_cluster: false,
            cluster_properties: properties.chain(planned).collect(),
            shards: settings.shards,
            storage_cache_bytes: settings.storage_cache_bytes,
            journal_bytes: 1 << 20,
            write_once_bytes: settings.write_once_bytes,
            tail_cache_bytes: settings.tail_cache_bytes,
            // Buffered batches of an only replica have no copy but the journal's.
            write_buffer_bytes: match plan.has_only_replicas(host) && plan.loses_journal() {
                true => 0,
                false => settings.tail_cache_bytes as u64,
            },
            rpc_data_connections: settings.rpc_data_connections,
            replication_buffer_bytes: settings.replication_buffer_bytes,
            background_min_bytes_per_second: settings.background_min_bytes_per_second,
            disk_reserve_bytes: Some(DISK_RESERVE_BYTES),
            states_interval_ms: settings.states_interval_ms,
            ..NodeConfig::default()
        };
        Machine {
            host,
            config,
            rack: settings.rack.unwrap_or(host.into()),
            network: network.clone(),
            sim: SimEnv::new(random().next_u64()),
            bucket: BucketAccess::new(buckets),
            endpoint: Endpoint::default(),
            disk_latency_ms: settings.disk_latency_ms,
            slow_disk_ms: Arc::default(),
            clock_jumps_ms: Vec::new(),
            stream: Stream::fork(),
            running: None,
            start_error: None,
            stopped_until_ms: 0,
            paused_until_ms: 0,
            is_losing_power: false,
            unreadable_from_ms: None,
            loses_journal: false,
            loses_everything: false,
            pending_damage: Vec::new(),
            has_only_replicas: plan.has_only_replicas(host),
            lost_page_cache: false,
            needs_page_cache: false,
            last_image: Arc::default(),
            last_id: host.into(),
        }
    }

    /// Makes this new machine a cluster of its own, in the middle of a run.
    pub fn start_alone(&mut self) {
        self.config.seeds.truncate(1);
        self.config.empty_seed_starts_cluster = true;
        self.sim.clock.advance_ms(now_ms() as u32);
    }

    /// Takes effect at the next start.
    pub fn disable_scrubbing(&mut self) {
        self.config.scrub_bytes_per_second = 0;
    }

    /// Returns a new machine with this one's configuration. Its disk is empty.
    pub fn copy_to(
        &self,
        host: Host,
        plan: &Plan,
        buckets: &SimBuckets,
        keeps_address: bool,
    ) -> Machine {
        let mut copy = Machine::new(plan, (self.host, 0), &self.network, buckets);
        copy.host = host;
        copy.config.rpc_listen.host = ip(host).to_string();
        if !keeps_address {
            copy.config.rpc_advertised = copy.config.rpc_listen.clone();
            copy.config.kafka_advertised[0].host = ip(host).to_string();
        }
        copy.sim.clock.advance_ms(now_ms() as u32);
        copy
    }

    /// Gives a stopped machine another disk, without the faults of its old one.
    pub fn replace_disk(&mut self, disk: SimDisk) {
        self.sim.env.disk = Arc::new(disk.clone());
        self.sim.disk = disk;
    }

    /// Returns the ID of the node that has last run on this host.
    pub fn id(&self) -> NodeId {
        self.node().and_then(Node::node_id).unwrap_or(self.last_id)
    }

    pub fn node(&self) -> Option<&Node> {
        self.running.as_ref().map(|running| &running.node)
    }

    /// Returns the node's metadata, even if it has stopped.
    pub fn image(&self) -> Arc<Image> {
        self.node().map_or_else(|| self.last_image.clone(), Node::image)
    }

    /// Returns whether the node has durable records of a group beyond `offset`, and will keep them.
    /// A node that was down may still host a replica that it is about to delete.
    pub fn keeps_records(&self, group: ReplicaGroupId, offset: i64, all: &[Machine]) -> bool {
        let Some(node) = self.node() else { return false };
        let newest = all.iter().map(Machine::image).max_by_key(|image| image.version());
        let is_assigned = newest.zip(node.node_id()).is_some_and(|(image, id)| {
            image
                .group(group)
                .is_some_and(|(.., p)| p.replicas.contains(&id) && !p.removing.contains(&id))
        });
        // Only durable records are stable on a follower.
        is_assigned && node.partition(group).is_some_and(|r| r.offsets().last_stable > offset)
    }

    pub fn links(&self) -> Option<Links> {
        self.running.as_ref().map(|running| running.links.clone())
    }

    /// Starts a task in the node's process, if that is running.
    pub fn spawn<F>(&self, task: impl FnOnce(Node) -> F) -> Option<Task>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let Running { node, process, .. } = self.running.as_ref()?;
        Some(headrace_env::spawn_on(process.handle(), task(node.clone())))
    }

    /// Sends a command through this node if it is running, without waiting for the result.
    pub fn submit(&self, command: ControllerCommand) {
        self.spawn(|node| async move { drop(node.controller_request(command).await) });
    }

    /// Compares the replicas of a partition, as `headrace cluster verify` does, if the node is
    /// running. They must never differ, and the task runs until all are equal if `is_settled`.
    pub fn verify(&self, group: ReplicaGroupId, is_settled: bool) -> Option<Task> {
        self.spawn(|node| async move {
            loop {
                let result = node.verify_replicas(group, 32 << 20).await;
                assert!(result.differences.is_empty(), "group {group}: {result:?}");
                if !is_settled || result.status == VerificationStatus::Equal {
                    return;
                }
                // Its read may have been the first to meet corruption, which is now repaired.
                tracing::warn!(group, ?result, "repeating a verification");
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
        })
    }

    /// Returns why the node is not fully in service, if it is not.
    pub fn problem(&self) -> Option<String> {
        let Some(node) = self.node() else {
            return Some(self.start_error.clone().unwrap_or_else(|| "it is stopped".to_owned()));
        };
        let fenced = || node.local_replicas().into_iter().find_map(|replica| replica.fenced);
        let not_ready = || (!node.is_ready()).then(|| "it is not ready".to_owned());
        node.local_degraded_reason().or_else(fenced).or_else(not_ready)
    }

    /// Fails if background work has left a partial copy behind, which takes up disk space.
    pub fn check_temporary_files(&mut self) -> Result<(), String> {
        let Some(running) = &mut self.running else { return Ok(()) };
        let is_slow = self.slow_disk_ms.load(Ordering::Relaxed) > 0;
        let seen = std::mem::take(&mut running.temporary_files);
        if is_slow || now_ms() < self.paused_until_ms {
            return Ok(());
        }
        for path in self.sim.disk.files(Path::new(DATA_DIR)) {
            if path.extension().is_some_and(|kind| kind == "cleaned") {
                let since_ms = seen.get(&path).copied().unwrap_or_else(now_ms);
                if now_ms() > since_ms + REWRITE_LIMIT_MS {
                    return Err(format!("node {} has left {} behind", self.host, path.display()));
                }
                running.temporary_files.insert(path, since_ms);
            }
        }
        Ok(())
    }

    pub fn step(&mut self, elapsed_ms: u32) {
        let _stream = self.stream.enter();
        timeline::on_host(self.host, || self.advance(elapsed_ms));
    }

    fn advance(&mut self, elapsed_ms: u32) {
        self.sim.clock.advance_ms(elapsed_ms);
        if self.unreadable_from_ms.take_if(|from_ms| now_ms() >= *from_ms).is_some() {
            self.sim.disk.set_unreadable(Some(Path::new(DATA_DIR)));
        }
        if now_ms() < self.paused_until_ms {
            return;
        }
        match &self.running {
            _ if self.sim.disk.power_is_off() => self.stop(Stop::PowerLoss),
            Some(running) if running.main.is_finished() => self.stop(Stop::Kill),
            Some(running) => running.process.step(),
            None if now_ms() >= self.stopped_until_ms => {
                self.start_error = self.start().err();
                if let Some(error) = &self.start_error {
                    tracing::warn!(error, "the node did not start");
                    // Otherwise the fault that has cut the power decides how the process ends.
                    if !self.sim.disk.power_is_off() {
                        self.stop(Stop::Kill);
                    }
                }
            }
            None => {}
        }
    }

    /// Returns why the node has stopped itself, unless it was decommissioned.
    pub fn unexpected_failure(&self) -> Option<Arc<StartError>> {
        let failure = self.node()?.failure()?;
        (!matches!(*failure, StartError::Identity(IdentityError::Decommissioned)))
            .then_some(failure)
    }

    pub fn stop_until(&mut self, stop: Stop, until_ms: u64) {
        self.stopped_until_ms = until_ms;
        self.stop(stop);
    }

    pub fn stop(&mut self, stop: Stop) {
        if stop == Stop::Graceful {
            return self.running.iter().for_each(|running| running.terminate.notify_one());
        }
        // An only replica cannot survive the loss of both, in either order.
        let stop = if self.needs_page_cache { Stop::Kill } else { stop };
        (self.last_image, self.last_id) = (self.image(), self.id());
        let failure = self.node().and_then(Node::failure);
        if let Some(StartError::Identity(IdentityError::Decommissioned)) = failure.as_deref() {
            timeline::reach(REJOINED);
            self.loses_everything = true;
        }
        // Destructors must not reach the disk, and must reach the network only after a kill.
        self.sim.disk.cut_power_after(0);
        if stop == Stop::PowerLoss {
            self.network.set_power(self.host, false);
            self.lost_page_cache = true;
        }
        self.end();
        match stop {
            Stop::PowerLoss => self.sim.disk.crash(random()),
            _ => self.sim.disk.kill(),
        }
        (self.paused_until_ms, self.is_losing_power) = (0, false);
        self.stopped_until_ms = self.stopped_until_ms.max(now_ms() + RESTART_DELAY_MS);
    }

    /// Frees the node's process.
    pub fn end(&mut self) {
        self.endpoint.set(None);
        self.running = None;
    }

    fn start(&mut self) -> Result<(), String> {
        let needs_journal = self.has_only_replicas && self.lost_page_cache;
        if std::mem::take(&mut self.loses_journal) && !needs_journal {
            let shards = self.config.shards as u64;
            let journal = match random().below(shards + 1) {
                shard if shard < shards => format!("{DATA_DIR}/shard-{shard}/journal"),
                _ => format!("{DATA_DIR}/journal"),
            };
            let deleted = self.sim.disk.remove_dir_all(Path::new(&journal));
            tracing::warn!(journal, ?deleted, "deleting a journal");
            self.needs_page_cache = self.has_only_replicas;
        }
        if self.loses_everything {
            let disk = &self.sim.disk;
            let emptied = disk.remove_dir_all(Path::new(DATA_DIR));
            tracing::warn!(?emptied, "emptying the data directory");
            disk.sync_dir(Path::new("/")).map_err(|error| error.to_string())?;
            self.loses_everything = disk.exists(Path::new(DATA_DIR));
        }
        for damage in std::mem::take(&mut self.pending_damage) {
            damage.inflict(&self.sim.disk);
        }
        self.network.set_power(self.host, true);
        triggers::notify(Event::NodeStarted, self.host);
        let (healthy_ms, slow_ms) = (self.disk_latency_ms, self.slow_disk_ms.clone());
        let limit_ms = move || healthy_ms.max(slow_ms.load(Ordering::Relaxed));
        let latency = move || Duration::from_millis(between(0, limit_ms()));
        let env = Env {
            disk: Arc::new(WatchedDisk(self.sim.disk.clone(), self.host)),
            network: self.network.interface(self.host),
            buckets: Arc::new(self.bucket.clone()),
            threads: Threads::Simulated(Arc::new(latency)),
            ..self.sim.env.clone()
        };
        let process = Process::start();
        let handle = process.handle().clone();
        let _context = handle.enter();
        let node = Node::start(self.config.clone(), env.clone()).map_err(|e| e.to_string())?;
        let listeners =
            vec![ListenerConfig::plaintext("kafka", ip(self.host).to_string(), KAFKA_PORT)];
        let sendfile_min_bytes = pick(&[None, Some(1)]);
        let config = ServerConfig { listeners, sendfile_min_bytes, ..ServerConfig::default() };
        let server = Server::start(config, node.clone(), env, handle.clone())
            .expect("a valid configuration");
        let terminate = Arc::new(Notify::new());
        headrace_env::spawn_on(&handle, answer_schema_lookups(server.schemas()));
        let links = server.links();
        let backups = server.backups();
        self.endpoint.set(Some(Services { node: node.clone(), backups, process: handle.clone() }));
        let main =
            headrace_env::spawn_on(&handle, supervise(node.clone(), server, terminate.clone()));
        (self.lost_page_cache, self.needs_page_cache) = (false, false);
        let temporary_files = BTreeMap::new();
        self.running = Some(Running { node, links, main, terminate, process, temporary_files });
        Ok(())
    }
}

/// Does what the Python control plane does: stops the node on a signal or after a fatal error.
async fn supervise(node: Node, server: Server, terminate: Arc<Notify>) {
    let interval = Duration::from_secs(1);
    while tokio::time::timeout(interval, terminate.notified()).await.is_err()
        && node.fatal_error().is_none()
    {}
    node.drain_leadership().await;
    server.shutdown().await;
    node.shutdown().await;
}

/// Stands in for the schema registry, which is written in Python. Every schema is registered.
async fn answer_schema_lookups(schemas: Arc<Schemas>) {
    loop {
        let lookup = schemas.next_lookup().await;
        sleep_between(0, 100).await;
        if one_in(10) {
            schemas.clear_lookup_cache();
        }
        schemas.complete_lookup(lookup, SchemaVerdict::All(true));
    }
}
