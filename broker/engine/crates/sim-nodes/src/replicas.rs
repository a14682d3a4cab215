//! Compares the state of a partition's replicas, which clients see only from the one that leads.

use std::future::Future;
use std::task::{Context, Poll, Waker};

use headrace_cluster::image::Partition;
use headrace_cluster::{Node, PartitionHandle};

/// Returns a difference between replicas, if there is one. `step` advances the simulation.
pub fn difference(nodes: &[Node], mut step: impl FnMut()) -> Option<String> {
    let image = nodes.first()?.image();
    let mut partitions = image.partitions();
    partitions.find_map(|partition| {
        let states = partition.replicas.iter().map(|&id| {
            let node = nodes.iter().find(|node| node.node_id() == Some(id));
            let replica = node.and_then(|node| node.partition(partition.group));
            let replica = replica.ok_or_else(|| format!("node {id} has no replica"))?;
            state(&replica, partition, &mut step).map_err(|why| format!("node {id}: {why}"))
        });
        let difference = match states.collect::<Result<Vec<_>, _>>() {
            Ok(states) if states.windows(2).all(|pair| pair[0] == pair[1]) => return None,
            Ok(states) => format!("{:?} have\n{}", partition.replicas, states.join("\n")),
            Err(reason) => reason,
        };
        Some(format!("group {}: {difference}", partition.group))
    })
}

fn state(
    replica: &PartitionHandle,
    partition: &Partition,
    mut step: impl FnMut(),
) -> Result<String, String> {
    let mut expected = partition.replicas.clone();
    expected.sort_unstable();
    if replica.voters() != expected {
        return Err(format!("the voters are {:?} instead of {expected:?}", replica.voters()));
    }
    let mut reply = std::pin::pin!(replica.producers());
    let producers = loop {
        match reply.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(producers) => break producers.map_err(|error| error.to_string())?,
            Poll::Pending => step(),
        }
    };
    // Each replica stamps a producer with its own time.
    let producers: Vec<_> = (producers.iter())
        .map(|p| (p.producer_id, p.epoch, p.last_sequence, p.txn_start_offset))
        .collect();
    let offsets = replica.offsets();
    let offsets = (offsets.log_start, offsets.last_stable, offsets.high_watermark);
    Ok(format!("offsets {offsets:?}, producers {producers:?}"))
}
