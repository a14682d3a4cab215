//! Builds the `object_store` client of a URL, and words its errors.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headrace_env::BucketError;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ClientConfigKey, Error, ObjectStore, RetryConfig};

use crate::credentials::{self, Credentials};
use crate::location::{Location, Provider};

/// How long the credentials file may go unread.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// Callers have deadlines and retry, so these retries only hide brief failures.
const RETRIES: usize = 3;
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_MESSAGE_CHARS: usize = 300;
/// Shorter values, such as `true`, would make redacted messages unreadable.
const MIN_SECRET_BYTES: usize = 6;

pub(crate) struct Client {
    pub store: Arc<dyn ObjectStore>,
    prefix: String,
    directory: Option<std::path::PathBuf>,
    credentials: Credentials,
    read_at: Instant,
}

impl Client {
    /// Reuses the connections of `previous` if the credentials have not changed. Blocks.
    pub fn open(
        url: &str,
        credentials_file: Option<&std::path::Path>,
        previous: Option<&Client>,
    ) -> Result<Client, String> {
        let read_at = Instant::now();
        let (provider, bucket, prefix, options) = match Location::parse(url)? {
            Location::Directory(path) => {
                // It is never created here: a missing mount must not become a local directory.
                if !path.is_dir() {
                    return Err(format!("{} is not an accessible directory", path.display()));
                }
                let store = LocalFileSystem::new_with_prefix(&path).map_err(|e| e.to_string())?;
                let store = Arc::new(store.with_fsync(true).with_automatic_cleanup(true));
                let (prefix, credentials) = Default::default();
                return Ok(Client { store, prefix, directory: Some(path), credentials, read_at });
            }
            Location::Cloud { provider, bucket, prefix, options } => {
                (provider, bucket, prefix, options)
            }
        };
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.to_str()?.to_ascii_lowercase(), value.into_string().ok()?))
        });
        let mut credentials = credentials_file.map_or(Ok(Credentials::new()), credentials::read)?;
        let has_prefix = |name: &String| name.starts_with(provider.variable_prefix());
        credentials.retain(|name, _| has_prefix(name));
        // Keys from two sources must not be mixed, as with a stale session token.
        if credentials.is_empty() {
            credentials.extend(variables.filter(|(name, _)| has_prefix(name)));
        }
        let store = match previous.filter(|previous| previous.credentials == credentials) {
            Some(previous) => previous.store.clone(),
            None => {
                check_keys(provider, &options, &credentials, credentials_file)?;
                let built = build(provider, &bucket, &options, &credentials);
                built.map_err(|error| redact(error.to_string(), &credentials))?
            }
        };
        Ok(Client { store, prefix, directory: None, credentials, read_at })
    }

    pub fn is_fresh(&self) -> bool {
        self.read_at.elapsed() < REFRESH_INTERVAL
    }

    pub fn path(&self, key: &str) -> Path {
        Path::from(format!("{}/{key}", self.prefix))
    }

    /// Fails for a directory that has lost the cluster's folder, such as the mount point of an
    /// unmounted file system. Nothing may be written there, or taken for lost. Only setting the
    /// bucket creates that folder.
    pub async fn check_mounted(&self, key: &str) -> Result<(), Error> {
        let parts: Vec<&str> = key.splitn(3, '/').collect();
        let (Some(directory), [cluster, "topics" | "backups", _]) = (&self.directory, &parts[..])
        else {
            return Ok(());
        };
        let folder = directory.join(cluster);
        let check = move || match folder.is_dir() {
            true => Ok(()),
            false => Err(format!(
                "{} is gone; mount it, or run headrace storage set again",
                folder.display()
            )),
        };
        let checked = tokio::task::spawn_blocking(check).await?;
        checked.map_err(|reason| Error::Generic { store: "directory", source: reason.into() })
    }

    pub fn describe(&self, error: &Error) -> BucketError {
        let text = error.to_string();
        let element = |name: &str| {
            let (_, rest) = text.split_once(&format!("<{name}>"))?;
            Some(rest.split_once(&format!("</{name}>"))?.0.lines().next().unwrap_or_default())
        };
        let code = element("Code");
        let lacks_bucket = matches!(code, Some("NoSuchBucket" | "ContainerNotFound"));
        // The object is shorter than it was written.
        let is_truncated =
            code == Some("InvalidRange") || text.contains("Requested range was invalid");
        if (matches!(error, Error::NotFound { .. }) && !lacks_bucket) || is_truncated {
            return BucketError::NotFound;
        }
        // The rest of an XML response can repeat the signed headers, with a session token.
        let cause = std::iter::successors(error.source(), |&cause| cause.source()).last();
        let message = match code {
            Some(code) => format!("{code}: {}", element("Message").unwrap_or_default()),
            None => cause.map_or_else(|| text.clone(), ToString::to_string),
        };
        let mut message: String =
            redact(message, &self.credentials).chars().take(MAX_MESSAGE_CHARS).collect();
        if self.directory.is_some() && message.contains("Read-only file system") {
            message += "; add the directory to ReadWritePaths of headrace.service";
        } else if code.is_none() && (text.contains("api/token") || text.contains("token request")) {
            message = format!("no credentials are set, and the host has no identity: {message}");
        }
        BucketError::Failed(message.split_whitespace().collect::<Vec<_>>().join(" "))
    }
}

impl Provider {
    fn variable_prefix(self) -> &'static str {
        match self {
            Provider::Aws => "aws_",
            Provider::Google => "google_",
            Provider::Azure => "azure_",
        }
    }
}

/// Without keys, a client would query the host's metadata service and send its identity to the
/// endpoint. That is meant only for the provider's own service.
fn check_keys(
    provider: Provider,
    options: &BTreeMap<String, String>,
    credentials: &Credentials,
    file: Option<&std::path::Path>,
) -> Result<(), String> {
    let (names, expected): (&[&str], _) = match provider {
        Provider::Aws => (
            &["aws_access_key_id", "aws_web_identity_token_file"],
            "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        ),
        Provider::Google => (
            &["google_service_account_key", "google_service_account"],
            "the JSON key of a service account",
        ),
        Provider::Azure => (
            &["azure_storage_account_key", "azure_storage_sas_key", "azure_client_secret"],
            "AZURE_STORAGE_ACCOUNT_KEY",
        ),
    };
    let has_keys = names.iter().any(|name| credentials.contains_key(*name));
    let is_provider = |endpoint: &String| {
        let url = url::Url::parse(endpoint).ok().filter(|url| url.scheme() == "https");
        url.is_some_and(|url| url.domain().is_some_and(|host| host.ends_with(".amazonaws.com")))
    };
    if has_keys || options.get("endpoint").is_none_or(is_provider) {
        return Ok(());
    }
    let file = file.map_or("the credentials file".into(), |path| path.display().to_string());
    Err(format!("a custom endpoint needs credentials: put {expected} in {file}"))
}

fn build(
    provider: Provider,
    bucket: &str,
    options: &BTreeMap<String, String>,
    credentials: &Credentials,
) -> Result<Arc<dyn ObjectStore>, Error> {
    let retry =
        RetryConfig { max_retries: RETRIES, retry_timeout: RETRY_TIMEOUT, ..Default::default() };
    let mut settings = credentials.clone();
    let is_plaintext = options.get("endpoint").is_some_and(|url| url.starts_with("http://"));
    let client = [
        (ClientConfigKey::AllowHttp, is_plaintext.to_string()),
        // Longer than any caller's deadline.
        (ClientConfigKey::Timeout, "300s".to_owned()),
    ];
    settings.extend(client.map(|(key, value)| (key.as_ref().to_owned(), value)));
    macro_rules! configured {
        ($builder:ty) => {{
            let known = settings.iter().filter_map(|(key, value)| Some((key.parse().ok()?, value)));
            let builder = <$builder>::new().with_retry(retry);
            known.fold(builder, |builder, (key, value)| builder.with_config(key, value))
        }};
    }
    Ok(match provider {
        Provider::Aws => {
            let builder = configured!(AmazonS3Builder).with_bucket_name(bucket);
            let builder = options.iter().fold(builder, |builder, (key, value)| match &**key {
                "endpoint" => builder.with_endpoint(value),
                "region" => builder.with_region(value),
                _ => builder.with_virtual_hosted_style_request(value == "virtual"),
            });
            Arc::new(builder.build()?)
        }
        Provider::Google => {
            let builder = configured!(GoogleCloudStorageBuilder).with_bucket_name(bucket);
            Arc::new(options.values().fold(builder, |b, url| b.with_base_url(url)).build()?)
        }
        Provider::Azure => {
            let builder = configured!(MicrosoftAzureBuilder).with_container_name(bucket);
            let builder = options.iter().fold(builder, |builder, (key, value)| match &**key {
                "endpoint" => builder.with_endpoint(value.clone()),
                _ => builder.with_account(value),
            });
            Arc::new(builder.build()?)
        }
    })
}

fn redact(message: String, credentials: &Credentials) -> String {
    let is_secret = |name: &str| ["key", "secret", "token"].iter().any(|part| name.contains(part));
    let secrets = credentials.iter().filter(|(name, value)| {
        is_secret(name) && !name.ends_with("_file") && value.len() >= MIN_SECRET_BYTES
    });
    secrets.fold(message, |message, (_, secret)| message.replace(secret, "[redacted]"))
}
