//! Replaces the C library's clock and entropy for this process.
//!
//! The standard library, Tokio, `rand` and `uuid` then follow simulated time and the seed. That
//! includes timers, hash map order and the branch order of `select!`, so production code needs no
//! hooks for them. Until [`start`] is called, the kernel provides both.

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
static RANDOM: OnceLock<SimRandom> = OnceLock::new();

/// Starts the simulation. Must be called before this thread uses entropy.
pub fn start(seed: u64) {
    // Mix the seed, because the sequences of nearby states would overlap.
    RANDOM.set(SimRandom::new(SimRandom::new(seed).next_u64())).expect("seeded once");
    // SAFETY: `alarm` has no preconditions.
    unsafe { libc::alarm(REAL_TIME_LIMIT_S) };
    fail_on_panic();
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

pub fn random() -> &'static SimRandom {
    RANDOM.get().expect("seeded at startup")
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
