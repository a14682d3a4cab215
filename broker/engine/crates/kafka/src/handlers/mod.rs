//! One handler per API, each mapping a decoded request to a response.
//!
//! Handlers never block. They call [`authorize`](crate::session::Session::authorize) for every
//! resource in the request, and pass every error through
//! [`RequestContext::code`](crate::context::RequestContext::code) so that it is counted.

mod access;
pub(crate) mod acls;
pub(crate) mod api_versions;
mod append;
mod await_leaders;
pub(crate) mod configs;
pub(crate) mod consumer_groups;
pub(crate) mod credentials;
pub(crate) mod delegation_tokens;
pub(crate) mod delete_records;
pub(crate) mod epochs;
pub(crate) mod fetch;
mod fetch_files;
mod file_capacity;
pub(crate) mod groups;
pub(crate) mod leadership;
mod librdkafka;
mod linked_groups;
pub(crate) mod links;
pub(crate) mod list_offsets;
pub(crate) mod log_dirs;
mod lookup;
pub(crate) mod membership;
pub(crate) mod metadata;
pub(crate) mod produce;
pub(crate) mod producer;
pub(crate) mod quotas;
pub(crate) mod reassignments;
pub(crate) mod sasl;
pub(crate) mod share_fetch;
pub(crate) mod share_groups;
pub(crate) mod streams_groups;
pub(crate) mod telemetry;
pub(crate) mod topic_partitions;
pub(crate) mod topics;
pub(crate) mod transactions;
pub(crate) mod txn_admin;
pub(crate) mod txn_markers;
pub(crate) mod txn_offsets;
mod txn_verify;
pub(crate) mod voters;
