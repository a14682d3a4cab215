//! Damages the files of a stopped store.
//!
//! Positions are relative to a unit (a header, a journal round or a batch), so that mutations hit
//! fields rather than padding, and so that intact units can end up in the wrong place.

use std::ops::Range;
use std::path::Path;

use headrace_env::sim::SimEnv;
use headrace_env::{Disk, OpenMode, DIRECT_BLOCK_BYTES};
use headrace_wire::batch::{self, BatchHeader};

use super::files::{read_files, FileKind};
use super::history::History;
use super::trace;
use crate::input::Input;

const MAX_FAULTS: usize = 4;
const SEGMENT_HEADER_BYTES: usize = 64;
const JOURNAL_HEADER_BYTES: usize = 512;
const ROUND_HEADER_BYTES: usize = 32;
const ROUND_MAGIC: &[u8] = b"HRND";

/// The fault codes of the input.
pub mod fault {
    pub const FLIP: u8 = 0;
    pub const OVERWRITE: u8 = 1;
    /// A range reads as all zeros or all ones.
    pub const FILL: u8 = 2;
    pub const TRUNCATE: u8 = 3;
    pub const REMOVE: u8 = 4;
    /// A misdirected write: one unit replaces another of the same file.
    pub const MISPLACE: u8 = 5;
    /// A lost write: the file reverts to an earlier version.
    pub const REVERT: u8 = 6;
    pub const COUNT: u8 = 7;
}

impl FileKind {
    /// Returns the ranges that have a checksum each. The first one is the file's header.
    fn units(self, data: &[u8]) -> Vec<Range<usize>> {
        let header_bytes = match self {
            FileKind::Journal => JOURNAL_HEADER_BYTES,
            FileKind::Segment => SEGMENT_HEADER_BYTES,
            FileKind::Metadata => data.len(),
        };
        let mut units = Vec::new();
        let mut next = Some(0..header_bytes.min(data.len()));
        while let Some(unit) = next.filter(|unit| unit.end <= data.len()) {
            next = self.unit_after(data, unit.end);
            units.push(unit);
        }
        units
    }

    fn unit_after(self, data: &[u8], end: usize) -> Option<Range<usize>> {
        if self != FileKind::Journal {
            return Some(end..end + BatchHeader::parse(&data[end..]).ok()?.size_bytes);
        }
        let start = end.next_multiple_of(DIRECT_BLOCK_BYTES as usize);
        let header = data.get(start..start + ROUND_HEADER_BYTES)?.strip_prefix(ROUND_MAGIC)?;
        let len = u32::from_be_bytes(*header[20..].first_chunk()?);
        Some(start..start + ROUND_HEADER_BYTES + len as usize)
    }

    fn reseal(self, data: &mut [u8], unit: Range<usize>) {
        let is_header = unit.start == 0;
        let Some(unit) = data.get_mut(unit) else { return };
        if is_header {
            if let Some((body, checksum)) = unit.split_last_chunk_mut() {
                *checksum = (!crc32c::crc32c(body)).to_be_bytes();
            }
        } else if self == FileKind::Journal {
            let checksum = crc32c::crc32c(&unit[8..]);
            unit[4..8].copy_from_slice(&checksum.to_be_bytes());
        } else {
            batch::seal(unit);
        }
    }
}

fn replace_file(sim: &SimEnv, path: &Path, data: Option<&[u8]>) {
    let replace = || {
        sim.disk.remove_file(path)?;
        if let Some(data) = data {
            let file = sim.disk.open(path, OpenMode::Create)?;
            file.write_all_at(data, 0)?;
            file.sync_data()?;
        }
        sim.disk.sync_dir(path.parent().expect("a file has a directory"))
    };
    replace().expect("the disk works");
}

/// The faults that were applied.
#[derive(Default)]
pub struct Faults {
    /// The damaged file of each fault.
    files: Vec<FileKind>,
    /// Whether a batch's leader epoch changed. The CRC does not cover it.
    pub altered_epoch: bool,
}

impl Faults {
    pub fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    pub fn count(&self, kind: FileKind) -> usize {
        self.files.iter().filter(|&&file| file == kind).count()
    }
}

/// Returns the leader epoch of each intact batch.
fn epochs(data: &[u8], units: &[Range<usize>]) -> Vec<Option<i32>> {
    let epoch = |unit: &Range<usize>| {
        let batch = data.get(unit.clone())?;
        let header = BatchHeader::parse(batch).ok()?;
        header.verify_crc(batch).ok().map(|()| header.leader_epoch)
    };
    units.iter().map(epoch).collect()
}

/// A batch does not store its index, so only a unique base offset reveals that it is misplaced.
fn shares_base_offset(history: &History, batch: &[u8]) -> bool {
    history.written.iter().filter(|entry| entry.batch.get(..8) == batch.get(..8)).count() > 1
}

/// Applies the faults in the rest of the input. A fault is a code, a file, a unit, a 16-bit
/// position and an argument.
pub fn apply(history: &History, input: &mut Input, reseal: bool) -> Faults {
    let (mut files, mut faults) = (read_files(&history.sim), Faults::default());
    while !input.is_empty() && !files.is_empty() && faults.files.len() < MAX_FAULTS {
        let code = input.u8() % fault::COUNT;
        let path = files.keys().nth(input.below(files.len())).expect("in range").clone();
        let (kind, data) = (FileKind::of(&path), files.get_mut(&path).expect("listed"));
        let units = kind.units(data);
        let unit = units[input.below(units.len())].clone();
        let position = unit.start + usize::from(input.u16()) % unit.len().max(1);
        let argument = input.u8();
        trace(format_args!("fault {code}({argument}): {path:?}, byte {position} in {units:?}"));
        let epochs_before = epochs(data, &units);
        let tail = data[position..].iter_mut();
        match code {
            fault::FLIP => tail.take(1).for_each(|byte| *byte ^= argument),
            fault::OVERWRITE => {
                tail.zip(input.take(usize::from(argument) % 33)).for_each(|(old, new)| *old = *new);
            }
            fault::FILL => {
                let (len, value) = (1 << (argument / 2 % 10), 0xff * (argument % 2));
                tail.take(len).for_each(|byte| *byte = value);
            }
            fault::TRUNCATE => data.truncate(position),
            fault::MISPLACE => {
                let source = data[units[usize::from(argument) % units.len()].clone()].to_vec();
                if kind != FileKind::Segment || !shares_base_offset(history, &source) {
                    data.resize(data.len().max(unit.start + source.len()), 0);
                    data[unit.start..][..source.len()].copy_from_slice(&source);
                }
            }
            fault::REVERT => *data = history.backup.get(&path).cloned().unwrap_or_default(),
            _ => {}
        }
        let mut epochs = epochs(data, &units).into_iter().zip(epochs_before);
        faults.altered_epoch |= code <= fault::FILL && epochs.any(|(a, b)| a.is_some() && a != b);
        if reseal && code <= fault::FILL {
            kind.reseal(data, unit);
        } else if reseal && code == fault::TRUNCATE && kind == FileKind::Metadata {
            kind.reseal(data, 0..position);
        } else if code == fault::REMOVE {
            files.remove(&path);
        }
        replace_file(&history.sim, &path, files.get(&path).map(Vec::as_slice));
        faults.files.push(kind);
    }
    faults
}

/// Fails if a format changes, because the fuzzer would then test only the checksums.
#[test]
fn resealing_an_intact_unit_changes_nothing() {
    let mut unit_counts = Vec::new();
    for seed in super::seeds() {
        let history = History::write(&mut Input(&seed));
        for (path, data) in read_files(&history.sim).iter().filter(|_| history.closed_cleanly) {
            let (kind, mut resealed) = (FileKind::of(path), data.clone());
            // A recycled journal file has a blank header.
            if data.first().is_some_and(|&byte| byte != 0) || kind != FileKind::Journal {
                kind.units(data).into_iter().for_each(|unit| kind.reseal(&mut resealed, unit));
                assert!(resealed == *data, "{}", path.display());
                unit_counts.push((kind, kind.units(data).len()));
            }
        }
    }
    for kind in [FileKind::Journal, FileKind::Segment] {
        assert!(unit_counts.iter().any(|&(of, count)| of == kind && count > 1), "{kind:?}");
    }
}
