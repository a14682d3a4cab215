//! Exclusivity and expiry of the restart permit.

use super::Cluster;
use crate::image::NodeId;
use crate::{ControllerCommand, State};

fn take(
    cluster: &mut Cluster,
    holder: &str,
    node_id: Option<NodeId>,
    now_ms: i64,
    duration_ms: i64,
) -> Result<(), String> {
    let holder = holder.to_string();
    let command = ControllerCommand::TakePermit { holder, node_id, now_ms, duration_ms };
    cluster.run(command).map(|_| ()).map_err(|error| error.message)
}

fn in_maintenance(cluster: &Cluster) -> Vec<NodeId> {
    cluster.state.image().nodes().filter(|n| n.maintenance).map(|n| n.id).collect()
}

#[test]
fn second_holder_is_rejected_with_the_current_holder_name() {
    let mut cluster = Cluster::with_racks(&["-"; 3]);
    take(&mut cluster, "ann", None, 0, 60_000).unwrap();
    take(&mut cluster, "ann", Some(1), 10_000, 60_000).unwrap();
    assert_eq!(in_maintenance(&cluster), [1]);
    let rejected = take(&mut cluster, "bob", Some(2), 20_000, 60_000).unwrap_err();
    assert_eq!(
        rejected,
        "ann is restarting nodes (currently node 1); the restart permit expires in 50 s"
    );
    take(&mut cluster, "ann", Some(2), 30_000, 60_000).unwrap();
    assert_eq!(in_maintenance(&cluster), [2], "one at a time");
    let restored = State::restore(&cluster.state.snapshot()).unwrap();
    assert_eq!(restored.image().permit(), cluster.state.image().permit());
    take(&mut cluster, "ann", None, 40_000, 0).unwrap();
    assert_eq!((in_maintenance(&cluster).len(), cluster.state.image().permit()), (0, None));
    take(&mut cluster, "bob", Some(2), 41_000, 60_000).unwrap();
}

#[test]
fn expired_permit_does_not_block_restarts() {
    let mut cluster = Cluster::with_racks(&["-"; 3]);
    take(&mut cluster, "ann", Some(0), 0, 60_000).unwrap();
    cluster.ok(ControllerCommand::EndPermit { now_ms: 59_999 });
    assert_eq!(in_maintenance(&cluster), [0]);
    cluster.ok(ControllerCommand::EndPermit { now_ms: 60_000 });
    assert!(in_maintenance(&cluster).is_empty());
    // Another holder can take an expired permit before the controller removes it.
    take(&mut cluster, "ann", Some(0), 0, 60_000).unwrap();
    take(&mut cluster, "bob", Some(1), 60_000, 60_000).unwrap();
    assert_eq!(in_maintenance(&cluster), [1]);
}

#[test]
fn manual_maintenance_blocks_permits_for_other_nodes() {
    let mut cluster = Cluster::with_racks(&["-"; 3]);
    cluster.ok(ControllerCommand::SetMaintenance { node_id: 2, on: true });
    let rejected = take(&mut cluster, "ann", Some(1), 0, 60_000).unwrap_err();
    assert!(rejected.contains("node 2 is in maintenance"), "{rejected}");
    take(&mut cluster, "ann", Some(2), 0, 60_000).unwrap();
    assert!(take(&mut cluster, "ann", Some(9), 0, 60_000).is_err());
    assert!(take(&mut cluster, " ", None, 0, 60_000).is_err());
    assert!(take(&mut cluster, "ann", None, 0, -1).is_err());
}
