//! TLS between nodes, including migration of a running cluster.

use std::time::Duration;

use headrace_cluster::{ControllerCommand, HostPort, Node, NodeConfig, RpcTls};
use headrace_env::{OnClose, Socket};
use headrace_sim_runtime::scenario::{env, simulate};
use headrace_tls::{CertificateAuthority, ClientCertificates, MinVersion, Stream, Tls, TlsFiles};
use serde_json::{json, Value};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::harness::{batch, new_address, start, Cluster, WAIT};

/// Every certificate is valid for the addresses of all nodes.
const HOSTS: [&str; 3] = ["10.0.0.0", "10.0.0.1", "10.0.0.2"];

/// A CA and its directory. Nodes read certificates from the real disk.
struct Authority {
    ca: CertificateAuthority,
    dir: TempDir,
}

impl Authority {
    fn new() -> Authority {
        // Simulations with the same seed draw the same random names.
        let dir = TempDir::with_prefix(std::process::id().to_string()).expect("a directory");
        Authority { ca: CertificateAuthority::new("one").expect("a CA"), dir }
    }

    /// Writes a node certificate for `cluster`, with its key and CA certificate.
    fn issue(&self, name: &str, cluster: Option<&str>) -> TlsFiles {
        let issued = self.ca.issue(name, &HOSTS, cluster).expect("a certificate");
        let write = |kind: &str, text: &str| {
            let file = self.dir.path().join(format!("{name}.{kind}"));
            std::fs::write(&file, text).expect("is written");
            file
        };
        TlsFiles {
            certificate: write("crt", &issued.certificate),
            key: write("key", &issued.key),
            ca: Some(write("ca", self.ca.certificate())),
            node_certificates: None,
            min_version: MinVersion::V13,
            client_certificates: ClientCertificates::None,
        }
    }
}

/// Connects from the host of node 0.
async fn connect(address: &HostPort) -> Socket {
    env(0).network.connect(&address.host, address.port, OnClose::Deliver).await.expect("listens")
}

#[test]
fn rolling_migration_to_tls_loses_no_records() {
    simulate(async {
        let ca = Authority::new();
        let mut cluster = Cluster::started(3).await;
        let files = [0, 1, 2].map(|index| ca.issue(&format!("node-{index}"), Some("blue")));
        let group = cluster.create_topic(0, "t", 1, 3, &[("min.insync.replicas", "2")]).await[0];
        let mut written = 0;
        for mode in [RpcTls::Accepted, RpcTls::Preferred, RpcTls::Required] {
            for (index, files) in files.iter().enumerate() {
                cluster.stop(index).await;
                let tls = Some(files.clone());
                let config = NodeConfig { rpc_tls: mode, tls, ..cluster.config(index) };
                cluster.nodes[index] = Some(start(config));
                cluster.ready().await;
                cluster.append(group, batch("x")).await;
                written += 1;
                cluster.caught_up(group).await;
            }
        }
        assert_eq!(cluster.read_all(group).await.len(), written);
        // Plaintext connections are now rejected.
        let mut caller = connect(&cluster.seeds[0]).await;
        caller.write_all(b"HRR\x01").await.expect("is sent");
        let read = tokio::time::timeout(WAIT, caller.read(&mut [0; 9])).await.expect("closes");
        assert!(matches!(read, Ok(0) | Err(_)), "{read:?}");
        cluster.stop_all().await;
    });
}

#[test]
fn node_with_a_foreign_certificate_cannot_join() {
    simulate(async {
        let ca = Authority::new();
        let mut cluster = Cluster::new(1, true);
        let secured = |cluster: &Cluster, name: &str, cluster_name: &str| NodeConfig {
            rpc_tls: RpcTls::Required,
            tls: Some(ca.issue(name, Some(cluster_name))),
            ..cluster.config(0)
        };
        cluster.nodes[0] = Some(start(secured(&cluster, "member", "blue")));
        cluster.ready().await;
        let join = |name: &str, cluster_name: &str| {
            let address = new_address();
            start(NodeConfig {
                data_dir: cluster.dir.join(name),
                rpc_listen: address.clone(),
                rpc_advertised: address,
                ..secured(&cluster, name, cluster_name)
            })
        };
        let foreign = join("stranger", "green");
        let trusted = join("friend", "blue");
        trusted.wait_ready(WAIT).await.expect("joins");
        let rejected = foreign.wait_ready(Duration::from_secs(2)).await;
        let error = rejected.expect_err("rejected").to_string();
        assert!(error.contains("green") && error.contains("blue"), "{error}");
        foreign.shutdown().await;
        trusted.shutdown().await;
        cluster.stop_all().await;
    });
}

/// A minimal RPC client that can claim any identity.
struct Caller(Stream);

impl Caller {
    const HELLO: u8 = 1;
    const REQUEST: u8 = 6;

    /// Returns `None` if the node closes the connection.
    async fn connect(address: &HostPort, files: &TlsFiles, hello: &Value) -> Option<Caller> {
        let tls = Tls::open(files.clone()).expect("valid files");
        let socket = connect(address).await;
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
        "cluster_uuid": image.cluster_uuid(), "rpc": info.rpc, "incarnation": node.incarnation(),
    })
}

#[test]
fn certificates_are_marked_node_by_node_and_clients_never_connect() {
    simulate(async {
        let ca = Authority::new();
        let mut cluster = Cluster::new(3, false);
        let start_with = |cluster: &mut Cluster, index: usize, mark: Option<&str>| {
            let tls = Some(ca.issue(&format!("node-{index}"), mark));
            let config = NodeConfig { rpc_tls: RpcTls::Required, tls, ..cluster.config(index) };
            cluster.nodes[index] = Some(start(config));
        };
        for index in 0..3 {
            start_with(&mut cluster, index, None);
        }
        cluster.ready().await;
        let group = cluster.create_topic(0, "t", 1, 3, &[("min.insync.replicas", "2")]).await[0];
        // These are valid for the nodes' own address.
        let outsiders =
            [("app", None), ("other", Some("green"))].map(|(name, mark)| ca.issue(name, mark));
        for index in 0..3 {
            cluster.stop(index).await;
            start_with(&mut cluster, index, Some("blue"));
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
    });
}

#[test]
fn only_current_members_are_served() {
    simulate(async {
        let ca = Authority::new();
        let mut cluster = Cluster::new(1, true);
        let files = ca.issue("node", Some("blue"));
        let config =
            NodeConfig { rpc_tls: RpcTls::Required, tls: Some(files.clone()), ..cluster.config(0) };
        cluster.nodes[0] = Some(start(config.clone()));
        cluster.ready().await;
        let address = new_address();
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
        let remove =
            ControllerCommand::UnregisterNode { node_id: second.node_id().expect("joined") };
        cluster.node(0).controller_request(remove).await.expect("is removed");
        assert_eq!(member.served_requests().await, 0);
        second.shutdown().await;
        cluster.stop_all().await;
    });
}

#[test]
fn only_listed_keys_connect_and_the_list_is_reloaded() {
    simulate(async {
        let ca = Authority::new();
        let mut cluster = Cluster::new(1, true);
        let list = ca.dir.path().join("nodes.crt");
        let own = TlsFiles { node_certificates: Some(list.clone()), ..ca.issue("a", Some("blue")) };
        // Neither a node's names nor its mark make a certificate a node's.
        let callers = [ca.issue("unmarked", None), ca.issue("marked", Some("blue"))];
        std::fs::copy(&own.certificate, &list).expect("is copied");
        let config = NodeConfig { rpc_tls: RpcTls::Required, tls: Some(own), ..cluster.config(0) };
        cluster.nodes[0] = Some(start(config));
        cluster.ready().await;
        let hello = hello_of(cluster.node(0));
        for listed in &callers {
            std::fs::copy(&listed.certificate, &list).expect("is copied");
            tokio::time::sleep(Duration::from_secs(11)).await;
            for files in &callers {
                let caller = Caller::connect(&cluster.seeds[0], files, &hello).await;
                assert_eq!(caller.is_some(), files == listed, "{files:?}");
            }
        }
        cluster.stop_all().await;
    });
}
