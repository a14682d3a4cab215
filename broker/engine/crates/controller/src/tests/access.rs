//! Storage, matching and validation of ACLs, quotas and credentials.

use std::collections::BTreeMap;

use super::Cluster;
use crate::access::{
    AccessCommand, AccessReply, Acl, AclFilter, DelegationToken, QuotaChange, QuotaEntity, Rate,
    RoleChange, ScramChange, ScramCredential, ScramDeletion, Secret, SessionKey,
};
use crate::{ControllerCommand, ControllerReply, ErrorCode, State};

fn apply(cluster: &mut Cluster, command: AccessCommand) -> AccessReply {
    match cluster.ok(ControllerCommand::Access(command)) {
        ControllerReply::Access(reply) => reply,
        other => panic!("unexpected {other:?}"),
    }
}

/// Returns each item's error code, or 0 on success.
fn codes(cluster: &mut Cluster, command: AccessCommand) -> Vec<i16> {
    match apply(cluster, command) {
        AccessReply::Results(results) => {
            results.into_iter().map(|error| error.map_or(0, |error| error.code.0)).collect()
        }
        other => panic!("unexpected {other:?}"),
    }
}

fn acl(resource_name: &str, pattern_type: i8) -> Acl {
    Acl {
        resource_type: 2,
        resource_name: resource_name.into(),
        pattern_type,
        principal: "User:alice".into(),
        host: "*".into(),
        operation: 3,
        permission: 3,
    }
}

fn filter(resource_name: Option<&str>, pattern_type: i8) -> AclFilter {
    AclFilter {
        resource_type: 1,
        resource_name: resource_name.map(str::to_string),
        pattern_type,
        principal: None,
        host: None,
        operation: 1,
        permission: 1,
    }
}

#[test]
fn filters_follow_kip_290() {
    let acls = [acl("orders", 3), acl("ord", 4), acl("*", 3), acl("other", 3)];
    for (filter, expected) in [
        (filter(None, 1), [true, true, true, true]),
        (filter(None, 4), [false, true, false, false]),
        (filter(Some("orders"), 1), [true, false, false, false]),
        (filter(Some("orders"), 2), [true, true, true, false]),
        (filter(Some("orders"), 3), [true, false, false, false]),
        (filter(Some("ord"), 4), [false, true, false, false]),
        (filter(Some("*"), 3), [false, false, true, false]),
    ] {
        let actual: Vec<bool> = acls.iter().map(|acl| filter.matches(acl)).collect();
        assert_eq!(actual, expected, "{filter:?}");
    }
    let bob = AclFilter { principal: Some("User:bob".into()), ..filter(None, 1) };
    let write = AclFilter { operation: 4, ..filter(None, 1) };
    let deny = AclFilter { permission: 2, ..filter(None, 1) };
    assert!([bob, write, deny].iter().all(|filter| !filter.matches(&acls[0])));
    assert!(AclFilter { operation: 0, ..filter(None, 1) }.check().is_err());
    assert!(filter(None, 2).check().is_ok());
}

#[test]
fn acls_are_deduplicated_and_deleted_by_filter() {
    let mut cluster = Cluster::with_racks(&["-"]);
    let invalid = [
        Acl { resource_type: 1, ..acl("a", 3) },
        Acl { operation: 1, ..acl("a", 3) },
        Acl { permission: 1, ..acl("a", 3) },
        Acl { principal: "alice".into(), ..acl("a", 3) },
        Acl { resource_type: 4, ..acl("a", 3) },
        acl("a", 2),
        acl("", 3),
    ];
    let changes = [acl("a", 3), acl("a", 3)].into_iter().chain(invalid).collect();
    let actual = codes(&mut cluster, AccessCommand::CreateAcls(changes));
    assert_eq!(actual, [0, 0, 42, 42, 42, 42, 42, 42, 42]);
    assert_eq!(cluster.state.image().acls().len(), 1);
    let restored = State::restore(&cluster.state.snapshot()).expect("valid");
    assert_eq!(restored.image().acls(), cluster.state.image().acls());
    let filters = vec![filter(Some("b"), 3), filter(None, 1)];
    let deleted = apply(&mut cluster, AccessCommand::DeleteAcls(filters));
    assert_eq!(deleted, AccessReply::Deleted(vec![vec![], vec![acl("a", 3)]]));
    assert!(cluster.state.image().acls().is_empty());
}

#[test]
fn hosts_are_validated_from_the_cidr_level() {
    use crate::access::{check_cidr_support, CIDR_HOSTS_LEVEL};
    let hosts =
        ["10.0.0.0/8", "2001:db8::/128", "", "10.0.0.0/33", "10.0.0.0/+8", "::ffff:1.2.3.4/8"];
    let acls = hosts.map(|host| Acl { host: host.into(), ..acl("a", 3) }).to_vec();
    let mut cluster = Cluster::with_racks(&["-"]);
    let create = || AccessCommand::CreateAcls(acls.clone());
    assert_eq!(codes(&mut cluster, create()), [0, 0, 42, 42, 42, 42]);
    cluster.state = State::default();
    assert_eq!(codes(&mut cluster, create()), [0; 6], "older releases store any host");
    assert!(check_cidr_support(CIDR_HOSTS_LEVEL - 1, &acls[..1]).is_err());
    assert!(check_cidr_support(CIDR_HOSTS_LEVEL - 1, &[acl("a", 3)]).is_ok());
    assert!(check_cidr_support(CIDR_HOSTS_LEVEL, &acls[..1]).is_ok());
}

fn quota(entity: &[(&str, Option<&str>)], key: &str, value: Option<f64>) -> QuotaChange {
    let part = |(kind, name): &(&str, Option<&str>)| (kind.to_string(), name.map(str::to_string));
    let value = value.map(|value| Rate::new(value).expect("finite"));
    QuotaChange { entity: entity.iter().map(part).collect(), ops: vec![(key.into(), value)] }
}

#[test]
fn quotas_are_validated_per_entity_type() {
    let mut cluster = Cluster::with_racks(&["-"]);
    let alter = |changes| AccessCommand::AlterQuotas { changes, validate_only: false };
    let ok = vec![
        quota(&[("user", Some("a"))], "producer_byte_rate", Some(1e6)),
        quota(&[("user", None), ("client-id", Some("c"))], "request_percentage", Some(12.5)),
        quota(&[("ip", Some("10.0.0.1"))], "connection_creation_rate", Some(9.0)),
    ];
    assert_eq!(codes(&mut cluster, alter(ok)), [0, 0, 0]);
    let invalid = vec![
        quota(&[], "producer_byte_rate", Some(1.0)),
        quota(&[("group", Some("g"))], "producer_byte_rate", Some(1.0)),
        quota(&[("user", Some(""))], "producer_byte_rate", Some(1.0)),
        quota(&[("ip", Some("a.b"))], "connection_creation_rate", Some(1.0)),
        quota(&[("ip", None), ("user", None)], "connection_creation_rate", Some(1.0)),
        quota(&[("ip", None)], "producer_byte_rate", Some(1.0)),
        quota(&[("user", Some("a"))], "producer_byte_rate", Some(1.5)),
        quota(&[("user", Some("a"))], "speed", Some(1.0)),
        quota(&[("user", Some("a"))], "producer_byte_rate", Some(0.0)),
        quota(&[("user", Some("a"))], "request_percentage", Some(-1.0)),
    ];
    let expected = vec![42; invalid.len()];
    assert_eq!(codes(&mut cluster, alter(invalid)), expected);
    let image = cluster.state.image();
    assert_eq!(image.quotas().len(), 3);
    let user = QuotaEntity::from([("user".to_string(), Some("a".to_string()))]);
    let rate = Rate::new(1e6).expect("finite");
    assert_eq!(image.quotas()[&user], BTreeMap::from([("producer_byte_rate".to_string(), rate)]));
    let restored = State::restore(&cluster.state.snapshot()).expect("valid");
    assert_eq!(restored.image().quotas(), image.quotas());
    let removal = vec![quota(&[("user", Some("a"))], "producer_byte_rate", None)];
    assert_eq!(codes(&mut cluster, alter(removal)), [0]);
    assert!(!cluster.state.image().quotas().contains_key(&user));
}

fn credential(user: &str, mechanism: i8, iterations: i32) -> ScramChange {
    let secret = || Secret(b"pssst".to_vec());
    let credential = ScramCredential {
        iterations,
        salt: secret(),
        stored_key: secret(),
        server_key: secret(),
        superseded: false,
    };
    ScramChange { user: user.into(), mechanism, credential }
}

#[test]
fn credentials_are_validated_and_redacted() {
    let mut cluster = Cluster::with_racks(&["-"]);
    let store = |upsertions| AccessCommand::AlterScram { deletions: vec![], upsertions };
    let changes = vec![
        credential("a", 1, 4096),
        credential("few", 1, 4095),
        credential("many", 2, 16_385),
        credential("odd", 3, 4096),
        credential("", 1, 4096),
        credential("twice", 1, 4096),
        credential("twice", 1, 4096),
    ];
    let command = store(changes);
    let debug = format!("{command:?}");
    assert!(debug.contains("[hidden]") && !debug.contains("112, 115"), "{debug}");
    assert_eq!(codes(&mut cluster, command), [0, 93, 93, 33, 93, 92, 92]);
    let image = cluster.state.image();
    assert_eq!(image.scram().len(), 1);
    let restored = State::restore(&cluster.state.snapshot()).expect("valid");
    assert_eq!(restored.image().scram(), image.scram());
    let delete = |user: &str| AccessCommand::AlterScram {
        deletions: vec![ScramDeletion { user: user.into(), mechanism: 1 }],
        upsertions: vec![],
    };
    assert_eq!(codes(&mut cluster, delete("b")), [91]);
    assert_eq!(codes(&mut cluster, delete("a")), [0]);
    assert!(cluster.state.image().scram().is_empty());
    let both = || store(vec![credential("a", 1, 4096), credential("a", 2, 4096)]);
    assert_eq!(codes(&mut cluster, both()), [0, 0], "kafka-configs sends them together");
    cluster.state = State::default();
    assert_eq!(codes(&mut cluster, both()), [92, 92], "matches release 0.1.0");
}

#[test]
fn the_newest_credential_and_the_first_decoy_key_survive_a_snapshot() {
    let mut cluster = Cluster::with_racks(&["-"]);
    let store = |cluster: &mut Cluster, mechanisms: &[i8]| -> Vec<bool> {
        let upsertions = mechanisms.iter().map(|&number| credential("a", number, 4096)).collect();
        codes(cluster, AccessCommand::AlterScram { deletions: vec![], upsertions });
        let restored = State::restore(&cluster.state.snapshot()).expect("a valid snapshot");
        restored.image().scram().values().map(|stored| stored.superseded).collect()
    };
    assert_eq!(store(&mut cluster, &[1, 2]), [false, false]);
    assert_eq!(store(&mut cluster, &[2]), [true, false]);
    assert_eq!(store(&mut cluster, &[1]), [false, true]);
    for byte in [1, 2] {
        codes(&mut cluster, AccessCommand::InitDecoyKey(Secret(vec![byte])));
    }
    let restored = State::restore(&cluster.state.snapshot()).expect("a valid snapshot");
    assert_eq!(restored.image().decoy_key(), Some(&Secret(vec![1])));
    cluster.state = State::default();
    store(&mut cluster, &[1]);
    assert_eq!(store(&mut cluster, &[2]), [false, false], "older nodes do not store the flag");
}

#[test]
fn deleting_a_role_deletes_its_acls() {
    let mut cluster = Cluster::with_racks(&["-"]);
    let create = |name: &str| RoleChange::Create { name: name.into() };
    let alter = |name: &str, add: &[&str], remove: &[&str]| RoleChange::Alter {
        name: name.into(),
        add: add.iter().map(ToString::to_string).collect(),
        remove: remove.iter().map(ToString::to_string).collect(),
    };
    let changes = vec![
        create("ops"),
        alter("ops", &["User:ann", "Group:sales"], &[]),
        create("ops"),
        alter("ops", &["User:bob"], &["User:ann", "User:nobody"]),
        create(""),
        alter("none", &["User:ann"], &[]),
        alter("ops", &["ann"], &[]),
        alter("ops", &["Robot:ann"], &[]),
        alter("ops", &["User:"], &[]),
    ];
    let command = AccessCommand::AlterRoles(changes);
    assert_eq!(codes(&mut cluster, command), [0, 0, 0, 0, 42, 91, 42, 42, 42]);
    let image = cluster.state.image();
    let members: Vec<&str> = image.roles()["ops"].iter().map(String::as_str).collect();
    assert_eq!(members, ["Group:sales", "User:bob"]);
    let restored = State::restore(&cluster.state.snapshot()).expect("valid");
    assert_eq!(restored.image().roles(), image.roles());

    let role_acl = |name: &str| Acl { principal: format!("RedpandaRole:{name}"), ..acl("a", 3) };
    let acls = vec![role_acl("ops"), role_acl("ops2"), acl("a", 3)];
    assert_eq!(codes(&mut cluster, AccessCommand::CreateAcls(acls)), [0, 0, 0]);
    let delete = || AccessCommand::AlterRoles(vec![RoleChange::Delete { name: "ops".into() }]);
    assert_eq!(codes(&mut cluster, delete()), [0]);
    assert_eq!(codes(&mut cluster, delete()), [91]);
    let remaining: Vec<Acl> = cluster.state.image().acls().iter().cloned().collect();
    assert_eq!(remaining, [role_acl("ops2"), acl("a", 3)]);
}

fn token(owner: &str, issued_ms: i64, expires_ms: i64) -> DelegationToken {
    DelegationToken {
        owner: owner.into(),
        requester: owner.into(),
        renewers: vec!["User:renewer".into()],
        issued_ms,
        renewable_until_ms: 1_000,
        expires_ms,
        secret: Secret(b"pssst".to_vec()),
    }
}

#[test]
fn tokens_are_removed_on_expiry_or_owner_deletion() {
    let mut cluster = Cluster::with_racks(&["-"]);
    let create = |id: &str, token| AccessCommand::CreateToken { id: id.into(), token };
    let expire =
        |id: &str, expires_ms| AccessCommand::ExpireToken { id: id.into(), expires_ms, now_ms: 50 };
    let ids = |cluster: &Cluster| -> Vec<String> {
        cluster.state.image().delegation_tokens().keys().cloned().collect()
    };
    assert_eq!(codes(&mut cluster, create("a", token("User:ann", 0, 100))), [0]);
    assert_eq!(codes(&mut cluster, create("b", token("User:bob", 0, 40))), [0]);
    assert_eq!(codes(&mut cluster, expire("a", 200)), [0]);
    assert_eq!(codes(&mut cluster, expire("c", 200)), [62]);
    assert_eq!(codes(&mut cluster, create("c", token("User:bob", 60, 300))), [0]);
    assert_eq!(ids(&cluster), ["a", "c"], "b had expired");
    let restored = State::restore(&cluster.state.snapshot()).expect("valid");
    assert_eq!(restored.image().delegation_tokens(), cluster.state.image().delegation_tokens());
    assert_eq!(codes(&mut cluster, expire("c", 50)), [0]);
    assert_eq!(ids(&cluster), ["a"]);

    let store = |upsertions| AccessCommand::AlterScram { deletions: vec![], upsertions };
    let delete = |mechanism| AccessCommand::AlterScram {
        deletions: vec![ScramDeletion { user: "ann".into(), mechanism }],
        upsertions: vec![],
    };
    let both = store(vec![credential("ann", 1, 4096), credential("ann", 2, 4096)]);
    assert_eq!(codes(&mut cluster, both), [0, 0]);
    assert_eq!(codes(&mut cluster, delete(1)), [0]);
    assert_eq!(ids(&cluster), ["a"], "the other credential remains");
    assert_eq!(codes(&mut cluster, delete(2)), [0]);
    assert!(ids(&cluster).is_empty());
}

#[test]
fn roles_and_tokens_require_feature_level_2() {
    let mut cluster = Cluster::with_racks(&["-"]);
    cluster.state = State::default();
    let roles = AccessCommand::AlterRoles(vec![RoleChange::Create { name: "ops".into() }]);
    let created = AccessCommand::CreateToken { id: "a".into(), token: token("User:a", 0, 9) };
    for command in [roles, created] {
        let rejected = cluster.run(ControllerCommand::Access(command)).expect_err("too early");
        assert_eq!(rejected.code, ErrorCode::UNSUPPORTED_VERSION);
    }
}

#[test]
fn session_key_rotates_once_and_retains_the_previous_key() {
    let mut cluster = Cluster::with_racks(&["-"]);
    let mut renew = |created_ms, after_ms| {
        let key = SessionKey { created_ms, secret: Secret(vec![1; 32]) };
        assert_eq!(codes(&mut cluster, AccessCommand::RenewSessionKey { key, after_ms }), [0]);
        let state = State::restore(&cluster.state.snapshot()).expect("valid");
        state.image().session_keys().iter().map(|key| key.created_ms).collect::<Vec<_>>()
    };
    assert_eq!(renew(10, 0), [10]);
    assert_eq!(renew(11, 0), [10], "a concurrent rotation is ignored");
    assert_eq!(renew(20, 10), [20, 10]);
    assert_eq!(renew(30, 20), [30, 20]);
}
