//! Receives appends with ranges (docs/decisions/0026).
//!
//! raft-rs needs one entry for each index. The caller therefore stages an append up to its last
//! range itself, and raft-rs sees only the rest.

use headrace_log::LogEntry;
use raft::StateRole;

use crate::entry::Payload;
use crate::message::{numbered, Body, RaftEntry, RaftMessage};
use crate::{RaftGroup, SourceError, Token};

/// The entries of an append up to its last range.
struct History<'a> {
    /// The index and term before them.
    previous: (u64, u64),
    entries: &'a [RaftEntry],
    last: (u64, u64),
}

impl History<'_> {
    fn of(message: &RaftMessage) -> Option<History<'_>> {
        let Body::Append { index, log_term, entries, .. } = &message.body else { return None };
        let end = entries.iter().rposition(|e| matches!(e.payload, Payload::Range { .. }))?;
        let entries = &entries[..=end];
        let last = (index + RaftEntry::count(entries), entries[end].term);
        Some(History { previous: (*index, *log_term), entries, last })
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        let entry = numbered(self.previous.0, self.entries).find(|(own, _)| own.contains(&index));
        entry.map(|(_, entry)| entry.term).or((index == self.previous.0).then_some(self.previous.1))
    }
}

impl RaftMessage {
    pub fn has_ranges(&self) -> bool {
        History::of(self).is_some()
    }
}

impl RaftGroup {
    fn has_entry(&self, (index, term): (u64, u64)) -> bool {
        let log = &self.raw.raft.raft_log;
        (log.first_index() - 1..=log.last_index()).contains(&index) && log.match_term(index, term)
    }

    /// Whether the log ends within `history`, and the application's state covers all of that.
    fn continues_with(&self, history: &History<'_>) -> bool {
        let log = &self.raw.raft.raft_log;
        history.term_at(log.last_index()) == Some(log.last_term())
            && history.last.0 <= self.members_index.max(self.applied_to)
    }

    /// Whether this peer needs a snapshot in place of the ranges in `message`, because it would
    /// have to apply them or to replace entries with them.
    pub fn lacks_state_for(&self, message: &RaftMessage) -> bool {
        History::of(message).is_some_and(|history| {
            message.term >= self.raw.raft.term
                && self.raw.snap().is_none()
                && self.has_entry(history.previous)
                && !self.has_entry(history.last)
                && !self.continues_with(&history)
        })
    }

    /// Passes the new entries of `message` up to its last range to `stage`. Call it before
    /// [`RaftGroup::step`], when every ready is staged. Otherwise the leader sends them again.
    ///
    /// # Errors
    /// If the entries are inconsistent with the log, or `stage` fails. The caller must fence the
    /// group.
    pub fn stage_ranges(
        &mut self,
        message: &RaftMessage,
        stage: impl FnOnce(Vec<LogEntry>) -> Result<(), String>,
    ) -> Result<(), SourceError> {
        let Some(history) = History::of(message) else { return Ok(()) };
        let (raft, source) = (&self.raw.raft, &self.raw.store().source);
        let (unstable, last) = (&raft.raft_log.unstable, source.last_index());
        let is_ready = (raft.state, raft.term) == (StateRole::Follower, message.term)
            && self.lost.is_none_or(|lost| lost.was_reset_in(message.term))
            && unstable.entries.is_empty()
            && unstable.snapshot.is_none();
        if !is_ready || history.last.0 <= last || !self.continues_with(&history) {
            return Ok(());
        }
        let offset = source.end_offset_at(last).ok_or(SourceError::corrupt("no log end"))?;
        let new =
            numbered(history.previous.0, history.entries).filter(|(own, _)| *own.end() > last);
        let new = new.map(|(own, entry)| {
            let index = (last + 1).max(*own.start());
            let payload = match entry.payload.clone() {
                Payload::Range { end_offset, .. } => {
                    Payload::Range { entries: own.end() - index + 1, end_offset }
                }
                payload => payload,
            };
            Ok((index, entry.term, payload))
        });
        stage(Payload::to_stored(new, source.term(last), offset)?).map_err(SourceError::Failed)?;
        self.raw.raft.raft_log.unstable.offset = history.last.0 + 1;
        self.staged_ranges.push_back((None, history.last));
        Ok(())
    }

    /// Removes the entries up to the last range, and the others too unless the log has that range.
    pub(super) fn remove_ranges(&self, message: &mut RaftMessage) {
        let Some((count, last)) = History::of(message).map(|h| (h.entries.len(), h.last)) else {
            return;
        };
        let Body::Append { index, log_term, entries, .. } = &mut message.body else { return };
        if self.has_entry(last) {
            (*index, *log_term) = last;
            entries.drain(..count);
        } else {
            entries.clear();
        }
    }

    /// Assigns newly staged ranges to a ready, and returns whether there are any.
    pub(super) fn include_ranges(&mut self, token: Token) -> bool {
        let new = self.staged_ranges.iter_mut().rev().take_while(|(token, _)| token.is_none());
        new.map(|staged| staged.0 = Some(token)).count() > 0
    }

    pub(super) fn ranges_persisted(&mut self, token: Token) {
        while let Some(&(Some(staged), (index, term))) = self.staged_ranges.front() {
            if staged > token {
                break;
            }
            self.staged_ranges.pop_front();
            self.raw.raft.on_persist_entries(index, term);
        }
    }
}
