//! The bounded send queue of one of a link's connections.

use std::collections::VecDeque;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use headrace_tls::Stream;
use tokio::io::WriteHalf;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::credits::{KEEPALIVE, MAX_WINDOW_BYTES};
use crate::frame::{kind, FrameBatch};
use crate::window::Charge;
use crate::{Channel, Counters};

/// Further frames are dropped. Windows keep appends well below this.
const MAX_BYTES: usize = 2 * MAX_WINDOW_BYTES;
/// The memory that a frame takes besides its payload.
const FRAME_OVERHEAD_BYTES: usize = 256;
/// Queued frames are batched into writes of about this size.
const WRITE_BATCH_BYTES: usize = 256 << 10;
/// Up to this size, writing costs the caller about as much as waking the connection's task.
const INLINE_BYTES: usize = 16 << 10;
/// Rate limit for logging oversized frames.
const OVERSIZE_LOG_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct Frame {
    pub kind: u8,
    pub parts: Vec<Bytes>,
    pub charge: Charge,
}

impl Frame {
    fn len(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum()
    }
}

#[derive(Default)]
struct Queue {
    /// A data connection takes frames only while the peer is known to support it.
    is_enabled: bool,
    frames: VecDeque<Frame>,
    bytes: usize,
    /// Covers the frames that were written and that the receiver has not released.
    unreleased: Charge,
}

struct Writer {
    stream: WriteHalf<Stream>,
    unwritten: FrameBatch,
    oversize_logged_at: Option<Instant>,
}

pub(crate) struct Outlet {
    pub channel: Channel,
    counters: Counters,
    queue: Mutex<Queue>,
    writer: tokio::sync::Mutex<Option<Writer>>,
    wakeup: Notify,
}

impl Outlet {
    pub fn new(channel: Channel, counters: Counters) -> Outlet {
        let (queue, writer, wakeup) = Default::default();
        Outlet { channel, counters, queue, writer, wakeup }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn enable(&self) {
        self.queue().is_enabled = true;
    }

    /// Sends a frame without blocking, or returns it if this data connection is not enabled.
    pub fn send(&self, frame: Frame) -> Option<Frame> {
        let mut queue = self.queue();
        if self.channel != Channel::Control && !queue.is_enabled {
            return Some(frame);
        }
        // The last frame may exceed the limit; otherwise large frames could starve.
        if queue.bytes >= MAX_BYTES {
            self.count_dropped(&frame);
            return None;
        }
        queue.bytes += FRAME_OVERHEAD_BYTES + frame.len();
        queue.frames.push_back(frame);
        let is_small = queue.bytes <= INLINE_BYTES;
        drop(queue);
        if !(is_small && self.write_inline()) {
            self.wakeup.notify_one();
        }
        None
    }

    /// Returns whether the socket has taken all queued frames.
    fn write_inline(&self) -> bool {
        let Ok(mut writer) = self.writer.try_lock() else { return false };
        let Some(writer) = writer.as_mut().filter(|w| w.unwritten.len() == 0) else { return false };
        self.dequeue(writer) && writer.unwritten.try_write_to(&mut writer.stream)
    }

    /// Moves frames to the writer. Returns whether the queue is empty.
    fn dequeue(&self, writer: &mut Writer) -> bool {
        while writer.unwritten.len() < WRITE_BATCH_BYTES {
            let mut queue = self.queue();
            let Some(frame) = queue.frames.pop_front() else { return true };
            queue.bytes -= FRAME_OVERHEAD_BYTES + frame.len();
            drop(queue);
            match writer.unwritten.push(frame.kind, &frame.parts) {
                Ok(bytes) => {
                    self.counters.sent_bytes.inc_by(bytes as u64);
                    if self.channel != Channel::Control {
                        self.queue().unreleased.merge(frame.charge);
                    }
                }
                // Keep the link up for other partitions' frames.
                Err(error) => {
                    self.count_dropped(&frame);
                    writer.log_oversized(&error);
                }
            }
        }
        false
    }

    fn count_dropped(&self, frame: &Frame) {
        self.counters.dropped_frames.inc();
        self.counters.dropped_bytes.inc_by(frame.len() as u64);
    }

    pub fn release(&self, bytes: usize) {
        self.queue().unreleased.release(bytes);
    }

    pub async fn first_frame(&self) {
        while self.queue().frames.is_empty() {
            self.wakeup.notified().await;
        }
    }

    /// Writes frames until the connection fails.
    pub async fn run(&self, stream: WriteHalf<Stream>) -> io::Result<()> {
        let writer = Writer { stream, unwritten: FrameBatch::default(), oversize_logged_at: None };
        *self.writer.lock().await = Some(writer);
        let mut keepalive = tokio::time::interval(KEEPALIVE);
        keepalive.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            if let Some(writer) = &mut *self.writer.lock().await {
                let is_empty = self.dequeue(writer);
                std::mem::take(&mut writer.unwritten).write_to(&mut writer.stream).await?;
                if !is_empty {
                    continue;
                }
            }
            tokio::select! {
                biased;
                () = self.wakeup.notified() => {}
                _ = keepalive.tick(), if self.channel != Channel::Control => {
                    let (parts, charge) = Default::default();
                    self.send(Frame { kind: kind::RAFT, parts, charge });
                }
            }
        }
    }

    /// Closes the connection, drops its frames and releases their charges.
    pub async fn reset(&self) {
        *self.writer.lock().await = None;
        let queue = std::mem::take(&mut *self.queue());
        queue.frames.iter().for_each(|frame| self.count_dropped(frame));
    }
}

impl Writer {
    fn log_oversized(&mut self, error: &io::Error) {
        if self.oversize_logged_at.is_none_or(|logged| logged.elapsed() > OVERSIZE_LOG_INTERVAL) {
            self.oversize_logged_at = Some(Instant::now());
            tracing::error!(
                %error,
                "a partition cannot be replicated: its log has a batch that is too large"
            );
        }
    }
}
