//! Syncs many files at once.

use std::sync::{Arc, Mutex};

use headrace_env::Disk;

use crate::StoreError;

/// Runs `operation` on the items in parallel, and starts no more after the first error.
pub(crate) fn try_for_each<T: Send + Sync + 'static>(
    disk: &dyn Disk,
    items: Vec<T>,
    operation: impl Fn(&T) -> Result<(), StoreError> + Send + Sync + 'static,
) -> Result<(), StoreError> {
    if items.len() < 2 {
        return items.iter().try_for_each(operation);
    }
    let failure = Arc::new(Mutex::new(None));
    let (count, shared) = (items.len(), failure.clone());
    let run = move |position: usize| {
        let failure = || shared.lock().expect("lock poisoned");
        if failure().is_some() {
            return;
        }
        if let Err(error) = operation(&items[position]) {
            failure().get_or_insert(error);
        }
    };
    disk.for_each(count, Box::new(run));
    let failure = failure.lock().expect("lock poisoned").take();
    failure.map_or(Ok(()), Err)
}
