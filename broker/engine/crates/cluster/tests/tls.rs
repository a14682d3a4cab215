//! Nodes that talk by TLS, and the way there for a cluster that is up.

mod common;

use std::time::Duration;

use common::{batch, free_port, local, Cluster, WAIT};
use headrace_cluster::{ControllerCommand, HostPort, Node, NodeConfig, RpcTls};
use headrace_tls::{Authority, ClientCertificates, Files, MinVersion, Stream, Tls};
use serde_json::{json, Value};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Writes a certificate of a node of `cluster`, with its key and its authority.
fn files(place: &Cluster, authority: &Authority, name: &str, cluster: Option<&str>) -> Files {
    let issued = authority.issue(name, &["127.0.0.1"], cluster).expect("a certificate");
    let write = |kind: &str, text: &str| {
        let file = place.dir.path().join(format!("{name}.{kind}"));
        std::fs::write(&file, text).expect("is written");
        file
    };
    Files {
        certificate: write("crt", &issued.certificate),
        key: write("key", &issued.key),
        ca: Some(write("ca", authority.certificate())),
        min_version: MinVersion::V13,
        client_certificates: ClientCertificates::None,
    }
}

fn start(config: NodeConfig) -> Node {
    Node::start(config, headrace_env::real()).expect("starts")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_changes_to_tls_node_by_node_and_loses_nothing() {
    let authority = Authority::new("one").expect("an authority");
    let mut cluster = Cluster::started(3).await;
    let files =
        [0, 1, 2].map(|at| files(&cluster, &authority, &format!("node-{at}"), Some("blue")));
    let group = cluster.create_topic(0, "t", 1, 3, &[("min.insync.replicas", "2")]).await[0];
    let mut written = 0;
    for step in [RpcTls::Accepted, RpcTls::Preferred, RpcTls::Required] {
        for (at, files) in files.iter().enumerate() {
            cluster.stop(at).await;
            let tls = Some(files.clone());
            let config = NodeConfig { rpc_tls: step, tls, ..cluster.config(at) };
            cluster.nodes[at] = Some(start(config));
            cluster.ready().await;
            cluster.append(group, batch("x")).await;
            written += 1;
            cluster.caught_up(group).await;
        }
    }
    assert_eq!(cluster.read_all(group).await.len(), written);
    // now nobody is heard who speaks plain text
    let mut caller = TcpStream::connect(cluster.seeds[0].to_string()).await.expect("it listens");
    caller.write_all(b"HRR\x01").await.expect("is sent");
    let read = tokio::time::timeout(WAIT, caller.read(&mut [0; 9])).await.expect("an end");
    assert!(matches!(read, Ok(0) | Err(_)), "{read:?}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_another_cluster_s_certificate_stays_outside() {
    let authority = Authority::new("one").expect("an authority");
    let mut cluster = Cluster::new(1, true);
    let secured = |cluster: &Cluster, name: &str, of: &str| NodeConfig {
        rpc_tls: RpcTls::Required,
        tls: Some(files(cluster, &authority, name, Some(of))),
        ..cluster.config(0)
    };
    cluster.nodes[0] = Some(start(secured(&cluster, "member", "blue")));
    cluster.ready().await;
    let join = |name: &str, of: &str| {
        let address = local(free_port());
        start(NodeConfig {
            data_dir: cluster.dir.path().join(name),
            rpc_listen: address.clone(),
            rpc_advertised: address,
            ..secured(&cluster, name, of)
        })
    };
    let stranger = join("stranger", "green");
    let friend = join("friend", "blue");
    friend.wait_ready(WAIT).await.expect("joins");
    let refused = stranger.wait_ready(Duration::from_secs(2)).await;
    let said = refused.expect_err("is no member").to_string();
    assert!(said.contains("green") && said.contains("blue"), "{said}");
    stranger.shutdown().await;
    friend.shutdown().await;
    cluster.stop_all().await;
}

/// A minimal RPC client that can claim any identity.
struct Caller(Stream);

impl Caller {
    const HELLO: u8 = 1;
    const REQUEST: u8 = 6;

    /// Returns `None` if the node closes the connection.
    async fn connect(address: &HostPort, files: &Files, hello: &Value) -> Option<Caller> {
        let tls = Tls::open(files.clone()).expect("valid files");
        let socket = TcpStream::connect(address.to_string()).await.expect("listens");
        let mut caller = Caller(tls.connect(&address.host, socket).await.expect("trusted"));
        caller.0.write_all(b"HRR\x01").await.ok()?;
        caller.exchange(Caller::HELLO, hello).await.map(|_| caller)
    }

    async fn exchange(&mut self, kind: u8, message: &Value) -> Option<Value> {
        let body = [&[kind], message.to_string().as_bytes()].concat();
        let length = u32::try_from(body.len()).expect("small").to_le_bytes();
        let frame = [&length[..], &crc32c::crc32c(&body).to_le_bytes(), &body].concat();
        self.0.write_all(&frame).await.ok()?;
        let mut response = vec![0; self.0.read_u32_le().await.ok()? as usize + 4];
        self.0.read_exact(&mut response).await.ok()?;
        Some(serde_json::from_slice(&response[5..]).expect("JSON"))
    }

    /// Returns how many of the requests that are reserved for members were served.
    async fn served_requests(&mut self) -> usize {
        let command = ControllerCommand::EndPermit { now_ms: 0 };
        let mut served = 0;
        for request in
            [json!("load"), json!({"copy": {"group": 0}}), json!({"controller": command})]
        {
            let response = self.exchange(Caller::REQUEST, &request).await.expect("a response");
            served += usize::from(response.get("not_leader").is_none());
        }
        served
    }
}

fn hello_of(node: &Node) -> Value {
    let (image, id) = (node.image(), node.node_id().expect("joined"));
    let info = image.node(id).expect("registered");
    json!({
        "purpose": "requests", "node_id": id, "node_uuid": info.uuid,
        "cluster_uuid": image.cluster_uuid(), "rpc": info.rpc,
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_marked_node_by_node_and_clients_never_connect() {
    let authority = Authority::new("one").expect("an authority");
    let mut cluster = Cluster::new(3, false);
    let start_with = |cluster: &mut Cluster, at: usize, mark: Option<&str>| {
        let tls = Some(files(cluster, &authority, &format!("node-{at}"), mark));
        let config = NodeConfig { rpc_tls: RpcTls::Required, tls, ..cluster.config(at) };
        cluster.nodes[at] = Some(start(config));
    };
    for at in 0..3 {
        start_with(&mut cluster, at, None);
    }
    cluster.ready().await;
    let group = cluster.create_topic(0, "t", 1, 3, &[("min.insync.replicas", "2")]).await[0];
    // These are valid for the nodes' own address.
    let outsiders = [("app", None), ("other", Some("green"))]
        .map(|(name, mark)| files(&cluster, &authority, name, mark));
    for at in 0..3 {
        cluster.stop(at).await;
        start_with(&mut cluster, at, Some("blue"));
        cluster.ready().await;
        cluster.append(group, batch("x")).await;
        cluster.caught_up(group).await;
        for outsider in &outsiders {
            let hello = hello_of(cluster.node(0));
            assert!(Caller::connect(&cluster.seeds[1], outsider, &hello).await.is_none());
        }
    }
    assert_eq!(cluster.read_all(group).await.len(), 3);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_current_members_are_served() {
    let authority = Authority::new("one").expect("an authority");
    let mut cluster = Cluster::new(1, true);
    let files = files(&cluster, &authority, "node", Some("blue"));
    let config =
        NodeConfig { rpc_tls: RpcTls::Required, tls: Some(files.clone()), ..cluster.config(0) };
    cluster.nodes[0] = Some(start(config.clone()));
    cluster.ready().await;
    let address = local(free_port());
    let second = start(NodeConfig {
        data_dir: cluster.data_dir(1),
        rpc_listen: address.clone(),
        rpc_advertised: address,
        ..config
    });
    second.wait_ready(WAIT).await.expect("joins");
    let (seed, hello) = (cluster.seeds[0].clone(), hello_of(&second));
    for node_id in [Value::Null, json!(0), json!(99)] {
        let mut hello = hello.clone();
        hello["node_id"] = node_id;
        let mut caller = Caller::connect(&seed, &files, &hello).await.expect("may discover");
        assert_eq!(caller.served_requests().await, 0, "{hello}");
    }
    let mut member = Caller::connect(&seed, &files, &hello).await.expect("a member");
    assert_eq!(member.served_requests().await, 3);
    let remove = ControllerCommand::UnregisterNode { node_id: second.node_id().expect("joined") };
    cluster.node(0).controller_request(remove).await.expect("is removed");
    assert_eq!(member.served_requests().await, 0);
    second.shutdown().await;
    cluster.stop_all().await;
}
