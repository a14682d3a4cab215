//! The storage of a simulated cloud volume: one FUSE file in memory, for a loop device.
//!
//! Operations overlap, and each completes a fixed time after both rate limits have admitted it.
//! There is no write cache, so a completed write needs no flush.

use std::io;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::{mpsc, Mutex};
use std::time::{Duration, Instant, UNIX_EPOCH};

use clap::Args;
use fuser::{
    Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, INodeNo, KernelConfig,
    LockOwner, OpenFlags, ReplyAttr, ReplyData, ReplyOpen, ReplyWrite, Request, Session,
    WriteFlags,
};

/// Amazon EBS counts a larger request as several operations.
const OPERATION_BYTES: usize = 256 << 10;
/// An idle volume saves up this much of its rates.
const BURST: Duration = Duration::from_millis(10);
/// Exceeds the queue depth of a loop device, so that FUSE holds no request back.
const MAX_IN_FLIGHT: u16 = 1024;

#[derive(Args)]
pub struct Options {
    /// An existing file to mount over.
    #[arg(long)]
    file: PathBuf,
    /// Size in MiB. All of it is allocated at the start.
    #[arg(long)]
    mib: usize,
    /// The time that each read or write takes.
    #[arg(long)]
    latency_ms: u64,
    /// Maximum operations per second.
    #[arg(long)]
    iops: NonZeroU64,
    /// Maximum MiB per second, for reads and writes together.
    #[arg(long)]
    mib_s: NonZeroU64,
}

/// A token bucket.
struct Limit {
    per_second: f64,
    /// When the amounts admitted so far are paid for.
    paid: Instant,
}

impl Limit {
    /// Returns when `amount` is admitted.
    fn admit(&mut self, now: Instant, amount: usize) -> Instant {
        let cost = Duration::from_secs_f64(amount as f64 / self.per_second);
        self.paid = self.paid.max(now - BURST) + cost;
        self.paid.max(now)
    }
}

struct State {
    data: Vec<u8>,
    operations: Limit,
    bandwidth: Limit,
}

enum Completion {
    Read(ReplyData, Vec<u8>),
    Write(ReplyWrite, u32),
}

struct Volume {
    size: u64,
    latency: Duration,
    state: Mutex<State>,
    completions: mpsc::Sender<(Instant, Completion)>,
}

impl Volume {
    /// Applies an operation to the part of its range that exists, and delays its reply.
    fn submit(&self, offset: u64, len: usize, apply: impl FnOnce(&mut [u8]) -> Completion) {
        let clamp = |position: u64| position.min(self.size) as usize;
        let range = clamp(offset)..clamp(offset + len as u64);
        let (now, mut state) = (Instant::now(), self.state.lock().expect("lock poisoned"));
        let admitted = Instant::max(
            state.operations.admit(now, len.div_ceil(OPERATION_BYTES)),
            state.bandwidth.admit(now, len),
        );
        let completion = apply(&mut state.data[range]);
        self.completions
            .send((admitted + self.latency, completion))
            .expect("the completion thread has exited");
    }
}

/// Sends each reply when it is due. Due times never decrease, so a queue is enough.
fn complete(completions: mpsc::Receiver<(Instant, Completion)>) {
    // By default, the kernel extends each sleep by up to 50 µs.
    let _ = rustix::thread::set_current_timer_slack(NonZeroU64::new(1));
    for (due, completion) in completions {
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        match completion {
            Completion::Read(reply, data) => reply.data(&data),
            Completion::Write(reply, 0) => reply.error(Errno::ENOSPC),
            Completion::Write(reply, len) => reply.written(len),
        }
    }
}

impl Filesystem for Volume {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        config
            .set_max_background(MAX_IN_FLIGHT)
            .map(drop)
            .map_err(|_| io::Error::other("cannot set the FUSE queue depth"))
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let attributes = FileAttr {
            ino,
            size: self.size,
            blocks: self.size / 512,
            atime: UNIX_EPOCH,
            mtime: UNIX_EPOCH,
            ctime: UNIX_EPOCH,
            crtime: UNIX_EPOCH,
            kind: FileType::RegularFile,
            perm: 0o600,
            nlink: 1,
            uid: 0,
            gid: 0,
            rdev: 0,
            blksize: 4096,
            flags: 0,
        };
        reply.attr(&Duration::from_secs(3600), &attributes);
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        let flags = FopenFlags::FOPEN_DIRECT_IO | FopenFlags::FOPEN_PARALLEL_DIRECT_WRITES;
        reply.opened(FileHandle(0), flags);
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        self.submit(offset, size as usize, |stored| {
            Completion::Read(reply, stored.to_vec())
        });
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        self.submit(offset, data.len(), |stored| {
            stored.copy_from_slice(&data[..stored.len()]);
            Completion::Write(reply, stored.len() as u32)
        });
    }
}

/// Mounts the file, prints `ready`, and serves it until it is unmounted.
pub fn run(options: &Options) -> io::Result<serde_json::Value> {
    let limit = |per_second: u64| Limit {
        per_second: per_second as f64,
        paid: Instant::now(),
    };
    // Not zeros, which would leave the page faults to the measurement.
    let data = vec![0xff; options.mib << 20];
    let (completions, receiver) = mpsc::channel();
    let volume = Volume {
        size: data.len() as u64,
        latency: Duration::from_millis(options.latency_ms),
        state: Mutex::new(State {
            data,
            operations: limit(options.iops.get()),
            bandwidth: limit(options.mib_s.get() << 20),
        }),
        completions,
    };
    std::thread::spawn(|| complete(receiver));
    let session = Session::new(volume, &options.file, &fuser::Config::default())?;
    println!("ready");
    session.run()?;
    Ok(serde_json::json!({}))
}
