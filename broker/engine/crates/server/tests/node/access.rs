//! The admin APIs for ACLs, quotas and credentials.

use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::*;
use headrace_wire::Str;

use crate::harness::TestBroker;

fn creation(name: &str, principal: &str) -> create_acls::AclCreation {
    create_acls::AclCreation {
        resource_type: 2,
        resource_name: Str::from(name),
        resource_pattern_type: 3,
        principal: Str::from(principal),
        host: Str::from("*"),
        operation: 3,
        permission_type: 3,
    }
}

fn filter(name: Option<&str>, operation: i8) -> DescribeAclsRequest {
    DescribeAclsRequest {
        resource_type_filter: 2,
        resource_name_filter: name.map(Str::from),
        pattern_type_filter: 1,
        operation,
        permission_type: 1,
        ..Default::default()
    }
}

#[test]
fn acls_are_created_described_and_deleted() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        let creations = vec![
            creation("a", "User:x"),
            creation("a", "User:y"),
            creation("b", "User:x"),
            creation("b", "nobody"),
        ];
        let response = client.call(3, &CreateAclsRequest { creations }).await;
        let codes: Vec<i16> = response.results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [0, 0, 0, 42]);
        let described = client.call(3, &filter(Some("a"), 1)).await;
        assert_eq!((described.error_code, described.resources.len()), (0, 1));
        let principals: Vec<&str> =
            described.resources[0].acls.iter().map(|acl| &*acl.principal).collect();
        assert_eq!(principals, ["User:x", "User:y"]);
        assert_eq!(client.call(3, &filter(None, 0)).await.error_code, 42);
        let by_principal = |principal: &str, operation| delete_acls::DeleteAclsFilter {
            resource_type_filter: 1,
            pattern_type_filter: 1,
            principal_filter: Some(Str::from(principal)),
            operation,
            permission_type: 1,
            ..Default::default()
        };
        let filters = vec![by_principal("User:x", 0), by_principal("User:x", 1)];
        let deleted = client.call(3, &DeleteAclsRequest { filters }).await.filter_results;
        assert_eq!(deleted[0].error_code, 42);
        assert_eq!((deleted[1].error_code, deleted[1].matching_acls.len()), (0, 2));
        assert_eq!(client.call(3, &filter(None, 1)).await.resources.len(), 1);
        broker.stop().await;
    });
}

#[test]
fn quotas_are_altered_and_filtered_by_entity() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        let entry =
            |parts: &[(&str, Option<&str>)], key: &str, value| alter_client_quotas::EntryData {
                entity: parts
                    .iter()
                    .map(|(kind, name)| alter_client_quotas::EntityData {
                        entity_type: Str::from(*kind),
                        entity_name: name.map(Str::from),
                    })
                    .collect(),
                ops: vec![alter_client_quotas::OpData {
                    key: Str::from(key),
                    value,
                    remove: false,
                }],
            };
        let entries = vec![
            entry(&[("user", Some("a"))], "producer_byte_rate", 1024.0),
            entry(&[("user", Some("a")), ("client-id", None)], "request_percentage", 50.5),
            entry(&[("user", Some("a")), ("user", None)], "request_percentage", 50.5),
            entry(&[("client-id", Some("c"))], "producer_byte_rate", f64::NAN),
        ];
        let request = AlterClientQuotasRequest { entries, validate_only: false };
        let response = client.call(1, &request).await;
        let codes: Vec<i16> = response.entries.iter().map(|entry| entry.error_code).collect();
        assert_eq!(codes, [0, 0, 42, 42]);
        let describe = |parts: &[(&str, i8, Option<&str>)], strict| DescribeClientQuotasRequest {
            components: parts
                .iter()
                .map(|(kind, match_type, name)| describe_client_quotas::ComponentData {
                    entity_type: Str::from(*kind),
                    match_type: *match_type,
                    r#match: name.map(Str::from),
                })
                .collect(),
            strict,
        };
        for (request, expected) in [
            (describe(&[], false), Ok(2)),
            (describe(&[("user", 0, Some("a"))], false), Ok(2)),
            (describe(&[("user", 0, Some("a"))], true), Ok(1)),
            (describe(&[("client-id", 1, None)], false), Ok(1)),
            (describe(&[("client-id", 2, None), ("user", 2, None)], true), Ok(1)),
            (describe(&[("user", 0, Some("b"))], false), Ok(0)),
            (describe(&[("user", 0, None)], false), Err(42)),
            (describe(&[("user", 2, None), ("user", 1, None)], false), Err(42)),
            (describe(&[("colour", 2, None)], false), Err(35)),
        ] {
            let response = client.call(1, &request).await;
            let described = match response.error_code {
                0 => Ok(response.entries.map_or(0, |entries| entries.len())),
                code => Err(code),
            };
            assert_eq!(described, expected, "{request:?}");
        }
        let strict = client.call(1, &describe(&[("user", 0, Some("a"))], true)).await;
        let values = &strict.entries.expect("found")[0].values;
        assert_eq!((&*values[0].key, values[0].value), ("producer_byte_rate", 1024.0));
        broker.stop().await;
    });
}

#[test]
fn credentials_are_stored_and_tokens_require_authentication() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        let upsert =
            |name: &str, iterations| alter_user_scram_credentials::ScramCredentialUpsertion {
                name: Str::from(name),
                mechanism: 1,
                iterations,
                salt: b"salt".as_slice().into(),
                salted_password: b"salted".as_slice().into(),
            };
        let request = AlterUserScramCredentialsRequest {
            deletions: Vec::new(),
            upsertions: vec![upsert("a", 4096), upsert("b", 8192), upsert("weak", 1)],
        };
        let response = client.call(0, &request).await;
        let codes: Vec<i16> = response.results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [0, 0, 93]);
        let describe = |names: Option<&[&str]>| DescribeUserScramCredentialsRequest {
            users: names.map(|names| {
                let user = |name: &&str| describe_user_scram_credentials::UserName {
                    name: Str::from(*name),
                };
                names.iter().map(user).collect()
            }),
        };
        let all = client.call(0, &describe(None)).await;
        let described: Vec<(&str, i32)> = all
            .results
            .iter()
            .map(|entry| (&*entry.user, entry.credential_infos[0].iterations))
            .collect();
        assert_eq!(described, [("a", 4096), ("b", 8192)]);
        let selected = client.call(0, &describe(Some(&["a", "a", "nobody"]))).await;
        let codes: Vec<i16> = selected.results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [92, 91]);
        assert_eq!(client.call(3, &CreateDelegationTokenRequest::default()).await.error_code, 64);
        assert_eq!(client.call(3, &DescribeDelegationTokenRequest::default()).await.error_code, 64);
        assert_eq!(client.call(2, &SaslAuthenticateRequest::default()).await.error_code, 34);
        broker.stop().await;
    });
}
