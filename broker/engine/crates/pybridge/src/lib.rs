//! The PyO3 module headrace._engine: a thin door between Python and the engine.
//!
//! Rules: the engine's threads never call Python and never wait for the GIL; every call here that
//! may block releases it first. Requests go in by `submit`, answers come back through a queue
//! whose eventfd asyncio watches (queue.rs). The class below only translates; see engine.rs for
//! what it does. `headrace/_engine.pyi` describes the same things to Python.

mod config;
mod engine;
mod errors;
mod logging;
mod ops;
mod protobuf;
mod queue;
mod transforms;

use pyo3::exceptions::{PyException, PyValueError};
use pyo3::prelude::*;

use errors::{Code, Failure};
use headrace_cluster::controller::properties::{Honour, TOPIC};
use headrace_tls::Authority;

// Batches are freed on another thread than allocated them, which jemalloc bears with least memory
// lying idle: docs/decisions/0008.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// What jemalloc reads when it starts: memory that was freed goes back after about a second, also
/// when nobody allocates.
#[allow(non_upper_case_globals)]
#[export_name = "_rjem_malloc_conf"]
pub static malloc_conf: &[u8; 60] =
    b"dirty_decay_ms:1000,muzzy_decay_ms:0,background_thread:true\0";

/// Exceptions of the module, in a module of their own since the macro documents nothing.
#[allow(missing_docs)]
mod exceptions {
    use super::PyException;
    use pyo3::create_exception;

    create_exception!(
        _engine,
        EngineError,
        PyException,
        "The engine said no: code, message, setting."
    );
    create_exception!(_engine, EngineBusy, EngineError, "Too many requests are under way.");
}

use exceptions::{EngineBusy, EngineError};

fn raise(failure: Failure) -> PyErr {
    let args = (failure.code.name(), failure.message, failure.setting);
    if failure.code == Code::Busy {
        EngineBusy::new_err(args)
    } else {
        EngineError::new_err(args)
    }
}

/// A node inside this process.
#[pyclass(frozen)]
struct Engine {
    inner: engine::Engine,
}

#[pymethods]
impl Engine {
    #[new]
    fn new(config_json: &str) -> PyResult<Engine> {
        engine::Engine::new(config_json).map(|inner| Engine { inner }).map_err(raise)
    }

    fn start(&self, py: Python<'_>) -> PyResult<()> {
        py.detach(|| self.inner.start()).map_err(raise)
    }

    fn fileno(&self) -> i32 {
        self.inner.fileno()
    }

    fn submit(&self, op: &str, args_json: &str) -> PyResult<u64> {
        self.inner.submit(op, args_json).map_err(raise)
    }

    fn drain(&self) -> Vec<queue::Completion> {
        self.inner.drain()
    }

    fn metrics(&self, py: Python<'_>) -> String {
        py.detach(|| self.inner.metrics())
    }

    fn status(&self, py: Python<'_>) -> String {
        py.detach(|| self.inner.status())
    }

    fn hurry(&self) {
        self.inner.hurry();
    }

    fn stop(&self, py: Python<'_>) {
        py.detach(|| self.inner.stop());
    }
}

/// A certificate for these hosts, its key, and the authority that signed it, in PEM.
#[pyfunction]
fn make_certificate(hosts: Vec<String>) -> PyResult<(String, String, String)> {
    let make = || {
        let authority = Authority::new("Headrace development CA")?;
        let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
        let node = authority.issue("Headrace development node", &hosts, Some("dev"))?;
        Ok((node.certificate, node.key, authority.certificate().to_owned()))
    };
    make().map_err(|why: String| PyValueError::new_err(why))
}

/// Returns the cluster that the first certificate of a PEM file is marked for.
#[pyfunction]
fn certificate_cluster(pem: &[u8]) -> Option<String> {
    headrace_tls::cluster_of_pem(pem)
}

/// A request for a certificate of a node of `cluster`, and its key: `known`, or a new one.
#[pyfunction]
#[pyo3(signature = (name, hosts, cluster=None, known=None))]
fn request_certificate(
    name: &str,
    hosts: Vec<String>,
    cluster: Option<&str>,
    known: Option<&str>,
) -> PyResult<(String, String)> {
    let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
    headrace_tls::request(name, &hosts, cluster, known).map_err(PyValueError::new_err)
}

/// The descriptors (a `FileDescriptorSet`) of a file of Protobuf's language, and of all that it
/// imports, from the texts of these files.
#[pyfunction]
fn compile_protobuf(py: Python<'_>, name: &str, files: Vec<(String, String)>) -> PyResult<Vec<u8>> {
    py.detach(|| protobuf::compile(name, files)).map_err(PyValueError::new_err)
}

/// Topic configurations that are kept and do nothing.
fn without_effect() -> Vec<&'static str> {
    let idle = TOPIC.iter().filter(|p| matches!(p.honour, Honour::NoEffect(_)));
    idle.map(|p| p.name).collect()
}

#[pymodule(gil_used = false)]
fn _engine(module: &Bound<'_, PyModule>) -> PyResult<()> {
    let py = module.py();
    module.add("__version__", env!("CARGO_PKG_VERSION"))?;
    let codes: Vec<&str> = Code::ALL.iter().map(|c| c.name()).collect();
    module.add("ERROR_CODES", pyo3::types::PyTuple::new(py, codes)?)?;
    let ops = pyo3::types::PyTuple::new(py, ops::NAMES)?;
    module.add("OPERATIONS", ops)?;
    module.add("WITHOUT_EFFECT", pyo3::types::PyTuple::new(py, without_effect())?)?;
    module.add("MAX_REQUESTS", queue::MAX_REQUESTS)?;
    let errors = headrace_wire::ErrorCode::ALL.iter();
    let errors = errors.map(|code| (code.code(), code.name(), code.retriable(), code.text()));
    module.add("KAFKA_ERRORS", errors.collect::<Vec<_>>())?;
    module.add("DEFAULTS", config::defaults())?;
    module.add("MAX_REPLICATED_BATCH_BYTES", headrace_cluster::MAX_REPLICATED_BATCH_BYTES)?;
    module.add("EngineError", py.get_type::<EngineError>())?;
    module.add("EngineBusy", py.get_type::<EngineBusy>())?;
    module.add_function(wrap_pyfunction!(make_certificate, module)?)?;
    module.add_function(wrap_pyfunction!(certificate_cluster, module)?)?;
    module.add_function(wrap_pyfunction!(request_certificate, module)?)?;
    module.add_function(wrap_pyfunction!(compile_protobuf, module)?)?;
    module.add_function(wrap_pyfunction!(transforms::run_transform, module)?)?;
    module.add_function(wrap_pyfunction!(transforms::try_transform, module)?)?;
    module.add_class::<Engine>()
}
