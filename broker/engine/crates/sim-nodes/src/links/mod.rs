//! Runs with two clusters and a link between them.

mod branch;
mod failback;
mod migration;
mod operator;

use headrace_sim_runtime::system::one_in;

use crate::clients;
use crate::witness::Witness;
use crate::world::World;
pub use operator::{SOURCE, TARGET};

/// Returns a description of the run, or the reason why it could not finish.
pub fn run(world: &mut World) -> Result<String, String> {
    world.wait("the clusters did not start", World::unhealthy_node)?;
    let setup = world.spawn("setup", SOURCE, clients::admin::create_topics);
    world.wait_for_clients(&[setup])?;
    for (topic, count) in clients::TOPICS {
        world
            .witnesses
            .extend((0..count).map(|index| Witness::new((topic, index), [SOURCE, TARGET])));
    }
    match one_in(3) {
        true => failback::run(world),
        false => migration::run(world),
    }
}
