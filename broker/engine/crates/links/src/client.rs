//! A node's means of reaching one link's source.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headrace_cluster::controller::links::Link;
use headrace_env::Env;
use headrace_wire::Str;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::fetcher::Fetchers;
use crate::lock;
use crate::source::{ClientOptions, Source, TokenSource};
use crate::writer::Writer;

const VERIFICATIONS_IN_FLIGHT: usize = 2;

/// The outcome of syncing the groups that one node coordinates.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct GroupSyncReport {
    /// The affected groups by cause. None are named if the groups could not be listed.
    pub errors: BTreeMap<String, Vec<String>>,
    /// The linked topics of each group that has members at the source.
    pub active: BTreeMap<String, Vec<String>>,
}

pub(crate) struct LinkClient {
    pub name: String,
    /// [`Link::producer_id`].
    pub producer_id: i64,
    pub source: Arc<Source>,
    pub fetchers: Fetchers,
    pub writer: Writer,
    pub mirrored_bytes: AtomicU64,
    pub forwarded_bytes: AtomicU64,
    pub verifications: Semaphore,
    /// The groups with commits that the source or the controller does not know about yet.
    pub committed_groups: Mutex<BTreeSet<Str>>,
    /// Locked while all groups are synced.
    pub group_round: tokio::sync::Mutex<()>,
    pub group_report: Mutex<GroupSyncReport>,
    /// Since when the source's groups could not be listed.
    unavailable_since: Mutex<Option<Instant>>,
}

impl LinkClient {
    pub fn start(name: &str, link: &Link, env: Env, tokens: TokenSource) -> LinkClient {
        let source = Arc::new(Source::new(
            Arc::clone(&link.settings),
            env,
            tokens,
            ClientOptions::default(),
        ));
        LinkClient {
            name: name.to_owned(),
            producer_id: link.producer_id,
            fetchers: Fetchers::new(Arc::clone(&source)),
            writer: Writer::start(Arc::clone(&source)),
            source,
            mirrored_bytes: AtomicU64::new(0),
            forwarded_bytes: AtomicU64::new(0),
            verifications: Semaphore::new(VERIFICATIONS_IN_FLIGHT),
            committed_groups: Mutex::default(),
            group_round: Default::default(),
            group_report: Mutex::default(),
            unavailable_since: Mutex::default(),
        }
    }

    pub fn record_listing(&self, has_succeeded: bool, started: Instant) {
        let mut since = lock(&self.unavailable_since);
        *since = since.or(Some(started)).filter(|_| !has_succeeded);
    }

    /// Returns for how long the source's group coordinators have been unavailable.
    pub fn outage(&self) -> Duration {
        lock(&self.unavailable_since).map_or(Duration::ZERO, |since| since.elapsed())
    }
}
