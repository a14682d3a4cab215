//! Requests between the control planes of nodes, carried over the internal RPC.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use bytes::{BufMut, Bytes, BytesMut};
use tokio::sync::{mpsc, oneshot};

/// Replaces the API key in frames addressed to the control plane.
const CONTROL_PLANE_KEY: i16 = -2;
const MAX_QUEUED: usize = 1024;

type QueuedRequest = (String, oneshot::Sender<Bytes>);

/// Requests waiting to be handled by this node's control plane.
pub(crate) struct PeerRequests {
    sender: mpsc::Sender<QueuedRequest>,
    receiver: tokio::sync::Mutex<mpsc::Receiver<QueuedRequest>>,
    /// In-flight requests by ID, and the last assigned ID.
    in_flight: Mutex<(HashMap<u64, oneshot::Sender<Bytes>>, u64)>,
    is_served: AtomicBool,
}

impl Default for PeerRequests {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(MAX_QUEUED);
        let is_served = AtomicBool::new(false);
        PeerRequests { sender, receiver: receiver.into(), in_flight: Mutex::default(), is_served }
    }
}

impl PeerRequests {
    pub fn encode(request: &str) -> Bytes {
        let mut frame = BytesMut::with_capacity(2 + request.len());
        frame.put_i16(CONTROL_PLANE_KEY);
        frame.put_slice(request.as_bytes());
        frame.freeze()
    }

    /// Returns the request if the frame is addressed to the control plane.
    pub fn decode(frame: &Bytes) -> Option<String> {
        let (key, request) = frame.split_first_chunk()?;
        let is_control_plane = i16::from_be_bytes(*key) == CONTROL_PLANE_KEY;
        is_control_plane.then(|| String::from_utf8_lossy(request).into_owned())
    }

    /// Enqueues a request and waits for the response.
    pub async fn call(&self, request: String) -> Result<Bytes, String> {
        if !self.is_served.load(Ordering::Relaxed) {
            return Err("the node is not serving control plane requests".to_owned());
        }
        let (reply_tx, reply_rx) = oneshot::channel();
        self.sender
            .try_send((request, reply_tx))
            .map_err(|_| "the node's control plane request queue is full")?;
        reply_rx.await.map_err(|_| "the request was dropped without a response".to_owned())
    }

    /// Returns the next request whose caller is still waiting.
    pub async fn next(&self) -> (u64, String) {
        self.is_served.store(true, Ordering::Relaxed);
        let mut receiver = self.receiver.lock().await;
        loop {
            // The channel never closes, because `self` owns the sender.
            let Some((request, reply_tx)) = receiver.recv().await else {
                return std::future::pending().await;
            };
            if reply_tx.is_closed() {
                continue;
            }
            let mut in_flight = self.in_flight.lock().unwrap_or_else(PoisonError::into_inner);
            let (waiting, next) = &mut *in_flight;
            waiting.retain(|_, reply_tx| !reply_tx.is_closed());
            *next += 1;
            waiting.insert(*next, reply_tx);
            return (*next, request);
        }
    }

    /// Delivers a response, or discards it if the caller is gone.
    pub fn respond(&self, id: u64, response: String) {
        let mut in_flight = self.in_flight.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(waiting) = in_flight.0.remove(&id) {
            let _ = waiting.send(response.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn request_succeeds_once_a_handler_is_running() {
        let requests = std::sync::Arc::new(PeerRequests::default());
        assert!(requests.call("early".to_owned()).await.is_err(), "no handler yet");
        let serving = std::sync::Arc::clone(&requests);
        let served = headrace_env::spawn(async move {
            let (id, request) = serving.next().await;
            serving.respond(id, format!("{request}?"));
        });
        tokio::task::yield_now().await;
        let frame = PeerRequests::encode("who");
        let request = PeerRequests::decode(&frame).expect("control plane frame");
        assert_eq!(requests.call(request).await.as_deref(), Ok(&b"who?"[..]));
        served.await.expect("ran");
        assert_eq!(PeerRequests::decode(&Bytes::from_static(&[0, 3, 0, 12])), None);
    }
}
