//! Runs disk reads on blocking threads with bounded concurrency.
//!
//! Network threads never block on the disk. Permits are granted round-robin by client address, so a
//! client that reads a backlog over many connections delays another client by only one read.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::panic::resume_unwind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use headrace_cluster::{Isolation, PartitionError, PartitionHandle, ReadResult};
use headrace_env::{Task, Threads};
use tokio::sync::{oneshot, Semaphore};
use tokio::task::JoinError;

/// Parallel reads improve disk throughput. A larger host runs one per core.
const CLIENT_READS: usize = 8;
/// Coordinator loads have their own limit, because groups are unavailable until they finish.
const MAX_COORDINATOR_LOADS: usize = 4;

/// Schedules the disk reads of a node's Kafka API.
pub struct DiskReads {
    threads: Threads,
    clients: Arc<FairSemaphore>,
    loads: Arc<Semaphore>,
}

impl DiskReads {
    pub fn new(threads: Threads) -> Self {
        DiskReads {
            clients: Arc::new(FairSemaphore::new(CLIENT_READS.max(threads.cores()))),
            threads,
            loads: Arc::new(Semaphore::new(MAX_COORDINATOR_LOADS)),
        }
    }

    /// Runs `read` once the client gets a permit.
    pub async fn run<T: Send + 'static>(
        &self,
        client: IpAddr,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        match self.blocking(FairSemaphore::acquire(&self.clients, client).await, read).await {
            Ok(read) => read,
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            // The runtime is shutting down and will drop this task.
            Err(_) => std::future::pending().await,
        }
    }

    /// Reads a replica's committed batches from memory, disk or the bucket. A download takes no
    /// permit, so a slow bucket delays no local read.
    ///
    /// # Errors
    /// See [`PartitionHandle::read_replica`] and [`PartitionHandle::read_remote`].
    pub async fn read(
        &self,
        client: IpAddr,
        handle: &PartitionHandle,
        (offset, max_bytes): (i64, usize),
        isolation: Isolation,
    ) -> Result<ReadResult, PartitionError> {
        let local = match handle.read_cached(offset, max_bytes, isolation).transpose() {
            Some(read) => read,
            None => {
                let handle = handle.clone();
                self.run(client, move || handle.read_replica(offset, max_bytes, isolation)).await
            }
        };
        match local {
            Err(PartitionError::Evicted) => handle.read_remote(offset, max_bytes, isolation).await,
            local => local,
        }
    }

    /// Runs one step of a coordinator load.
    ///
    /// # Errors
    /// Fails if the step panics.
    pub async fn load<T: Send + 'static>(
        &self,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let permit = Arc::clone(&self.loads).acquire_owned().await;
        self.blocking(permit.expect("the semaphore is never closed"), step).await
    }

    /// Holds the permit until the read finishes, even if the caller is canceled.
    fn blocking<T: Send + 'static>(
        &self,
        permit: impl Send + 'static,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Task<T> {
        self.threads.spawn_blocking(move || {
            let _permit = permit;
            read()
        })
    }
}

/// A semaphore that serves waiting hosts round-robin.
struct FairSemaphore(Mutex<Waiters>);

struct Waiters {
    free: usize,
    /// Waiting hosts in service order, without duplicates.
    order: VecDeque<IpAddr>,
    clients: HashMap<IpAddr, VecDeque<oneshot::Sender<Permit>>>,
}

/// Passed to the next waiter on drop.
struct Permit(Option<Arc<FairSemaphore>>);

impl Drop for Permit {
    fn drop(&mut self) {
        if let Some(semaphore) = self.0.take() {
            semaphore.release();
        }
    }
}

impl FairSemaphore {
    fn new(permits: usize) -> FairSemaphore {
        let (order, clients) = (VecDeque::new(), HashMap::new());
        FairSemaphore(Mutex::new(Waiters { free: permits, order, clients }))
    }

    fn waiting(&self) -> MutexGuard<'_, Waiters> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn acquire(semaphore: &Arc<FairSemaphore>, client: IpAddr) -> Permit {
        let permit = {
            let mut waiting = semaphore.waiting();
            if waiting.free > 0 {
                waiting.free -= 1;
                return Permit(Some(Arc::clone(semaphore)));
            }
            let (sender, permit) = oneshot::channel();
            let Waiters { order, clients, .. } = &mut *waiting;
            let queue = clients.entry(client).or_default();
            if queue.is_empty() {
                order.push_back(client);
            }
            queue.push_back(sender);
            permit
        };
        permit.await.expect("every waiter eventually gets a permit")
    }

    fn release(self: Arc<FairSemaphore>) {
        let mut waiting = self.waiting();
        while let Some(next) = waiting.next() {
            match next.send(Permit(Some(Arc::clone(&self)))) {
                Ok(()) => return,
                // The waiter is gone. Disarm the permit so that dropping it does not re-enter this
                // method.
                Err(mut permit) => drop(permit.0.take()),
            }
        }
        waiting.free += 1;
    }
}

impl Waiters {
    fn next(&mut self) -> Option<oneshot::Sender<Permit>> {
        while let Some(client) = self.order.pop_front() {
            let Some(queue) = self.clients.get_mut(&client) else { continue };
            // Skip canceled waiters without costing the host its position.
            while queue.front().is_some_and(oneshot::Sender::is_closed) {
                queue.pop_front();
            }
            let next = queue.pop_front();
            if queue.is_empty() {
                self.clients.remove(&client);
            } else {
                self.order.push_back(client);
            }
            if next.is_some() {
                return next;
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    type Pending = Pin<Box<dyn Future<Output = Permit>>>;

    fn host(number: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, number])
    }

    fn poll(permit: &mut Pending) -> Option<Permit> {
        match permit.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(permit) => Some(permit),
            Poll::Pending => None,
        }
    }

    fn acquire(semaphore: &Arc<FairSemaphore>, client: u8) -> Pending {
        let semaphore = Arc::clone(semaphore);
        Box::pin(async move { FairSemaphore::acquire(&semaphore, host(client)).await })
    }

    #[test]
    fn permits_are_granted_round_robin() {
        let semaphore = Arc::new(FairSemaphore::new(1));
        let mut first = poll(&mut acquire(&semaphore, 1));
        assert!(first.is_some(), "the permit is free");
        // One host queues four reads, then another queues two.
        let mut waiting: Vec<(u8, Pending)> =
            [1, 1, 1, 1, 2, 2].map(|client| (client, acquire(&semaphore, client))).into();
        assert!(waiting.iter_mut().all(|(_, permit)| poll(permit).is_none()));
        // A canceled waiter is skipped.
        drop(waiting.remove(1));
        let mut served = Vec::new();
        while !waiting.is_empty() {
            drop(first.take());
            let ready =
                (0..waiting.len()).find_map(|index| Some((index, poll(&mut waiting[index].1)?)));
            let (index, permit) = ready.expect("a waiter received the permit");
            served.push(waiting.remove(index).0);
            first = Some(permit);
        }
        assert_eq!(served, [1, 2, 1, 2, 1]);
        drop(first);
        assert_eq!(semaphore.waiting().free, 1);
    }
}
