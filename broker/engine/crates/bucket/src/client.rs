//! Builds the `object_store` client of a URL, and words its errors.

use std::error::Error as _;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use headrace_env::{BucketError, Threads};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Error, ObjectStore, PutOptions, PutPayload};

use crate::credentials::{self, Credentials};
use crate::location::Location;
use crate::settings::Settings;

/// How long the credentials file may go unread.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
const MAX_MESSAGE_CHARS: usize = 300;
/// Shorter values, such as `true`, would make redacted messages unreadable.
const MIN_SECRET_BYTES: usize = 6;
/// How a bucket with Object Lock refuses a write without a checksum.
const NEEDS_CHECKSUM: [&str; 2] = ["<Code>InvalidRequest<", "<Code>MissingContentMD5<"];
const BUSY_STATUSES: [&str; 5] =
    ["429 Too Many", "500 Internal", "502 Bad", "503 Service", "504 Gateway"];

pub(crate) struct Client {
    pub store: Arc<dyn ObjectStore>,
    /// Set once the store has demanded checksums. Some other stores reject them.
    writer: Arc<OnceLock<Arc<dyn ObjectStore>>>,
    prefix: String,
    directory: Option<std::path::PathBuf>,
    /// `None` for a directory.
    settings: Option<Settings>,
    read_at: Instant,
}

impl Client {
    /// Reuses the connections of `previous` if the settings have not changed. Blocks.
    pub fn open(
        url: &str,
        credentials_file: Option<&std::path::Path>,
        previous: Option<&Client>,
    ) -> Result<Client, String> {
        let read_at = Instant::now();
        let (location, prefix) = match Location::parse(url)? {
            Location::Directory(path) => {
                // It is never created here: a missing mount must not become a local directory.
                if !path.is_dir() {
                    return Err(format!("{} is not an accessible directory", path.display()));
                }
                let store = LocalFileSystem::new_with_prefix(&path).map_err(|e| e.to_string())?;
                let store = Arc::new(store.with_fsync(true).with_automatic_cleanup(true));
                let (writer, prefix, settings) = Default::default();
                let directory = Some(path);
                return Ok(Client { store, writer, prefix, directory, settings, read_at });
            }
            Location::Cloud { provider, bucket, prefix, options } => {
                ((provider, bucket, options), prefix)
            }
        };
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.to_str()?.to_ascii_lowercase(), value.into_string().ok()?))
        });
        let file = credentials_file.map_or(Ok(Credentials::new()), credentials::read)?;
        let settings = Settings::new(location, file, variables);
        let (store, writer) = match previous.filter(|p| p.settings.as_ref() == Some(&settings)) {
            Some(previous) => (previous.store.clone(), previous.writer.clone()),
            None => {
                let failure = |message| annotate(message, &settings);
                settings.check_keys(credentials_file).map_err(failure)?;
                let store = settings.build().map_err(|error| failure(error.to_string()))?;
                for name in &settings.unknown {
                    tracing::warn!(name, "ignoring an unknown setting in the storage credentials");
                }
                (store, Arc::default())
            }
        };
        Ok(Client { store, writer, prefix, directory: None, settings: Some(settings), read_at })
    }

    pub async fn put(&self, key: &str, payload: PutPayload) -> Result<(), Error> {
        self.check_mounted(key).await?;
        let (path, store) = (self.path(key), self.writer.get().unwrap_or(&self.store));
        let Err(error) = store.put_opts(&path, payload.clone(), PutOptions::default()).await else {
            return Ok(());
        };
        let text = error.to_string();
        let is_demanded = NEEDS_CHECKSUM.iter().any(|code| text.contains(code));
        let settings = self.settings.as_ref().filter(|_| is_demanded);
        let settings = settings.and_then(Settings::with_checksums).ok_or(error)?;
        let writer = Threads::Real.spawn_blocking(move || settings.build()).await??;
        writer.put_opts(&path, payload, PutOptions::default()).await?;
        self.writer.get_or_init(|| writer);
        Ok(())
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
        let checked = Threads::Real.spawn_blocking(check).await?;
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
        let message = match &self.settings {
            Some(settings) => annotate(message, settings),
            None => message,
        };
        let mut message: String = message.chars().take(MAX_MESSAGE_CHARS).collect();
        if self.directory.is_some() && message.contains("Read-only file system") {
            message += "; add the directory to ReadWritePaths of headrace.service";
        } else if code.is_none() && (text.contains("api/token") || text.contains("token request")) {
            message = format!("no credentials are set, and the host has no identity: {message}");
        }
        let message = message.split_whitespace().collect::<Vec<_>>().join(" ");
        match BUSY_STATUSES.iter().any(|status| text.contains(status)) {
            true => BucketError::Busy(message),
            false => BucketError::Failed(message),
        }
    }
}

/// Removes the secrets from an error message, and adds the settings that may be misspelled.
fn annotate(message: String, settings: &Settings) -> String {
    let message = redact(message, &settings.variables);
    match settings.unknown.join(", ").to_ascii_uppercase() {
        names if names.is_empty() => message,
        names => format!("{message} (unknown settings in the credentials file: {names})"),
    }
}

fn redact(message: String, credentials: &Credentials) -> String {
    let is_secret = |name: &str| ["key", "secret", "token"].iter().any(|part| name.contains(part));
    let secrets = credentials.iter().filter(|(name, value)| {
        is_secret(name) && !name.ends_with("_file") && value.len() >= MIN_SECRET_BYTES
    });
    secrets.fold(message, |message, (_, secret)| message.replace(secret, "[redacted]"))
}
