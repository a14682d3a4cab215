//! An in-memory object store with seeded latency and faults.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{sleep, Instant};

use super::SimRandom;
use crate::{BucketError, BucketRequest, Buckets};

const NORMAL_LATENCY_MS: u64 = 20;
const SLOW_LATENCY_MS: u64 = 5_000;
const LATE_WRITE_MS: u64 = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketFault {
    /// Rejects the request, as after throttling or with expired credentials.
    Reject,
    Slow,
    /// Never responds.
    Hang,
    /// Executes the request, but reports a failure.
    LoseResponse,
    /// Reports a failure, and executes a write or deletion seconds later.
    LateWrite,
    /// Returns flipped bits, a truncated body or another object.
    WrongBytes,
    /// Omits and repeats names in a listing.
    WrongList,
}

impl BucketFault {
    pub const ALL: [BucketFault; 7] = [
        BucketFault::Reject,
        BucketFault::Slow,
        BucketFault::Hang,
        BucketFault::LoseResponse,
        BucketFault::LateWrite,
        BucketFault::WrongBytes,
        BucketFault::WrongList,
    ];
}

/// Objects by URL and key, joined by a slash.
type Objects = BTreeMap<String, Bytes>;
type Write = Box<dyn FnOnce(&mut Objects) + Send>;

struct State {
    objects: Objects,
    random: SimRandom,
    /// The fault, and one in how many requests it affects.
    fault: Option<(BucketFault, u64)>,
    /// Kept here, because they outlive the process that sent them.
    late_writes: Vec<(Instant, Write)>,
}

/// Clones share their objects.
#[derive(Clone)]
pub struct SimBuckets(Arc<Mutex<State>>);

impl SimBuckets {
    pub fn new(seed: u64) -> SimBuckets {
        let (objects, late_writes) = Default::default();
        let state = State { objects, random: SimRandom::new(seed), fault: None, late_writes };
        SimBuckets(Arc::new(Mutex::new(state)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let State { objects, late_writes, .. } = &mut *state;
        let due = late_writes.extract_if(.., |(due, _)| *due <= Instant::now());
        due.for_each(|(_, write)| write(objects));
        state
    }

    /// Makes one in `one_in` requests suffer a fault, or none.
    pub fn set_fault(&self, fault: Option<BucketFault>, one_in: u64) {
        self.state().fault = fault.map(|fault| (fault, one_in));
    }

    pub fn has_late_writes(&self) -> bool {
        !self.state().late_writes.is_empty()
    }

    /// Gives a test direct access to the objects.
    pub fn with_objects<T>(&self, access: impl FnOnce(&mut BTreeMap<String, Bytes>) -> T) -> T {
        access(&mut self.state().objects)
    }

    fn request<T: Send + 'static, F>(&self, execute: F) -> BucketRequest<T>
    where
        F: FnOnce(&mut State, Option<BucketFault>) -> Result<T, BucketError> + Send + 'static,
    {
        let buckets = self.clone();
        Box::pin(async move {
            let (fault, latency) = {
                let state = buckets.state();
                let fault = state.fault.filter(|&(_, one_in)| state.random.below(one_in) == 0);
                let is_slow = matches!(fault, Some((BucketFault::Slow, _)));
                let limit_ms = if is_slow { SLOW_LATENCY_MS } else { NORMAL_LATENCY_MS };
                (fault.map(|(fault, _)| fault), Duration::from_millis(state.random.below(limit_ms)))
            };
            sleep(latency / 2).await;
            let result = match fault {
                Some(BucketFault::Hang) => std::future::pending().await,
                Some(BucketFault::Reject) => Err(BucketError::Busy("SlowDown".to_owned())),
                _ => execute(&mut buckets.state(), fault),
            };
            sleep(latency / 2).await;
            match fault {
                Some(BucketFault::LoseResponse | BucketFault::LateWrite) => {
                    Err(BucketError::Failed("the connection was reset".to_owned()))
                }
                _ => result,
            }
        })
    }

    fn write(&self, write: Write) -> BucketRequest<()> {
        self.request(move |state, fault| {
            if fault == Some(BucketFault::LateWrite) {
                let delay = Duration::from_millis(state.random.below(LATE_WRITE_MS));
                state.late_writes.push((Instant::now() + delay, write));
            } else {
                write(&mut state.objects);
            }
            Ok(())
        })
    }
}

impl State {
    fn garble(&self, data: &Bytes) -> Bytes {
        let position = self.random.below(data.len() as u64) as usize;
        match self.random.below(3) {
            0 => data.slice(..position),
            1 => {
                let other = self.random.below(self.objects.len() as u64) as usize;
                self.objects.values().nth(other).cloned().unwrap_or_default()
            }
            _ => (0..).zip(data).map(|(at, byte)| byte ^ u8::from(at == position)).collect(),
        }
    }
}

impl Buckets for SimBuckets {
    fn put(&self, url: &str, key: &str, parts: Vec<Bytes>) -> BucketRequest<()> {
        let key = format!("{url}/{key}");
        self.write(Box::new(move |objects| {
            let previous = objects.insert(key, parts.concat().into());
            assert!(previous.is_none(), "an object was overwritten");
        }))
    }

    fn get(&self, url: &str, key: &str, range: Option<Range<u64>>) -> BucketRequest<Bytes> {
        let key = format!("{url}/{key}");
        self.request(move |state, fault| {
            let object = state.objects.get(&key).ok_or(BucketError::NotFound)?;
            let position = |position: u64| object.len().min(position as usize);
            let range = range.unwrap_or(0..u64::MAX);
            let data = object.slice(position(range.start)..position(range.end));
            Ok(if fault == Some(BucketFault::WrongBytes) { state.garble(&data) } else { data })
        })
    }

    fn list(&self, url: &str, directory: &str) -> BucketRequest<Vec<String>> {
        let prefix = format!("{url}/{directory}").trim_end_matches('/').to_owned() + "/";
        self.request(move |state, fault| {
            let keys = state.objects.range(prefix.clone()..).map(|(key, _)| key);
            let paths = keys.map_while(|key| key.strip_prefix(&prefix));
            let names: BTreeSet<_> = paths.filter_map(|p| p.split_inclusive('/').next()).collect();
            let copies = || match fault {
                Some(BucketFault::WrongList) => state.random.below(3) as usize,
                _ => 1,
            };
            Ok(names.into_iter().flat_map(|name| vec![name.to_owned(); copies()]).collect())
        })
    }

    fn delete(&self, url: &str, keys: Vec<String>) -> BucketRequest<()> {
        let keys: Vec<_> = keys.iter().map(|key| format!("{url}/{key}")).collect();
        self.write(Box::new(move |objects| keys.iter().for_each(|key| drop(objects.remove(key)))))
    }
}
