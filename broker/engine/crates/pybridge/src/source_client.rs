//! The links' Kafka client, for commands that run without a node.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use headrace_cluster::HostPort;
use headrace_links::TokenSource;
use pyo3::exceptions::{PyConnectionError, PyValueError};
use pyo3::prelude::*;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

#[pyclass(frozen)]
pub struct SourceClient {
    client: headrace_links::SourceClient,
    token: Arc<Mutex<String>>,
    is_closed: watch::Sender<bool>,
    runtime: Option<Runtime>,
}

impl Drop for SourceClient {
    fn drop(&mut self) {
        // A name lookup may still be blocking one of its threads.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

#[pymethods]
impl SourceClient {
    #[new]
    fn new(security_json: &str, timeout_s: f64) -> PyResult<SourceClient> {
        // The parser's message could quote a password.
        let invalid = |_| PyValueError::new_err("invalid connection settings");
        let security = serde_json::from_str(security_json).map_err(invalid)?;
        let timeout = Duration::try_from_secs_f64(timeout_s).unwrap_or(Duration::MAX);
        let token = Arc::<Mutex<String>>::default();
        let current = Arc::clone(&token);
        let tokens: TokenSource = Arc::new(move |_| {
            let token = current.lock().unwrap_or_else(PoisonError::into_inner).clone();
            Box::pin(async { Ok(token) })
        });
        let client =
            headrace_links::SourceClient::new(security, headrace_env::real(), tokens, timeout);
        let runtime = Some(Builder::new_multi_thread().worker_threads(1).enable_all().build()?);
        Ok(SourceClient { client, token, is_closed: watch::Sender::default(), runtime })
    }

    fn set_token(&self, token: String) {
        *self.token.lock().unwrap_or_else(PoisonError::into_inner) = token;
    }

    fn call(
        &self,
        py: Python<'_>,
        address: (String, u16),
        api: &str,
        request_json: &str,
    ) -> PyResult<String> {
        let request = serde_json::from_str(request_json);
        let request = request.map_err(|error| PyValueError::new_err(error.to_string()))?;
        let (mut is_closed, (host, port)) = (self.is_closed.subscribe(), address);
        let call = async {
            tokio::select! {
                response = self.client.call(HostPort { host, port }, api, request) => {
                    response.map_err(|error| error.to_string())
                }
                _ = is_closed.wait_for(|is_closed| *is_closed) => Err("canceled".to_owned()),
            }
        };
        let runtime = self.runtime.as_ref().expect("present until it is dropped");
        py.detach(|| runtime.block_on(call)).map_err(PyConnectionError::new_err)
    }

    fn close(&self) {
        self.is_closed.send_replace(true);
    }
}
