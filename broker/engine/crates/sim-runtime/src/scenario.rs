//! Runs a scripted test in a simulation.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::{pin, Pin};
use std::process::Command;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use headrace_env::sim::{SimDisk, SimEnv};
use headrace_env::{Env, Threads};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::network::{Host, SimNetwork};
use crate::process::Process;
use crate::system::{self, between, now_ms};

/// Set in the child process that runs a test.
const CHILD_VARIABLE: &str = "HEADRACE_SIM_CHILD";
const PASSED: &str = "the simulation passed";
const TIME_LIMIT_MS: u64 = 600_000;
const MAX_DISK_LATENCY_MS: u64 = 2;

thread_local! {
    static NETWORK: SimNetwork = SimNetwork::default();
    static STORAGE: SimEnv = SimEnv::new(0);
    static NEXT_HOST: Cell<Host> = const { Cell::new(0) };
    static PROCESSES: RefCell<Vec<Weak<Process>>> = const { RefCell::new(Vec::new()) };
}

/// Runs `test` on simulated time, with the seed `PROPTEST_RNG_SEED`.
///
/// This call must be the whole body of a `#[test]` function. The function runs again in a child
/// process, because a simulation replaces the clock and entropy of its process.
pub fn simulate(test: impl Future<Output = ()>) {
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(0, |seed| seed.parse().expect("a number"));
    match std::env::var_os(CHILD_VARIABLE) {
        Some(_) => run(seed, pin!(test)),
        None => run_child(seed),
    }
}

fn run_child(seed: u64) {
    let thread = std::thread::current();
    let name = thread.name().expect("a test's thread is named after the test");
    let output = Command::new(std::env::current_exe().expect("the test program exists"))
        .args([name, "--exact", "--include-ignored", "--nocapture", "--test-threads=1"])
        .env(CHILD_VARIABLE, "1")
        .output()
        .expect("the test program starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    print!("{text}");
    assert!(
        output.status.success() && text.contains(PASSED),
        "{}; replay it with PROPTEST_RNG_SEED={seed} RUST_LOG=info",
        output.status
    );
}

fn run(seed: u64, mut test: Pin<&mut dyn Future<Output = ()>>) -> ! {
    system::start(seed);
    tracing_subscriber::registry().with(system::log_layer()).init();
    let process = start_process();
    let _context = process.handle().enter();
    // The test is not a task, because Tokio does not let a task drop another process's runtime.
    while test.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
        assert!(now_ms() < TIME_LIMIT_MS, "the test did not finish");
        system::advance_ms(1);
        STORAGE.with(|storage| storage.clock.advance_ms(1));
        NETWORK.with(SimNetwork::step);
        PROCESSES.with_borrow(|processes| {
            for (id, process) in processes.iter().enumerate() {
                let Some(process) = process.upgrade() else { continue };
                tracing::error_span!("process", id).in_scope(|| process.step());
            }
        });
    }
    println!("{PASSED} after {} ms", now_ms());
    std::process::exit(0)
}

/// Starts a process that runs until it is dropped.
pub fn start_process() -> Rc<Process> {
    let process = Rc::new(Process::start());
    PROCESSES.with_borrow_mut(|processes| processes.push(Rc::downgrade(&process)));
    process
}

/// Returns an unused host, counting from 0.
pub fn new_host() -> Host {
    NEXT_HOST.replace(NEXT_HOST.get() + 1)
}

pub fn network() -> SimNetwork {
    NETWORK.with(SimNetwork::clone)
}

/// Returns the disk, which all hosts share.
pub fn disk() -> SimDisk {
    STORAGE.with(|storage| storage.disk.clone())
}

/// Returns the environment for a new process on `host`.
pub fn env(host: Host) -> Env {
    let latency = || Duration::from_millis(between(0, MAX_DISK_LATENCY_MS));
    Env {
        disk: Arc::new(disk()),
        network: network().interface(host),
        threads: Threads::Simulated(Arc::new(latency)),
        // The clock and the random numbers come from the functions that `system` replaces.
        ..headrace_env::real()
    }
}
