//! Apache Kafka's ACL operations and resources.

use headrace_cluster::controller::access::{REGISTRY, SUBJECT};
use headrace_wire::ErrorCode;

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
    #[inline]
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

    pub fn denial_code(self) -> ErrorCode {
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
    pub fn operations(self) -> &'static [Operation] {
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
