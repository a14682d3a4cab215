//! A coordinator with a simulated log whose writes complete on demand.

use std::collections::{BTreeMap, VecDeque};

use headrace_txn::records::Record;
use headrace_txn::{
    Config, Coordinator, Effect, Markers, Partitions, Producer, Request, Response, Token,
    WriteError, WriteId,
};
use headrace_wire::ErrorCode;

pub const ID: &str = "id";

pub struct Harness {
    pub coordinator: Coordinator,
    pub now_ms: i64,
    pub log: Vec<Record>,
    pub writing: VecDeque<(WriteId, Record)>,
    pub markers: Vec<Markers>,
    pub responses: BTreeMap<Token, Response>,
    next_token: Token,
    next_id: i64,
}

pub fn partitions(indexes: &[i32]) -> Partitions {
    Partitions::from([("t".to_owned(), indexes.iter().copied().collect())])
}

pub fn rejected(code: ErrorCode) -> Response {
    Response::Rejected(code)
}

impl Harness {
    pub fn new() -> Harness {
        Harness {
            coordinator: Coordinator::new(Config::default(), 0),
            now_ms: 0,
            log: Vec::new(),
            writing: VecDeque::new(),
            markers: Vec::new(),
            responses: BTreeMap::new(),
            next_token: 1,
            next_id: 100,
        }
    }

    fn apply(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Reply { token, response } => {
                    assert!(self.responses.insert(token, response).is_none(), "duplicate response");
                }
                Effect::Append { write, record } => self.writing.push_back((write, record)),
                Effect::WriteMarkers(markers) => self.markers.push(markers),
            }
        }
    }

    /// Sends a request without waiting for the response.
    pub fn send(&mut self, request: Request) -> Token {
        let token = self.next_token;
        self.next_token += 1;
        let effects = self.coordinator.handle(self.now_ms, token, request);
        self.apply(effects);
        token
    }

    /// Completes the oldest in-flight write. Returns `false` if there is none.
    pub fn append(&mut self, outcome: Result<(), WriteError>) -> bool {
        let Some((write, record)) = self.writing.pop_front() else { return false };
        if outcome.is_ok() {
            self.log.push(record);
        }
        let effects = self.coordinator.appended(self.now_ms, write, outcome);
        self.apply(effects);
        true
    }

    /// Completes all appends, but no marker writes.
    pub fn flush(&mut self) {
        while self.append(Ok(())) {}
    }

    /// Completes the oldest marker write.
    pub fn complete_markers(&mut self) -> Markers {
        let markers = self.markers.remove(0);
        self.report_markers(&markers);
        markers
    }

    pub fn report_markers(&mut self, markers: &Markers) {
        let (id, producer) = (&markers.transactional_id, markers.producer);
        let effects = self.coordinator.markers_written(self.now_ms, id, producer);
        self.apply(effects);
    }

    pub fn tick(&mut self, now_ms: i64) {
        self.now_ms = now_ms;
        let effects = self.coordinator.tick(now_ms);
        self.apply(effects);
    }

    /// Lets time pass, running every timer when it is due and completing its appends.
    pub fn run_for(&mut self, duration_ms: i64) {
        let end_ms = self.now_ms + duration_ms;
        while self.coordinator.next_tick_ms() <= end_ms {
            self.tick(self.coordinator.next_tick_ms().max(self.now_ms));
            self.flush();
        }
        self.now_ms = end_ms;
    }

    pub fn step_clock(&mut self, by_ms: i64) {
        self.coordinator.step_clock(self.now_ms, self.now_ms + by_ms);
        self.now_ms += by_ms;
    }

    /// Replaces the coordinator with one loaded from the log.
    pub fn fail_over(&mut self) {
        let effects = self.coordinator.resign(ErrorCode::NotCoordinator);
        self.apply(effects);
        self.writing.clear();
        self.markers.clear();
        self.coordinator = Coordinator::new(Config::default(), self.now_ms);
        for record in &self.log {
            self.coordinator.load(&record.key, record.value.as_deref()).expect("valid record");
        }
        let effects = self.coordinator.loaded(self.now_ms);
        self.apply(effects);
    }

    /// Sends a request and completes its writes, supplying a producer ID if needed.
    pub fn call(&mut self, request: Request) -> Response {
        let token = self.send(request.clone());
        self.flush();
        match self.responses.remove(&token).expect("a response") {
            Response::NeedsProducerId => {
                self.next_id += 1;
                let token = self.send(with_id(request, self.next_id));
                self.flush();
                self.responses.remove(&token).expect("a response")
            }
            response => response,
        }
    }

    pub fn init(&mut self, expected: Option<Producer>) -> Response {
        self.call(Request::Init {
            transactional_id: ID.to_owned(),
            timeout_ms: 1_000,
            expected,
            fresh_id: None,
        })
    }

    pub fn init_producer(&mut self) -> Producer {
        match self.init(None) {
            Response::Producer(producer) => producer,
            other => panic!("{other:?}"),
        }
    }

    pub fn add(&mut self, producer: Producer, indexes: &[i32], v2: bool) -> Response {
        self.call(add(producer, indexes, v2))
    }

    pub fn end(&mut self, producer: Producer, commit: bool, v2: bool) -> Response {
        self.call(end(producer, commit, v2))
    }
}

pub fn add(producer: Producer, indexes: &[i32], transaction_v2: bool) -> Request {
    let partitions = partitions(indexes);
    let transactional_id = ID.to_owned();
    Request::Add { transactional_id, producer, partitions, transaction_v2, groups_below: 9 }
}

pub fn end(producer: Producer, commit: bool, transaction_v2: bool) -> Request {
    let transactional_id = ID.to_owned();
    Request::End { transactional_id, producer, commit, transaction_v2, fresh_id: None }
}

pub fn with_id(request: Request, id: i64) -> Request {
    match request {
        Request::Init { transactional_id, timeout_ms, expected, .. } => {
            Request::Init { transactional_id, timeout_ms, expected, fresh_id: Some(id) }
        }
        Request::End { transactional_id, producer, commit, transaction_v2, .. } => {
            let fresh_id = Some(id);
            Request::End { transactional_id, producer, commit, transaction_v2, fresh_id }
        }
        other => other,
    }
}
