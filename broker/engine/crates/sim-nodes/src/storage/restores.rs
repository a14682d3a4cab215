//! Restores a topic into its own cluster, and a cluster into a new one.

use std::collections::BTreeSet;

use headrace_history::{Action, Operation, Read};
use headrace_server::backup::{RestoreRequest, TopicChoice};
use headrace_sim_runtime::system::{between, one_in, pick};

use super::admin::Admin;
use super::expected::{self, Moment, Restored};
use crate::bucket::{Objects, URL};
use crate::clients::{self, stored, topics, Client};
use crate::machine::Stop;
use crate::plan::{Node, Plan};
use crate::recorder::Recorder;
use crate::timeline;
use crate::world::World;

/// The name of the restored topic.
pub const COPY: &str = "copy";

/// Retention must not change the result before it is read.
fn request(topic: Option<TopicChoice>) -> RestoreRequest {
    let configs =
        ["retention.bytes", "retention.ms"].map(|key| (key.to_owned(), "-1".to_owned())).into();
    RestoreRequest { url: Some(URL.to_owned()), topic, configs, ..RestoreRequest::default() }
}

/// Restores a topic as [`COPY`].
pub async fn topic(client: &mut Client, admin: &Admin, name: &str) {
    let (name, new_name) = (name.to_owned(), Some(COPY.to_owned()));
    let request = request(Some(TopicChoice { name, new_name, ..TopicChoice::default() }));
    loop {
        admin.restore(&request).await;
        // A running source can sweep the compacted records that the restore is copying.
        if (!one_in(8) && admin.await_restore().await) || !admin.cancel_restore().await {
            return;
        }
        timeline::reach(super::CANCELED);
        // The cancellation keeps a topic that was complete.
        clients::admin::delete_topic(client, COPY).await;
    }
}

/// Restores `objects` into a new cluster of one node, and checks it against the source's history.
/// Returns the number of committed transactions that the restore aborted.
pub fn cluster(source: &World, objects: &Objects, mut moment: Moment) -> Result<usize, String> {
    tracing::warn!("restoring the bucket into a new cluster");
    let node = Node { rack: None, disk_latency_ms: 2, ..source.plan.nodes[0].clone() };
    let (properties, operations) = Default::default();
    let plan = Plan { nodes: vec![node], properties, operations, ..source.plan.clone() };
    let source = &source.recorder;
    let mut world = World::new(&plan, Recorder::default(), std::slice::from_ref(&(0..1)));
    world.buckets.with_objects(|all| all.clone_from(objects));
    world.machines[0].start_alone();
    world.wait("the new cluster did not start", World::unhealthy_node)?;
    let own = world.machines[0].node().and_then(|node| node.image().cluster_uuid());
    let own = format!("{URL}/{}/", own.ok_or("the new cluster has no UUID")?);
    let (admin, shares_bucket) = (Admin::new(&world.machines), one_in(2));
    let uses_point = one_in(2);
    let group = |op: &Operation| match &op.action {
        Action::CommitOffset(commit) => Some(commit.group.clone()),
        _ => None,
    };
    let groups: BTreeSet<_> = source.edit(|history| history.iter().filter_map(group).collect());
    let task = world.request("restore", |mut client| async move {
        if shares_bucket {
            admin.set_bucket().await;
        }
        let at_ms = if uses_point { admin.oldest_point_ms().await } else { None };
        let request = RestoreRequest { at_ms, ..request(None) };
        let mut report = admin.restore(&request).await.expect("a repeated restore succeeds");
        if one_in(4) && admin.cancel_restore().await {
            timeline::reach(super::CANCELED);
            report = admin.restore(&request).await.expect("a canceled restore can be repeated");
        }
        let mut restored = Restored::default();
        assert!(admin.await_restore().await, "the bucket lacks objects");
        for &(name, partitions) in topics() {
            let reads = stored::read_topic(&mut client, name, (name, partitions)).await;
            let planned = report.topics.iter().find(|topic| topic.name == name).expect("a plan");
            for (read, &(start, end)) in reads.into_iter().zip(&planned.offsets) {
                assert!(read.from == start && read.to <= end, "{planned:?} became {read:?}");
                restored.reads.push(Read { to: end, ..read });
            }
        }
        restored.offsets = stored::group_offsets(&mut client, groups).await;
        (restored, report.topics.iter().any(|topic| topic.aborts_transactions), at_ms)
    });
    if one_in(3) {
        world.idle(between(0, 1_200));
        tracing::warn!("interrupting the restore");
        world.machines[0].stop(pick(&[Stop::Kill, Stop::PowerLoss]));
    }
    let (restored, reports_aborts, at_ms) = world.response(task)?;
    if at_ms.is_some() {
        // The point can be older than any flush.
        moment.flushed = 0;
        timeline::reach(super::OLDEST_POINT);
    }
    let mut remaining = world.buckets.with_objects(|all| all.clone());
    remaining.retain(|key, _| !key.starts_with(&own));
    if remaining != *objects {
        return Err("it has changed the source's objects".to_owned());
    }
    world.machines[0].stop(Stop::Kill);
    // The others had no marker in the bucket.
    expected::verify(source, &restored, moment).map(|count| if reports_aborts { count } else { 0 })
}
