//! A single-threaded producer with `acks=all` and one batch per partition in a request.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::buffer::spare_capacity;
use rustix::event::{epoll, Timespec};
use rustix::fs::{memfd_create, sendfile, MemfdFlags};
use rustix::net::{send, SendFlags};

use super::wire::{Api, Connection};
use super::Load;
use crate::clients::STALL_TIMEOUT;
use crate::latency::Latency;

const PRODUCE: Api = Api { key: 0, version: 8 };
const ACKS_ALL: i16 = -1;
const TIMEOUT_MS: i32 = 30_000;
/// Smaller batches are copied, which saves a system call. So are those that share a request.
const SENDFILE_BYTES: usize = 16 << 10;

struct Pipeline {
    connection: Connection,
    leader: usize,
    /// The partitions and due time of each unacknowledged request.
    pending: VecDeque<(Vec<usize>, Instant)>,
}

pub struct Producer<'a> {
    load: &'a Load,
    batch_file: File,
    epoll: OwnedFd,
    pipelines: Vec<Pipeline>,
    /// A pipeline's index, once for each further request that it may send.
    free_slots: VecDeque<usize>,
    /// Batches sent, by leader.
    sent: Vec<usize>,
    requests: u64,
    responses: u64,
    /// Acknowledged base offsets, by partition.
    offsets: Vec<Vec<i64>>,
    latency: Latency,
}

impl<'a> Producer<'a> {
    pub fn connect(load: &'a Load) -> io::Result<Self> {
        let mut batch_file = File::from(memfd_create("batch", MemfdFlags::CLOEXEC)?);
        batch_file.write_all(&load.batch.bytes)?;
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let count = load.options.connections.get() * load.leaders.len();
        let mut pipelines = Vec::new();
        for index in 0..count {
            let leader = index % load.leaders.len();
            let connection =
                Connection::open(&load.leaders[leader].address, load.options.ca.as_deref())?;
            let token = epoll::EventData::new_u64(index as u64);
            epoll::add(&epoll, connection.socket(), token, epoll::EventFlags::IN)?;
            pipelines.push(Pipeline {
                connection,
                leader,
                pending: VecDeque::new(),
            });
        }
        Ok(Producer {
            load,
            batch_file,
            epoll,
            pipelines,
            free_slots: (0..load.options.in_flight.get())
                .flat_map(|_| 0..count)
                .collect(),
            sent: vec![0; load.leaders.len()],
            requests: 0,
            responses: 0,
            offsets: vec![Vec::new(); load.first_offsets.len()],
            latency: Latency::default(),
        })
    }

    /// Produces the batches, and returns their number and the latency of the requests.
    pub fn run(mut self) -> io::Result<(usize, Latency)> {
        let start = Instant::now();
        let mut events = Vec::with_capacity(self.pipelines.len());
        loop {
            let pause = self.send_due(start)?;
            if pause.is_none() && self.responses == self.requests {
                break;
            }
            let timeout =
                Timespec::try_from(pause.unwrap_or(STALL_TIMEOUT)).map_err(io::Error::other)?;
            epoll::wait(&self.epoll, spare_capacity(&mut events), Some(&timeout))?;
            ensure!(pause.is_some() || !events.is_empty(), "Produce timed out");
            for event in events.drain(..) {
                let index = event.data.u64() as usize;
                loop {
                    self.receive(index)?;
                    if !self.pipelines[index].connection.has_buffered_input() {
                        break;
                    }
                }
            }
        }
        self.check_offsets()?;
        Ok((self.sent.iter().sum(), self.latency))
    }

    /// Fills the free slots. If the rate prevents that, returns the time until the next request.
    fn send_due(&mut self, start: Instant) -> io::Result<Option<Duration>> {
        let options = &self.load.options;
        while let Some(&index) = self.free_slots.front() {
            let leader = self.pipelines[index].leader;
            let (partitions, sent) = (&self.load.leaders[leader].partitions, self.sent[leader]);
            let unsent = partitions.len() * options.batches - sent;
            let now = Instant::now();
            let elapsed = (now - start).as_secs_f64();
            if unsent > 0 && options.seconds.is_none_or(|limit| elapsed < limit) {
                let due = options.rate.map_or(now, |rate| {
                    start + Duration::from_secs(self.requests) / rate.get()
                });
                if due > now {
                    return Ok(Some(due - now));
                }
                let count = options.per_request.get().min(partitions.len()).min(unsent);
                let next = (sent..sent + count).map(|n| partitions[n % partitions.len()]);
                self.send(index, next.collect(), due)?;
                self.sent[leader] += count;
                self.requests += 1;
            }
            self.free_slots.pop_front();
        }
        Ok(None)
    }

    fn send(&mut self, index: usize, partitions: Vec<usize>, due: Instant) -> io::Result<()> {
        let (options, batch) = (&self.load.options, &self.load.batch.bytes);
        let Pipeline {
            connection,
            pending,
            ..
        } = &mut self.pipelines[index];
        let mut request = connection.request(PRODUCE);
        request.i16(-1).i16(ACKS_ALL).i32(TIMEOUT_MS); // no transactional ID
        request.topic(&options.topic).count(partitions.len());
        if partitions.len() == 1 && batch.len() >= SENDFILE_BYTES && options.ca.is_none() {
            request.count(partitions[0]).count(batch.len());
            let (mut socket, header) = (connection.socket(), request.frame(batch.len()));
            let written = send(socket, header, SendFlags::MORE)?;
            socket.write_all(&header[written..])?;
            let mut position = 0;
            while position < batch.len() as u64 {
                sendfile(socket, &self.batch_file, Some(&mut position), batch.len())?;
            }
        } else {
            request.0.reserve(partitions.len() * (8 + batch.len()));
            for &partition in &partitions {
                request.count(partition).count(batch.len()).bytes(batch);
            }
            connection.send(request)?;
        }
        pending.push_back((partitions, due));
        Ok(())
    }

    fn receive(&mut self, index: usize) -> io::Result<()> {
        let Pipeline {
            connection,
            pending,
            ..
        } = &mut self.pipelines[index];
        connection.begin_response()?;
        let (partitions, due) = pending
            .pop_front()
            .ok_or_else(|| io::Error::other("received a response without a request"))?;
        let (actual, expected) = (connection.topic()?, partitions.len());
        ensure!(
            actual == expected,
            "expected {expected} partitions in the response, got {actual}"
        );
        for _ in 0..actual {
            let partition = connection.partition("Produce", &partitions)?;
            self.offsets[partition].push(connection.i64()?);
            connection.skip(20)?; // append time, log start offset, no record errors
            connection.string()?; // error message
        }
        self.latency.record(due.elapsed().as_nanos() as u64);
        self.responses += 1;
        self.free_slots.push_back(index);
        connection.end_response()
    }

    /// Fails on a gap or a duplicate. Connections share partitions, so the order is arbitrary.
    fn check_offsets(&mut self) -> io::Result<()> {
        for (partition, offsets) in self.offsets.iter_mut().enumerate() {
            offsets.sort_unstable();
            for (n, &actual) in offsets.iter().enumerate() {
                let expected = self.load.offset(partition, n);
                ensure!(
                    actual == expected,
                    "partition {partition}: expected offset {expected}, but {actual} was returned"
                );
            }
        }
        Ok(())
    }
}
