//! The worker loop for Python transforms, and local test runs without a cluster.

use std::path::PathBuf;

use bytes::Bytes;
use headrace_transforms::feed::Feed;
use headrace_transforms::messages::{DestinationTopic, Language, LogLine, OnError, Setup, Task};
use headrace_transforms::sandbox::enter;
use headrace_transforms::{wasm, Worker};
use headrace_wire::batch::stamp;
use headrace_wire::records::{read_all, BatchBuilder, Record, RecordHeader};
use pyo3::exceptions::{PyOSError, PyValueError};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyCFunction, PyDict, PyTuple};

/// Kafka's default for the largest batch.
const MAX_BATCH_BYTES: usize = 1_048_588;

type Headers = Vec<(String, Option<PyBackedBytes>)>;
/// (output index, key, value, headers, timestamp).
type ReturnedRecord = (usize, Option<PyBackedBytes>, Option<PyBackedBytes>, Headers, i64);
/// (offset, timestamp, key, value, headers).
type InputRecord = (i64, i64, Option<PyBackedBytes>, Option<PyBackedBytes>, Headers);
/// (topic, key, value, headers, timestamp).
type OutputRecord = (String, Option<Vec<u8>>, Option<Vec<u8>>, Vec<(String, Option<Vec<u8>>)>, i64);
/// (output records, error, log lines as (is a warning, text)).
type TrialResult = (Vec<OutputRecord>, Option<String>, Vec<(bool, String)>);

/// Runs this process as a worker until the node exits. Once the process is sandboxed, `load` builds
/// the transform function from the code directory.
#[pyfunction]
pub fn run_transform(
    py: Python<'_>,
    load: &Bound<'_, PyAny>,
    readable: Vec<PathBuf>,
    is_locked: bool,
) -> PyResult<()> {
    let os_error = |error: std::io::Error| PyOSError::new_err(error.to_string());
    let mut feed = Feed::connect().map_err(os_error)?;
    if is_locked {
        if let Err(reason) = enter(&feed, &readable) {
            return feed.reject(&format!("cannot sandbox the worker: {reason}")).map_err(os_error);
        }
    }
    if feed.setup().language == Language::Wasm {
        return match std::fs::read(feed.setup().folder.join("module.wasm")) {
            Ok(code) => py.detach(|| wasm::run(feed, &code)).map_err(os_error),
            Err(error) => feed
                .reject(&format!("cannot read the WebAssembly module: {error}"))
                .map_err(os_error),
        };
    }
    let function = match function(py, load, &feed) {
        Ok(function) => function,
        Err(error) => return feed.reject(&error.value(py).to_string()).map_err(os_error),
    };
    loop {
        feed.next_batch().map_err(os_error)?;
        while let Some(record) = feed.next_record().map_err(os_error)? {
            let outcome = call(py, &function, record)?;
            match outcome {
                Ok(results) => {
                    results.into_iter().for_each(|(output, result)| feed.write(output, result))
                }
                Err(reason) => feed.fail(&reason),
            }
        }
    }
}

fn function<'py>(
    py: Python<'py>,
    load: &Bound<'py, PyAny>,
    feed: &Feed,
) -> PyResult<Bound<'py, PyAny>> {
    let lines = feed.lines();
    let log = move |args: &Bound<'_, PyTuple>, _: Option<&Bound<'_, PyDict>>| {
        let (is_warning, text): (bool, String) = args.extract()?;
        lines.log(is_warning, &text);
        PyResult::Ok(())
    };
    let log = PyCFunction::new_closure(py, None, None, log)?;
    let Setup { folder, input, outputs, environment, .. } = feed.setup();
    load.call1((folder, input, outputs.clone(), environment.clone(), log))
}

/// The records with their output indexes, or the transform's error.
type Outcome = Result<Vec<(usize, Record)>, String>;

fn call(py: Python<'_>, function: &Bound<'_, PyAny>, record: &Record) -> PyResult<Outcome> {
    let bytes = |data: &Option<Bytes>| data.as_ref().map(|data| PyBytes::new(py, data));
    let headers = record.headers.iter();
    let headers: Vec<_> =
        headers.map(|h| (String::from_utf8_lossy(&h.key), bytes(&h.value))).collect();
    let (key, value) = (bytes(&record.key), bytes(&record.value));
    let returned = function.call1((key, value, headers, record.timestamp_ms, record.offset))?;
    if let Ok(reason) = returned.extract::<String>() {
        return Ok(Err(reason));
    }
    let results: Vec<ReturnedRecord> = returned.extract()?;
    let results = results.into_iter().map(|(output, key, value, headers, timestamp_ms)| {
        (output, to_record(0, timestamp_ms, key, value, headers))
    });
    Ok(Ok(results.collect()))
}

fn to_record(
    offset: i64,
    timestamp_ms: i64,
    key: Option<PyBackedBytes>,
    value: Option<PyBackedBytes>,
    headers: Headers,
) -> Record {
    let bytes = |data: PyBackedBytes| Bytes::copy_from_slice(&data);
    let headers = headers.into_iter();
    let headers =
        headers.map(|(key, value)| RecordHeader { key: key.into(), value: value.map(bytes) });
    let headers = headers.collect();
    Record { offset, timestamp_ms, key: key.map(bytes), value: value.map(bytes), headers }
}

/// Runs records through a worker, one by one, without a cluster.
#[pyfunction]
pub fn try_transform(
    py: Python<'_>,
    command: Vec<String>,
    setup: &str,
    records: Vec<InputRecord>,
) -> PyResult<Vec<TrialResult>> {
    let setup: Setup = serde_json::from_str(setup)
        .map_err(|error| PyValueError::new_err(format!("invalid transform setup: {error}")))?;
    let setup = Setup { on_error: OnError::Stop, dead_letters: None, ..setup };
    let records: Vec<Record> = records
        .into_iter()
        .map(|(offset, time, key, value, headers)| to_record(offset, time, key, value, headers))
        .collect();
    py.detach(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| error.to_string())?;
        runtime.block_on(try_each(&command, &setup, &records))
    })
    .map_err(PyValueError::new_err)
}

async fn try_each(
    command: &[String],
    setup: &Setup,
    records: &[Record],
) -> Result<Vec<TrialResult>, String> {
    let mut startup_lines = Vec::new();
    let start = |startup_lines| Worker::start(command, setup, None, startup_lines);
    let mut worker =
        start(&mut |line: LogLine| startup_lines.push((line.is_warning, line.text))).await?;
    let destination = DestinationTopic { partitions: 1, max_batch_bytes: MAX_BATCH_BYTES };
    let destinations = vec![destination; setup.outputs.len()];
    let mut trials = Vec::with_capacity(records.len());
    for record in records {
        let mut lines = std::mem::take(&mut startup_lines);
        let mut log = |line: LogLine| lines.push((line.is_warning, line.text));
        let mut batch = BatchBuilder::new();
        let batch = batch.push_record(record).build().map_err(|error| error.to_string())?;
        let mut batch = Vec::from(batch);
        stamp(&mut batch, record.offset, 0);
        let request =
            Task { from: record.offset, destinations: destinations.clone(), ..Task::default() };
        let outcome = worker.run_task(&request, &[batch.into()], &mut log).await;
        trials.push(match outcome {
            Ok((response, results)) => {
                let mut outputs = Vec::new();
                for (header, batch) in response.batches.iter().zip(results) {
                    let records = read_all(batch).map_err(|error| error.to_string())?;
                    let topic = &setup.outputs[header.destination];
                    outputs.extend(records.into_iter().map(|record| to_output(topic, record)));
                }
                (outputs, response.stopped.map(|stopped| stopped.error), lines)
            }
            Err(crash) => {
                // Start a new worker for the next record.
                worker = Worker::start(command, setup, None, &mut |_| {}).await?;
                (Vec::new(), Some(crash.reason), lines)
            }
        });
    }
    Ok(trials)
}

fn to_output(topic: &str, record: Record) -> OutputRecord {
    let headers = record.headers.into_iter();
    let headers = headers.map(|header| {
        (String::from_utf8_lossy(&header.key).into_owned(), header.value.map(Vec::from))
    });
    let (key, value) = (record.key.map(Vec::from), record.value.map(Vec::from));
    (topic.to_owned(), key, value, headers.collect(), record.timestamp_ms)
}
