//! Authorization: Apache Kafka's operations and resources, and ACL evaluation.
//!
//! [`Access`] holds the current ACLs. Each session checks them in
//! [`Session::authorize`](crate::session::Session::authorize) and caches the results in a
//! [`DecisionCache`].

pub mod acl_text;
mod authorizer;
mod decision_cache;
mod denials;
mod principal_mapping;
mod topic_filter;

use std::sync::Arc;

use arc_swap::ArcSwap;
use headrace_cluster::controller::access::{REGISTRY, SUBJECT};
use headrace_cluster::Node;
use headrace_wire::ErrorCode;

use crate::audit::Audit;

pub use authorizer::{Authorizer, Decision, Requester};
pub(crate) use decision_cache::DecisionCache;
pub(crate) use principal_mapping::PrincipalMapper;
pub(crate) use topic_filter::DescribableTopics;

/// An operation on a resource. The discriminants are Kafka's `AclOperation` codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Operation {
    /// Fetch records or join a group.
    Read = 3,
    /// Produce records.
    Write = 4,
    Create = 5,
    Delete = 6,
    /// For example, add partitions.
    Alter = 7,
    Describe = 8,
    /// Act as a broker.
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    /// Obtain a producer ID.
    IdempotentWrite = 12,
    /// Create delegation tokens for a user.
    CreateTokens = 13,
    /// Describe a user's delegation tokens.
    DescribeTokens = 14,
    /// Prepare a transaction that an external coordinator completes (KIP-939).
    TwoPhaseCommit = 15,
}

/// The target of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    Group(&'a str),
    Cluster,
    TransactionalId(&'a str),
    /// Identified by token ID.
    DelegationToken(&'a str),
    /// The owner of delegation tokens, for example `User:ann`.
    User(&'a str),
    /// A schema registry subject.
    Subject(&'a str),
    /// The schema registry's global settings.
    Registry,
}

impl<'a> Resource<'a> {
    pub(crate) fn type_and_name(self) -> (&'static str, &'a str) {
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

    /// Returns the ACL resource type code and the name that ACL patterns are matched against.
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

    pub(crate) fn denial_code(self) -> ErrorCode {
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

    /// Returns the operations that apply to this resource type.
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

/// This node's current authorizer and audit log.
pub struct Access {
    node: Node,
    pub(crate) audit: Audit,
    authorizer: ArcSwap<Authorizer>,
    denials: denials::Denials,
}

impl Access {
    pub(crate) fn new(node: Node, audit: Audit) -> Self {
        let authorizer = ArcSwap::from_pointee(Authorizer::from_image(&node.image()));
        Access { node, audit, authorizer, denials: denials::Denials::default() }
    }

    /// Returns the authorizer for the latest metadata image. An ACL change therefore applies to the
    /// next request on every open connection.
    pub fn authorizer(&self) -> Arc<Authorizer> {
        let (image, authorizer) = (self.node.image(), self.authorizer.load_full());
        if authorizer.is_current(&image) {
            return authorizer;
        }
        let updated = Arc::new(authorizer.updated(&image));
        self.authorizer.store(Arc::clone(&updated));
        updated
    }
}
