use uuid::Uuid;

use super::Cluster;
use crate::command::{OperationCommand, RestoredTopic, StorageCommand};
use crate::image::RestoreSource;
use crate::operations::{OperationKind, Phase, Runner, Step, Task, SINCE_LEVEL};
use crate::{ControllerCommand, State};

fn start(subject: &str, token: u64) -> ControllerCommand {
    let (kind, arguments) = (OperationKind::TopicRestore, serde_json::Value::Null);
    let (task, runner) =
        (Task { kind, subject: subject.into(), arguments }, Runner { node: 0, token });
    let (phase, now_ms) = (Phase::Planning, token as i64);
    ControllerCommand::Operation(OperationCommand::Start { task, phase, runner, now_ms })
}

fn advance(token: u64, phase: Phase) -> ControllerCommand {
    let (step, now_ms) = (Step::new(phase), token as i64);
    ControllerCommand::Operation(OperationCommand::Advance { token, step, now_ms })
}

fn restore(cluster: &mut Cluster, name: &str, operation: u64) -> ControllerCommand {
    let source = RestoreSource {
        url: "file:///bucket".into(),
        cluster: Uuid::nil(),
        topic: Uuid::nil(),
        skips_damage: false,
        point: None,
        rank: None,
        operation: Some(operation),
    };
    let topics = vec![RestoredTopic { topic: cluster.topic(name, 1, 1), source, cuts: Vec::new() }];
    let (validate_only, avoid) = (false, Vec::new());
    ControllerCommand::Storage(StorageCommand::RestoreTopics { topics, validate_only, avoid })
}

fn ids(cluster: &Cluster) -> Vec<u64> {
    cluster.state.image().operations().iter().map(|operation| operation.id).collect()
}

#[test]
fn only_the_latest_run_advances_an_operation() {
    let mut cluster = Cluster::with_racks(&["-"]);
    cluster.ok(start("orders", 1));
    cluster.ok(start("orders", 2));
    assert!(cluster.run(advance(1, Phase::Done)).is_err());
    let take_over = |token| {
        let runner = Runner { node: 0, token: 3 };
        ControllerCommand::Operation(OperationCommand::TakeOver { token, runner })
    };
    assert!(cluster.run(take_over(1)).is_err());
    cluster.ok(take_over(2));
    cluster.ok(advance(3, Phase::Failed));
    assert!(cluster.run(advance(3, Phase::Copying)).is_err());
    cluster.ok(start("orders", 4));
    assert_eq!(ids(&cluster), [1], "a failed operation is resumed");
    cluster.ok(advance(4, Phase::Done));
    cluster.ok(start("orders", 5));
    assert_eq!(ids(&cluster), [1, 2]);
    let restored = State::restore(&cluster.state.snapshot()).unwrap();
    assert_eq!(restored.image().operations(), cluster.state.image().operations());
}

#[test]
fn a_plan_is_not_taken_over_with_other_options() {
    let (mut cluster, mut other) = (Cluster::with_racks(&["-"]), start("orders", 2));
    if let ControllerCommand::Operation(OperationCommand::Start { task, .. }) = &mut other {
        task.arguments = "other".into();
    }
    cluster.ok(start("orders", 1));
    assert!(cluster.run(other.clone()).is_err());
    cluster.ok(advance(1, Phase::Failed));
    cluster.ok(other);
}

#[test]
fn a_canceled_restore_leaves_only_its_complete_topics() {
    let mut cluster = Cluster::with_racks(&["-"]);
    cluster.ok(start("first", 1));
    cluster.ok(start("second", 2));
    for (name, operation) in [("complete", 1), ("incomplete", 1), ("other", 2)] {
        let command = restore(&mut cluster, name, operation);
        cluster.ok(command);
    }
    let complete = vec![(cluster.state.image().topic("complete").unwrap().id, 0)];
    cluster.ok(ControllerCommand::Storage(StorageCommand::PartitionsRestored(complete)));
    cluster.ok(ControllerCommand::Operation(OperationCommand::Cancel { id: 1, now_ms: 3 }));
    let late = restore(&mut cluster, "late", 1);
    assert!(cluster.run(late).is_err());
    let image = cluster.state.image();
    assert_eq!(Vec::from_iter(image.topics().map(|topic| &*topic.name)), ["complete", "other"]);
}

#[test]
fn ended_operations_are_forgotten_and_their_ids_are_not_reused() {
    let mut cluster = Cluster::with_racks(&["-"]);
    cluster.ok(start("running", 1000));
    for token in 1..=100 {
        cluster.ok(start("orders", token));
        cluster.ok(advance(token, Phase::Done));
    }
    assert_eq!(ids(&cluster), Vec::from_iter([1].into_iter().chain(82..=101)));
}

#[test]
fn operations_wait_for_their_feature_level() {
    assert!(Cluster::at_level(SINCE_LEVEL - 1, &["-"]).run(start("orders", 1)).is_err());
}
