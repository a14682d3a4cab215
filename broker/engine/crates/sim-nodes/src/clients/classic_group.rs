//! A member of a group that uses the classic protocol (JoinGroup and SyncGroup).

use std::time::Duration;

use headrace_sim_runtime::system::{sample, sleep_between};
use headrace_wire::messages::join_group::JoinGroupRequestProtocol;
use headrace_wire::messages::sync_group::SyncGroupRequestAssignment;
use headrace_wire::messages::{HeartbeatRequest, JoinGroupRequest, SyncGroupRequest};
use headrace_wire::ErrorCode;

use super::connection::{error_code, Coordinator};
use super::offsets::Member;
use super::{topics, Client};

const GROUP: &str = "classic";
const COORDINATOR: Coordinator = Coordinator::Group(GROUP);
const TIMEOUT_MS: i32 = 6_000;

pub async fn run(mut client: Client) {
    // JoinGroup is answered only when the rebalance completes.
    client.request_timeout += Duration::from_millis(TIMEOUT_MS as u64);
    let mut member = Member::none(GROUP);
    loop {
        let mut state = join(&mut client, &mut member).await;
        while state.is_ok() {
            let is_last_round = client.recorder.faults_ended();
            if member.consume(&mut client).await && is_last_round {
                return;
            }
            sleep_between(0, 600).await;
            let request = HeartbeatRequest {
                group_id: GROUP.into(),
                generation_id: member.generation,
                member_id: member.id.clone(),
                group_instance_id: None,
            };
            state = client
                .call_coordinator(COORDINATOR, (4, &request), |r| r.error_code)
                .await
                .map(drop);
        }
        if state == Err(ErrorCode::UnknownMemberId) {
            member = Member::none(GROUP);
        }
    }
}

/// An assignment is one byte per partition. The coordinator does not interpret it.
pub(super) async fn join(client: &mut Client, member: &mut Member) -> Result<(), ErrorCode> {
    let coordinator = Coordinator::Group(member.group);
    let request = JoinGroupRequest {
        group_id: member.group.into(),
        session_timeout_ms: TIMEOUT_MS,
        rebalance_timeout_ms: TIMEOUT_MS,
        member_id: member.id.clone(),
        protocol_type: "simulation".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "random".into(), ..Default::default() }],
        ..Default::default()
    };
    let joined = client.call_coordinator(coordinator, (7, &request), |response| {
        match error_code(response.error_code) {
            ErrorCode::MemberIdRequired => 0,
            _ => response.error_code,
        }
    });
    let joined = joined.await?;
    member.id = joined.member_id;
    if joined.error_code != 0 {
        return Err(ErrorCode::MemberIdRequired);
    }
    // Only the leader receives the members.
    let partitions = sample((0..topics()[0].1 as u8).collect(), topics()[0].1 as u64);
    let assignments =
        joined.members.iter().enumerate().map(|(index, other)| SyncGroupRequestAssignment {
            member_id: other.member_id.clone(),
            assignment: partitions
                .iter()
                .copied()
                .skip(index)
                .step_by(joined.members.len())
                .collect(),
        });
    let request = SyncGroupRequest {
        group_id: member.group.into(),
        generation_id: joined.generation_id,
        member_id: member.id.clone(),
        assignments: assignments.collect(),
        ..Default::default()
    };
    let synced = client.call_coordinator(coordinator, (4, &request), |r| r.error_code).await?;
    member.generation = joined.generation_id;
    member.partitions = synced.assignment.iter().map(|&index| index.into()).collect();
    Ok(())
}
