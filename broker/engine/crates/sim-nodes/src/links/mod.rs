//! Runs with two clusters and a link between them.

mod branch;
mod failback;
mod migration;
mod operator;

use headrace_history::Action;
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

/// Adds the gaps that the witnesses have confirmed to a client's final reads of the target's logs.
fn declare_gaps(world: &World, client: &str) {
    for witness in &world.witnesses {
        let (partition, gaps) = (witness.partition, witness.compaction_gaps());
        let partition = format!("{}-{}", partition.0, partition.1);
        world.recorder.edit(|history| {
            for op in history.iter_mut().filter(|op| op.client.starts_with(client)) {
                match &mut op.action {
                    Action::Read(read) if read.is_final && read.partition == partition => {
                        read.mirror_gaps.clone_from(&gaps)
                    }
                    _ => {}
                }
            }
        });
    }
}
