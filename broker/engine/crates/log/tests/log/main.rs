//! Integration tests of the store.

mod clean;
mod crash;
mod damage;
mod epochs;
mod interrupted;
mod reads;
#[path = "../../../sim/tests/common/seeds.rs"]
mod seeds;
mod start;
mod suspect;
