//! The pure part of replica verification: digests, and the search for their first difference.
//! README.md explains the method, and `node/verify.rs` runs it.

pub(crate) mod digest;
pub(crate) mod keys;
pub(crate) mod messages;
pub(crate) mod report;
pub(crate) mod search;
