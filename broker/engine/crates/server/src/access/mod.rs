//! Who may do what: Apache Kafka's operations and resources, and the rules that decide.
//!
//! [`Access`] holds what the cluster says at the moment; a session asks it through
//! [`Session::authorize`](crate::session::Session::authorize) and remembers the answers in its
//! [`Verdicts`].

pub mod acl_text;
mod denials;
mod names;
mod rules;
mod topic_filter;
mod verdicts;

use std::sync::Arc;

use arc_swap::ArcSwap;
use headrace_cluster::controller::access::{REGISTRY, SUBJECT};
use headrace_cluster::Node;
use headrace_wire::ErrorCode;

use crate::audit::Audit;

pub(crate) use names::Names;
pub use rules::{Decision, Rules, Who};
pub(crate) use topic_filter::DescribableTopics;
pub(crate) use verdicts::Verdicts;

/// What a request wants to do with a resource; the numbers are Kafka's `AclOperation` codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Operation {
    /// Fetch records, use a group.
    Read = 3,
    /// Produce records.
    Write = 4,
    /// Create a topic.
    Create = 5,
    /// Delete a topic or a group.
    Delete = 6,
    /// Add partitions.
    Alter = 7,
    /// See that it exists.
    Describe = 8,
    /// Act as a broker.
    ClusterAction = 9,
    /// See its configuration.
    DescribeConfigs = 10,
    /// Change its configuration.
    AlterConfigs = 11,
    /// Get a producer id.
    IdempotentWrite = 12,
    /// Get delegation tokens for this user.
    CreateTokens = 13,
    /// See this user's delegation tokens.
    DescribeTokens = 14,
    /// Prepare a transaction that an outside coordinator ends (KIP-939).
    TwoPhaseCommit = 15,
}

/// What an operation is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// A topic by name.
    Topic(&'a str),
    /// A consumer group by id.
    Group(&'a str),
    /// The cluster.
    Cluster,
    /// A transactional id.
    TransactionalId(&'a str),
    /// A delegation token by its id.
    DelegationToken(&'a str),
    /// A user (`User:ann`), for whom tokens are asked.
    User(&'a str),
    /// A subject of the schema registry.
    Subject(&'a str),
    /// What counts for all of the schema registry.
    Registry,
}

impl<'a> Resource<'a> {
    /// The type in words, and the name.
    pub(crate) fn in_words(self) -> (&'static str, &'a str) {
        let kind = match self {
            Resource::Topic(_) => "topic",
            Resource::Group(_) => "group",
            Resource::Cluster => "cluster",
            Resource::TransactionalId(_) => "transactional_id",
            Resource::DelegationToken(_) => "delegation_token",
            Resource::User(_) => "user",
            Resource::Subject(_) => "subject",
            Resource::Registry => "registry",
        };
        (kind, self.pattern().1)
    }

    /// The number of the resource's type in a rule, and the name that patterns are held against.
    pub(crate) fn pattern(self) -> (i8, &'a str) {
        match self {
            Resource::Topic(name) => (2, name),
            Resource::Group(name) => (3, name),
            Resource::Cluster => (4, "kafka-cluster"),
            Resource::TransactionalId(name) => (5, name),
            Resource::DelegationToken(id) => (6, id),
            Resource::User(name) => (7, name),
            Resource::Subject(name) => (SUBJECT, name),
            Resource::Registry => (REGISTRY, "registry"),
        }
    }

    pub(crate) fn refusal(self) -> ErrorCode {
        match self {
            Resource::Topic(_) => ErrorCode::TopicAuthorizationFailed,
            Resource::Group(_) => ErrorCode::GroupAuthorizationFailed,
            Resource::Cluster | Resource::Subject(_) | Resource::Registry => {
                ErrorCode::ClusterAuthorizationFailed
            }
            Resource::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
            Resource::DelegationToken(_) | Resource::User(_) => {
                ErrorCode::DelegationTokenAuthorizationFailed
            }
        }
    }

    /// What can be done with it at all.
    pub(crate) fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Resource::Topic(_) => {
                &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
            }
            Resource::Group(_) => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Resource::Cluster => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
            Resource::TransactionalId(_) => &[Write, Describe, TwoPhaseCommit],
            Resource::DelegationToken(_) => &[Describe],
            Resource::User(_) => &[CreateTokens, DescribeTokens],
            Resource::Subject(_) | Resource::Registry => {
                &[Read, Write, Delete, Describe, DescribeConfigs, AlterConfigs]
            }
        }
    }
}

/// The rules in force on this node.
pub struct Access {
    node: Node,
    pub(crate) audit: Audit,
    rules: ArcSwap<Rules>,
    denials: denials::Denials,
}

impl Access {
    pub(crate) fn new(node: Node, audit: Audit) -> Self {
        let rules = ArcSwap::from_pointee(Rules::of(&node.image()));
        Access { node, audit, rules, denials: denials::Denials::default() }
    }

    /// What the cluster's metadata says as this node knows it now: a change counts for the next
    /// question on every open connection.
    pub fn rules(&self) -> Arc<Rules> {
        let (image, rules) = (self.node.image(), self.rules.load_full());
        if rules.is_of(&image) {
            return rules;
        }
        let newer = Arc::new(rules.next(&image));
        self.rules.store(Arc::clone(&newer));
        newer
    }
}
