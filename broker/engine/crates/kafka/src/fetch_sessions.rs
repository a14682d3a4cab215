//! Incremental fetch sessions (KIP-227): requests and responses list only changed partitions.
//!
//! When all slots are taken, a session that has been idle for two minutes is evicted. Failing that,
//! a session older than two minutes is evicted for a larger one. Otherwise the client gets no
//! session and sends full fetches.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};

use headrace_env::Random;
use headrace_wire::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use headrace_wire::messages::{FetchRequest, FetchResponse};
use headrace_wire::{ErrorCode, Records, Str};
use uuid::Uuid;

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
}

impl Session {
    fn put(&mut self, key: Key, params: FetchPartition) {
        if let Some(cached) =
            self.positions.get(&key).and_then(|position| self.partitions.get_mut(position))
        {
            cached.params = params;
            return;
        }
        let cached =
            CachedPartition { key: key.clone(), params, high_watermark: -1, log_start: -1 };
        self.positions.insert(key, self.next);
        self.partitions.insert(self.next, cached);
        self.next += 1;
    }

    fn forget(&mut self, key: &Key) {
        if let Some(position) = self.positions.remove(key) {
            self.partitions.remove(&position);
        }
    }

    fn topics(&self) -> Vec<FetchTopic> {
        let mut topics: Vec<FetchTopic> = Vec::new();
        for CachedPartition { key, params, .. } in self.partitions.values() {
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
        // Always include the partition in the response that follows an error.
        cached.high_watermark = if failed { -1 } else { data.high_watermark };
        cached.log_start = data.log_start_offset;
        if records {
            if let Some(cached) = self.partitions.remove(&position) {
                self.positions.insert(cached.key.clone(), self.next);
                self.partitions.insert(self.next, cached);
                self.next += 1;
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
    },
}

/// All sessions of a node.
pub(crate) struct FetchSessions {
    slots: usize,
    sessions: Mutex<HashMap<i32, Session>>,
}

impl FetchSessions {
    pub fn new(slots: usize) -> FetchSessions {
        FetchSessions { slots, sessions: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<i32, Session>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the full list of partitions to fetch and the request's session context.
    pub fn begin(
        &self,
        request: &mut FetchRequest,
        by_id: bool,
        now_ms: i64,
    ) -> Result<(Vec<FetchTopic>, FetchContext), ErrorCode> {
        let id = request.session_id;
        let topics = std::mem::take(&mut request.topics);
        if matches!(request.session_epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            // A full fetch closes the client's previous session.
            self.lock().remove(&id);
            let context = match request.session_epoch {
                INITIAL_EPOCH => FetchContext::NewSession { by_id, topics: topics.clone() },
                _ => FetchContext::Sessionless,
            };
            return Ok((topics, context));
        }
        let mut sessions = self.lock();
        let session = sessions.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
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
                session.forget(&Key::new(&topic.topic, topic.topic_id, partition));
            }
        }
        if session.partitions.is_empty() {
            sessions.remove(&id);
            return Ok((Vec::new(), FetchContext::Sessionless));
        }
        if session.partitions.len() > MAX_PARTITIONS {
            sessions.remove(&id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        session.used_ms = now_ms;
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        Ok((session.topics(), FetchContext::Incremental { id, next_epoch: session.epoch }))
    }

    /// Removes unchanged partitions from an incremental response, or creates the new session.
    pub fn end(
        &self,
        context: FetchContext,
        response: &mut FetchResponse,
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
            FetchContext::Incremental { id, next_epoch } => {
                let mut sessions = self.lock();
                let session = sessions.get_mut(&id).filter(|s| s.epoch == next_epoch);
                if let Some(session) = session {
                    update_session(session, response, true);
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
        let mut sessions = self.lock();
        if sessions.len() >= self.slots {
            let Some(id) = evictable(&sessions, session.partitions.len(), now_ms) else { return 0 };
            sessions.remove(&id);
        }
        loop {
            let id = (random.next_u64() >> 33) as i32;
            if id > 0 && !sessions.contains_key(&id) {
                sessions.insert(id, session);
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
fn evictable(sessions: &HashMap<i32, Session>, size: usize, now_ms: i64) -> Option<i32> {
    let (&id, oldest) = sessions.iter().min_by_key(|(&id, s)| (s.used_ms, id))?;
    if now_ms - oldest.used_ms > EVICTION_MS {
        return Some(id);
    }
    let old_enough = sessions.iter().filter(|(_, s)| now_ms - s.created_ms > EVICTION_MS);
    let (&id, smallest) = old_enough.min_by_key(|(&id, s)| (s.partitions.len(), id))?;
    (smallest.partitions.len() < size).then_some(id)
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
        let (requested, context) = sessions.begin(&mut first, false, now_ms).expect("a full fetch");
        assert_eq!(indexes(&requested), partitions);
        let all: Vec<_> = partitions.iter().map(|&p| (p, 5, 0, 0)).collect();
        let mut response = fetch_response(&all);
        sessions.end(context, &mut response, &SimRandom::new(now_ms.unsigned_abs()), now_ms);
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
            let (requested, context) = sessions.begin(&mut request, false, 0).expect("a session");
            let mut response = fetch_response(data);
            sessions.end(context, &mut response, &SimRandom::new(1), 0);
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
    fn mismatched_id_epoch_or_topic_format_is_rejected() {
        let sessions = FetchSessions::new(10);
        let id = create_session(&sessions, &[0], 0);
        let rejected = |request: &mut FetchRequest, by_id| {
            sessions.begin(request, by_id, 0).err().expect("request is rejected")
        };
        let unknown = rejected(&mut request(id ^ 1, 1, &[]), false);
        assert_eq!(unknown, ErrorCode::FetchSessionIdNotFound);
        assert_eq!(rejected(&mut request(0, 1, &[]), false), ErrorCode::FetchSessionIdNotFound);
        let late = rejected(&mut request(id, 2, &[]), false);
        assert_eq!(late, ErrorCode::InvalidFetchSessionEpoch);
        let named = rejected(&mut request(id, 1, &[]), true);
        assert_eq!(named, ErrorCode::FetchSessionTopicIdError);
        assert!(sessions.begin(&mut request(id, FINAL_EPOCH, &[0]), false, 0).is_ok());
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
            sessions.begin(&mut request(id, epoch, &[]), false, now_ms).map(|_| ())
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
