//! Restricts pattern subscriptions to the topics that each member may describe.
//!
//! A pattern resolves to the topics that at least one subscriber may describe, and that set is
//! persisted. Filters are not persisted: each heartbeat supplies the member's current filter before
//! any partition is assigned to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::ConsumerGroup;
use crate::topics::TopicFilter;

/// The filter of each pattern subscriber's latest heartbeat; `None` allows every topic.
#[derive(Clone, Debug, Default)]
pub(super) struct MemberFilters(BTreeMap<String, Option<Arc<dyn TopicFilter>>>);

impl MemberFilters {
    /// Whether the member may describe the topic. Unknown until its first heartbeat at this node.
    pub(super) fn allows(&self, member: &str, topic: &str) -> Option<bool> {
        let filter = self.0.get(member)?;
        Some(filter.as_ref().is_none_or(|filter| filter.allows(topic)))
    }
}

impl ConsumerGroup {
    /// Stores a member's filter. Returns whether that changes which of the already resolved topics
    /// it may describe.
    pub(super) fn update_filter(&mut self, id: &str, filter: Option<Arc<dyn TopicFilter>>) -> bool {
        let members = &self.state.members;
        let pattern = members.get(id).map_or("", |member| &member.profile.regex);
        let version = |filter: &Option<Arc<dyn TopicFilter>>| filter.as_ref().map(|f| f.version());
        if pattern.is_empty() || self.local.filters.0.get(id).map(version) == Some(version(&filter))
        {
            return false;
        }
        let resolved = self.state.protocol.regexes.get(pattern);
        let changed = resolved.into_iter().flat_map(|resolved| &resolved.topics).any(|topic| {
            let allowed = filter.as_ref().is_none_or(|filter| filter.allows(topic));
            allowed != self.local.filters.allows(id, topic).unwrap_or(true)
        });
        self.local.filters.0.retain(|id, _| members.contains_key(id));
        self.local.filters.0.insert(id.to_owned(), filter);
        self.local.stale = true;
        changed
    }
}
