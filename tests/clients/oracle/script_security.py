"""Oracle steps for ACLs, quotas, SCRAM credentials, delegation tokens and telemetry."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from conversation import api_step
from script_admin import UNKNOWN_ID

if TYPE_CHECKING:
    from conversation import Body, Step

ANY = 1
TOPIC, GROUP_TYPE, CLUSTER, TRANSACTIONAL_ID, USER = 2, 3, 4, 5, 7
LITERAL, PREFIXED, MATCH = 3, 4, 2
READ, WRITE, DESCRIBE = 3, 4, 8
DENY, ALLOW = 2, 3
EXACT, DEFAULT, ANY_ENTITY = 0, 1, 2
SHA_256, SHA_512 = 1, 2


def acl(**extra: Any) -> Body:
    return {
        "ResourceType": TOPIC,
        "ResourceName": "orders",
        "ResourcePatternType": LITERAL,
        "Principal": "User:anna",
        "Host": "*",
        "Operation": READ,
        "PermissionType": ALLOW,
        **extra,
    }


def acl_filter(**extra: Any) -> Body:
    """Return an ACL filter that matches everything by default."""
    return {
        "ResourceTypeFilter": ANY,
        "ResourceNameFilter": None,
        "PatternTypeFilter": ANY,
        "PrincipalFilter": None,
        "HostFilter": None,
        "Operation": ANY,
        "PermissionType": ANY,
        **extra,
    }


ACLS: list[tuple[str, Body]] = [
    ("an ACL", acl()),
    ("the same ACL", acl()),
    ("by prefix", acl(ResourceName="ord", ResourcePatternType=PREFIXED, Operation=WRITE)),
    ("denied", acl(PermissionType=DENY, Host="127.0.0.1")),
    (
        "about the cluster",
        acl(ResourceType=CLUSTER, ResourceName="kafka-cluster", Operation=DESCRIBE),
    ),
    (
        "about the cluster under another name",
        acl(ResourceType=CLUSTER, ResourceName="other", Operation=DESCRIBE),
    ),
    ("about all topics", acl(ResourceName="*")),
    ("no name", acl(ResourceName="")),
    ("no principal", acl(Principal="")),
    ("a principal without a type", acl(Principal="anna")),
    ("a principal of another type", acl(Principal="Group:anna")),
    ("no host", acl(Host="")),
    ("a host's name", acl(Host="example.org")),
    *(
        (f"the CIDR block {block}", acl(ResourceName=f"block-{index}", Host=block))
        for index, block in enumerate(
            (
                *("10.0.0.0/8", "10.1.2.3/8", "0.0.0.0/0", "2001:db8::/32", "::1/128"),
                *("10.0.0.0/33", "10.0.0/8", "10.0.0.0/", "example.org/8", "::/129"),
                *("10.0.0.0/255.0.0.0", "::ffff:10.0.0.0/104"),
            )
        )
    ),
    ("an unknown type", acl(ResourceType=77)),
    ("any type", acl(ResourceType=ANY)),
    ("an unknown pattern", acl(ResourcePatternType=77)),
    ("any pattern", acl(ResourcePatternType=ANY)),
    ("pattern match", acl(ResourcePatternType=MATCH)),
    ("an unknown operation", acl(Operation=77)),
    ("any operation", acl(Operation=ANY)),
    ("an operation invalid for topics", acl(Operation=9)),
    ("an unknown permission", acl(PermissionType=77)),
    ("any permission", acl(PermissionType=ANY)),
    ("about a group", acl(ResourceType=GROUP_TYPE, ResourceName="readers")),
    ("about a transactional id", acl(ResourceType=TRANSACTIONAL_ID, Operation=WRITE)),
    ("about a user", acl(ResourceType=USER, ResourceName="User:bob", Operation=13)),
]
FILTERS: list[tuple[str, Body]] = [
    ("all", {}),
    ("of topics", {"ResourceTypeFilter": TOPIC}),
    ("of one name", {"ResourceTypeFilter": TOPIC, "ResourceNameFilter": "orders"}),
    (
        "of matching patterns",
        {"ResourceTypeFilter": TOPIC, "ResourceNameFilter": "orders", "PatternTypeFilter": MATCH},
    ),
    ("by prefix", {"PatternTypeFilter": PREFIXED}),
    ("of one principal", {"PrincipalFilter": "User:anna"}),
    ("of nobody", {"PrincipalFilter": "User:nobody"}),
    ("of one host", {"HostFilter": "127.0.0.1"}),
    ("of a CIDR block", {"HostFilter": "10.0.0.0/8"}),
    ("of a host in a CIDR block", {"HostFilter": "10.0.0.1"}),
    ("of one operation", {"Operation": WRITE}),
    ("that deny", {"PermissionType": DENY}),
    ("of an unknown type", {"ResourceTypeFilter": 77}),
    ("of an unknown pattern", {"PatternTypeFilter": 77}),
    ("of an unknown operation", {"Operation": 77}),
    ("of an unknown permission", {"PermissionType": 77}),
    ("of a principal without a type", {"PrincipalFilter": "anna"}),
]


def acls() -> list[Step]:
    """Create, describe and delete ACLs."""
    script = [api_step("CreateAcls", 3, name, {"Creations": [fields]}) for name, fields in ACLS]
    script += [api_step("CreateAcls", v, "the same ACL", {"Creations": [acl()]}) for v in (1, 2)]
    script += [api_step("CreateAcls", 3, "none")]
    script += [api_step("DescribeAcls", 3, name, acl_filter(**fields)) for name, fields in FILTERS]
    script += [api_step("DescribeAcls", v, "all", acl_filter()) for v in (1, 2)]
    script += [
        api_step(
            "DeleteAcls", version, name, {"Filters": [acl_filter(**fields) for fields in filters]}
        )
        for version, name, filters in (
            (3, "none", []),
            (3, "of nobody", [{"PrincipalFilter": "User:nobody"}]),
            (3, "of an unknown type", [{"ResourceTypeFilter": 77}]),
            (3, "by prefix", [{"PatternTypeFilter": PREFIXED}]),
            (2, "that deny, and those again", [{"PermissionType": DENY}, {"PermissionType": DENY}]),
            (1, "all", [{}]),
        )
    ]
    script.append(api_step("DescribeAcls", 3, "all are gone", acl_filter()))
    return script


def quota(name: str, *entity: tuple[str, str | None], validate: bool = False, **op: Any) -> Step:
    """Set or remove one quota."""
    entry = {
        "Entity": [{"EntityType": kind, "EntityName": entity_name} for kind, entity_name in entity],
        "Ops": [{"Key": "producer_byte_rate", "Value": 1024.0, **op}],
    }
    return api_step("AlterClientQuotas", 1, name, {"Entries": [entry], "ValidateOnly": validate})


def quotas() -> list[Step]:
    """Set, describe and remove quotas."""
    anna = ("user", "anna")
    script = [
        quota("validated only", anna, validate=True),
        quota("of a user", anna),
        quota("of a user and a client", anna, ("client-id", "c")),
        quota("of the default user", ("user", None)),
        quota("of an address", ("ip", "127.0.0.1"), Key="connection_creation_rate"),
        quota("of an address, a key for users", ("ip", "127.0.0.1")),
        quota("of a user, a key for addresses", anna, Key="connection_creation_rate"),
        quota("of an invalid address", ("ip", "no address"), Key="connection_creation_rate"),
        quota("of an address and a user", ("ip", "127.0.0.1"), anna),
        quota("an unknown key", anna, Key="odd"),
        quota("of an unknown entity", ("odd", "x")),
        quota("of no entity"),
        quota("of twice the same", anna, anna),
        quota("below 0", anna, Value=-1.0),
        quota("0", ("user", "nil"), Value=0.0),
        quota("a fraction of bytes", ("user", "half"), Value=0.5),
        quota("a percentage above 100", anna, Key="request_percentage", Value=150.0),
        quota("removes what is not set", ("user", "nobody"), Remove=True),
        quota("an empty name", ("user", "")),
    ]
    script += [api_step("AlterClientQuotas", v, "nothing") for v in (0, 1)]
    filters: list[tuple[str, list[tuple[str, int, str | None]], bool]] = [
        ("all", [], False),
        ("of users", [("user", ANY_ENTITY, None)], False),
        ("of users only", [("user", ANY_ENTITY, None)], True),
        ("of one user", [("user", EXACT, "anna")], True),
        ("of the default user", [("user", DEFAULT, None)], True),
        ("of nobody", [("user", EXACT, "nobody")], False),
        ("of addresses", [("ip", ANY_ENTITY, None)], False),
        ("of an unknown entity", [("odd", ANY_ENTITY, None)], False),
        ("of twice the same", [("user", ANY_ENTITY, None)] * 2, False),
        ("of addresses and users", [("ip", ANY_ENTITY, None), ("user", ANY_ENTITY, None)], False),
        ("exactly no name", [("user", EXACT, None)], False),
        ("an unknown kind of match", [("user", 9, None)], False),
        ("an empty type", [("", ANY_ENTITY, None)], False),
    ]
    for name, parts, strict in filters:
        components = [
            {"EntityType": t, "MatchType": m, "Match": entity_name} for t, m, entity_name in parts
        ]
        body = {"Components": components, "Strict": strict}
        script.append(api_step("DescribeClientQuotas", 1, name, body))
    script.append(api_step("DescribeClientQuotas", 0, "all"))
    script += [
        quota(f"removes {entity_name}", ("user", entity_name), Remove=True)
        for entity_name in ("anna", None, "nil", "half")
    ]
    return script


def scram(name: str, body: Body) -> Step:
    return api_step("AlterUserScramCredentials", 0, name, body)


def credential(**extra: Any) -> Body:
    return {
        "Name": "anna",
        "Mechanism": SHA_256,
        "Iterations": 4096,
        "Salt": b"salt",
        "SaltedPassword": b"password",
        **extra,
    }


def credentials() -> list[Step]:
    """Create, describe and delete SCRAM credentials."""
    bob = {"Name": "bob", "Mechanism": SHA_256}
    script = [
        scram(name, {"Upsertions": [credential(**extra)]})
        for name, extra in (
            ("one", {}),
            ("one of the other mechanism", {"Mechanism": SHA_512, "Iterations": 8192}),
            ("few iterations", {"Iterations": 100}),
            ("many iterations", {"Iterations": 20_000}),
            ("an unknown mechanism", {"Mechanism": 7}),
            ("no name", {"Name": ""}),
        )
    ]
    script += [
        scram("none", {}),
        scram("deletes an unknown credential", {"Deletions": [bob]}),
        scram("deletes an unknown mechanism", {"Deletions": [{**bob, "Mechanism": 7}]}),
        scram("duplicates", {"Upsertions": [credential(Name="carl")] * 2}),
        scram(
            "both at once",
            {"Upsertions": [credential(Name="bob")], "Deletions": [bob]},
        ),
    ]
    script += [
        api_step("DescribeUserScramCredentials", 0, name, {"Users": users})
        for name, users in (
            ("all", None),
            ("none named", []),
            ("one", [{"Name": "anna"}]),
            ("nobody", [{"Name": "nobody"}]),
            ("duplicates", [{"Name": "anna"}] * 2),
            ("no name", [{"Name": ""}]),
        )
    ]
    script += [
        scram("deletes one", {"Deletions": [{"Name": "anna", "Mechanism": SHA_256}]}),
        api_step("DescribeUserScramCredentials", 0, "one is left", {"Users": [{"Name": "anna"}]}),
        scram("deletes the other", {"Deletions": [{"Name": "anna", "Mechanism": SHA_512}]}),
        api_step("DescribeUserScramCredentials", 0, "all are gone"),
    ]
    return script


def tokens() -> list[Step]:
    """Request delegation tokens, which an unauthenticated listener must reject."""
    anna = {"PrincipalType": "User", "PrincipalName": "anna"}
    script = [
        api_step("CreateDelegationToken", v, "plaintext", {"Renewers": [anna], "MaxLifetimeMs": -1})
        for v in (1, 2, 3)
    ]
    script += [
        api_step(
            *("CreateDelegationToken", 3, "for another owner"),
            {"OwnerPrincipalType": "User", "OwnerPrincipalName": "bob", "MaxLifetimeMs": 1000},
        ),
        api_step(
            "CreateDelegationToken",
            3,
            "an odd renewer",
            {"Renewers": [{**anna, "PrincipalType": "Odd"}]},
        ),
    ]
    for version in (1, 2):
        renewal = {"Hmac": b"hmac", "RenewPeriodMs": 1000}
        expiry = {"Hmac": b"hmac", "ExpiryTimePeriodMs": -1}
        script.append(api_step("RenewDelegationToken", version, "plaintext", renewal))
        script.append(api_step("ExpireDelegationToken", version, "plaintext", expiry))
    for version in (1, 2, 3):
        script += [
            api_step("DescribeDelegationToken", version, name, {"Owners": owners})
            for name, owners in (("all", None), ("none", []), ("of anna", [anna]))
        ]
    return script


def telemetry() -> list[Step]:
    """Exercise client telemetry (KIP-714)."""
    pushed = {"SubscriptionId": 1, "Metrics": b"metrics"}
    return [
        api_step("GetTelemetrySubscriptions", 0, "a new client"),
        api_step(
            "GetTelemetrySubscriptions", 0, "a client with an id", {"ClientInstanceId": UNKNOWN_ID}
        ),
        api_step("PushTelemetry", 0, "no id", pushed),
        api_step(
            "PushTelemetry", 0, "another subscription", {**pushed, "ClientInstanceId": UNKNOWN_ID}
        ),
        api_step(
            *("PushTelemetry", 0, "an unknown compression"),
            {**pushed, "ClientInstanceId": UNKNOWN_ID, "CompressionType": 9},
        ),
    ]


def steps() -> list[Step]:
    return [*acls(), *quotas(), *credentials(), *tokens(), *telemetry()]
