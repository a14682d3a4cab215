//! Runs blocking disk operations side by side, so that the device can work on several at once.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Semaphore;

/// The threads that may help all callers together.
static HELPERS: Semaphore = Semaphore::const_new(32);

/// Calls `operation` for each number below `count`, on this thread and any helpers that are free.
pub(crate) fn for_each(count: usize, operation: &(dyn Fn(usize) + Sync)) {
    let next = AtomicUsize::new(0);
    let work = || {
        let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        numbers.take_while(|&number| number < count).for_each(operation);
    };
    // Half of them remain for other callers.
    let helpers = count.saturating_sub(1).min(HELPERS.available_permits() / 2);
    let Ok(_permits) = HELPERS.try_acquire_many(helpers as u32) else { return work() };
    std::thread::scope(|scope| {
        for _ in 0..helpers {
            // If a thread cannot be started, the others do its work.
            let _ = std::thread::Builder::new().name("disk-sync".into()).spawn_scoped(scope, work);
        }
        work();
    });
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, Mutex};

    #[test]
    fn operations_overlap_and_each_runs_once() {
        let (barrier, done) = (Barrier::new(4), Mutex::new(Vec::new()));
        super::for_each(100, &|number| {
            if number < 4 {
                barrier.wait();
            }
            done.lock().unwrap().push(number);
        });
        let mut done = done.into_inner().unwrap();
        done.sort_unstable();
        assert_eq!(done, Vec::from_iter(0..100));
    }
}
