//! Host functions for schema lookups. A module requests the length first, then the bytes.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use headrace_wire::Writer;
use wasmi::errors::LinkerError;
use wasmi::{Error, Linker};

use super::{read, write, Host, HostCaller, REGISTRY};
use crate::messages::{Schema, SchemaQuery};

const SUCCESS: i32 = 0;
const NO_REGISTRY: i32 = -1;
const FAILED: i32 = -2;
/// Short, because a subject's latest version can change.
const CACHE_TTL: Duration = Duration::from_secs(10);
const CACHE_CAPACITY: usize = 1_000;

/// The implemented imports, including legacy names of the subject functions.
pub(super) const NAMES: &[&str] = &[
    "check_abi_version_0",
    "get_schema_definition_len",
    "get_schema_definition",
    "get_subject_schema_len",
    "get_subject_schema",
    "get_schema_subject_len",
    "get_schema_subject",
    "create_subject_schema",
];

/// Recent lookups, as encoded schemas or error codes.
#[derive(Default)]
pub(super) struct SchemaCache(HashMap<SchemaQuery, (Instant, Result<Vec<u8>, i32>)>);

pub(super) fn link(linker: &mut Linker<Host>) -> Result<(), LinkerError> {
    linker.func_wrap(REGISTRY, "check_abi_version_0", || {})?;
    linker.func_wrap(
        REGISTRY,
        "get_schema_definition_len",
        |caller: HostCaller<'_>, id: i32, out: i32| length(caller, SchemaQuery::Id(id), out),
    )?;
    linker.func_wrap(
        REGISTRY,
        "get_schema_definition",
        |caller: HostCaller<'_>, id: i32, address: i32, size: i32| {
            bytes(caller, SchemaQuery::Id(id), address, size)
        },
    )?;
    for name in ["get_subject_schema_len", "get_schema_subject_len"] {
        linker.func_wrap(
            REGISTRY,
            name,
            |caller: HostCaller<'_>, subject: i32, size: i32, version: i32, out: i32| {
                let query = version_of(&caller, subject, size, version)?;
                length(caller, query, out)
            },
        )?;
    }
    for name in ["get_subject_schema", "get_schema_subject"] {
        linker.func_wrap(
            REGISTRY,
            name,
            |caller: HostCaller<'_>,
             subject: i32,
             size: i32,
             version: i32,
             address: i32,
             capacity: i32| {
                let query = version_of(&caller, subject, size, version)?;
                bytes(caller, query, address, capacity)
            },
        )?;
    }
    // Always fails: permission to deploy a transform does not imply permission to register schemas.
    linker.func_wrap(
        REGISTRY,
        "create_subject_schema",
        |_: i32, _: i32, _: i32, _: i32, _: i32| FAILED,
    )?;
    Ok(())
}

fn version_of(
    caller: &HostCaller<'_>,
    address: i32,
    size: i32,
    version: i32,
) -> Result<SchemaQuery, Error> {
    let subject = String::from_utf8_lossy(&read(caller, address, size)?).into_owned();
    Ok(SchemaQuery::Version(subject, version))
}

fn length(mut caller: HostCaller<'_>, query: SchemaQuery, out: i32) -> Result<i32, Error> {
    match look_up(&mut caller, query)? {
        Ok(encoded) => {
            write(&mut caller, out, &(encoded.len() as u32).to_le_bytes()).map(|()| SUCCESS)
        }
        Err(code) => Ok(code),
    }
}

fn bytes(
    mut caller: HostCaller<'_>,
    query: SchemaQuery,
    address: i32,
    size: i32,
) -> Result<i32, Error> {
    match look_up(&mut caller, query)? {
        Ok(encoded) if encoded.len() <= size as u32 as usize => {
            write(&mut caller, address, &encoded)?;
            Ok(i32::try_from(encoded.len()).unwrap_or(i32::MAX))
        }
        Ok(_) => Ok(FAILED),
        Err(code) => Ok(code),
    }
}

fn look_up(caller: &mut HostCaller<'_>, query: SchemaQuery) -> Result<Result<Vec<u8>, i32>, Error> {
    let host = caller.data_mut();
    if let Some((cached_at, encoded)) = host.schemas.0.get(&query) {
        if cached_at.elapsed() < CACHE_TTL {
            return Ok(encoded.clone());
        }
    }
    let response =
        host.feed.look_up_schema(query.clone()).map_err(|error| host.disconnected(error))?;
    let encoded = match response {
        None => Err(NO_REGISTRY),
        Some(response) => response.schema.map(|schema| encode(&query, &schema)).ok_or(FAILED),
    };
    if host.schemas.0.len() >= CACHE_CAPACITY {
        host.schemas.0.clear();
    }
    host.schemas.0.insert(query, (Instant::now(), encoded.clone()));
    Ok(encoded)
}

/// Encodes the type, text and references, preceded by the ID and version for subject lookups.
fn encode(query: &SchemaQuery, schema: &Schema) -> Vec<u8> {
    let mut out = Writer::new();
    let text = |out: &mut Writer, text: &str| {
        out.varlong(text.len() as i64);
        out.put(text.as_bytes());
    };
    if matches!(query, SchemaQuery::Version(..)) {
        out.varlong(i64::from(schema.id));
        out.varlong(i64::from(schema.version));
    }
    out.varlong(match schema.kind.as_str() {
        "PROTOBUF" => 1,
        "JSON" => 2,
        _ => 0,
    });
    text(&mut out, &schema.text);
    out.varlong(schema.references.len() as i64);
    for (name, subject, version) in &schema.references {
        text(&mut out, name);
        text(&mut out, subject);
        out.varlong(i64::from(*version));
    }
    out.into_bytes().into()
}
