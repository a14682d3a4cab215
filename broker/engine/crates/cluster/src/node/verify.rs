//! Compares the replicas of a partition. Any node can do so; README.md explains the method.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use tokio::time::{sleep, sleep_until, Instant};
use uuid::Uuid;

use super::inner::Inner;
use super::verify_replica;
use crate::identity::random_uuid;
use crate::image::{NodeId, ReplicaGroupId};
use crate::rpc::messages::{Request, Response};
use crate::verify::messages::{Body, Position, Query, Reply, ScanProgress, StateDigest};
use crate::verify::report::{
    Difference, DifferenceKind, NotCompared, Verification, VerificationStatus,
};
use crate::verify::search::{state_differences, Mismatch, Search};

const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often to poll for a lagging replica or a missing leader.
const POLLS: usize = 100;
/// How often to repeat a step that a concurrent change has invalidated.
const ATTEMPTS: usize = 5;

/// Too few replicas remain for a comparison.
struct Stopped;

struct Run<'a> {
    inner: &'a Inner,
    id: Uuid,
    group: ReplicaGroupId,
    bytes_per_s: u64,
    /// The replicas that still take part.
    replicas: BTreeMap<NodeId, Position>,
    /// The highest log start offset that any replica has reported.
    log_start: i64,
    /// The highest offset below which any replica may have removed markers.
    ranges_end: i64,
    differences: Vec<Difference>,
    not_compared: Vec<NotCompared>,
    bytes_read: u64,
}

pub(super) async fn verify(inner: &Inner, group: ReplicaGroupId, bytes_per_s: u64) -> Verification {
    let assigned = || inner.view.image().group(group).map(|(_, _, p)| p.replicas.clone());
    let nodes = assigned().unwrap_or_default();
    let mut run = Run {
        inner,
        id: random_uuid(inner.env.random.as_ref()),
        group,
        bytes_per_s: bytes_per_s.max(1),
        replicas: nodes.iter().map(|&node| (node, Position::default())).collect(),
        log_start: 0,
        ranges_end: 0,
        differences: Vec::new(),
        not_compared: Vec::new(),
        bytes_read: 0,
    };
    if run.compare().await.is_err() && nodes.len() > 1 {
        run.exclude_all("no other replica is available");
    }
    let assigned = assigned();
    for &node in assigned.iter().flatten().filter(|node| !nodes.contains(node)) {
        run.exclude(node, "the replica was added during the verification".into());
    }
    let (status, differs) = match assigned {
        None => (VerificationStatus::Deleted, None),
        _ if !run.differences.is_empty() => (VerificationStatus::Different, Some(true)),
        _ if !run.not_compared.is_empty() => (VerificationStatus::NotCompared, None),
        _ => (VerificationStatus::Equal, Some(false)),
    };
    run.finish(differs).await;
    let Run { differences, replicas, not_compared, bytes_read, .. } = run;
    if status == VerificationStatus::Different {
        tracing::error!(partition = %inner.name_of(group), ?differences, "replicas differ");
    }
    let compared = replicas.into_keys().collect();
    Verification { status, differences, compared, not_compared, bytes_read }
}

impl Run<'_> {
    async fn compare(&mut self) -> Result<(), Stopped> {
        self.query(Query::Open).await?;
        let end = self.catch_up(|position| position.high_watermark).await?;
        self.compare_state().await?;
        let batches = |markers_only| {
            move |r: Range<i64>| Query::Batches { from: r.start, upto: r.end, markers_only }
        };
        let Some(mismatch) = self.search(self.log_start, end, batches(false)).await? else {
            return Ok(());
        };
        if !mismatch.is_compacted && mismatch.offsets.0 >= self.ranges_end {
            self.report(DifferenceKind::Records, mismatch);
            return Ok(());
        }
        // Compaction preserves the markers after the ranges, and the latest value of each key.
        if let Some(mismatch) = self.search(mismatch.offsets.0, end, batches(true)).await? {
            self.report(DifferenceKind::Records, mismatch);
        }
        self.compare_keys().await
    }

    async fn compare_state(&mut self) -> Result<(), Stopped> {
        for _ in 0..ATTEMPTS {
            let captured = self.query(Query::CaptureState).await?;
            let indexes = self.select(captured, |body| match body {
                Body::Captured(index) => Some(index),
                _ => None,
            })?;
            let index = indexes.iter().map(|&(_, index)| index).fold(0, u64::max);
            if self.compare_state_at(index).await? {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(self.exclude_all("the replicas did not reach a common log position"))
    }

    /// Returns false if a replica cannot advance its captured state to `index`.
    async fn compare_state_at(&mut self, index: u64) -> Result<bool, Stopped> {
        let horizons = self.replicas.values().map(|position| position.horizon);
        let log_start = horizons.fold(self.log_start.max(self.ranges_end), i64::max);
        let mut next_page = Some(0);
        while let Some(from_producer) = next_page {
            let bodies = self.query(Query::State { index, log_start, from_producer }).await?;
            let states = self.select(bodies, |body| match body {
                Body::State(state) => Some(state),
                _ => None,
            })?;
            let states: Option<Vec<(NodeId, StateDigest)>> =
                states.into_iter().map(|(node, state)| Some((node, state?))).collect();
            let Some(states) = states else { return Ok(false) };
            for difference in state_differences(&states) {
                if self.differences.iter().all(|known| known.kind != difference.kind) {
                    self.differences.push(difference);
                }
            }
            next_page = states.iter().filter_map(|(_, state)| state.next_producer).min();
        }
        Ok(true)
    }

    /// Reads the log once for each range of key hashes that fits in a key map.
    async fn compare_keys(&mut self) -> Result<(), Stopped> {
        let mut next_pass = Some(0);
        while let Some(first_key) = next_pass {
            self.query(Query::ResetKeys { first_key }).await?;
            let (end, last_key) = self.build_key_maps().await?;
            let keys = |r: Range<i64>| Query::Keys { from: r.start, upto: r.end, last_key };
            if let Some(mismatch) = self.search(self.log_start, end, keys).await? {
                self.report(DifferenceKind::Keys, mismatch);
                break;
            }
            next_pass = last_key.checked_add(1);
        }
        Ok(())
    }

    /// Returns the offset and the key hash up to which the maps must agree.
    ///
    /// During a scan, compaction can remove a record in favor of one that is beyond the scan's end.
    /// The scan is therefore extended, until an extension finds every record on every replica.
    async fn build_key_maps(&mut self) -> Result<(i64, u128), Stopped> {
        let mut previous_end = None;
        for _ in 0..=ATTEMPTS {
            self.wait_for_leader().await?;
            let upto = self.catch_up(|position| position.last_stable).await?;
            let scans = self.scan_keys(upto).await?;
            let is_settled = |&end: &i64| scans.iter().all(|scan| scan.complete_from <= end);
            if let Some(end) = previous_end.filter(is_settled) {
                return Ok((end, scans.iter().map(|s| s.last_key).fold(u128::MAX, u128::min)));
            }
            previous_end = Some(upto);
        }
        Err(self.exclude_all("compaction is faster than the verification; raise its rate"))
    }

    async fn scan_keys(&mut self, upto: i64) -> Result<Vec<ScanProgress>, Stopped> {
        loop {
            let bodies = self.query(Query::ScanKeys { upto }).await?;
            let scans = self.select(bodies, |body| match body {
                Body::Scanned(progress) => Some(progress),
                _ => None,
            })?;
            if scans.iter().all(|(_, scan)| scan.next_offset >= upto) {
                return Ok(scans.into_iter().map(|(_, scan)| scan).collect());
            }
        }
    }

    async fn search(
        &mut self,
        from: i64,
        end: i64,
        query: impl Fn(Range<i64>) -> Query,
    ) -> Result<Option<Mismatch>, Stopped> {
        let mut search = Search::new(from, end);
        while let Some(range) = search.next_range() {
            let query = query(range);
            let bodies = self.query(query).await?;
            let start = match query {
                Query::Batches { markers_only: true, .. } => self.log_start.max(self.ranges_end),
                _ => self.log_start,
            };
            let digests = self.select(bodies, |body| match body {
                Body::Range(digest) => Some(digest),
                _ => None,
            })?;
            if let Some(mismatch) = search.advance(&digests, start) {
                return Ok(Some(mismatch));
            }
        }
        Ok(None)
    }

    /// Refreshes the positions until they include the leader's. A follower may have copied batches
    /// that were compacted in favor of records that it does not have yet.
    async fn wait_for_leader(&mut self) -> Result<(), Stopped> {
        for _ in 0..POLLS {
            self.query(Query::Position).await?;
            if self.replicas.values().any(|position| position.is_leader) {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(self.exclude_all("the partition's leader is unavailable"))
    }

    /// Returns the highest `offset` of any replica, and excludes those that do not reach it.
    async fn catch_up(&mut self, offset: fn(&Position) -> i64) -> Result<i64, Stopped> {
        let target = self.replicas.values().map(offset).fold(0, i64::max);
        for _ in 0..POLLS {
            if self.replicas.values().all(|position| offset(position) >= target) {
                break;
            }
            sleep(POLL_INTERVAL).await;
            self.query(Query::Position).await?;
        }
        for (node, position) in self.replicas.clone() {
            let reached = offset(&position);
            if reached < target {
                self.exclude(node, format!("the replica lags, at offset {reached} of {target}"));
            }
        }
        self.check_replicas().map(|()| target)
    }

    /// Queries each replica, excludes those that fail, and then pauses to keep to the rate.
    async fn query(&mut self, query: Query) -> Result<Vec<(NodeId, Body)>, Stopped> {
        let (started, mut bodies, mut most_bytes) = (Instant::now(), Vec::new(), 0);
        for node in self.replicas.keys().copied().collect::<Vec<_>>() {
            match self.send(node, query).await {
                Ok(Reply { position, bytes_read, body }) => {
                    self.replicas.insert(node, position);
                    self.log_start = self.log_start.max(position.log_start);
                    self.ranges_end = self.ranges_end.max(position.ranges_end);
                    most_bytes = most_bytes.max(bytes_read);
                    bodies.push((node, body));
                }
                Err(reason) => self.exclude(node, reason),
            }
        }
        if most_bytes > 0 {
            self.bytes_read += most_bytes;
            let pause = Duration::from_secs_f64(most_bytes as f64 / self.bytes_per_s as f64);
            sleep_until(started + pause).await;
        }
        self.check_replicas().map(|()| bodies)
    }

    async fn send(&self, node: NodeId, query: Query) -> Result<Reply, String> {
        let Run { inner, id, group, .. } = *self;
        if inner.node_id() == Some(node) {
            let reply = verify_replica::serve(inner, id, group, query);
            return tokio::time::timeout(QUERY_TIMEOUT, reply).await.map_err(|_| "timed out")?;
        }
        if !inner.is_alive(node) {
            return Err("the node is down".into());
        }
        let request = Request::Verify { id, group, query };
        let response = inner.request(node, &request, QUERY_TIMEOUT).await;
        match response.ok_or("unknown node address")?.map_err(|e| e.to_string())? {
            Response::Verify(reply) => reply,
            // This is how a node responds to a request that it cannot parse.
            Response::Failed { .. } => Err("the node runs an older release; upgrade it".into()),
            other => Err(format!("unexpected response: {other:?}")),
        }
    }

    /// Extracts the expected part of each body.
    fn select<T>(
        &mut self,
        bodies: Vec<(NodeId, Body)>,
        part: fn(Body) -> Option<T>,
    ) -> Result<Vec<(NodeId, T)>, Stopped> {
        let parts = bodies.into_iter().map(|(node, body)| Some((node, part(body)?)));
        parts.collect::<Option<_>>().ok_or_else(|| self.exclude_all("unexpected response"))
    }

    fn check_replicas(&self) -> Result<(), Stopped> {
        (self.replicas.len() > 1).then_some(()).ok_or(Stopped)
    }

    fn exclude(&mut self, node_id: NodeId, reason: String) {
        self.replicas.remove(&node_id);
        self.not_compared.push(NotCompared { node_id, reason });
    }

    fn exclude_all(&mut self, reason: &str) -> Stopped {
        while let Some((node, _)) = self.replicas.pop_first() {
            self.exclude(node, reason.into());
        }
        Stopped
    }

    fn report(&mut self, kind: DifferenceKind, Mismatch { offsets, nodes, .. }: Mismatch) {
        self.differences.push(Difference { kind, offsets: Some(offsets), nodes });
    }

    /// Sends the result to every node, so that a later verification on any node can replace it.
    async fn finish(&self, differs: Option<bool>) {
        let Run { inner, id, group, .. } = *self;
        inner.verifications.finish(id, group, differs);
        let request = Request::FinishVerification { id, group, differs };
        let nodes: Vec<NodeId> = inner.view.image().nodes().map(|node| node.id).collect();
        for node in nodes {
            if inner.node_id() != Some(node) && inner.is_alive(node) {
                inner.request(node, &request, FINISH_TIMEOUT).await;
            }
        }
    }
}
