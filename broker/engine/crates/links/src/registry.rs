//! The clients and partition sessions of this node, kept in line with the metadata.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headrace_cluster::controller::links::{Link, LinkSettings};
use headrace_cluster::controller::ownership::topics::is_unsettled;
use headrace_cluster::image::Topic;
use headrace_cluster::{Image, PartitionHandle, ReplicaGroupId};
use headrace_coordinators::operations::Operations;
use headrace_coordinators::ServiceDeps;
use headrace_env::Task;
use tokio::sync::{broadcast::error::RecvError, watch};

use crate::client::LinkClient;
use crate::lock;
use crate::partition::{LinkedPartition, Route};
use crate::reporter::Reporter;
use crate::session::Session;
use crate::source::{kerberos, ClientOptions, Remote, Source, TokenSource};

/// Periodic reconciliation covers missed events.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(250);

struct Running {
    partition: Arc<LinkedPartition>,
    task: Task,
    generation: u32,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(crate) struct Registry {
    pub deps: ServiceDeps,
    pub tokens: TokenSource,
    pub stop: watch::Sender<bool>,
    pub reporter: Reporter,
    pub operations: Operations,
    clients: Mutex<BTreeMap<String, Arc<LinkClient>>>,
    sessions: Mutex<BTreeMap<ReplicaGroupId, Running>>,
}

impl Registry {
    pub fn start(deps: &ServiceDeps, tokens: TokenSource) -> Arc<Registry> {
        let registry = Arc::new(Registry {
            deps: deps.clone(),
            tokens,
            stop: watch::channel(false).0,
            reporter: Reporter::start(deps.node.clone(), &deps.runtime),
            operations: Operations::new(deps.node.clone(), deps.env.clone()),
            clients: Mutex::default(),
            sessions: Mutex::default(),
        });
        headrace_env::spawn_on(&deps.runtime, Arc::clone(&registry).watch());
        registry
    }

    /// Runs a task until it ends or the node stops.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> Task {
        let mut stop = self.stop.subscribe();
        headrace_env::spawn_on(&self.deps.runtime, async move {
            tokio::select! {
                () = task => {}
                _ = stop.wait_for(|is_stopped| *is_stopped) => {}
            }
        })
    }

    pub fn client(&self, name: &str, link: &Link) -> Arc<LinkClient> {
        let mut clients = lock(&self.clients);
        if let Some(client) = clients.get(name).filter(|c| c.producer_id == link.producer_id) {
            return Arc::clone(client);
        }
        let _context = self.deps.runtime.enter();
        let (env, tokens) = (self.deps.env.clone(), Arc::clone(&self.tokens));
        let client = Arc::new(LinkClient::start(name, link, env, tokens));
        clients.insert(name.to_owned(), Arc::clone(&client));
        client
    }

    /// Returns a client for settings that no link has yet, or why not all nodes could use them.
    pub fn connect(&self, settings: LinkSettings) -> Result<Source, String> {
        let uses_kerberos =
            settings.security.sasl.iter().any(|s| s.mechanism == kerberos::MECHANISM);
        if uses_kerberos && self.deps.node.image().feature_level() < kerberos::SINCE_LEVEL {
            return Err(format!(
                "a link with Kerberos needs feature level {}; finish the upgrade first",
                kerberos::SINCE_LEVEL
            ));
        }
        let (env, tokens) = (self.deps.env.clone(), Arc::clone(&self.tokens));
        Ok(Source::new(settings.into(), env, tokens, ClientOptions::default()))
    }

    pub fn clients(&self) -> Vec<Arc<LinkClient>> {
        lock(&self.clients).values().cloned().collect()
    }

    pub fn partitions(&self) -> Vec<Arc<LinkedPartition>> {
        lock(&self.sessions).values().map(|running| Arc::clone(&running.partition)).collect()
    }

    /// Returns the partition's session, starting one if this node has just become its leader.
    pub fn partition(
        &self,
        image: &Image,
        topic: &Topic,
        index: i32,
        handle: &PartitionHandle,
    ) -> Option<Arc<LinkedPartition>> {
        let mut sessions = lock(&self.sessions);
        let running = sessions.get(&handle.group()).filter(|running| !running.task.is_finished());
        // A failback gives the topic another source.
        let generation = topic.mirror.as_ref().map_or(0, |mirror| mirror.generation);
        let running = running.filter(|running| running.generation >= generation);
        if let Some(running) = running.filter(|running| running.partition.is_current(handle)) {
            return Some(Arc::clone(&running.partition));
        }
        sessions.remove(&handle.group());
        let mirror =
            topic.mirror.as_ref().filter(|m| !m.state.is_final() || is_unsettled(m, index))?;
        let link = image.links().get(&mirror.link)?;
        if !handle.offsets().is_leader || *self.stop.borrow() {
            return None;
        }
        let remote = Remote { topic: Arc::clone(&topic.name), index, topic_id: mirror.source_id };
        let client = self.client(&mirror.link, link);
        let partition = LinkedPartition::new(
            client,
            (topic.id, remote),
            handle.clone(),
            self.deps.node.clone(),
        );
        let partition = Arc::new(partition);
        if mirror.state.is_final() {
            partition.set_route(Route::Local);
        }
        let session = Session {
            partition: Arc::clone(&partition),
            deps: self.deps.clone(),
            reporter: self.reporter.clone(),
        };
        let task = headrace_env::spawn_on(&self.deps.runtime, session.run());
        sessions.insert(
            handle.group(),
            Running { partition: Arc::clone(&partition), task, generation },
        );
        Some(partition)
    }

    fn reconcile(&self) {
        let (node, image) = (&self.deps.node, self.deps.node.image());
        lock(&self.sessions).retain(|group, Running { partition, task, .. }| {
            !task.is_finished() && node.partition(*group).is_some_and(|h| partition.is_current(&h))
        });
        lock(&self.clients).retain(|name, client| {
            let link = image.links().get(name);
            link.inspect(|link| client.source.configure(&link.settings)).is_some()
        });
        for topic in image.links().keys().flat_map(|link| image.mirrors(link)).map(|(t, _)| t) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                if let Some(handle) = node.partition(partition.group) {
                    self.partition(&image, topic, index, &handle);
                }
            }
        }
    }

    async fn watch(self: Arc<Self>) {
        let node = &self.deps.node;
        let (mut changes, mut stop) = (node.image_changes(), self.stop.subscribe());
        let mut leaders = node.leadership_events();
        while !*stop.borrow() {
            self.reconcile();
            let is_active = !node.image().links().is_empty() || !lock(&self.sessions).is_empty();
            let is_open = tokio::select! {
                changed = changes.changed() => changed.is_ok(),
                event = leaders.recv(), if is_active => !matches!(event, Err(RecvError::Closed)),
                () = tokio::time::sleep(RECONCILE_INTERVAL), if is_active => true,
                _ = stop.changed() => false,
            };
            if !is_open {
                break;
            }
            // One pass covers all events so far.
            leaders = leaders.resubscribe();
        }
        lock(&self.sessions).clear();
        lock(&self.clients).clear();
    }
}
