//! Lets faults wait for events in the nodes.

use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::sync::Arc;

use headrace_env::sim::SimDisk;
use headrace_env::{Disk, DiskFile, OpenMode, Space};
use headrace_sim_runtime::network::Host;
use headrace_sim_runtime::system::hash;

use crate::plan::{Event, Fault};

/// How the names of marker files begin. Quarantined files count too.
const MARKERS: [&str; 5] = ["cut", "damage", "missing", "lost-log-", "discarding-"];

struct Trigger {
    fault: Fault,
    remaining: u32,
    /// The disk of the fault's node.
    disk: SimDisk,
}

thread_local! {
    static TRIGGERS: RefCell<Vec<Trigger>> = const { RefCell::new(Vec::new()) };
}

/// Makes a fault wait for its event. Without one, it is due at once.
pub fn arm(fault: Fault, disk: &SimDisk) {
    let (remaining, disk) = (fault.on.map_or(0, |(_, nth)| nth), disk.clone());
    TRIGGERS.with_borrow_mut(|triggers| triggers.push(Trigger { fault, remaining, disk }));
}

pub fn disarm() {
    TRIGGERS.with_borrow_mut(Vec::clear);
}

/// Returns the faults whose events have occurred.
pub fn take_due() -> Vec<Fault> {
    TRIGGERS.with_borrow_mut(|triggers| {
        triggers.extract_if(.., |t| t.remaining == 0).map(|trigger| trigger.fault).collect()
    })
}

/// Counts an event for the oldest fault that waits for it.
///
/// Faults are injected between steps, and a step can hold a whole recovery. So a node that is about
/// to die of its own event loses its disk at once, or after a few more operations.
pub fn notify(event: Event, host: Host) {
    TRIGGERS.with_borrow_mut(|triggers| {
        let waits = |trigger: &&mut Trigger| {
            let Fault { on, node, .. } = trigger.fault;
            let is_awaited = on.is_some_and(|(awaited, _)| awaited == event);
            trigger.remaining > 0 && is_awaited && (node == host || !event.is_local())
        };
        let Some(Trigger { fault, remaining, disk }) = triggers.iter_mut().find(waits) else {
            return;
        };
        *remaining -= 1;
        let dies = fault.node == host && fault.kind.ends_at_event();
        if *remaining == 0 && dies && !disk.power_is_off() {
            disk.cut_power_after(hash(fault.seed.into(), "operations") % 6);
        }
    });
}

/// A node's disk, which reports the events of its files.
#[derive(Clone)]
pub struct WatchedDisk(pub SimDisk, pub Host);

impl WatchedDisk {
    fn changed(&self, path: &Path) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        // The witness of a damage marker is part of the same step.
        let is_quarantined = name.contains(".aside") && name != "unrepaired.aside";
        if MARKERS.iter().any(|marker| name.starts_with(marker)) || is_quarantined {
            notify(Event::MarkerWritten, self.1);
        } else if name.ends_with(".log") {
            notify(Event::SegmentRemoved, self.1);
        }
    }
}

impl Disk for WatchedDisk {
    fn handle(&self) -> Arc<dyn Disk> {
        Arc::new(self.clone())
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let is_segment = path.extension().is_some_and(|extension| extension == "log");
        let file = self.0.open(path, mode)?;
        if mode == OpenMode::Create && !is_segment {
            self.changed(path);
        }
        Ok(file)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.0.remove_file(path).map(|()| self.changed(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to).map(|()| self.changed(to))
    }

    fn lock_exclusive(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.0.lock_exclusive(path)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.0.create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.0.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.sync_dir(dir)
    }

    fn exists(&self, path: &Path) -> bool {
        self.0.exists(path)
    }

    fn space_bytes(&self, path: &Path) -> io::Result<Space> {
        self.0.space_bytes(path)
    }

    fn boot_id(&self) -> String {
        self.0.boot_id()
    }
}
