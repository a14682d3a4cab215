//! TCP proxies between test nodes, for simulating network partitions.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use headrace_cluster::{HostPort, NodeId};

use super::ports::free_port;

/// The blocked (sender, receiver) pairs.
type Cuts = Arc<Mutex<BTreeSet<(NodeId, NodeId)>>>;

/// One proxy per node. All nodes start out connected.
#[derive(Clone, Debug, Default)]
pub struct Network {
    cuts: Cuts,
    forwarded: Arc<Mutex<Vec<(NodeId, Bytes)>>>,
}

impl Network {
    /// Starts a proxy for node `to`, which listens at `address`, and returns the proxy's address.
    pub async fn add_proxy(&self, to: NodeId, address: &HostPort) -> HostPort {
        let public = HostPort { host: "127.0.0.1".into(), port: free_port() };
        let listener = TcpListener::bind((&*public.host, public.port)).await.expect("a free port");
        let (network, port) = (self.clone(), address.port);
        tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                tokio::spawn(proxy_connection(caller, port, to, network.clone()));
            }
        });
        public
    }

    /// Stalls all traffic from `from` to `to`, including responses.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.cuts.lock().expect("no panic").insert((from, to));
    }

    /// Returns the Kafka requests that nodes have sent since the last call, with their receivers.
    pub fn take_forwarded(&self) -> Vec<(NodeId, Bytes)> {
        std::mem::take(&mut self.forwarded.lock().expect("no panic"))
    }

    /// A small request is written, and therefore read, in one piece.
    fn record(&self, to: NodeId, mut frames: &[u8]) {
        const FORWARD: u8 = 9;
        while let Some((&[a, b, c, d, ..], rest)) = frames.split_first_chunk::<8>() {
            let len = u32::from_le_bytes([a, b, c, d]) as usize;
            let Some((frame, rest)) = rest.split_at_checked(len) else { return };
            if let [FORWARD, request @ ..] = frame {
                self.forwarded.lock().expect("no panic").push((to, request.to_vec().into()));
            }
            frames = rest;
        }
    }

    pub fn heal(&self) {
        self.cuts.lock().expect("no panic").clear();
    }
}

fn has_node_id(hello: &[u8]) -> bool {
    let text = String::from_utf8_lossy(hello);
    text.split_once("\"node_id\":").is_some_and(|(_, rest)| rest.contains([',', '}']))
}

/// Extracts the node ID from a hello, if the caller has one.
fn caller_id(hello: &[u8]) -> Option<NodeId> {
    let text = String::from_utf8_lossy(hello);
    let (_, rest) = text.split_once("\"node_id\":")?;
    rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

async fn proxy_connection(caller: TcpStream, port: u16, to: NodeId, network: Network) {
    let Ok(server) = TcpStream::connect(("127.0.0.1", port)).await else { return };
    let (mut from_caller, to_caller) = caller.into_split();
    let (from_server, mut to_server) = server.into_split();
    let mut hello = Vec::new();
    // The hello may span several reads.
    while !has_node_id(&hello) {
        match from_caller.read_buf(&mut hello).await {
            Ok(1..) => {}
            _ => return,
        }
    }
    let from = caller_id(&hello).unwrap_or(-1);
    wait_until_connected(&network.cuts, from, to).await;
    if to_server.write_all(&hello).await.is_err() {
        return;
    }
    tokio::select! {
        () = pump(from_caller, to_server, &network, from, to) => {}
        () = pump(from_server, to_caller, &network, to, from) => {}
    }
}

async fn pump(
    mut from: impl AsyncReadExt + Unpin,
    mut to: impl AsyncWriteExt + Unpin,
    network: &Network,
    sender: NodeId,
    receiver: NodeId,
) {
    let mut bytes = vec![0; 64 << 10];
    while let Ok(len @ 1..) = from.read(&mut bytes).await {
        network.record(receiver, &bytes[..len]);
        wait_until_connected(&network.cuts, sender, receiver).await;
        if to.write_all(&bytes[..len]).await.is_err() {
            return;
        }
    }
}

/// Waits until traffic from `from` to `to` is allowed.
async fn wait_until_connected(cuts: &Cuts, from: NodeId, to: NodeId) {
    while cuts.lock().expect("no panic").contains(&(from, to)) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
