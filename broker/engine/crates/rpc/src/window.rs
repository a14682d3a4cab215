//! The sender's side of flow control: how much more a data connection may carry.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Waker;

use headrace_controller::image::NodeId;

use crate::Channel;

/// The window until the receiver states one.
pub(crate) const INITIAL_BYTES: usize = 2 << 20;

#[derive(Debug)]
pub struct Window {
    limit: AtomicUsize,
    charged: AtomicUsize,
    openings: AtomicUsize,
    waiters: Mutex<Vec<Waker>>,
}

impl Default for Window {
    fn default() -> Self {
        let (charged, openings, waiters) = Default::default();
        Window { limit: INITIAL_BYTES.into(), charged, openings, waiters }
    }
}

impl Window {
    pub fn is_open(&self) -> bool {
        self.charged.load(SeqCst) < self.limit.load(SeqCst)
    }

    /// Counts how often the window has opened. Another sender may have filled it again since.
    pub fn openings(&self) -> usize {
        self.openings.load(SeqCst)
    }

    /// Uses up `bytes`, even if the window is closed.
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        self.charged.fetch_add(bytes, SeqCst);
        Charge { window: Some(self.clone()), bytes }
    }

    pub fn wake_when_open(&self, waker: &Waker) {
        let mut waiters = self.waiters.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_open() {
            waker.wake_by_ref();
        } else if !waiters.iter().any(|waiter| waiter.data() == waker.data()) {
            waiters.push(waker.clone());
        }
    }

    pub fn set_limit(&self, bytes: usize) {
        if self.limit.swap(bytes, SeqCst) < bytes && self.is_open() {
            self.opened();
        }
    }

    fn opened(&self) {
        self.openings.fetch_add(1, SeqCst);
        self.waiters.lock().unwrap_or_else(PoisonError::into_inner).drain(..).for_each(Waker::wake);
    }
}

/// Bytes of a window that are in use until this is dropped.
#[derive(Debug, Default)]
pub struct Charge {
    window: Option<Arc<Window>>,
    bytes: usize,
}

impl Charge {
    /// Adds another charge of the same window.
    pub fn merge(&mut self, mut other: Charge) {
        self.bytes += std::mem::take(&mut other.bytes);
        self.window = self.window.take().or(other.window.take());
    }

    pub(crate) fn release(&mut self, bytes: usize) {
        let Some(window) = &self.window else { return };
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        let (before, limit) = (window.charged.fetch_sub(bytes, SeqCst), window.limit.load(SeqCst));
        if before >= limit && before - bytes < limit {
            window.opened();
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}

/// A peer, a channel and the number of one of its connections.
type ConnectionId = (NodeId, Channel, usize);

/// The windows of all of a node's data connections. They outlive reconnections.
#[derive(Debug)]
pub struct Windows {
    /// Per peer and data channel.
    pub(crate) connections: usize,
    windows: Mutex<BTreeMap<ConnectionId, Arc<Window>>>,
}

impl Default for Windows {
    fn default() -> Self {
        Windows::new(1)
    }
}

impl Windows {
    pub fn new(connections: usize) -> Windows {
        Windows { connections: connections.max(1), windows: Mutex::default() }
    }

    /// Returns the window of the connection that `shard` uses.
    pub fn get(&self, node: NodeId, channel: Channel, shard: usize) -> Arc<Window> {
        let mut windows = self.windows.lock().unwrap_or_else(PoisonError::into_inner);
        windows.entry((node, channel, shard % self.connections)).or_default().clone()
    }
}
