//! Finds a shard's journal files at startup, and decides whether they are complete.

use std::path::Path;

use headrace_env::Disk;

use crate::frame::Change;
use crate::journal::JournalFile;
use crate::{LogId, SharedJournal, StoreError};

/// The journal files found at startup.
pub(super) struct Journal {
    /// Files with rounds, in order.
    pub(super) live: Vec<JournalFile>,
    pub(super) spare: Vec<JournalFile>,
    /// Files too corrupt to use.
    pub(super) broken: Vec<JournalFile>,
    /// Describes the damage, if any.
    pub(super) damage: Option<String>,
    /// The oldest file has a round. Without one, the journal does not list the logs.
    pub(super) has_baseline: bool,
}

impl Journal {
    pub(super) fn open(disk: &dyn Disk, dir: &Path) -> Result<Journal, StoreError> {
        let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
        let mut files = Vec::new();
        for name in names.iter().filter(|name| name.ends_with(".wal")) {
            files.push(JournalFile::open(disk, dir.join(name))?);
        }
        let (mut broken, files): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|file| file.is_damaged && file.seq == 0);
        let (mut live, blank): (Vec<_>, Vec<_>) = files.into_iter().partition(|f| f.seq != 0);
        live.sort_by_key(|file| file.seq);
        let gap = live.windows(2).find(|pair| pair[1].seq != pair[0].seq + 1);
        let gap = gap.map(|pair| format!("the file after {} is missing", pair[0].path.display()));
        // A file whose header was overwritten with zeros looks like a spare.
        let (next_seq, mut spare) = (live.last().map_or(1, |file| file.seq + 1), Vec::new());
        for mut file in blank {
            file.is_damaged = file.was_active_since(next_seq)?;
            if file.is_damaged { &mut broken } else { &mut spare }.push(file);
        }
        let header = live.iter().chain(&broken).find(|file| file.is_damaged);
        let header =
            header.map(|file| format!("{} is cut or has a corrupt header", file.path.display()));
        // After a failed sync, directory entries and cleared headers may exist only in the page
        // cache.
        disk.sync_dir(dir).map_err(StoreError::io("sync", dir))?;
        spare.iter_mut().try_for_each(JournalFile::retire)?;
        // A killed process may not have synced its last round, which recovery is about to rely on.
        if let Some(last) = live.last() {
            last.file.sync_data().map_err(StoreError::io("sync", &last.path))?;
        }
        Ok(Journal { live, spare, broken, damage: gap.or(header), has_baseline: false })
    }

    /// Finds the rounds that the live files have in the shared journal.
    pub(super) fn follow(
        &mut self,
        shared: Option<&SharedJournal>,
        shard: u32,
    ) -> Result<(), StoreError> {
        let mut newest = None;
        for file in &mut self.live {
            file.read_continues_in()?;
            let Some(first) = file.continues_in else { continue };
            let Some(shared) = shared else {
                return Err(StoreError::NewerFormat(file.path.clone()));
            };
            file.continuation = shared.continuation(first, shard, file.seq)?;
            self.damage = self.damage.take().or(file.continuation.damage.take());
            newest = Some((shared, first, file));
        }
        // Rounds follow their file's baseline only once it is durable.
        if let Some((shared, first, file)) = newest {
            if !shared.continuation(first, shard, file.seq + 1)?.rounds.is_empty() {
                let reason =
                    format!("the file after {} is missing or corrupt", file.path.display());
                self.damage.get_or_insert(reason);
            }
        }
        Ok(())
    }

    /// First pass: calls `record` for each change, and returns the next round number.
    pub(super) fn scan(
        &mut self,
        mut record: impl FnMut(LogId, &Change),
    ) -> Result<u64, StoreError> {
        let (mut next, mut used) = (None, 0);
        for (position, file) in self.live.iter().enumerate() {
            let rounds = file.replay(true, |changes| {
                for (id, change) in &changes {
                    record(*id, change);
                }
                Ok(())
            })?;
            self.has_baseline |= position == 0 && rounds.first.is_some();
            let follows = next.is_none() || rounds.first.is_none() || next == rounds.first;
            let gap = rounds.damaged_at.or((!follows).then_some(0));
            if let Some(file_position) = gap.filter(|_| self.damage.is_none()) {
                let reason = format!("{} is damaged at byte {file_position}", file.path.display());
                self.damage = Some(reason);
            }
            next = rounds.next.or(next);
            used = rounds.next.map_or(used, |_| position + 1);
        }
        // A file whose first round is torn has no baseline, and must never become the oldest.
        if self.has_baseline && self.damage.is_none() {
            for mut file in self.live.drain(used..).rev() {
                file.retire()?;
                self.spare.push(file);
            }
        }
        Ok(next.unwrap_or(1))
    }

    /// Returns the sequence number to continue with. It may repeat that of a lost file, so this
    /// removes the spare files whose stale rounds could become valid again.
    pub(super) fn next_seq(&mut self, disk: &dyn Disk, dir: &Path) -> Result<u64, StoreError> {
        let mut next = self.live.last().map_or(1, |file| file.seq + 1);
        if self.damage.is_some() {
            // New files are named after their sequence number, and must not replace damaged ones.
            let names = disk.list(dir).map_err(StoreError::io("list", dir))?;
            let numbers = names.iter().filter_map(|name| name.split(['-', '.']).next());
            next = numbers.flat_map(str::parse::<u64>).fold(next, |next, n| next.max(n + 1));
        }
        for file in std::mem::take(&mut self.spare) {
            if self.damage.is_none() && file.first_round_seq()? < next {
                self.spare.push(file);
                continue;
            }
            disk.remove_file(&file.path).map_err(StoreError::io("remove", &file.path))?;
            disk.sync_dir(dir).map_err(StoreError::io("sync", dir))?;
        }
        Ok(next)
    }
}
