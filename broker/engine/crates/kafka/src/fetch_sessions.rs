//! Incremental fetch sessions (KIP-227): requests and responses list only changed partitions.
//!
//! A partition whose consumer has caught up is *idle*: fetches skip it until its offsets, the
//! client's parameters or the cluster metadata change.
//!
//! When all slots are taken, a session that has been idle for two minutes is evicted. Failing that,
//! a session older than two minutes is evicted for a larger one. Otherwise the client gets no
//! session and sends full fetches.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockWriteGuard, Weak};

use headrace_cluster::image::Image;
use headrace_cluster::Offsets;
use headrace_env::Random;
use headrace_wire::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use headrace_wire::messages::{FetchRequest, FetchResponse};
use headrace_wire::{ErrorCode, Records, Str};
use tokio::sync::watch;
use uuid::Uuid;

use crate::idle_partitions::{Changes, Subscription};

/// Kafka's `min.incremental.fetch.session.eviction.ms`.
const EVICTION_MS: i64 = 120_000;
/// Clients with more partitions must send full fetches.
const MAX_PARTITIONS: usize = 10_000;
/// The session epochs that create and close a session.
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// Identifies a partition by topic name or ID, depending on the request version.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Key {
    topic: Str,
    topic_id: Uuid,
    partition: i32,
}

impl Key {
    fn new(topic: &Str, topic_id: Uuid, partition: i32) -> Key {
        Key { topic: topic.detach(), topic_id, partition }
    }
}

struct CachedPartition {
    key: Key,
    params: FetchPartition,
    /// The last value sent to the client, or -1.
    high_watermark: i64,
    log_start: i64,
    idle: Option<Subscription>,
}

impl CachedPartition {
    fn max_bytes(&self) -> usize {
        usize::try_from(self.params.partition_max_bytes).unwrap_or(0)
    }
}

/// A partition that has nothing to report until its offsets change.
pub(crate) struct IdlePartition<'a> {
    pub topic: &'a FetchTopic,
    pub partition: i32,
    pub offsets: watch::Receiver<Offsets>,
}

/// The partitions that a fetch skips.
#[derive(Clone, Copy, Default)]
pub(crate) struct Skipped {
    pub partitions: usize,
    /// The sum of their size limits.
    pub max_bytes: usize,
}

#[derive(Default)]
struct Session {
    by_id: bool,
    /// The epoch expected in the next request.
    epoch: i32,
    created_ms: i64,
    used_ms: i64,
    next: u64,
    /// In fetch order. A partition that returned records moves to the end.
    partitions: BTreeMap<u64, CachedPartition>,
    positions: HashMap<Key, u64>,
    /// The positions of the partitions that are not idle.
    active: BTreeSet<u64>,
    idle: Skipped,
    changes: Arc<Changes>,
    /// The metadata that the idle partitions were checked against.
    image: Weak<Image>,
}

impl Session {
    fn put(&mut self, key: Key, params: FetchPartition) {
        if let Some(&position) = self.positions.get(&key) {
            self.activate(position);
            self.partitions.entry(position).and_modify(|cached| cached.params = params);
            return;
        }
        self.append(CachedPartition { key, params, high_watermark: -1, log_start: -1, idle: None });
    }

    fn append(&mut self, cached: CachedPartition) {
        self.positions.insert(cached.key.clone(), self.next);
        self.partitions.insert(self.next, cached);
        self.active.insert(self.next);
        self.next += 1;
    }

    fn remove(&mut self, key: &Key) -> Option<CachedPartition> {
        let position = self.positions.remove(key)?;
        self.activate(position);
        self.active.remove(&position);
        self.partitions.remove(&position)
    }

    /// Returns whether the partition was idle.
    fn activate(&mut self, position: u64) -> bool {
        let Some(cached) = self.partitions.get_mut(&position) else { return false };
        if cached.idle.take().is_none() {
            return false;
        }
        self.idle.partitions -= 1;
        self.idle.max_bytes -= cached.max_bytes();
        self.active.insert(position)
    }

    /// Activates the idle partitions that changed, and returns their positions.
    fn activate_changed(&mut self) -> Vec<u64> {
        self.changes.take().into_iter().filter(|&position| self.activate(position)).collect()
    }

    fn set_idle(&mut self, IdlePartition { topic, partition, offsets }: IdlePartition<'_>) {
        let key = Key::new(&topic.topic, topic.topic_id, partition);
        let Some(&position) = self.positions.get(&key) else { return };
        let cached = self.partitions.get_mut(&position).filter(|cached| cached.idle.is_none());
        let Some(cached) = cached else { return };
        let Offsets { high_watermark, log_start, .. } = *offsets.borrow();
        if (high_watermark, log_start) != (cached.high_watermark, cached.log_start) {
            return;
        }
        cached.idle = self.changes.subscribe(position, offsets);
        if cached.idle.is_some() {
            self.idle.partitions += 1;
            self.idle.max_bytes += cached.max_bytes();
            self.active.remove(&position);
        }
    }

    fn topics<'a>(&self, positions: impl IntoIterator<Item = &'a u64>) -> Vec<FetchTopic> {
        let mut topics: Vec<FetchTopic> = Vec::new();
        for CachedPartition { key, params, .. } in
            positions.into_iter().map(|p| &self.partitions[p])
        {
            let same =
                |last: &&mut FetchTopic| last.topic == key.topic && last.topic_id == key.topic_id;
            match topics.last_mut().filter(same) {
                Some(last) => last.partitions.push(params.clone()),
                None => topics.push(FetchTopic {
                    topic: key.topic.clone(),
                    topic_id: key.topic_id,
                    partitions: vec![params.clone()],
                }),
            }
        }
        topics
    }

    /// Updates the cached state and returns whether the response must include the partition.
    fn update_partition(&mut self, key: &Key, data: &PartitionData) -> bool {
        let Some(&position) = self.positions.get(key) else { return true };
        let Some(cached) = self.partitions.get_mut(&position) else { return true };
        let records = data.records.as_ref().is_some_and(|records| !Records::is_empty(records));
        let failed = data.error_code != 0;
        let changed = records
            || failed
            || data.high_watermark != cached.high_watermark
            || data.log_start_offset != cached.log_start
            || data.diverging_epoch.end_offset >= 0
            || data.preferred_read_replica >= 0;
        // Always include the partition in the response that follows an error or a divergence.
        let diverged = data.diverging_epoch.end_offset >= 0;
        cached.high_watermark = if failed || diverged { -1 } else { data.high_watermark };
        cached.log_start = data.log_start_offset;
        if records {
            if let Some(cached) = self.remove(key) {
                self.append(cached);
            }
        }
        changed
    }
}

/// How a request relates to a fetch session.
pub(crate) enum FetchContext {
    Sessionless,
    /// A full fetch that creates a session.
    NewSession {
        by_id: bool,
        topics: Vec<FetchTopic>,
    },
    Incremental {
        id: i32,
        next_epoch: i32,
        signal: watch::Receiver<()>,
        skipped: Skipped,
    },
}

impl FetchContext {
    pub fn skipped(&self) -> Skipped {
        match self {
            FetchContext::Incremental { skipped, .. } => *skipped,
            _ => Skipped::default(),
        }
    }

    /// Waits until a skipped partition changes.
    pub async fn changed(&mut self) {
        if let FetchContext::Incremental { signal, .. } = self {
            if signal.changed().await.is_ok() {
                return;
            }
        }
        std::future::pending().await
    }
}

type Sessions = HashMap<i32, Arc<Mutex<Session>>>;

fn lock(session: &Mutex<Session>) -> MutexGuard<'_, Session> {
    session.lock().unwrap_or_else(PoisonError::into_inner)
}

/// All sessions of a node. Each has its own lock, which is never held while waiting for the map's.
pub(crate) struct FetchSessions {
    slots: usize,
    sessions: RwLock<Sessions>,
}

impl FetchSessions {
    pub fn new(slots: usize) -> FetchSessions {
        FetchSessions { slots, sessions: RwLock::default() }
    }

    fn get(&self, id: i32) -> Option<Arc<Mutex<Session>>> {
        self.sessions.read().unwrap_or_else(PoisonError::into_inner).get(&id).cloned()
    }

    fn write(&self) -> RwLockWriteGuard<'_, Sessions> {
        self.sessions.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the partitions to fetch, without the idle ones, and the request's session context.
    pub fn begin(
        &self,
        request: &mut FetchRequest,
        by_id: bool,
        image: &Arc<Image>,
        now_ms: i64,
    ) -> Result<(Vec<FetchTopic>, FetchContext), ErrorCode> {
        let id = request.session_id;
        let topics = std::mem::take(&mut request.topics);
        if matches!(request.session_epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            // A full fetch closes the client's previous session.
            if id != 0 {
                self.write().remove(&id);
            }
            let context = match request.session_epoch {
                INITIAL_EPOCH => FetchContext::NewSession { by_id, topics: topics.clone() },
                _ => FetchContext::Sessionless,
            };
            return Ok((topics, context));
        }
        let session = self.get(id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let mut session = lock(&session);
        if session.epoch != request.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_id != by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        for topic in topics {
            for params in topic.partitions {
                session.put(Key::new(&topic.topic, topic.topic_id, params.partition), params);
            }
        }
        for topic in &request.forgotten_topics_data {
            for &partition in &topic.partitions {
                session.remove(&Key::new(&topic.topic, topic.topic_id, partition));
            }
        }
        if session.partitions.is_empty() {
            drop(session);
            self.write().remove(&id);
            return Ok((Vec::new(), FetchContext::Sessionless));
        }
        if session.partitions.len() > MAX_PARTITIONS {
            drop(session);
            self.write().remove(&id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        session.used_ms = now_ms;
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        // Permissions or replicas may have changed.
        if !session.image.ptr_eq(&Arc::downgrade(image)) {
            session.image = Arc::downgrade(image);
            for position in session.partitions.keys().copied().collect::<Vec<_>>() {
                session.activate(position);
            }
        }
        let (next_epoch, signal) = (session.epoch, session.changes.signal());
        session.activate_changed();
        let context = FetchContext::Incremental { id, next_epoch, signal, skipped: session.idle };
        Ok((session.topics(&session.active), context))
    }

    /// Returns the partitions that a waiting fetch has skipped but that are no longer idle.
    pub fn take_changed(&self, context: &mut FetchContext) -> Vec<FetchTopic> {
        let FetchContext::Incremental { id, next_epoch, signal, skipped } = context else {
            return Vec::new();
        };
        signal.mark_unchanged();
        let session = self.get(*id);
        let session = session.as_deref().map(lock).filter(|session| session.epoch == *next_epoch);
        let Some(mut session) = session else { return Vec::new() };
        let changed = session.activate_changed();
        *skipped = session.idle;
        session.topics(&changed)
    }

    /// Removes unchanged partitions from an incremental response, or creates the new session.
    /// Later fetches skip the `idle` partitions.
    pub fn end<'a>(
        &self,
        context: FetchContext,
        response: &mut FetchResponse,
        idle: impl Iterator<Item = IdlePartition<'a>>,
        random: &dyn Random,
        now_ms: i64,
    ) {
        match context {
            FetchContext::Sessionless => {}
            FetchContext::NewSession { by_id, topics } => {
                let mut session = Session {
                    by_id,
                    epoch: 1,
                    created_ms: now_ms,
                    used_ms: now_ms,
                    ..Session::default()
                };
                for topic in topics {
                    for params in topic.partitions {
                        session
                            .put(Key::new(&topic.topic, topic.topic_id, params.partition), params);
                    }
                }
                update_session(&mut session, response, false);
                response.session_id = self.insert(session, random, now_ms);
            }
            FetchContext::Incremental { id, next_epoch, .. } => {
                let session = self.get(id);
                let session = session.as_deref().map(lock).filter(|s| s.epoch == next_epoch);
                if let Some(mut session) = session {
                    update_session(&mut session, response, true);
                    idle.for_each(|partition| session.set_idle(partition));
                }
                response.session_id = id;
            }
        }
    }

    /// Stores a session and returns its ID, or 0 if no slot is available.
    fn insert(&self, session: Session, random: &dyn Random, now_ms: i64) -> i32 {
        if session.partitions.is_empty() || session.partitions.len() > MAX_PARTITIONS {
            return 0;
        }
        let mut sessions = self.write();
        if sessions.len() >= self.slots {
            let Some(id) = evictable(&sessions, session.partitions.len(), now_ms) else { return 0 };
            sessions.remove(&id);
        }
        loop {
            let id = (random.next_u64() >> 33) as i32;
            if id > 0 && !sessions.contains_key(&id) {
                sessions.insert(id, Arc::new(Mutex::new(session)));
                return id;
            }
        }
    }
}

fn update_session(session: &mut Session, response: &mut FetchResponse, changes_only: bool) {
    for topic in &mut response.responses {
        let (name, id) = (topic.topic.clone(), topic.topic_id);
        topic.partitions.retain(|data| {
            let changed =
                session.update_partition(&Key::new(&name, id, data.partition_index), data);
            changed || !changes_only
        });
    }
    response.responses.retain(|topic| !topic.partitions.is_empty());
}

/// Selects the session to evict for a new one with `size` partitions.
fn evictable(sessions: &Sessions, size: usize, now_ms: i64) -> Option<i32> {
    let (&id, oldest) = sessions.iter().min_by_key(|(&id, s)| (lock(s).used_ms, id))?;
    if now_ms - lock(oldest).used_ms > EVICTION_MS {
        return Some(id);
    }
    let old_enough = sessions.iter().filter(|(_, s)| now_ms - lock(s).created_ms > EVICTION_MS);
    let (&id, smallest) = old_enough.min_by_key(|(&id, s)| (lock(s).partitions.len(), id))?;
    (lock(smallest).partitions.len() < size).then_some(id)
}

#[cfg(test)]
mod tests {
    use headrace_env::sim::SimRandom;
    use headrace_wire::messages::fetch::{FetchableTopicResponse, ForgottenTopic};

    use super::*;

    fn fetch_topics(partitions: &[i32]) -> Vec<FetchTopic> {
        let params = |&partition: &i32| FetchPartition { partition, ..Default::default() };
        let partitions: Vec<FetchPartition> = partitions.iter().map(params).collect();
        match partitions.is_empty() {
            true => Vec::new(),
            false => {
                vec![FetchTopic { topic: Str::from("t"), partitions, ..Default::default() }]
            }
        }
    }

    fn request(session_id: i32, session_epoch: i32, partitions: &[i32]) -> FetchRequest {
        FetchRequest {
            session_id,
            session_epoch,
            topics: fetch_topics(partitions),
            ..Default::default()
        }
    }

    /// Builds a response from (partition, high watermark, error code, record bytes) tuples.
    fn fetch_response(partitions: &[(i32, i64, i16, usize)]) -> FetchResponse {
        let data =
            |&(partition_index, high_watermark, error_code, bytes): &(i32, i64, i16, usize)| {
                PartitionData {
                    partition_index,
                    high_watermark,
                    error_code,
                    records: Some(Records::from(bytes::Bytes::from(vec![0; bytes]))),
                    ..Default::default()
                }
            };
        let partitions = partitions.iter().map(data).collect();
        let topic =
            FetchableTopicResponse { topic: Str::from("t"), partitions, ..Default::default() };
        FetchResponse { responses: vec![topic], ..Default::default() }
    }

    fn indexes(topics: &[FetchTopic]) -> Vec<i32> {
        topics.iter().flat_map(|t| &t.partitions).map(|p| p.partition).collect()
    }

    fn returned(response: &FetchResponse) -> Vec<i32> {
        let partitions = response.responses.iter().flat_map(|t| &t.partitions);
        partitions.map(|p| p.partition_index).collect()
    }

    /// Creates a session for `partitions` and returns its ID.
    fn create_session(sessions: &FetchSessions, partitions: &[i32], now_ms: i64) -> i32 {
        let mut first = request(0, INITIAL_EPOCH, partitions);
        let (requested, context) =
            sessions.begin(&mut first, false, &Arc::default(), now_ms).expect("a full fetch");
        assert_eq!(indexes(&requested), partitions);
        let all: Vec<_> = partitions.iter().map(|&p| (p, 5, 0, 0)).collect();
        let mut response = fetch_response(&all);
        sessions.end(
            context,
            &mut response,
            [].into_iter(),
            &SimRandom::new(now_ms.unsigned_abs()),
            now_ms,
        );
        assert_eq!(returned(&response), partitions, "the first response is complete");
        response.session_id
    }

    #[test]
    fn incremental_fetches_carry_only_changes() {
        let sessions = FetchSessions::new(10);
        let id = create_session(&sessions, &[0, 1, 2], 0);
        assert_ne!(id, 0);
        let incremental = |epoch, add: &[i32], forget: &[i32], data: &[(i32, i64, i16, usize)]| {
            let mut request = request(id, epoch, add);
            request.forgotten_topics_data = vec![ForgottenTopic {
                topic: Str::from("t"),
                partitions: forget.to_vec(),
                ..Default::default()
            }];
            let (requested, context) =
                sessions.begin(&mut request, false, &Arc::default(), 0).expect("a session");
            let mut response = fetch_response(data);
            sessions.end(context, &mut response, [].into_iter(), &SimRandom::new(1), 0);
            assert_eq!(response.session_id, id);
            (indexes(&requested), returned(&response))
        };
        let quiet = [(0, 5, 0, 0), (1, 5, 0, 0), (2, 5, 0, 0)];
        assert_eq!(incremental(1, &[], &[], &quiet), (vec![0, 1, 2], vec![]));
        let with_records = [(0, 6, 0, 9), (1, 5, 0, 0), (2, 5, 0, 0)];
        assert_eq!(incremental(2, &[], &[], &with_records), (vec![0, 1, 2], vec![0]));
        let error = [(1, -1, 6, 0), (2, 5, 0, 0), (0, 6, 0, 0)];
        assert_eq!(
            incremental(3, &[], &[], &error),
            (vec![1, 2, 0], vec![1]),
            "0 moved to the end"
        );
        let recovered = [(1, 5, 0, 0), (2, 5, 0, 0), (3, 5, 0, 0)];
        assert_eq!(incremental(4, &[3], &[0], &recovered), (vec![1, 2, 3], vec![1, 3]));
    }

    #[test]
    fn idle_partitions_are_skipped_until_something_changes() {
        let (sessions, image) = (FetchSessions::new(10), Arc::default());
        let all: Vec<i32> = (0..300).collect();
        let id = create_session(&sessions, &all, 0);
        let offsets = Offsets { high_watermark: 5, log_start: -1, ..Default::default() };
        let replicas: Vec<_> = all.iter().map(|_| watch::Sender::new(offsets)).collect();
        let topic = fetch_topics(&[0]).remove(0);
        let mut epoch = 0;
        // Returns the partitions of a fetch, during which `changing` changes.
        let mut fetch = |updated: &[i32], image: &Arc<Image>, changing: Option<usize>| {
            epoch += 1;
            let (mut topics, mut context) =
                sessions.begin(&mut request(id, epoch, updated), false, image, 0).unwrap();
            changing.inspect(|&partition| replicas[partition].send_modify(|_| {}));
            topics.extend(sessions.take_changed(&mut context));
            let visited = indexes(&topics);
            assert_eq!(context.skipped().partitions + visited.len(), all.len());
            let data: Vec<_> = visited.iter().map(|&partition| (partition, 5, 0, 0)).collect();
            let idle = visited.iter().map(|&partition| {
                let offsets = replicas[partition as usize].subscribe();
                IdlePartition { topic: &topic, partition, offsets }
            });
            sessions.end(context, &mut fetch_response(&data), idle, &SimRandom::new(1), 0);
            visited
        };
        assert_eq!(fetch(&[], &image, None), all);
        assert_eq!(fetch(&[], &image, None), [0; 0]);
        assert_eq!(fetch(&[7], &image, Some(299)), [7, 299]);
        replicas[3].send_modify(|offsets| offsets.high_watermark = 6);
        assert_eq!(fetch(&[], &image, None), [3]);
        assert_eq!(fetch(&[], &image, None), [3], "its new high watermark was not reported");
        assert_eq!(fetch(&[], &Arc::default(), None), all);
    }

    #[test]
    fn mismatched_id_epoch_or_topic_format_is_rejected() {
        let sessions = FetchSessions::new(10);
        let id = create_session(&sessions, &[0], 0);
        let rejected = |request: &mut FetchRequest, by_id| {
            sessions.begin(request, by_id, &Arc::default(), 0).err().expect("request is rejected")
        };
        let unknown = rejected(&mut request(id ^ 1, 1, &[]), false);
        assert_eq!(unknown, ErrorCode::FetchSessionIdNotFound);
        assert_eq!(rejected(&mut request(0, 1, &[]), false), ErrorCode::FetchSessionIdNotFound);
        let late = rejected(&mut request(id, 2, &[]), false);
        assert_eq!(late, ErrorCode::InvalidFetchSessionEpoch);
        let named = rejected(&mut request(id, 1, &[]), true);
        assert_eq!(named, ErrorCode::FetchSessionTopicIdError);
        assert!(sessions
            .begin(&mut request(id, FINAL_EPOCH, &[0]), false, &Arc::default(), 0)
            .is_ok());
        let closed = rejected(&mut request(id, 1, &[]), false);
        assert_eq!(closed, ErrorCode::FetchSessionIdNotFound, "the client closed it");
    }

    #[test]
    fn full_cache_evicts_idle_or_smaller_sessions() {
        let sessions = FetchSessions::new(2);
        let (a, b) = (create_session(&sessions, &[0], 0), create_session(&sessions, &[0, 1], 1));
        assert_eq!(
            create_session(&sessions, &[0, 1, 2], 2),
            0,
            "both sessions are too new to evict"
        );
        let use_at = |id, epoch, now_ms| {
            sessions.begin(&mut request(id, epoch, &[]), false, &Arc::default(), now_ms).map(|_| ())
        };
        let later = EVICTION_MS + 10;
        assert_eq!(use_at(a, 1, later), Ok(()));
        assert_eq!(use_at(b, 1, later), Ok(()));
        assert_eq!(create_session(&sessions, &[7], later), 0, "no larger than any");
        let c = create_session(&sessions, &[7, 8], later);
        assert_ne!(c, 0, "larger than the first");
        assert_eq!(use_at(a, 2, later), Err(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(use_at(c, 1, 3 * later), Ok(()));
        assert_ne!(create_session(&sessions, &[7], 3 * later), 0, "the idle session is evicted");
        assert_eq!(use_at(b, 2, 3 * later), Err(ErrorCode::FetchSessionIdNotFound));
    }
}
