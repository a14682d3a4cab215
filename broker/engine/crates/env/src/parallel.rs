//! Runs blocking disk operations side by side, so that the device can work on several at once.
//!
//! The threads are kept, because a journal round may use them thousands of times per second. They
//! park without spinning (docs/decisions/0006).

use std::collections::VecDeque;
use std::panic::{catch_unwind, resume_unwind, AssertUnwindSafe};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::disk::Operation;

/// The threads that may help all callers together.
const MAX_THREADS: usize = 64;
/// A checkpoint of many files must leave threads for the journal rounds.
const MAX_THREADS_PER_CALL: usize = 16;
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

static POOL: Mutex<Pool> = Mutex::new(Pool { calls: VecDeque::new(), threads: 0, free: 0 });
static HAS_CALLS: Condvar = Condvar::new();

struct Pool {
    /// A call appears once for each thread that is to help with it.
    calls: VecDeque<Arc<Call>>,
    threads: usize,
    /// The threads that neither work on a call nor are counted on for one in `calls`.
    free: usize,
}

struct Call {
    operation: Operation,
    count: usize,
    next: AtomicUsize,
    progress: Mutex<Progress>,
    finished: Condvar,
}

#[derive(Default)]
struct Progress {
    done: usize,
    panic: Option<Box<dyn std::any::Any + Send>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Call {
    fn work(&self) {
        let numbers = std::iter::repeat_with(|| self.next.fetch_add(1, Ordering::Relaxed));
        for number in numbers.take_while(|&number| number < self.count) {
            let result = catch_unwind(AssertUnwindSafe(|| (self.operation)(number)));
            let mut progress = lock(&self.progress);
            progress.done += 1;
            progress.panic = progress.panic.take().or(result.err());
            if progress.done == self.count {
                self.finished.notify_one();
            }
        }
    }
}

/// Calls `operation` for each number below `count`, on this thread and any helpers that are free.
pub(crate) fn for_each(count: usize, operation: Operation) {
    let (next, progress, finished) = Default::default();
    let call = Arc::new(Call { operation, count, next, progress, finished });
    for _ in 1..count.min(MAX_THREADS_PER_CALL) {
        if !request_help(&call) {
            break;
        }
    }
    call.work();
    let waited = call.finished.wait_while(lock(&call.progress), |progress| progress.done < count);
    let panic = waited.unwrap_or_else(PoisonError::into_inner).panic.take();
    if let Some(panic) = panic {
        resume_unwind(panic);
    }
}

/// Returns false if no thread is available.
fn request_help(call: &Arc<Call>) -> bool {
    let mut pool = lock(&POOL);
    if pool.free > 0 {
        pool.free -= 1;
    } else if pool.threads < MAX_THREADS
        && std::thread::Builder::new().name("disk-sync".into()).spawn(help).is_ok()
    {
        pool.threads += 1;
    } else {
        return false;
    }
    pool.calls.push_back(call.clone());
    drop(pool);
    HAS_CALLS.notify_one();
    true
}

fn help() {
    let mut pool = lock(&POOL);
    loop {
        let waited = HAS_CALLS.wait_timeout_while(pool, IDLE_TIMEOUT, |pool| pool.calls.is_empty());
        pool = waited.unwrap_or_else(PoisonError::into_inner).0;
        let Some(call) = pool.calls.pop_front() else {
            (pool.threads, pool.free) = (pool.threads - 1, pool.free - 1);
            return;
        };
        drop(pool);
        call.work();
        // It may hold the last handle of a file.
        drop(call);
        pool = lock(&POOL);
        pool.free += 1;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn operations_overlap_and_each_runs_once() {
        for _ in 0..50 {
            let (barrier, done) = (Barrier::new(4), Arc::new(Mutex::new(Vec::new())));
            let log = done.clone();
            let operation = move |number| {
                if number < 4 {
                    barrier.wait();
                }
                log.lock().unwrap().push(number);
            };
            for_each(8, Box::new(operation));
            done.lock().unwrap().sort_unstable();
            assert_eq!(*done.lock().unwrap(), Vec::from_iter(0..8));
        }
    }

    #[test]
    fn a_panic_of_a_helper_reaches_the_caller() {
        let (barrier, caller) = (Barrier::new(2), std::thread::current().id());
        let operation = move |_| {
            barrier.wait();
            assert_eq!(std::thread::current().id(), caller);
        };
        assert!(catch_unwind(AssertUnwindSafe(|| for_each(2, Box::new(operation)))).is_err());
    }
}
