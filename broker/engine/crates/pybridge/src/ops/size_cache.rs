//! A cache of partition sizes, rates and disk usage, refreshed from all nodes on demand.

use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use headrace_cluster::{ClusterUsage, Node};
use tokio::sync::Mutex;

const MAX_AGE: Duration = Duration::from_secs(30);
/// After this wait the stale values are returned, so that a slow node does not delay a page.
const REFRESH_WAIT: Duration = Duration::from_millis(30);
/// The wait while the cache is still empty.
const INITIAL_WAIT: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct SizeCache {
    cached: RwLock<Arc<ClusterUsage>>,
    refresh_lock: Mutex<()>,
}

impl SizeCache {
    fn current(&self) -> Arc<ClusterUsage> {
        Arc::clone(&self.cached.read().unwrap_or_else(PoisonError::into_inner))
    }

    async fn refresh(&self, node: &Node) {
        let _guard = self.refresh_lock.lock().await;
        let cached = self.current();
        if !cached.is_fresh(MAX_AGE) {
            let mut sizes = (*cached).clone();
            node.refresh_usage(&mut sizes, MAX_AGE).await;
            *self.cached.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(sizes);
        }
    }

    pub async fn get(self: &Arc<Self>, node: &Node) -> Arc<ClusterUsage> {
        if !self.current().is_fresh(MAX_AGE) {
            let (cache, node) = (Arc::clone(self), node.clone());
            let refresh = headrace_env::spawn(async move { cache.refresh(&node).await });
            let is_populated = self.current().is_fresh(Duration::MAX);
            let wait = if is_populated { REFRESH_WAIT } else { INITIAL_WAIT };
            let _ = tokio::time::timeout(wait, refresh).await;
        }
        self.current()
    }
}
