//! A group ID belongs to one type of group, however its first requests interleave.

use headrace_server::ServerConfig;
use headrace_wire::messages::*;
use headrace_wire::{ErrorCode, Str};

use crate::groups::find_coordinator;
use crate::harness::{Client, Machine, TestBroker, TIMEOUT};

#[derive(Clone, Copy, Debug)]
enum Creator {
    Share,
    Classic,
    Consumer,
    OffsetCommit,
}

async fn attempt(client: &mut Client, creator: Creator, group: &str) -> i16 {
    let (group_id, member_id) = (Str::from(group), Str::from("member"));
    let subscribed_topic_names = Some(vec![Str::from("t")]);
    match creator {
        Creator::Share => {
            let request = ShareGroupHeartbeatRequest {
                group_id,
                member_id,
                subscribed_topic_names,
                ..Default::default()
            };
            client.call(1, &request).await.error_code
        }
        Creator::Classic => {
            let range = join_group::JoinGroupRequestProtocol {
                name: Str::from("range"),
                ..Default::default()
            };
            let request = JoinGroupRequest {
                group_id,
                session_timeout_ms: 60_000,
                rebalance_timeout_ms: 60_000,
                protocol_type: Str::from("consumer"),
                protocols: vec![range],
                ..Default::default()
            };
            client.call(7, &request).await.error_code
        }
        Creator::Consumer => {
            let request = ConsumerGroupHeartbeatRequest {
                group_id,
                member_id,
                subscribed_topic_names,
                rebalance_timeout_ms: 60_000,
                topic_partitions: Some(Vec::new()),
                ..Default::default()
            };
            client.call(1, &request).await.error_code
        }
        Creator::OffsetCommit => {
            let topic = offset_commit::OffsetCommitRequestTopic {
                name: Str::from("t"),
                partitions: vec![Default::default()],
                ..Default::default()
            };
            let request =
                OffsetCommitRequest { group_id, topics: vec![topic], ..Default::default() };
            client.call(9, &request).await.topics[0].partitions[0].error_code
        }
    }
}

/// Retries as a client would; returns whether the request was accepted.
async fn create(client: &mut Client, creator: Creator, group: &str) -> bool {
    loop {
        match ErrorCode::try_from(attempt(client, creator, group).await).expect("a known code") {
            ErrorCode::None | ErrorCode::MemberIdRequired => return true,
            ErrorCode::GroupIdNotFound | ErrorCode::InconsistentGroupProtocol => return false,
            ErrorCode::CoordinatorLoadInProgress | ErrorCode::NotCoordinator => {}
            error => panic!("{creator:?}: {error:?}"),
        }
    }
}

/// Runs on real threads, because a simulation never preempts a task.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exactly_one_of_two_concurrent_creators_wins() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let machine = Machine::real(headrace_env::real(), &dir);
    let broker = TestBroker::start_on(machine, ServerConfig::default()).await;
    let (mut first, mut second) = (broker.client().await, broker.client().await);
    first.create_topic("t", 1, &[]).await;
    find_coordinator(&mut first, "any").await;
    for rival in [Creator::Classic, Creator::Consumer, Creator::OffsetCommit] {
        for round in 0..60 {
            let group = format!("{rival:?}-{round}");
            let race = async {
                tokio::join!(
                    create(&mut first, Creator::Share, &group),
                    create(&mut second, rival, &group)
                )
            };
            let (share, other) = tokio::time::timeout(TIMEOUT, race).await.expect("an outcome");
            assert_ne!(share, other, "{group}");
            assert_eq!(create(&mut second, rival, &group).await, other, "{group}, repeated");
        }
    }
    broker.stop().await;
}
