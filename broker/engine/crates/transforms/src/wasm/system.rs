//! What a module sees of an operating system: its name, the user's variables, a clock, a log.
//!
//! Nothing here depends on the machine, so that a record gives the same result wherever it is
//! transformed, and again after a crash.

use wasmi::errors::LinkerError;
use wasmi::{Caller, Error, Linker};

use super::{read, write, Host, SYSTEM};
use crate::messages::Setup;

/// "Not supported", as the system says it.
pub(super) const UNSUPPORTED: i32 = 52;
/// "Bad file descriptor".
const NO_FILE: i32 = 8;
const FINE: i32 = 0;
const NANOS_PER_MS: u64 = 1_000_000;
/// Bytes of a subscription, and of the event that answers it.
const SUBSCRIPTION_BYTES: usize = 48;
const EVENT_BYTES: usize = 32;
/// More is no line any more.
const PARTIAL_MAX: usize = 64 << 10;

/// What is linked here.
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

type Here<'c> = Caller<'c, Host>;

pub(super) struct System {
    arguments: Vec<String>,
    environment: Vec<String>,
    /// What was written without a line's end, to standard output and error.
    partial: [Vec<u8>; 2],
    /// Calls of clocks that only go on.
    ticks: u64,
    random: u64,
}

impl System {
    pub fn new(setup: &Setup) -> System {
        let outputs = setup.outputs.iter().enumerate();
        let outputs = outputs.map(|(i, topic)| format!("REDPANDA_OUTPUT_TOPIC_{i}={topic}"));
        let users = setup.environment.iter().map(|(name, value)| format!("{name}={value}"));
        let input = format!("REDPANDA_INPUT_TOPIC={}", setup.input);
        System {
            arguments: vec![setup.name.clone()],
            environment: std::iter::once(input).chain(outputs).chain(users).collect(),
            partial: Default::default(),
            ticks: 0,
            random: 0,
        }
    }
}

pub(super) fn link(linker: &mut Linker<Host>) -> Result<(), LinkerError> {
    type Texts = fn(&System) -> &Vec<String>;
    let lists: [(&str, &str, Texts); 2] = [
        ("args_sizes_get", "args_get", |system| &system.arguments),
        ("environ_sizes_get", "environ_get", |system| &system.environment),
    ];
    for (sizes_get, get, of) in lists {
        linker.func_wrap(SYSTEM, sizes_get, move |caller: Here<'_>, count: i32, size: i32| {
            let texts = of(&caller.data().system).clone();
            sizes(caller, &texts, count, size)
        })?;
        linker.func_wrap(SYSTEM, get, move |caller: Here<'_>, list: i32, at: i32| {
            let texts = of(&caller.data().system).clone();
            put_texts(caller, &texts, list, at)
        })?;
    }
    linker.func_wrap(SYSTEM, "clock_res_get", |mut caller: Here<'_>, _: i32, at: i32| {
        write(&mut caller, at, &NANOS_PER_MS.to_le_bytes()).map(|()| FINE)
    })?;
    linker.func_wrap(SYSTEM, "clock_time_get", clock_time_get)?;
    linker.func_wrap(SYSTEM, "fd_write", fd_write)?;
    linker.func_wrap(SYSTEM, "fd_prestat_get", |number: i32, _: i32| match number {
        0..=2 => UNSUPPORTED,
        // where the module's library stops looking for folders
        _ => NO_FILE,
    })?;
    linker.func_wrap(SYSTEM, "random_get", random_get)?;
    linker.func_wrap(SYSTEM, "sched_yield", || FINE)?;
    linker.func_wrap(SYSTEM, "poll_oneoff", poll_oneoff)?;
    linker.func_wrap(SYSTEM, "proc_exit", |status: i32| -> Result<(), Error> {
        Err(Error::i32_exit(status))
    })?;
    Ok(())
}

fn sizes(mut caller: Here<'_>, texts: &[String], count: i32, size: i32) -> Result<i32, Error> {
    let bytes: usize = texts.iter().map(|text| text.len() + 1).sum();
    write(&mut caller, count, &(texts.len() as u32).to_le_bytes())?;
    write(&mut caller, size, &(bytes as u32).to_le_bytes())?;
    Ok(FINE)
}

/// Texts one behind the other, each with a zero at its end, and their addresses.
fn put_texts(mut caller: Here<'_>, texts: &[String], list: i32, at: i32) -> Result<i32, Error> {
    let (mut list, mut at) = (list, at);
    for text in texts {
        write(&mut caller, list, &at.to_le_bytes())?;
        write(&mut caller, at, text.as_bytes())?;
        let end = at.wrapping_add(text.len() as i32);
        write(&mut caller, end, &[0])?;
        (list, at) = (list.wrapping_add(4), end.wrapping_add(1));
    }
    Ok(FINE)
}

/// The time is the record's. Other clocks go on with every look, so that a loop that waits ends.
fn clock_time_get(mut caller: Here<'_>, clock: i32, _: i64, at: i32) -> Result<i32, Error> {
    let host = caller.data_mut();
    let time = match clock {
        0 => host.feed.record().map_or(0, |record| record.timestamp_ms.max(0) as u64),
        _ => {
            host.system.ticks += 1;
            host.system.ticks
        }
    };
    write(&mut caller, at, &time.wrapping_mul(NANOS_PER_MS).to_le_bytes())?;
    Ok(FINE)
}

/// Lines for the log, from pieces of memory.
fn fd_write(
    mut caller: Here<'_>,
    number: i32,
    pieces: i32,
    count: i32,
    written: i32,
) -> Result<i32, Error> {
    if !(1..=2).contains(&number) {
        return Ok(UNSUPPORTED);
    }
    let mut text = Vec::new();
    let list = read(&caller, pieces, count.wrapping_mul(8))?;
    for piece in list.chunks_exact(8) {
        let [a, b, c, d, length @ ..] = piece else { continue };
        let length: [u8; 4] = length.try_into().unwrap_or_default();
        let at = i32::from_le_bytes([*a, *b, *c, *d]);
        text.extend(read(&caller, at, i32::from_le_bytes(length))?);
        if text.len() > PARTIAL_MAX {
            // a short write: the module calls again with the rest
            break;
        }
    }
    let size = text.len() as u32;
    let host = caller.data_mut();
    let (is_error, lines) = (number == 2, host.feed.lines());
    let partial = &mut host.system.partial[usize::from(is_error)];
    partial.extend(text);
    while let Some(end) = partial.iter().position(|byte| *byte == b'\n') {
        let line: Vec<u8> = partial.drain(..=end).collect();
        lines.say(is_error, String::from_utf8_lossy(&line).trim_end());
    }
    partial.truncate(PARTIAL_MAX);
    write(&mut caller, written, &size.to_le_bytes())?;
    Ok(FINE)
}

/// Random enough for a hash table; the same for the same record.
fn random_get(mut caller: Here<'_>, at: i32, length: i32) -> Result<i32, Error> {
    let offset = caller.data().feed.record().map_or(0, |record| record.offset as u64);
    let mut bytes = read(&caller, at, length)?;
    let host = caller.data_mut();
    for piece in bytes.chunks_mut(8) {
        // SplitMix64
        host.system.random = host.system.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut next = host.system.random ^ offset;
        next = (next ^ (next >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        next = (next ^ (next >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        piece.copy_from_slice(&(next ^ (next >> 31)).to_le_bytes()[..piece.len()]);
    }
    write(&mut caller, at, &bytes)?;
    Ok(FINE)
}

/// Who sleeps wakes up at once; there are no files to wait for.
fn poll_oneoff(
    mut caller: Here<'_>,
    subscriptions: i32,
    events: i32,
    count: i32,
    happened: i32,
) -> Result<i32, Error> {
    let asked = read(&caller, subscriptions, count.wrapping_mul(SUBSCRIPTION_BYTES as i32))?;
    let mut out = Vec::with_capacity(asked.len());
    for one in asked.chunks_exact(SUBSCRIPTION_BYTES) {
        let mut event = [0; EVENT_BYTES];
        event[..8].copy_from_slice(&one[..8]);
        let kind = one[8];
        let error = if kind == 0 { FINE } else { UNSUPPORTED };
        event[8..10].copy_from_slice(&(error as u16).to_le_bytes());
        event[10] = kind;
        out.extend(event);
    }
    write(&mut caller, events, &out)?;
    write(&mut caller, happened, &(count as u32).to_le_bytes())?;
    Ok(FINE)
}
