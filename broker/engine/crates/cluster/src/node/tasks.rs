//! What a node does all the time: listen, gossip, look after the controller's group.

use bytes::Bytes;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::Duration;

use headrace_raft::RaftMessage;
use tokio::net::TcpListener;
use tokio::time::Instant;
use uuid::Uuid;

use super::inner::Inner;
use super::{
    balance, birth, controller, properties, reassign, reconcile, recovery, space, successor,
    tombstones, voters,
};
use crate::controller::{ControllerCommand, ControllerReply, FEATURE_LEVEL_MAX};
use crate::error::{ControllerError, PartitionError, StartError};
use crate::identity::random_uuid;
use crate::image::{HostPort, Image, NodeId, RaftGroupId, CONTROLLER_GROUP};
use crate::partition::LeaderInfo;
use crate::rpc::frame::kind;
use crate::rpc::gossip::Gossip;
use crate::rpc::hello::{Hello, Purpose};
use crate::rpc::link::LinkHost;
use crate::rpc::messages::{About, Request, Response};
use crate::rpc::server::{serve, ServerHost};
use crate::shard::Input;

/// A sign of life to every node at least this often.
const GOSSIP_EVERY: Duration = Duration::from_millis(300);
/// All that this node leads is told again this often, should a message have been lost.
const GOSSIP_ALL_EVERY: Duration = Duration::from_secs(5);
/// How often what this node has and leads is counted, for its metrics.
const COUNT_EVERY: Duration = Duration::from_secs(1);
/// News within this time share a message.
const GOSSIP_GATHER: Duration = Duration::from_millis(2);
const DUTIES_EVERY: Duration = Duration::from_millis(200);
/// The same until the cluster has its name: nobody is served before.
const BIRTH_DUTIES_EVERY: Duration = Duration::from_millis(10);
/// How long a new cluster waits for a founder before it serves without it.
const FOUNDERS_WAIT: Duration = Duration::from_secs(10);
const REGISTER_RETRY: Duration = Duration::from_millis(500);
/// How often a full shard queue is tried again, and for how long.
const SHARD_RETRY_EVERY: Duration = Duration::from_millis(1);
const SHARD_RETRIES: usize = 5_000;

/// Starts all of it.
pub(crate) fn start(inner: &Arc<Inner>) {
    let spawn = |name: &'static str, task: futures::Task| {
        tracing::debug!(name, "task starts");
        inner.keep(inner.rt.spawn(task).abort_handle());
    };
    spawn("listen", Box::pin(listen(inner.clone())));
    spawn("space", Box::pin(space::watch(inner.clone())));
    spawn("main", Box::pin(main(inner.clone())));
}

mod futures {
    pub(super) type Task =
        std::pin::Pin<Box<dyn std::future::Future<Output = ()> + Send + 'static>>;
}

async fn listen(inner: Arc<Inner>) {
    let Some(listener) = inner.take_listener() else { return };
    match TcpListener::from_std(listener) {
        Ok(listener) => {
            let door = inner.door.clone();
            tokio::select! {
                () = serve(listener, door.clone(), inner) => {}
                () = door.follow_files() => {}
            }
        }
        Err(error) => tracing::error!(%error, "cannot listen for other nodes"),
    }
}

async fn main(inner: Arc<Inner>) {
    birth::enter_cluster(&inner).await;
    inner.keep(inner.rt.spawn(birth::watch_the_seeds(inner.clone())).abort_handle());
    if let Err(why) = reconcile::open_controller(&inner).await {
        tracing::error!(why, "cannot open the controller's replica; this node serves nothing");
        return;
    }
    inner.keep(inner.rt.spawn(reconcile::run(inner.clone())).abort_handle());
    inner.keep(inner.rt.spawn(reassign::run(inner.clone())).abort_handle());
    inner.keep(inner.rt.spawn(successor::run(inner.clone())).abort_handle());
    inner.keep(inner.rt.spawn(balance::run(inner.clone())).abort_handle());
    inner.keep(inner.rt.spawn(tombstones::run(inner.clone())).abort_handle());
    inner.keep(inner.rt.spawn(gossip(inner.clone())).abort_handle());
    inner.keep(inner.rt.spawn(duties(inner.clone())).abort_handle());
    register(&inner).await;
}

/// Tells the controller about this node, once per start.
async fn register(inner: &Arc<Inner>) {
    loop {
        let command = ControllerCommand::RegisterNode(birth::registration(inner));
        match controller::request(inner, command).await {
            Ok(ControllerReply::NodeRegistered { node_id, .. }) => {
                tracing::info!(node_id, "registered with the controller");
                properties::settle(inner).await;
                inner.enter_service();
                return;
            }
            Ok(other) => tracing::error!(?other, "unexpected reply to a registration"),
            Err(ControllerError::Refused(error)) => {
                inner.fail(StartError::Config { setting: "node_id", why: error.to_string() });
            }
            Err(error) => tracing::warn!(%error, "not registered with the controller yet"),
        }
        tokio::time::sleep(REGISTER_RETRY).await;
    }
}

/// Tells other nodes what this one leads.
async fn gossip(inner: Arc<Inner>) {
    let (mut all_at, mut count_at) = (Instant::now(), Instant::now());
    let mut orphans_at = Instant::now();
    let host: Arc<dyn LinkHost> = inner.clone();
    loop {
        let wait = tokio::time::timeout(GOSSIP_EVERY, inner.news.notified());
        if wait.await.is_ok() {
            tokio::time::sleep(GOSSIP_GATHER).await;
        }
        open_links(&inner, &host);
        let all = Instant::now() >= all_at;
        let news = inner.leaders.take_news();
        let mut leaders = if all { inner.leaders.served() } else { news };
        if Instant::now() >= orphans_at {
            orphans_at = Instant::now() + GOSSIP_EVERY;
            let Some(leader) = inner.identity().node_id else { continue };
            let info = |epoch| LeaderInfo { leader, epoch, in_sync: Vec::new() };
            let orphans = inner.leaders.take_orphans(all);
            leaders.extend(orphans.into_iter().map(|(group, epoch)| (group, info(epoch))));
        }
        // After a restart, peers must learn soon what this node no longer leads.
        if all && inner.registered.load(Ordering::Acquire) {
            all_at = Instant::now() + GOSSIP_ALL_EVERY;
        }
        let (draining, trouble) = (inner.shall_not_lead(), inner.trouble());
        let now_ms = Some(inner.env.clock.now_ms());
        let message = Gossip { draining, complete: all, leaders, now_ms, trouble }.encode();
        for node in inner.links.nodes() {
            inner.links.send(node, kind::GOSSIP, message.clone());
        }
        if Instant::now() >= count_at {
            count_at = Instant::now() + COUNT_EVERY;
            count(&inner);
        }
    }
}

/// Links to all nodes that are known, and to no others.
fn open_links(inner: &Arc<Inner>, host: &Arc<dyn LinkHost>) {
    let Some(me) = inner.identity().node_id else { return };
    let image = inner.view.image();
    let founders = inner.founders();
    let founders = founders.iter().filter(|founder| !image.has_left(founder.node_uuid));
    let known = image.nodes().map(|n| n.id).chain(founders.map(|f| f.node_id));
    // Until this node has caught up, its metadata may lack the controller that it has to answer.
    let callers = (!inner.registered.load(Ordering::Acquire)).then(|| inner.callers());
    let known = known.chain(callers.unwrap_or_default());
    let known: BTreeSet<NodeId> = known.filter(|&node| node != me).collect();
    for &node in &known {
        inner.links.open(node, host, &inner.rt);
    }
    if inner.links.count() > known.len() {
        inner.links.keep(&known);
    }
}

fn count(inner: &Inner) {
    let hosted = inner.hosted.read().unwrap_or_else(|e| e.into_inner()).len();
    inner.metrics.replicas.set(i64::try_from(hosted).unwrap_or(i64::MAX));
    let served = inner.leaders.served();
    inner.metrics.leaders.set(i64::try_from(served.len()).unwrap_or(i64::MAX));
    let wrong = inner.wrong_clocks();
    let before = inner.metrics.wrong_clocks.set(i64::try_from(wrong.len()).unwrap_or(i64::MAX));
    if !wrong.is_empty() && before == 0 {
        tracing::warn!(nodes = ?wrong, "clocks differ; \
            a node whose clock is wrong deletes nothing by age");
    }
    let image = inner.view.image();
    let under = served.iter().filter(|(group, info)| {
        image.group(*group).is_some_and(|(_, _, p)| info.in_sync.len() < p.replicas.len())
    });
    inner.metrics.under_replicated.set(i64::try_from(under.count()).unwrap_or(i64::MAX));
    let alive: Vec<NodeId> = image.nodes().map(|n| n.id).filter(|&n| inner.is_alive(n)).collect();
    let groups = image.groups();
    let led = (groups.len(), inner.leaders.count_led(groups.map(|(&group, _)| group), &alive));
    inner.metrics.leaderless.set(i64::try_from(led.0 - led.1).unwrap_or(i64::MAX));
}

/// What the controller's leader sees to, and what each node sees to for itself.
async fn duties(inner: Arc<Inner>) {
    let (mut unnamed_since, mut leads_since) = (None, None);
    loop {
        let named = inner.identity().cluster_uuid.is_some();
        tokio::time::sleep(if named { DUTIES_EVERY } else { BIRTH_DUTIES_EVERY }).await;
        let image = inner.view.image();
        note_cluster(&inner, &image);
        let Some(me) = inner.identity().node_id else { continue };
        tell_shards(&inner, &image, me).await;
        let leads = inner.leaders.get(CONTROLLER_GROUP).is_some_and(|info| info.leader == me);
        if !leads {
            leads_since = None;
            continue;
        }
        if image.cluster_uuid().is_none() {
            let since: Instant = *unnamed_since.get_or_insert_with(Instant::now);
            if founders_are_in(&inner, &image) || since.elapsed() >= FOUNDERS_WAIT {
                name_cluster(&inner).await;
            }
        } else {
            voters::follow_nodes(&inner, &image, *leads_since.get_or_insert_with(Instant::now));
            raise_feature_level(&inner, &image).await;
        }
    }
}

/// Writes the cluster's name into the data folder when it is known.
fn note_cluster(inner: &Inner, image: &Image) {
    let identity = inner.identity();
    let (Some(cluster), Some(id)) = (image.cluster_uuid(), identity.node_id) else { return };
    if identity.cluster_uuid == Some(cluster) {
        return;
    }
    let noted = identity.joined(cluster, id).and_then(|identity| inner.set_identity(identity));
    if let Err(error) = noted {
        tracing::error!(%error, "cannot save the cluster's name");
    }
}

/// Has the controller know how many shards this node has, once the cluster can: nodes register
/// before the feature level rises.
async fn tell_shards(inner: &Arc<Inner>, image: &Image, me: NodeId) {
    let registration = birth::registration(inner);
    let known = image.node(me).is_none_or(|node| node.shards == registration.shards);
    if known || image.feature_level() < 2 {
        return;
    }
    if let Err(error) =
        controller::request(inner, ControllerCommand::RegisterNode(registration)).await
    {
        tracing::debug!(%error, "the number of shards was not told");
    }
}

/// Whether topics can have replicas on all that the cluster is born with.
fn founders_are_in(inner: &Inner, image: &Image) -> bool {
    inner.founders().iter().all(|founder| image.node(founder.node_id).is_some())
}

/// What all nodes know, the cluster may use.
async fn raise_feature_level(inner: &Arc<Inner>, image: &Image) {
    let known = image.nodes().map(|node| node.feature_level_max).min();
    let Some(level) = known.map(|known| known.min(FEATURE_LEVEL_MAX)) else { return };
    // Whoever restarts nodes may yet go back to the release before.
    let waits = !image.cluster().raises_feature_level || image.permit().is_some();
    if level <= image.feature_level() || waits {
        return;
    }
    match controller::request(inner, ControllerCommand::SetFeatureLevel { level }).await {
        Ok(_) => tracing::info!(level, "all nodes know this feature level: it is in force"),
        // A node of an older release has come, or there is no quorum; the next look shows it.
        Err(error) => tracing::debug!(%error, level, "the feature level was not raised"),
    }
}

/// Nobody is served before the cluster has its name: what comes before it in the log is in force.
async fn name_cluster(inner: &Arc<Inner>) {
    raise_feature_level(inner, &inner.view.image()).await;
    // `authorization` needs level 2, and is applied only before the cluster has its UUID.
    let authorizes = inner.config.cluster_properties.contains_key("authorization");
    if authorizes && inner.view.image().feature_level() < 2 {
        return;
    }
    if let Err(error) = properties::set_missing(inner).await {
        tracing::debug!(%error, "the new cluster's properties are not set yet");
        return;
    }
    let cluster_uuid = random_uuid(inner.env.random.as_ref());
    let seed_nodes = i32::try_from(inner.config.seeds.len()).unwrap_or(i32::MAX);
    let command =
        ControllerCommand::SetClusterUuid { cluster_uuid, seed_nodes, replicated_by_default: true };
    match controller::request(inner, command).await {
        Ok(_) => tracing::info!(cluster = %cluster_uuid, "the cluster has its name"),
        // Another one was first, or there is no quorum; the next look shows it.
        Err(error) => tracing::debug!(%error, "the cluster was not named"),
    }
}

impl ServerHost for Inner {
    fn admit(&self, caller: &Hello) -> io::Result<Hello> {
        let identity = self.identity();
        if let (Some(ours), Some(theirs)) = (identity.cluster_uuid, caller.cluster_uuid) {
            if ours != theirs {
                let node = &caller.rpc;
                tracing::warn!(%node, cluster = %theirs, "refused a node of another cluster");
                return Err(refusal(format!(
                    "this node ({}) belongs to cluster {ours}, the caller to {theirs}",
                    self.config.rpc_advertised
                )));
            }
        }
        if let (Purpose::Link, Some(id)) = (caller.purpose, caller.node_id) {
            self.admit_link(caller, id)?;
            self.note_address(id, caller.rpc.clone());
            self.heard_of(id);
        }
        Ok(self.hello(caller.purpose))
    }

    fn peer_addresses(&self) -> Vec<HostPort> {
        let image = self.view.image();
        let founders = self.founders().into_iter().filter(|f| !image.has_left(f.node_uuid));
        let members = image.nodes().map(|node| node.rpc.clone()).chain(founders.map(|f| f.rpc));
        let mut addresses: BTreeSet<_> = members.chain(self.config.seeds.clone()).collect();
        addresses.remove(&self.config.rpc_advertised);
        addresses.into_iter().collect()
    }

    fn is_removed(&self, caller: &Hello) -> bool {
        self.view.image().has_left(caller.node_uuid)
    }

    fn authorize(&self, caller: &Hello, request: &Request) -> bool {
        match request {
            // This is also how a removed node learns that it was removed.
            Request::Discover => true,
            Request::Join(registration) => registration.node_uuid == caller.node_uuid,
            _ => self.is_member(caller),
        }
    }

    async fn raft(&self, from: NodeId, messages: Vec<(RaftGroupId, RaftMessage)>, bytes: usize) {
        self.heard_of(from);
        let shards = self.shards();
        if shards.is_empty() {
            return;
        }
        let mut parts: Vec<Vec<(RaftGroupId, RaftMessage)>> = vec![Vec::new(); shards.len()];
        for (group, message) in messages {
            parts[(group % shards.len() as u64) as usize].push((group, message));
        }
        for (shard, messages) in shards.iter().zip(parts) {
            if messages.is_empty() {
                continue;
            }
            let mut input = Box::new(Input::Peer { from, messages, bytes });
            for _ in 0..SHARD_RETRIES {
                match shard.offer(*input) {
                    // While it is full, this link is not read: the sender feels it.
                    Err((PartitionError::Overloaded, back)) => input = back,
                    Ok(()) | Err(_) => break,
                }
                tokio::time::sleep(SHARD_RETRY_EVERY).await;
            }
        }
    }

    fn beat(&self, from: NodeId, shard: u64, shards: u64) {
        self.heard_of(from);
        for own in self.shards().iter() {
            // One that has no room for it hears the next.
            let _ = own.try_send(Input::Beat { from, shard, shards });
        }
    }

    fn gossip(&self, from: NodeId, gossip: Gossip) {
        self.heard_of(from);
        self.heard_time(from, gossip.now_ms);
        self.node_draining(from, gossip.draining);
        self.node_troubled(from, gossip.trouble);
        let claims = gossip.complete.then_some(&gossip.leaders[..]);
        self.leaders.expire_unclaimed(from, claims, self.env.clock.moment().monotonic_ms);
        for (group, info) in gossip.leaders {
            match info.in_sync.is_empty() {
                true => self.leaders.withdraw(group, from, info.epoch),
                false => self.leaders.learn(group, info),
            }
        }
    }

    async fn entries(self: Arc<Self>, group: RaftGroupId, range: Range<u64>) -> Bytes {
        super::mending::serve(self.partition(group), range).await
    }

    async fn request(self: Arc<Self>, caller: Hello, request: Request) -> Response {
        match request {
            // Answered with another kind of frame.
            Request::Entries { .. } => Response::Failed { why: "not asked here".to_string() },
            Request::Discover => {
                let you_left = self.view.image().has_left(caller.node_uuid);
                Response::About(Box::new(About { you_left, ..birth::about(&self) }))
            }
            Request::Load => Response::Load(Box::new(balance::own_load(&self).await)),
            Request::Join(registration) => birth::admit(&self, *registration).await,
            Request::Controller(command) => controller::serve(&self, *command).await,
            Request::Progress { group } => match controller::progress_here(&self, group).await {
                Ok(progress) => Response::Progress(progress),
                Err(PartitionError::NotLeader { leader }) => Response::NotLeader { leader },
                Err(error) => Response::Failed { why: error.to_string() },
            },
            Request::Copy { group } => match recovery::copy_here(&self, group).await {
                Ok(copy) => Response::Copy(copy),
                Err(why) => Response::Failed { why },
            },
            Request::GoAlone { group, above_term } => {
                match recovery::go_alone_here(&self, group, above_term).await {
                    Ok(()) => Response::Alone,
                    Err(why) => Response::Failed { why },
                }
            }
            Request::Transfer { group, to } => {
                match controller::transfer_here(&self, group, to).await {
                    Ok(to) => Response::Transferring { to },
                    Err(PartitionError::NotLeader { leader }) => Response::NotLeader { leader },
                    Err(error) => Response::Failed { why: error.to_string() },
                }
            }
        }
    }

    async fn forwarded(self: Arc<Self>, caller: &Hello, body: Bytes) -> Result<Bytes, String> {
        let ours = self.identity().cluster_uuid;
        if ours.is_none() || caller.cluster_uuid != ours || !self.is_member(caller) {
            return Err("a stranger asks what only nodes of the cluster may ask".to_string());
        }
        match self.forwarded.get() {
            Some(handler) => handler(body).await,
            None => Err("this node is not ready to be asked".to_string()),
        }
    }

    fn received(&self, bytes: usize) {
        self.metrics.rpc_received_bytes.inc_by(bytes as u64);
    }
}

/// A no that asking again does not change.
fn refusal(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}

impl Inner {
    /// Returns the UUID of the data directory that a node id is bound to.
    fn uuid_of(&self, id: NodeId) -> Option<Uuid> {
        let registered = self.view.image().node(id).map(|node| node.uuid);
        registered.or_else(|| self.founders().iter().find(|f| f.node_id == id).map(|f| f.node_uuid))
    }

    fn is_member(&self, caller: &Hello) -> bool {
        let bound = caller.node_id.and_then(|id| self.uuid_of(id));
        bound == Some(caller.node_uuid) && !self.is_removed(caller)
    }

    /// A link speaks for a node: its id must be bound to the caller's data folder.
    fn admit_link(&self, caller: &Hello, id: NodeId) -> io::Result<()> {
        if self.is_removed(caller) {
            return Err(refusal(format!("node {id} was taken out of the cluster")));
        }
        match self.uuid_of(id) {
            Some(uuid) if uuid == caller.node_uuid => Ok(()),
            Some(uuid) => {
                let folder = caller.node_uuid;
                tracing::warn!(node = id, %folder, known = %uuid, "refused a node's connection");
                Err(refusal(format!(
                    "node id {id} belongs to data folder {uuid}, the caller's is {folder}: its \
                     data is a copy or was replaced; empty the folder and start the node again"
                )))
            }
            // Registered a moment ago: the news has not come here yet.
            None if caller.cluster_uuid.is_some()
                && caller.cluster_uuid == self.identity().cluster_uuid =>
            {
                Ok(())
            }
            // Who belongs to a cluster shows only once it is born, here too.
            None if self.identity().cluster_uuid.is_none() => {
                let why = format!("this node has no cluster yet and cannot know node {id}");
                Err(io::Error::new(io::ErrorKind::NotConnected, why))
            }
            None => Err(refusal(format!("node {id} is not known here"))),
        }
    }
}
