//! A connection's in-flight requests, completed in arrival order.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll};

use super::budget::Charge;
use super::service::{Reply, ReplyFuture};

enum State {
    Running(ReplyFuture),
    Done(Reply),
}

struct Slot {
    state: State,
    /// The request's memory, released when its handler completes.
    charge: Charge,
}

/// In-order completion of at most a few dozen futures (the caller bounds their number).
///
/// All are polled on every wake-up, oldest first: so a new one starts after its predecessors, and
/// two produce requests reach a partition in the order in which they were sent.
#[derive(Default)]
pub struct InFlight {
    slots: VecDeque<Slot>,
}

impl InFlight {
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Adds a request; it starts with the next poll.
    pub fn push(&mut self, future: ReplyFuture, charge: Charge) {
        self.slots.push_back(Slot { state: State::Running(future), charge });
    }

    /// Waits for the oldest request's reply, or forever if there is none. Cancel-safe.
    pub async fn next(&mut self) -> Reply {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// Polls all requests once and returns the oldest one's reply if it is ready.
    pub fn try_next(&mut self, cx: &mut Context<'_>) -> Option<Reply> {
        match self.poll_next(cx) {
            Poll::Ready(reply) => Some(reply),
            Poll::Pending => None,
        }
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Reply> {
        for slot in &mut self.slots {
            if let State::Running(future) = &mut slot.state {
                if let Poll::Ready(reply) = future.as_mut().poll(cx) {
                    slot.state = State::Done(reply);
                    slot.charge = Charge::default();
                }
            }
        }
        match self.slots.front() {
            Some(Slot { state: State::Done(_), .. }) => match self.slots.pop_front() {
                Some(Slot { state: State::Done(reply), .. }) => Poll::Ready(reply),
                _ => Poll::Pending,
            },
            _ => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use bytes::Bytes;
    use tokio::sync::oneshot;

    use super::*;
    use crate::net::MemoryLease;

    fn text(reply: &Reply) -> &[u8] {
        match reply {
            Reply::Send(chunks, _) => &chunks[0],
            _ => b"",
        }
    }

    #[tokio::test]
    async fn requests_start_and_complete_in_arrival_order() {
        let started = Arc::new(Mutex::new(Vec::new()));
        let mut in_flight = InFlight::default();
        let mut senders = Vec::new();
        for index in 0..5u8 {
            let (send, receive) = oneshot::channel::<()>();
            senders.push(send);
            let started = Arc::clone(&started);
            let future = async move {
                started.lock().expect("not poisoned").push(index);
                receive.await.expect("sent");
                Reply::Send(vec![Bytes::from(vec![index])], MemoryLease::default())
            };
            in_flight.push(Box::pin(future), Charge::default());
        }
        let mut cx = Context::from_waker(std::task::Waker::noop());
        assert!(in_flight.try_next(&mut cx).is_none());
        assert_eq!(*started.lock().expect("not poisoned"), [0, 1, 2, 3, 4]);
        for send in senders.drain(1..) {
            send.send(()).expect("waiting");
        }
        assert!(in_flight.try_next(&mut cx).is_none(), "the first is still running");
        senders.remove(0).send(()).expect("waiting");
        for index in 0..5u8 {
            assert_eq!(text(&in_flight.next().await), [index]);
        }
        assert!(in_flight.is_empty());
    }
}
