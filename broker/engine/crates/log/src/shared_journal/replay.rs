//! Finds a shard's rounds in the files of the node's previous run.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use headrace_env::{Disk, DiskFile};

use super::format::{Contents, FileId, Owner, StoredFile};
use crate::StoreError;

/// The rounds that follow the baseline in a shard's own journal file.
#[derive(Default)]
pub(crate) struct Continuation {
    /// Files, and the positions of the rounds in them.
    pub(crate) rounds: Vec<(PathBuf, Arc<dyn DiskFile>, Vec<u64>)>,
    /// Why rounds may be missing.
    pub(crate) damage: Option<String>,
}

/// Each file is scanned once, when the first shard needs it. None is after a clean shutdown.
#[derive(Default)]
pub(super) struct PreviousRun(Vec<(StoredFile, Option<Contents>)>);

impl PreviousRun {
    pub(super) fn open(disk: &dyn Disk, dir: &Path, names: &[String]) -> Result<Self, StoreError> {
        let names = names.iter().filter(|name| name.ends_with(".wal"));
        let files = names.map(|name| Ok((StoredFile::open(disk, dir.join(name))?, None)));
        files.collect::<Result<_, _>>().map(PreviousRun)
    }

    /// Returns the rounds of `owner`, which are in the file `first` or later ones.
    pub(super) fn continuation(
        &mut self,
        dir: &Path,
        first: FileId,
        owner: Owner,
    ) -> Result<Continuation, StoreError> {
        let seq_of = |file: &StoredFile| {
            file.id.filter(|id| id.run == first.run && id.seq >= first.seq).map(|id| id.seq)
        };
        self.0.sort_by_key(|(file, _)| seq_of(file));
        let mut found = Continuation::default();
        let missing = |seq| format!("{} lacks a file or its end (number {seq})", dir.display());
        // `None` after a file that does not announce a successor.
        let (mut expected, mut previous) = (Some(first.seq), first.seq);
        for (file, contents) in &mut self.0 {
            let Some(seq) = seq_of(file) else { continue };
            if expected != Some(seq) {
                if !file.has_writes {
                    continue;
                }
                found.damage.get_or_insert_with(|| missing(expected.unwrap_or(previous)));
            }
            let contents = match contents {
                Some(contents) => contents,
                None => contents.insert(file.scan()?),
            };
            if let Some(position) = contents.damaged_at {
                let reason = format!("{} is damaged at byte {position}", file.path.display());
                found.damage.get_or_insert(reason);
            }
            if let Some(positions) = contents.rounds.get(&owner) {
                found.rounds.push((file.path.clone(), file.file.clone(), positions.clone()));
            }
            (expected, previous) = (contents.is_continued.then(|| seq.saturating_add(1)), seq);
        }
        found.damage = found.damage.or(expected.map(missing));
        Ok(found)
    }

    /// Returns each file's path and length, and whether it is damaged.
    pub(super) fn into_files(self) -> impl Iterator<Item = (PathBuf, u64, bool)> {
        self.0.into_iter().map(|(file, contents)| {
            (file.path, file.len, contents.is_some_and(|contents| contents.damaged_at.is_some()))
        })
    }
}
