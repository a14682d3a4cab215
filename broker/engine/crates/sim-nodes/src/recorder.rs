//! Records the history of all clients.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use headrace_history::{Action, Operation, Outcome, Time};
use headrace_sim_runtime::network::Host;
use headrace_sim_runtime::system::now_ms;

#[derive(Default)]
struct State {
    operations: Vec<Operation>,
    last_time: Time,
    last_id: u64,
    faults_ended: bool,
    has_tiering: bool,
    deleted_before: BTreeMap<String, i64>,
    /// The new ID of each host that has replaced its node. Other nodes have their host's number.
    new_ids: BTreeMap<Host, i32>,
    /// When each partition of the probe topic last accepted a write.
    probed_ms: BTreeMap<i32, u64>,
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Recorder(Arc<Mutex<State>>);

/// An operation whose outcome stays unknown unless it is finished.
#[derive(Clone, Copy)]
pub struct Pending(usize);

impl Recorder {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("a panic ends the process")
    }

    /// Returns the simulated time in microseconds, advanced so that no two readings are equal.
    pub fn now(&self) -> Time {
        let mut state = self.state();
        state.last_time = (state.last_time + 1).max(now_ms() * 1000);
        state.last_time
    }

    pub fn next_id(&self) -> u64 {
        let mut state = self.state();
        state.last_id += 1;
        state.last_id
    }

    pub fn begin(&self, client: &str, action: Action) -> Pending {
        let start = self.now();
        let operations = &mut self.state().operations;
        operations.push(Operation {
            client: client.into(),
            start,
            end: start,
            outcome: Outcome::Unknown,
            action,
        });
        Pending(operations.len() - 1)
    }

    pub fn finish(&self, pending: Pending, outcome: Outcome) {
        let end = self.now();
        let operation = &mut self.state().operations[pending.0];
        (operation.end, operation.outcome) = (end, outcome);
    }

    /// Finishes a produce operation successfully.
    pub fn acknowledge(&self, pending: Pending, offset: Option<i64>) {
        self.finish(pending, Outcome::Ok);
        if let Action::Produce(record) = &mut self.state().operations[pending.0].action {
            record.offset = offset;
        }
    }

    /// Gives a record a sequence of its own, unless its outcome is known.
    pub fn unorder_if_unknown(&self, pending: Pending) {
        let Operation { outcome, action, .. } = &mut self.state().operations[pending.0];
        if let (Outcome::Unknown, Action::Produce(record)) = (outcome, action) {
            record.sequence = Some(format!("record {}", record.id));
        }
    }

    /// Records a successful operation that began at `start`.
    pub fn observe(&self, client: &str, start: Time, action: Action) {
        let end = self.now();
        self.state().operations.push(Operation {
            client: client.into(),
            start,
            end,
            outcome: Outcome::Ok,
            action,
        });
    }

    /// Records that a client is about to delete a partition's records below an offset.
    pub fn begin_deletion(&self, client: &str, partition: String, before: i64) {
        self.state().deleted_before.insert(partition.clone(), before);
        self.begin(client, Action::DeleteRecords { partition, before });
    }

    /// Returns the first offset of a partition that no client has tried to delete.
    pub fn first_kept(&self, partition: &str) -> i64 {
        self.state().deleted_before.get(partition).copied().unwrap_or(0)
    }

    /// Returns the offsets of a partition's acknowledged records outside of transactions.
    pub fn acknowledged_offsets(&self, partition: &str) -> Vec<i64> {
        let offset = |operation: &Operation| match &operation.action {
            Action::Produce(r) if r.partition == partition && r.transaction.is_none() => r.offset,
            _ => None,
        };
        self.state().operations.iter().filter_map(offset).collect()
    }

    pub fn set_node_id(&self, host: Host, id: i32) {
        self.state().new_ids.insert(host, id);
    }

    pub fn node_id(&self, host: Host) -> i32 {
        self.state().new_ids.get(&host).copied().unwrap_or(host.into())
    }

    pub fn host(&self, node: i32) -> Host {
        let state = self.state();
        state.new_ids.iter().find(|(_, id)| **id == node).map_or(node as Host, |(host, _)| *host)
    }

    pub fn record_probe(&self, partition: i32) {
        self.state().probed_ms.insert(partition, now_ms());
    }

    pub fn probed_ms(&self, partition: i32) -> u64 {
        self.state().probed_ms.get(&partition).copied().unwrap_or(0)
    }

    pub fn enable_tiering(&self) {
        self.state().has_tiering = true;
    }

    pub fn has_tiering(&self) -> bool {
        self.state().has_tiering
    }

    pub fn end_faults(&self) {
        self.observe("world", self.now(), Action::FaultsEnded);
        self.state().faults_ended = true;
    }

    pub fn faults_ended(&self) -> bool {
        self.state().faults_ended
    }

    pub fn edit<T>(&self, change: impl FnOnce(&mut Vec<Operation>) -> T) -> T {
        change(&mut self.state().operations)
    }

    pub fn take(&self) -> Vec<Operation> {
        std::mem::take(&mut self.state().operations)
    }
}
