//! Runs WebAssembly modules built with Redpanda's transform SDKs.
//!
//! A module's `_start` loops forever, reading batches and records. If it exits or traps, the
//! current record fails and a new instance takes over.

mod payload;
mod records;
mod schemas;
mod system;

use std::collections::BTreeSet;
use std::io;

use wasmi::{
    Caller, Engine, Error, Extern, ExternType, FuncType, Linker, Memory, Module, Store,
    StoreLimits, StoreLimitsBuilder, Val, ValType,
};

use crate::feed::Feed;

/// Import module names.
const TRANSFORM: &str = "redpanda_transform";
const REGISTRY: &str = "redpanda_schema_registry";
const WASI: &str = "wasi_snapshot_preview1";
/// A module declares its ABI version by importing one of these.
const VERSIONS: [&str; 2] = ["check_abi_version_1", "check_abi_version_2"];
/// Tables live outside linear memory, so they have their own limit.
const TABLES_MAX: usize = 8;
const TABLE_ELEMENTS_MAX: usize = 1 << 20;
/// Address space for the compiled module, one decompressed input batch and a task's output.
const RUNTIME_BYTES: u64 = 256 << 20;

/// The address space that a worker needs to give a module `memory_bytes` of linear memory.
///
/// The interpreter enforces that limit. It grows the memory by copying it to a buffer of twice the
/// size, so up to three times the limit is mapped, and the allocator rounds up by a quarter.
pub(crate) fn address_space_bytes(memory_bytes: u64) -> u64 {
    memory_bytes.saturating_mul(4).saturating_add(RUNTIME_BYTES)
}

/// State available to host functions.
struct Host {
    feed: Feed,
    limits: StoreLimits,
    /// The encoded current record, until the module reads it.
    payload: Option<Vec<u8>>,
    /// The size of the results of the current record.
    written_bytes: u64,
    schemas: schemas::SchemaCache,
    system: system::System,
    /// Set when the connection to the node fails.
    io_error: Option<io::Error>,
}

type HostCaller<'c> = Caller<'c, Host>;

impl Host {
    fn disconnected(&mut self, error: io::Error) -> Error {
        self.io_error = Some(error);
        Error::new("the node disconnected")
    }
}

/// Runs a module until the node disconnects or the module exits between records.
pub fn run(mut feed: Feed, code: &[u8]) -> io::Result<()> {
    let engine = Engine::default();
    let (module, linker) = match load(&engine, code) {
        Ok(loaded) => loaded,
        Err(reason) => return feed.reject(&reason),
    };
    loop {
        let memory = usize::try_from(feed.setup().memory_bytes).unwrap_or(usize::MAX);
        let host = Host {
            limits: StoreLimitsBuilder::new()
                .memories(1)
                .memory_size(memory)
                .tables(TABLES_MAX)
                .table_elements(TABLE_ELEMENTS_MAX)
                .build(),
            written_bytes: 0,
            payload: None,
            schemas: schemas::SchemaCache::default(),
            system: system::System::new(feed.setup()),
            io_error: None,
            feed,
        };
        let mut store = Store::new(&engine, host);
        store.limiter(|host| &mut host.limits);
        let reason = run_instance(&mut store, &linker, &module);
        let host = store.into_data();
        feed = host.feed;
        if let Some(error) = host.io_error {
            return Err(error);
        }
        if !feed.is_ready() {
            return feed.reject(&format!("the module exited before reading a record: {reason}"));
        }
        if feed.record().is_none() {
            return Err(io::Error::other(format!("the module exited between records: {reason}")));
        }
        feed.fail(&reason);
    }
}

/// Runs one instance and returns why it ended.
fn run_instance(store: &mut Store<Host>, linker: &Linker<Host>, module: &Module) -> String {
    let instance = match linker.instantiate_and_start(&mut *store, module) {
        Ok(instance) => instance,
        Err(error) => return error.to_string(),
    };
    let start = instance.get_typed_func::<(), ()>(&*store, "_start");
    match start.and_then(|start| start.call(&mut *store, ())) {
        Ok(()) => "_start returned".to_owned(),
        Err(error) => match error.i32_exit_status() {
            Some(status) => format!("exited with status {status}"),
            None => error.to_string(),
        },
    }
}

/// Compiles the module and links its imports.
fn load(engine: &Engine, code: &[u8]) -> Result<(Module, Linker<Host>), String> {
    let module = Module::new(engine, code)
        .map_err(|error| format!("invalid WebAssembly module: {error}"))?;
    match module.get_export("_start") {
        Some(ExternType::Func(start))
            if start.params().is_empty() && start.results().is_empty() => {}
        Some(_) => return Err("_start must have no parameters or results".to_owned()),
        None => return Err("the module exports no _start; build it as an executable".to_owned()),
    }
    if !matches!(module.get_export("memory"), Some(ExternType::Memory(_))) {
        return Err("the module exports no memory".to_owned());
    }
    let mut linker = Linker::new(engine);
    let link = |linker: &mut Linker<Host>| {
        records::link(linker)?;
        schemas::link(linker)?;
        system::link(linker)
    };
    link(&mut linker).map_err(|error| error.to_string())?;
    let imports: BTreeSet<(&str, &str)> =
        module.imports().map(|import| (import.module(), import.name())).collect();
    if !VERSIONS.iter().any(|version| imports.contains(&(TRANSFORM, version))) {
        let reason = "the module does not import redpanda_transform.check_abi_version_1 or _2";
        return Err(format!("{reason}; build it with a transform SDK"));
    }
    add_unsupported(&mut linker, &module)?;
    Ok((module, linker))
}

/// Stubs unimplemented WASI imports with ENOSYS, since modules import more than they call.
fn add_unsupported(linker: &mut Linker<Host>, module: &Module) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for import in module.imports() {
        let (namespace, name) = (import.module(), import.name());
        let is_known = match namespace {
            WASI => system::NAMES.contains(&name),
            TRANSFORM => records::NAMES.contains(&name),
            REGISTRY => schemas::NAMES.contains(&name),
            _ => false,
        };
        if is_known || !seen.insert((namespace, name)) {
            continue;
        }
        let is_stubbed = |f: &&FuncType| namespace == WASI && f.results() == [ValType::I32];
        let Some(function) = import.ty().func().filter(is_stubbed) else {
            return Err(format!("unsupported import {namespace}.{name}"));
        };
        let stub = |_: HostCaller<'_>, _: &[Val], results: &mut [Val]| {
            results[0] = Val::I32(system::UNSUPPORTED);
            Ok(())
        };
        let added = linker.func_new(namespace, name, function.clone(), stub);
        added.map_err(|error| error.to_string())?;
    }
    Ok(())
}

fn memory(caller: &HostCaller<'_>) -> Result<Memory, Error> {
    let export = caller.get_export("memory").and_then(Extern::into_memory);
    export.ok_or_else(|| Error::new("the module has no memory"))
}

fn out_of_bounds() -> Error {
    Error::new("the module passed an out-of-bounds address")
}

/// Copies bytes from the module's memory.
fn read(caller: &HostCaller<'_>, address: i32, length: i32) -> Result<Vec<u8>, Error> {
    let (address, length) = (address as u32 as usize, length as u32 as usize);
    let data = memory(caller)?.data(caller);
    let bytes = address.checked_add(length).and_then(|end| data.get(address..end));
    bytes.map(<[u8]>::to_vec).ok_or_else(out_of_bounds)
}

fn write(caller: &mut HostCaller<'_>, address: i32, bytes: &[u8]) -> Result<(), Error> {
    memory(caller)?.write(caller, address as u32 as usize, bytes).map_err(|_| out_of_bounds())
}

#[cfg(test)]
mod tests;
