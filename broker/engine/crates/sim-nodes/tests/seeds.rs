//! Runs the simulator as a developer would. Its output is not captured, so that a long search
//! reports each failure at once.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::{json, Value};

const PROGRAM: &str = env!("CARGO_BIN_EXE_sim-nodes");
/// Seed 0 has the large workload. `make gate` searches with fresh seeds.
const DEFAULT_SEEDS: u64 = 6;

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().expect("a number"))
}

/// `HEADRACE_SIM_SEEDS` also applies to the tests of other crates.
fn runs() -> u64 {
    variable("HEADRACE_SIM_NODE_SEEDS").or(variable("HEADRACE_SIM_SEEDS")).unwrap_or(DEFAULT_SEEDS)
}

fn first_seed() -> String {
    variable("PROPTEST_RNG_SEED").unwrap_or(0).to_string()
}

fn directory(name: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("sim-nodes").join(name);
    drop(std::fs::remove_dir_all(&path));
    std::fs::create_dir_all(&path).unwrap();
    path
}

fn assert_passes(name: &str, arguments: &[&str]) {
    let mut command = Command::new(PROGRAM);
    command.args(arguments).args(["--first-seed", &first_seed(), "--out"]).arg(directory(name));
    assert!(command.status().unwrap().success(), "see the output of {command:?} above");
}

/// Returns the exit code and the output. The seeds of these tests are not varied.
fn execute(arguments: &[&str], log: &str) -> (i32, String) {
    let mut command = Command::new(PROGRAM);
    command.args(arguments).env("RUST_LOG", log).env_remove("HEADRACE_SIM_FAULTS");
    let Output { status, stdout, stderr } = command.output().unwrap();
    let text = if status.code() == Some(2) { stderr } else { stdout };
    (status.code().expect("no signal"), String::from_utf8(text).unwrap())
}

fn plan(arguments: &[&str]) -> Value {
    serde_json::from_str(&execute(&[&["plan"], arguments].concat(), "off").1).unwrap()
}

fn save(directory: &Path, plan: &Value) -> String {
    let path = directory.join("plan.json");
    std::fs::write(&path, plan.to_string()).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Three nodes with slow syncs, a producer, and nothing else.
fn quiet_plan() -> Value {
    let mut plan = plan(&["1"]);
    let mut node = plan["nodes"][0].clone();
    (node["rack"], node["disk_latency_ms"]) = (Value::Null, json!(50));
    let parts = json!({
        "nodes": [node, node, node], "unlucky_node": 0, "duration_ms": 20_000, "bucket_at_ms": null,
        "properties": {},
        "topics": {"events": 1, "table": 1}, "clients": ["idempotent"],
        "operations": [], "faults": []
    });
    plan.as_object_mut().unwrap().extend(parts.as_object().unwrap().clone());
    plan
}

fn fault(at_ms: u64, kind: &str, node: u64) -> Value {
    json!({"at_ms": at_ms, "kind": kind, "node": node, "duration_ms": 500, "seed": at_ms})
}

#[test]
fn random_faults_violate_no_guarantee() {
    let runs = runs();
    assert_passes("search", &["search", "--runs", &runs.to_string()]);
}

#[test]
fn linked_clusters_violate_no_guarantee() {
    let runs = runs().div_ceil(10);
    assert_passes("links", &["search", "link", "--runs", &runs.to_string()]);
}

#[test]
fn an_older_cluster_costs_no_more() {
    let status = Command::new(PROGRAM).args(["age", &first_seed(), "3"]).status().unwrap();
    assert!(status.success(), "see the table above");
}

#[test]
fn an_older_bucket_costs_no_more() {
    let status = Command::new(PROGRAM).args(["age-bucket", &first_seed(), "3"]).status().unwrap();
    assert!(status.success(), "see the table above");
}

#[test]
fn saved_plans_violate_no_guarantee() {
    assert_passes("saved", &["replay", "plans"]);
}

#[test]
fn a_seed_and_its_plan_replay_identically_with_any_logging() {
    let directory = directory("identical");
    for seed in [&["0"][..], &["link", "0"]] {
        let (expected, path) = (execute(seed, "off"), save(&directory, &plan(seed)));
        assert!(expected.1.contains("; history "), "{expected:?}");
        assert_eq!(execute(&[&path], "info,sim_nodes=debug"), expected);
    }
}

#[test]
fn a_fault_can_wait_for_each_event() {
    let mut plan = quiet_plan();
    plan["nodes"][0]["shards"] = json!(1);
    let events = ["LeaderElected", "MembershipProposed", "DamageDecided", "NodeStarted"];
    let events = [&events[..], &["MarkerWritten", "SegmentRemoved"]].concat();
    let waiting = |event: &&str| {
        let mut fault = fault(0, "Pause", 0);
        fault["on"] = json!([event, 1]);
        fault
    };
    plan["faults"] = events.iter().map(waiting).chain([fault(9_000, "LoseJournal", 0)]).collect();
    plan["operations"] = json!([
        {"kind": "Reassign", "at_ms": 2_000, "topic": "events", "partition": 0, "replicas": [1, 2]}
    ]);
    let (code, text) = execute(&[&save(&directory("events"), &plan)], "off");
    assert!(code == 0 && text.contains(" 7 faults;"), "{text}");
    events
        .iter()
        .for_each(|event| assert!(text.contains(&format!("a fault on {event}")), "{text}"));

    // Without a reassignment, its fault never fires and does not count.
    plan["operations"] = json!([]);
    let (code, text) = execute(&[&save(&directory("events"), &plan)], "off");
    assert!(code == 0 && !text.contains("MembershipProposed"), "{text}");
    plan["reaches"] = json!(["a fault on MembershipProposed"]);
    let (code, text) = execute(&["replay", &save(&directory("events"), &plan)], "off");
    assert!(code == 1 && text.starts_with("no run reached \"a fault on Membership"), "{text}");
}

#[test]
fn no_generated_plan_damages_a_replaced_disk() {
    for seed in 0..60 {
        let mut command = Command::new(PROGRAM);
        command.args(["plan", &seed.to_string()]).env("HEADRACE_SIM_FAULTS", "ReplaceDisk,BitRot");
        let text = String::from_utf8(command.output().unwrap().stdout).unwrap();
        let later = text.split_once("\"ReplaceDisk\"").map_or("", |(_, later)| later);
        let kinds = ["BitRot", "DamageFiles", "LoseJournal", "ReplaceDisk", "RestoreSnapshot"];
        assert!(!kinds.iter().any(|kind| later.contains(kind)), "{text}");
    }
}

/// No cluster survives the loss of an only replica's disk.
#[test]
fn a_failure_is_reported_and_shrunk_to_its_cause() {
    let (mut plan, directory) = (quiet_plan(), directory("shrink"));
    let noise =
        (1..12).map(|n| fault(n * 1_500, ["Pause", "CutPair", "Kill"][n as usize % 3], n % 2));
    plan["faults"] = noise.chain([fault(10_000, "ReplaceDisk", 0)]).collect();
    plan["operations"] = json!([
        {"kind": "Reassign", "at_ms": 0, "topic": "events", "partition": 0, "replicas": [0]},
        {"kind": "Configure", "at_ms": 0, "topic": "table", "key": "segment.ms", "value": "2000"}
    ]);
    let (path, out) = (save(&directory, &plan), directory.join("out"));
    let (code, text) = execute(&["replay", &path, "--out", out.to_str().unwrap()], "off");
    assert!(code == 1 && text.starts_with("FAILED plan: "), "{text}");
    assert!(text.contains("> node 0 ReplaceDisk for 500 ms"), "{text}");

    // A second, worse result does not replace the first.
    execute(&["shrink", &path, "--shrink-seconds", "0", "--out", out.to_str().unwrap()], "off");
    assert!(out.join("plan-shrunk-2.json").exists());
    let path = out.join("plan-shrunk.json");
    let shrunk: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    assert_eq!(shrunk["faults"], json!([fault(10_000, "ReplaceDisk", 0)]), "{text}");
    assert_eq!(shrunk["operations"], json!([plan["operations"][0]]), "{text}");
    assert_eq!(execute(&[path.to_str().unwrap()], "off").0, 1);
}

/// The generator spares a majority's page caches. This shows that its runs do have cached records.
#[test]
fn a_blackout_loses_records_only_with_write_caching() {
    let (mut plan, directory) = (quiet_plan(), directory("caching"));
    plan["faults"] = (1..7).map(|n| fault(n * 9_000, "PowerLossEverywhere", 0)).collect();
    (0..3).for_each(|node| plan["nodes"][node]["disk_latency_ms"] = json!(300));
    plan["clients"] = json!(["plain", "idempotent"]);
    let replay = |plan: &Value| {
        let (path, out) = (save(&directory, plan), directory.to_str().unwrap());
        execute(&["replay", &path, "--runs", "10", "--shrink-seconds", "0", "--out", out], "off")
    };
    let (code, text) = replay(&plan);
    assert_eq!(code, 0, "{text}");
    plan["operations"] = json!([
        {"kind": "Configure", "at_ms": 0, "topic": "events",
         "key": "write.caching", "value": "true"}
    ]);
    let (code, text) = replay(&plan);
    assert!(
        code == 1 && (text.contains("LostRecord") || text.contains("ConflictingOffset")),
        "{text}"
    );
}

#[test]
fn mistakes_in_a_plan_or_a_command_are_named() {
    let (directory, mut nodes) = (directory("mistakes"), quiet_plan()["nodes"].take());
    nodes[0]["rack"] = json!(9);
    let reassignment = json!({
        "kind": "Reassign", "at_ms": 0, "topic": "__consumer_ofsets", "partition": 0,
        "replicas": null,
    });
    for (key, value, expected) in [
        ("clients", json!(["idempotnet"]), "unknown client idempotnet"),
        ("faults", json!([fault(0, "Kil", 0)]), "unknown variant `Kil`"),
        ("faults", json!([fault(0, "Kill", 3)]), "a node that the plan lacks"),
        ("bucket_at_ms", json!(0), "a bucket needs the properties"),
        ("properties", json!({"partition.healing.dely.ms": 5}), "did you mean"),
        ("properties", json!({"partition.healing.max.down.percent": 900}), "900"),
        ("nodes", nodes, "a rack must be below"),
        ("operations", json!([reassignment]), "an operation names a topic"),
        ("fault", json!([]), "unknown field `fault`"),
    ] {
        let mut plan = quiet_plan();
        plan[key] = value;
        let (code, text) = execute(&[&save(&directory, &plan)], "off");
        assert!(code == 2 && text.contains(expected), "{text}");
    }
    for (arguments, expected) in [
        (&["search", "--second", "5"][..], "unknown option --second"),
        (&["search", "--seconds", "5m"], "\"5m\" is not"),
        (&["replay", "tests"], "has no .json file"),
        (&["1", "other.json"], "would overwrite other.json"),
        (&["serach"], "usage: "),
    ] {
        let (code, text) = execute(arguments, "off");
        assert!(code == 2 && text.contains(expected), "{text}");
    }
}
