"""The requests that can be sent to a source cluster. All of them only read.

Each has one version that Apache Kafka accepts from 2.8 on, unless noted.
"""

from dataclasses import dataclass

from headrace.source.codec import Schema


@dataclass(frozen=True)
class Api:
    name: str
    key: int
    version: int
    request: dict[str, Schema]
    response: dict[str, Schema]
    flexible: bool = False


def _fields(names: str, **arrays: Schema) -> dict[str, Schema]:
    """Return a structure of `name:type` fields, followed by arrays. The default type is string."""
    pairs = (field.partition(":") for field in names.split())
    scalars: dict[str, Schema] = {name: kind or "string" for name, _, kind in pairs}
    return scalars | {name: [item] for name, item in arrays.items()}


_THROTTLE = "throttle_ms:int32"
_ERROR = "error_code:int16 error_message"

API_VERSIONS = Api(
    "ApiVersions",
    18,
    0,
    {},
    _fields("error_code:int16", apis=_fields("key:int16 min:int16 max:int16")),
)
SASL_HANDSHAKE = Api(
    "SaslHandshake", 17, 1, _fields("mechanism"), _fields("error_code:int16", mechanisms="string")
)
SASL_AUTHENTICATE = Api(
    "SaslAuthenticate", 36, 0, _fields("token:bytes"), _fields(f"{_ERROR} token:bytes")
)

_PARTITION = _fields("error_code:int16 index:int32 leader:int32", replicas="int32", isr="int32")
METADATA = Api(
    "Metadata",
    3,
    4,
    _fields("", topics="string") | _fields("allow_auto_topic_creation:bool"),
    _fields(_THROTTLE, brokers=_fields("id:int32 host port:int32 rack"))
    | _fields(
        "cluster_id controller_id:int32",
        topics=_fields("error_code:int16 name is_internal:bool", partitions=_PARTITION),
    ),
)
_OFFSET = _fields("index:int32 error_code:int16 timestamp:int64 offset:int64")
LIST_OFFSETS = Api(
    "ListOffsets",
    2,
    2,
    _fields(
        "replica_id:int32 isolation_level:int8",
        topics=_fields("name", partitions=_fields("index:int32 timestamp:int64")),
    ),
    _fields(_THROTTLE, topics=_fields("name", partitions=_OFFSET)),
)
_PRODUCER = _fields(
    "id:int64 epoch:int32 sequence:int32 timestamp:int64 coordinator_epoch:int32 open_at:int64"
)
DESCRIBE_PRODUCERS = Api(
    "DescribeProducers",
    61,
    0,
    _fields("", topics=_fields("name", partitions="int32")),
    _fields(
        _THROTTLE,
        topics=_fields("name", partitions=_fields(f"index:int32 {_ERROR}", producers=_PRODUCER)),
    ),
    flexible=True,
)
_REPLICA = _fields("index:int32 size:int64 offset_lag:int64 is_future:bool")
DESCRIBE_LOG_DIRS = Api(
    "DescribeLogDirs",
    35,
    1,
    _fields("", topics=_fields("name", partitions="int32")),
    _fields(
        _THROTTLE,
        dirs=_fields("error_code:int16 path", topics=_fields("name", partitions=_REPLICA)),
    ),
)
_CONFIG = _fields(
    "name value read_only:bool source:int8 is_sensitive:bool",
    synonyms=_fields("name value source:int8"),
)
DESCRIBE_CONFIGS = Api(
    "DescribeConfigs",
    32,
    1,
    _fields("", resources=_fields("type:int8 name", keys="string"))
    | _fields("include_synonyms:bool"),
    _fields(_THROTTLE, results=_fields(f"{_ERROR} type:int8 name", configs=_CONFIG)),
)

LIST_GROUPS = Api(
    "ListGroups",
    16,
    2,
    {},
    _fields(f"{_THROTTLE} error_code:int16", groups=_fields("id protocol_type")),
)
# Since Kafka 3.8.
LIST_GROUPS_WITH_TYPES = Api(
    "ListGroups",
    16,
    5,
    _fields("", states="string", types="string"),
    _fields(f"{_THROTTLE} error_code:int16", groups=_fields("id protocol_type state type")),
    flexible=True,
)
DESCRIBE_GROUPS = Api(
    "DescribeGroups",
    15,
    2,
    _fields("", groups="string"),
    _fields(
        _THROTTLE,
        groups=_fields(
            "error_code:int16 id state protocol_type protocol",
            members=_fields("id client_id host metadata:bytes assignment:bytes"),
        ),
    ),
)
_ASSIGNMENT = _fields("", topics=_fields("id:uuid name", partitions="int32"))
_CONSUMER: dict[str, Schema] = {
    **_fields("id instance_id rack epoch:int32 client_id host", topics="string"),
    "regex": "string",
    "assignment": _ASSIGNMENT,
    "target_assignment": _ASSIGNMENT,
}
# Since Kafka 3.8.
CONSUMER_GROUP_DESCRIBE = Api(
    "ConsumerGroupDescribe",
    69,
    0,
    _fields("", groups="string") | _fields("include_operations:bool"),
    _fields(
        _THROTTLE,
        groups=_fields(
            f"{_ERROR} id state epoch:int32 assignment_epoch:int32 assignor", members=_CONSUMER
        )
        | _fields("operations:int32"),
    ),
    flexible=True,
)

_RESOURCE = "resource_type:int8 resource_name pattern_type:int8"
_ACL = "principal host operation:int8 permission:int8"
DESCRIBE_ACLS = Api(
    "DescribeAcls",
    29,
    1,
    _fields(f"{_RESOURCE} {_ACL}"),
    _fields(f"{_THROTTLE} {_ERROR}", resources=_fields(_RESOURCE, acls=_fields(_ACL))),
)
DESCRIBE_CLIENT_QUOTAS = Api(
    "DescribeClientQuotas",
    48,
    0,
    _fields("", components=_fields("type match_type:int8 match")) | _fields("strict:bool"),
    _fields(
        f"{_THROTTLE} {_ERROR}",
        entries=_fields("", entity=_fields("type name"), values=_fields("key value:float64")),
    ),
)
DESCRIBE_SCRAM_USERS = Api(
    "DescribeUserScramCredentials",
    50,
    0,
    _fields("", users=_fields("name")),
    _fields(
        f"{_THROTTLE} {_ERROR}",
        users=_fields(f"name {_ERROR}", credentials=_fields("mechanism:int8 iterations:int32")),
    ),
    flexible=True,
)
