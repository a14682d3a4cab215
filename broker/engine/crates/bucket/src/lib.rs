//! S3, Google Cloud Storage, Azure Blob Storage and directories as buckets, through `object_store`.
//!
//! Requests run on threads of their own, so that TLS, signatures and a hung mount do not delay
//! Kafka clients. The threads start with the first request.

mod client;
mod credentials;
mod location;
mod settings;

use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::{stream, StreamExt};
use headrace_env::{BucketError, BucketRequest, Buckets, TaskSet, Threads};
use object_store::{Error, GetOptions, PutPayload};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Mutex;

use client::Client;
pub use location::{check_new_url, normalize_url};

const CORES_PER_THREAD: usize = 8;
const BLOCKING_THREADS: usize = 16;
/// A cluster has one bucket. Others are used by probes and restores.
const MAX_CLIENTS: usize = 8;

pub struct RealBuckets {
    runtime: OnceLock<std::io::Result<Runtime>>,
    clients: Arc<Clients>,
}

struct Clients {
    credentials_file: Option<PathBuf>,
    by_url: Mutex<BTreeMap<String, Arc<Client>>>,
}

impl Clients {
    /// Returns a client with the credentials that the file has now.
    async fn get(&self, url: &str) -> Result<Arc<Client>, String> {
        let existing = self.by_url.lock().await.get(url).cloned();
        if let Some(client) = existing.as_ref().filter(|client| client.is_fresh()) {
            return Ok(client.clone());
        }
        let (file, key) = (self.credentials_file.clone(), url.to_owned());
        let open = move || Client::open(&key, file.as_deref(), existing.as_deref());
        let client =
            Arc::new(Threads::Real.spawn_blocking(open).await.map_err(|e| e.to_string())??);
        let mut clients = self.by_url.lock().await;
        if clients.len() >= MAX_CLIENTS {
            clients.clear();
        }
        clients.insert(url.to_owned(), client.clone());
        Ok(client)
    }
}

impl RealBuckets {
    /// The file need not exist. It is read again when it changes.
    pub fn new(credentials_file: Option<PathBuf>) -> RealBuckets {
        let clients = Arc::new(Clients { credentials_file, by_url: Mutex::default() });
        RealBuckets { runtime: OnceLock::new(), clients }
    }

    fn request<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send>(
        &self,
        url: &str,
        send: impl FnOnce(Arc<Client>) -> F + Send + 'static,
    ) -> BucketRequest<T> {
        let runtime = self.runtime.get_or_init(|| {
            Builder::new_multi_thread()
                .worker_threads(Threads::Real.cores().div_ceil(CORES_PER_THREAD))
                .max_blocking_threads(BLOCKING_THREADS)
                .thread_name("headrace-bucket")
                .enable_all()
                .build()
        });
        let handle = runtime.as_ref().map(|r| r.handle().clone()).map_err(ToString::to_string);
        let (clients, url) = (self.clients.clone(), url.to_owned());
        let request = async move {
            let client = clients.get(&url).await.map_err(BucketError::Failed)?;
            send(client.clone()).await.map_err(|error| client.describe(&error))
        };
        Box::pin(async move {
            // Dropping the set cancels the request.
            let mut task = TaskSet::new();
            task.spawn_on(&handle.map_err(BucketError::Failed)?, request);
            let aborted = Err(BucketError::Failed("the request was aborted".to_owned()));
            task.join_next().await.and_then(Result::ok).unwrap_or(aborted)
        })
    }
}

impl Drop for RealBuckets {
    fn drop(&mut self) {
        if let Some(Ok(runtime)) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Buckets for RealBuckets {
    fn put(&self, url: &str, key: &str, parts: Vec<Bytes>) -> BucketRequest<()> {
        let key = key.to_owned();
        self.request(
            url,
            |client| async move { client.put(&key, PutPayload::from_iter(parts)).await },
        )
    }

    fn get(&self, url: &str, key: &str, range: Option<Range<u64>>) -> BucketRequest<Bytes> {
        let key = key.to_owned();
        self.request(url, |client| async move {
            let options = GetOptions::new().with_range(range);
            let found = client.store.get_opts(&client.path(&key), options).await;
            if matches!(found, Err(Error::NotFound { .. })) {
                client.check_mounted(&key).await?;
            }
            found?.bytes().await
        })
    }

    fn list(&self, url: &str, directory: &str) -> BucketRequest<Vec<String>> {
        let directory = directory.to_owned();
        self.request(url, |client| async move {
            let listing = client.store.list_with_delimiter(Some(&client.path(&directory))).await?;
            let directories = listing.common_prefixes.iter().filter_map(|path| path.filename());
            let objects = listing.objects.iter().filter_map(|object| object.location.filename());
            let directories = directories.map(|name| format!("{name}/"));
            Ok(directories.chain(objects.map(str::to_owned)).collect())
        })
    }

    fn delete(&self, url: &str, keys: Vec<String>) -> BucketRequest<()> {
        self.request(url, |client| async move {
            let paths: Vec<_> = keys.iter().map(|key| Ok(client.path(key))).collect();
            let mut results = client.store.delete_stream(stream::iter(paths).boxed());
            while let Some(result) = results.next().await {
                match result {
                    Ok(_) | Err(Error::NotFound { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        })
    }
}
