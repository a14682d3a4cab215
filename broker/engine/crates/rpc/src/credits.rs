//! The receiver's side of flow control: divides a node's buffer among its data connections.

use std::io;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;

use crate::frame::{kind, write_frame};
use crate::window::INITIAL_BYTES;
use crate::Channel;

/// Both sides of a data connection write at least this often.
pub(crate) const KEEPALIVE: Duration = Duration::from_millis(500);
/// The receiver closes a connection after this many silent intervals, which frees its share.
const MAX_SILENT_INTERVALS: u32 = 60;
/// Enough for 1 GB/s at 30 ms.
pub(crate) const MAX_WINDOW_BYTES: usize = 32 << 20;

/// The payload of a `CREDIT` frame: both numbers as 8 bytes, little endian.
pub(crate) struct Grant {
    /// Payload bytes that the receiver has released since its last grant.
    pub released: usize,
    pub window: usize,
}

impl Grant {
    fn encode(&self) -> Bytes {
        [self.released, self.window].map(|bytes| (bytes as u64).to_le_bytes()).concat().into()
    }

    pub fn decode(mut body: Bytes) -> Option<Grant> {
        (body.len() >= 16).then(|| Grant {
            released: body.get_u64_le() as usize,
            window: (body.get_u64_le() as usize).clamp(1, MAX_WINDOW_BYTES),
        })
    }
}

/// One channel's part of the buffer.
#[derive(Debug)]
pub(crate) struct Pool {
    channel: Channel,
    bytes: usize,
    accounts: AtomicUsize,
}

impl Pool {
    pub fn new(channel: Channel, bytes: usize) -> Arc<Pool> {
        Arc::new(Pool { channel, bytes, accounts: AtomicUsize::new(0) })
    }

    pub fn open_account(self: &Arc<Self>) -> Arc<Account> {
        self.accounts.fetch_add(1, Relaxed);
        let (released, has_read, grant_is_due) = Default::default();
        let window = INITIAL_BYTES.into();
        Arc::new(Account { pool: self.clone(), window, released, has_read, grant_is_due })
    }
}

/// A connection's share of a pool. It lasts until the connection's last credit is dropped.
#[derive(Debug)]
pub(crate) struct Account {
    pool: Arc<Pool>,
    window: AtomicUsize,
    released: AtomicUsize,
    has_read: AtomicBool,
    grant_is_due: Notify,
}

impl Drop for Account {
    fn drop(&mut self) {
        self.pool.accounts.fetch_sub(1, Relaxed);
    }
}

impl Account {
    pub fn credit(self: &Arc<Self>, bytes: usize) -> Credit {
        Credit { account: self.clone(), bytes }
    }

    /// Sends grants until the connection fails.
    pub async fn grant(&self, mut writer: impl AsyncWrite + Unpin) -> io::Result<()> {
        let mut silent_intervals = 0;
        while silent_intervals < MAX_SILENT_INTERVALS {
            if silent_intervals == 0 {
                // A window grows in steps, because other peers may be about to connect.
                let share = self.pool.bytes / self.pool.accounts.load(Relaxed);
                let window = share.min(2 * self.window.load(Relaxed)).clamp(1, MAX_WINDOW_BYTES);
                self.window.store(window, Relaxed);
                let grant = Grant { released: self.released.swap(0, Relaxed), window };
                write_frame(&mut writer, kind::CREDIT, &[grant.encode()]).await?;
            }
            let is_due =
                tokio::time::timeout(KEEPALIVE, self.grant_is_due.notified()).await.is_ok();
            let is_alive = self.has_read.swap(false, Relaxed) || is_due;
            silent_intervals = if is_alive { 0 } else { silent_intervals + 1 };
        }
        Err(io::ErrorKind::TimedOut.into())
    }
}

/// A received frame's part of the buffer. The sender regains it when this is dropped.
#[derive(Debug)]
pub struct Credit {
    account: Arc<Account>,
    bytes: usize,
}

impl Credit {
    pub fn channel(&self) -> Channel {
        self.account.pool.channel
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Credit {
    fn drop(&mut self) {
        let Account { window, released, grant_is_due, .. } = &*self.account;
        if released.fetch_add(self.bytes, Relaxed) + self.bytes > window.load(Relaxed) / 8 {
            grant_is_due.notify_one();
        }
    }
}

/// Reports every read to an account, because one frame can take minutes on a slow link.
pub(crate) struct Observed<'a, R>(pub R, pub &'a Account);

impl<R: AsyncRead + Unpin> AsyncRead for Observed<'_, R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0)
            .poll_read(cx, buffer)
            .map_ok(|()| self.1.has_read.store(true, Relaxed))
    }
}
