//! A single-threaded producer with `acks=all` and one batch per request.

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
/// Smaller batches are copied, which saves a system call.
const SENDFILE_BYTES: usize = 16 << 10;

struct Pipeline {
    connection: Connection,
    leader: usize,
    /// The partition and due time of each unacknowledged request.
    pending: VecDeque<(usize, Instant)>,
}

pub struct Producer<'a> {
    load: &'a Load,
    batch_file: File,
    epoll: OwnedFd,
    pipelines: Vec<Pipeline>,
    /// A pipeline's index, once for each further request that it may send.
    free_slots: VecDeque<usize>,
    /// Requests sent, by leader.
    sent: Vec<usize>,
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
            let connection = Connection::open(&load.leaders[leader].address)?;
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
            offsets: vec![Vec::new(); load.first_offsets.len()],
            latency: Latency::default(),
        })
    }

    /// Produces all batches and returns their acknowledgment latency.
    pub fn run(mut self) -> io::Result<Latency> {
        let start = Instant::now();
        let mut remaining = self.load.options.batches * self.offsets.len();
        let mut events = Vec::with_capacity(self.pipelines.len());
        while remaining > 0 {
            let pause = self.send_due(start)?;
            let timeout =
                Timespec::try_from(pause.unwrap_or(STALL_TIMEOUT)).map_err(io::Error::other)?;
            epoll::wait(&self.epoll, spare_capacity(&mut events), Some(&timeout))?;
            ensure!(pause.is_some() || !events.is_empty(), "Produce timed out");
            for event in events.drain(..) {
                let index = event.data.u64() as usize;
                loop {
                    self.receive(index)?;
                    remaining -= 1;
                    if !self.pipelines[index].connection.has_buffered_input() {
                        break;
                    }
                }
            }
        }
        self.check_offsets()?;
        Ok(self.latency)
    }

    /// Fills the free slots. If the rate prevents that, returns the time until the next request.
    fn send_due(&mut self, start: Instant) -> io::Result<Option<Duration>> {
        while let Some(&index) = self.free_slots.front() {
            let leader = self.pipelines[index].leader;
            let partitions = &self.load.leaders[leader].partitions;
            if self.sent[leader] < partitions.len() * self.load.options.batches {
                let now = Instant::now();
                let due = self.load.options.rate.map_or(now, |rate| {
                    start + Duration::from_secs(self.sent.iter().sum::<usize>() as u64) / rate.get()
                });
                if due > now {
                    return Ok(Some(due - now));
                }
                self.send(index, partitions[self.sent[leader] % partitions.len()], due)?;
                self.sent[leader] += 1;
            }
            self.free_slots.pop_front();
        }
        Ok(None)
    }

    fn send(&mut self, index: usize, partition: usize, due: Instant) -> io::Result<()> {
        let (pipeline, batch) = (&mut self.pipelines[index], &self.load.batch.bytes);
        pipeline.pending.push_back((partition, due));
        let mut request = pipeline.connection.request(PRODUCE);
        request.i16(-1).i16(ACKS_ALL).i32(TIMEOUT_MS); // no transactional ID
        request.topic(&self.load.options.topic).count(1);
        request.count(partition).count(batch.len());
        let mut socket = pipeline.connection.socket();
        if batch.len() < SENDFILE_BYTES {
            return socket.write_all(request.bytes(batch).frame(0));
        }
        let header = request.frame(batch.len());
        let written = send(socket, header, SendFlags::MORE)?;
        socket.write_all(&header[written..])?;
        let mut position = 0;
        while position < batch.len() as u64 {
            sendfile(socket, &self.batch_file, Some(&mut position), batch.len())?;
        }
        Ok(())
    }

    fn receive(&mut self, index: usize) -> io::Result<()> {
        let Pipeline {
            connection,
            pending,
            ..
        } = &mut self.pipelines[index];
        connection.begin_response()?;
        let (partition, due) = pending
            .pop_front()
            .ok_or_else(|| io::Error::other("received a response without a request"))?;
        ensure!(
            connection.topic()? == 1,
            "expected one partition in the response"
        );
        connection.partition("Produce", &[partition])?;
        self.offsets[partition].push(connection.i64()?);
        self.latency.record(due.elapsed().as_nanos() as u64);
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
