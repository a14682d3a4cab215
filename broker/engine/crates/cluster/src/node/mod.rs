//! [`Node`]: one process's part in the cluster, as the rest of the program uses it.

mod balance;
mod birth;
mod controller;
mod controller_machine;
mod heard;
mod inner;
mod leaders;
mod mending;
mod properties;
mod reassign;
mod reconcile;
mod recovery;
mod space;
mod successor;
mod tasks;
mod throttle;
mod tombstones;
mod topic_metrics;
mod voters;

use std::sync::Arc;
use std::time::Duration;

use headrace_env::Env;
use tokio::sync::{broadcast, oneshot, watch};
use tokio::time::Instant;
use uuid::Uuid;

use crate::config::NodeConfig;
use crate::controller::balance::Aim;
use crate::controller::command::Reassignment;
use crate::controller::{ControllerCommand, ControllerReply};
use crate::error::{ControllerError, ForwardError, NotReady, PartitionError, StartError};
use crate::image::{Image, NodeId, RaftGroupId, CONTROLLER_GROUP};
use crate::partition::{LeaderInfo, LeadershipEvent, LogCopy, Offsets, Progress};
use crate::rpc::client::RequestError;
use crate::runtime::Talk;
use crate::shard::{Input, PartitionHandle};
pub use balance::{Held, Load, Sizes};
use inner::Inner;
pub use inner::{BoxFuture, ForwardHandler};

/// How long [`Node::leave`] tries to hand over.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a shard may take to close its store.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often something that is waited for is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Who this node is, once it belongs to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster_uuid: Uuid,
    /// The node's id in it.
    pub node_id: NodeId,
    /// The data folder's own name.
    pub node_uuid: Uuid,
}

/// A replica on this node, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// Its group.
    pub group: RaftGroupId,
    /// Where its log stands.
    pub offsets: Offsets,
    /// Its log's size.
    pub size_bytes: u64,
    /// Who leads it, as it knows.
    pub leader: Option<NodeId>,
    /// Why it is out of service, if it is.
    pub fenced: Option<String>,
}

/// A node of a cluster. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Node {
    inner: Arc<Inner>,
    /// Not in `inner`, which the tasks on these threads share.
    _talk: Arc<Talk>,
}

impl Node {
    /// Opens the data folder and the RPC port and starts to look for the cluster. Returns before
    /// there is a leader: see [`Node::wait_ready`].
    ///
    /// What nodes say to each other runs on threads of the node's own, which end with the last
    /// clone of it.
    ///
    /// # Errors
    /// [`StartError`], with a text for the person who started it.
    pub fn start(config: NodeConfig, env: Env) -> Result<Node, StartError> {
        config.check()?;
        let talk = Talk::start()?;
        let inner = Inner::open(config, env, talk.handle())?;
        tasks::start(&inner);
        Ok(Node { inner, _talk: Arc::new(talk) })
    }

    /// Who this node is; `None` until a cluster was found or born.
    pub fn identity(&self) -> Option<Identity> {
        let identity = self.inner.identity();
        Some(Identity {
            cluster_uuid: identity.cluster_uuid?,
            node_id: identity.node_id?,
            node_uuid: identity.node_uuid,
        })
    }

    /// This node's id, once it has one.
    pub fn node_id(&self) -> Option<NodeId> {
        self.inner.identity().node_id
    }

    /// The folder that holds all of the node's data.
    pub fn data_dir(&self) -> &std::path::Path {
        &self.inner.config.data_dir
    }

    /// The members of a group and how far each has the log, as its leader sees them.
    ///
    /// # Errors
    /// `NotLeader` when no leader is known, `TimedOut` when it does not answer.
    pub async fn progress(&self, group: RaftGroupId) -> Result<Progress, PartitionError> {
        controller::progress(&self.inner, group).await
    }

    /// Where other nodes reach this one (with the port that was chosen, if it was 0).
    pub fn rpc_address(&self) -> std::net::SocketAddr {
        self.inner.rpc_address
    }

    /// Waits until the node is a working part of a cluster.
    ///
    /// # Errors
    /// [`NotReady`] with what it still waits for; at once when there is a [`Node::failure`].
    pub async fn wait_ready(&self, timeout: Duration) -> Result<(), NotReady> {
        let deadline = Instant::now() + timeout;
        loop {
            let Some(missing) = self.inner.missing() else { return Ok(()) };
            if Instant::now() >= deadline || self.inner.failure().is_some() {
                return Err(NotReady(missing));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// What was found after the start and will not get better by waiting: the seeds belong to
    /// another cluster, or the id to another data folder. The node should be stopped then.
    pub fn failure(&self) -> Option<Arc<StartError>> {
        self.inner.failure()
    }

    /// Whether the node is a working part of a cluster: the cluster is known, the node is
    /// registered in it, there is a controller, and no journal has failed.
    pub fn is_ready(&self) -> bool {
        self.inner.missing().is_none()
    }

    /// Why `node` does not do all that it should, if this node has heard of that: its disk or its
    /// journal failed, or there is no room. It may serve some partitions all the same.
    pub fn trouble(&self, node: NodeId) -> Option<String> {
        self.inner.trouble_of(node)
    }

    /// How long a shard of this node has not come to its next turn, which its clock alone brings
    /// within a moment: it hangs.
    pub fn stalled_ms(&self) -> i64 {
        self.inner.stalled_ms()
    }

    /// As [`Node::trouble`], of this node.
    pub fn own_trouble(&self) -> Option<String> {
        self.inner.trouble()
    }

    /// What of this node's trouble only a restart ends.
    pub fn broken(&self) -> Option<String> {
        self.inner.broken()
    }

    /// The cluster's metadata as this node knows it. Cheap.
    pub fn image(&self) -> Arc<Image> {
        self.inner.view.image()
    }

    /// Wakes after every applied change of the metadata, with its version.
    pub fn image_changes(&self) -> watch::Receiver<u64> {
        self.inner.view.changes()
    }

    /// Who leads a group, as far as this node knows.
    pub fn leader(&self, group: RaftGroupId) -> Option<LeaderInfo> {
        self.inner.leaders.get(group)
    }

    /// The controller: who leads group 0.
    pub fn controller(&self) -> Option<NodeId> {
        Some(self.leader(CONTROLLER_GROUP)?.leader)
    }

    /// Who votes in the controller's group, by id; empty until a cluster was found or born.
    pub fn controller_voters(&self) -> Vec<NodeId> {
        let mut voters = self.inner.controller_voters();
        voters.sort_unstable();
        voters
    }

    /// Whether `node` was heard of lately. This node always is.
    pub fn is_alive(&self, node: NodeId) -> bool {
        self.inner.is_alive(node)
    }

    /// Whether most nodes have this time, which is Unix ms by a clock of this one. What gets old
    /// waits while they do not.
    pub fn clock_is_sure(&self, now_ms: i64) -> bool {
        self.inner.clock_is_sure(now_ms)
    }

    /// Living nodes whose clocks most others contradict, this one perhaps among them.
    pub fn wrong_clocks(&self) -> Vec<NodeId> {
        self.inner.wrong_clocks()
    }

    /// Whether clients shall be told of `node`: it was heard of lately or, while this node itself
    /// seems to be cut off, when that began.
    pub fn is_known(&self, node: NodeId) -> bool {
        self.inner.is_known(node)
    }

    /// Whether this node hears of a majority of the controller's voters. Without, others may know
    /// better who leads what.
    pub fn is_in_touch(&self) -> bool {
        self.inner.is_in_touch()
    }

    /// The replica of `group` on this node.
    pub fn partition(&self, group: RaftGroupId) -> Option<PartitionHandle> {
        self.inner.partition(group)
    }

    /// Has the controller carry out a command. When this returns, it is applied on this node too.
    ///
    /// # Errors
    /// `Refused` is the controller's own answer; with the others it may not have been asked, or
    /// (`TimedOut`) it may carry the command out yet.
    pub async fn controller_request(
        &self,
        command: ControllerCommand,
    ) -> Result<ControllerReply, ControllerError> {
        controller::request(&self.inner, command).await
    }

    /// Wakes when a replica of this node begins or ceases to lead and serve. After `Lagged`, look
    /// at the partitions themselves.
    pub fn leadership_events(&self) -> broadcast::Receiver<LeadershipEvent> {
        self.inner.leaders.events()
    }

    /// Asks the layer above on `node` (another node than this one) for an answer to `body`.
    ///
    /// # Errors
    /// `NotSent` when it was surely not carried out, `Unknown` when it may have been.
    pub async fn forward(
        &self,
        node: NodeId,
        body: bytes::Bytes,
        timeout: Duration,
    ) -> Result<bytes::Bytes, ForwardError> {
        let address = self.inner.node_address(node);
        let address = address.ok_or(ForwardError::NotSent("its address is not known".into()))?;
        let hello = self.inner.hello(crate::rpc::hello::Purpose::Requests);
        let answer = self.inner.client.forward(&address, &hello, body, timeout).await;
        answer.map_err(|error| match error {
            RequestError::NotSent(error) => ForwardError::NotSent(error.to_string()),
            RequestError::Unknown(error) => ForwardError::Unknown(error.to_string()),
        })
    }

    /// Sets who answers what [`Node::forward`] of other nodes asks; once. It is called on the
    /// threads on which nodes talk: the answer is to be made elsewhere.
    pub fn on_forward(&self, handler: ForwardHandler) {
        if self.inner.forwarded.set(handler).is_err() {
            tracing::error!("requests of other nodes have a handler already");
        }
    }

    /// Hands leadership of a group to `to`, or to the best of its replicas; from any node. Returns
    /// to whom it goes; it is there a moment later.
    ///
    /// # Errors
    /// `NotEnoughReplicas` when the target is not in sync, `NotLeader` when no leader is known.
    pub async fn transfer_leadership(
        &self,
        group: RaftGroupId,
        to: Option<NodeId>,
    ) -> Result<NodeId, PartitionError> {
        controller::transfer(&self.inner, group, to).await
    }

    /// What `node` has left of a group's log; none if that is nothing.
    ///
    /// # Errors
    /// Why that cannot be said, for people.
    pub async fn copy(&self, group: RaftGroupId, node: NodeId) -> Result<Option<LogCopy>, String> {
        recovery::copy(&self.inner, group, node).await
    }

    /// Makes the replica on `node` its group's only member, with all that can be read of its log.
    /// For a group that cannot elect a leader any more: what only others have is given up.
    ///
    /// # Errors
    /// Why not, for people.
    pub async fn go_alone(
        &self,
        group: RaftGroupId,
        node: NodeId,
        above_term: u64,
    ) -> Result<(), String> {
        recovery::go_alone(&self.inner, group, node, above_term).await
    }

    /// The replicas on this node, the controller's included.
    pub fn hosted(&self) -> Vec<ReplicaStatus> {
        let status = |handle: PartitionHandle| ReplicaStatus {
            group: handle.group(),
            offsets: handle.offsets(),
            size_bytes: handle.size_bytes(),
            leader: handle.leader(),
            fenced: handle.fenced(),
        };
        self.inner.handles().into_iter().map(status).collect()
    }

    /// What each living node holds; one that gives no answer is missing.
    pub async fn loads(&self) -> std::collections::BTreeMap<NodeId, Load> {
        balance::loads(&self.inner, &self.inner.view.image()).await
    }

    /// Asks all nodes for sizes again, unless that was done within this time.
    pub async fn refresh(&self, sizes: &mut Sizes, within: Duration) {
        sizes.refresh(&self.inner, &self.inner.view.image(), within).await;
    }

    /// The moves that bring about what somebody wants, at most `room` of them. Takes a while where
    /// there are many partitions.
    pub fn propose(&self, sizes: &Sizes, aim: &Aim, room: usize) -> Vec<Reassignment> {
        balance::propose(&self.inner, sizes, aim, room)
    }

    /// What the node counts, in the Prometheus text format, without the closing `# EOF`.
    pub fn metrics_text(&self) -> String {
        self.inner.metrics.text() + &topic_metrics::text(&self.inner)
    }

    /// The same without what it counts by topic: short, however many there are.
    pub fn counters(&self) -> String {
        self.inner.metrics.text()
    }

    /// Offsets given out in partitions that this node leads, by topic.
    pub fn topic_ends(&self) -> std::collections::BTreeMap<String, i64> {
        topic_metrics::ends(&self.inner)
    }

    /// Hands over all leaderships, as far as others can take them within ten seconds, and takes
    /// none from then on.
    pub async fn leave(&self) {
        self.inner.start_draining();
        let deadline = Instant::now() + LEAVE_TIMEOUT;
        while Instant::now() < deadline && self.inner.leads_what_others_could() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        let left = self.inner.leaders.serving_count();
        tracing::info!(still_led = left, "leadership handed over");
    }

    /// Stops everything and closes the logs. Call [`Node::leave`] before, if others shall notice
    /// nothing. Calling it again does nothing.
    pub async fn shutdown(&self) {
        self.inner.stop_tasks();
        for thread in self.inner.take_shards() {
            let (reply, done) = oneshot::channel();
            let stop = Input::Stop { reply };
            let mut stop = Some(stop);
            while let Some(input) = stop.take() {
                if let Err((PartitionError::Overloaded, input)) = thread.sender.offer(input) {
                    tokio::time::sleep(LOOK_EVERY).await;
                    stop = Some(*input);
                }
            }
            if tokio::time::timeout(CLOSE_TIMEOUT, done).await.is_err() {
                tracing::error!(
                    "a shard did not close in time; the next start replays its journal"
                );
                continue;
            }
            let joined = tokio::task::spawn_blocking(move || thread.thread.join()).await;
            if !matches!(joined, Ok(Ok(()))) {
                tracing::error!("a shard's thread ended with a panic");
            }
        }
        self.inner.unlock();
    }
}
