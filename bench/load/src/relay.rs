//! A TCP proxy that models the delay and bandwidth of the network link into a node.
//!
//! A connection books the link for one quantum at a time, so busy connections take turns and a
//! small message waits for at most one quantum of each. Packets are never lost.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::num::NonZeroU32;
use std::sync::{mpsc, Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use rustix::net::sockopt::set_socket_recv_buffer_size;

const QUANTUM_BYTES: usize = 16 << 10;
/// A thread that wakes late may use this much of the link time that it missed.
const BURST: Duration = Duration::from_millis(5);
/// Reads in transit per connection and direction: at most 8 MiB, like a large TCP window.
const WINDOW_READS: usize = 512;
/// Keeps a backlog in the sender's socket, where it would be on a real network.
const RECEIVE_BUFFER_BYTES: usize = 128 << 10;

#[derive(Args)]
pub struct Options {
    /// The loopback port to listen on.
    #[arg(long)]
    port: u16,
    /// The loopback port to forward to.
    #[arg(long)]
    target_port: u16,
    /// Added round-trip time, half in each direction.
    #[arg(long, default_value_t = 0)]
    round_trip_ms: u64,
    /// Total MB/s of all connections toward the target. Default: unlimited.
    #[arg(long)]
    mb_s: Option<NonZeroU32>,
}

struct Link {
    mb_s: NonZeroU32,
    booked_until: Mutex<Instant>,
}

impl Link {
    /// Books the next free interval for `bytes` and returns its end.
    fn book(&self, bytes: usize) -> Instant {
        let duration = Duration::from_micros(bytes as u64) / self.mb_s.get();
        let mut booked_until = self.booked_until.lock().expect("lock poisoned");
        *booked_until = (*booked_until).max(Instant::now() - BURST) + duration;
        *booked_until
    }
}

/// Forwards connections. Returns only on an error.
pub fn run(options: &Options) -> io::Result<serde_json::Value> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, options.port))?;
    set_socket_recv_buffer_size(&listener, RECEIVE_BUFFER_BYTES)?;
    let delay = Duration::from_millis(options.round_trip_ms) / 2;
    let link = options.mb_s.map(|mb_s| {
        Arc::new(Link {
            mb_s,
            booked_until: Mutex::new(Instant::now()),
        })
    });
    loop {
        let (client, _) = listener.accept()?;
        // While the target is down, its clients see their connections close.
        if let Ok(target) = TcpStream::connect((Ipv4Addr::LOCALHOST, options.target_port)) {
            forward(
                client.try_clone()?,
                target.try_clone()?,
                delay,
                link.clone(),
            )?;
            forward(target, client, delay, None)?;
        }
    }
}

/// Starts the threads for one direction of a connection.
fn forward(
    mut source: TcpStream,
    mut sink: TcpStream,
    delay: Duration,
    link: Option<Arc<Link>>,
) -> io::Result<()> {
    sink.set_nodelay(true)?;
    let (sender, in_transit) = mpsc::sync_channel(WINDOW_READS);
    thread::spawn(move || {
        let mut buffer = [0; QUANTUM_BYTES];
        while let Ok(count @ 1..) = source.read(&mut buffer) {
            if let Some(link) = &link {
                sleep_until(link.book(count));
            }
            let arrival = Instant::now() + delay;
            if sender.send((arrival, buffer[..count].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (arrival, bytes) in in_transit {
            sleep_until(arrival);
            if sink.write_all(&bytes).is_err() {
                break;
            }
        }
        // This also ends the opposite direction. It fails if the socket is already closed.
        let _ = sink.shutdown(Shutdown::Both);
    });
    Ok(())
}

fn sleep_until(deadline: Instant) {
    thread::sleep(deadline.saturating_duration_since(Instant::now()));
}
