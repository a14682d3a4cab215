//! Errors that cross the bridge: a code, a message and the setting at fault.
//!
//! `headrace/errors.py` maps each code to an exception; a test compares the two lists.

use std::io;

use headrace_cluster::controller::ErrorCode;
use headrace_cluster::identity::IdentityError;
use headrace_cluster::{ControllerError, PartitionError, StartError};
use headrace_server::ServerError;
use serde::Serialize;

macro_rules! codes {
    ($($name:ident = $text:literal: $doc:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
        pub enum Code {
            $(#[doc = $doc] #[serde(rename = $text)] $name,)*
        }

        impl Code {
            pub const ALL: &'static [Code] = &[$(Code::$name,)*];

            /// Returns the code as Python sees it.
            pub fn name(self) -> &'static str {
                match self {
                    $(Code::$name => $text,)*
                }
            }
        }
    };
}

codes! {
    ConfigInvalid = "config_invalid": "A setting is invalid.";
    OtherCluster = "other_cluster": "The data directory belongs to another cluster.";
    OtherNode = "other_node": "The data directory belongs to another node.";
    Decommissioned = "decommissioned": "The node was removed from its cluster.";
    AddressInUse = "address_in_use": "A port is in use, or an address is not local.";
    DataDirInUse = "data_folder_in_use": "Another process has locked the data directory.";
    DataDirCorrupt = "data_folder_damaged": "The data directory is corrupt.";
    DataDirNewer = "data_folder_newer": "A newer release wrote the data directory.";
    Storage = "storage": "The disk failed.";
    InvalidArgument = "invalid_argument": "The request is invalid.";
    UnknownOperation = "unknown_operation": "The operation does not exist.";
    NotFound = "not_found": "The resource does not exist.";
    AlreadyExists = "already_exists": "The resource already exists.";
    Refused = "refused": "The request conflicts with the state of the cluster.";
    NotReady = "not_ready": "The node has not joined its cluster yet.";
    NoLeader = "no_leader": "The replica group has no leader.";
    Busy = "busy": "Too many requests are in flight.";
    Unavailable = "unavailable": "A bucket or partition is unavailable; a retry may succeed.";
    ShuttingDown = "shutting_down": "The node is stopping.";
    TimedOut = "timed_out": "The request timed out, but may still take effect.";
    Internal = "internal": "A bug.";
}

#[derive(Clone, Debug, Serialize)]
pub struct Failure {
    pub code: Code,
    pub message: String,
    /// The headrace.yaml property at fault, or empty.
    pub setting: &'static str,
}

impl Failure {
    pub fn new(code: Code, message: impl Into<String>) -> Failure {
        Failure { code, message: message.into(), setting: "" }
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// Maps a field of the engine's configuration to its name in headrace.yaml.
fn yaml_name(field: &'static str) -> &'static str {
    match field {
        "data_dir" => "data_directory",
        "seeds" => "seed_servers",
        "rpc_listen" => "rpc_server",
        "rpc_advertised" => "advertised_rpc_api",
        "election_timeout_ms" => "raft_election_timeout_ms",
        "heartbeat_ms" => "raft_heartbeat_interval_ms",
        other => other,
    }
}

fn bind_code(source: &io::Error) -> Code {
    match source.kind() {
        io::ErrorKind::AddrInUse | io::ErrorKind::AddrNotAvailable => Code::AddressInUse,
        _ => Code::ConfigInvalid,
    }
}

impl From<StartError> for Failure {
    fn from(error: StartError) -> Failure {
        Failure::from(&error)
    }
}

impl From<&StartError> for Failure {
    fn from(error: &StartError) -> Failure {
        let code = match error {
            StartError::Config { .. } => Code::ConfigInvalid,
            StartError::Identity(inner) => match inner {
                IdentityError::Io { .. } => Code::Storage,
                IdentityError::Damaged { .. } => Code::DataDirCorrupt,
                IdentityError::Newer { .. } => Code::DataDirNewer,
                IdentityError::OtherCluster { .. } => Code::OtherCluster,
                IdentityError::OtherNode { .. } => Code::OtherNode,
                IdentityError::Decommissioned => Code::Decommissioned,
                IdentityError::Duplicate { .. } | IdentityError::Refused => Code::DataDirInUse,
            },
            StartError::Locked { .. } => Code::DataDirInUse,
            StartError::Bind { source, .. } => bind_code(source),
            StartError::Storage { .. } => Code::DataDirCorrupt,
            StartError::Io { .. } => Code::Storage,
        };
        Failure { code, message: error.to_string(), setting: yaml_name(error.setting()) }
    }
}

impl From<ServerError> for Failure {
    fn from(error: ServerError) -> Failure {
        let code = match &error {
            ServerError::Config(_) => Code::ConfigInvalid,
            ServerError::Bind(_) => Code::AddressInUse,
        };
        Failure { code, message: error.to_string(), setting: error.setting() }
    }
}

/// Maps the controller's Kafka error code to a bridge code.
fn bridge_code(code: ErrorCode) -> Code {
    match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::UNKNOWN_TOPIC_ID
        | ErrorCode::RESOURCE_NOT_FOUND
        | ErrorCode::BROKER_ID_NOT_REGISTERED => Code::NotFound,
        ErrorCode::TOPIC_ALREADY_EXISTS => Code::AlreadyExists,
        ErrorCode::POLICY_VIOLATION
        | ErrorCode::TOPIC_DELETION_DISABLED
        | ErrorCode::DUPLICATE_BROKER_REGISTRATION
        | ErrorCode::INCONSISTENT_CLUSTER_ID => Code::Refused,
        ErrorCode::UNKNOWN_SERVER_ERROR => Code::Internal,
        _ => Code::InvalidArgument,
    }
}

impl From<headrace_cluster::controller::ControllerError> for Failure {
    fn from(error: headrace_cluster::controller::ControllerError) -> Failure {
        Failure::new(bridge_code(error.code), error.message)
    }
}

impl From<ControllerError> for Failure {
    fn from(error: ControllerError) -> Failure {
        match error {
            ControllerError::Rejected(inner) => inner.into(),
            ControllerError::NoLeader => Failure::new(Code::NoLeader, error.to_string()),
            ControllerError::TimedOut => Failure::new(Code::TimedOut, error.to_string()),
            ControllerError::ShuttingDown => Failure::new(Code::ShuttingDown, error.to_string()),
        }
    }
}

impl From<PartitionError> for Failure {
    fn from(error: PartitionError) -> Failure {
        let code = match &error {
            PartitionError::NotLeader { .. } => Code::NoLeader,
            PartitionError::TimedOut => Code::TimedOut,
            PartitionError::Fenced(_) | PartitionError::Storage(_) | PartitionError::DiskFull => {
                Code::Storage
            }
            PartitionError::Overloaded => Code::Busy,
            PartitionError::ShuttingDown => Code::ShuttingDown,
            PartitionError::NotEnoughReplicas | PartitionError::NotEnoughReplicasAfterAppend => {
                Code::Refused
            }
            _ => Code::InvalidArgument,
        };
        Failure::new(code, error.to_string())
    }
}
