//! A node's means of reaching one link's source.

use std::sync::atomic::AtomicU64;
use std::sync::Arc;

use headrace_cluster::controller::links::Link;
use headrace_env::Env;

use crate::fetcher::Fetchers;
use crate::source::{Source, TokenSource};
use crate::writer::Writer;

pub(crate) struct LinkClient {
    pub name: String,
    /// [`Link::producer_id`].
    pub producer_id: i64,
    pub source: Arc<Source>,
    pub fetchers: Fetchers,
    pub writer: Writer,
    pub mirrored_bytes: AtomicU64,
    pub forwarded_bytes: AtomicU64,
}

impl LinkClient {
    pub fn start(name: &str, link: &Link, env: Env, tokens: TokenSource) -> LinkClient {
        let source = Arc::new(Source::new(Arc::clone(&link.settings), env, tokens));
        LinkClient {
            name: name.to_owned(),
            producer_id: link.producer_id,
            fetchers: Fetchers::new(Arc::clone(&source)),
            writer: Writer::start(Arc::clone(&source)),
            source,
            mirrored_bytes: AtomicU64::new(0),
            forwarded_bytes: AtomicU64::new(0),
        }
    }
}
