//! A Kafka client for a link's source cluster.

mod connection;
pub(crate) mod kerberos;
mod pool;
mod sasl;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headrace_cluster::controller::links::LinkSettings;
use headrace_cluster::image::Topic;
use headrace_cluster::HostPort;
use headrace_env::{BoxFuture, Env};
use headrace_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use headrace_wire::messages::metadata::{MetadataRequestTopic, MetadataResponseTopic};
use headrace_wire::messages::{
    FindCoordinatorRequest, ListOffsetsRequest, MetadataRequest, MetadataResponse,
};
use headrace_wire::{AnyRequest, AnyResponse, CollectOrdered, ErrorCode, Request, Str};
use tokio::time::{sleep_until, Instant};
use uuid::Uuid;

use crate::error::{check, single, LinkError, Result};
use crate::lock;
pub(crate) use connection::usable_versions;
pub use connection::CLIENT_ID;
pub use pool::ClientOptions;
use pool::Pool;
pub use sasl::TokenSource;

const MIN_REFRESH_INTERVAL: Duration = Duration::from_millis(100);
const MAX_CACHED_COORDINATORS: usize = 10_000;

/// The broker of the source that handles a request.
pub enum Target {
    Any,
    Broker(i32),
    Address(HostPort),
}

/// A partition of the source.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Remote {
    pub topic: Arc<str>,
    pub index: i32,
    /// Nil if the source has no topic IDs.
    pub topic_id: Uuid,
}

impl Remote {
    pub fn name(&self) -> Str {
        Str::from(&*self.topic)
    }

    /// Returns the error for a mirror that differs from this partition.
    pub fn needs_resync(&self, cause: &str) -> LinkError {
        LinkError::Fatal(format!(
            "{cause}; mirror it anew with: headrace link resync {}",
            self.topic
        ))
    }
}

impl std::fmt::Display for Remote {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub broker: i32,
    pub epoch: i32,
    /// The topic's current ID, which differs from nil even if the link began without IDs.
    pub topic_id: Uuid,
}

/// The offsets that a leader can report.
#[derive(Clone, Copy)]
pub(crate) enum Bound {
    LogStart,
    HighWatermark,
    /// Includes uncommitted records. Brokers other than Kafka's report the high watermark.
    LogEnd,
}

struct TopicLeaders {
    error_code: i16,
    id: Uuid,
    /// The broker and epoch of each partition that is known to have a leader.
    partitions: BTreeMap<i32, (i32, i32)>,
}

#[derive(Default)]
struct Cache {
    brokers: BTreeMap<i32, HostPort>,
    topics: BTreeMap<String, TopicLeaders>,
    /// The topics to include in the next refresh.
    stale: BTreeSet<Arc<str>>,
    coordinators: BTreeMap<String, HostPort>,
}

pub(crate) struct Source {
    pool: Mutex<Arc<Pool>>,
    cache: Mutex<Cache>,
    /// The start and result of the last refresh. Concurrent lookups share one.
    last_refresh: tokio::sync::Mutex<Option<(Instant, Result<()>)>>,
    /// Selects the server for requests that any broker can handle. Advances on failures.
    preferred_server: AtomicUsize,
}

impl Source {
    pub fn new(
        settings: Arc<LinkSettings>,
        env: Env,
        tokens: TokenSource,
        options: ClientOptions,
    ) -> Source {
        Source {
            pool: Mutex::new(Arc::new(Pool::new(settings, env, tokens, options))),
            cache: Mutex::default(),
            last_refresh: tokio::sync::Mutex::default(),
            preferred_server: AtomicUsize::new(0),
        }
    }

    /// Replaces all connections if the settings have changed.
    pub fn configure(&self, settings: &Arc<LinkSettings>) {
        let mut pool = lock(&self.pool);
        if pool.settings != *settings {
            *pool = Arc::new(pool.with_settings(Arc::clone(settings)));
        }
    }

    fn pool(&self) -> Arc<Pool> {
        Arc::clone(&lock(&self.pool))
    }

    /// Sends a request of any API. For [`Target::Any`], it must be safe to repeat.
    pub fn exchange<'a>(
        &'a self,
        target: Target,
        request: &'a dyn AnyRequest,
    ) -> BoxFuture<'a, Result<AnyResponse>> {
        Box::pin(async move {
            match target {
                Target::Any => self.try_servers(request).await,
                Target::Broker(broker) => self.pipeline(broker, &[request]).await,
                Target::Address(address) => self.pool().pipeline(&address, &[request]).await,
            }
        })
    }

    pub async fn send_to<Q: Request>(&self, target: Target, request: &Q) -> Result<Q::Response> {
        self.exchange(target, request).await.map(AnyResponse::of::<Q>)
    }

    /// Sends a request that is safe to repeat to the first broker that responds.
    pub async fn send_any<Q: Request>(&self, request: &Q) -> Result<Q::Response> {
        self.send_to(Target::Any, request).await
    }

    async fn try_servers(&self, request: &dyn AnyRequest) -> Result<AnyResponse> {
        let pool = self.pool();
        let bootstrap = pool.settings.servers.iter().cloned();
        let mut servers: Vec<_> = bootstrap.map(|(host, port)| HostPort { host, port }).collect();
        let known: Vec<_> = lock(&self.cache).brokers.values().cloned().collect();
        let others: Vec<_> = known.into_iter().filter(|known| !servers.contains(known)).collect();
        servers.extend(others);
        let (first, mut failure) = (self.preferred_server.load(Ordering::Relaxed), None);
        for attempt in first..first + servers.len() {
            // Stored beforehand, so that a caller who times out does not try the same server again.
            self.preferred_server.store(attempt + 1, Ordering::Relaxed);
            match pool.pipeline(&servers[attempt % servers.len()], &[request]).await {
                Err(LinkError::NotSent(reason) | LinkError::Unknown(reason)) => {
                    failure.get_or_insert(reason);
                }
                response => {
                    self.preferred_server.store(attempt, Ordering::Relaxed);
                    return response;
                }
            }
        }
        Err(LinkError::NotSent(failure.unwrap_or_else(|| "no server is configured".to_owned())))
    }

    pub async fn send<Q: Request>(&self, broker: i32, request: &Q) -> Result<Q::Response> {
        self.send_to(Target::Broker(broker), request).await
    }

    pub async fn brokers(&self) -> Result<Vec<i32>> {
        self.refresh().await?;
        Ok(lock(&self.cache).brokers.keys().copied().collect())
    }

    /// Returns the local IDs of the mirrors whose source topic is deleted, recreated or hidden.
    pub async fn missing(&self, topics: &[Arc<Topic>]) -> Result<BTreeSet<Uuid>> {
        if topics.is_empty() {
            return Ok(BTreeSet::new());
        }
        let names = topics.iter().map(|topic| Arc::clone(&topic.name)).collect();
        let response = self.metadata(&names).await?;
        self.check_cluster(&response)?;
        let found = response.topics.iter().filter(|topic| !topic.partitions.is_empty());
        let ids = found.map(|topic| (topic.name.as_deref(), topic.topic_id)).collect_map();
        let is_intact = |topic: &Topic| {
            let ids = ids.get(&Some(&*topic.name)).zip(topic.mirror.as_ref().map(|m| &m.source_id));
            ids.is_some_and(|(now, before)| now == before || now.is_nil() || before.is_nil())
        };
        Ok(topics.iter().filter(|topic| !is_intact(topic)).map(|topic| topic.id).collect())
    }

    /// Sends requests that the broker must handle in order. Only the last has a response.
    pub async fn pipeline(&self, broker: i32, requests: &[&dyn AnyRequest]) -> Result<AnyResponse> {
        let known = || lock(&self.cache).brokers.get(&broker).cloned();
        if known().is_none() {
            self.refresh().await?;
        }
        let address = known().ok_or(LinkError::Rejected(ErrorCode::BrokerNotAvailable))?;
        let response = self.pool().pipeline(&address, requests).await;
        if matches!(response, Err(LinkError::NotSent(_))) {
            // Its address may have changed.
            lock(&self.cache).brokers.remove(&broker);
        }
        response
    }

    /// Sends a request to a group's coordinator. `code_of` extracts the response's error code.
    pub async fn send_to_coordinator<Q: Request>(
        &self,
        group: &str,
        request: &Q,
        code_of: impl Fn(&Q::Response) -> i16,
    ) -> Result<Q::Response> {
        let address = self.take_coordinator(group).await?;
        let response = self.send_to(Target::Address(address.clone()), request).await?;
        if code_of(&response) == 0 {
            self.cache_coordinator(group, address);
        }
        Ok(response)
    }

    fn cache_coordinator(&self, group: &str, address: HostPort) {
        let mut cache = lock(&self.cache);
        if cache.coordinators.len() >= MAX_CACHED_COORDINATORS {
            // Most of those groups may be gone.
            cache.coordinators.clear();
        }
        cache.coordinators.insert(group.to_owned(), address);
    }

    /// The entry is put back only after a success, so that any failure causes a new lookup.
    fn take_coordinator<'a>(&'a self, group: &'a str) -> BoxFuture<'a, Result<HostPort>> {
        Box::pin(async move {
            if let Some(address) = lock(&self.cache).coordinators.remove(group) {
                return Ok(address);
            }
            // Checks that the servers still belong to the source.
            self.refresh_if_empty().await?;
            let request = FindCoordinatorRequest { key: Str::from(group), ..Default::default() };
            let response = self.send_any(&request).await?;
            check(response.error_code)?;
            Ok(address(&response.host, response.port))
        })
    }

    async fn refresh_if_empty(&self) -> Result<()> {
        let is_empty = lock(&self.cache).brokers.is_empty();
        match is_empty {
            true => self.refresh().await,
            false => Ok(()),
        }
    }

    /// Returns a partition's leader, from the cache if possible.
    pub async fn leader(&self, remote: &Remote) -> Result<Leader> {
        if let Ok(leader) = self.cached_leader(remote) {
            return Ok(leader);
        }
        self.forget_leader(remote);
        self.refresh().await?;
        self.cached_leader(remote)
    }

    pub fn cached_leader(&self, remote: &Remote) -> Result<Leader> {
        let unknown = LinkError::Rejected(ErrorCode::LeaderNotAvailable);
        let cache = lock(&self.cache);
        let topic = cache.topics.get(&*remote.topic).ok_or(unknown.clone())?;
        check(topic.error_code)?;
        if !remote.topic_id.is_nil() && !topic.id.is_nil() && topic.id != remote.topic_id {
            return Err(remote.needs_resync("the topic was deleted and recreated at the source"));
        }
        let &(broker, epoch) = topic.partitions.get(&remote.index).ok_or(unknown)?;
        Ok(Leader { broker, epoch, topic_id: topic.id })
    }

    /// Makes the next lookup refresh the metadata.
    pub fn forget_leader(&self, remote: &Remote) {
        let mut cache = lock(&self.cache);
        cache.stale.insert(Arc::clone(&remote.topic));
        if let Some(topic) = cache.topics.get_mut(&*remote.topic) {
            topic.partitions.remove(&remote.index);
        }
    }

    /// Fetches the brokers and the stale topics.
    pub fn refresh(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let requested = Instant::now();
            let mut last = self.last_refresh.lock().await;
            match &*last {
                Some((started, result)) if *started > requested => return result.clone(),
                Some((started, _)) => sleep_until(*started + MIN_REFRESH_INTERVAL).await,
                None => {}
            }
            let (started, stale) = (Instant::now(), lock(&self.cache).stale.clone());
            let result =
                self.metadata(&stale).await.and_then(|response| self.store(&stale, response));
            *last = Some((started, result.clone()));
            result
        })
    }

    pub async fn metadata(&self, topics: &BTreeSet<Arc<str>>) -> Result<MetadataResponse> {
        let topic = |name: &Arc<str>| MetadataRequestTopic {
            name: Some(Str::from(&**name)),
            ..Default::default()
        };
        let topics = Some(topics.iter().map(topic).collect());
        let request =
            MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        self.send_any(&request).await
    }

    /// Fails if the response comes from another cluster than the link was created for.
    pub fn check_cluster(&self, response: &MetadataResponse) -> Result<()> {
        match (self.pool().settings.source_cluster_id.as_deref(), response.cluster_id.as_deref()) {
            (Some(expected), Some(actual)) if expected != actual => {
                lock(&self.cache).brokers.clear();
                Err(LinkError::NotSent(format!(
                    "the source's address now belongs to cluster {actual:?} instead of {expected:?}"
                )))
            }
            _ => Ok(()),
        }
    }

    fn store(&self, requested: &BTreeSet<Arc<str>>, response: MetadataResponse) -> Result<()> {
        self.check_cluster(&response)?;
        let mut cache = lock(&self.cache);
        let brokers = response.brokers.iter();
        cache.brokers = brokers.map(|b| (b.node_id, address(&b.host, b.port))).collect();
        cache.stale.retain(|topic| !requested.contains(topic));
        for MetadataResponseTopic { name, error_code, topic_id, partitions, .. } in response.topics
        {
            let led = partitions.iter().filter(|partition| partition.leader_id >= 0);
            let partitions = led.map(|p| (p.partition_index, (p.leader_id, p.leader_epoch)));
            let leaders =
                TopicLeaders { error_code, id: topic_id, partitions: partitions.collect() };
            cache.topics.insert(name.unwrap_or_default().to_string(), leaders);
        }
        Ok(())
    }

    /// After a failure, the next lookup of the leader refreshes the metadata.
    pub async fn offset(&self, remote: &Remote, leader: Leader, bound: Bound) -> Result<i64> {
        let forget = |_: &LinkError| self.forget_leader(remote);
        if matches!(bound, Bound::LogEnd) {
            // Any replica reports its log end, so first check that this one is the leader.
            self.list_offset(remote, leader, Bound::HighWatermark).await.inspect_err(forget)?;
        }
        self.list_offset(remote, leader, bound).await.inspect_err(forget)
    }

    async fn list_offset(&self, remote: &Remote, leader: Leader, bound: Bound) -> Result<i64> {
        let (replica_id, timestamp) = match bound {
            Bound::LogStart => (-1, -2),
            Bound::HighWatermark => (-1, -1),
            Bound::LogEnd => (-2, -1),
        };
        let (partition_index, current_leader_epoch) = (remote.index, leader.epoch);
        let partition = ListOffsetsPartition { partition_index, current_leader_epoch, timestamp };
        let topics = vec![ListOffsetsTopic { name: remote.name(), partitions: vec![partition] }];
        let request = ListOffsetsRequest { replica_id, topics, ..Default::default() };
        let response = self.send(leader.broker, &request).await?;
        let listed = single(single(response.topics)?.partitions)?;
        check(listed.error_code).map(|()| listed.offset)
    }
}

fn address(host: &Str, port: i32) -> HostPort {
    HostPort { host: host.to_string(), port: u16::try_from(port).unwrap_or(0) }
}
