//! Clusters of simulated nodes, and a client of their partitions.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use headrace_cluster::controller::command::NewTopic;
use headrace_cluster::identity::random_uuid;
use headrace_cluster::{
    Acks, AppendOptions, Appended, ControllerCommand, ControllerReply, HostPort, Isolation, Node,
    NodeConfig, PartitionError, ReplicaGroupId, StartError,
};
use headrace_env::Env;
use headrace_sim_runtime::network::{host_of, ip};
use headrace_sim_runtime::process::Process;
use headrace_sim_runtime::scenario::{self, new_host, start_process};
use headrace_wire::records::{read_all, BatchBuilder};

pub const WAIT: Duration = Duration::from_secs(30);

/// A node and, in a simulation, its process.
pub struct TestNode {
    node: Node,
    _process: Option<Rc<Process>>,
}

impl Deref for TestNode {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

pub fn try_start(config: NodeConfig, env: Env) -> Result<TestNode, StartError> {
    let process = env.threads.is_simulated().then(start_process);
    let _context = process.as_ref().map(|process| process.handle().enter());
    Ok(TestNode { node: Node::start(config, env)?, _process: process.clone() })
}

/// Starts a node on the host of its RPC address.
pub fn start(config: NodeConfig) -> TestNode {
    let env = scenario::env(host_of(&config.rpc_listen.host).expect("an IP address"));
    try_start(config, env).expect("starts")
}

/// Returns the RPC address of a new host.
pub fn new_address() -> HostPort {
    HostPort { host: ip(new_host()).to_string(), port: 33145 }
}

/// In a test's first cluster, each seed's index is also its host.
pub struct Cluster {
    pub dir: PathBuf,
    pub seeds: Vec<HostPort>,
    pub nodes: Vec<Option<TestNode>>,
    pub first_seed_bootstraps: bool,
}

impl Cluster {
    /// `count` nodes that are all seeds; none is started.
    pub fn new(count: usize, first_seed_bootstraps: bool) -> Cluster {
        let seeds: Vec<_> = (0..count).map(|_| new_address()).collect();
        let dir = format!("/cluster-{}", seeds[0].host).into();
        Cluster { dir, seeds, nodes: (0..count).map(|_| None).collect(), first_seed_bootstraps }
    }

    pub async fn started(count: usize) -> Cluster {
        let mut cluster = Cluster::new(count, false);
        cluster.start_all();
        cluster.ready().await;
        cluster
    }

    pub fn data_dir(&self, index: usize) -> PathBuf {
        self.dir.join(format!("node-{index}"))
    }

    pub fn config(&self, index: usize) -> NodeConfig {
        NodeConfig {
            data_dir: self.data_dir(index),
            rpc_listen: self.seeds[index].clone(),
            rpc_advertised: self.seeds[index].clone(),
            seeds: self.seeds.clone(),
            empty_seed_starts_cluster: self.first_seed_bootstraps,
            shards: 2,
            election_timeout_ms: 900,
            heartbeat_ms: 90,
            cluster_properties: [("log.cleaner.backoff.ms".into(), "1000".into())].into(),
            journal_bytes: 1 << 20,
            ..NodeConfig::default()
        }
    }

    pub fn start(&mut self, index: usize) {
        self.nodes[index] = Some(start(self.config(index)));
    }

    pub fn start_in(&mut self, index: usize, env: Env) {
        let node = try_start(self.config(index), env).expect("starts");
        self.nodes[index] = Some(node);
    }

    pub fn start_all(&mut self) {
        for index in 0..self.nodes.len() {
            if self.nodes[index].is_none() {
                self.start(index);
            }
        }
    }

    pub fn node(&self, index: usize) -> &Node {
        self.nodes[index].as_deref().expect("is up")
    }

    pub fn up(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().flatten().map(Deref::deref)
    }

    pub async fn ready(&self) {
        for node in self.up() {
            node.wait_ready(WAIT).await.expect("gets ready");
        }
    }

    pub async fn stop(&mut self, index: usize) {
        if let Some(node) = self.nodes[index].take() {
            node.shutdown().await;
        }
    }

    pub async fn stop_all(&mut self) {
        for index in 0..self.nodes.len() {
            self.stop(index).await;
        }
    }

    /// Creates a topic through node `index` and returns its groups.
    pub async fn create_topic(
        &self,
        index: usize,
        name: &str,
        partitions: i32,
        replicas: i16,
        configs: &[(&str, &str)],
    ) -> Vec<ReplicaGroupId> {
        let env = headrace_env::real();
        let topic = NewTopic {
            partitions,
            replication_factor: replicas,
            configs: configs.iter().map(|(k, v)| (k.to_string(), Some(v.to_string()))).collect(),
            ..NewTopic::with_defaults(name, random_uuid(env.random.as_ref()))
        };
        let command = ControllerCommand::CreateTopics {
            topics: vec![topic],
            validate_only: false,
            avoid: Vec::new(),
        };
        let reply = self.node(index).controller_request(command).await.expect("is created");
        let ControllerReply::Topics(results) = reply else { panic!("{reply:?}") };
        assert_eq!(results[0].error, None);
        results[0].groups.clone()
    }

    /// Polls until `poll` returns a value.
    pub async fn until<T>(
        &self,
        description: &str,
        mut poll: impl FnMut(&Cluster) -> Option<T>,
    ) -> T {
        let deadline = Instant::now() + WAIT;
        loop {
            if let Some(output) = poll(self) {
                return output;
            }
            assert!(Instant::now() < deadline, "timed out waiting for {description}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Waits for a serving leader of `group` and returns its node index.
    pub async fn leader(&self, group: ReplicaGroupId) -> usize {
        self.until(&format!("a leader of group {group}"), |cluster| {
            (0..cluster.nodes.len()).find(|&index| {
                let node = cluster.nodes[index].as_ref();
                let handle = node.and_then(|node| node.partition(group));
                handle.is_some_and(|handle| handle.offsets().is_leader)
            })
        })
        .await
    }

    /// Appends to the current leader, retrying as a client would.
    pub async fn append(&self, group: ReplicaGroupId, batch: Bytes) -> Appended {
        let deadline = Instant::now() + WAIT;
        loop {
            let leader = self.leader(group).await;
            let handle = self.node(leader).partition(group).expect("is hosted");
            let options = AppendOptions::new(Acks::All);
            let response = tokio::time::timeout(WAIT, handle.append(batch.clone(), options)).await;
            match response.expect("a response") {
                Ok(appended) => return appended,
                Err(
                    PartitionError::NotLeader { .. }
                    | PartitionError::Overloaded
                    | PartitionError::NotEnoughReplicas,
                ) => assert!(Instant::now() < deadline, "timed out appending"),
                Err(other) => panic!("{other:?}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Recovers a group without a leader from the recommended replica, and returns that node.
    pub async fn recover(&self, group: ReplicaGroupId) -> i32 {
        let node = self.up().next().expect("a node is up");
        assert!(node.progress(group).await.is_err(), "group {group} has a leader");
        let mut ranks = Vec::new();
        for id in self.up().filter_map(Node::node_id) {
            let log = node.inspect_log(group, id).await.expect("responds");
            ranks.extend(log.map(|log| (log.rank(), id)));
        }
        let (_, source) = ranks.into_iter().max().expect("a replica has entries");
        node.recover(group, source).await.expect("is recovered");
        source
    }

    /// Returns the offset ranges that any node reports as lost in a group.
    pub async fn losses(&self, group: ReplicaGroupId) -> BTreeSet<(i64, i64)> {
        let losses = self.up().next().expect("a node is up").lost_offsets().await;
        losses.into_iter().filter(|loss| loss.group == group).flat_map(|l| l.ranges).collect()
    }

    /// Returns all committed values of a group, from its leader.
    pub async fn read_all(&self, group: ReplicaGroupId) -> Vec<Bytes> {
        let leader = self.leader(group).await;
        read_values(self.node(leader), group)
    }

    /// Waits until every replica has the same high watermark as the leader.
    pub async fn caught_up(&self, group: ReplicaGroupId) {
        self.until("all replicas to catch up", |cluster| {
            let watermarks: Vec<i64> = cluster
                .up()
                .filter_map(|node| Some(node.partition(group)?.offsets().high_watermark))
                .collect();
            watermarks.windows(2).all(|pair| pair[0] == pair[1]).then_some(())
        })
        .await;
    }
}

/// Returns all committed values, from this node's replica.
pub fn read_values(node: &Node, group: ReplicaGroupId) -> Vec<Bytes> {
    read_values_except(node, group, None)
}

/// Like [`read_values`], for a log that has lost the record at one offset.
pub fn read_values_except(node: &Node, group: ReplicaGroupId, lost: Option<i64>) -> Vec<Bytes> {
    let handle = node.partition(group).expect("is hosted");
    let mut offset = handle.offsets().log_start;
    let mut values = Vec::new();
    loop {
        let read =
            handle.read_replica(offset, 1 << 20, Isolation::ReadUncommitted).expect("can be read");
        if read.batches.is_empty() {
            return values;
        }
        for batches in read.batches {
            for record in read_all(batches).expect("valid") {
                offset += i64::from(lost == Some(offset));
                assert_eq!(record.offset, offset, "offsets have no gaps");
                offset += 1;
                values.push(record.value.unwrap_or_default());
            }
        }
    }
}

/// Returns a batch of one record.
pub fn batch(value: &str) -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.push(now_ms(), None, Some(value.as_bytes()), &[]);
    builder.build().expect("builds")
}

/// Builds a single-record batch from an idempotent producer.
pub fn idempotent_batch(producer: i64, epoch: i16, sequence: i32) -> Bytes {
    let mut builder = BatchBuilder::new().producer(producer, epoch, sequence);
    let value = format!("{producer}/{epoch}/{sequence}");
    builder.push(now_ms(), None, Some(value.as_bytes()), &[]);
    builder.build().expect("builds")
}

/// Records need a current timestamp, or retention would delete them.
pub fn now_ms() -> i64 {
    headrace_env::real().clock.now_ms()
}
