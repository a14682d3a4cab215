//! Runs with two clusters and a link between them.

mod branch;
mod failback;
mod migration;
mod operator;

use headrace_history::Action;
use headrace_sim_runtime::system::one_in;

use crate::clients;
use crate::storage::Storage;
use crate::witness::Witness;
use crate::world::World;
pub use operator::{SOURCE, TARGET};

/// Returns a description of the run, or the reason why it could not finish.
pub fn run(world: &mut World) -> Result<String, String> {
    let has_buckets = one_in(3);
    let (source, target) = world.machines.split_at_mut(SOURCE.len());
    let storage = has_buckets.then(|| [source, target].map(Storage::configure));
    world.wait("the clusters did not start", World::unhealthy_node)?;
    let setup = world.spawn("setup", SOURCE, clients::admin::create_topics);
    world.wait_for_clients(&[setup])?;
    if let Some([source, target]) = storage {
        let tasks = [source.enable(world, SOURCE, 0), target.set_bucket(world, TARGET)];
        tasks.into_iter().try_for_each(|task| world.response(task))?;
    }
    for (topic, count) in clients::TOPICS {
        world
            .witnesses
            .extend((0..count).map(|index| Witness::new((topic, index), [SOURCE, TARGET])));
    }
    let text = if one_in(3) { failback::run(world) } else { migration::run(world) }?;
    Ok(text + if has_buckets { ", tiered" } else { "" })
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
