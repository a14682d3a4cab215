//! Integration tests of the server through the Kafka API. Most run on simulated time.

mod access;
mod admin;
mod authorization;
mod bucket_damage;
mod clocks;
mod dead_letters;
mod disk;
mod edges;
mod fetch_cost;
mod group_types;
mod groups;
mod harness;
mod isolation;
mod late_markers;
mod operations;
#[path = "../../../cluster/tests/cluster/ports.rs"]
mod ports;
mod producers;
mod quotas;
mod records;
mod restore_points;
mod restores;
mod schema_validation;
mod sessions;
mod share;
mod share_state;
mod slow_readers;
mod storage;
mod tiering;
mod transactions;
mod unknown_topics;
mod versions;
mod voters;
