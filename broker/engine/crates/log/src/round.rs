//! A journal round on its way to the disk.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use bytes::Bytes;
use headrace_env::{Clock, Disk, DiskFile};

use crate::disk_model::{DiskModel, RoundCost};
use crate::parallel::try_for_each;
use crate::segment::Segment;
use crate::StoreError;

/// Files that must be durable before a round is written.
#[derive(Default)]
pub(crate) struct Prerequisites {
    pub(crate) segments: Vec<Arc<Segment>>,
    /// The size of the batches that are only in those segments.
    pub(crate) bypassed_bytes: u64,
    pub(crate) directories: Vec<(Arc<dyn Disk>, PathBuf)>,
}

impl Prerequisites {
    fn sync(&self) -> Result<(), StoreError> {
        if let Some(first) = self.segments.first() {
            try_for_each(&*first.disk, self.segments.clone(), |segment| segment.sync())?;
        }
        for (disk, path) in &self.directories {
            disk.sync_dir(path).map_err(StoreError::io("sync", path))?;
        }
        Ok(())
    }
}

/// A round's place in its shard's own journal.
pub(crate) struct OwnWrite {
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) path: PathBuf,
    /// The file's header, if this is its first round.
    pub(crate) header: Option<Bytes>,
    pub(crate) position: u64,
}

impl OwnWrite {
    pub(crate) fn write_and_sync(&self, parts: &[Bytes]) -> Result<(), StoreError> {
        let write = || {
            self.header.iter().try_for_each(|header| self.file.write_all_at(header, 0))?;
            self.file.write_vectored_all_at(parts, self.position)?;
            self.file.sync_data()
        };
        write().map_err(StoreError::io("write", &self.path))
    }
}

pub(crate) struct EncodedRound {
    pub(crate) number: u64,
    /// The first part is the header.
    pub(crate) parts: Vec<Bytes>,
    /// `None` for a round of the shared journal.
    pub(crate) own: Option<OwnWrite>,
}

/// What all rounds of a store have in common.
pub(crate) struct Origin {
    pub(crate) shard: u32,
    pub(crate) poisoned: Arc<AtomicBool>,
    pub(crate) model: Arc<DiskModel>,
    pub(crate) clock: Arc<dyn Clock>,
}

/// A shard's staged changes, encoded for the journal.
///
/// Call [`Round::write_and_sync`], unless it [`Round::is_shared`]. Then call
/// [`Round::sync_prerequisites`] and [`crate::SharedJournal::submit`].
pub struct Round {
    pub(crate) encoded: EncodedRound,
    pub(crate) first: Prerequisites,
    origin: Arc<Origin>,
    size_bytes: usize,
    taken_ns: u64,
}

impl std::fmt::Debug for Round {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Round({}, {} bytes)", self.seq(), self.size_bytes)
    }
}

impl Round {
    pub(crate) fn new(encoded: EncodedRound, first: Prerequisites, origin: Arc<Origin>) -> Round {
        let size_bytes = encoded.parts.iter().map(Bytes::len).sum();
        Round { encoded, first, size_bytes, taken_ns: origin.clock.monotonic_ns(), origin }
    }

    /// Returns the round number to pass to `Store::round_done`.
    pub fn seq(&self) -> u64 {
        self.encoded.number
    }

    pub fn shard(&self) -> usize {
        self.origin.shard as usize
    }

    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Returns the monotonic time at which the store took the round.
    pub fn taken_ns(&self) -> u64 {
        self.taken_ns
    }

    pub fn is_shared(&self) -> bool {
        self.encoded.own.is_none()
    }

    /// Whether [`Round::sync_prerequisites`] has anything to do.
    pub fn has_prerequisites(&self) -> bool {
        !self.first.segments.is_empty() || !self.first.directories.is_empty()
    }

    pub(crate) fn cost(&self) -> RoundCost {
        RoundCost {
            journaled_bytes: self.size_bytes as u64,
            bypassed_bytes: self.first.bypassed_bytes,
            segment_syncs: self.first.segments.len() as u64,
            journal_ns: 0,
        }
    }

    pub(crate) fn poison_store(&self) {
        self.origin.poisoned.store(true, Ordering::Release);
    }

    /// Syncs the files that the round describes, which blocks. A failure poisons the store.
    pub fn sync_prerequisites(&self) -> Result<(), StoreError> {
        let Origin { model, clock, .. } = &*self.origin;
        model.begin_round(clock.monotonic_ns());
        let synced = self.first.sync();
        model.interrupt_round(clock.monotonic_ns());
        synced.inspect_err(|_| self.poison_store())
    }

    /// Writes and syncs the round, after which its changes may be acknowledged. Blocks the journal
    /// thread. A failure poisons the store.
    ///
    /// # Panics
    /// If the round belongs to the shared journal.
    pub fn write_and_sync(&self) -> Result<(), StoreError> {
        let own = self.encoded.own.as_ref().expect("the round is for the shard's own journal");
        if self.has_prerequisites() {
            self.sync_prerequisites()?;
        }
        let Origin { model, clock, .. } = &*self.origin;
        let start_ns = clock.monotonic_ns();
        model.begin_round(start_ns);
        let written = own.write_and_sync(&self.encoded.parts);
        let end_ns = clock.monotonic_ns();
        model.end_round(end_ns, RoundCost { journal_ns: end_ns - start_ns, ..self.cost() });
        written.inspect_err(|_| self.poison_store())
    }
}
