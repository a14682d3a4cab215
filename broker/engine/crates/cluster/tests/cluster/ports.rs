//! Ports for nodes that stop and start again.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU16, Ordering};

/// Below the ephemeral range, so that an outgoing connection cannot take a stopped node's port.
/// Also below the ports of `headrace dev` and of the Python tests, which run at the same time.
const FIRST: u16 = 4_000;
const COUNT: u16 = 4_000;

/// Returns an unused port on 127.0.0.1, a different one on each call.
pub fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    // Concurrent test processes start at different offsets.
    let start = (u64::from(std::process::id()) * 97 % u64::from(COUNT)) as u16;
    for _ in 0..COUNT {
        let port = FIRST + (start + NEXT.fetch_add(1, Ordering::Relaxed) % COUNT) % COUNT;
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
    panic!("no free port between {FIRST} and {}", FIRST + COUNT);
}
