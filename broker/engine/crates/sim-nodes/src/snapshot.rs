//! Copies of a data directory, as a volume snapshot makes them.

use std::path::{Path, PathBuf};

use headrace_cluster::image::CONTROLLER_GROUP;
use headrace_cluster::{Node, NodeId};
use headrace_env::sim::SimDisk;
use headrace_env::{Disk, OpenMode, Task};
use headrace_sim_runtime::system::now_ms;

use crate::damage::DATA_DIR;
use crate::machine::{Machine, Stop};
use crate::timeline;

pub const RESTORED: &str = "a restored snapshot";
/// How long a stopped node waits for the others to catch up, before it restarts unchanged.
const PATIENCE_MS: u64 = 8_000;
/// Its last messages may still commit entries for this long.
const IN_FLIGHT_MS: u64 = 2_500;

pub struct Snapshot {
    files: Vec<(PathBuf, Vec<u8>)>,
    directories: Vec<PathBuf>,
}

/// Returns `dir` and the directories below it, parents first.
fn directories(disk: &SimDisk, dir: PathBuf) -> Vec<PathBuf> {
    let files = disk.files(&dir);
    let paths = disk.list(&dir).unwrap_or_default().into_iter().map(|name| dir.join(name));
    let below = paths.filter(|path| !files.contains(path)).flat_map(|path| directories(disk, path));
    std::iter::once(dir.clone()).chain(below).collect()
}

impl Snapshot {
    /// Returns `None` if the disk has a fault.
    pub fn take(disk: &SimDisk) -> Option<Snapshot> {
        let read = |path: PathBuf| {
            let file = disk.open(&path, OpenMode::Read).ok()?;
            Some((path, file.read_vec_at(file.len().ok()? as usize, 0).ok()?))
        };
        let files: Vec<_> =
            disk.files(Path::new(DATA_DIR)).into_iter().map(read).collect::<Option<_>>()?;
        let directories = directories(disk, DATA_DIR.into());
        (!files.is_empty()).then_some(Snapshot { files, directories })
    }

    /// Returns a new disk on which the files are durable.
    pub fn restore(&self) -> SimDisk {
        let disk = SimDisk::new();
        self.directories
            .iter()
            .try_for_each(|dir| disk.create_dir_all(dir))
            .expect("a healthy disk");
        for (path, bytes) in &self.files {
            let file = disk.open(path, OpenMode::Create).expect("a healthy disk");
            file.write_all_at(bytes, 0).and_then(|()| file.sync_data()).expect("a healthy disk");
        }
        let mut directories = self.directories.iter().flat_map(|dir| dir.ancestors());
        directories.try_for_each(|dir| disk.sync_dir(dir)).expect("a healthy disk");
        disk
    }
}

/// Reverts a node to a snapshot as the cluster's only fault: the other voters of every group first
/// get all that the node has acknowledged.
pub struct Restore {
    node: usize,
    snapshot: Snapshot,
    due_ms: u64,
    others_caught_up: Option<Task>,
    is_safe: std::sync::Arc<std::sync::atomic::AtomicBool>,
}

impl Restore {
    pub fn begin(machines: &[Machine], node: usize, due_ms: u64) -> Option<Restore> {
        let snapshot = Snapshot::take(&machines[node].sim.disk)?;
        Some(Restore {
            node,
            snapshot,
            due_ms,
            others_caught_up: None,
            is_safe: Default::default(),
        })
    }

    /// Returns whether the restore is still pending.
    pub fn step(&mut self, machines: &mut [Machine]) -> bool {
        use std::sync::atomic::Ordering::Relaxed;
        if now_ms() < self.due_ms {
            return true;
        }
        let machine = &mut machines[self.node];
        if machine.node().is_some() {
            machine.stop(Stop::Kill);
        }
        machine.stopped_until_ms = machine.stopped_until_ms.max(now_ms() + 100);
        if self.is_safe.load(Relaxed) {
            tracing::warn!("restoring the snapshot of node {}", self.node);
            timeline::reach(RESTORED);
            machine.replace_disk(self.snapshot.restore());
            return false;
        }
        if self.others_caught_up.is_none() && now_ms() >= self.due_ms + IN_FLIGHT_MS {
            let (id, is_safe) = (machine.id(), self.is_safe.clone());
            let observer = machines.iter().find(|m| m.node().is_some_and(Node::is_ready));
            self.others_caught_up = observer.and_then(|observer| {
                observer.spawn(|node| async move {
                    wait_for_other_voters(&node, id).await;
                    is_safe.store(true, Relaxed);
                })
            });
        }
        now_ms() < self.due_ms + PATIENCE_MS
    }
}

/// Waits until each group has two other voters, and all of them have caught up with a leader.
async fn wait_for_other_voters(node: &Node, stopped: NodeId) {
    let (image, since_ms) = (node.image(), node.cluster_time().now_ms);
    for group in image.partitions().map(|p| p.group).chain([CONTROLLER_GROUP]) {
        let mut goal = None;
        while group == CONTROLLER_GROUP || node.image().group(group).is_some() {
            let members = node.progress(group).await.map(|p| p.members).unwrap_or_default();
            goal = goal.or(members.iter().map(|member| member.log_end).max());
            let others = || members.iter().filter(|m| m.voter && m.node != stopped);
            let has_all = |m: &headrace_cluster::PeerProgress| {
                Some(m.log_end) >= goal && m.caught_up_ms >= Some(since_ms)
            };
            if others().count() >= 2 && others().all(has_all) {
                break;
            }
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    }
}
