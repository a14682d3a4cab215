//! Replaces the C library's clock and entropy for this process.
//!
//! The standard library, Tokio, `rand` and `uuid` then follow simulated time and the seed. That
//! includes timers, hash map order and the branch order of `select!`, so production code needs no
//! hooks for them. Until [`start`] is called, the kernel provides both.

use std::cell::Cell;
use std::future::{poll_fn, Future};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::OnceLock;
use std::time::Duration;

use headrace_env::sim::SimRandom;
use headrace_env::Random;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::{fmt, EnvFilter, Layer, Registry};

/// All clocks start at 2026-01-01, like the wall clock of a `SimEnv`.
const START_MS: u64 = 1_767_225_600_000;
/// Ends a run in which a task spins or blocks, since simulated time then stands still.
const REAL_TIME_LIMIT_S: u32 = 600;

static ELAPSED_MS: AtomicU64 = AtomicU64::new(0);
static RANDOM: OnceLock<Stream> = OnceLock::new();

thread_local! {
    static ENTERED: Cell<Option<Stream>> = const { Cell::new(None) };
}

/// The random numbers of one part of a run, such as a node, a connection or a client. However many
/// of them it draws, the other parts get the same ones.
#[derive(Clone, Copy)]
pub struct Stream(&'static SimRandom);

/// Restores the previous stream when it is dropped.
#[must_use]
pub struct Entered(Option<Stream>);

impl Stream {
    pub fn new(seed: u64) -> Stream {
        // Mix the seed, because the sequences of nearby states would overlap.
        Stream(Box::leak(Box::new(SimRandom::new(SimRandom::new(seed).next_u64()))))
    }

    /// Returns a stream that is seeded from the current one.
    pub fn fork() -> Stream {
        Stream::new(random().next_u64())
    }

    /// Makes this the source of all randomness, including the C library's.
    pub fn enter(self) -> Entered {
        Entered(ENTERED.replace(Some(self)))
    }

    /// Enters this stream whenever `future` is polled.
    pub fn attach<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        let mut future = Box::pin(future);
        poll_fn(move |cx| {
            let _stream = self.enter();
            future.as_mut().poll(cx)
        })
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        ENTERED.set(self.0);
    }
}

/// Returns a random number that depends only on the arguments.
pub fn hash(seed: u64, name: &str) -> u64 {
    name.bytes().fold(seed, |hash, byte| SimRandom::new(hash ^ u64::from(byte)).next_u64())
}

/// Starts the simulation. Must be called before this thread uses entropy.
pub fn start(seed: u64) {
    assert!(RANDOM.set(Stream::new(seed)).is_ok(), "a process runs one simulation");
    renew_time_limit();
    fail_on_panic();
}

pub fn renew_time_limit() {
    // SAFETY: `alarm` has no preconditions.
    unsafe { libc::alarm(REAL_TIME_LIMIT_S) };
}

/// A node survives most panics, but in a simulation each of them is a bug.
fn fail_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        eprintln!("the panic happened at {} ms", now_ms());
        std::process::exit(1);
    }));
}

/// Logs the events that `RUST_LOG` selects, with the simulated time.
pub fn log_layer() -> impl Layer<Registry> + Send + Sync {
    let timer: fn(&mut Writer<'_>) -> std::fmt::Result = |out| write!(out, "{:6}", now_ms());
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("off"));
    let log = fmt::layer().with_timer(timer).with_target(false).with_writer(std::io::stderr);
    log.with_filter(filter)
}

/// Returns the stream that was entered last, or else that of the whole run.
pub fn random() -> &'static SimRandom {
    ENTERED.get().or_else(|| RANDOM.get().copied()).expect("seeded at startup").0
}

/// Returns a random number from `low` to `high`, both inclusive.
pub fn between(low: u64, high: u64) -> u64 {
    low + random().below(high - low + 1)
}

pub fn one_in(chances: u64) -> bool {
    random().below(chances) == 0
}

pub fn pick<T: Clone>(items: &[T]) -> T {
    items[random().below(items.len() as u64) as usize].clone()
}

/// Returns up to `count` items in random order.
pub fn sample<T>(mut items: Vec<T>, count: u64) -> Vec<T> {
    items.sort_by_cached_key(|_| random().next_u64());
    items.truncate(count as usize);
    items
}

pub async fn sleep_between(low_ms: u64, high_ms: u64) {
    tokio::time::sleep(Duration::from_millis(between(low_ms, high_ms))).await;
}

/// Returns the simulated time since the start of the run.
pub fn now_ms() -> u64 {
    ELAPSED_MS.load(Ordering::Relaxed)
}

pub fn advance_ms(by_ms: u64) {
    ELAPSED_MS.fetch_add(by_ms, Ordering::Relaxed);
}

/// Nodes read the wall clock from their `Env`, so all clock IDs can give the same time.
///
/// # Safety
/// `time` must be valid for writes.
#[no_mangle]
unsafe extern "C" fn clock_gettime(id: libc::clockid_t, time: *mut libc::timespec) -> libc::c_int {
    if RANDOM.get().is_none() {
        // SAFETY: guaranteed by the caller.
        return unsafe { libc::syscall(libc::SYS_clock_gettime, id, time) } as libc::c_int;
    }
    let now_ms = (START_MS + now_ms()) as i64;
    // SAFETY: guaranteed by the caller.
    unsafe {
        time.write(libc::timespec { tv_sec: now_ms / 1000, tv_nsec: now_ms % 1000 * 1_000_000 })
    };
    0
}

/// # Safety
/// `buffer` must be valid for `len` bytes of writes.
#[no_mangle]
unsafe extern "C" fn getrandom(buffer: *mut u8, len: usize, flags: libc::c_uint) -> isize {
    if RANDOM.get().is_none() {
        // SAFETY: guaranteed by the caller.
        return unsafe { libc::syscall(libc::SYS_getrandom, buffer, len, flags) } as isize;
    }
    for index in 0..len {
        // SAFETY: guaranteed by the caller.
        unsafe { buffer.add(index).write(random().next_u64() as u8) };
    }
    len as isize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_unaffected_by_the_draws_of_another() {
        let draws = |others: usize| {
            let (_own, other) = (Stream::new(1).enter(), Stream::new(2));
            let first = between(0, 1 << 60);
            let mut task = std::pin::pin!(other.attach(async move { sample(vec![0; others], 0) }));
            assert!(task
                .as_mut()
                .poll(&mut std::task::Context::from_waker(std::task::Waker::noop()))
                .is_ready());
            [first, between(0, 1 << 60)]
        };
        assert_eq!(draws(0), draws(9));
        assert_ne!(draws(0)[0], draws(0)[1]);
    }
}
