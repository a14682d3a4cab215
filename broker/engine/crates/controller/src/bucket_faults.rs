//! What is known to be wrong with the cluster's bucket. It is part of the metadata, so that it
//! survives restarts and leader changes.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Bounds the metadata if a whole bucket fails. Leaders still know their other faults.
const FAULTS_MAX: usize = 1_000;
/// Stands for the objects that belong to no partition.
pub const CLUSTER: Subject = (Uuid::nil(), 0);

/// A topic ID and a partition.
pub type Subject = (Uuid, i32);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BucketFault {
    /// The bounds of the missing or corrupt objects whose records are no longer local.
    pub lost: Option<(i64, i64)>,
    /// The first offset of such objects whose records are still local.
    pub upload_again_from: Option<i64>,
    /// Offsets that could not be read. A listing does not show whether they are repaired.
    pub unreadable: Vec<i64>,
    pub sweep_error: Option<String>,
}

impl BucketFault {
    pub fn loss(&self) -> Option<String> {
        self.lost.map(|(start, end)| {
            format!(
                "objects between offsets {start} and {end} are missing from the bucket or corrupt; \
                 put them back, or delete the records below offset {end}"
            )
        })
    }

    /// Returns the most serious problem.
    pub fn describe(&self) -> Option<String> {
        let repair = self.upload_again_from.map(|offset| {
            format!("the bucket lacks offset {offset}, until the partition is uploaded again")
        });
        let sweep = self.sweep_error.as_ref().map(|error| format!("a sweep failed: {error}"));
        self.loss().or(repair).or(sweep)
    }
}

/// Sorted by subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketFaults(Vec<(Subject, BucketFault)>);

impl BucketFaults {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &(Subject, BucketFault)> {
        self.0.iter()
    }

    fn position(&self, subject: Subject) -> Result<usize, usize> {
        self.0.binary_search_by_key(&subject, |(subject, _)| *subject)
    }

    /// Returns the default if nothing is wrong.
    pub fn get(&self, subject: Subject) -> BucketFault {
        self.position(subject).map(|index| self.0[index].1.clone()).unwrap_or_default()
    }

    /// Returns whether [`Self::set`] would store a fault. Half of the room is kept for losses.
    pub fn has_room(&self, subject: Subject, fault: &BucketFault) -> bool {
        let limit = if fault.lost.is_some() { FAULTS_MAX } else { FAULTS_MAX / 2 };
        self.0.len() < limit || self.position(subject).is_ok()
    }

    pub(crate) fn set(&mut self, subject: Subject, fault: BucketFault) {
        let is_stored = fault != BucketFault::default() && self.has_room(subject, &fault);
        let index = self.position(subject).inspect(|&index| drop(self.0.remove(index)));
        if is_stored {
            self.0.insert(index.unwrap_or_else(|index| index), (subject, fault));
        }
    }

    pub(crate) fn retain_topics(&mut self, exists: impl Fn(Uuid) -> bool) {
        self.0.retain(|(subject, _)| *subject == CLUSTER || exists(subject.0));
    }
}
