//! Replica state checkpoints, which let a restart skip old entries.
//!
//! A [`GroupState`] holds a group's members and application state (producers, or the controller
//! snapshot) at one index. It is sent in Raft snapshots, stored at the start of a truncated log
//! (`LogStart::app`), and periodically saved for all of a shard's partitions in the `states` file.
//!
//! Entries after a saved state are replayed, so a lost file costs only time. Entries removed by
//! retention cannot be replayed, however. The previous file is therefore kept, and logs are
//! truncated only as far as both files cover. `startup.rs` handles the loss of both.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use headrace_env::{Disk, OpenMode};
use headrace_log::StoreError;
use headrace_raft::{ConfState, DecodeError, FrameDecoder, FrameWriter};

use crate::image::ReplicaGroupId;

const STATE_FORMAT: u8 = 2;
/// The format without `goal_version`.
const FIRST_STATE_FORMAT: u8 = 1;
const FILE_MAGIC: &[u8; 8] = b"HRSTATES";
const FILE_FORMAT: u32 = 1;
const FILE_HEADER_BYTES: usize = 16;
const FILE_NAME: &str = "states";
const BACKUP_NAME: &str = "states.before";
const TEMPORARY_NAME: &str = "states.new";
/// Larger files are treated as corrupt.
const MAX_FILE_BYTES: u64 = 1 << 30;

type States = BTreeMap<ReplicaGroupId, GroupState>;

/// A group's members and application state as of an index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupState {
    pub index: u64,
    pub term: u64,
    pub members: ConfState,
    pub goal_version: u64,
    pub payload: Bytes,
}

impl GroupState {
    pub fn encode(&self) -> Bytes {
        let mut out = FrameWriter::new();
        self.write(&mut out);
        Bytes::from(out.into_chunks().concat())
    }

    fn write(&self, out: &mut FrameWriter) {
        out.put_u8(STATE_FORMAT);
        out.put_varint(self.index);
        out.put_varint(self.term);
        out.put_members(&self.members);
        out.put_varint(self.goal_version);
        out.put_bytes(&self.payload);
    }

    pub fn decode(data: Bytes) -> Result<GroupState, DecodeError> {
        let mut input = FrameDecoder::new(data);
        let state = Self::read(&mut input)?;
        match input.remaining() {
            0 => Ok(state),
            _ => Err(DecodeError::Number),
        }
    }

    fn read(input: &mut FrameDecoder) -> Result<GroupState, DecodeError> {
        let format = input.u8()?;
        if !(FIRST_STATE_FORMAT..=STATE_FORMAT).contains(&format) {
            return Err(DecodeError::Kind(format));
        }
        let index = input.number()?;
        let term = input.number()?;
        let members = input.members()?;
        let goal_version = match format {
            FIRST_STATE_FORMAT => 0,
            _ => input.number()?,
        };
        Ok(GroupState { index, term, members, goal_version, payload: input.bytes()? })
    }
}

/// Encodes a Raft snapshot: the receiver's log start offset, then the state.
pub(crate) fn encode_snapshot(offset: i64, state: &GroupState) -> Bytes {
    let mut out = FrameWriter::new();
    out.put_varint(u64::try_from(offset).unwrap_or(0));
    state.write(&mut out);
    Bytes::from(out.into_chunks().concat())
}

/// Decodes the output of [`encode_snapshot`].
pub(crate) fn decode_snapshot(data: Bytes) -> Result<(i64, GroupState), DecodeError> {
    let mut input = FrameDecoder::new(data);
    let offset = i64::try_from(input.number()?).map_err(|_| DecodeError::Number)?;
    Ok((offset, GroupState::read(&mut input)?))
}

/// A shard's serialized replica states, to be written on a thread that may block.
#[derive(Debug)]
pub struct StatesFile {
    bytes: Vec<u8>,
    /// The applied index of each group's state.
    pub indices: Vec<(ReplicaGroupId, u64)>,
}

impl StatesFile {
    pub(crate) fn new(states: &States) -> StatesFile {
        let mut out = FrameWriter::new();
        out.put_varint(states.len() as u64);
        for (&group, state) in states {
            out.put_varint(group);
            state.write(&mut out);
        }
        let body = out.into_chunks().concat();
        let mut bytes = Vec::with_capacity(FILE_HEADER_BYTES + body.len());
        bytes.extend_from_slice(FILE_MAGIC);
        bytes.extend_from_slice(&FILE_FORMAT.to_le_bytes());
        bytes.extend_from_slice(&crc32c::crc32c(&body).to_le_bytes());
        bytes.extend_from_slice(&body);
        let indices = states.iter().map(|(&group, state)| (group, state.index)).collect();
        StatesFile { bytes, indices }
    }

    /// Durably writes the file in `dir`, keeping the current one as the backup.
    ///
    /// # Errors
    /// Any I/O error. The previously saved states remain readable.
    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let temporary = dir.join(TEMPORARY_NAME);
        let file = disk.open(&temporary, OpenMode::Create)?;
        file.set_len(0)?;
        file.write_all_at(&self.bytes, 0)?;
        file.sync_data()?;
        let path = dir.join(FILE_NAME);
        if disk.exists(&path) {
            disk.rename(&path, &dir.join(BACKUP_NAME))?;
            disk.sync_dir(dir)?;
        }
        disk.rename(&temporary, &path)?;
        disk.sync_dir(dir)
    }
}

/// Returns each group's newest state from the two files in `dir`.
///
/// # Errors
/// If an I/O error leaves neither file usable. The states may still be intact.
pub(crate) fn read_states(disk: &dyn Disk, dir: &Path) -> Result<States, StoreError> {
    match [BACKUP_NAME, FILE_NAME].map(|name| read_if_valid(disk, &dir.join(name))) {
        [Ok(Some(mut older)), Ok(Some(mut newer))] => {
            older.append(&mut newer);
            Ok(older)
        }
        [Ok(Some(states)), _] | [_, Ok(Some(states))] => Ok(states),
        [older, newer] => newer.and(older).map(Option::unwrap_or_default),
    }
}

/// Returns `None` if the file is missing or corrupt.
fn read_if_valid(disk: &dyn Disk, path: &Path) -> Result<Option<States>, StoreError> {
    if !disk.exists(path) {
        return Ok(None);
    }
    let read = read_file(disk, path).map(|bytes| parse(&bytes));
    if !matches!(read, Ok(Some(_))) {
        let error = read.as_ref().err().map_or("it is corrupt".to_owned(), io::Error::to_string);
        tracing::warn!(path = %path.display(), error, "ignoring an unreadable states file");
    }
    read.map_err(|source| StoreError::Io { action: "read", path: path.to_path_buf(), source })
}

fn read_file(disk: &dyn Disk, path: &Path) -> io::Result<Bytes> {
    let file = disk.open(path, OpenMode::Read)?;
    let len = file.len()?;
    if len > MAX_FILE_BYTES {
        return Ok(Bytes::new());
    }
    let mut bytes = vec![0; usize::try_from(len).unwrap_or(0)];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes.into())
}

fn parse(bytes: &Bytes) -> Option<States> {
    let head = bytes.get(..FILE_HEADER_BYTES)?;
    let format = u32::from_le_bytes(head[8..12].try_into().ok()?);
    let crc = u32::from_le_bytes(head[12..16].try_into().ok()?);
    let body = bytes.slice(FILE_HEADER_BYTES..);
    if &head[..8] != FILE_MAGIC || format != FILE_FORMAT || crc32c::crc32c(&body) != crc {
        return None;
    }
    let mut input = FrameDecoder::new(body);
    let count = input.varint().ok()?;
    let mut states = BTreeMap::new();
    for _ in 0..count {
        let group = input.varint().ok()?;
        states.insert(group, GroupState::read(&mut input).ok()?);
    }
    Some(states)
}

#[cfg(test)]
mod tests {
    use super::*;
    use headrace_env::sim::SimEnv;

    fn state(index: u64) -> GroupState {
        let members = ConfState { voters: vec![1, 2, 3], learners: vec![7] };
        let payload = Bytes::from(vec![5; 3000]);
        GroupState { index, term: 3, members, goal_version: 4, payload }
    }

    #[test]
    fn states_and_snapshots_round_trip() {
        assert_eq!(GroupState::decode(state(9).encode()), Ok(state(9)));
        assert_eq!(decode_snapshot(encode_snapshot(77, &state(9))), Ok((77, state(9))));
        let encoded = state(9).encode();
        for len in 0..encoded.len() {
            assert!(GroupState::decode(encoded.slice(..len)).is_err());
        }
    }

    #[test]
    fn format_1_decodes_without_a_goal_version() {
        let first = b"\x01\x07\x03\x01\x02\x00\x01p";
        let state = GroupState::decode(Bytes::from_static(first)).expect("can be read");
        assert_eq!((state.index, state.goal_version, &state.payload[..]), (7, 0, &b"p"[..]));
    }

    #[test]
    fn corrupt_file_is_ignored() {
        let sim = SimEnv::new(1);
        let disk = sim.env.disk.as_ref();
        let dir = Path::new("/shard-0");
        disk.create_dir_all(dir).unwrap();
        assert!(read_states(disk, dir).unwrap().is_empty());
        let states: BTreeMap<_, _> = (1..4).map(|g| (g, state(g * 10))).collect();
        let file = StatesFile::new(&states);
        assert_eq!(file.indices, [(1, 10), (2, 20), (3, 30)]);
        file.write(disk, dir).unwrap();
        assert_eq!(read_states(disk, dir).unwrap(), states);
        let handle = disk.open(&dir.join(FILE_NAME), OpenMode::ReadWrite).unwrap();
        handle.write_all_at(b"x", 100).unwrap();
        assert!(read_states(disk, dir).unwrap().is_empty());
    }
}
