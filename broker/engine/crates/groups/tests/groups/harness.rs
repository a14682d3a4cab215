//! A coordinator with a simulated log, topics and clock, for consumer and streams group tests.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use headrace_groups::{
    AssignableTopic, Config, Coordinator, Effect, GroupRequestContext, Request, Response,
    TopicFilter, Topics, WriteError,
};
use uuid::Uuid;

/// Topics by name, and a streams group's settings.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub topics: BTreeMap<String, AssignableTopic>,
    pub standbys: i32,
    pub delay_ms: i32,
    last_id: u128,
}

impl Cluster {
    /// Creates a topic with a new ID, replacing any topic with the same name.
    pub fn create(&mut self, name: &str, partitions: i32) {
        self.last_id += 1;
        let topic = AssignableTopic { id: Uuid::from_u128(self.last_id), partitions };
        self.topics.insert(name.to_owned(), topic);
    }
}

impl Topics for Cluster {
    fn find(&self, name: &str) -> Option<AssignableTopic> {
        self.topics.get(name).copied()
    }

    fn name(&self, id: Uuid) -> Option<&str> {
        let entry = self.topics.iter().find(|(_, topic)| topic.id == id);
        entry.map(|(name, _)| name.as_str())
    }

    fn for_each_name(&self, visit: &mut dyn FnMut(&str)) {
        self.topics.keys().for_each(|name| visit(name));
    }

    fn streams_num_standby_replicas(&self, _group: &str) -> i32 {
        self.standbys
    }

    fn streams_initial_rebalance_delay_ms(&self, _group: &str) -> i32 {
        self.delay_ms
    }
}

pub struct Harness {
    pub coordinator: Coordinator,
    pub cluster: Cluster,
    pub now_ms: i64,
    /// The outcome of subsequent writes.
    pub outcome: Result<(), WriteError>,
    /// The topic filter of the next requests.
    pub topic_filter: Option<Arc<dyn TopicFilter>>,
    log: Vec<(Bytes, Option<Bytes>)>,
    config: Config,
}

impl Harness {
    pub fn new(config: Config, topics: &[(&str, i32)]) -> Harness {
        let mut cluster = Cluster::default();
        topics.iter().for_each(|(name, partitions)| cluster.create(name, *partitions));
        let coordinator = Coordinator::new(config.clone(), 0);
        let (log, outcome) = (Vec::new(), Ok(()));
        let mut harness =
            Harness { coordinator, cluster, now_ms: 0, outcome, topic_filter: None, log, config };
        harness.topics_changed();
        harness
    }

    fn config(&self) -> Config {
        Config { topics: Arc::new(self.cluster.clone()), ..self.config.clone() }
    }

    pub fn topics_changed(&mut self) {
        let config = self.config();
        self.coordinator.configure(config);
    }

    /// Replaces the coordinator with one loaded from the log.
    pub fn fail_over(&mut self) {
        self.coordinator = Coordinator::new(self.config(), self.now_ms);
        for (key, value) in &self.log {
            self.coordinator.load(key, value.as_deref()).expect("valid record");
        }
        let effects = self.coordinator.loaded(self.now_ms);
        self.apply(effects);
    }

    /// Applies effects and returns the last response.
    fn apply(&mut self, mut effects: Vec<Effect>) -> Option<Response> {
        let mut last_response = None;
        while !effects.is_empty() {
            let mut next = Vec::new();
            for effect in effects {
                match effect {
                    Effect::Reply { response, .. } => last_response = Some(response),
                    Effect::Append { write, records } => {
                        if self.outcome.is_ok() {
                            self.log.extend(records.into_iter().map(|r| (r.key, r.value)));
                        }
                        next.extend(self.coordinator.appended(self.now_ms, write, self.outcome));
                    }
                    other => panic!("unexpected transactional effect: {other:?}"),
                }
            }
            effects = next;
        }
        last_response
    }

    pub fn send(&mut self, version: i16, request: Request) -> Response {
        let caller = GroupRequestContext {
            token: 1,
            version,
            client_id: "client".to_owned(),
            client_host: "/127.0.0.1".to_owned(),
            uuid: Uuid::nil(),
            topic_filter: self.topic_filter.clone(),
        };
        let effects = self.coordinator.handle(self.now_ms, caller, request);
        self.apply(effects).expect("a response")
    }

    pub fn sleep(&mut self, ms: i64) {
        self.now_ms += ms;
        let effects = self.coordinator.tick(self.now_ms);
        self.apply(effects);
    }
}

/// A minimal deterministic random number generator.
pub struct Rng(pub u64);

impl Rng {
    pub fn below(&mut self, limit: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 33) as usize) % limit
    }
}
