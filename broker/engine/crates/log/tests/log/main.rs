//! Integration tests of the store.

mod buffers;
mod clean;
mod crash;
mod damage;
mod epochs;
mod interrupted;
mod reads;
#[path = "../../../sim/tests/common/seeds.rs"]
mod seeds;
mod shared_journal;
mod start;
mod suspect;
mod truncation_damage;
