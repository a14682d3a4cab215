//! Replays a follower's committed log, so that its coordinator is ready when it becomes the leader.

use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::PartitionHandle;
use headrace_env::Task;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::disk::DiskReads;
use crate::load::Replay;
use crate::machine::StateMachine;

/// Lets records accumulate between steps. It also bounds what a failover has to replay.
const STEP_INTERVAL: Duration = Duration::from_millis(100);
/// Backoff after a failed read, for example while the log is being repaired.
const RETRY_BACKOFF: Duration = Duration::from_secs(3);

/// Dropping it ends its task.
pub(crate) struct Standby<M> {
    log: PartitionHandle,
    stop: watch::Sender<()>,
    task: Task<Option<Replay<M>>>,
}

impl<M: StateMachine> Standby<M> {
    pub fn start(log: PartitionHandle, empty: M, disk: Arc<DiskReads>, runtime: &Handle) -> Self {
        let (stop, stopped) = watch::channel(());
        Standby {
            task: headrace_env::spawn_on(runtime, follow(log.clone(), empty, disk, stopped)),
            log,
            stop,
        }
    }

    /// Returns false if it has failed, or if the replica has been reopened.
    pub fn follows(&self, log: &PartitionHandle) -> bool {
        !self.task.is_finished() && self.log.is_same_replica(log)
    }

    /// Stops after the current step and returns the state so far.
    pub async fn take(self) -> Option<Replay<M>> {
        drop(self.stop);
        self.task.await.ok()?
    }
}

async fn follow<M: StateMachine>(
    partition: PartitionHandle,
    empty: M,
    disk: Arc<DiskReads>,
    mut stopped: watch::Receiver<()>,
) -> Option<Replay<M>> {
    let mut offsets = partition.offsets_changed();
    let (mut replay, mut pause) = (Replay::new(empty, offsets.borrow().log_start), Duration::ZERO);
    loop {
        let next = replay.next_offset;
        let has_records = async {
            tokio::time::sleep(pause).await;
            offsets
                .wait_for(|offsets| offsets.high_watermark > next)
                .await
                .map(|offsets| offsets.high_watermark)
        };
        let end = tokio::select! {
            biased;
            _ = stopped.changed() => return Some(replay),
            end = has_records => end.ok()?,
        };
        let step = async {
            match replay.step(&disk, &partition).await? {
                replay if replay.next_offset < end => Ok(replay),
                replay => replay.verify(&disk, &partition).await,
            }
        };
        replay = match step.await {
            Ok(replay) => replay,
            Err(error) => {
                let partition = partition.name();
                tracing::debug!(%partition, %error, "standby coordinator failed");
                let _ = tokio::time::timeout(RETRY_BACKOFF, stopped.changed()).await;
                return None;
            }
        };
        let has_backlog = next < replay.next_offset && replay.next_offset < end;
        pause = if has_backlog { Duration::ZERO } else { STEP_INTERVAL };
    }
}
