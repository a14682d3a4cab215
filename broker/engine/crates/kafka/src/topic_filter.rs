//! A principal's DESCRIBE permissions on topics, for the group coordinator.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::sync::Arc;

use headrace_access::{Authorizer, Operation, Requester, Resource};
use headrace_groups::TopicFilter;

/// The topics that a principal may describe under one version of the ACLs.
pub(crate) struct DescribableTopics {
    pub authorizer: Arc<Authorizer>,
    pub principal: Arc<str>,
    pub groups: Vec<String>,
    pub host: IpAddr,
}

impl TopicFilter for DescribableTopics {
    fn allows(&self, topic: &str) -> bool {
        let requester =
            Requester { principal: &self.principal, groups: &self.groups, host: self.host };
        self.authorizer.decide(requester, Operation::Describe, Resource::Topic(topic)).allows()
    }

    fn version(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.authorizer.version(), &self.principal, &self.groups, self.host).hash(&mut hasher);
        hasher.finish()
    }
}

impl std::fmt::Debug for DescribableTopics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "topics that {} may describe", self.principal)
    }
}
