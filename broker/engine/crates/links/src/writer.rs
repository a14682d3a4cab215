//! Produces batches to the source, in order within each partition.
//!
//! Each broker has one request in flight, with the next batch of each of its partitions. A batch
//! without a producer ID is never sent twice, because only its client can accept a duplicate.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headrace_env::TaskSet;
use headrace_wire::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, TopicProduceData,
};
use headrace_wire::messages::{ProduceRequest, ProduceResponse};
use headrace_wire::AnyRequest;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, Instant};

use crate::error::{error_code, incomplete, single, LinkError, Result};
use crate::source::{Remote, Source};

/// How long a batch is retried. Below the clients' default request timeout.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(15);
/// The broker's replication timeout. Below the link's request timeout.
const REPLICATION_TIMEOUT_MS: i32 = 8_000;
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const REQUEST_BYTES: usize = 4 << 20;
const MAX_QUEUED_PER_PARTITION: usize = 1024;

/// The source's final response, which may have a non-retriable error code.
pub(crate) type Written = Result<PartitionProduceResponse>;

struct Job {
    batch: Bytes,
    is_idempotent: bool,
    deadline: Instant,
    reply: oneshot::Sender<Written>,
}

struct Queue {
    jobs: VecDeque<Job>,
    /// The first job is in flight, or the partition's leader is being looked up.
    is_busy: bool,
    last_error: Option<LinkError>,
}

enum Done {
    Produce { broker: i32, sent: Vec<Remote>, response: Result<ProduceResponse> },
    Lookup(Remote, Result<()>),
}

pub(crate) struct Writer(mpsc::UnboundedSender<(Remote, Job)>);

impl Writer {
    pub fn start(source: Arc<Source>) -> Writer {
        let (sender, jobs) = mpsc::unbounded_channel();
        let (queues, busy_brokers) = Default::default();
        headrace_env::spawn(
            Dispatcher { source, queues, busy_brokers, tasks: TaskSet::new() }.run(jobs),
        );
        Writer(sender)
    }

    /// Queues the batch before returning. Dropping the receiver withdraws a batch not yet sent.
    pub fn write(
        &self,
        remote: &Remote,
        batch: Bytes,
        is_idempotent: bool,
    ) -> oneshot::Receiver<Written> {
        let (reply, response) = oneshot::channel();
        let deadline = Instant::now() + DELIVERY_TIMEOUT;
        let _ = self.0.send((remote.clone(), Job { batch, is_idempotent, deadline, reply }));
        response
    }
}

struct Dispatcher {
    source: Arc<Source>,
    queues: BTreeMap<Remote, Queue>,
    busy_brokers: BTreeSet<i32>,
    tasks: TaskSet<Done>,
}

impl Dispatcher {
    async fn run(mut self, mut jobs: mpsc::UnboundedReceiver<(Remote, Job)>) {
        let mut received = Vec::new();
        loop {
            tokio::select! {
                count = jobs.recv_many(&mut received, usize::MAX) => match count {
                    0 => return,
                    _ => received.drain(..).for_each(|(remote, job)| self.enqueue(remote, job)),
                },
                Some(Ok(done)) = self.tasks.join_next() => self.complete(done),
            }
            self.dispatch();
        }
    }

    fn enqueue(&mut self, remote: Remote, job: Job) {
        let empty = || Queue { jobs: VecDeque::new(), is_busy: false, last_error: None };
        let queue = self.queues.entry(remote).or_insert_with(empty);
        if queue.jobs.len() < MAX_QUEUED_PER_PARTITION {
            return queue.jobs.push_back(job);
        }
        let reason = "too many writes are waiting for the source".to_owned();
        let _ = job.reply.send(Err(LinkError::NotSent(reason)));
    }

    fn dispatch(&mut self) {
        let mut ready: BTreeMap<i32, Vec<(&Remote, &mut Queue)>> = BTreeMap::new();
        self.queues.retain(|_, queue| queue.is_busy || queue.prune());
        let mut leaderless = Vec::new();
        for (remote, queue) in self.queues.iter_mut().filter(|(_, queue)| !queue.is_busy) {
            match self.source.cached_leader(remote) {
                Ok(leader) if self.busy_brokers.contains(&leader.broker) => {}
                Ok(leader) => ready.entry(leader.broker).or_default().push((remote, queue)),
                Err(_) => leaderless.push(remote.clone()),
            }
        }
        for (broker, mut queues) in ready {
            queues.sort_by_key(|(_, queue)| queue.jobs[0].deadline);
            let (mut request, mut sent, mut bytes) = (produce_request(), Vec::new(), 0);
            for (remote, queue) in queues {
                let batch = queue.jobs[0].batch.clone();
                bytes += batch.len();
                if bytes > REQUEST_BYTES && !sent.is_empty() {
                    break;
                }
                add_batch(&mut request, remote, batch);
                queue.is_busy = true;
                sent.push(remote.clone());
            }
            self.busy_brokers.insert(broker);
            let source = Arc::clone(&self.source);
            self.tasks.spawn(async move {
                Done::Produce { broker, sent, response: source.send(broker, &request).await }
            });
        }
        leaderless.into_iter().for_each(|remote| self.look_up(remote, Duration::ZERO));
    }

    fn look_up(&mut self, remote: Remote, delay: Duration) {
        self.queues.entry(remote.clone()).and_modify(|queue| queue.is_busy = true);
        let source = Arc::clone(&self.source);
        self.tasks.spawn(async move {
            sleep(delay).await;
            let result = source.leader(&remote).await.map(drop);
            Done::Lookup(remote, result)
        });
    }

    fn complete(&mut self, done: Done) {
        match done {
            Done::Lookup(remote, result) => {
                let Some(queue) = self.queues.get_mut(&remote) else { return };
                queue.is_busy = false;
                if let Err(error) = result {
                    queue.last_error = Some(error);
                }
            }
            Done::Produce { broker, sent, response } => {
                self.busy_brokers.remove(&broker);
                let mut results = response.map(by_partition);
                for remote in sent {
                    let key = (remote.topic.to_string(), remote.index);
                    let result = results.as_mut().map_err(|error| error.clone());
                    let result = result.and_then(|all| all.remove(&key).ok_or_else(incomplete));
                    self.complete_batch(remote, result);
                }
            }
        }
    }

    fn complete_batch(&mut self, remote: Remote, result: Written) {
        let Some(queue) = self.queues.get_mut(&remote) else { return };
        queue.is_busy = false;
        let result = result.and_then(|response| match error_code(response.error_code) {
            code if code.retriable() => Err(LinkError::Rejected(code)),
            _ => Ok(response),
        });
        queue.last_error = result.as_ref().err().cloned();
        let is_final = match &result {
            Ok(_) => true,
            Err(LinkError::NotSent(_)) => false,
            Err(_) => !queue.jobs[0].is_idempotent,
        };
        let has_failed = result.is_err();
        if let Some(job) = is_final.then(|| queue.jobs.pop_front()).flatten() {
            let _ = job.reply.send(result);
        }
        if has_failed {
            self.source.forget_leader(&remote);
            self.look_up(remote, RETRY_BACKOFF);
        }
    }
}

impl Queue {
    /// Removes withdrawn and expired jobs, and returns whether any remain.
    fn prune(&mut self) -> bool {
        while self.jobs.front().is_some_and(|job| job.reply.is_closed()) {
            self.jobs.pop_front();
        }
        let is_expired = self.jobs.front().is_some_and(|job| job.deadline <= Instant::now());
        if is_expired || matches!(self.last_error, Some(LinkError::Fatal(_))) {
            // Later batches fail too, because they must not overtake the first.
            let too_slow = || LinkError::NotSent("the source is too slow".to_owned());
            let error = self.last_error.take().unwrap_or_else(too_slow);
            self.jobs.drain(..).for_each(|job| drop(job.reply.send(Err(error.clone()))));
        }
        !self.jobs.is_empty()
    }
}

/// Writes consecutive batches of one partition in a single round trip, without retries.
///
/// All but the last use `acks=0`. A broker closes the connection if it rejects such a request, so
/// no later batch takes the offsets of a rejected one. The last response covers all batches.
pub(crate) async fn write_pipelined(
    source: &Source,
    remote: &Remote,
    batches: Vec<Bytes>,
) -> Written {
    let count = batches.len();
    let requests = batches.into_iter().enumerate().map(|(index, batch)| {
        let acks = if index + 1 == count { -1 } else { 0 };
        let mut request = ProduceRequest { acks, ..produce_request() };
        add_batch(&mut request, remote, batch);
        request
    });
    let (requests, leader): (Vec<_>, _) = (requests.collect(), source.leader(remote).await?);
    let requests = Vec::from_iter(requests.iter().map(|request| request as &dyn AnyRequest));
    let response = source.pipeline(leader.broker, &requests).await?.of::<ProduceRequest>();
    single(single(response.responses)?.partition_responses)
}

fn produce_request() -> ProduceRequest {
    ProduceRequest { acks: -1, timeout_ms: REPLICATION_TIMEOUT_MS, ..Default::default() }
}

fn add_batch(request: &mut ProduceRequest, remote: &Remote, batch: Bytes) {
    let partition = PartitionProduceData { index: remote.index, records: Some(batch.into()) };
    match request.topic_data.iter_mut().find(|topic| *topic.name == *remote.topic) {
        Some(topic) => topic.partition_data.push(partition),
        None => request.topic_data.push(TopicProduceData {
            name: remote.name(),
            partition_data: vec![partition],
            ..Default::default()
        }),
    }
}

fn by_partition(response: ProduceResponse) -> BTreeMap<(String, i32), PartitionProduceResponse> {
    let mut results = BTreeMap::new();
    for topic in response.responses {
        for partition in topic.partition_responses {
            results.insert((topic.name.to_string(), partition.index), partition);
        }
    }
    results
}
