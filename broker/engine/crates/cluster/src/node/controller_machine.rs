//! Hosts the controller state machine and delivers its replies to waiting requests.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use bytes::Bytes;
use headrace_wire::records;
use tokio::sync::{oneshot, watch};

use crate::controller::{ControllerCommand, ControllerError, ControllerReply, State};
use crate::image::{Image, NodeId};
use crate::shard::StateMachine;

/// Maximum number of local commands waiting to be applied.
const MAX_WAITING: usize = 4096;

/// A record header with the proposer's next group ID, so that the loss of an entry does not shift
/// the IDs of later partitions. Releases before 0.4.0 neither write nor read it.
pub(super) const NEXT_GROUP_HEADER: &str = "next-group";

/// A record header with the recovery number of the proposer's term, from feature level 5. The
/// entry's own term would not do, because a salvage changes it.
pub(super) const RECOVERY_HEADER: &str = "recovery";

/// The index at which a command was applied, and its result.
pub(crate) type Outcome = (u64, Result<ControllerReply, ControllerError>);

/// The controller state as published to the rest of the node.
pub(crate) struct ControllerView {
    image: ArcSwap<Image>,
    version: watch::Sender<u64>,
    waiting: Mutex<HashMap<u64, oneshot::Sender<Outcome>>>,
}

impl std::fmt::Debug for ControllerView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ControllerView({})", *self.version.borrow())
    }
}

impl ControllerView {
    pub fn new() -> Self {
        ControllerView {
            image: ArcSwap::from_pointee(State::new().image()),
            version: watch::Sender::new(0),
            waiting: Mutex::default(),
        }
    }

    pub fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }

    pub fn changes(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Registers a waiter for the command with this `id`. Returns `None` if there are too many.
    pub fn wait_for(&self, id: u64) -> Option<oneshot::Receiver<Outcome>> {
        let mut waiting = self.waiting.lock().unwrap_or_else(|e| e.into_inner());
        if waiting.len() >= MAX_WAITING {
            return None;
        }
        let (reply, receiver) = oneshot::channel();
        waiting.insert(id, reply);
        Some(receiver)
    }

    pub fn cancel_wait(&self, id: u64) {
        self.waiting.lock().unwrap_or_else(|e| e.into_inner()).remove(&id);
    }

    fn publish(&self, state: &State) {
        let image = state.image();
        let version = image.version();
        self.image.store(Arc::new(image));
        self.version.send_replace(version);
    }
}

/// Applies group 0's entries. A record's key is the ID of the request, its value the command.
pub(crate) struct ControllerMachine {
    local_id: NodeId,
    state: State,
    view: Arc<ControllerView>,
}

impl ControllerMachine {
    pub fn new(local_id: NodeId, view: Arc<ControllerView>) -> Self {
        ControllerMachine { local_id, state: State::new().for_node(local_id), view }
    }

    fn apply_batch(&mut self, index: u64, batch: &Bytes) {
        let record = match records::read_all(batch.clone()) {
            Ok(records) => records.into_iter().next(),
            Err(error) => {
                tracing::error!(index, %error, "cannot read a controller log entry");
                None
            }
        };
        let Some(record) = record else {
            self.state.skip(index);
            return;
        };
        let number = |key| {
            let header = record.headers.iter().find(|header| header.key == key)?;
            Some(u64::from_be_bytes(header.value.as_deref()?.try_into().ok()?))
        };
        number(NEXT_GROUP_HEADER).inspect(|&next| self.state.skip_groups_below(next));
        number(RECOVERY_HEADER).inspect(|&number| self.state.enter_history(number));
        let command = ControllerCommand::decode(&record.value.unwrap_or_default());
        let reply = match command {
            Ok(command) => self.state.apply(index, command),
            Err(error) => {
                tracing::error!(index, %error, "cannot decode a controller command");
                self.state.skip(index);
                Err(error)
            }
        };
        let id = record.key.and_then(|key| key.as_ref().try_into().ok()).map(u64::from_be_bytes);
        let waiting = &self.view.waiting;
        let waiter =
            id.and_then(|id| waiting.lock().unwrap_or_else(|e| e.into_inner()).remove(&id));
        self.view.publish(&self.state);
        if let Some(waiter) = waiter {
            // The requester may have timed out.
            let _ = waiter.send((index, reply));
        }
    }
}

impl StateMachine for ControllerMachine {
    fn apply(&mut self, index: u64, batch: &Bytes) {
        self.apply_batch(index, batch);
    }

    fn skip(&mut self, index: u64) {
        self.state.skip(index);
        self.view.publish(&self.state);
    }

    fn snapshot(&self) -> Bytes {
        self.state.snapshot()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), String> {
        self.state = State::restore(data).map_err(|e| e.to_string())?.for_node(self.local_id);
        self.view.publish(&self.state);
        Ok(())
    }

    fn lost_leadership(&mut self) {
        // Dropping the senders wakes the waiters. Their commands may still be applied later.
        self.view.waiting.lock().unwrap_or_else(|e| e.into_inner()).clear();
    }
}
