//! WebAssembly modules with the imports that Redpanda's SDKs expect.
//!
//! A module's `_start` never returns: it asks for a batch, then for its records, one by one. When
//! it ends all the same, the record that it had has failed, and a new instance goes on.

mod payload;
mod records;
mod schemas;
mod system;

use std::collections::BTreeSet;
use std::io;

use wasmi::{
    Caller, Engine, Error, Extern, ExternType, Linker, Memory, Module, Store, StoreLimits,
    StoreLimitsBuilder, Val, ValType,
};

use crate::feed::Feed;

/// Where the functions of records are imported from.
const TRANSFORM: &str = "redpanda_transform";
/// Where those of schemas are.
const REGISTRY: &str = "redpanda_schema_registry";
/// Where those of an operating system are.
const SYSTEM: &str = "wasi_snapshot_preview1";
/// One of these imports says that the module knows what it gets.
const VERSIONS: [&str; 2] = ["check_abi_version_1", "check_abi_version_2"];
/// Tables live outside linear memory, so they have their own limit.
const TABLES_MAX: usize = 8;
const TABLE_ELEMENTS_MAX: usize = 1 << 20;
/// Address space for the compiled module, one decompressed input batch and a turn's results.
const RUNTIME_BYTES: u64 = 256 << 20;

/// The address space that a worker needs to give a module `memory_bytes` of linear memory.
///
/// The interpreter enforces that limit. It grows the memory by copying it to a buffer of twice the
/// size, so up to three times the limit is mapped, and the allocator rounds up by a quarter.
pub(crate) fn address_space_bytes(memory_bytes: u64) -> u64 {
    memory_bytes.saturating_mul(4).saturating_add(RUNTIME_BYTES)
}

/// What an instance's imports work with.
struct Host {
    feed: Feed,
    limits: StoreLimits,
    /// The record under way, until the module has taken it.
    payload: Option<Vec<u8>>,
    /// The size of the results of the current record.
    written_bytes: u64,
    schemas: schemas::Known,
    system: system::System,
    /// The node is gone.
    gone: Option<io::Error>,
}

impl Host {
    fn is_gone(&mut self, error: io::Error) -> Error {
        self.gone = Some(error);
        Error::new("the node is gone")
    }
}

/// Runs a module for as long as the node has records for it.
///
/// # Errors
/// The node is gone, or the module ends where no record is to blame.
pub fn run(mut feed: Feed, code: &[u8]) -> io::Result<()> {
    let engine = Engine::default();
    let (module, linker) = match load(&engine, code) {
        Ok(loaded) => loaded,
        Err(why) => return feed.refuse(&why),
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
            schemas: schemas::Known::default(),
            system: system::System::new(feed.setup()),
            gone: None,
            feed,
        };
        let mut store = Store::new(&engine, host);
        store.limiter(|host| &mut host.limits);
        let why = live(&mut store, &linker, &module);
        let host = store.into_data();
        feed = host.feed;
        if let Some(error) = host.gone {
            return Err(error);
        }
        if !feed.is_ready() {
            return feed.refuse(&format!("the module ends before it asks for a record: {why}"));
        }
        if feed.record().is_none() {
            return Err(io::Error::other(format!("the module ends between two records: {why}")));
        }
        feed.fail(&why);
    }
}

/// One life of the module; returns why it ended.
fn live(store: &mut Store<Host>, linker: &Linker<Host>, module: &Module) -> String {
    let instance = match linker.instantiate_and_start(&mut *store, module) {
        Ok(instance) => instance,
        Err(error) => return error.to_string(),
    };
    let start = instance.get_typed_func::<(), ()>(&*store, "_start");
    match start.and_then(|start| start.call(&mut *store, ())) {
        Ok(()) => "it has returned".to_owned(),
        Err(error) => match error.i32_exit_status() {
            Some(status) => format!("it has exited with status {status}"),
            None => error.to_string(),
        },
    }
}

/// The module with everything that it imports.
fn load(engine: &Engine, code: &[u8]) -> Result<(Module, Linker<Host>), String> {
    let module = Module::new(engine, code)
        .map_err(|error| format!("this is no module that can be run: {error}"))?;
    match module.get_export("_start") {
        Some(ExternType::Func(start))
            if start.params().is_empty() && start.results().is_empty() => {}
        Some(_) => return Err("the module's _start takes or returns something".to_owned()),
        None => return Err("the module exports no _start: build it as a program".to_owned()),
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
        let why = "the module does not import redpanda_transform.check_abi_version_1 or _2";
        return Err(format!("{why}: it was not made with an SDK for transforms"));
    }
    add_unsupported(&mut linker, &module)?;
    Ok((module, linker))
}

/// Modules import more of the system than they call. What is not there says so when it is called.
fn add_unsupported(linker: &mut Linker<Host>, module: &Module) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for import in module.imports() {
        let (from, name) = (import.module(), import.name());
        let is_known = match from {
            SYSTEM => system::NAMES.contains(&name),
            TRANSFORM => records::NAMES.contains(&name),
            REGISTRY => schemas::NAMES.contains(&name),
            _ => false,
        };
        if is_known || !seen.insert((from, name)) {
            continue;
        }
        let ExternType::Func(function) = import.ty() else {
            return Err(format!("the module imports {from}.{name}, which there is not"));
        };
        if from != SYSTEM || function.results() != [ValType::I32] {
            return Err(format!("the module imports {from}.{name}, which there is not"));
        }
        let refuse = |_: Caller<'_, Host>, _: &[Val], results: &mut [Val]| {
            results[0] = Val::I32(system::UNSUPPORTED);
            Ok(())
        };
        let added = linker.func_new(from, name, function.clone(), refuse);
        added.map_err(|error| error.to_string())?;
    }
    Ok(())
}

fn memory(caller: &Caller<'_, Host>) -> Result<Memory, Error> {
    let found = caller.get_export("memory").and_then(Extern::into_memory);
    found.ok_or_else(|| Error::new("the module has no memory"))
}

fn outside() -> Error {
    Error::new("the module gives an address outside of its memory")
}

/// The module's bytes at an address.
fn read(caller: &Caller<'_, Host>, at: i32, length: i32) -> Result<Vec<u8>, Error> {
    let (at, length) = (at as u32 as usize, length as u32 as usize);
    let data = memory(caller)?.data(caller);
    let found = at.checked_add(length).and_then(|end| data.get(at..end));
    found.map(<[u8]>::to_vec).ok_or_else(outside)
}

fn write(caller: &mut Caller<'_, Host>, at: i32, bytes: &[u8]) -> Result<(), Error> {
    memory(caller)?.write(caller, at as u32 as usize, bytes).map_err(|_| outside())
}

#[cfg(test)]
mod tests;
