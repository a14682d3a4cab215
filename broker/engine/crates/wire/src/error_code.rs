//! Kafka's error codes, with Headrace's own descriptions.

macro_rules! error_codes {
    ($($variant:ident = $code:literal, $name:literal, $retry:ident, $text:literal;)*) => {
        /// A Kafka protocol error code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(i16)]
        pub enum ErrorCode {
            $(#[doc = $text] $variant = $code,)*
        }

        impl ErrorCode {
            /// All codes in ascending order.
            pub const ALL: &'static [ErrorCode] = &[$(ErrorCode::$variant,)*];

            /// Returns Kafka's name for the code, such as `NOT_LEADER_OR_FOLLOWER`.
            pub fn name(self) -> &'static str {
                match self { $(ErrorCode::$variant => $name,)* }
            }

            /// Returns a description for error messages and logs.
            pub fn text(self) -> &'static str {
                match self { $(ErrorCode::$variant => $text,)* }
            }

            /// Returns whether Kafka's Java client treats the error as retriable.
            pub fn retriable(self) -> bool {
                match self { $(ErrorCode::$variant => error_codes!(@ $retry),)* }
            }
        }

        impl TryFrom<i16> for ErrorCode {
            type Error = i16;

            fn try_from(code: i16) -> Result<Self, i16> {
                match code { $($code => Ok(ErrorCode::$variant),)* _ => Err(code) }
            }
        }
    };
    (@ retry) => { true };
    (@ final) => { false };
}

error_codes! {
    UnknownServerError = -1, "UNKNOWN_SERVER_ERROR", final, "unexpected server error";
    None = 0, "NONE", final, "no error";
    OffsetOutOfRange = 1, "OFFSET_OUT_OF_RANGE", final, "the offset is out of range for the partition";
    CorruptMessage = 2, "CORRUPT_MESSAGE", retry, "the batch is corrupt, too large or in an invalid format";
    UnknownTopicOrPartition = 3, "UNKNOWN_TOPIC_OR_PARTITION", retry, "the topic or partition does not exist on this broker";
    InvalidFetchSize = 4, "INVALID_FETCH_SIZE", final, "the fetch size is invalid";
    LeaderNotAvailable = 5, "LEADER_NOT_AVAILABLE", retry, "the partition currently has no leader";
    NotLeaderOrFollower = 6, "NOT_LEADER_OR_FOLLOWER", retry, "this broker is not the leader of the partition";
    RequestTimedOut = 7, "REQUEST_TIMED_OUT", retry, "the request timed out";
    BrokerNotAvailable = 8, "BROKER_NOT_AVAILABLE", final, "the broker is unavailable";
    ReplicaNotAvailable = 9, "REPLICA_NOT_AVAILABLE", retry, "the replica is unavailable";
    MessageTooLarge = 10, "MESSAGE_TOO_LARGE", final, "the batch is larger than the topic allows";
    StaleControllerEpoch = 11, "STALE_CONTROLLER_EPOCH", final, "the controller epoch is stale";
    OffsetMetadataTooLarge = 12, "OFFSET_METADATA_TOO_LARGE", final, "the metadata of a committed offset is too long";
    NetworkException = 13, "NETWORK_EXCEPTION", retry, "the connection was closed before a response was received";
    CoordinatorLoadInProgress = 14, "COORDINATOR_LOAD_IN_PROGRESS", retry, "the coordinator is still loading its state";
    CoordinatorNotAvailable = 15, "COORDINATOR_NOT_AVAILABLE", retry, "the coordinator is unavailable";
    NotCoordinator = 16, "NOT_COORDINATOR", retry, "this broker is not the coordinator";
    InvalidTopicException = 17, "INVALID_TOPIC_EXCEPTION", final, "the topic name is invalid or the topic is not writable";
    RecordListTooLarge = 18, "RECORD_LIST_TOO_LARGE", final, "the records are larger than a segment";
    NotEnoughReplicas = 19, "NOT_ENOUGH_REPLICAS", retry, "not enough in-sync replicas to accept the write";
    NotEnoughReplicasAfterAppend = 20, "NOT_ENOUGH_REPLICAS_AFTER_APPEND", retry, "the records were written, but too few replicas are in sync";
    InvalidRequiredAcks = 21, "INVALID_REQUIRED_ACKS", final, "acks must be -1, 0 or 1";
    IllegalGeneration = 22, "ILLEGAL_GENERATION", final, "the group generation is not current";
    InconsistentGroupProtocol = 23, "INCONSISTENT_GROUP_PROTOCOL", final, "the member's protocol type or assignors are incompatible with the group";
    InvalidGroupId = 24, "INVALID_GROUP_ID", final, "the group ID is invalid";
    UnknownMemberId = 25, "UNKNOWN_MEMBER_ID", final, "the member ID is not known to the group";
    InvalidSessionTimeout = 26, "INVALID_SESSION_TIMEOUT", final, "the session timeout is outside the allowed range";
    RebalanceInProgress = 27, "REBALANCE_IN_PROGRESS", final, "the group is rebalancing: rejoin";
    InvalidCommitOffsetSize = 28, "INVALID_COMMIT_OFFSET_SIZE", final, "the committed offsets are too large to store";
    TopicAuthorizationFailed = 29, "TOPIC_AUTHORIZATION_FAILED", final, "topic authorization failed";
    GroupAuthorizationFailed = 30, "GROUP_AUTHORIZATION_FAILED", final, "group authorization failed";
    ClusterAuthorizationFailed = 31, "CLUSTER_AUTHORIZATION_FAILED", final, "cluster authorization failed";
    InvalidTimestamp = 32, "INVALID_TIMESTAMP", final, "the record timestamp is outside the allowed range";
    UnsupportedSaslMechanism = 33, "UNSUPPORTED_SASL_MECHANISM", final, "the SASL mechanism is not enabled on this broker";
    IllegalSaslState = 34, "ILLEGAL_SASL_STATE", final, "the request is invalid in the current SASL state";
    UnsupportedVersion = 35, "UNSUPPORTED_VERSION", final, "the broker does not support this version of the API";
    TopicAlreadyExists = 36, "TOPIC_ALREADY_EXISTS", final, "the topic already exists";
    InvalidPartitions = 37, "INVALID_PARTITIONS", final, "the number of partitions is invalid";
    InvalidReplicationFactor = 38, "INVALID_REPLICATION_FACTOR", final, "the replication factor is invalid or exceeds the number of brokers";
    InvalidReplicaAssignment = 39, "INVALID_REPLICA_ASSIGNMENT", final, "the replica assignment is invalid";
    InvalidConfig = 40, "INVALID_CONFIG", final, "the configuration is invalid";
    NotController = 41, "NOT_CONTROLLER", retry, "this broker is not the controller";
    InvalidRequest = 42, "INVALID_REQUEST", final, "the request is malformed or inconsistent";
    UnsupportedForMessageFormat = 43, "UNSUPPORTED_FOR_MESSAGE_FORMAT", final, "the record format does not support this request";
    PolicyViolation = 44, "POLICY_VIOLATION", final, "the request violates a cluster policy";
    OutOfOrderSequenceNumber = 45, "OUT_OF_ORDER_SEQUENCE_NUMBER", final, "the producer's sequence number is out of order";
    DuplicateSequenceNumber = 46, "DUPLICATE_SEQUENCE_NUMBER", final, "the producer's sequence number is a duplicate";
    InvalidProducerEpoch = 47, "INVALID_PRODUCER_EPOCH", final, "the producer epoch is stale";
    InvalidTxnState = 48, "INVALID_TXN_STATE", final, "the operation is invalid in the current transaction state";
    InvalidProducerIdMapping = 49, "INVALID_PRODUCER_ID_MAPPING", final, "the producer ID does not belong to the transactional ID";
    InvalidTransactionTimeout = 50, "INVALID_TRANSACTION_TIMEOUT", final, "the transaction timeout exceeds the broker's limit";
    ConcurrentTransactions = 51, "CONCURRENT_TRANSACTIONS", retry, "another operation on the transaction is in progress";
    TransactionCoordinatorFenced = 52, "TRANSACTION_COORDINATOR_FENCED", final, "the transaction coordinator was fenced by a newer one";
    TransactionalIdAuthorizationFailed = 53, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", final, "transactional ID authorization failed";
    SecurityDisabled = 54, "SECURITY_DISABLED", final, "security is not enabled";
    OperationNotAttempted = 55, "OPERATION_NOT_ATTEMPTED", final, "not attempted because another part of the request failed";
    KafkaStorageError = 56, "KAFKA_STORAGE_ERROR", retry, "disk error on the broker";
    LogDirNotFound = 57, "LOG_DIR_NOT_FOUND", final, "log directory not found";
    SaslAuthenticationFailed = 58, "SASL_AUTHENTICATION_FAILED", final, "authentication failed";
    UnknownProducerId = 59, "UNKNOWN_PRODUCER_ID", final, "the producer ID is not known to the broker";
    ReassignmentInProgress = 60, "REASSIGNMENT_IN_PROGRESS", final, "the partition is being reassigned";
    DelegationTokenAuthDisabled = 61, "DELEGATION_TOKEN_AUTH_DISABLED", final, "delegation tokens are not enabled";
    DelegationTokenNotFound = 62, "DELEGATION_TOKEN_NOT_FOUND", final, "delegation token not found";
    DelegationTokenOwnerMismatch = 63, "DELEGATION_TOKEN_OWNER_MISMATCH", final, "the delegation token belongs to another owner";
    DelegationTokenRequestNotAllowed = 64, "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED", final, "delegation token requests are not allowed on this connection";
    DelegationTokenAuthorizationFailed = 65, "DELEGATION_TOKEN_AUTHORIZATION_FAILED", final, "delegation token authorization failed";
    DelegationTokenExpired = 66, "DELEGATION_TOKEN_EXPIRED", final, "the delegation token has expired";
    InvalidPrincipalType = 67, "INVALID_PRINCIPAL_TYPE", final, "the principal's type is not supported";
    NonEmptyGroup = 68, "NON_EMPTY_GROUP", final, "the group still has members";
    GroupIdNotFound = 69, "GROUP_ID_NOT_FOUND", final, "the group does not exist";
    FetchSessionIdNotFound = 70, "FETCH_SESSION_ID_NOT_FOUND", retry, "fetch session not found";
    InvalidFetchSessionEpoch = 71, "INVALID_FETCH_SESSION_EPOCH", retry, "the fetch session's epoch is invalid";
    ListenerNotFound = 72, "LISTENER_NOT_FOUND", retry, "the leader has no matching listener";
    TopicDeletionDisabled = 73, "TOPIC_DELETION_DISABLED", final, "topic deletion is disabled";
    FencedLeaderEpoch = 74, "FENCED_LEADER_EPOCH", retry, "the leader epoch is older than the broker's";
    UnknownLeaderEpoch = 75, "UNKNOWN_LEADER_EPOCH", retry, "the leader epoch is newer than the broker's";
    UnsupportedCompressionType = 76, "UNSUPPORTED_COMPRESSION_TYPE", final, "the compression type is not supported for this request";
    StaleBrokerEpoch = 77, "STALE_BROKER_EPOCH", final, "the broker epoch is stale";
    OffsetNotAvailable = 78, "OFFSET_NOT_AVAILABLE", retry, "the new leader does not know its high watermark yet";
    MemberIdRequired = 79, "MEMBER_ID_REQUIRED", final, "rejoin with the member ID from the response";
    PreferredLeaderNotAvailable = 80, "PREFERRED_LEADER_NOT_AVAILABLE", retry, "the preferred leader is unavailable";
    GroupMaxSizeReached = 81, "GROUP_MAX_SIZE_REACHED", final, "the group has reached its maximum size";
    FencedInstanceId = 82, "FENCED_INSTANCE_ID", final, "fenced by another member with the same instance ID";
    EligibleLeadersNotAvailable = 83, "ELIGIBLE_LEADERS_NOT_AVAILABLE", retry, "no eligible leader is available";
    ElectionNotNeeded = 84, "ELECTION_NOT_NEEDED", retry, "no leader election is needed";
    NoReassignmentInProgress = 85, "NO_REASSIGNMENT_IN_PROGRESS", final, "no reassignment is in progress";
    GroupSubscribedToTopic = 86, "GROUP_SUBSCRIBED_TO_TOPIC", final, "the group is subscribed to the topic";
    InvalidRecord = 87, "INVALID_RECORD", final, "a record failed validation";
    UnstableOffsetCommit = 88, "UNSTABLE_OFFSET_COMMIT", retry, "the offsets have a pending transactional commit";
    ThrottlingQuotaExceeded = 89, "THROTTLING_QUOTA_EXCEEDED", retry, "the throttling quota was exceeded";
    ProducerFenced = 90, "PRODUCER_FENCED", final, "fenced by a newer producer with the same transactional ID";
    ResourceNotFound = 91, "RESOURCE_NOT_FOUND", final, "resource not found";
    DuplicateResource = 92, "DUPLICATE_RESOURCE", final, "the request refers to the same resource twice";
    UnacceptableCredential = 93, "UNACCEPTABLE_CREDENTIAL", final, "the credential is not acceptable";
    InconsistentVoterSet = 94, "INCONSISTENT_VOTER_SET", final, "sender and receiver disagree on the voters";
    InvalidUpdateVersion = 95, "INVALID_UPDATE_VERSION", final, "the feature level is invalid";
    FeatureUpdateFailed = 96, "FEATURE_UPDATE_FAILED", final, "the features could not be updated";
    PrincipalDeserializationFailure = 97, "PRINCIPAL_DESERIALIZATION_FAILURE", final, "the forwarded principal cannot be read";
    SnapshotNotFound = 98, "SNAPSHOT_NOT_FOUND", final, "snapshot not found";
    PositionOutOfRange = 99, "POSITION_OUT_OF_RANGE", final, "the position is outside the snapshot";
    UnknownTopicId = 100, "UNKNOWN_TOPIC_ID", retry, "the topic ID is not known to this broker";
    DuplicateBrokerRegistration = 101, "DUPLICATE_BROKER_REGISTRATION", final, "a broker with this ID is already registered";
    BrokerIdNotRegistered = 102, "BROKER_ID_NOT_REGISTERED", final, "no broker with this ID is registered";
    InconsistentTopicId = 103, "INCONSISTENT_TOPIC_ID", retry, "the topic ID does not match the topic name";
    InconsistentClusterId = 104, "INCONSISTENT_CLUSTER_ID", final, "the cluster ID does not match this cluster";
    TransactionalIdNotFound = 105, "TRANSACTIONAL_ID_NOT_FOUND", final, "transactional ID not found";
    FetchSessionTopicIdError = 106, "FETCH_SESSION_TOPIC_ID_ERROR", retry, "the fetch session mixes topic names and topic IDs";
    IneligibleReplica = 107, "INELIGIBLE_REPLICA", final, "the replica is not eligible to join the ISR";
    NewLeaderElected = 108, "NEW_LEADER_ELECTED", final, "the ISR change caused a new leader to be elected";
    OffsetMovedToTieredStorage = 109, "OFFSET_MOVED_TO_TIERED_STORAGE", final, "the offset has moved to tiered storage";
    FencedMemberEpoch = 110, "FENCED_MEMBER_EPOCH", final, "the member's epoch was fenced: rejoin";
    UnreleasedInstanceId = 111, "UNRELEASED_INSTANCE_ID", final, "another member still holds this instance ID";
    UnsupportedAssignor = 112, "UNSUPPORTED_ASSIGNOR", final, "the assignor is not supported by the group coordinator";
    StaleMemberEpoch = 113, "STALE_MEMBER_EPOCH", final, "the member epoch is stale";
    MismatchedEndpointType = 114, "MISMATCHED_ENDPOINT_TYPE", final, "the request was sent to the wrong endpoint type";
    UnsupportedEndpointType = 115, "UNSUPPORTED_ENDPOINT_TYPE", final, "the endpoint type is not supported";
    UnknownControllerId = 116, "UNKNOWN_CONTROLLER_ID", final, "unknown controller ID";
    UnknownSubscriptionId = 117, "UNKNOWN_SUBSCRIPTION_ID", final, "unknown telemetry subscription ID";
    TelemetryTooLarge = 118, "TELEMETRY_TOO_LARGE", final, "the telemetry payload is too large";
    InvalidRegistration = 119, "INVALID_REGISTRATION", final, "the controller rejected the broker registration";
    TransactionAbortable = 120, "TRANSACTION_ABORTABLE", final, "the transaction must be aborted";
    InvalidRecordState = 121, "INVALID_RECORD_STATE", final, "the operation is invalid in the record's current state";
    ShareSessionNotFound = 122, "SHARE_SESSION_NOT_FOUND", retry, "share session not found";
    InvalidShareSessionEpoch = 123, "INVALID_SHARE_SESSION_EPOCH", retry, "the share session's epoch is invalid";
    FencedStateEpoch = 124, "FENCED_STATE_EPOCH", final, "the share state epoch is stale";
    InvalidVoterKey = 125, "INVALID_VOTER_KEY", final, "the voter key does not match the receiving replica";
    DuplicateVoter = 126, "DUPLICATE_VOTER", final, "the node is already a voter";
    VoterNotFound = 127, "VOTER_NOT_FOUND", final, "the node is not a voter";
    InvalidRegularExpression = 128, "INVALID_REGULAR_EXPRESSION", final, "the regular expression is invalid";
    RebootstrapRequired = 129, "REBOOTSTRAP_REQUIRED", final, "the client must reconnect through its bootstrap servers";
    StreamsInvalidTopology = 130, "STREAMS_INVALID_TOPOLOGY", final, "the topology is invalid";
    StreamsInvalidTopologyEpoch = 131, "STREAMS_INVALID_TOPOLOGY_EPOCH", final, "the topology's epoch is invalid";
    StreamsTopologyFenced = 132, "STREAMS_TOPOLOGY_FENCED", final, "the topology epoch is stale";
    ShareSessionLimitReached = 133, "SHARE_SESSION_LIMIT_REACHED", retry, "the share session limit has been reached";
    GroupDeletionFailed = 134, "GROUP_DELETION_FAILED", final, "the group could not be deleted";
    StreamsTopologyDescriptionUpdateFailed = 135, "STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED", final, "the topology description could not be stored";
    ControllerIdNotRegistered = 136, "CONTROLLER_ID_NOT_REGISTERED", final, "the controller ID is not registered";
}

impl ErrorCode {
    /// Returns the wire value.
    pub const fn code(self) -> i16 {
        self as i16
    }

    pub fn is_ok(self) -> bool {
        self == ErrorCode::None
    }
}

impl From<ErrorCode> for i16 {
    fn from(code: ErrorCode) -> i16 {
        code.code()
    }
}

impl std::fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.name(), self.text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_contiguous_and_round_trip() {
        for (index, &code) in ErrorCode::ALL.iter().enumerate() {
            assert_eq!(usize::try_from(code.code() + 1), Ok(index));
            assert_eq!(ErrorCode::try_from(code.code()), Ok(code));
        }
        assert_eq!(ErrorCode::try_from(137), Err(137));
    }

    #[test]
    fn leadership_errors_are_retriable() {
        assert!(ErrorCode::NotLeaderOrFollower.retriable());
        assert!(!ErrorCode::OutOfOrderSequenceNumber.retriable());
        assert_eq!(ErrorCode::NotLeaderOrFollower.name(), "NOT_LEADER_OR_FOLLOWER");
    }
}
