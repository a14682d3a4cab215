//! Reserves group IDs for in-flight requests that may create a group.
//!
//! Share groups and the other group types have separate hosts. A request reserves the ID for its
//! host before it checks the other one, so two concurrent requests cannot both find the ID unused.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use headrace_wire::ErrorCode;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupHost {
    Share,
    /// Classic, consumer and streams groups.
    Coordinator,
}

/// By group ID: the host, and the number of its requests.
#[derive(Default)]
pub(crate) struct Reservations(Mutex<HashMap<String, (GroupHost, usize)>>);

/// Released on drop.
pub(crate) struct Reservation<'r> {
    reservations: &'r Reservations,
    group: String,
}

impl Reservations {
    /// Fails with a retriable error while the other host has reserved the ID.
    pub fn reserve(&self, group: &str, host: GroupHost) -> Result<Reservation<'_>, ErrorCode> {
        let mut reserved = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (holder, requests) = reserved.entry(group.to_owned()).or_insert((host, 0));
        if *holder != host {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        *requests += 1;
        Ok(Reservation { reservations: self, group: group.to_owned() })
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        let mut reserved = self.reservations.0.lock().unwrap_or_else(PoisonError::into_inner);
        match reserved.get_mut(&self.group) {
            Some((_, requests)) if *requests > 1 => *requests -= 1,
            _ => _ = reserved.remove(&self.group),
        }
    }
}
