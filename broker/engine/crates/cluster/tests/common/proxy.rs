//! A network of its own for the nodes of a test: what one says to another can be held back.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use headrace_cluster::{HostPort, NodeId};

use super::ports::free_port;

/// From whom nothing reaches whom.
type Cuts = Arc<Mutex<BTreeSet<(NodeId, NodeId)>>>;

/// Ways to nodes, each by an address of its own. Everybody starts connected.
#[derive(Clone, Debug, Default)]
pub struct Network {
    cuts: Cuts,
    forwarded: Arc<Mutex<Vec<(NodeId, Bytes)>>>,
}

impl Network {
    /// Opens the way to node `to`, which listens at `address`. Returns where others find it.
    pub async fn way_to(&self, to: NodeId, address: &HostPort) -> HostPort {
        let public = HostPort { host: "127.0.0.1".into(), port: free_port() };
        let listener = TcpListener::bind((&*public.host, public.port)).await.expect("a free port");
        let (network, port) = (self.clone(), address.port);
        tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                tokio::spawn(carry(caller, port, to, network.clone()));
            }
        });
        public
    }

    /// Nothing that `from` says reaches `to`; what it answers to calls of `to` does not either.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.cuts.lock().expect("no panic").insert((from, to));
    }

    /// The Kafka requests that nodes have sent since the last call, with their receivers.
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

fn tells_who_calls(hello: &[u8]) -> bool {
    let text = String::from_utf8_lossy(hello);
    text.split_once("\"node_id\":").is_some_and(|(_, rest)| rest.contains([',', '}']))
}

/// Who calls: its hello says so. A node that has no id yet is nobody in particular.
fn caller_id(hello: &[u8]) -> Option<NodeId> {
    let text = String::from_utf8_lossy(hello);
    let (_, rest) = text.split_once("\"node_id\":")?;
    rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

async fn carry(caller: TcpStream, port: u16, to: NodeId, network: Network) {
    let Ok(called) = TcpStream::connect(("127.0.0.1", port)).await else { return };
    let (mut from_caller, to_caller) = caller.into_split();
    let (from_called, mut to_called) = called.into_split();
    let mut hello = Vec::new();
    // It may come in parts.
    while !tells_who_calls(&hello) {
        match from_caller.read_buf(&mut hello).await {
            Ok(1..) => {}
            _ => return,
        }
    }
    let from = caller_id(&hello).unwrap_or(-1);
    held_back(&network.cuts, from, to).await;
    if to_called.write_all(&hello).await.is_err() {
        return;
    }
    tokio::select! {
        () = pump(from_caller, to_called, &network, from, to) => {}
        () = pump(from_called, to_caller, &network, to, from) => {}
    }
}

async fn pump(
    mut from: impl AsyncReadExt + Unpin,
    mut to: impl AsyncWriteExt + Unpin,
    network: &Network,
    speaker: NodeId,
    listener: NodeId,
) {
    let mut bytes = vec![0; 64 << 10];
    while let Ok(len @ 1..) = from.read(&mut bytes).await {
        network.record(listener, &bytes[..len]);
        held_back(&network.cuts, speaker, listener).await;
        if to.write_all(&bytes[..len]).await.is_err() {
            return;
        }
    }
}

/// Returns when there is no cut between them.
async fn held_back(cuts: &Cuts, from: NodeId, to: NodeId) {
    while cuts.lock().expect("no panic").contains(&(from, to)) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
