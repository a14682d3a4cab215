//! Formats effects for scenario output.

use headrace_groups::records::{GroupValue, OffsetValue, Record};
use headrace_groups::{parse_key, Key, Response};
use headrace_wire::messages::{
    ConsumerGroupDescribeResponse, DeleteGroupsResponse, DescribeGroupsResponse, JoinGroupResponse,
    ListGroupsResponse, OffsetFetchResponse,
};
use headrace_wire::{ErrorCode, Message};

use super::consumers;

pub fn code(raw: i16) -> &'static str {
    ErrorCode::try_from(raw).expect("a known code").name()
}

/// Abbreviates a member ID to `name#join`.
pub fn short(id: &str) -> String {
    const UUID_CHARS: usize = 36;
    let separator = id.len().checked_sub(UUID_CHARS + 1);
    match separator
        .and_then(|index| uuid::Uuid::parse_str(&id[index + 1..]).ok().map(|uuid| (index, uuid)))
    {
        Some((index, uuid)) => format!("{}#{}", &id[..index], uuid.as_u128()),
        None => id.to_owned(),
    }
}

/// Checks that a response can be encoded in the request's version.
fn check(encoded: Result<bytes::Bytes, headrace_wire::EncodeError>) {
    encoded.expect("response encodes");
}

fn join(response: &JoinGroupResponse) -> String {
    if response.error_code != 0 {
        let id = short(&response.member_id);
        return format!("join {} member={id}", code(response.error_code));
    }
    let members: Vec<String> = response
        .members
        .iter()
        .map(|member| match &member.group_instance_id {
            Some(instance) => format!("{}@{instance}", short(&member.member_id)),
            None => short(&member.member_id),
        })
        .collect();
    format!(
        "join gen={} member={} leader={} protocol={} members=[{}]{}",
        response.generation_id,
        short(&response.member_id),
        short(&response.leader),
        response.protocol_name.as_deref().unwrap_or("null"),
        members.join(" "),
        if response.skip_assignment { " skip" } else { "" },
    )
}

pub fn response(response: &Response, version: i16) -> String {
    match response {
        Response::Join(join_response) => {
            check(join_response.to_bytes(version));
            join(join_response)
        }
        Response::Sync(sync) => {
            check(sync.to_bytes(version));
            let assignment = consumers::format_assignment(&sync.assignment);
            format!("sync {} '{assignment}'", code(sync.error_code))
        }
        Response::Heartbeat(heartbeat) => {
            check(heartbeat.to_bytes(version));
            format!("heartbeat {}", code(heartbeat.error_code))
        }
        Response::Leave(leave) => {
            check(leave.to_bytes(version));
            let members = leave.members.iter().map(|member| {
                let instance = member.group_instance_id.as_deref();
                let instance = instance.map(|id| format!("@{id}")).unwrap_or_default();
                format!(" {}{instance}:{}", short(&member.member_id), code(member.error_code))
            });
            format!("leave {}{}", code(leave.error_code), members.collect::<String>())
        }
        Response::OffsetCommit(commit) => {
            check(commit.to_bytes(version));
            let partitions = commit.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| {
                    let index = partition.partition_index;
                    format!(" {}-{index}:{}", &*topic.name, code(partition.error_code))
                })
            });
            format!("commit{}", partitions.collect::<String>())
        }
        other => admin(other, version),
    }
}

fn admin(response: &Response, version: i16) -> String {
    match response {
        Response::OffsetFetch(fetch) => {
            let envelope =
                OffsetFetchResponse { groups: vec![fetch.clone()], ..Default::default() };
            check(envelope.to_bytes(version));
            let partitions = fetch.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|p| {
                    let metadata = p.metadata.as_deref().unwrap_or("null");
                    let topic_partition = format!("{}-{}", &*topic.name, p.partition_index);
                    format!(
                        " {topic_partition}={}@{}/{metadata}",
                        p.committed_offset, p.committed_leader_epoch
                    )
                })
            });
            format!("fetch {}{}", code(fetch.error_code), partitions.collect::<String>())
        }
        Response::List(groups) => {
            let envelope = ListGroupsResponse { groups: groups.clone(), ..Default::default() };
            check(envelope.to_bytes(version));
            let groups = groups.iter().map(|group| {
                let (id, state) = (&*group.group_id, &*group.group_state);
                format!(" {id}:{}:{state}:{}", &*group.protocol_type, &*group.group_type)
            });
            format!("list{}", groups.collect::<String>())
        }
        Response::Describe(group) => {
            let envelope =
                DescribeGroupsResponse { groups: vec![group.clone()], ..Default::default() };
            check(envelope.to_bytes(version));
            let members = group.members.iter().map(|member| {
                let instance = member.group_instance_id.as_deref();
                let instance = instance.map(|id| format!("@{id}")).unwrap_or_default();
                let metadata = String::from_utf8_lossy(&member.member_metadata);
                let assignment = String::from_utf8_lossy(&member.member_assignment);
                let (client, host) = (&*member.client_id, &*member.client_host);
                let id = short(&member.member_id);
                format!(" {id}{instance}({client}{host} '{metadata}' '{assignment}')")
            });
            format!(
                "describe {} {} type={} protocol={}{}",
                code(group.error_code),
                &*group.group_state,
                &*group.protocol_type,
                &*group.protocol_data,
                members.collect::<String>()
            )
        }
        Response::Delete(result) => {
            let envelope =
                DeleteGroupsResponse { results: vec![result.clone()], ..Default::default() };
            check(envelope.to_bytes(version));
            format!("delete {}:{}", &*result.group_id, code(result.error_code))
        }
        other => consumer_response(other, version),
    }
}

fn consumer_response(response: &Response, version: i16) -> String {
    match response {
        Response::ConsumerHeartbeat(heartbeat) => {
            check(heartbeat.to_bytes(version));
            consumers::heartbeat(heartbeat)
        }
        Response::DescribeConsumers(group) => {
            let envelope =
                ConsumerGroupDescribeResponse { groups: vec![group.clone()], ..Default::default() };
            check(envelope.to_bytes(version));
            consumers::described(group)
        }
        Response::DeleteOffsets(deleted) => {
            check(deleted.to_bytes(version));
            let partitions = deleted.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|p| {
                    let topic_partition = format!("{}-{}", &*topic.name, p.partition_index);
                    format!(" {topic_partition}:{}", code(p.error_code))
                })
            });
            format!("delete_offsets {}{}", code(deleted.error_code), partitions.collect::<String>())
        }
        other => panic!("unexpected response: {other:?}"),
    }
}

pub fn record(record: &Record) -> String {
    match (parse_key(&record.key).expect("valid key"), &record.value) {
        (Key::Offset { group, topic, partition }, Some(value)) => {
            let value = OffsetValue::parse(value).expect("valid value");
            let expires =
                value.expire_timestamp_ms.map(|expires_ms| format!(" until {expires_ms}"));
            let expires = expires.unwrap_or_default();
            format!(
                "log {group}/{topic}-{partition} = {}/{}{expires}",
                value.offset, value.metadata
            )
        }
        (Key::Offset { group, topic, partition }, None) => {
            format!("log {group}/{topic}-{partition} deleted")
        }
        (Key::Group { group }, Some(value)) => {
            let value = GroupValue::parse(value).expect("valid value");
            let members = value.members.iter().map(|member| {
                let assignment = consumers::format_assignment(&member.assignment);
                format!(" {}'{assignment}'", short(&member.member_id))
            });
            let leader = value.leader.as_deref().map(short).unwrap_or_default();
            let protocol = value.protocol.as_deref().unwrap_or("none");
            let members = members.collect::<String>();
            format!("log {group} gen={} leader={leader} {protocol}{members}", value.generation)
        }
        (Key::Group { group }, None) => format!("log {group} deleted"),
        (Key::Consumers(_), _) => consumers::record(record),
        (Key::Streams(entry), _) => panic!("no script has a streams group: {entry:?}"),
        (Key::Other(version), _) => panic!("unexpected key version {version}"),
    }
}
