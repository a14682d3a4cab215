//! The operator's routine commands, which are sent once through any node that is ready.

use headrace_cluster::controller::balance::BalanceGoal;
use headrace_cluster::{ClusterUsage, ControllerCommand, Node};
use headrace_sim_runtime::system::pick;

use crate::machine::Machine;
use crate::plan::{EVENTS, TABLE};

fn ready_machine(machines: &[Machine]) -> Option<&Machine> {
    machines.iter().find(|machine| machine.node().is_some_and(Node::is_ready))
}

pub fn submit(machines: &[Machine], command: ControllerCommand) {
    ready_machine(machines).inspect(|machine| machine.submit(command));
}

/// Sets a replication factor of at least `min_factor`.
pub fn replicate(machines: &[Machine], min_factor: usize) {
    let Some(node) = ready_machine(machines).and_then(Machine::node) else { return };
    let factor = pick(&Vec::from_iter(min_factor..=machines.len().min(4)));
    let goal = BalanceGoal::ReplicationFactor(pick(&[EVENTS, TABLE]).into(), factor);
    let changes = node.plan_reassignments(&ClusterUsage::default(), &goal, usize::MAX);
    tracing::warn!(?goal, ?changes, "replicating");
    let (allow_factor_change, automatic) = (true, true);
    submit(
        machines,
        ControllerCommand::AlterReassignments { changes, allow_factor_change, automatic },
    );
}

/// Ends any maintenance, and describes a routine operation that is still in progress.
pub fn finish(machines: &[Machine]) -> Option<String> {
    let image = ready_machine(machines)?.image();
    for node in image.nodes().filter(|node| node.maintenance) {
        submit(machines, ControllerCommand::SetMaintenance { node_id: node.id, on: false });
    }
    let busy = image.nodes().find(|node| node.maintenance || node.decommissioning);
    busy.map(|node| format!("{node:?}"))
}
