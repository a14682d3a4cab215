//! Deletes the objects that nothing refers to. It is the only code that deletes from a bucket, and
//! only under its own cluster's name.

mod cluster;
mod partition;

use std::sync::atomic::Ordering;

use headrace_cluster::remote::Store;

use crate::error::Result;
use crate::service::Service;
pub(crate) use cluster::run as cluster;
pub(crate) use partition::run as partition;

async fn delete(service: &Service, store: &Store, keys: &[String]) -> Result<()> {
    store.delete(keys).await?;
    service.swept_objects.fetch_add(keys.len() as u64, Ordering::Relaxed);
    Ok(())
}
