//! The completion queue: bounded, with an eventfd that asyncio watches.
//!
//! The descriptor becomes readable when the queue is not empty, and one `drain` takes everything.
//! When batched, a call costs about a microsecond and needs neither a thread nor the GIL.

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use crate::errors::{Code, Failure};

/// The limit on requests that are in flight or not yet drained.
pub const MAX_REQUESTS: usize = 16_384;

/// (request ID, succeeded, JSON).
pub type Completion = (u64, bool, String);

pub struct Queue {
    event: OwnedFd,
    done: Mutex<Vec<Completion>>,
    /// Requests submitted and not drained yet: bounds `done`.
    open: AtomicUsize,
    next_id: AtomicU64,
}

impl Queue {
    /// Fails if the process is out of file descriptors.
    pub fn new() -> io::Result<Arc<Queue>> {
        // SAFETY: eventfd takes no pointers; the result is checked before it is used.
        let fd = unsafe { libc::eventfd(0, libc::EFD_NONBLOCK | libc::EFD_CLOEXEC) };
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the call above succeeded, so the descriptor is open and has no other owner.
        let event = unsafe { OwnedFd::from_raw_fd(fd) };
        Ok(Arc::new(Queue {
            event,
            done: Mutex::new(Vec::new()),
            open: AtomicUsize::new(0),
            next_id: AtomicU64::new(1),
        }))
    }

    /// Returns a descriptor that is readable while completions are queued.
    pub fn fileno(&self) -> RawFd {
        self.event.as_raw_fd()
    }

    /// Reserves a slot for a request, or fails with `Busy`.
    pub fn reserve(self: &Arc<Self>) -> Result<Slot, Failure> {
        let in_flight = self.open.fetch_add(1, Ordering::AcqRel);
        if in_flight >= MAX_REQUESTS {
            self.open.fetch_sub(1, Ordering::AcqRel);
            let message = format!("too many engine requests in flight (limit {MAX_REQUESTS})");
            return Err(Failure::new(Code::Busy, message));
        }
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        Ok(Slot { id, queue: self.clone(), completed: false })
    }

    /// Returns all completions, oldest first.
    pub fn drain(&self) -> Vec<Completion> {
        let mut count = 0u64;
        // SAFETY: the buffer has the eight bytes that an eventfd read requires, and the descriptor
        // lives as long as self. EAGAIN is harmless, because the buffer is not used.
        unsafe { libc::read(self.event.as_raw_fd(), (&raw mut count).cast(), 8) };
        let done = std::mem::take(&mut *self.done.lock().unwrap_or_else(PoisonError::into_inner));
        self.open.fetch_sub(done.len(), Ordering::AcqRel);
        done
    }

    fn push(&self, completion: Completion) {
        self.done.lock().unwrap_or_else(PoisonError::into_inner).push(completion);
        let increment = 1u64;
        // SAFETY: writes eight bytes from a live u64 to a descriptor that is open as long as
        // self. It cannot block or overflow: at most MAX_REQUESTS are added between two reads.
        unsafe { libc::write(self.event.as_raw_fd(), (&raw const increment).cast(), 8) };
    }
}

/// A reserved completion. If it is dropped early (on a panic or at shutdown), it completes with an
/// error, so that Python never waits forever.
pub struct Slot {
    id: u64,
    queue: Arc<Queue>,
    completed: bool,
}

impl Slot {
    pub fn id(&self) -> u64 {
        self.id
    }

    pub fn complete(mut self, outcome: Result<String, Failure>) {
        self.completed = true;
        let (ok, json) = match outcome {
            Ok(json) => (true, json),
            Err(failure) => (false, failure.to_json()),
        };
        self.queue.push((self.id, ok, json));
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if !self.completed {
            let failure = if std::thread::panicking() {
                Failure::new(Code::Internal, "the operation failed unexpectedly; see the log")
            } else {
                Failure::new(Code::ShuttingDown, "the node is stopping")
            };
            self.queue.push((self.id, false, failure.to_json()));
        }
    }
}
