//! Host functions for reading and writing records.
//!
//! The SDKs read exactly as many records as a batch header announces and abort if one is missing. A
//! task can begin or end at any record, so each record is presented as a batch of one.

use headrace_wire::batch::advance_sequence;
use headrace_wire::Reader;
use wasmi::errors::LinkerError;
use wasmi::{Error, Linker};

use super::{payload, read, write, Host, HostCaller, TRANSFORM, VERSIONS};

/// There is no current record.
const NONE: i32 = -1;
/// The buffer is too small. The record can be read again.
const TOO_SMALL: i32 = -2;
/// The record or write options are invalid.
const MALFORMED: i32 = -2;
/// The topic is not one of the transform's outputs.
const NO_OUTPUT: i32 = -3;
/// The option that names a topic.
const TOPIC: u8 = 1;

/// The implemented imports of [`TRANSFORM`].
pub(super) const NAMES: &[&str] = &[
    "check_abi_version_1",
    "check_abi_version_2",
    "read_batch_header",
    "read_next_record",
    "write_record",
    "write_record_with_options",
];

pub(super) fn link(linker: &mut Linker<Host>) -> Result<(), LinkerError> {
    for version in VERSIONS {
        linker.func_wrap(TRANSFORM, version, || {})?;
    }
    linker.func_wrap(TRANSFORM, "read_batch_header", read_batch_header)?;
    linker.func_wrap(TRANSFORM, "read_next_record", read_next_record)?;
    linker.func_wrap(
        TRANSFORM,
        "write_record",
        |caller: HostCaller<'_>, address: i32, length: i32| {
            write_record(caller, address, length, 0, 0)
        },
    )?;
    linker.func_wrap(TRANSFORM, "write_record_with_options", write_record)?;
    Ok(())
}

/// Waits for the next record, writes a batch header for it to ten addresses, and returns its size.
#[allow(clippy::too_many_arguments)] // the SDKs' signature
fn read_batch_header(
    mut caller: HostCaller<'_>,
    base_offset: i32,
    record_count: i32,
    leader_epoch: i32,
    attributes: i32,
    last_offset_delta: i32,
    base_timestamp: i32,
    max_timestamp: i32,
    producer_id: i32,
    producer_epoch: i32,
    base_sequence: i32,
) -> Result<i32, Error> {
    let host = caller.data_mut();
    let (batch, record) = match host.feed.wait_for_record() {
        Ok(next) => next,
        Err(error) => return Err(host.disconnected(error)),
    };
    let (offset, timestamp_ms) = (record.offset, record.timestamp_ms);
    let size = host.payload.insert(payload::encode(record)).len();
    host.written_bytes = 0;
    let sequence = match batch.base_sequence {
        ..0 => batch.base_sequence,
        first => advance_sequence(first, (offset - batch.base_offset) as i32),
    };
    let fields: [(i32, &[u8]); 10] = [
        (base_offset, &offset.to_le_bytes()),
        (record_count, &1_i32.to_le_bytes()),
        (leader_epoch, &batch.leader_epoch.to_le_bytes()),
        (attributes, &batch.attributes.to_le_bytes()),
        (last_offset_delta, &0_i32.to_le_bytes()),
        (base_timestamp, &timestamp_ms.to_le_bytes()),
        (max_timestamp, &timestamp_ms.to_le_bytes()),
        (producer_id, &batch.producer_id.to_le_bytes()),
        (producer_epoch, &batch.producer_epoch.to_le_bytes()),
        (base_sequence, &sequence.to_le_bytes()),
    ];
    for (address, bytes) in fields {
        write(&mut caller, address, bytes)?;
    }
    Ok(i32::try_from(size).unwrap_or(i32::MAX))
}

fn read_next_record(
    mut caller: HostCaller<'_>,
    attributes: i32,
    timestamp: i32,
    offset: i32,
    buffer: i32,
    length: i32,
) -> Result<i32, Error> {
    let host = caller.data_mut();
    let Some((payload, record)) = host.payload.take().zip(host.feed.record()) else {
        return Ok(NONE);
    };
    let size = i32::try_from(payload.len()).unwrap_or(i32::MAX);
    if size > length {
        host.payload = Some(payload);
        return Ok(TOO_SMALL);
    }
    let (time, record_offset) = (record.timestamp_ms, record.offset);
    write(&mut caller, attributes, &[0])?;
    write(&mut caller, timestamp, &time.to_le_bytes())?;
    write(&mut caller, offset, &record_offset.to_le_bytes())?;
    write(&mut caller, buffer, &payload)?;
    Ok(size)
}

fn write_record(
    mut caller: HostCaller<'_>,
    address: i32,
    length: i32,
    options_address: i32,
    options_length: i32,
) -> Result<i32, Error> {
    let record = read(&caller, address, length)?;
    let options = read(&caller, options_address, options_length)?;
    let host = caller.data_mut();
    let Some(time) = host.feed.record().map(|record| record.timestamp_ms) else {
        return Ok(NONE);
    };
    let (Ok(record), Some(topic)) = (payload::decode(record, time), topic(options)) else {
        return Ok(MALFORMED);
    };
    let outputs = &host.feed.setup().outputs;
    let output = match topic {
        Some(topic) => outputs.iter().position(|output| output.as_bytes() == topic),
        None => Some(0),
    };
    let Some(output) = output else { return Ok(NO_OUTPUT) };
    host.written_bytes += u64::from(length as u32) + size_of_val(&record) as u64;
    if host.written_bytes > host.feed.setup().memory_bytes {
        return Err(Error::new("the results of one record exceed the transform's memory limit"));
    }
    host.feed.write(output, record);
    Ok(length)
}

/// Parses write options. Returns `Some(None)` for the default topic and `None` if malformed.
fn topic(options: Vec<u8>) -> Option<Option<Vec<u8>>> {
    if options.is_empty() {
        return Some(None);
    }
    let mut reader = Reader::new(options.into());
    let is_topic = reader.i8().ok()? == TOPIC as i8;
    let name = payload::field(&mut reader).ok()??;
    (is_topic && reader.remaining() == 0).then(|| Some(name.into()))
}
