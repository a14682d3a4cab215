//! Checks that `retention.ms` deletes no record early, and every record in the end.

use headrace_history::{Action, Outcome};
use headrace_sim_runtime::system::now_ms;

use crate::machine::Machine;
use crate::plan::VALIDATED;
use crate::recorder::Recorder;

/// A node notices that its clock differs from the others' by more than this.
const UNNOTICED_SKEW_MS: u64 = 30_000;

fn partition() -> String {
    format!("{VALIDATED}-0")
}

/// Returns the leader's log start offset. That of a follower can be higher while it catches up.
fn log_start(machines: &[Machine]) -> i64 {
    let replicas = machines
        .iter()
        .filter_map(Machine::node)
        .filter_map(|node| node.partition(node.image().partition(VALIDATED, 0)?.group));
    let leaders = replicas.map(|replica| replica.offsets()).filter(|offsets| offsets.is_leader);
    leaders.map(|offsets| offsets.log_start).max().unwrap_or(0)
}

/// Records what retention has deleted.
pub fn follow(machines: &[Machine], recorder: &Recorder) {
    let start = log_start(machines);
    if start > recorder.first_kept(&partition()) {
        recorder.begin_deletion("retention", partition(), start);
    }
}

/// Fails if a record was gone before its time. Returns whether any was deleted.
pub fn check(machines: &[Machine], recorder: &Recorder, retention_ms: u64) -> Result<bool, String> {
    let jumps = |machine: &Machine| {
        Vec::from_iter(machine.clock_jumps_ms.iter().map(|ms| ms.unsigned_abs()))
    };
    let is_wrong = |machine: &&Machine| jumps(machine).iter().sum::<u64>() > UNNOTICED_SKEW_MS;
    // Two wrong clocks can confirm each other.
    if machines.iter().filter(is_wrong).count() > 1 {
        return Ok(false);
    }
    let small = |machine| jumps(machine).into_iter().filter(|ms| *ms <= UNNOTICED_SKEW_MS).sum();
    let skew_ms: u64 = machines.iter().map(small).max().unwrap_or(0);
    let (name, mut has_deleted) = (partition(), false);
    recorder.edit(|history| {
        let deletions = Vec::from_iter(history.iter().filter_map(|op| match &op.action {
            Action::DeleteRecords { partition, before } if *partition == name => {
                Some((op.start / 1_000, *before))
            }
            _ => None,
        }));
        for op in history.iter().filter(|op| op.outcome == Outcome::Ok) {
            let Action::Produce(record) = &op.action else { continue };
            let Some(offset) = record.offset.filter(|_| record.partition == name) else { continue };
            let Some((gone_ms, _)) = deletions.iter().find(|(_, before)| offset < *before) else {
                continue;
            };
            let age_ms = gone_ms.saturating_sub(op.start / 1_000);
            if age_ms + skew_ms < retention_ms {
                return Err(format!(
                    "retention deleted a record early: {name}@{offset} at {gone_ms} ms, when it \
                     was {age_ms} of {retention_ms} ms old"
                ));
            }
            has_deleted = true;
        }
        Ok(has_deleted)
    })
}

/// Describes the newest record if it remains. A wrong clock may have dated its segment ahead.
pub fn remaining_record(machines: &[Machine], recorder: &Recorder) -> Option<String> {
    let newest = recorder.acknowledged_offsets(&partition()).into_iter().max()?;
    let has_right_clocks = machines.iter().all(|machine| machine.clock_jumps_ms.is_empty());
    (has_right_clocks && log_start(machines) <= newest)
        .then(|| format!("{}@{newest} remains at {} ms", partition(), now_ms()))
}
