//! Runs with two clusters and a link between them.

mod branch;
mod failback;
mod migration;
mod operator;

use headrace_history::Action;

use crate::clients;
use crate::plan::Scenario;
use crate::storage::Storage;
use crate::witness::Witness;
use crate::world::World;
pub use operator::{Operator, SOURCE, TARGET};

/// Returns a description of the run, or the reason why it could not finish.
pub fn run(world: &mut World) -> Result<String, String> {
    let (source, target) = world.machines.split_at(SOURCE.len());
    let storage = |machines| Storage::new(&world.plan, machines);
    let storage = world.plan.bucket_at_ms.map(|_| [source, target].map(storage));
    world.wait("the clusters did not start", World::unhealthy_node)?;
    let setup = world.spawn("setup", SOURCE, |client| clients::admin::create_topics(client, true));
    world.wait_for_clients(&[setup])?;
    if let Some([source, target]) = storage {
        let tasks = [source.enable(world, SOURCE, 0), target.set_bucket(world, TARGET)];
        tasks.into_iter().try_for_each(|task| world.response(task))?;
    }
    for &(topic, count) in clients::topics() {
        world
            .witnesses
            .extend((0..count).map(|index| Witness::new((topic, index), [SOURCE, TARGET])));
    }
    match world.plan.scenario {
        Scenario::Failback { takeover, takeover_at_ms, outage_ms } => {
            failback::run(world, takeover, (takeover_at_ms, outage_ms.0..outage_ms.1))
        }
        _ => migration::run(world),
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
