//! Starts a recreated topic above the leader epochs of its predecessor.
//!
//! librdkafka ignores metadata with a lower epoch than it has seen, even for a new topic ID. Only
//! the controller's leader remembers those epochs, and only for recent deletions.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use headrace_raft::TERMS_PER_RECOVERY;

use crate::controller::command::{NewTopic, StorageCommand, TopicRef};
use crate::image::{Image, ReplicaGroupId};
use crate::ControllerCommand;

const MAX_TOPICS: usize = 1024;
/// A topic must not use up the terms before the first forced recovery.
const MAX_INITIAL_TERM: u64 = TERMS_PER_RECOVERY / 10;

/// The names of deleted topics with their highest epochs, oldest first.
#[derive(Default)]
pub(crate) struct DeletedTopics(Mutex<VecDeque<(Arc<str>, u64)>>);

impl DeletedTopics {
    /// Remembers the topics that `command` deletes, and sets the initial term of those it creates.
    pub fn prepare(
        &self,
        command: &mut ControllerCommand,
        image: &Image,
        last_epoch: impl Fn(ReplicaGroupId) -> Option<i32>,
    ) {
        let mut deleted = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match command {
            ControllerCommand::DeleteTopics { topics } => {
                let find = |topic: &TopicRef| match topic {
                    TopicRef::Name(name) => image.topic(name),
                    TopicRef::Id(id) => image.topic_by_id(*id),
                };
                for topic in topics.iter().filter_map(find) {
                    let epochs = topic.partitions.iter().filter_map(|p| last_epoch(p.group));
                    let epoch = epochs.max().map_or(0, |epoch| epoch.unsigned_abs().into());
                    deleted.push_back((topic.name.clone(), epoch));
                }
                let excess = deleted.len().saturating_sub(MAX_TOPICS);
                deleted.drain(..excess);
            }
            ControllerCommand::CreateTopics { topics, .. } => {
                topics.iter_mut().for_each(|topic| set_initial_term(topic, &deleted));
            }
            ControllerCommand::Storage(StorageCommand::RestoreTopics { topics, .. }) => {
                topics.iter_mut().for_each(|new| set_initial_term(&mut new.topic, &deleted));
            }
            _ => {}
        }
    }
}

fn set_initial_term(topic: &mut NewTopic, deleted: &VecDeque<(Arc<str>, u64)>) {
    let last = deleted.iter().rfind(|(name, _)| **name == *topic.name);
    topic.initial_term = last.map(|&(_, epoch)| epoch).filter(|&term| term < MAX_INITIAL_TERM);
}
