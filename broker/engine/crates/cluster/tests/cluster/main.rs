//! Integration tests of nodes and shards. All but those in `real` run on simulated time.

mod damage;
mod flow;
mod harness;
mod healing;
mod history;
mod membership;
mod network_partitions;
mod operations;
mod ports;
mod real;
mod repair;
mod replication;
mod restores;
mod shards;
mod tls;
mod two_voters;
mod verify;
mod write_caching;
