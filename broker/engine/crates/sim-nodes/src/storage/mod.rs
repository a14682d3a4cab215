//! A run's bucket: its settings, the operator's commands during the faults, and the audits.

mod admin;
mod expected;
mod restores;

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;

use headrace_env::sim::SimBuckets;
use headrace_sim_runtime::network::Host;
use headrace_sim_runtime::system::{now_ms, one_in, pick, sleep_between};

use crate::bucket::{self, Objects};
use crate::clients::{self, stored, topics, Client, Topic};
use crate::machine::Machine;
use crate::plan::Plan;
use crate::timeline;
use crate::world::{Request, World, RECOVERY_LIMIT_MS};
pub use admin::Admin;
use expected::{Moment, Restored};

const EVICTED: &str = "a read of evicted records";
const TOPIC_RESTORE: &str = "a topic restore";
const AFTER_DISASTER: &str = "a restore after a disaster";
const AFTER_FLUSH: &str = "a restore after a flush";
const ABORTED: &str = "a commit that a restore aborts";
const OLDEST_POINT: &str = "a restore of the oldest restore point";
const RESUMED: &str = "a restore that continues without its request";
const CANCELED: &str = "a canceled restore";
pub const GOALS: [&str; 8] =
    [EVICTED, TOPIC_RESTORE, AFTER_DISASTER, AFTER_FLUSH, ABORTED, OLDEST_POINT, RESUMED, CANCELED];

/// When the last completed flush began.
type Flushed = Arc<AtomicU64>;

pub struct Storage {
    admin: Admin,
    /// The most backups that are written while one waits for its sweep, two more, and the restore
    /// points.
    max_backups: usize,
    flushed: Flushed,
}

/// What the operator does during the faults.
pub struct Commands {
    flushes: Request<()>,
    restore: Request<(Topic, Moment)>,
    disaster: Request<Option<(Objects, Moment)>>,
}

/// What remains to be checked once the source's history is complete.
pub struct Evidence {
    evicted_records: usize,
    topic: (Restored, Moment),
    buckets: Vec<(&'static str, Objects, Moment)>,
}

impl Storage {
    pub fn new(plan: &Plan, machines: &[Machine]) -> Storage {
        let property = |key: &str| plan.properties[key].max(1);
        let waiting =
            2 * property("remote.delete.delay.ms") / property("remote.upload.interval.ms");
        let history_ms = plan.properties.get("remote.backup.retention.ms").copied().unwrap_or(0);
        let points = 2 * history_ms / property("remote.upload.interval.ms");
        let max_backups = 4 + (waiting + points) as usize;
        Storage { admin: Admin::new(machines), max_backups, flushed: Flushed::default() }
    }

    pub fn set_bucket(&self, world: &mut World, hosts: Range<Host>) -> Request<()> {
        let admin = self.admin.clone();
        world.request_on("storage", hosts, |_| async move { admin.set_bucket().await })
    }

    /// Sets the bucket after a delay, and then turns on tiering.
    pub fn enable(&self, world: &mut World, hosts: Range<Host>, delay_ms: u64) -> Request<()> {
        let admin = self.admin.clone();
        world.request_on("storage", hosts, |mut client| async move {
            sleep_between(delay_ms, delay_ms).await;
            admin.set_bucket().await;
            clients::admin::enable_tiering(&mut client).await;
        })
    }

    pub fn start_commands(&self, world: &mut World) -> Commands {
        let state = || (self.admin.clone(), self.flushed.clone());
        let (buckets, flushed) = (world.buckets.clone(), self.flushed.clone());
        let duration_ms = world.plan.duration_ms;
        Commands {
            flushes: world.request("flush", |client| run_flushes(client, state(), duration_ms)),
            restore: world.request("restore", |client| restore_topic(client, state(), duration_ms)),
            disaster: world
                .request("disaster", |client| copy_bucket(client, buckets, flushed, duration_ms)),
        }
    }

    /// Runs after the faults. Leaves a flushed bucket without orphans.
    pub fn audit(&self, world: &mut World, commands: Commands) -> Result<Evidence, String> {
        world.response(commands.flushes)?;
        let (topic, moment) = world.response(commands.restore)?;
        let disaster = world.response(commands.disaster)?;
        let (state, buckets) = ((self.admin.clone(), self.flushed.clone()), world.buckets.clone());
        let task = world.request("final flush", |mut client| async move {
            flush(&client, &state).await;
            let copy = snapshot(&client, &buckets, &state.1);
            let evicted_records = stored::check_lookups(&mut client).await;
            (copy, evicted_records, stored::read_topic(&mut client, restores::COPY, topic).await)
        });
        let (flushed, evicted_records, reads) = world.response(task)?;
        self.await_sweeps(world)?;
        let buckets = [(AFTER_DISASTER, disaster), (AFTER_FLUSH, one_in(2).then_some(flushed))];
        let named = |(name, copy): (_, Option<_>)| copy.map(|(objects, at)| (name, objects, at));
        Ok(Evidence {
            evicted_records,
            topic: (Restored { reads, ..Restored::default() }, moment),
            buckets: buckets.into_iter().filter_map(named).collect(),
        })
    }

    /// Waits until the bucket has exactly the objects that the cluster needs.
    fn await_sweeps(&self, world: &mut World) -> Result<(), String> {
        let deadline_ms = now_ms() + RECOVERY_LIMIT_MS;
        loop {
            let nodes: Vec<_> = world.machines.iter().filter_map(Machine::node).collect();
            let find = |objects: &mut Objects| bucket::orphans(objects, &nodes, self.max_backups);
            let orphans = world.buckets.with_objects(find)?;
            if orphans.is_empty() && !world.buckets.has_late_writes() {
                return Ok(());
            }
            tracing::debug!(count = orphans.len(), first = orphans.first(), "waiting for sweeps");
            if now_ms() >= deadline_ms {
                return Err(format!("{} orphans remain: {:?}", orphans.len(), orphans.first()));
            }
            world.idle(500);
        }
    }
}

impl Evidence {
    /// Checks the restores. The source no longer runs.
    pub fn check(self, source: &World) -> Result<(), String> {
        let reach_if = |is_reached: bool, goal| is_reached.then(|| timeline::reach(goal));
        let (restored, moment) = &self.topic;
        expected::verify(&source.recorder, restored, *moment)
            .map_err(|why| format!("the topic restore is wrong: {why}"))?;
        reach_if(restored.reads.iter().any(|read| !read.records.is_empty()), TOPIC_RESTORE);
        reach_if(self.evicted_records > 0, EVICTED);
        for (name, objects, moment) in self.buckets {
            let aborted = restores::cluster(source, &objects, moment)
                .map_err(|why| format!("{name} is wrong: {why}"))?;
            timeline::reach(name);
            reach_if(aborted > 0, ABORTED);
        }
        Ok(())
    }
}

async fn flush(client: &Client, (admin, flushed): &(Admin, Flushed)) {
    let start = client.recorder.now();
    admin.flush().await;
    flushed.store(start, Ordering::Relaxed);
}

async fn run_flushes(client: Client, state: (Admin, Flushed), duration_ms: u64) {
    let (end_ms, max_pause_ms) = (now_ms() + duration_ms, pick(&[3_000, 30_000]));
    while now_ms() < end_ms {
        sleep_between(0, max_pause_ms.min(end_ms - now_ms())).await;
        flush(&client, &state).await;
    }
}

async fn restore_topic(
    mut client: Client,
    (admin, flushed): (Admin, Flushed),
    duration_ms: u64,
) -> (Topic, Moment) {
    sleep_between(0, duration_ms).await;
    let topic = pick(&[topics()[0], pick(topics())]);
    let flushed = flushed.load(Ordering::Relaxed);
    restores::topic(&mut client, &admin, topic.0).await;
    (topic, Moment { flushed, copied: client.recorder.now() })
}

fn snapshot(client: &Client, buckets: &SimBuckets, flushed: &Flushed) -> (Objects, Moment) {
    let moment = Moment { flushed: flushed.load(Ordering::Relaxed), copied: client.recorder.now() };
    (buckets.with_objects(|objects| objects.clone()), moment)
}

/// Returns what a disaster at a random time would leave, unless that is before the first backup.
async fn copy_bucket(
    client: Client,
    buckets: SimBuckets,
    flushed: Flushed,
    duration_ms: u64,
) -> Option<(Objects, Moment)> {
    sleep_between(0, duration_ms).await;
    let (objects, moment) = snapshot(&client, &buckets, &flushed);
    let has_backup = objects.keys().any(|key| key.contains("/backups/"));
    (has_backup || moment.flushed > 0).then_some((objects, moment))
}
