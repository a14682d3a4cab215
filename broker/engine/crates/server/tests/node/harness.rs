//! Test nodes and a minimal Kafka client.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::atomic::{AtomicI32, AtomicI64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::{HostPort, Listener, Node, NodeConfig};
use headrace_env::sim::SimBuckets;
use headrace_env::{Clock, Env, OnClose, Socket};
use headrace_server::{ListenerConfig, Server, ServerConfig};
use headrace_sim_runtime::network::ip;
use headrace_sim_runtime::process::Process;
use headrace_sim_runtime::scenario::{self, new_host, start_process};
use headrace_wire::messages::{
    create_topics, fetch, produce, CreateTopicsRequest, FetchRequest, FetchResponse,
    ProduceRequest, ProduceResponse, RequestHeader, ResponseHeader,
};
use headrace_wire::records::{read_all, BatchBuilder, Record};
use headrace_wire::{api, AnyRequest, Message, Reader, Records, Request, Str, Writer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Handle;

use crate::ports::free_port;

/// Generous enough for real nodes on a heavily loaded machine.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// Older records are read from disk.
pub const TAIL_CACHE_BYTES: usize = 64 << 10;

/// A wall clock that a test can set.
pub struct SkewedClock {
    clock: Arc<dyn Clock>,
    ahead_ms: AtomicI64,
}

impl SkewedClock {
    pub fn new(ahead_ms: i64) -> Arc<SkewedClock> {
        Arc::new(SkewedClock { clock: headrace_env::real().clock, ahead_ms: ahead_ms.into() })
    }

    pub fn set(&self, ahead_ms: i64) {
        self.ahead_ms.store(ahead_ms, Ordering::Relaxed);
    }
}

impl Clock for SkewedClock {
    fn now_ms(&self) -> i64 {
        self.clock.now_ms() + self.ahead_ms.load(Ordering::Relaxed)
    }

    fn monotonic_ns(&self) -> u64 {
        self.clock.monotonic_ns()
    }
}

/// Where a node runs.
pub struct Machine {
    env: Env,
    rpc: HostPort,
    kafka_port: u16,
    data_dir: PathBuf,
}

impl Machine {
    fn simulated() -> Machine {
        let host = new_host();
        Machine {
            env: scenario::env(host),
            rpc: HostPort { host: ip(host).to_string(), port: 33145 },
            kafka_port: 9092,
            data_dir: format!("/node-{host}").into(),
        }
    }

    pub fn with_clock(clock: Arc<SkewedClock>) -> Machine {
        let mut machine = Machine::simulated();
        machine.env.clock = clock;
        machine
    }

    pub fn with_buckets(buckets: &SimBuckets) -> Machine {
        let mut machine = Machine::simulated();
        machine.env.buckets = Arc::new(buckets.clone());
        machine
    }

    /// The machine that runs the test, for tests that need real threads.
    pub fn real(env: Env, data_dir: impl AsRef<Path>) -> Machine {
        let rpc = HostPort { host: "127.0.0.1".to_owned(), port: free_port() };
        Machine { env, rpc, kafka_port: free_port(), data_dir: data_dir.as_ref().into() }
    }
}

/// A running node.
pub struct TestBroker {
    pub node: Node,
    pub server: Server,
    pub address: SocketAddr,
    configs: (NodeConfig, ServerConfig),
    env: Env,
    /// `None` on a real machine.
    _process: Option<Rc<Process>>,
}

impl TestBroker {
    pub async fn start() -> TestBroker {
        Self::start_with(ServerConfig::default()).await
    }

    /// Adds the listeners in `config` to the default one, advertised as `outside.example:19092`.
    pub async fn start_with(config: ServerConfig) -> TestBroker {
        Self::start_on(Machine::simulated(), config).await
    }

    pub async fn start_on(machine: Machine, config: ServerConfig) -> TestBroker {
        let seeds = [machine.rpc.clone()];
        Self::start_seed(machine, &seeds, config).await
    }

    /// Starts two nodes of one cluster.
    pub async fn start_pair() -> (TestBroker, TestBroker) {
        Self::start_pair_on([Machine::simulated(), Machine::simulated()]).await
    }

    pub async fn start_pair_on(machines: [Machine; 2]) -> (TestBroker, TestBroker) {
        let seeds = machines.each_ref().map(|machine| machine.rpc.clone());
        let [a, b] = machines.map(|m| Self::start_seed(m, &seeds, ServerConfig::default()));
        tokio::join!(a, b)
    }

    /// Starts three nodes of one cluster, on the hosts 0, 1 and 2.
    pub async fn start_three() -> [TestBroker; 3] {
        Self::start_three_on([(); 3].map(|()| Machine::simulated())).await
    }

    pub async fn start_three_on(machines: [Machine; 3]) -> [TestBroker; 3] {
        let seeds = machines.each_ref().map(|machine| machine.rpc.clone());
        let [a, b, c] = machines.map(|m| Self::start_seed(m, &seeds, ServerConfig::default()));
        tokio::join!(a, b, c).into()
    }

    async fn start_seed(machine: Machine, seeds: &[HostPort], config: ServerConfig) -> TestBroker {
        let Machine { env, rpc, kafka_port, data_dir } = machine;
        let (name, host) = ("internal".to_owned(), rpc.host.clone());
        let inside = Listener { name: name.clone(), host: host.clone(), port: kafka_port };
        let others = config.listeners.iter().map(|other| Listener {
            name: other.name.clone(),
            host: "outside.example".to_owned(),
            port: 19_092,
        });
        let node_config = NodeConfig {
            data_dir,
            rpc_listen: rpc.clone(),
            rpc_advertised: rpc,
            kafka_advertised: [inside].into_iter().chain(others).collect(),
            seeds: seeds.to_vec(),
            shards: 1,
            // A pair may run on real threads, where a busy machine must not cause an election.
            election_timeout_ms: match seeds.len() {
                1 => 200,
                2 => 3_000,
                _ => 900,
            },
            heartbeat_ms: 30,
            journal_bytes: 1 << 20,
            // Tests count the reads of segments, and change their bytes.
            write_buffer_bytes: 0,
            tail_cache_bytes: TAIL_CACHE_BYTES,
            ..NodeConfig::default()
        };
        let mut listeners = vec![ListenerConfig::plaintext(name, host, kafka_port)];
        listeners.extend(config.listeners);
        Self::launch((node_config, ServerConfig { listeners, ..config }), env).await
    }

    async fn launch(configs: (NodeConfig, ServerConfig), env: Env) -> TestBroker {
        let process = env.threads.is_simulated().then(start_process);
        let runtime = process.as_ref().map_or_else(Handle::current, |p| p.handle().clone());
        let node = {
            let _context = runtime.enter();
            Node::start(configs.0.clone(), env.clone()).expect("the node starts")
        };
        node.wait_ready(TIMEOUT).await.expect("a cluster");
        let _context = runtime.enter();
        let server = Server::start(configs.1.clone(), node.clone(), env.clone(), runtime.clone())
            .expect("a free port");
        let address = server.addresses()[0].1;
        TestBroker { node, server, address, configs, env, _process: process }
    }

    /// Restarts a simulated node from its data directory.
    pub async fn restart(self) -> TestBroker {
        self.restart_after(|_, _| {}).await
    }

    /// Like [`Self::restart`], and lets `change` alter the stopped node's machine and data.
    pub async fn restart_after(self, change: impl FnOnce(&mut Env, &Path)) -> TestBroker {
        let (configs, mut env) = (self.configs.clone(), self.env.clone());
        self.stop().await;
        change(&mut env, &configs.0.data_dir);
        Self::launch(configs, env).await
    }

    pub async fn client(&self) -> Client {
        self.client_at(self.address).await
    }

    pub async fn client_at(&self, address: SocketAddr) -> Client {
        let host = address.ip().to_string();
        let stream = self.env.network.connect(&host, address.port(), OnClose::Deliver).await;
        Client { stream: stream.expect("listening") }
    }

    pub async fn stop(self) {
        self.server.shutdown().await;
        self.node.shutdown().await;
    }
}

static NEXT_CORRELATION_ID: AtomicI32 = AtomicI32::new(1);

pub struct Client {
    pub stream: Socket,
}

impl Client {
    /// Sends a request; returns its correlation ID.
    pub async fn send(&mut self, version: i16, request: &dyn AnyRequest) -> i32 {
        let correlation_id = NEXT_CORRELATION_ID.fetch_add(1, Ordering::Relaxed);
        let header = RequestHeader {
            request_api_key: request.key() as i16,
            request_api_version: version,
            correlation_id,
            client_id: Some(Str::from("test")),
        };
        let mut out = Writer::new();
        header
            .encode(&mut out, api::request_header_version(request.key(), version))
            .expect("a header");
        request.encode_body(&mut out, version).expect("a request of this version");
        for chunk in out.into_frame().expect("short") {
            self.stream.write_all(&chunk).await.expect("open");
        }
        correlation_id
    }

    /// Returns the next frame, or `None` when the server closed.
    pub async fn receive_bytes(&mut self) -> Option<Bytes> {
        let read = async {
            let length = self.stream.read_u32().await.ok()?;
            let mut body = vec![0; length as usize];
            self.stream.read_exact(&mut body).await.ok()?;
            Some(Bytes::from(body))
        };
        tokio::time::timeout(TIMEOUT, read).await.expect("a response in time")
    }

    pub async fn receive<Q: Request>(&mut self, version: i16) -> (i32, Q::Response) {
        let frame = self.receive_bytes().await.expect("a response, not a closed connection");
        let mut body = Reader::new(frame);
        let header_version = api::response_header_version(Q::KEY, version);
        let header = ResponseHeader::decode(&mut body, header_version).expect("a header");
        let response = Q::Response::decode(&mut body, version).expect("a response");
        body.finish().expect("nothing follows");
        (header.correlation_id, response)
    }

    pub async fn call<Q: Request>(&mut self, version: i16, request: &Q) -> Q::Response {
        let sent = self.send(version, request).await;
        let (received, response) = self.receive::<Q>(version).await;
        assert_eq!(sent, received);
        response
    }

    pub async fn create_topic(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) {
        self.create_replicated(name, partitions, 1, configs).await;
    }

    pub async fn create_replicated(
        &mut self,
        name: &str,
        partitions: i32,
        replicas: i16,
        configs: &[(&str, &str)],
    ) {
        let configs = configs.iter().map(|&(key, value)| create_topics::CreatableTopicConfig {
            name: Str::from(key),
            value: Some(Str::from(value)),
        });
        let topic = create_topics::CreatableTopic {
            name: Str::from(name),
            num_partitions: partitions,
            replication_factor: replicas,
            configs: configs.collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let response = self.call(5, &request).await;
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
    }

    /// Produces one batch to one partition with acks=all.
    pub async fn produce(&mut self, topic: &str, partition: i32, batch: Bytes) -> Produced {
        let response = self.call(9, &produce_request(topic, partition, batch, -1)).await;
        produced(&response)
    }

    pub async fn fetch(&mut self, topic: &str, offset: i64) -> fetch::PartitionData {
        let response = self.call(11, &fetch_request(topic, 0, offset)).await;
        fetched(response)
    }
}

pub type Produced = produce::PartitionProduceResponse;

pub fn produced(response: &ProduceResponse) -> Produced {
    response.responses[0].partition_responses[0].clone()
}

pub fn fetched(mut response: FetchResponse) -> fetch::PartitionData {
    assert_eq!(response.error_code, 0);
    response.responses.remove(0).partitions.remove(0)
}

pub fn produce_request(topic: &str, index: i32, batch: Bytes, acks: i16) -> ProduceRequest {
    let records = Some(Records::from(batch));
    let partition_data = vec![produce::PartitionProduceData { index, records }];
    let name = Str::from(topic);
    let data = produce::TopicProduceData { name, partition_data, ..Default::default() };
    ProduceRequest { acks, timeout_ms: 10_000, topic_data: vec![data], ..Default::default() }
}

/// Returns a fetch that does not wait.
pub fn fetch_request(topic: &str, partition: i32, fetch_offset: i64) -> FetchRequest {
    let partition = fetch::FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let partitions = vec![partition];
    let topic = fetch::FetchTopic { topic: Str::from(topic), partitions, ..Default::default() };
    FetchRequest { max_bytes: 10 << 20, min_bytes: 1, topics: vec![topic], ..Default::default() }
}

/// Builds a batch with the current timestamp.
pub fn batch(values: &[&str]) -> Bytes {
    batch_at(headrace_env::real().clock.now_ms(), values)
}

/// Returns one batch whose records are a millisecond apart.
pub fn batch_at(start_ms: i64, values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for (value, time) in values.iter().zip(start_ms..) {
        builder.push(time, None, Some(value.as_bytes()), &[]);
    }
    builder.build().expect("records")
}

pub fn records(data: &fetch::PartitionData) -> Vec<Record> {
    let bytes = data.records.clone().unwrap_or_default().into_bytes();
    read_all(bytes).expect("valid records")
}

/// Returns the offsets and values of fetched records.
pub fn values(data: &fetch::PartitionData) -> Vec<(i64, String)> {
    let text = |record: Record| {
        let value = record.value.expect("a value");
        (record.offset, String::from_utf8(value.to_vec()).expect("text"))
    };
    records(data).into_iter().map(text).collect()
}

pub async fn topic_id(client: &mut Client, name: &str) -> uuid::Uuid {
    use headrace_wire::messages::{metadata::MetadataRequestTopic, MetadataRequest};
    let topic = MetadataRequestTopic { name: Some(Str::from(name)), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    client.call(12, &request).await.topics[0].topic_id
}
