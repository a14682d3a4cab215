//! A minimal WASI: arguments, environment variables, clocks and log output.
//!
//! Nothing depends on the host, so a transform behaves the same on every node.

use wasmi::errors::LinkerError;
use wasmi::{Error, Linker};

use super::{read, write, Host, HostCaller, WASI};
use crate::messages::Setup;

/// WASI's ENOSYS.
pub(super) const UNSUPPORTED: i32 = 52;
/// WASI's EBADF.
const BAD_FD: i32 = 8;
const SUCCESS: i32 = 0;
const NANOS_PER_MS: u64 = 1_000_000;
/// Sizes of the `poll_oneoff` subscription and event structs.
const SUBSCRIPTION_BYTES: usize = 48;
const EVENT_BYTES: usize = 32;
/// Maximum buffered length of an unterminated line.
const PARTIAL_MAX: usize = 64 << 10;

/// The implemented imports.
pub(super) const NAMES: &[&str] = &[
    "args_get",
    "args_sizes_get",
    "environ_get",
    "environ_sizes_get",
    "clock_res_get",
    "clock_time_get",
    "fd_write",
    "fd_prestat_get",
    "random_get",
    "sched_yield",
    "poll_oneoff",
    "proc_exit",
];

pub(super) struct System {
    arguments: Vec<String>,
    environment: Vec<String>,
    /// Unterminated lines on stdout and stderr.
    partial: [Vec<u8>; 2],
    /// The simulated monotonic clock, which advances on each read.
    ticks: u64,
    random: u64,
}

impl System {
    pub fn new(setup: &Setup) -> System {
        let outputs = setup.outputs.iter().enumerate();
        let outputs = outputs.map(|(i, topic)| format!("REDPANDA_OUTPUT_TOPIC_{i}={topic}"));
        let user_vars = setup.environment.iter().map(|(name, value)| format!("{name}={value}"));
        let input = format!("REDPANDA_INPUT_TOPIC={}", setup.input);
        System {
            arguments: vec![setup.name.clone()],
            environment: std::iter::once(input).chain(outputs).chain(user_vars).collect(),
            partial: Default::default(),
            ticks: 0,
            random: 0,
        }
    }
}

pub(super) fn link(linker: &mut Linker<Host>) -> Result<(), LinkerError> {
    type Strings = fn(&System) -> &Vec<String>;
    let lists: [(&str, &str, Strings); 2] = [
        ("args_sizes_get", "args_get", |system| &system.arguments),
        ("environ_sizes_get", "environ_get", |system| &system.environment),
    ];
    for (sizes_get, get, select) in lists {
        linker.func_wrap(
            WASI,
            sizes_get,
            move |caller: HostCaller<'_>, count: i32, size: i32| {
                let strings = select(&caller.data().system).clone();
                sizes(caller, &strings, count, size)
            },
        )?;
        linker.func_wrap(WASI, get, move |caller: HostCaller<'_>, list: i32, address: i32| {
            let strings = select(&caller.data().system).clone();
            write_strings(caller, &strings, list, address)
        })?;
    }
    linker.func_wrap(
        WASI,
        "clock_res_get",
        |mut caller: HostCaller<'_>, _: i32, address: i32| {
            write(&mut caller, address, &NANOS_PER_MS.to_le_bytes()).map(|()| SUCCESS)
        },
    )?;
    linker.func_wrap(WASI, "clock_time_get", clock_time_get)?;
    linker.func_wrap(WASI, "fd_write", fd_write)?;
    linker.func_wrap(WASI, "fd_prestat_get", |fd: i32, _: i32| match fd {
        0..=2 => UNSUPPORTED,
        // EBADF ends the module's search for preopened directories.
        _ => BAD_FD,
    })?;
    linker.func_wrap(WASI, "random_get", random_get)?;
    linker.func_wrap(WASI, "sched_yield", || SUCCESS)?;
    linker.func_wrap(WASI, "poll_oneoff", poll_oneoff)?;
    linker.func_wrap(WASI, "proc_exit", |status: i32| -> Result<(), Error> {
        Err(Error::i32_exit(status))
    })?;
    Ok(())
}

fn sizes(
    mut caller: HostCaller<'_>,
    strings: &[String],
    count: i32,
    size: i32,
) -> Result<i32, Error> {
    let bytes: usize = strings.iter().map(|text| text.len() + 1).sum();
    write(&mut caller, count, &(strings.len() as u32).to_le_bytes())?;
    write(&mut caller, size, &(bytes as u32).to_le_bytes())?;
    Ok(SUCCESS)
}

/// Writes consecutive NUL-terminated strings and an array of pointers to them.
fn write_strings(
    mut caller: HostCaller<'_>,
    strings: &[String],
    list: i32,
    address: i32,
) -> Result<i32, Error> {
    let (mut list, mut address) = (list, address);
    for text in strings {
        write(&mut caller, list, &address.to_le_bytes())?;
        write(&mut caller, address, text.as_bytes())?;
        let end = address.wrapping_add(text.len() as i32);
        write(&mut caller, end, &[0])?;
        (list, address) = (list.wrapping_add(4), end.wrapping_add(1));
    }
    Ok(SUCCESS)
}

/// The real-time clock returns the record's timestamp. Other clocks advance on each read, so that
/// busy-wait loops terminate.
fn clock_time_get(
    mut caller: HostCaller<'_>,
    clock: i32,
    _: i64,
    address: i32,
) -> Result<i32, Error> {
    let host = caller.data_mut();
    let time = match clock {
        0 => host.feed.record().map_or(0, |record| record.timestamp_ms.max(0) as u64),
        _ => {
            host.system.ticks += 1;
            host.system.ticks
        }
    };
    write(&mut caller, address, &time.wrapping_mul(NANOS_PER_MS).to_le_bytes())?;
    Ok(SUCCESS)
}

/// Forwards stdout and stderr to the transform's log.
fn fd_write(
    mut caller: HostCaller<'_>,
    fd: i32,
    iovecs: i32,
    count: i32,
    written: i32,
) -> Result<i32, Error> {
    if !(1..=2).contains(&fd) {
        return Ok(UNSUPPORTED);
    }
    let mut text = Vec::new();
    let list = read(&caller, iovecs, count.wrapping_mul(8))?;
    for iovec in list.chunks_exact(8) {
        let [a, b, c, d, length @ ..] = iovec else { continue };
        let length: [u8; 4] = length.try_into().unwrap_or_default();
        let address = i32::from_le_bytes([*a, *b, *c, *d]);
        text.extend(read(&caller, address, i32::from_le_bytes(length))?);
        if text.len() > PARTIAL_MAX {
            // Short write: the module retries with the rest.
            break;
        }
    }
    let size = text.len() as u32;
    let host = caller.data_mut();
    let (is_error, lines) = (fd == 2, host.feed.lines());
    let partial = &mut host.system.partial[usize::from(is_error)];
    partial.extend(text);
    while let Some(end) = partial.iter().position(|byte| *byte == b'\n') {
        let line: Vec<u8> = partial.drain(..=end).collect();
        lines.log(is_error, String::from_utf8_lossy(&line).trim_end());
    }
    partial.truncate(PARTIAL_MAX);
    write(&mut caller, written, &size.to_le_bytes())?;
    Ok(SUCCESS)
}

/// Returns deterministic bytes, suitable for seeding hash tables but not for secrets.
fn random_get(mut caller: HostCaller<'_>, address: i32, length: i32) -> Result<i32, Error> {
    let offset = caller.data().feed.record().map_or(0, |record| record.offset as u64);
    let mut bytes = read(&caller, address, length)?;
    let host = caller.data_mut();
    for chunk in bytes.chunks_mut(8) {
        // SplitMix64
        host.system.random = host.system.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut next = host.system.random ^ offset;
        next = (next ^ (next >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        next = (next ^ (next >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        chunk.copy_from_slice(&(next ^ (next >> 31)).to_le_bytes()[..chunk.len()]);
    }
    write(&mut caller, address, &bytes)?;
    Ok(SUCCESS)
}

/// Sleeps return immediately. File subscriptions are unsupported.
fn poll_oneoff(
    mut caller: HostCaller<'_>,
    subscriptions: i32,
    events: i32,
    count: i32,
    event_count: i32,
) -> Result<i32, Error> {
    let input = read(&caller, subscriptions, count.wrapping_mul(SUBSCRIPTION_BYTES as i32))?;
    let mut out = Vec::with_capacity(input.len());
    for subscription in input.chunks_exact(SUBSCRIPTION_BYTES) {
        let mut event = [0; EVENT_BYTES];
        event[..8].copy_from_slice(&subscription[..8]);
        let kind = subscription[8];
        let error = if kind == 0 { SUCCESS } else { UNSUPPORTED };
        event[8..10].copy_from_slice(&(error as u16).to_le_bytes());
        event[10] = kind;
        out.extend(event);
    }
    write(&mut caller, events, &out)?;
    write(&mut caller, event_count, &(count as u32).to_le_bytes())?;
    Ok(SUCCESS)
}
