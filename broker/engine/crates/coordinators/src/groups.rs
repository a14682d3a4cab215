//! Group coordinators, backed by `__consumer_offsets`.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use headrace_cluster::controller::names::CONSUMER_OFFSETS;
use headrace_cluster::image::Image;
use headrace_cluster::NodeId;
use headrace_env::BoxFuture;
use headrace_groups::records::Record;
use headrace_groups::share::ShareGroups;
use headrace_groups::{
    Config, ConsumerConfig, Coordinator, GroupRequestContext, GroupState, MigrationPolicy, Request,
    Response, TopicFilter, Topics, TransactionalOffsets, WriteError, MAX_NAME_BYTES,
};
use headrace_wire::marker::Marker;
use headrace_wire::messages::TxnOffsetCommitResponse;
use headrace_wire::{ErrorCode, Str};
use uuid::Uuid;

use crate::host::JobSender;
use crate::machine::{AppendError, Effect, Entry, StateMachine, Token, WriteId};
use crate::optimistic::{key_values, Change, Optimistic};
use crate::topics::ImageTopics;
use crate::{optimistic, HostSet, ServiceDeps};

const SHARE_EXPIRY_INTERVAL_MS: i64 = 250;

/// The client that sent a request.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    pub api_version: i16,
    /// Empty if the client sent none.
    pub client_id: Str,
    /// In Kafka's format: `/192.0.2.7`.
    pub client_host: Str,
    /// Limits the topics that a pattern subscription matches; `None` allows all.
    pub topic_filter: Option<Arc<dyn TopicFilter>>,
}

/// A request with its caller's details.
pub(crate) struct GroupRequest {
    pub(crate) version: i16,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) uuid: Uuid,
    pub(crate) topic_filter: Option<Arc<dyn TopicFilter>>,
    pub(crate) request: Request,
}

/// All group coordinators of this node. Cheap to clone.
#[derive(Clone)]
pub struct GroupCoordinators(pub(crate) Arc<HostSet<Groups>>);

impl GroupCoordinators {
    pub(crate) fn start(deps: ServiceDeps) -> GroupCoordinators {
        let worker = Arc::new(|_, work: Infallible| match work {});
        GroupCoordinators(HostSet::start(CONSUMER_OFFSETS, deps, worker))
    }

    /// Returns the coordinator of `group`, creating `__consumer_offsets` on first use.
    ///
    /// # Errors
    /// `INVALID_GROUP_ID`, or `COORDINATOR_NOT_AVAILABLE` if the topic cannot be created or the
    /// partition is leaderless.
    pub async fn find(&self, group: &str) -> Result<NodeId, ErrorCode> {
        if group.len() > MAX_NAME_BYTES {
            return Err(ErrorCode::InvalidGroupId);
        }
        self.0.topic.find(group).await
    }

    /// Routes a request to its group's coordinator on this node.
    pub(crate) async fn route(&self, caller: &Caller, request: Request) -> Response {
        match self.0.jobs_for(request.group().unwrap_or_default()) {
            Ok(jobs) => self.send(&jobs, caller, request).await,
            Err(code) => request.error_response(caller.api_version, code),
        }
    }

    /// Ends a transaction in a partition of `__consumer_offsets`. Its committed offsets are visible
    /// when this returns.
    pub async fn end_transaction(
        &self,
        partition: i32,
        marker: Marker,
        transaction_v2: bool,
        began_before: Option<i64>,
    ) -> ErrorCode {
        let jobs = match self.0.jobs(partition) {
            Ok(jobs) => jobs,
            Err(code) => return code,
        };
        let caller = Caller::default();
        let request = Request::EndTransaction { marker, transaction_v2, began_before };
        match self.send(&jobs, &caller, request).await {
            Response::TransactionEnded(code) => code,
            _ => ErrorCode::UnknownServerError,
        }
    }

    /// Returns the partition of `__consumer_offsets` that a group belongs to, once the topic
    /// exists.
    pub fn partition_of(&self, group: &str) -> Option<i32> {
        super::topic::partition_for_key(&self.0.node.image(), CONSUMER_OFFSETS, group)
    }

    /// Stores offsets as part of a transaction.
    pub async fn txn_offset_commit(
        &self,
        caller: &Caller,
        commit: TransactionalOffsets,
    ) -> TxnOffsetCommitResponse {
        match self.route(caller, Request::TxnOffsetCommit(commit)).await {
            Response::TxnOffsetCommit(response) => response,
            _ => TxnOffsetCommitResponse::default(),
        }
    }

    /// Reads or updates the share groups of `group`'s coordinator, and waits until that is durable.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` if the change `may_create` the group and another group type has its ID.
    pub async fn change_share_group<R: Send + 'static>(
        &self,
        group: &Str,
        may_create: bool,
        change: impl FnOnce(&mut ShareGroups, &str, i64) -> (Vec<Record>, R) + Send + 'static,
    ) -> Result<R, ErrorCode> {
        let (creates, id) = (may_create.then(|| group.clone()), group.clone());
        let change = move |groups: &mut ShareGroups, now_ms| change(groups, &id, now_ms);
        optimistic::change(self.0.jobs_for(group)?, |change| Event::Share(change, creates), change)
            .await
    }

    pub async fn read_share_group<R: Send + 'static>(
        &self,
        group: &Str,
        read: impl FnOnce(&ShareGroups, &str) -> R + Send + 'static,
    ) -> Result<R, ErrorCode> {
        self.change_share_group(group, false, |groups, id, _| (Vec::new(), read(groups, id))).await
    }

    /// Returns the IDs and states of this node's share groups, and an error if some are missing.
    pub async fn list_share_groups(&self) -> (Vec<(String, &'static str)>, Option<ErrorCode>) {
        let (mut listed, mut error) = (Vec::new(), None);
        for jobs in self.0.all_jobs() {
            let list = |groups: &mut ShareGroups, _| (Vec::new(), groups.list());
            match async {
                optimistic::change(jobs?, |change| Event::Share(change, None), list).await
            }
            .await
            {
                Ok(groups) => listed.extend(groups),
                Err(ErrorCode::NotCoordinator) => {}
                Err(code) => error = Some(code),
            }
        }
        (listed, error)
    }

    pub(crate) fn send<'a>(
        &'a self,
        jobs: &'a JobSender<Groups>,
        caller: &'a Caller,
        request: Request,
    ) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            let not_coordinator =
                request.error_response(caller.api_version, ErrorCode::NotCoordinator);
            let group_request = GroupRequest {
                version: caller.api_version,
                client_id: caller.client_id.to_string(),
                client_host: caller.client_host.to_string(),
                uuid: headrace_cluster::identity::random_uuid(self.0.env.random.as_ref()),
                topic_filter: caller.topic_filter.clone(),
                request,
            };
            super::send(jobs, group_request).await.unwrap_or(not_coordinator)
        })
    }
}

/// The groups of all types in one partition. A group ID belongs to one type at a time.
pub(crate) struct Groups {
    coordinator: Coordinator,
    shares: Optimistic<ShareGroups>,
    topics: Arc<dyn Topics>,
    next_share_expiry_ms: i64,
}

pub(crate) enum Event {
    TopicsDeleted(Vec<(String, Uuid)>),
    /// A change to share groups, and the group that it creates if necessary.
    Share(Change<ShareGroups>, Option<Str>),
}

impl StateMachine for Groups {
    const KIND: &'static str = "groups";
    type Config = Config;
    type Request = GroupRequest;
    type Response = Response;
    type Work = Infallible;
    type Event = Event;

    fn new(config: Config, now_ms: i64) -> Self {
        let topics = Arc::clone(&config.topics);
        let coordinator = Coordinator::new(config, now_ms);
        Groups { coordinator, shares: Optimistic::default(), topics, next_share_expiry_ms: 0 }
    }

    fn configure(&mut self, config: Config) {
        self.topics = Arc::clone(&config.topics);
        self.coordinator.configure(config);
    }

    fn load(&mut self, producer_id: Option<i64>, key: &Bytes, value: Option<&Bytes>) -> bool {
        self.shares.state.load(key, value);
        let value = value.map(|value| &value[..]);
        let loaded = match producer_id {
            Some(producer_id) => self.coordinator.load_transactional(producer_id, key, value),
            None => self.coordinator.load(key, value),
        };
        loaded.is_ok()
    }

    fn load_marker(&mut self, marker: &Marker) {
        self.coordinator.load_marker(marker);
    }

    fn loaded(&mut self, now_ms: i64) -> Vec<Effect<Self>> {
        self.shares.state.loaded(now_ms);
        effects(self.coordinator.loaded(now_ms))
    }

    fn handle(
        &mut self,
        now_ms: i64,
        token: Token,
        group_request: GroupRequest,
    ) -> Vec<Effect<Self>> {
        let GroupRequest { version, client_id, client_host, uuid, topic_filter, request } =
            group_request;
        if request.group().is_some_and(|group| self.shares.state.contains(group)) {
            if let Some(response) = request.share_group_conflict(version) {
                return vec![Effect::Reply { token, response }];
            }
        }
        let call =
            GroupRequestContext { token, version, client_id, client_host, uuid, topic_filter };
        effects(self.coordinator.handle(now_ms, call, request))
    }

    fn handle_event(&mut self, now_ms: i64, event: Event) -> Vec<Effect<Self>> {
        let is_taken = |group: &str| {
            let state = self.coordinator.state(group);
            state.is_some_and(|state| state != GroupState::Dead)
                && !self.shares.state.contains(group)
        };
        match event {
            Event::TopicsDeleted(topics) => effects(self.coordinator.topics_deleted(&topics)),
            Event::Share(change, Some(group)) if is_taken(&group) => {
                change.reject(ErrorCode::GroupIdNotFound);
                Vec::new()
            }
            Event::Share(change, _) => self.shares.apply(now_ms, change),
        }
    }

    fn appended(
        &mut self,
        now_ms: i64,
        write: WriteId,
        outcome: Result<(), AppendError>,
    ) -> Vec<Effect<Self>> {
        if write >= optimistic::FIRST_WRITE {
            return self.shares.appended(write, outcome);
        }
        let outcome = outcome.map_err(|error| match error {
            AppendError::NotAvailable => WriteError::NotAvailable,
            AppendError::TooLarge => WriteError::TooLarge,
            AppendError::Producer(code) => WriteError::Producer(code),
        });
        effects(self.coordinator.appended(now_ms, write, outcome))
    }

    fn next_tick_ms(&self) -> i64 {
        let shares_ms =
            if self.shares.state.is_empty() { i64::MAX } else { self.next_share_expiry_ms };
        self.coordinator.next_tick_ms().min(shares_ms)
    }

    fn tick(&mut self, now_ms: i64) -> Vec<Effect<Self>> {
        let mut effects = effects(self.coordinator.tick(now_ms));
        if now_ms >= self.next_share_expiry_ms {
            self.next_share_expiry_ms = now_ms + SHARE_EXPIRY_INTERVAL_MS;
            let find =
                |name: &str| self.topics.find(name).map(|topic| (topic.id, topic.partitions));
            let records = self.shares.state.expire(now_ms, &find);
            effects.extend(self.shares.append(records));
        }
        effects
    }

    fn resign(&mut self, code: ErrorCode) -> Vec<Effect<Self>> {
        self.shares.resign();
        effects(self.coordinator.resign(code))
    }

    fn config(image: &Arc<Image>, clock_is_trusted: bool) -> Config {
        let config = image.local_config();
        let positive = |value: i32| usize::try_from(value).unwrap_or(0);
        Config {
            min_session_timeout_ms: config.group_min_session_timeout_ms,
            max_session_timeout_ms: config.group_max_session_timeout_ms,
            initial_rebalance_delay_ms: config.group_initial_rebalance_delay_ms,
            max_group_members: positive(config.group_max_size),
            max_streams_members: positive(config.group_streams_max_size),
            offset_metadata_max_bytes: positive(config.offset_metadata_max_bytes),
            offsets_retention_ms: match clock_is_trusted {
                true => i64::from(config.offsets_retention_minutes) * 60_000,
                false => i64::MAX,
            },
            offsets_retention_check_interval_ms: config.offsets_retention_check_interval_ms,
            consumer: ConsumerConfig {
                max_size: positive(config.group_consumer_max_size),
                assignors: config.group_consumer_assignors.clone(),
                migration: MigrationPolicy::from_name(&config.group_consumer_migration_policy)
                    .unwrap_or(MigrationPolicy::Bidirectional),
            },
            topics: Arc::new(ImageTopics(Arc::clone(image))),
        }
    }

    fn topics_deleted(topics: &[(String, Uuid)]) -> Option<Self::Event> {
        Some(Event::TopicsDeleted(topics.to_vec()))
    }
}

fn effects(effects: Vec<headrace_groups::Effect>) -> Vec<Effect<Groups>> {
    use headrace_groups::Effect as E;
    let convert = |effect| match effect {
        E::Reply { token, response } => Effect::Reply { token, response },
        E::Append { write, records } => {
            Effect::Append { write, entry: Entry::Records(key_values(records)) }
        }
        E::AppendTransactional { write, producer_id, producer_epoch, verified, records } => {
            let records = key_values(records);
            let entry = Entry::Transactional { producer_id, producer_epoch, verified, records };
            Effect::Append { write, entry }
        }
        E::AppendMarker { write, marker, transaction_v2, began_before } => {
            Effect::Append { write, entry: Entry::Marker { marker, transaction_v2, began_before } }
        }
    };
    effects.into_iter().map(convert).collect()
}
