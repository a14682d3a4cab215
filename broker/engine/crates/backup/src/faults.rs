//! Keeps what leaders find wrong with the bucket in the cluster metadata.

use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::controller::bucket_faults::{BucketFault, Subject};
use headrace_cluster::controller::storage::{StorageCommand, HISTORY_SINCE_LEVEL};
use headrace_cluster::ReplicaGroupId;

use crate::audit;
use crate::error::Result;
use crate::messages::Request;
use crate::service::{lock, Service};
use crate::tracking::Replica;

const INTERVAL: Duration = Duration::from_secs(1);
const FAULTS_PER_COMMAND: usize = 100;

pub(crate) async fn report(service: &Service, faults: Vec<(Subject, BucketFault)>) -> Result<()> {
    let image = service.node().image();
    let is_stored = image.feature_level() >= HISTORY_SINCE_LEVEL && !faults.is_empty();
    if let Some(url) = image.storage().url.clone().filter(|_| is_stored) {
        service.command(StorageCommand::ReportFaults { url, faults }).await?;
    }
    Ok(())
}

/// Reports an unreadable offset. Its leader uploads the records again, or else notes their loss.
pub(crate) async fn tell_leader(service: &Service, (topic, index): Subject, offset: i64) {
    let image = service.node().image();
    let partition = image.topic_by_id(topic).and_then(|t| t.partitions.get(index as usize));
    let led = partition.and_then(|p| Some((p.group, service.node().leader(p.group)?.leader)));
    if let Some((group, leader)) = led {
        // After a failure, the next read of that offset repeats this.
        drop(service.ask::<()>(leader, &Request::Unreadable { group, offset }).await);
    }
}

pub(crate) async fn run(service: Arc<Service>) {
    loop {
        service.image_where(|image| image.storage().url.is_some()).await;
        for (partition, offset) in service.node().remote().take_unreadable() {
            tell_leader(&service, partition, offset).await;
        }
        forget_deleted_records(&service);
        if let Err(error) = report(&service, unreported(&service)).await {
            tracing::debug!(%error, "cannot store the bucket's faults");
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

fn led_replica(service: &Service, group: ReplicaGroupId) -> Option<Replica> {
    let handle = service.node().partition(group).filter(|handle| handle.offsets().is_leader)?;
    Replica::of(&service.node().image(), handle)
}

/// A loss ends when the operator gives up its records.
fn forget_deleted_records(service: &Service) {
    let image = service.node().image();
    for ((topic, index), _) in image.storage().faults.iter().filter(|(_, f)| f.lost.is_some()) {
        let partition = image.topic_by_id(*topic).and_then(|t| t.partitions.get(*index as usize));
        if let Some(replica) = partition.and_then(|p| led_replica(service, p.group)) {
            let log_start = replica.handle.offsets().log_start;
            service.update_fault(&replica, |fault| {
                fault.lost = fault.lost.filter(|l| l.1 > log_start)
            });
        }
    }
}

/// Returns the faults that differ from the metadata, and forgets the others.
fn unreported(service: &Service) -> Vec<(Subject, BucketFault)> {
    let mut faults = Vec::new();
    for (&group, tracked) in lock(&service.tracked).iter_mut() {
        let Some(fault) = tracked.unreported.take() else { continue };
        let Some(replica) = led_replica(service, group) else { continue };
        let (stored, subject) = (&replica.image.storage().faults, replica.subject());
        if stored.get(subject) != fault {
            if stored.has_room(subject, &fault) && faults.len() < FAULTS_PER_COMMAND {
                faults.push((subject, fault.clone()));
            }
            tracked.unreported = Some(fault);
        }
    }
    faults
}

/// Has the leader read an offset that failed elsewhere, unless its loss is known.
pub(crate) fn check(service: &Arc<Service>, group: ReplicaGroupId, offset: i64) {
    let Some(replica) = led_replica(service, group) else { return };
    service.track(&replica, |tracked| {
        let fault = tracked.fault(&replica);
        let is_known = fault.lost.is_some_and(|(start, end)| (start..end).contains(&offset));
        if !is_known && tracked.check.as_ref().is_none_or(|check| check.is_finished()) {
            let (shared, replica) = (service.clone(), replica.clone());
            let check = async move { drop(audit::check_offset(&shared, &replica, offset).await) };
            tracked.check =
                Some(headrace_env::spawn_on(&service.deps.runtime, check).abort_handle());
        }
    });
}
