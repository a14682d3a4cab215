//! ACL enforcement. Clients do not authenticate, so every principal is `User:ANONYMOUS`.

use std::time::Duration;

use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use headrace_wire::messages::metadata::MetadataRequestTopic;
use headrace_wire::messages::*;
use headrace_wire::Str;
use uuid::Uuid;

use crate::groups::find_coordinator;
use crate::harness::{batch, Client, TestBroker};

const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
const ALL: i8 = 2;
const READ: i8 = 3;
const WRITE: i8 = 4;
const DESCRIBE: i8 = 8;

async fn add_acl(client: &mut Client, (resource_type, name): (i8, &str), operation: i8, allow: i8) {
    let acl = create_acls::AclCreation {
        resource_type,
        resource_name: Str::from(name),
        resource_pattern_type: 3,
        principal: Str::from("User:ANONYMOUS"),
        host: Str::from("*"),
        operation,
        permission_type: allow,
    };
    let response = client.call(3, &CreateAclsRequest { creations: vec![acl] }).await;
    assert_eq!(response.results[0].error_code, 0);
}

async fn set_config(client: &mut Client, key: &str, value: &str) {
    let config = AlterableConfig {
        name: Str::from(key),
        config_operation: 0,
        value: Some(Str::from(value)),
    };
    let resource = AlterConfigsResource {
        resource_type: 4,
        resource_name: Str::from(""),
        configs: vec![config],
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let response = client.call(1, &request).await;
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

/// Starts a node that enforces ACLs, with a client that has ALL on the cluster resource.
async fn start_with_acls() -> (TestBroker, Client) {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    client.create_topic("t", 1, &[]).await;
    add_acl(&mut client, (CLUSTER, "kafka-cluster"), ALL, ALLOW).await;
    set_config(&mut client, "authorization", "on").await;
    (broker, client)
}

#[test]
fn acl_change_applies_to_next_request() {
    simulate(async {
        let (broker, mut client) = start_with_acls().await;
        assert_eq!(client.produce("t", 0, batch(&["a"])).await.error_code, 29);
        add_acl(&mut client, (TOPIC, "t"), WRITE, ALLOW).await;
        assert_eq!(client.produce("t", 0, batch(&["a"])).await.error_code, 0);
        assert_eq!(client.fetch("t", 0).await.error_code, 29);
        add_acl(&mut client, (TOPIC, "*"), WRITE, DENY).await;
        assert_eq!(client.produce("t", 0, batch(&["a"])).await.error_code, 29);
        set_config(&mut client, "authorization", "report").await;
        assert_eq!(client.produce("t", 0, batch(&["a"])).await.error_code, 0);
        set_config(&mut client, "authorization", "on").await;
        set_config(&mut client, "super.users", "User:ANONYMOUS;User:bob").await;
        assert_eq!(client.produce("t", 0, batch(&["a"])).await.error_code, 0);
        broker.stop().await;
    });
}

#[test]
fn metadata_requires_describe() {
    simulate(async {
        let (broker, mut client) = start_with_acls().await;
        let lookup = |name: Option<&str>, topic_id| {
            let topic = MetadataRequestTopic { name: name.map(Str::from), topic_id };
            MetadataRequest { topics: Some(vec![topic]), ..Default::default() }
        };
        let named = client.call(12, &lookup(Some("t"), Uuid::nil())).await.topics.remove(0);
        assert_eq!((named.error_code, named.topic_id), (29, Uuid::nil()));
        let all_topics = MetadataRequest { topics: None, ..Default::default() };
        assert_eq!(client.call(12, &all_topics).await.topics.len(), 0);
        let unknown = client.call(12, &lookup(None, Uuid::from_u128(1))).await.topics.remove(0);
        assert_eq!(unknown.error_code, 100, "clients refresh metadata only after this error");
        add_acl(&mut client, (TOPIC, "t"), DESCRIBE, ALLOW).await;
        let request = MetadataRequest { include_topic_authorized_operations: true, ..all_topics };
        let topic = client.call(12, &request).await.topics.remove(0);
        // CREATE on the cluster is not a permission on this topic.
        assert_eq!((topic.error_code, topic.topic_authorized_operations), (0, 1 << DESCRIBE));
        broker.stop().await;
    });
}

#[test]
fn write_on_any_topic_implies_idempotent_write() {
    simulate(async {
        let (broker, mut client) = start_with_acls().await;
        let request = InitProducerIdRequest { transaction_timeout_ms: 1, ..Default::default() };
        add_acl(&mut client, (CLUSTER, "kafka-cluster"), 12, DENY).await;
        assert_eq!(client.call(4, &request).await.error_code, 31);
        add_acl(&mut client, (TOPIC, "another"), WRITE, ALLOW).await;
        assert_eq!(client.call(4, &request).await.error_code, 0);
        broker.stop().await;
    });
}

#[test]
fn offset_fetch_authorizes_each_group_and_topic() {
    simulate(async {
        let (broker, mut client) = start_with_acls().await;
        add_acl(&mut client, (GROUP, "mine"), READ, ALLOW).await;
        find_coordinator(&mut client, "mine").await;
        let group = |id: &str| offset_fetch::OffsetFetchRequestGroup {
            group_id: Str::from(id),
            topics: Some(vec![offset_fetch::OffsetFetchRequestTopics {
                name: Str::from("t"),
                partition_indexes: vec![0],
                ..Default::default()
            }]),
            ..Default::default()
        };
        let request = OffsetFetchRequest {
            groups: vec![group("mine"), group("theirs")],
            ..Default::default()
        };
        let codes = |response: &OffsetFetchResponse| -> Vec<(i16, Option<i16>)> {
            let partition = |group: &offset_fetch::OffsetFetchResponseGroup| {
                group.topics.first().map(|topic| topic.partitions[0].error_code)
            };
            response.groups.iter().map(|group| (group.error_code, partition(group))).collect()
        };
        let mut actual = codes(&client.call(8, &request).await);
        // Retry while the coordinator loads.
        while [14, 16].contains(&actual[0].0) {
            tokio::time::sleep(Duration::from_millis(50)).await;
            actual = codes(&client.call(8, &request).await);
        }
        assert_eq!(actual, [(0, Some(29)), (30, None)]);
        add_acl(&mut client, (TOPIC, "t"), DESCRIBE, ALLOW).await;
        assert_eq!(codes(&client.call(8, &request).await), [(0, Some(0)), (30, None)]);
        broker.stop().await;
    });
}
