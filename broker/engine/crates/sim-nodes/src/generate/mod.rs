//! Turns a seed into a plan that stays within the fault model.

mod faults;

use std::collections::BTreeMap;
use std::ops::Range;

use headrace_cluster::controller::links::Transition;
use headrace_cluster::NodeConfig;
use headrace_sim_runtime::network::Host;
use headrace_sim_runtime::system::{between, hash, one_in, pick, sample, Stream};
use headrace_wire::CollectOrdered;

use crate::clients;
use crate::plan::{
    Epilogue, Kind, Node, Operation, Plan, Scenario, EVENTS, PROBE, SCRATCH, TABLE, VALIDATED,
};
use faults::Model;

const DURATION_MS: u64 = 45_000;
/// A small workload costs so little that the start and the audits would otherwise dominate.
const SMALL_DURATION_MS: u64 = 90_000;

const FULL_CLIENTS: &[&str] = &[
    "plain",
    "idempotent",
    "transactional-v1",
    "transactional-v1-b",
    "transactional-v1-c",
    "transactional-v2",
    "read-committed",
    "read-uncommitted",
    "classic-a",
    "classic-b",
    "consumer-a",
    "consumer-b",
    "standalone",
];
const OPTIONAL_CLIENTS: &[&str] = &["rival-v1", "rival-v2", "deleter", "share", "topic-churn"];
const DIRECT_WRITERS: &[&str] = &["source-plain", "source-idempotent", "source-transactional"];

/// How far the operator reduces the replication factor of some partitions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reduction {
    None,
    /// The unlucky node is often the preferred leader.
    ToTwo,
    ToUnluckyNode,
}

/// Plans a run of one cluster. One seed in ten has the full workload. `added` faults join the
/// random ones.
pub fn cluster(seed: u64, added: &[Kind]) -> Plan {
    let _stream = Stream::new(hash(seed, "cluster")).enter();
    let is_full = seed.is_multiple_of(10);
    let mut plan =
        empty_plan(seed, if is_full { pick(&[3, 3, 3, 4, 5]) } else { pick(&[3, 3, 3, 4]) });
    match is_full {
        true => use_full_workload(&mut plan),
        false => use_small_workload(&mut plan),
    }
    place_in_racks(&mut plan);
    let (duration_ms, has_bucket) =
        (plan.duration_ms, if is_full { !one_in(4) } else { one_in(12) });
    if has_bucket {
        add_bucket(&mut plan, pick(&[0, 0, between(0, duration_ms * 2 / 3)]));
    }
    plan.verifies = one_in(4);
    if plan.partitions(VALIDATED) > 0 && !(is_full && one_in(3)) {
        let (key, value) = pick(&[
            ("retention.bytes", "8192"),
            ("retention.ms", "6000"),
            ("retention.ms", "20000"),
        ]);
        plan.operations.push(configure(0, VALIDATED, key, value));
    }

    let mut model = Model::new(&plan, is_full, added);
    model.has_caching = !model.needs_three_replicas() && one_in(4);
    let reduction = match model.has_caching || model.needs_three_replicas() {
        true => Reduction::None,
        false => {
            pick(&[Reduction::None, Reduction::None, Reduction::ToTwo, Reduction::ToUnluckyNode])
        }
    };
    model.keeps_three_replicas = reduction == Reduction::None;
    if reduction == Reduction::ToTwo {
        // With two voters, a damaged log can be the longest one.
        model.often_add(Kind::LoseJournal);
    }
    if model.has_caching {
        add_write_caching(&mut plan);
        model.often_add(Kind::PowerLoss);
    }
    let middle_ms = duration_ms / 2;
    let period_ms = match reduction {
        Reduction::None => 0..pick(&[0, duration_ms]),
        _ => pick(&[0..middle_ms, middle_ms..duration_ms, 0..duration_ms]),
    };
    add_reassignments(&mut plan, reduction, period_ms);
    plan.operations.sort_by_key(Operation::at_ms);
    plan.faults = model.schedule(&plan);
    plan.epilogue = draw_epilogue(&plan);
    plan
}

fn draw_epilogue(plan: &Plan) -> Option<Epilogue> {
    // The survivor needs an intact replica of everything.
    let is_scattered = plan.faults.iter().any(|fault| fault.kind == Kind::DamageEverywhere);
    let can_survive = plan.nodes.len() == 3 && !plan.has_small_groups() && !is_scattered;
    match between(0, 11) {
        0 => Some(Epilogue::Clone { node: between(0, 2) as Host, keeps_address: one_in(2) }),
        1 | 2 if can_survive => Some(Epilogue::LoseMajority { returns_apart: one_in(2) }),
        _ => None,
    }
}

/// Plans a run of two linked clusters.
pub fn linked(seed: u64, added: &[Kind]) -> Plan {
    let _stream = Stream::new(hash(seed, "link")).enter();
    let mut plan = empty_plan(seed, 6);
    plan.topics = topics(&[(EVENTS, 3), (TABLE, 1), (VALIDATED, 1)]);
    if one_in(3) {
        add_bucket(&mut plan, 0);
    }
    let clients = if one_in(3) {
        let cut_ms = between(2_000, 25_000);
        plan.scenario = Scenario::Failback {
            takeover: pick(&[Transition::Failover, Transition::Failover, Transition::Switch]),
            takeover_at_ms: cut_ms + between(0, 15_000),
            outage_ms: (cut_ms, cut_ms + if one_in(3) { 0 } else { between(0, 15_000) }),
        };
        [DIRECT_WRITERS, &["source-group", "plain", "idempotent", "transactional"]].concat()
    } else {
        plan.scenario = Scenario::Migration;
        let writers = ["forwarded-plain", "idempotent", "idempotent-b"];
        let readers = ["read-committed", "read-uncommitted", "classic-a", "consumer-a"];
        [if one_in(3) { DIRECT_WRITERS } else { &[] }, &writers, &readers].concat()
    };
    plan.clients = clients.into_iter().map(str::to_owned).collect();
    plan.faults = Model::new(&plan, true, added).schedule(&plan);
    plan
}

fn empty_plan(seed: u64, nodes: u64) -> Plan {
    let node = |_| Node {
        rack: None,
        disk_latency_ms: 2,
        shards: pick(&[1, 1, 2]),
        write_once_bytes: pick(&[1, 200, 1 << 30]),
        tail_cache_bytes: pick(&[4 << 10, 1 << 20]),
        storage_cache_bytes: NodeConfig::default().storage_cache_bytes,
        rpc_data_connections: pick(&[1, 4]),
        replication_buffer_bytes: pick(&[32 << 10, 128 << 20]),
        background_min_bytes_per_second: pick(&[256 << 10, 32 << 20]),
        states_interval_ms: pick(&[1_000, 1_000, 10_000]),
    };
    Plan {
        about: String::new(),
        reaches: Vec::new(),
        seed,
        scenario: Scenario::Cluster,
        step_ms: pick(&[2, 3, 5]),
        duration_ms: DURATION_MS,
        nodes: (0..nodes).map(node).collect(),
        unlucky_node: between(0, nodes - 1) as Host,
        properties: BTreeMap::new(),
        topics: BTreeMap::new(),
        bucket_at_ms: None,
        verifies: false,
        clients: Vec::new(),
        operations: Vec::new(),
        faults: Vec::new(),
        epilogue: None,
    }
}

fn topics(counts: &[(&str, i32)]) -> BTreeMap<String, i32> {
    counts.iter().map(|&(name, count)| (name.to_owned(), count)).collect_map()
}

fn use_full_workload(plan: &mut Plan) {
    plan.topics = topics(&[(EVENTS, 3), (TABLE, 1), (VALIDATED, 1), (PROBE, 2)]);
    let optional = sample(OPTIONAL_CLIENTS.to_vec(), between(0, OPTIONAL_CLIENTS.len() as u64));
    plan.clients = FULL_CLIENTS.iter().chain(&optional).map(|name| name.to_string()).collect();
    let share = plan.clients.iter_mut().find(|name| *name == "share");
    if let Some(name) = share.filter(|_| plan.seed.is_multiple_of(20)) {
        *name = "share-backoff".to_owned();
    }
}

/// A producer and one other client, so that faults get the CPU time instead of healthy traffic.
fn use_small_workload(plan: &mut Plan) {
    (plan.step_ms, plan.duration_ms) = (pick(&[3, 5, 8]), SMALL_DURATION_MS);
    plan.topics = topics(&[(EVENTS, 1), (TABLE, 1), (PROBE, 1)]);
    plan.topics.extend(one_in(4).then(|| (VALIDATED.to_owned(), 1)));
    let producer = pick(&[
        "plain",
        "plain",
        "idempotent",
        "idempotent",
        "transactional-v1",
        "transactional-v2",
    ]);
    let other = match between(0, 2) {
        0 => "deleter",
        1 => pick(&["read-committed", "read-uncommitted"]),
        _ => pick(&["idempotent-b", "standalone", "classic-a", "consumer-a", "topic-churn"]),
    };
    plan.clients = vec![producer.to_owned(), other.to_owned()];
    for key in ["offsets.topic.num.partitions", "transaction.state.log.num.partitions"] {
        plan.properties.insert(key.to_owned(), 1);
    }
}

/// Most runs have three racks, without regard to the seeds, and heal within a long fault.
fn place_in_racks(plan: &mut Plan) {
    let count = plan.nodes.len();
    let racks = (0..count).map(|host| if host < 3 { host } else { between(0, 2) as usize });
    let (racks, has_racks) = (sample(racks.collect(), count as u64), !one_in(3));
    for (node, rack) in plan.nodes.iter_mut().zip(racks) {
        node.rack = has_racks.then_some(rack);
    }
    plan.properties.extend([
        ("partition.healing.delay.ms".to_owned(), pick(&[1_000, 1_000, 8_000, 900_000])),
        ("partition.healing.max.down.percent".to_owned(), pick(&[25, 100])),
    ]);
}

fn add_bucket(plan: &mut Plan, at_ms: u64) {
    plan.bucket_at_ms = Some(at_ms);
    plan.properties.extend([
        ("remote.upload.interval.ms".to_owned(), pick(&[1_000, 3_000, 8_000])),
        ("remote.delete.delay.ms".to_owned(), pick(&[1_000, 1_000, 2_000])),
        ("remote.deleted.topic.retention.ms".to_owned(), pick(&[0, 3_000])),
    ]);
    // A longer history would not expire before the run's time limit.
    let interval_ms = plan.properties["remote.upload.interval.ms"];
    if interval_ms <= 3_000 && !one_in(4) {
        plan.properties.insert("remote.backup.retention.ms".to_owned(), 8 * interval_ms);
    }
    if one_in(3) {
        plan.nodes.iter_mut().for_each(|node| node.storage_cache_bytes = 256 << 10);
    }
}

/// Slow syncs leave acknowledged records in the page cache for long enough that faults meet them.
fn add_write_caching(plan: &mut Plan) {
    plan.nodes.iter_mut().for_each(|node| node.disk_latency_ms = pick(&[2, 20, 50]));
    for topic in [EVENTS, TABLE] {
        let at_ms = pick(&[0, 0, between(0, plan.duration_ms)]);
        plan.operations.push(configure(at_ms, topic, "write.caching", "true"));
    }
}

fn configure(at_ms: u64, topic: &str, key: &str, value: &str) -> Operation {
    Operation::Configure { at_ms, topic: topic.into(), key: key.into(), value: value.into() }
}

/// Moves partitions, including those of coordinators, during a period.
fn add_reassignments(plan: &mut Plan, reduction: Reduction, period_ms: Range<u64>) {
    let mut topics = Vec::from_iter(plan.topics.clone());
    if clients::uses_coordinators(plan) {
        let count = plan.properties.get("offsets.topic.num.partitions").map_or(2, |&n| n as i32);
        topics.extend(["__consumer_offsets", "__transaction_state"].map(|t| (t.to_owned(), count)));
    }
    if plan.clients.iter().any(|name| name.starts_with("share")) {
        topics.push(("__share_group_state".to_owned(), 1));
    }
    if plan.clients.iter().any(|name| name == "topic-churn") {
        topics.push((SCRATCH.to_owned(), 1));
    }
    let (nodes, unlucky) = (Vec::from_iter(0..plan.nodes.len() as Host), plan.unlucky_node);
    let mut at_ms = period_ms.start + between(0, 4_000);
    while at_ms < period_ms.end {
        let (topic, count) = pick(&topics);
        let needs_majority = topic.starts_with("__") || topic == PROBE;
        let replicas = match if needs_majority || one_in(4) { Reduction::None } else { reduction } {
            Reduction::ToUnluckyNode => Some(vec![unlucky]),
            Reduction::ToTwo if one_in(2) => {
                let others = nodes.iter().copied().filter(|&other| other != unlucky);
                Some(vec![unlucky, pick(&Vec::from_iter(others))])
            }
            Reduction::ToTwo => Some(sample(nodes.clone(), 2)),
            Reduction::None => (!one_in(8)).then(|| sample(nodes.clone(), 3)),
        };
        let partition = between(0, count as u64 - 1) as i32;
        plan.operations.push(Operation::Reassign { at_ms, topic, partition, replicas });
        at_ms += between(1, 4_000);
    }
}
