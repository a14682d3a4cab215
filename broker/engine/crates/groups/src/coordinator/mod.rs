//! The coordinator of one `__consumer_offsets` partition.
//!
//! This file routes requests to the handler modules. Group methods use a [`Context`] to read
//! settings, send responses and append records.

mod admin;
mod batches;
mod commit;
mod completion;
mod consumers;
mod delete_offsets;
mod expire;
mod fetch;
mod join;
mod leave;
mod load;
mod migrate;
mod rebalance;
mod streams;
mod sync;
mod transactions;
mod writes;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use headrace_wire::messages::HeartbeatRequest;
use headrace_wire::ErrorCode;

use crate::api::{Effect, GroupRequestContext, Request, Response, Token, WriteId};
use crate::config::{Config, MAX_NAME_BYTES};
use crate::group::{Group, GroupState};
use crate::records::Record;
use crate::responses::heartbeat;
use completion::Completion;
use transactions::{PendingOffsets, TransactionWrite};
use writes::Write;

/// Manages the groups of one `__consumer_offsets` partition.
///
/// Methods take the time in Unix milliseconds and return effects for the caller to apply. Every
/// request gets exactly one response: immediately, when a rebalance completes, on a timeout, after
/// its write, or from [`Coordinator::resign`].
#[derive(Debug)]
pub struct Coordinator {
    groups: BTreeMap<String, Group>,
    /// Offsets written by open transactions.
    pending_offsets: PendingOffsets,
    /// The sequence counter for pending offsets.
    next_order: u64,
    transaction_writes: BTreeMap<WriteId, TransactionWrite>,
    context: Context,
    /// A min-heap of (deadline, group). An entry is stale if it differs from the group's
    /// `scheduled_ms`.
    timers: BinaryHeap<Reverse<(i64, String)>>,
    next_expiry_ms: i64,
}

/// The coordinator state that group methods need.
#[derive(Debug)]
struct Context {
    config: Config,
    effects: Vec<Effect>,
    /// In-flight writes.
    writes: BTreeMap<WriteId, Write>,
    next_write: WriteId,
}

impl Context {
    fn reply(&mut self, token: Token, response: Response) {
        self.effects.push(Effect::Reply { token, response });
    }

    fn new_write(&mut self) -> WriteId {
        let write = self.next_write;
        self.next_write += 1;
        write
    }

    fn append(&mut self, group: &str, records: Vec<Record>, completion: Completion) {
        debug_assert!(!records.is_empty(), "an append must contain records");
        let write = self.new_write();
        self.writes.insert(write, Write { group: group.to_owned(), completion });
        self.effects.push(Effect::Append { write, records });
    }
}

impl Coordinator {
    /// Creates an empty coordinator. Use [`Coordinator::load`] to restore groups from the log.
    pub fn new(config: Config, now_ms: i64) -> Self {
        let next_expiry_ms = now_ms.saturating_add(config.offsets_retention_check_interval_ms);
        let context =
            Context { config, effects: Vec::new(), writes: BTreeMap::new(), next_write: 1 };
        Coordinator {
            groups: BTreeMap::new(),
            pending_offsets: PendingOffsets::new(),
            next_order: 0,
            transaction_writes: BTreeMap::new(),
            context,
            timers: BinaryHeap::new(),
            next_expiry_ms,
        }
    }

    /// Applies new settings and topic metadata. Groups subscribed to changed topics rebalance.
    /// Sessions and rebalances in progress keep their original timeouts.
    pub fn configure(&mut self, config: Config) {
        let interval_ms = config.offsets_retention_check_interval_ms;
        let old_interval_ms = self.context.config.offsets_retention_check_interval_ms;
        self.next_expiry_ms = self.next_expiry_ms.saturating_add(interval_ms - old_interval_ms);
        self.context.config = config;
        for hosted in self.groups.values_mut().filter_map(|group| group.consumer.as_mut()) {
            hosted.local.stale = true;
        }
        for hosted in self.groups.values_mut().filter_map(|group| group.streams.as_mut()) {
            hosted.local.configured = None;
        }
    }

    pub fn state(&self, group: &str) -> Option<GroupState> {
        self.groups.get(group).map(|group| group.state)
    }

    fn group_of(&self, request: &Request) -> Option<&Group> {
        self.groups.get(request.group()?)
    }

    fn group_or_create(&mut self, id: &str, now_ms: i64) -> &mut Group {
        self.groups.entry(id.to_owned()).or_insert_with(|| Group::new(id, now_ms))
    }

    /// Drops a group that exists only because of a request that failed.
    fn drop_if_pristine(&mut self, id: &str) {
        if self.groups.get(id).is_some_and(Group::is_pristine) {
            self.groups.remove(id);
        }
    }

    pub fn handle(
        &mut self,
        now_ms: i64,
        caller: GroupRequestContext,
        request: Request,
    ) -> Vec<Effect> {
        if let Some(code) = group_id_error(&request) {
            let response = request.error_response(caller.version, code);
            return vec![Effect::Reply { token: caller.token, response }];
        }
        // These requests never move a deadline earlier.
        let reschedule = !matches!(
            request,
            Request::Heartbeat(_)
                | Request::OffsetFetch(_)
                | Request::StableOffsetFetch(_)
                | Request::TxnOffsetCommit(_)
        );
        let group_id = request.group().filter(|_| reschedule).map(str::to_owned);
        self.route(now_ms, caller, request);
        if let Some(group_id) = group_id {
            self.schedule(&group_id);
        }
        std::mem::take(&mut self.context.effects)
    }

    fn route(&mut self, now_ms: i64, caller: GroupRequestContext, request: Request) {
        if self.is_for_consumers(&request) {
            return self.consumer_request(now_ms, caller, request);
        }
        if self.is_for_streams(&request) {
            return self.streams_request(now_ms, caller, request);
        }
        match request {
            Request::Join(request) => self.join(now_ms, caller, request),
            Request::Sync(request) => self.sync(now_ms, caller, request),
            Request::Heartbeat(request) => self.heartbeat(now_ms, &caller, &request),
            Request::Leave(request) => self.leave(now_ms, &caller, &request),
            Request::OffsetCommit(request) => self.offset_commit(now_ms, &caller, request, true),
            Request::ImportOffsets(request) => self.offset_commit(now_ms, &caller, request, false),
            Request::OffsetFetch(request) => self.offset_fetch(&caller, &request, false),
            Request::StableOffsetFetch(request) => self.offset_fetch(&caller, &request, true),
            Request::TxnOffsetCommit(commit) => self.txn_offset_commit(now_ms, &caller, commit),
            Request::EndTransaction { marker, transaction_v2, began_before } => {
                self.end_transaction(&caller, marker, transaction_v2, began_before);
            }
            Request::List { states, types } => self.list(&caller, &states, &types),
            Request::Describe(group) => self.describe(&caller, &group),
            Request::Delete(group) => self.delete(&caller, &group),
            Request::DescribeConsumers(group) => self.describe_consumers(now_ms, &caller, &group),
            Request::DeleteOffsets(request) => self.delete_offsets(&caller, request),
            Request::ConsumerHeartbeat(_) => self.consumer_request(now_ms, caller, request),
            Request::DescribeStreams(group) => self.describe_streams(now_ms, &caller, &group),
            Request::StreamsHeartbeat(_) => self.streams_request(now_ms, caller, request),
            Request::UpdateTopologyDescription(request) => {
                self.update_description(now_ms, &caller, &request)
            }
        }
    }

    fn heartbeat(&mut self, now_ms: i64, caller: &GroupRequestContext, request: &HeartbeatRequest) {
        let code = match self.groups.get_mut(&*request.group_id) {
            None => ErrorCode::UnknownMemberId,
            Some(group) => group.heartbeat(now_ms, request),
        };
        self.context.reply(caller.token, Response::Heartbeat(heartbeat(code)));
    }

    /// Handles session timeouts, rebalance timeouts and offset expiration.
    pub fn tick(&mut self, now_ms: i64) -> Vec<Effect> {
        while self.timers.peek().is_some_and(|Reverse((deadline_ms, _))| *deadline_ms <= now_ms) {
            let Some(Reverse((deadline_ms, group_id))) = self.timers.pop() else { break };
            let Some(group) = self.groups.get_mut(&group_id) else { continue };
            if group.scheduled_ms != Some(deadline_ms) {
                continue;
            }
            group.scheduled_ms = None;
            let (ctx, id) = (&mut self.context, &group_id);
            match (&mut group.consumer, &mut group.streams) {
                (None, None) => group.time_out(ctx, now_ms),
                (Some(hosted), _) if !hosted.is_writing() => {
                    ctx.run_consumers(now_ms, id, hosted, Vec::new())
                }
                (None, Some(hosted)) if !hosted.is_writing() => {
                    ctx.run_streams(now_ms, id, hosted, Vec::new(), &mut Vec::new());
                }
                // The group is scheduled again when its write completes.
                _ => {}
            }
            self.schedule(&group_id);
        }
        if now_ms >= self.next_expiry_ms {
            let interval_ms = self.context.config.offsets_retention_check_interval_ms;
            self.next_expiry_ms = now_ms.saturating_add(interval_ms.max(1));
            self.expire_offsets(now_ms);
        }
        std::mem::take(&mut self.context.effects)
    }

    /// Returns the Unix time at which [`Coordinator::tick`] is next due. Calling it earlier is
    /// harmless.
    pub fn next_tick_ms(&self) -> i64 {
        let timer = self.timers.peek().map(|Reverse((deadline_ms, _))| *deadline_ms);
        timer.unwrap_or(i64::MAX).min(self.next_expiry_ms)
    }

    /// Ensures that a timer covers the group's next deadline. A renewed session keeps its old
    /// timer, which fires as a no-op and is then rescheduled.
    fn schedule(&mut self, group_id: &str) {
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let Some(deadline_ms) = group.next_deadline_ms() else { return };
        if group.scheduled_ms.is_none_or(|scheduled| deadline_ms < scheduled) {
            group.scheduled_ms = Some(deadline_ms);
            self.timers.push(Reverse((deadline_ms, group_id.to_owned())));
        }
    }
}

/// Validates the group ID, regardless of group state.
fn group_id_error(request: &Request) -> Option<ErrorCode> {
    let group = request.group()?;
    if group.len() > MAX_NAME_BYTES {
        return Some(ErrorCode::InvalidGroupId);
    }
    let is_membership = matches!(
        request,
        Request::Join(_) | Request::Sync(_) | Request::Heartbeat(_) | Request::Leave(_)
    );
    // As in Apache Kafka, an empty group ID is valid for offsets but not for membership.
    (is_membership && group.is_empty()).then_some(ErrorCode::InvalidGroupId)
}

impl Group {
    fn heartbeat(&mut self, now_ms: i64, request: &HeartbeatRequest) -> ErrorCode {
        let instance_id = request.group_instance_id.as_deref();
        if let Err(code) =
            self.check_generation(&request.member_id, instance_id, request.generation_id)
        {
            return code;
        }
        let Some(member) = self.members.get_mut(&*request.member_id) else {
            return ErrorCode::UnknownMemberId;
        };
        member.renew_session(now_ms);
        match self.state {
            GroupState::PreparingRebalance => ErrorCode::RebalanceInProgress,
            _ => ErrorCode::None,
        }
    }
}
