//! The controller's leader keeps the cluster even: it empties nodes that leave, lets them go, and
//! moves replicas to where there is less (`controller/balance.rs` says which).
//!
//! It begins only after the cluster has been whole for a while, and not while somebody restarts
//! nodes; a node that leaves is emptied in any case. A few partitions move at a time, at a limited
//! rate (`partition.move.max.bytes.per.second`).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::controller;
use super::inner::Inner;
use crate::controller::balance::{plan, plan_for, plan_internal_topics, Aim, Facts, Size};
use crate::controller::command::Reassignment;
use crate::controller::lists::Weight;
use crate::controller::{internal_topics, ControllerCommand};
use crate::image::{Image, NodeId, Partition, RaftGroupId, CONTROLLER_GROUP};
use crate::rpc::hello::Purpose;
use crate::rpc::messages::{Request, Response};

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Partitions that move at a time.
const MAX_MOVING: usize = 16;
/// How long all must be well before anything moves for the sake of balance.
const CALM_FOR: Duration = Duration::from_secs(30);
/// A shorter trouble than this does not count: a replica that has just moved may lag for a moment.
const TROUBLE_FOR: Duration = Duration::from_secs(5);
/// How old the balancer's knowledge of sizes may be.
const SIZES_EVERY: Duration = Duration::from_secs(30);
const ASK_TIMEOUT: Duration = Duration::from_secs(5);

/// What a node holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// The size of its disk.
    pub disk_bytes: u64,
    /// What is free of it.
    #[serde(default)]
    pub free_bytes: u64,
    /// Its replicas.
    pub replicas: Vec<Held>,
}

/// A replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    /// Its group.
    #[serde(rename = "g")]
    pub group: RaftGroupId,
    /// Its size.
    #[serde(rename = "b")]
    pub bytes: u64,
    /// The offsets from its first record to its last.
    #[serde(rename = "r")]
    pub records: i64,
    /// The offset after its last record.
    #[serde(rename = "e")]
    pub end: i64,
}

/// What this node holds.
pub(super) async fn own_load(inner: &Arc<Inner>) -> Load {
    let (disk, dir) = (inner.env.disk.clone(), inner.config.data_dir.clone());
    let space = tokio::task::spawn_blocking(move || disk.space_bytes(&dir)).await;
    let held = |handle: crate::shard::PartitionHandle| {
        let offsets = handle.offsets();
        let (group, bytes) = (handle.group(), handle.size_bytes());
        Held { group, bytes, records: offsets.log_end - offsets.log_start, end: offsets.log_end }
    };
    let space = space.ok().and_then(Result::ok);
    let (disk_bytes, free_bytes) = space.map_or((0, 0), |space| (space.total, space.usable));
    Load { disk_bytes, free_bytes, replicas: inner.handles().into_iter().map(held).collect() }
}

/// What each living node holds; one that gives no answer is missing.
pub(super) async fn loads(inner: &Arc<Inner>, image: &Image) -> BTreeMap<NodeId, Load> {
    let me = inner.identity().node_id;
    let mut asked = tokio::task::JoinSet::new();
    for id in image.nodes().map(|node| node.id).filter(|&id| inner.is_alive(id)) {
        let inner = inner.clone();
        asked.spawn(async move {
            if Some(id) == me {
                return Some((id, own_load(&inner).await));
            }
            let (address, hello) = (inner.node_address(id)?, inner.hello(Purpose::Requests));
            let answer = inner.client.request(&address, &hello, &Request::Load, ASK_TIMEOUT).await;
            match answer {
                Ok(Response::Load(load)) => Some((id, *load)),
                _ => None,
            }
        });
    }
    asked.join_all().await.into_iter().flatten().collect()
}

/// What is known of partitions' sizes, and since when.
#[derive(Clone, Debug, Default)]
pub struct Sizes {
    looked: Option<Instant>,
    by_group: HashMap<RaftGroupId, Size>,
    stored: HashMap<RaftGroupId, u64>,
    ends: HashMap<RaftGroupId, i64>,
    disks: BTreeMap<NodeId, u64>,
    free: BTreeMap<NodeId, u64>,
}

impl Sizes {
    /// What a partition weighs; nothing, where no node has said so.
    pub fn weight(&self, group: RaftGroupId) -> Weight {
        let size = self.by_group.get(&group).copied().unwrap_or_default();
        let stored_bytes = self.stored.get(&group).copied().unwrap_or_default();
        Weight { bytes: size.bytes, stored_bytes, bytes_per_second: size.bytes_per_second }
    }

    /// The size of a node's disk, and what is free of it; none: it did not answer.
    pub fn disk(&self, node: NodeId) -> Option<(u64, u64)> {
        Some((*self.disks.get(&node)?, *self.free.get(&node)?))
    }

    /// Whether they were asked for `within` this time.
    pub fn is_fresh(&self, within: Duration) -> bool {
        self.looked.is_some_and(|at| at.elapsed() < within)
    }

    /// Asks all nodes unless that was done `within` this time.
    pub(super) async fn refresh(&mut self, inner: &Arc<Inner>, image: &Image, within: Duration) {
        if self.is_fresh(within) {
            return;
        }
        let passed = self.looked.map(|at| at.elapsed().as_secs_f64());
        self.looked = Some(Instant::now());
        let loads = loads(inner, image).await;
        self.disks = loads.iter().map(|(&id, load)| (id, load.disk_bytes)).collect();
        self.free = loads.iter().map(|(&id, load)| (id, load.free_bytes)).collect();
        let mut largest: HashMap<RaftGroupId, Held> = HashMap::new();
        self.stored.clear();
        for held in loads.into_values().flat_map(|load| load.replicas) {
            *self.stored.entry(held.group).or_default() += held.bytes;
            let known = largest.entry(held.group).or_insert(held);
            if held.bytes > known.bytes {
                *known = held;
            }
        }
        let before = std::mem::take(&mut self.ends);
        self.ends = largest.iter().map(|(&group, held)| (group, held.end)).collect();
        let size = |(group, held): (RaftGroupId, Held)| {
            // As many bytes as so many records have had so far.
            let record_bytes = held.bytes as f64 / held.records.max(1) as f64;
            let written = before.get(&group).map_or(0, |before| (held.end - before).max(0));
            let rate = passed.map_or(0.0, |s| written as f64 * record_bytes / s.max(1.0));
            // A busy minute alone moves nothing.
            let rate = (rate + self.rate(group)) / 2.0;
            (group, Size { bytes: held.bytes, bytes_per_second: rate as u64 })
        };
        self.by_group = largest.into_iter().map(size).collect();
    }

    fn rate(&self, group: RaftGroupId) -> f64 {
        self.by_group.get(&group).map_or(0.0, |size| size.bytes_per_second as f64)
    }
}

/// For how long all has been well.
#[derive(Default)]
struct Calm {
    since: Option<Instant>,
    trouble_since: Option<Instant>,
}

impl Calm {
    /// Whether it has been so for long enough, and is so now.
    fn note(&mut self, is_calm: bool) -> bool {
        let now = Instant::now();
        if is_calm {
            self.trouble_since = None;
            return *self.since.get_or_insert(now) + CALM_FOR <= now;
        }
        if *self.trouble_since.get_or_insert(now) + TROUBLE_FOR <= now {
            self.since = None;
        }
        false
    }
}

/// Looks until the node stops; what there is to do, the controller's leader does.
pub(crate) async fn run(inner: Arc<Inner>) {
    let (mut sizes, mut calm) = (Sizes::default(), Calm::default());
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let leader = inner.leaders.get(CONTROLLER_GROUP).map(|info| info.leader);
        let image = inner.view.image();
        if leader.is_none() || leader != inner.identity().node_id || image.feature_level() < 2 {
            (sizes, calm) = (Sizes::default(), Calm::default());
            continue;
        }
        end_permit(&inner, &image).await;
        let gone = image.nodes().filter(|n| n.leaving && image.replicas_of(n.id) == 0);
        // This node hands the controller over first.
        if let Some(gone) = gone.map(|n| n.id).find(|&id| Some(id) != leader) {
            match controller::request(&inner, ControllerCommand::UnregisterNode { node_id: gone })
                .await
            {
                Ok(_) => tracing::info!(node = gone, "the node has left the cluster"),
                Err(error) => tracing::debug!(%error, node = gone, "the node has not left yet"),
            }
            continue;
        }
        if resize_internal_topics(&inner, &image, &sizes).await {
            continue;
        }
        let even = calm.note(is_calm(&inner, &image)) && image.cluster().partition_balancer;
        if even || image.nodes().any(|node| node.leaving) {
            sizes.refresh(&inner, &image, SIZES_EVERY).await;
            move_some(&inner, &image, &sizes, even).await;
        }
    }
}

async fn end_permit(inner: &Arc<Inner>, image: &Image) {
    let now_ms = inner.env.clock.now_ms();
    let Some(permit) = image.permit().filter(|permit| permit.until_ms <= now_ms) else { return };
    tracing::warn!(holder = permit.holder, node = ?permit.node_id,
        "the permission to restart nodes was not ended by its holder");
    // What fails is tried again at the next look.
    let _ = controller::request(inner, ControllerCommand::EndPermit { now_ms }).await;
}

/// All nodes are there to stay, and every replica that does not move is in sync.
fn is_calm(inner: &Inner, image: &Image) -> bool {
    let in_sync = |p: &Partition| {
        let info = inner.leaders.get(p.group);
        p.is_moving() || info.is_some_and(|info| info.in_sync.len() >= p.replicas.len())
    };
    image.permit().is_none()
        && image.nodes().all(|node| {
            !node.maintenance && inner.is_alive(node.id) && inner.trouble_of(node.id).is_none()
        })
        && image.partitions().all(in_sync)
}

/// Returns whether reassignments were started. Durability depends on this, so it runs even if the
/// balancer is disabled.
async fn resize_internal_topics(inner: &Arc<Inner>, image: &Image, sizes: &Sizes) -> bool {
    let shrinks = image.nodes().any(|node| node.leaving);
    let grows = image.permit().is_none() && !internal_topics::below_target(image).is_empty();
    if image.feature_level() < internal_topics::SINCE_LEVEL || !(shrinks || grows) {
        return false;
    }
    let changes =
        with_facts(inner, image, sizes, true, |facts| plan_internal_topics(facts, room(image)));
    if changes.is_empty() {
        return false;
    }
    let (partitions, allow_factor_change, automatic) = (changes.len(), true, true);
    let command = ControllerCommand::AlterReassignments { changes, allow_factor_change, automatic };
    match controller::request(inner, command).await {
        Ok(_) => tracing::info!(partitions, "changing the replication factor of internal topics"),
        Err(error) => tracing::debug!(%error, "internal topics were not reassigned; retrying"),
    }
    true
}

async fn move_some(inner: &Arc<Inner>, image: &Image, sizes: &Sizes, even: bool) {
    let changes = next_changes(inner, image, sizes, even);
    if changes.is_empty() {
        return;
    }
    let (partitions, allow_factor_change, automatic) = (changes.len(), false, true);
    let command = ControllerCommand::AlterReassignments { changes, allow_factor_change, automatic };
    match controller::request(inner, command).await {
        Ok(_) => tracing::info!(partitions, "partitions move, off nodes that leave or have more"),
        Err(error) => tracing::debug!(%error, "no partition moves yet"),
    }
}

fn may_take(inner: &Inner, image: &Image, id: NodeId) -> bool {
    let is_there = image.node(id).is_some_and(|node| !node.maintenance);
    is_there && inner.is_alive(id) && inner.trouble_of(id).is_none()
}

fn is_led(inner: &Inner, group: RaftGroupId) -> bool {
    inner.leaders.get(group).is_some_and(|info| inner.is_alive(info.leader))
}

/// Asks for a plan by what this node knows.
fn with_facts<T>(
    inner: &Inner,
    image: &Image,
    sizes: &Sizes,
    heeds_hands: bool,
    ask: impl FnOnce(&Facts<'_>) -> T,
) -> T {
    let (may_take, is_led) = (|id| may_take(inner, image, id), |group| is_led(inner, group));
    let (may_take, is_led) = (&may_take, &is_led);
    let (sizes, disks) = (&sizes.by_group, &sizes.disks);
    ask(&Facts { image, sizes, disks, may_take, is_led, heeds_hands })
}

/// As [`plan_for`], by what this node knows.
pub(super) fn propose(inner: &Inner, sizes: &Sizes, aim: &Aim, room: usize) -> Vec<Reassignment> {
    let image = &inner.view.image();
    with_facts(inner, image, sizes, false, |facts| plan_for(facts, aim, room))
}

fn next_changes(inner: &Inner, image: &Image, sizes: &Sizes, even: bool) -> Vec<Reassignment> {
    with_facts(inner, image, sizes, true, |facts| plan(facts, room(image), even))
}

/// How many more reassignments may start.
fn room(image: &Image) -> usize {
    MAX_MOVING.saturating_sub(image.partitions().filter(|p| p.is_moving()).count())
}
