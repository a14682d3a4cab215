//! Share coordinators, backed by `__share_group_state`.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{Engine, BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use headrace_cluster::controller::names::SHARE_GROUP_STATE;
use headrace_cluster::image::Image;
use headrace_cluster::{NodeId, PartitionHandle};
use headrace_groups::records::Record;
use headrace_groups::share::{ShareStates, StateKey};
use headrace_wire::marker::Marker;
use headrace_wire::ErrorCode;
use uuid::Uuid;

use crate::machine::{AppendError, Effect, StateMachine, Token, WriteId};
use crate::optimistic::{Change, Optimistic};
use crate::{optimistic, HostSet, ServiceDeps};

const PRUNE_INTERVAL: Duration = Duration::from_secs(1);
/// A log is pruned once it has this many records, plus `PRUNE_RECORDS_PER_KEY` for each share
/// partition. The latter limits the share of writes that are snapshots. A slower log is pruned once
/// it has closed a segment, unless it has only the snapshots.
const PRUNE_RECORDS: i64 = 2_000;
const PRUNE_RECORDS_PER_KEY: i64 = 20;

type Machine = Optimistic<ShareStates>;

/// All share coordinators of this node.
pub struct ShareCoordinators(Arc<HostSet<Machine>>);

/// Returns the key that selects the share coordinator, in Apache Kafka's format.
pub(crate) fn coordinator_key(key: &StateKey) -> String {
    format!("{}:{}:{}", key.group, BASE64_URL_SAFE_NO_PAD.encode(key.topic), key.partition)
}

impl ShareCoordinators {
    pub fn start(deps: ServiceDeps) -> ShareCoordinators {
        let worker = Arc::new(|_, work: Infallible| match work {});
        let hosts = HostSet::start(SHARE_GROUP_STATE, deps, worker);
        headrace_env::spawn_on(&hosts.runtime, prune_logs(Arc::clone(&hosts)));
        ShareCoordinators(hosts)
    }

    pub fn shutdown(&self) {
        self.0.shutdown();
    }

    /// Returns the node for a [`coordinator_key`]; creates the topic on first use.
    pub async fn find(&self, key: &str) -> Result<NodeId, ErrorCode> {
        self.0.topic.find(key).await
    }

    /// Reads or updates a share partition's state, and waits until that is durable.
    pub async fn change<R: Send + 'static>(
        &self,
        key: &StateKey,
        change: impl FnOnce(&mut ShareStates, &StateKey, i64) -> Result<(Vec<Record>, R), ErrorCode>
            + Send
            + 'static,
    ) -> Result<R, ErrorCode> {
        let (jobs, key) = (self.0.jobs_for(&coordinator_key(key))?, key.clone());
        let change =
            move |states: &mut ShareStates, now_ms| optimistic::split(change(states, &key, now_ms));
        optimistic::change(jobs, |change| change, change).await?
    }
}

/// Runs until shutdown. Update records are deltas, so the topic cannot be compacted.
async fn prune_logs(hosts: Arc<HostSet<Machine>>) {
    while !*hosts.stop.borrow() {
        tokio::time::sleep(PRUNE_INTERVAL).await;
        let image = hosts.node.image();
        let partitions = image.topic(SHARE_GROUP_STATE).map_or(&[][..], |topic| &topic.partitions);
        for (index, partition) in (0..).zip(partitions) {
            let Some(log) = hosts.node.partition(partition.group) else { continue };
            if let Err(code) = prune(&hosts, index, &log).await {
                tracing::debug!(partition = index, ?code, "share state was not pruned");
            }
        }
    }
}

/// Writes a snapshot of each share partition, then deletes all records that precede them.
async fn prune(
    hosts: &HostSet<Machine>,
    partition: i32,
    log: &PartitionHandle,
) -> Result<(), ErrorCode> {
    // Read first, so that any share partition that is not listed below starts after this offset.
    let offsets = log.offsets();
    let records = offsets.high_watermark - offsets.log_start;
    let has_closed_segment =
        (offsets.log_start + 1..=offsets.high_watermark).contains(&log.active_segment_offset());
    let (allowed, allowed_per_key) =
        if has_closed_segment { (0, 1) } else { (PRUNE_RECORDS, PRUNE_RECORDS_PER_KEY) };
    if !offsets.is_leader || records <= allowed {
        return Ok(());
    }
    let list = move |states: &mut ShareStates, _| {
        let is_due = records > allowed + allowed_per_key * states.keys().len() as i64;
        (Vec::new(), is_due.then(|| states.keys().cloned().collect::<Vec<_>>()))
    };
    let jobs = hosts.jobs(partition)?;
    let Some(keys) = optimistic::change(jobs.clone(), |change| change, list).await? else {
        return Ok(());
    };
    for key in keys {
        let snapshot = move |states: &mut ShareStates, now_ms| (states.snapshot(&key, now_ms), ());
        optimistic::change(jobs.clone(), |change| change, snapshot).await?;
    }
    log.delete_records(offsets.high_watermark)
        .await
        .map(drop)
        .map_err(|_| ErrorCode::NotCoordinator)
}

impl StateMachine for Machine {
    const KIND: &'static str = "share states";
    type Config = ();
    type Request = Infallible;
    type Response = Infallible;
    type Work = Infallible;
    type Event = Change<ShareStates>;

    fn new((): (), _now_ms: i64) -> Self {
        Optimistic::default()
    }

    fn configure(&mut self, (): ()) {}

    fn load(&mut self, _producer_id: Option<i64>, key: &Bytes, value: Option<&Bytes>) -> bool {
        self.state.load(key, value);
        true
    }

    fn load_marker(&mut self, _marker: &Marker) {}

    fn loaded(&mut self, _now_ms: i64) -> Vec<Effect<Self>> {
        Vec::new()
    }

    fn handle(&mut self, _now_ms: i64, _token: Token, request: Infallible) -> Vec<Effect<Self>> {
        match request {}
    }

    fn handle_event(&mut self, now_ms: i64, change: Self::Event) -> Vec<Effect<Self>> {
        self.apply(now_ms, change)
    }

    fn appended(
        &mut self,
        _now_ms: i64,
        write: WriteId,
        outcome: Result<(), AppendError>,
    ) -> Vec<Effect<Self>> {
        Optimistic::appended(self, write, outcome)
    }

    fn next_tick_ms(&self) -> i64 {
        i64::MAX
    }

    fn tick(&mut self, _now_ms: i64) -> Vec<Effect<Self>> {
        Vec::new()
    }

    fn resign(&mut self, _code: ErrorCode) -> Vec<Effect<Self>> {
        Optimistic::resign(self);
        Vec::new()
    }

    fn config(_image: &Arc<Image>, _clock_is_trusted: bool) {}

    fn topics_deleted(_topics: &[(String, Uuid)]) -> Option<Self::Event> {
        None
    }
}
