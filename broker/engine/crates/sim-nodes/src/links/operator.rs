//! Does what an operator and the control plane do with a link.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;
use std::sync::{mpsc, Arc};

use headrace_cluster::controller::command::{LinkCommand, NewTopic};
use headrace_cluster::controller::links::{
    LinkMode, LinkSecurity, LinkSettings, Mirror, MirrorState, Transition,
};
use headrace_cluster::controller::FEATURE_LEVEL_MAX;
use headrace_cluster::image::Topic;
use headrace_cluster::{ControllerCommand, Image, Node};
use headrace_env::Task;
use headrace_server::failback::{FailbackError, FailbackPlan, FailbackRequest};
use headrace_server::{cluster_id, Links};
use headrace_sim_runtime::network::{ip, Host};
use headrace_sim_runtime::system::{now_ms, pick, random};
use uuid::Uuid;

use crate::clients::topics;
use crate::machine::KAFKA_PORT;
use crate::plan::TABLE;
use crate::world::{World, RECOVERY_LIMIT_MS};

pub const SOURCE: Range<Host> = 0..3;
pub const TARGET: Range<Host> = 3..6;
pub const LINK: &str = "other";

/// Returns whether a client uses the source, and not the target.
pub fn uses_source(client: &str) -> bool {
    client.starts_with("source-")
}

fn nodes<'w>(world: &'w World, cluster: &Range<Host>) -> impl Iterator<Item = &'w Node> {
    cluster.clone().filter_map(|host| world.machines[usize::from(host)].node())
}

/// Returns a cluster's newest metadata.
pub fn image(world: &World, cluster: &Range<Host>) -> Option<Arc<Image>> {
    nodes(world, cluster).map(Node::image).max_by_key(|image| image.version())
}

pub fn topic(world: &World, cluster: &Range<Host>, name: &str) -> Option<Arc<Topic>> {
    image(world, cluster)?.topic(name).cloned()
}

pub fn high_watermarks(world: &World, cluster: &Range<Host>, name: &str) -> Vec<i64> {
    let partitions = topic(world, cluster, name).map_or(Vec::new(), |t| t.partitions.clone());
    let highest = |group| {
        let replicas = nodes(world, cluster).filter_map(|node| node.partition(group));
        replicas.map(|replica| replica.offsets().high_watermark).max().unwrap_or(0)
    };
    partitions.iter().map(|partition| highest(partition.group)).collect()
}

/// The link of the cluster `local` to the cluster `remote`.
pub struct Operator {
    pub local: Range<Host>,
    pub remote: Range<Host>,
    pub has_repaired: Cell<bool>,
}

impl Operator {
    pub fn new(local: Range<Host>, remote: Range<Host>) -> Operator {
        Operator { local, remote, has_repaired: Cell::default() }
    }

    pub fn submit(&self, world: &World, command: LinkCommand) {
        let host = pick(&Vec::from_iter(self.local.clone()));
        world.machines[usize::from(host)].submit(ControllerCommand::Link(command));
    }

    pub fn transition(&self, world: &World, topic: &str, action: Transition) {
        let (name, topics) = (LINK.to_owned(), vec![topic.to_owned()]);
        self.submit(world, LinkCommand::Transition { name, topics, action });
    }

    pub fn mirror(&self, world: &World, name: &str) -> Option<Mirror> {
        topic(world, &self.local, name)?.mirror.clone()
    }

    fn settings(&self, mode: LinkMode) -> LinkSettings {
        let servers = self.remote.clone().map(|host| (ip(host).to_string(), KAFKA_PORT));
        LinkSettings::new(mode, servers.collect(), LinkSecurity::default())
    }

    /// Creates the link, and mirrors of the topics that the cluster lacks.
    pub fn create_link(&self, world: &mut World, mode: LinkMode) -> Result<(), String> {
        let uuid = image(world, &self.remote).and_then(|image| image.cluster_uuid());
        let source_cluster_id = uuid.map(|uuid| cluster_id(uuid).to_string());
        let settings = LinkSettings { source_cluster_id, ..self.settings(mode) };
        world.wait("the link was not created", |world| {
            let (image, name) = (image(world, &self.local).unwrap_or_default(), LINK.to_owned());
            if image.feature_level() < FEATURE_LEVEL_MAX {
                return Some("the feature level is too low".to_owned());
            }
            if image.links().is_empty() {
                let (settings, random) = (settings.clone(), random().below(1 << 32) as u32);
                self.submit(world, LinkCommand::Create { name, settings, random });
                return Some("it does not exist".to_owned());
            }
            let (missing, _) =
                topics().iter().copied().find(|(name, _)| image.topic(name).is_none())?;
            let topics = Vec::from_iter(self.definition(world, missing));
            self.submit(world, LinkCommand::AddTopics { name, topics, avoid: Vec::new() });
            Some(missing.to_owned())
        })
    }

    fn definition(&self, world: &World, name: &str) -> Option<(NewTopic, Uuid)> {
        let source = topic(world, &self.remote, name)?;
        let new = NewTopic {
            partitions: source.partitions.len() as i32,
            replication_factor: 3,
            configs: source.overrides.iter().map(|(k, v)| (k.clone(), Some(v.clone()))).collect(),
            ..NewTopic::with_defaults(name, Uuid::new_v4())
        };
        Some((new, source.id))
    }

    /// Runs a request in a random node, if that is running.
    fn request<F>(&self, world: &World, request: impl FnOnce(Links) -> F) -> Option<Task>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let machine = &world.machines[usize::from(pick(&Vec::from_iter(self.local.clone())))];
        let links = machine.links()?;
        machine.spawn(|_| request(links))
    }

    pub fn resync(&self, world: &World, name: &str, fences: BTreeMap<String, String>) {
        let topics = Vec::from_iter(self.definition(world, name));
        self.request(world, |links| async move { drop(links.resync(LINK, topics, &fences).await) });
    }

    /// Sends a request of `headrace link failback`. The receiver gets its result, if it has one.
    pub fn request_failback(
        &self,
        world: &World,
        restored: Option<bool>,
        dry_run: bool,
    ) -> mpsc::Receiver<Result<FailbackPlan, FailbackError>> {
        let LinkSettings { servers, security, .. } = self.settings(LinkMode::Standby);
        let request = FailbackRequest { name: LINK.into(), servers, security, restored, dry_run };
        let (sender, result) = mpsc::channel();
        self.request(
            world,
            |links| async move { drop(sender.send(links.fail_back(request).await)) },
        );
        result
    }

    /// Repeats the request until it succeeds.
    pub fn fail_back(
        &self,
        world: &mut World,
        restored: Option<bool>,
        dry_run: bool,
    ) -> Result<FailbackPlan, String> {
        let (deadline_ms, mut failure) = (now_ms() + RECOVERY_LIMIT_MS, None);
        let mut result = self.request_failback(world, restored, dry_run);
        while now_ms() < deadline_ms {
            world.idle(200);
            match result.try_recv() {
                Ok(Ok(plan)) => return Ok(plan),
                Err(mpsc::TryRecvError::Empty) => continue,
                Ok(Err(error)) => failure = Some(error),
                Err(mpsc::TryRecvError::Disconnected) => {}
            }
            result = self.request_failback(world, restored, dry_run);
        }
        Err(format!("the failback did not fence its topics: {failure:?}"))
    }

    /// Resyncs the compacted topic if it has stopped for a missed tombstone or marker.
    pub fn repair(&self, world: &World) {
        let error = self.mirror(world, TABLE).and_then(|mirror| mirror.error);
        if error.is_some_and(|error| error.contains("before it was mirrored")) {
            self.has_repaired.set(true);
            self.resync(world, TABLE, BTreeMap::new());
        }
    }

    /// Applies an action to each topic that is mirroring, and returns one that has not left.
    pub fn take_over(&self, world: &World, action: Transition) -> Option<String> {
        self.obstacle(world, |topic, mirror| {
            if mirror.state == MirrorState::Mirroring {
                self.transition(world, topic, action);
            }
            mirror.state.is_owned_locally()
        })
    }

    /// Checks every topic, and describes one that is not done.
    pub fn obstacle(
        &self,
        world: &World,
        is_done: impl Fn(&str, &Mirror) -> bool,
    ) -> Option<String> {
        let obstacles = topics().iter().map(|&(topic, _)| match self.mirror(world, topic) {
            Some(mirror) if is_done(topic, &mirror) => None,
            mirror => Some(format!("{topic} is {mirror:?}")),
        });
        Vec::from_iter(obstacles.flatten()).into_iter().next()
    }

    pub fn has_equal_ends(&self, world: &World, topic: &str) -> bool {
        high_watermarks(world, &self.local, topic) == high_watermarks(world, &self.remote, topic)
    }
}
