//! Detects conflicts and snapshots before a ready is taken, so that the log can be truncated or
//! reset on another thread. Also detects a leader whose history contradicts committed entries.

use headrace_log::LogEntry;
use raft::eraftpb::MessageType;

use crate::group::install;
use crate::message::numbered;
use crate::{
    recovery_number, Body, InstallSnapshot, PeerId, RaftEntry, RaftGroup, RaftMessage, SourceError,
};

/// Returns an index of the leader's log, its term and the entries that follow.
fn leader_log(message: &RaftMessage) -> Option<(u64, u64, &[RaftEntry])> {
    match &message.body {
        Body::Append { index, log_term, entries, .. } => Some((*index, *log_term, entries)),
        Body::Snapshot { index, log_term, .. } => Some((*index, *log_term, &[])),
        _ => None,
    }
}

impl RaftGroup {
    /// Returns the first index at which the leader that sent `message` would replace an entry that
    /// may be acknowledged: a committed one, or any of a history that a forced recovery has
    /// overruled. Raft cannot resolve that. If the message does not show where the logs part, the
    /// result is the first index of the log.
    pub fn divergence(&self, message: &RaftMessage) -> Option<u64> {
        let (raft, log) = (&self.raw.raft, &self.raw.raft.raft_log);
        let (index, log_term, entries) =
            leader_log(message).filter(|_| message.term >= raft.term)?;
        let is_overruled = recovery_number(message.term) > 0
            && recovery_number(log.last_term()) < recovery_number(message.term);
        let last = if is_overruled { log.last_index() } else { log.committed };
        let (first, is_snapshot) =
            (log.first_index(), matches!(message.body, Body::Snapshot { .. }));
        if is_snapshot && is_overruled && (first..index).contains(&last) {
            return Some(first);
        }
        let terms = std::iter::once((index, log_term)).chain(self.comparable(index, entries));
        let differs = |&(index, term): &(u64, u64)| {
            let known = index.max(first - 1);
            log.term(known).is_ok_and(|own| term > own || (known == index && term < own))
        };
        match terms.take_while(|(index, _)| *index <= last).find(differs)?.0 {
            found if found < first || is_snapshot => Some(first),
            // The logs may part earlier. The rejection makes the leader search further back.
            found if found == index => None,
            found => Some(found),
        }
    }

    /// Returns the first index at which `message` would replace an entry of this log.
    pub fn first_replaced(&self, message: &RaftMessage) -> Option<u64> {
        let log = &self.raw.raft.raft_log;
        let (index, log_term, entries) = leader_log(message)?;
        let mut overlap = self.comparable(index, entries);
        let replaced = overlap.find(|&(index, term)| !log.match_term(index, term));
        Some(replaced.filter(|_| log.match_term(index, log_term))?.0)
    }

    /// Returns the indexes and terms of the entries after `index` that overlap this log. Of a
    /// range, it returns the first index, and the first one at which this log has a later term.
    fn comparable<'a>(
        &'a self,
        index: u64,
        entries: &'a [RaftEntry],
    ) -> impl Iterator<Item = (u64, u64)> + 'a {
        let log = &self.raw.raft.raft_log;
        let last = log.last_index();
        let overlap = numbered(index, entries).take_while(move |(own, _)| *own.start() <= last);
        overlap.flat_map(move |(own, entry)| {
            let (mut low, end) = (own.start() + 1, last.min(*own.end()) + 1);
            let mut high = end;
            while low < high {
                let middle = low + (high - low) / 2;
                match log.term(middle).is_ok_and(|term| term > entry.term) {
                    true => high = middle,
                    false => low = middle + 1,
                }
            }
            let indexes = std::iter::once(*own.start()).chain((low < end).then_some(low));
            indexes.map(|index| (index, entry.term))
        })
    }

    /// Processes an append or snapshot. If it starts below the commit index, raft-rs acknowledges
    /// that index without comparing anything, which would hide a divergence.
    pub(crate) fn step_entries(&mut self, from: PeerId, message: RaftMessage) {
        let Some((index, log_term, entries)) = leader_log(&message) else { return };
        let (raft, log) = (&self.raw.raft, &self.raw.raft.raft_log);
        let start = log.first_index() - 1;
        let compared = (index + entries.len() as u64).max(start);
        let is_mismatch = (start + 1..log.committed).contains(&index)
            && message.term >= raft.term
            && !log.match_term(index, log_term);
        let hint = is_mismatch.then(|| log.find_conflict_by_term(index, log_term).0.max(start));
        let hint = hint.map(|hint| (hint, log.term(hint).unwrap_or(0)));
        let earlier = raft.msgs.len();
        self.step_raft(from, message);
        for response in &mut self.raw.raft.msgs[earlier..] {
            if response.msg_type != MessageType::MsgAppendResponse {
                continue;
            }
            response.index = response.index.min(compared);
            if let Some(hint) = hint {
                (response.reject, response.index) = (true, index);
                (response.reject_hint, response.log_term) = hint;
            }
        }
    }

    /// Returns the snapshot of the next ready.
    ///
    /// The caller may postpone [`RaftGroup::ready`] while it resets the log, which Raft no longer
    /// reads. A newer snapshot can arrive in the meantime.
    pub fn pending_snapshot(&self) -> Option<InstallSnapshot> {
        self.raw.snap().and_then(install)
    }

    /// Returns the first entry of the next ready if staging it would truncate the log.
    ///
    /// The caller may postpone [`RaftGroup::ready`] while it replaces the log's suffix with that
    /// entry. Raft holds the new entries in memory and does not read the stored suffix.
    ///
    /// # Errors
    /// If the entry is invalid. The caller must fence the group.
    pub fn conflict(&self) -> Result<Option<LogEntry>, SourceError> {
        if self.conflict_index().is_none() {
            return Ok(None);
        }
        Ok(self.to_store(self.raw.raft.raft_log.unstable_entries()[..1].to_vec(), None)?.pop())
    }

    /// Whether the offset of the next ready's entries is unknown because the entry before them is
    /// unreadable. If not, [`RaftGroup::conflict`] and [`RaftGroup::ready`] need no further read.
    pub fn is_blocked(&self) -> bool {
        let first = self.raw.raft.raft_log.unstable_entries().first();
        first.is_some_and(|first| self.end_offset_at(first.index - 1).is_none())
    }

    /// Reads an end offset once and remembers it, because a second read could fail.
    pub(crate) fn end_offset_at(&self, index: u64) -> Option<i64> {
        let source = &self.raw.store().source;
        if index >= source.last_index() {
            return source.end_offset_at(index);
        }
        let term = source.term(index)?;
        let known = self.before_conflict.get().filter(|known| (known.0, known.1) == (index, term));
        let offset = known.map(|known| known.2).or_else(|| source.end_offset_at(index))?;
        self.before_conflict.set(Some((index, term, offset)));
        Some(offset)
    }

    /// Returns the index of [`RaftGroup::conflict`] without reading the entry before it.
    pub fn conflict_index(&self) -> Option<u64> {
        let first = self.raw.raft.raft_log.unstable_entries().first()?;
        let source = &self.raw.store().source;
        let last = source.last_index();
        let is_stored = || first.index == last && source.term(last) == Some(first.term);
        (first.index <= last && self.raw.snap().is_none() && !is_stored()).then_some(first.index)
    }
}
