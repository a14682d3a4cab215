//! Remembers the topics that clients have asked to create automatically, while that is disabled.
//!
//! Apache Kafka creates them by default, and the protocol cannot tell a client why this cluster
//! does not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::controller::health::MissingTopic;
use crate::image::{Image, NodeId};

/// This also limits the log to as many lines in `KEEP_MS`.
const MAX_TOPICS: usize = 32;
const MAX_CLIENT_ID_CHARS: usize = 100;
/// Clients repeat the request every five minutes by default.
const KEEP_MS: i64 = 900_000;

#[derive(Default)]
pub(crate) struct MissingTopics {
    /// The latest client ID and the monotonic time of its request, by topic.
    local: Mutex<BTreeMap<String, (String, i64)>>,
    /// The peers that report having any.
    peers: Mutex<BTreeSet<NodeId>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl MissingTopics {
    pub fn record(&self, topic: &str, client_id: &str, now_ms: i64) {
        let mut local = lock(&self.local);
        if local.len() >= MAX_TOPICS && !local.contains_key(topic) {
            return;
        }
        let client_id: String = client_id.chars().take(MAX_CLIENT_ID_CHARS).collect();
        if local.insert(topic.to_owned(), (client_id.clone(), now_ms)).is_none() {
            tracing::warn!(
                topic,
                client_id,
                "a client uses a topic that does not exist; create it, or set \
                 auto.create.topics.enable=true"
            );
        }
    }

    /// Returns this node's topics, and forgets those that exist or are no longer requested.
    pub fn local(&self, image: &Image, now_ms: i64) -> Vec<MissingTopic> {
        let mut local = lock(&self.local);
        local.retain(|topic, (_, at_ms)| now_ms - *at_ms < KEEP_MS && image.topic(topic).is_none());
        let describe = |(topic, (client_id, _)): (&String, &(String, i64))| MissingTopic {
            topic: topic.clone(),
            client_id: client_id.clone(),
        };
        local.iter().map(describe).collect()
    }

    pub fn set_peer(&self, node: NodeId, has_any: bool) {
        match has_any {
            true => lock(&self.peers).insert(node),
            false => lock(&self.peers).remove(&node),
        };
    }

    pub fn peers(&self) -> Vec<NodeId> {
        lock(&self.peers).iter().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_bounded_and_expires() {
        let (missing, image) = (MissingTopics::default(), Image::default());
        (0..1_000).for_each(|n| missing.record(&format!("t{n}"), &"c".repeat(30_000), 0));
        missing.record("t0", "renewed", 1);
        let topics = missing.local(&image, 1);
        assert_eq!((topics.len(), topics[1].client_id.len()), (MAX_TOPICS, MAX_CLIENT_ID_CHARS));
        let renewed = MissingTopic { topic: "t0".into(), client_id: "renewed".into() };
        assert_eq!(missing.local(&image, KEEP_MS), [renewed]);
    }
}
