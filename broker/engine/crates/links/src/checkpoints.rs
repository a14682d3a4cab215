//! Stores what leaders know about the source in the controller, so that it outlives them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::controller::links::{Event, Report, OWNERS_SINCE_LEVEL};
use tokio::time::{sleep, Instant};

use crate::registry::Registry;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time between checkpoints while copying works. One follows at once when it stalls.
const INTERVAL: Duration = Duration::from_secs(60);

pub(crate) async fn run(registry: Arc<Registry>) {
    let node = &registry.deps.node;
    let (mut changes, mut last_round) = (node.image_changes(), Instant::now());
    loop {
        while node.image().links().is_empty() || node.image().feature_level() < OWNERS_SINCE_LEVEL {
            if changes.changed().await.is_err() {
                return;
            }
        }
        sleep(CHECK_INTERVAL).await;
        let (image, is_round) = (node.image(), last_round.elapsed() >= INTERVAL);
        last_round = if is_round { Instant::now() } else { last_round };
        let mut due = BTreeMap::<_, Vec<_>>::new();
        for partition in registry.partitions() {
            let topic = image.topic_by_id(partition.topic_id);
            let Some(mirror) = topic.and_then(|topic| topic.mirror.as_ref()) else { continue };
            let (index, state) = (partition.remote.index, partition.state());
            let stored = mirror.checkpoints.get(&index);
            let is_new = state.last_contact.is_some()
                && stored.is_none_or(|stored| {
                    let is_behind = stored.common_end <= state.checkpoint.common_end;
                    !stored.is_settled && is_behind && *stored != state.checkpoint
                });
            if is_new && (is_round || stored.is_none() || !state.is_in_contact(mirror)) {
                let key = (partition.topic_id, mirror.version);
                due.entry(key).or_default().push((index, state.checkpoint));
            }
        }
        let reports = due.into_iter().map(|((topic_id, version), checkpoints)| Report {
            topic_id,
            version,
            event: Event::Checkpoints(checkpoints),
        });
        let sent: Vec<_> = reports.map(|report| registry.reporter.send(Some(report))).collect();
        for applied in sent {
            applied.await;
        }
    }
}
