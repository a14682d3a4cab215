//! The plan of a run: its nodes, clients, operations and faults, as data.
//!
//! Times count from the start of the faults. Removing operations or faults from a plan keeps it
//! within the fault model.

use std::collections::BTreeMap;
use std::str::FromStr;

use headrace_cluster::controller::links::Transition;
use headrace_cluster::controller::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use headrace_cluster::controller::properties::Scope;
use headrace_cluster::controller::FEATURE_LEVEL_MAX;
use headrace_sim_runtime::network::Host;
use serde::{Deserialize, Serialize};

/// Written by all producers and consumed by the groups.
pub const EVENTS: &str = "events";
/// Compacted.
pub const TABLE: &str = "table";
/// Validates schema IDs, so that some appends wait for the registry. Only it has retention limits.
pub const VALIDATED: &str = "validated";
/// Shows when a majority accepts writes.
pub const PROBE: &str = "probe";
/// Deleted and recreated by the client `topic-churn`.
pub const SCRATCH: &str = "scratch";

/// Their defaults are far longer than a run.
const BUCKET_PROPERTIES: [&str; 3] =
    ["remote.upload.interval.ms", "remote.delete.delay.ms", "remote.deleted.topic.retention.ms"];
/// Each operation needs a host, of which there are 256.
const MAX_OPERATIONS: usize = 100;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// What a saved plan guards against.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// The goals that some run of a saved plan must reach, or it no longer tests its case.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reaches: Vec<String>,
    /// Determines the scheduling, the latencies and the clients' choices.
    pub seed: u64,
    pub scenario: Scenario,
    pub step_ms: u32,
    /// How long the clients run, unless a fault lasts longer.
    pub duration_ms: u64,
    pub nodes: Vec<Node>,
    /// It can lose any data, and the next node can lose what a third one has.
    pub unlucky_node: Host,
    /// Cluster properties.
    pub properties: BTreeMap<String, u64>,
    /// The number of partitions by topic.
    pub topics: BTreeMap<String, i32>,
    /// When the cluster gets a bucket and starts tiering.
    pub bucket_at_ms: Option<u64>,
    /// Whether replicas are compared during the faults, which holds back tombstones.
    pub verifies: bool,
    pub clients: Vec<String>,
    pub operations: Vec<Operation>,
    pub faults: Vec<Fault>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epilogue: Option<Epilogue>,
}

/// What happens once the cluster has recovered from the faults, while the clients still run.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", deny_unknown_fields)]
pub enum Epilogue {
    /// A copy of a running node starts on another host.
    Clone { node: Host, keeps_address: bool },
    /// Two of three nodes are given up, the third is recovered, and the two return.
    LoseMajority { returns_apart: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Scenario {
    Cluster,
    Migration,
    /// The clusters cannot reach each other between the two times of `outage_ms`.
    Failback {
        takeover: Transition,
        takeover_at_ms: u64,
        outage_ms: (u64, u64),
    },
}

/// The settings that vary. The fields after `disk_latency_ms` are those of `NodeConfig`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Node {
    pub rack: Option<usize>,
    /// The longest time that a job takes on the healthy disk.
    pub disk_latency_ms: u64,
    pub shards: usize,
    pub write_once_bytes: u64,
    pub tail_cache_bytes: usize,
    pub storage_cache_bytes: usize,
    pub rpc_data_connections: usize,
    pub replication_buffer_bytes: usize,
    pub background_min_bytes_per_second: u64,
    pub states_interval_ms: i64,
}

/// What an operator does while the faults are injected.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", deny_unknown_fields)]
pub enum Operation {
    /// Sent once. Without replicas, it cancels the partition's reassignment.
    Reassign { at_ms: u64, topic: String, partition: i32, replicas: Option<Vec<Host>> },
    /// Repeated until it succeeds.
    Configure { at_ms: u64, topic: String, key: String, value: String },
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    pub at_ms: u64,
    /// From `at_ms` on, the fault waits for an event and for its nth occurrence, counting from 1.
    /// An occurrence counts only for the oldest fault that waits for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on: Option<(Event, u32)>,
    pub kind: Kind,
    pub node: Host,
    /// A later fault that stops the same node replaces the time of its restart.
    pub duration_ms: u64,
    /// Determines the details, such as the other node or the damaged file.
    pub seed: u32,
}

/// A moment that timers rarely hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    LeaderElected,
    MembershipProposed,
    /// Recovery has made a decision.
    DamageDecided,
    NodeStarted,
    /// A file that records damage, a truncation or a lost log was created or removed.
    MarkerWritten,
    /// Retention, compaction, repair or a truncation has removed or replaced a segment.
    SegmentRemoved,
}

impl Event {
    pub const ALL: [Event; 6] = [
        Event::LeaderElected,
        Event::MembershipProposed,
        Event::DamageDecided,
        Event::NodeStarted,
        Event::MarkerWritten,
        Event::SegmentRemoved,
    ];

    /// Names the goal that a fault fires on this event.
    pub fn goal(self) -> String {
        format!("a fault on {self:?}")
    }

    /// Whether a fault waits for this event on its own node, and not on any.
    pub fn is_local(self) -> bool {
        matches!(self, Event::NodeStarted | Event::MarkerWritten | Event::SegmentRemoved)
    }
}

/// Declares `Kind` and `Kind::ALL` from one list.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Kind {
            $($(#[$doc])* $kind,)*
        }

        impl Kind {
            pub const ALL: &[Kind] = &[$(Kind::$kind),*];
        }
    };
}

kinds! {
    /// Drops packets from the node to another.
    CutOneWay,
    /// Separates two nodes that both still reach the others.
    CutPair,
    /// Separates a node from all nodes, but not from clients.
    Isolate,
    /// Separates the node's rack from the others.
    IsolateRack,
    CutClient,
    StallConnections,
    /// Holds requests between all nodes until their senders have given up, and then delivers them.
    StallRequests,
    /// Limits the bandwidth between a node and all others.
    SlowLinks,
    Pause,
    ClockJump,
    Restart,
    Kill,
    KillEverywhere,
    /// Stops a node for long enough that the others take over its replicas.
    LongOutage,
    /// Restarts a node whose disk is slow, so that its shards run long before its replicas open.
    SlowStart,
    /// Cuts the power between two disk operations.
    PowerLoss,
    /// Cuts the power of the node's rack.
    LoseRack,
    PowerLossEverywhere,
    FullDisk,
    SlowDisk,
    DiskError,
    /// Reads of one file, or of all files, fail for a while.
    ReadError,
    /// Kills a node, whose reads start to fail while it replays its logs.
    ReadErrorAtStart,
    LoseJournal,
    /// Flips bits or zeroes sectors under a running node.
    BitRot,
    /// Stops a node, and corrupts, cuts or removes some of its files.
    DamageFiles,
    /// Empties a node's data directory, so that it rejoins under a new ID.
    ReplaceDisk,
    /// Takes a snapshot of a node's disk, and restores it at the end if the others have caught up.
    RestoreSnapshot,
    /// Corrupts those segments of the second node whose records a third one has.
    BitRotElsewhere,
    /// Also stops that node. If a third one catches up in time, any of its files are damaged.
    DamageFilesElsewhere,
    /// Damages different segments on several nodes, and kills some of those nodes.
    DamageEverywhere,
    /// Some or all of the cluster's requests to the bucket suffer one kind of `BucketFault`.
    BadBucket,
    /// The same for the requests of one node.
    BadBucketOnOneNode,
    /// Puts the node into maintenance mode.
    Maintenance,
    /// Decommissions the node. Its host then joins as a new node.
    Decommission,
    /// Changes a topic's replication factor, as `headrace cluster replicate` does.
    Replicate,
}

impl Kind {
    /// Whether it stops the disk right at the event that it waits for.
    pub fn ends_at_event(self) -> bool {
        matches!(self, Kind::Kill | Kind::PowerLoss)
    }

    /// Whether the node may lose its only copy of anything.
    pub fn destroys_data(self) -> bool {
        let is_damage = matches!(self, Kind::LoseJournal | Kind::BitRot | Kind::DamageFiles);
        is_damage || matches!(self, Kind::ReplaceDisk | Kind::RestoreSnapshot)
    }
}

impl Operation {
    pub fn at_ms(&self) -> u64 {
        let (Operation::Reassign { at_ms, .. } | Operation::Configure { at_ms, .. }) = self;
        *at_ms
    }
}

impl Plan {
    pub fn parse(json: &str) -> Result<Plan, String> {
        let plan: Plan = serde_json::from_str(json).map_err(|error| error.to_string())?;
        plan.validate().map(|()| plan)
    }

    fn validate(&self) -> Result<(), String> {
        let require = |holds: bool, rule: &str| holds.then_some(()).ok_or_else(|| rule.to_owned());
        let is_linked = self.scenario != Scenario::Cluster;
        let counts = if is_linked { 6..=6 } else { 3..=9 };
        require(counts.contains(&self.nodes.len()), "a plan needs 3 to 9 nodes, or 6 with a link")?;
        let mut hosts = self.faults.iter().map(|fault| fault.node).chain([self.unlucky_node]);
        let is_node = |host: Host| usize::from(host) < self.nodes.len();
        require(hosts.all(is_node), "a fault or unlucky_node names a node that the plan lacks")?;
        let has_racks = self.nodes.iter().flat_map(|node| node.rack).all(|n| n < self.nodes.len());
        require(has_racks, "a rack must be below the number of nodes")?;
        // A node only logs a property that it rejects.
        for (key, value) in &self.properties {
            Scope::Cluster
                .check(FEATURE_LEVEL_MAX, key, &value.to_string())
                .map_err(|e| e.to_string())?;
        }
        let is_possible = |operation: &Operation| match operation {
            Operation::Reassign { topic, partition, replicas, .. } => {
                let is_created_later =
                    [CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE, SCRATCH]
                        .contains(&topic.as_str());
                (is_created_later || (0..self.partitions(topic)).contains(partition))
                    && replicas.iter().flatten().copied().all(is_node)
            }
            Operation::Configure { topic, .. } => self.partitions(topic) > 0,
        };
        let rule = "an operation names a topic, partition or node that the plan lacks";
        require(self.operations.iter().all(is_possible), rule)?;
        let has_timers = BUCKET_PROPERTIES.iter().all(|key| self.properties.contains_key(*key));
        let rule = format!("a bucket needs the properties {BUCKET_PROPERTIES:?}");
        require(self.bucket_at_ms.is_none() || has_timers, &rule)?;
        let is_possible = match self.epilogue {
            Some(Epilogue::Clone { node, .. }) => is_node(node),
            Some(Epilogue::LoseMajority { .. }) => self.nodes.len() == 3,
            None => true,
        };
        require(is_possible, "the epilogue needs its node, or exactly three to lose a majority")?;
        require((1..=20).contains(&self.step_ms), "step_ms must be 1 to 20")?;
        require(self.operations.len() <= MAX_OPERATIONS, "a plan can have 100 operations")?;
        let counts_from_one = |fault: &Fault| fault.on.is_none_or(|(_, nth)| nth > 0);
        require(self.faults.iter().all(counts_from_one), "occurrences of an event count from 1")?;
        let is_known = |name: &String| [EVENTS, TABLE, VALIDATED, PROBE].contains(&name.as_str());
        require(
            self.topics.keys().all(is_known)
                && self.partitions(EVENTS) > 0
                && self.partitions(TABLE) == 1
                && self.partitions(VALIDATED) <= 1,
            "topics needs events and one partition of table, and can have probe and validated",
        )
    }

    /// Moves everything that happens from `from_ms` on to an earlier time.
    pub fn advanced(mut self, from_ms: u64, by_ms: u64) -> Plan {
        let operations = self.operations.iter_mut().map(|operation| {
            let (Operation::Reassign { at_ms, .. } | Operation::Configure { at_ms, .. }) =
                operation;
            at_ms
        });
        let faults = self.faults.iter_mut().map(|fault| &mut fault.at_ms);
        for at_ms in operations.chain(faults).chain([&mut self.duration_ms]) {
            *at_ms -= if *at_ms >= from_ms { by_ms } else { 0 };
        }
        self
    }

    /// Returns JSON with one line for each node, operation and fault.
    pub fn to_json(&self) -> String {
        let pretty = serde_json::to_string_pretty(self).expect("plain data");
        let mut text = String::new();
        for line in pretty.lines() {
            let (content, is_in_list) = (line.trim_start(), text.ends_with("\": ["));
            let depth = (line.len() - content.len()) / 2;
            let starts_line = match depth {
                0 => !text.is_empty(),
                1 => content.starts_with('"') || (content.starts_with(']') && text.ends_with('}')),
                2 => content == "{" && (is_in_list || text.ends_with(',')),
                _ => false,
            };
            match starts_line {
                true => text += &format!("\n{line}"),
                false if text.ends_with(',') => text += &format!(" {content}"),
                false => text += content,
            }
        }
        text + "\n"
    }

    pub fn partitions(&self, topic: &str) -> i32 {
        self.topics.get(topic).copied().unwrap_or(0)
    }

    /// Returns whether a reassignment makes `node` the only replica of a partition.
    pub fn has_only_replicas(&self, node: Host) -> bool {
        self.operations.iter().any(|operation| {
            matches!(operation, Operation::Reassign { replicas: Some(all), .. } if *all == [node])
        })
    }

    /// Returns whether the unlucky node's journal is deleted once more after the faults.
    pub fn loses_last_journal(&self) -> bool {
        !headrace_sim_runtime::system::hash(self.seed, "last journal").is_multiple_of(4)
    }

    pub fn loses_journal(&self) -> bool {
        self.loses_last_journal() || self.faults.iter().any(|fault| fault.kind == Kind::LoseJournal)
    }

    /// Returns whether a reassignment leaves a partition with fewer than three replicas.
    pub fn has_small_groups(&self) -> bool {
        self.operations.iter().any(|operation| {
            matches!(operation, Operation::Reassign { replicas: Some(all), .. } if all.len() < 3)
        })
    }

    /// Returns the last value that an operation gives a topic's setting.
    pub fn setting<T: FromStr>(&self, name: &str, setting: &str) -> Option<T> {
        self.operations.iter().rev().find_map(|operation| match operation {
            Operation::Configure { topic, key, value, .. } if topic == name && key == setting => {
                value.parse().ok()
            }
            _ => None,
        })
    }
}
