//! The node's side of the RPC layer: admits peers, and handles their messages and requests.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use headrace_log::LostEntries;
use headrace_raft::{decode_message, Body, DecodeError, FrameDecoder};
use headrace_rpc::credits::Credit;
use headrace_rpc::frame::kind;
use headrace_rpc::hello::{Hello, Purpose};
use headrace_rpc::link::LinkHost;
use headrace_rpc::server::ServerHost;
use headrace_wire::CollectOrdered;
use uuid::Uuid;

use super::inner::Inner;
use super::processes::Claim;
use super::{
    bootstrap, controller, entries, forced_recovery, loss_reports, repair, rescue, usage,
    verify_replica,
};
use crate::error::PartitionError;
use crate::image::{HostPort, NodeId, CONTROLLER_GROUP, RECOVERIES_SINCE_LEVEL};
use crate::rpc::gossip::Gossip;
use crate::rpc::heartbeat;
use crate::rpc::messages::{DiscoveryInfo, Request, Response};
use crate::shard::Input;

impl LinkHost for Inner {
    fn hello(&self) -> Hello {
        Inner::hello(self, Purpose::Link)
    }

    fn address(&self, node: NodeId) -> Option<HostPort> {
        self.node_address(node)
    }

    fn unreachable(&self, node: NodeId, address: Option<&HostPort>, reason: io::ErrorKind) {
        self.addresses.record_failure(node, address);
        if reason == io::ErrorKind::ConnectionRefused {
            self.liveness.record_refused(node);
            self.processes.record_refused(node, address);
        }
        // Best effort: Raft eventually detects this on its own.
        self.shards.broadcast(|| Input::Unreachable { node });
    }
}

impl ServerHost for Inner {
    fn admit(&self, caller: &Hello) -> io::Result<Hello> {
        let identity = self.data_dir.identity();
        if let (Some(local), Some(remote)) = (identity.cluster_uuid, caller.cluster_uuid) {
            if local != remote {
                let node = &caller.rpc;
                tracing::warn!(%node, cluster = %remote, "rejected a node of another cluster");
                return Err(permission_denied(format!(
                    "this node ({}) belongs to cluster {local}, but the caller belongs to {remote}",
                    self.config.rpc_advertised
                )));
            }
        }
        let image = self.view.image();
        for node in image.nodes().filter(|n| n.rpc == caller.rpc && n.uuid != caller.node_uuid) {
            self.liveness.record_replaced(node.id, self.monotonic_ms());
        }
        if let Some(id) = caller.node_id.filter(|_| caller.purpose != Purpose::Requests) {
            self.admit_link(caller, id)?;
            let admitted = self.own_duplicate(caller).map_or(Ok(()), Err);
            admitted.and_then(|()| self.processes.admit(&self.claim(caller, id))).map_err(
                |other| {
                    let reason = format!("another process of node {id} may be running at {other}");
                    io::Error::new(io::ErrorKind::NotConnected, reason)
                },
            )?;
            self.addresses.record(id, caller.rpc.clone());
            self.record_contact(id);
        }
        Ok(self.hello(caller.purpose))
    }

    fn peer_addresses(&self) -> Vec<HostPort> {
        let image = self.view.image();
        let initial = self
            .data_dir
            .initial_members()
            .into_iter()
            .filter(|f| !image.is_decommissioned(f.node_uuid));
        let members = image.nodes().map(|node| node.rpc.clone()).chain(initial.map(|f| f.rpc));
        let mut addresses = members.chain(self.config.seeds.clone()).collect_set();
        addresses.remove(&self.config.rpc_advertised);
        addresses.into_iter().collect()
    }

    fn is_removed(&self, caller: &Hello) -> bool {
        self.is_decommissioned(caller) || self.processes.is_replaced(caller)
    }

    fn frame(
        &self,
        caller: &Hello,
        from: NodeId,
        (kind, body): (u8, Bytes),
        credit: Option<Credit>,
    ) -> Result<(), String> {
        // A peer whose control connection is down cannot act as a member.
        if credit.is_none() {
            self.record_contact(from);
        }
        let handled = match kind {
            kind::RAFT => {
                self.raft(from, if caller.credits { 0 } else { body.len() }, body, credit)
            }
            kind::SHARD_HEARTBEAT => heartbeat::decode(body).map(|(shard, shards)| {
                // A shard whose queue is full gets the next heartbeat instead.
                self.shards.broadcast(|| Input::ShardHeartbeat { from, shard, shards });
            }),
            kind::GOSSIP => Gossip::decode(body, from).map(|gossip| self.gossip(from, gossip)),
            other => return Err(format!("unexpected frame kind {other} on a link")),
        };
        handled.map_err(|error| error.to_string())
    }

    async fn request(self: Arc<Self>, caller: &Hello, body: Bytes) -> io::Result<(u8, Bytes)> {
        let response = match serde_json::from_slice(&body) {
            // Retriable: a node that has just joined is not known everywhere yet.
            Ok(request) if !self.authorize(caller, &request) => {
                Response::NotLeader { leader: None }
            }
            Ok(request @ (Request::Entries { .. } | Request::Rescue { .. })) => {
                match self.entries(request).await {
                    Ok(entries) => return Ok((kind::ENTRIES, entries)),
                    Err(reason) => Response::Failed { reason },
                }
            }
            Ok(request) => self.respond(caller.clone(), request).await,
            Err(error) => Response::Failed { reason: format!("invalid request: {error}") },
        };
        Ok((kind::RESPONSE, serde_json::to_vec(&response)?.into()))
    }

    async fn forwarded(self: Arc<Self>, caller: &Hello, body: Bytes) -> Result<Bytes, String> {
        let local = self.data_dir.identity().cluster_uuid;
        if local.is_none() || caller.cluster_uuid != local || !self.is_member(caller) {
            return Err("only cluster members can forward requests".to_string());
        }
        match self.forward_handler.get() {
            Some(handler) => handler(body).await,
            None => Err("this node is not ready for forwarded requests".to_string()),
        }
    }
}

impl Inner {
    /// Checked for each request, since connections outlive membership.
    fn authorize(&self, caller: &Hello, request: &Request) -> bool {
        match request {
            // This is also how a removed node learns that it was removed.
            Request::Discover => true,
            Request::Join(registration) => registration.node_uuid == caller.node_uuid,
            _ => self.is_member(caller),
        }
    }

    /// Passes a frame's messages to their shards, whose queues count its appends as `bytes`.
    fn raft(
        &self,
        from: NodeId,
        bytes: usize,
        body: Bytes,
        credit: Option<Credit>,
    ) -> Result<(), DecodeError> {
        let (shards, mut input) = (self.shards.all(), FrameDecoder::new(body));
        let mut parts = vec![Vec::new(); shards.len()];
        while input.remaining() > 0 && !shards.is_empty() {
            let (group, message) = decode_message(&mut input)?;
            parts[(group % shards.len() as u64) as usize].push((group, message));
        }
        let credit = credit.map(Arc::new);
        for (shard, messages) in shards.iter().zip(parts).filter(|(_, part)| !part.is_empty()) {
            let has_appends = messages.iter().any(|(_, m)| matches!(m.body, Body::Append { .. }));
            let (bytes, credit) = (if has_appends { bytes } else { 0 }, credit.clone());
            // Waiting for one shard would delay all others. Raft retransmits.
            if shard.try_send(Input::Peer { from, messages, bytes, credit }).is_err() {
                self.metrics.rpc.dropped_frames.inc();
                self.metrics.rpc.dropped_bytes.inc_by(bytes as u64);
            }
        }
        Ok(())
    }

    fn gossip(&self, from: NodeId, gossip: Gossip) {
        self.record_peer_time(from, gossip.now_ms);
        if self.draining.set_peer(from, gossip.draining) {
            self.broadcast_draining();
        }
        self.health.set_peer_degraded(from, gossip.degraded_reason);
        self.losses.set_peer(from, gossip.has_losses, gossip.has_lost_metadata);
        self.missing_topics.set_peer(from, gossip.has_missing_topics);
        let claims = gossip.complete.then_some(&gossip.leaders[..]);
        self.leaders.expire_unclaimed(from, claims, self.monotonic_ms());
        for (group, info) in gossip.leaders {
            match info.in_sync.is_empty() {
                true => self.leaders.withdraw(group, from, info.epoch),
                false => self.leaders.update(group, info),
            }
        }
    }

    async fn entries(self: Arc<Self>, request: Request) -> Result<Bytes, String> {
        let (group, horizon, found) = match request {
            Request::Entries { group, from, upto, horizon } => {
                (group, horizon, repair::serve(&self, group, from..upto, horizon).await)
            }
            Request::Rescue { group, indexes, terms, horizon } => {
                (group, horizon, rescue::serve(&self, group, LostEntries { indexes, terms }).await?)
            }
            _ => return Err("unexpected request".to_owned()),
        };
        Ok(entries::encode(&entries::compacted(&self, group, found, horizon).await))
    }

    async fn respond(self: Arc<Self>, caller: Hello, request: Request) -> Response {
        match request {
            // Handled separately, because the response has its own frame kind.
            Request::Entries { .. } | Request::Rescue { .. } => {
                Response::Failed { reason: "unexpected request".to_string() }
            }
            Request::Discover => {
                let is_member =
                    caller.node_id.and_then(|id| self.uuid_of(id)) == Some(caller.node_uuid);
                Response::Discovery(Box::new(DiscoveryInfo {
                    caller_decommissioned: self.is_decommissioned(&caller),
                    caller_duplicates: self.rival(&caller).filter(|_| is_member),
                    ..bootstrap::discovery_info(&self)
                }))
            }
            Request::Usage => Response::Usage(Box::new(usage::local_usage(&self).await)),
            Request::Healing => Response::Healing(self.health.healing()),
            Request::Join(registration) => bootstrap::handle_join(&self, *registration).await,
            Request::Controller(command) => controller::serve(&self, *command).await,
            Request::Progress { group } => {
                let progress = controller::local_progress(&self, group).await;
                progress.map_or_else(partition_error, Response::Progress)
            }
            Request::State { group } => {
                let state =
                    self.shards.call(group, |reply| Input::ReadState { group, reply }).await;
                Response::State(state.ok().flatten().map(Vec::from))
            }
            Request::CompactedOffset { group } => {
                // Earlier releases would drop tombstones without a horizon.
                let has_horizons = self.view.image().feature_level() >= RECOVERIES_SINCE_LEVEL;
                let replica = self.replicas.get(group).filter(|_| has_horizons);
                Response::CompactedOffset(replica.map(|replica| replica.durably_compacted_offset()))
            }
            Request::Losses => Response::Losses(self.losses.local().into_iter().collect()),
            Request::MissingTopics => Response::MissingTopics(
                self.missing_topics.local(&self.view.image(), self.monotonic_ms()),
            ),
            Request::AcknowledgeLosses { group } => {
                loss_reports::acknowledge_local_losses(&self, group).await
            }
            Request::LogPosition { group } => {
                let position = self.shards.call(group, |reply| Input::LogPosition { group, reply });
                Response::LogPosition(position.await.ok().flatten())
            }
            Request::Verify { id, group, query } => {
                Response::Verify(verify_replica::serve(&self, id, group, query).await)
            }
            Request::FinishVerification { id, group, differs } => {
                self.verifications.finish(id, group, differs);
                Response::Acknowledged
            }
            Request::InspectLog { group } => {
                let log = forced_recovery::inspect_local_log(&self, group).await;
                log.map_or_else(|reason| Response::Failed { reason }, Response::RecoverableLog)
            }
            Request::ForceSingleMember { group, others } => {
                let forced = forced_recovery::force_local(&self, group, others).await;
                forced
                    .map_or_else(|reason| Response::Failed { reason }, |()| Response::SingleMember)
            }
            Request::Transfer { group, to } => {
                let target = controller::transfer_local(&self, group, to).await;
                target.map_or_else(partition_error, |to| Response::Transferring { to })
            }
        }
    }
}

fn partition_error(error: PartitionError) -> Response {
    match error {
        PartitionError::NotLeader { leader } => Response::NotLeader { leader },
        error => Response::Failed { reason: error.to_string() },
    }
}

/// Creates a non-retriable error.
fn permission_denied(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}

impl Inner {
    /// Returns the UUID of the data directory that a node ID is bound to.
    fn uuid_of(&self, id: NodeId) -> Option<Uuid> {
        let registered = self.view.image().node(id).map(|node| node.uuid);
        registered.or_else(|| {
            self.data_dir.initial_members().iter().find(|f| f.node_id == id).map(|f| f.node_uuid)
        })
    }

    fn is_member(&self, caller: &Hello) -> bool {
        let bound = caller.node_id.and_then(|id| self.uuid_of(id));
        bound == Some(caller.node_uuid)
            && !self.is_decommissioned(caller)
            && self.rival(caller).is_none()
    }

    fn is_decommissioned(&self, caller: &Hello) -> bool {
        self.view.image().is_decommissioned(caller.node_uuid)
    }

    /// Returns the address of another process that has the caller's node ID.
    fn rival(&self, caller: &Hello) -> Option<HostPort> {
        let other = || self.processes.rival(&self.claim(caller, caller.node_id?));
        self.own_duplicate(caller).or_else(other)
    }

    /// Returns this node's address if it is in service and the caller is a copy of it.
    fn own_duplicate(&self, caller: &Hello) -> Option<HostPort> {
        let is_copy = caller.node_id == self.node_id() && caller.incarnation != self.incarnation;
        (is_copy && self.lifecycle.is_registered()).then(|| self.config.rpc_advertised.clone())
    }

    fn claim<'a>(&self, caller: &'a Hello, id: NodeId) -> Claim<'a> {
        let registered = self.view.image().node(id).map(|node| node.rpc.clone());
        let silence_ms = self.liveness.silence_ms(id, self.monotonic_ms());
        Claim { id, caller, registered, silence_ms, timeout_ms: self.liveness.timeout_ms }
    }

    /// Checks that the claimed node ID is bound to the caller's data directory.
    fn admit_link(&self, caller: &Hello, id: NodeId) -> io::Result<()> {
        if self.is_decommissioned(caller) {
            return Err(permission_denied(format!("node {id} was decommissioned")));
        }
        let cluster_uuid = self.data_dir.identity().cluster_uuid;
        let is_of_cluster = cluster_uuid.is_some() && caller.cluster_uuid == cluster_uuid;
        match self.uuid_of(id) {
            Some(uuid) if uuid == caller.node_uuid => Ok(()),
            // Only the controller hands out the cluster's UUID. It may have given the ID of a
            // decommissioned node to the caller, and this node may need the caller to learn that.
            Some(_) if is_of_cluster && !self.has_live_leader(CONTROLLER_GROUP) => Ok(()),
            Some(uuid) => {
                let directory = caller.node_uuid;
                tracing::warn!(node = id, folder = %directory, known = %uuid, "peer link rejected");
                Err(permission_denied(format!(
                    "node id {id} belongs to data directory {uuid}, not {directory}; \
                     its data was copied or replaced, so empty the directory and restart that \
                     node"
                )))
            }
            // The peer has just registered and the local metadata is behind.
            None if is_of_cluster => Ok(()),
            // Membership cannot be checked until this node has finished bootstrapping.
            None if cluster_uuid.is_none() => {
                let reason = format!("cannot verify node {id} before joining a cluster");
                Err(io::Error::new(io::ErrorKind::NotConnected, reason))
            }
            None => Err(permission_denied(format!("unknown node {id}"))),
        }
    }
}
