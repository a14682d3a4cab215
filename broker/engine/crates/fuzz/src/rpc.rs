//! RPC frames and their payloads. The input is a sequence of frames.
//!
//! It is read once unchanged and once with repaired checksums. Its tail is also checked as the
//! payload of one frame, so that a mutation can resize a payload without correcting its length.

use std::fmt::Debug;
use std::io;
use std::sync::LazyLock;

use bytes::Bytes;
use headrace_cluster::rpc_codec::{
    heartbeat, kind, read_frame, receive_hello, write_frame, Gossip, Hello, Request, Response,
    MAX_FRAME_BYTES, PREFACE,
};
use headrace_cluster::LeaderInfo;
use serde::de::DeserializeOwned;
use serde::Serialize;
use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use crate::{memory, raft};

/// The length and the checksum.
const HEADER_BYTES: usize = 8;
/// The buffer that a frame's claimed length can reserve before its data arrives.
const READ_STEP_BYTES: usize = 1 << 20;
const SENDER: i32 = 3;

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_time().build().expect("a runtime"));

pub fn check(data: &[u8]) {
    check_stream(data);
    let repaired = with_checksums(data);
    check_stream(&repaired);
    let handshake = [PREFACE, &repaired[..]].concat();
    let _ = RUNTIME.block_on(receive_hello(&mut &handshake[..]));
    if let Some([kind, payload @ ..]) = data.get(HEADER_BYTES..) {
        check_payload(*kind, Bytes::copy_from_slice(payload));
    }
}

fn with_checksums(data: &[u8]) -> Vec<u8> {
    let mut repaired = data.to_vec();
    let mut rest = &mut repaired[..];
    while let Some((header, tail)) = rest.split_first_chunk_mut::<HEADER_BYTES>() {
        let len = u32::from_le_bytes([header[0], header[1], header[2], header[3]]);
        let Some((body, tail)) = tail.split_at_mut_checked(len as usize) else { break };
        header[4..].copy_from_slice(&crc32c::crc32c(body).to_le_bytes());
        rest = tail;
    }
    repaired
}

fn check_stream(mut stream: &[u8]) {
    let runtime = &*RUNTIME;
    loop {
        let before = stream;
        // A partly filled buffer doubles once, and both buffers exist during the move.
        let limit = 3 * READ_STEP_BYTES + memory::proportional_to(stream.len());
        let read = || runtime.block_on(read_frame(&mut stream, MAX_FRAME_BYTES));
        let Ok((kind, payload)) = memory::within(limit, read) else { return };
        let consumed = &before[..before.len() - stream.len()];
        assert_eq!(frame(kind, &payload).expect("a received frame can be sent"), consumed);
        check_payload(kind, payload);
    }
}

fn frame(kind: u8, payload: &[u8]) -> io::Result<Vec<u8>> {
    let mut out = Vec::new();
    RUNTIME.block_on(write_frame(&mut out, kind, &[Bytes::copy_from_slice(payload)]))?;
    Ok(out)
}

fn check_payload(kind: u8, payload: Bytes) {
    match kind {
        kind::HELLO | kind::WELCOME => check_json::<Hello>(&payload),
        kind::REQUEST => check_json::<Request>(&payload),
        kind::RESPONSE => check_json::<Response>(&payload),
        kind::RAFT => raft::check(&payload),
        kind::GOSSIP => check_gossip(payload),
        kind::SHARD_HEARTBEAT => {
            if let Ok((shard, shards)) = heartbeat::decode(payload) {
                let encoded = heartbeat::encode(shard, shards).concat();
                assert_eq!(heartbeat::decode(encoded.into()), Ok((shard, shards)));
            }
        }
        _ => {}
    }
}

fn check_json<T: DeserializeOwned + Serialize + PartialEq + Debug>(payload: &[u8]) {
    let limit = memory::proportional_to(payload.len());
    let Ok(message) = memory::within(limit, || serde_json::from_slice::<T>(payload)) else {
        return;
    };
    let encoded = serde_json::to_vec(&message).expect("a decoded message can be encoded");
    let decoded: T = serde_json::from_slice(&encoded).expect("an encoded message is valid");
    assert_eq!(decoded, message);
}

fn check_gossip(payload: Bytes) {
    let limit = memory::proportional_to(payload.len());
    let Ok(mut gossip) = memory::within(limit, || Gossip::decode(payload, SENDER)) else { return };
    // The encoder truncates reasons that are longer than 1 KiB.
    gossip.degraded_reason.take_if(|reason| reason.len() > 1 << 10);
    assert_eq!(Gossip::decode(gossip.encode().concat().into(), SENDER), Ok(gossip));
}

/// Builds a frame from JSON, and panics if the JSON is not a valid `T`.
fn json_seed<T: DeserializeOwned + Serialize>(kind: u8, json: serde_json::Value) -> Vec<u8> {
    let text = json.to_string();
    let message: T = serde_json::from_str(&text).unwrap_or_else(|error| panic!("{json}: {error}"));
    frame(kind, &serde_json::to_vec(&message).expect("valid")).expect("in memory")
}

pub fn seeds() -> Vec<Vec<u8>> {
    let (uuid, address) = (uuid::Uuid::from_u128(7), json!({"host": "node-1", "port": 33145}));
    let hello = json!({"purpose": "link", "node_uuid": uuid, "node_id": 1, "rpc": address});
    let requests = [
        json!("discover"),
        json!({"transfer": {"group": 4, "to": 2}}),
        json!({"entries": {"group": 4, "from": 1, "upto": 9}}),
        json!({"state": {"group": 4}}),
        json!({"compacted_offset": {"group": 4}}),
        json!({"go_alone": {"group": 4, "above_term": 3}}),
        json!({"controller": headrace_cluster::ControllerCommand::UnregisterNode { node_id: 2 }}),
    ];
    let responses = [
        json!({"about": {
            "node_uuid": uuid, "founders": [], "seeds": [address],
            "empty_seed_starts_cluster": true,
        }}),
        json!({"load": {"disk_bytes": 9, "replicas": [{"g": 4, "b": 3, "r": 2, "e": 1}]}}),
        json!({"not_leader": {"leader": 2}}),
        json!({"failed": {"why": "timed out"}}),
    ];
    let gossip = Gossip {
        has_losses: true,
        has_lost_metadata: true,
        leaders: vec![(4, LeaderInfo { leader: SENDER, epoch: 2, in_sync: vec![1, SENDER] })],
        now_ms: Some(1_800_000_000_000),
        degraded_reason: Some("disk full".into()),
        ..Gossip::default()
    };
    let link = [
        (kind::GOSSIP, gossip.encode().concat()),
        (kind::SHARD_HEARTBEAT, heartbeat::encode(1, 4).concat()),
        (kind::RAFT, raft::seeds().swap_remove(0)),
    ];
    let mut seeds = link.map(|(kind, payload)| frame(kind, &payload).expect("in memory")).to_vec();
    seeds.push(seeds.concat());
    seeds.push(json_seed::<Hello>(kind::HELLO, hello));
    seeds.extend(requests.map(|json| json_seed::<Request>(kind::REQUEST, json)));
    seeds.extend(responses.map(|json| json_seed::<Response>(kind::RESPONSE, json)));
    seeds
}
