//! Measures the first node of each cluster.

use std::io::{Read, Write};
use std::ops::Range;
use std::path::Path;

use headrace_env::{Disk, OpenMode};
use headrace_sim_runtime::network::Host;

use super::heap;
use crate::clients::daily::{self, Table};
use crate::damage::DATA_DIR;
use crate::links::{SOURCE, TARGET};
use crate::machine::{Machine, Stop};
use crate::world::World;

pub type Costs = Vec<(String, u64)>;

const CLUSTERS: [(&str, Range<Host>); 2] = [("source", SOURCE), ("mirror", TARGET)];

/// Returns the bytes that the measured nodes have read and written.
pub fn disk_io(world: &World) -> [u64; 2] {
    CLUSTERS.map(|(_, hosts)| {
        let stats = world.machines[usize::from(hosts.start)].sim.disk.stats();
        stats.read_bytes + stats.written_bytes
    })
}

pub fn daily(world: &mut World, io_before: [u64; 2]) -> Result<Costs, String> {
    let mut costs = Costs::new();
    for (slot, (cluster, hosts)) in CLUSTERS.into_iter().enumerate() {
        let host = usize::from(hosts.start);
        let heap_bytes = in_copy(world, |world| Ok(heap::freed_by(|| world.machines[host].end())))?;
        let machine = &world.machines[host];
        let metrics = machine.node().ok_or("a node has stopped")?.metrics_text();
        let (files, journal_bytes, other_bytes) = disk_usage(machine);
        let figures = [
            ("disk bytes, journal", journal_bytes),
            ("disk bytes, other files", other_bytes),
            ("disk I/O bytes per day", disk_io(world)[slot] - io_before[slot]),
            ("files", files),
            ("files, open", machine.sim.disk.handles() as u64),
            ("heap bytes", heap_bytes),
            ("metric series", metrics.lines().filter(|line| !line.starts_with('#')).count() as u64),
        ];
        costs.extend(figures.map(|(name, cost)| (format!("{cluster}: {name}"), cost)));
    }
    Ok(costs)
}

fn disk_usage(machine: &Machine) -> (u64, u64, u64) {
    let (disk, mut bytes) = (&machine.sim.disk, [0; 2]);
    let files = disk.files(Path::new(DATA_DIR));
    for path in &files {
        let len = disk.open(path, OpenMode::Read).and_then(|file| file.len()).expect("it exists");
        tracing::trace!(target: "files", len, path = %path.display());
        bytes[usize::from(path.iter().any(|part| part == "journal"))] += len;
    }
    (files.len() as u64, bytes[1], bytes[0])
}

/// Also fails unless a new consumer of either cluster reads `table`.
pub fn occasional(world: &mut World, table: &Table) -> Result<Costs, String> {
    let mut costs = Costs::new();
    for (cluster, hosts) in CLUSTERS {
        let host = hosts.start;
        let figures = [
            ("bytes read by a restart", in_copy(world, |world| restart(world, host))?),
            ("bytes to replace a node", in_copy(world, |world| replace(world, host))?),
            ("bytes for a new consumer", in_copy(world, |world| consume(world, hosts, table))?),
        ];
        costs.extend(figures.map(|(name, cost)| (format!("{cluster}: {name}"), cost)));
    }
    Ok(costs)
}

fn restart(world: &mut World, host: Host) -> Result<u64, String> {
    let host = usize::from(host);
    // The scrubber reads continuously, whether or not a node restarts. The daily I/O includes it.
    world.machines[host].disable_scrubbing();
    world.machines[host].stop(Stop::Graceful);
    while world.machines[host].node().is_some() {
        world.step();
    }
    let before = world.machines[host].sim.disk.stats().read_bytes;
    world.wait("a node did not restart", World::unsettled_partition)?;
    // Otherwise the result depends on how much background work precedes the last election.
    world.idle(super::BACKGROUND_MS);
    Ok(world.machines[host].sim.disk.stats().read_bytes - before)
}

fn replace(world: &mut World, host: Host) -> Result<u64, String> {
    let machine = &mut world.machines[usize::from(host)];
    let (old_id, before) = (machine.id(), world.network.received_bytes(host));
    machine.loses_everything = true;
    machine.stop(Stop::Kill);
    world.wait("a node was not replaced", |world| {
        let image = world.machines[usize::from(host)].image();
        let old = image.partitions().find(|partition| partition.replicas.contains(&old_id));
        old.map(|partition| format!("{partition:?}")).or_else(|| world.unsettled_partition())
    })?;
    Ok(world.network.received_bytes(host) - before)
}

fn consume(world: &mut World, hosts: Range<Host>, expected: &Table) -> Result<u64, String> {
    let read = world.request_on("reader", hosts.clone(), daily::read_table);
    let (table, bytes) = world.response(read)?;
    let differs = |key: &&String| table.get(*key) != expected.get(*key);
    match table.keys().chain(expected.keys()).find(differs) {
        Some(key) => Err(format!("the key {key} has a wrong value on the hosts {hosts:?}")),
        None => Ok(bytes),
    }
}

/// Measures in a copy of this process, so that the aging nodes are not disturbed.
fn in_copy(
    world: &mut World,
    measure: impl FnOnce(&mut World) -> Result<u64, String>,
) -> Result<u64, String> {
    let (mut reader, mut writer) = std::io::pipe().map_err(|error| error.to_string())?;
    // SAFETY: a simulation has only one thread.
    let child = unsafe { libc::fork() };
    if child == 0 {
        headrace_sim_runtime::system::renew_time_limit();
        let text = measure(world).map_or_else(|error| error, |cost| cost.to_string());
        drop(writer.write_all(text.as_bytes()));
        // SAFETY: `_exit` has no preconditions.
        unsafe { libc::_exit(0) };
    }
    drop(writer);
    let mut text = String::new();
    reader.read_to_string(&mut text).map_err(|error| error.to_string())?;
    // SAFETY: the status pointer may be null.
    unsafe { libc::waitpid(child, std::ptr::null_mut(), 0) };
    text.parse().map_err(|_| format!("a measurement failed: {text}"))
}
