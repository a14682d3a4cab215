//! The whole server over a real single-node cluster, spoken to over loopback sockets.

mod access;
mod admin;
mod cuts;
mod disk;
mod edges;
mod group_types;
mod groups;
mod late_markers;
mod operations;
#[path = "../../../cluster/tests/common/ports.rs"]
mod ports;
#[path = "../../../cluster/tests/common/proxy.rs"]
mod proxy;
mod quotas;
mod records;
mod rights;
mod schema_validation;
mod sessions;
mod share;
mod slow;
mod transactions;
mod unknown_topics;
mod versions;
mod voters;
mod world;
