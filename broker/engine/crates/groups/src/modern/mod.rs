//! What consumer groups (KIP-848) and streams groups (KIP-1071) have in common. In both, members
//! heartbeat and the coordinator computes the assignment.
//!
//! ```text
//!  an input to the assignment changes ─▶ bump the group epoch
//!  group epoch > target epoch         ─▶ compute a new target assignment
//!  member epoch < target epoch        ─▶ one step per heartbeat: revoke, wait, assign
//! ```
//!
//! [`State`] mirrors the log. Requests modify a copy and the diff is written. Node-local state,
//! such as session deadlines, lives in [`ModernGroup`]. A [`Protocol`] supplies the differences.

mod offsets;
mod state;
mod timers;

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::sync::Arc;

use uuid::Uuid;

use crate::api::{GroupRequestContext, Request, Response, Token};
use crate::config::Config;
use crate::record::{Entry, Record, RecordError};
use crate::topics::Topics;
pub(crate) use state::{changed, removed, CurrentAssignment, Member, MemberState, State};
use timers::Timers;

/// The epoch sent by a member that leaves permanently.
pub(crate) const LEAVE_EPOCH: i32 = -1;
/// The epoch sent by a static member that leaves temporarily.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

/// A group protocol. The implementing type holds the group-level state that only it persists.
pub(crate) trait Protocol: Clone + Debug + Default + PartialEq {
    /// What a member reports about itself.
    type Profile: Clone + Debug + Default + PartialEq;
    /// The partitions or tasks that a member holds, with their assignment epochs (KIP-1251).
    type Assigned: Clone + Debug + Default + PartialEq;
    /// The partitions or tasks that the assignor chose for a member.
    type Target: Clone + Debug + Default + PartialEq;
    /// State that is not persisted.
    type Local: Debug + Default;

    /// Returns the records that transform `previous` into `next`.
    fn changes(group: &str, previous: &State<Self>, next: &State<Self>) -> Vec<Record>;
    /// Replays a log record. After compaction, a member's records may appear in any order.
    fn load(state: &mut State<Self>, entry: Entry, value: Option<&[u8]>)
        -> Result<(), RecordError>;
    /// Discards what was derived from a state whose write failed.
    fn on_revert(local: &mut Self::Local);
    fn session_timeout_ms(profile: &Self::Profile, ctx: GroupContext) -> i32;
    fn rebalance_timeout_ms(profile: &Self::Profile) -> i32;
    /// Returns whether a revocation that began at `started` continues, and so keeps its deadline.
    fn is_same_revocation(started: &CurrentAssignment<Self>, now: &CurrentAssignment<Self>)
        -> bool;
    /// Returns the assignment epoch of a partition in `held`. Topics are given by name and ID.
    fn assignment_epoch(
        &self,
        held: &Self::Assigned,
        topic: (&str, Uuid),
        index: i32,
    ) -> Option<i32>;

    /// Returns whether the member uses the classic protocol.
    fn is_classic(_profile: &Self::Profile) -> bool {
        false
    }

    /// Returns a deadline that belongs to the group rather than to a member.
    fn group_deadline_ms(_local: &Self::Local) -> Option<i64> {
        None
    }
}

/// The inputs to request handling other than the group's own state.
#[derive(Clone, Copy)]
pub(crate) struct GroupContext<'a> {
    pub(crate) group_id: &'a str,
    pub(crate) config: &'a Config,
    pub(crate) topics: &'a dyn Topics,
    pub(crate) now_ms: i64,
}

pub(crate) type QueuedRequest = (GroupRequestContext, Request);

/// A response that is deferred until its state change is durable.
#[derive(Debug)]
pub(crate) struct PendingResponse {
    pub(crate) token: Token,
    pub(crate) request: Request,
    pub(crate) version: i16,
    pub(crate) response: Response,
}

/// Handles a batch of requests in order.
pub(crate) fn handle_all(
    requests: Vec<QueuedRequest>,
    mut handle: impl FnMut(&GroupRequestContext, &Request) -> Response,
) -> Vec<PendingResponse> {
    let responses = requests.into_iter().map(|(caller, request)| {
        let response = handle(&caller, &request);
        PendingResponse { token: caller.token, version: caller.version, request, response }
    });
    responses.collect()
}

/// The runtime state of a consumer or streams group on this node.
#[derive(Debug, Default)]
pub(crate) struct ModernGroup<P: Protocol> {
    pub(crate) state: Arc<State<P>>,
    /// The state to restore if the in-flight write fails; `None` if there is no such write.
    pub(crate) rollback: Option<Arc<State<P>>>,
    /// Requests queued behind the in-flight write.
    pub(crate) waiting: VecDeque<QueuedRequest>,
    pub(crate) timers: BTreeMap<String, Timers<P>>,
    pub(crate) local: P::Local,
}

impl<P: Protocol> ModernGroup<P> {
    /// Returns the state that the log holds, or `None` if it has no records for this group.
    pub(crate) fn durable(&self) -> Option<&State<P>> {
        let durable = self.rollback.as_ref().unwrap_or(&self.state);
        (!durable.has_no_records()).then_some(durable)
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.rollback.is_some()
    }

    /// Returns whether the group has no members and no write in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.state.members.is_empty() && !self.is_writing()
    }

    /// Returns the state for modification, cloning it if it is shared.
    pub(crate) fn edit(&mut self) -> &mut State<P> {
        Arc::make_mut(&mut self.state)
    }

    /// Stores a member, avoiding the state clone if it is unchanged.
    pub(crate) fn put(&mut self, id: &str, member: Member<P>) {
        if self.state.members.get(id).is_none_or(|existing| **existing != member) {
            self.edit().members.insert(id.to_owned(), Arc::new(member));
        }
    }

    /// Dequeues requests up to the first one that cannot be part of a batch.
    pub(crate) fn take_batch(&mut self, fits: impl Fn(&Request) -> bool) -> Vec<QueuedRequest> {
        let count = self.waiting.iter().take_while(|(_, request)| fits(request)).count();
        self.waiting.drain(..count).collect()
    }

    /// Returns the changes since `previous`. If there are any, the caller must write them.
    pub(crate) fn begin_write(
        &mut self,
        group: &str,
        previous: Arc<State<P>>,
        now_ms: i64,
    ) -> Vec<Record> {
        if self.state.members.is_empty() && self.state.epoch > previous.epoch {
            self.edit().target_ms = now_ms;
        }
        let records = P::changes(group, &previous, &self.state);
        if !records.is_empty() {
            self.rollback = Some(previous);
        }
        records
    }

    /// Clears the state and returns the tombstones to write.
    pub(crate) fn clear(&mut self, group: &str) -> Vec<Record> {
        self.rollback.insert(std::mem::take(&mut self.state)).tombstones(group)
    }

    /// Marks the current state as durable after a successful write.
    pub(crate) fn mark_durable(&mut self) {
        self.rollback = None;
        self.drop_timers();
    }

    /// Restores the durable state after a failed write.
    pub(crate) fn revert(&mut self, ctx: GroupContext) {
        if let Some(durable) = self.rollback.take() {
            self.state = durable;
            P::on_revert(&mut self.local);
        }
        self.drop_timers();
        // Members restored by the rollback need new timers.
        for id in Arc::clone(&self.state).members.keys() {
            if !self.timers.contains_key(id) {
                self.renew_timers(ctx, id);
            }
        }
    }
}
