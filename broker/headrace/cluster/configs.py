"""Read and change the configuration of topics, brokers, groups and the cluster."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import TYPE_CHECKING, NamedTuple, TypedDict

from headrace.cluster.errors import INVALID, RequestError, raise_for_error

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated import models
    from headrace.cluster.kafka import User
    from headrace.cluster.transport import Transport

# Changing these requires ALTER on the cluster in addition to ALTER_CONFIGS. The engine applies the
# same rule to Kafka requests (`properties::PROTECTED`).
SECURITY_PROPERTIES = frozenset(
    {"allow.everyone.if.no.acl.found", "audit.log.enable", "authorization", "super.users"}
)
STATE_TOPICS = frozenset(
    {"_schemas", "_headrace_transforms", "__consumer_offsets", "__transaction_state"}
)
_SET, _DELETE = 0, 1


class ResourceType(IntEnum):
    TOPIC = 2
    BROKER = 4
    CLIENT_METRICS = 16
    GROUP = 32


class ConfigSource(IntEnum):
    UNKNOWN = 0
    DYNAMIC_TOPIC_CONFIG = 1
    DYNAMIC_BROKER_CONFIG = 2
    DYNAMIC_DEFAULT_BROKER_CONFIG = 3
    STATIC_BROKER_CONFIG = 4
    DEFAULT_CONFIG = 5
    DYNAMIC_BROKER_LOGGER_CONFIG = 6
    DYNAMIC_CLIENT_METRICS_CONFIG = 7
    DYNAMIC_GROUP_CONFIG = 8


class Synonym(TypedDict):
    name: str
    value: str | None
    source: int


class ConfigEntry(TypedDict):
    name: str
    value: str | None
    config_source: int
    read_only: bool
    is_sensitive: bool
    synonyms: list[Synonym]
    documentation: str | None


class ConfigChange(NamedTuple):
    name: str
    value: str | None = None
    delete: bool = False


def check_stays_compacted(topic: str, values: Mapping[str, str | None]) -> None:
    """Raise RequestError if retention would delete the state in one of the cluster's own topics."""
    if topic in STATE_TOPICS and values.get("cleanup.policy", "compact") != "compact":
        raise RequestError(
            INVALID, f"{topic} holds the cluster's own state, and must stay compacted"
        )


def set_or_delete(values: Mapping[str, str | None]) -> list[ConfigChange]:
    """Return changes that set the values, and remove the overrides whose value is None."""
    return [ConfigChange(name, value, delete=value is None) for name, value in values.items()]


@dataclass(frozen=True)
class Configs:
    """Kafka's config APIs. `node` is the broker that handles the request; default: this one."""

    _kafka: Transport

    async def describe(
        self,
        resource_type: ResourceType,
        name: str,
        *,
        keys: list[str] | None = None,
        documentation: bool = False,
        node: int | None = None,
    ) -> list[ConfigEntry]:
        resource = {"resource_type": resource_type, "resource_name": name}
        request = {
            "resources": [resource | {"configuration_keys": keys}],
            "include_synonyms": True,
            "include_documentation": documentation,
        }
        described = (await self._kafka.call("DescribeConfigs", request, node=node))["results"][0]
        raise_for_error(described, name)
        entries: list[ConfigEntry] = described["configs"]
        return entries

    async def topic_values(self, names: list[str], keys: list[str]) -> dict[str, dict[str, str]]:
        """Return some properties of several topics, omitting missing and unauthorized topics."""
        resources = [
            {"resource_type": ResourceType.TOPIC, "resource_name": name, "configuration_keys": keys}
            for name in names
        ]
        response = await self._kafka.call("DescribeConfigs", {"resources": resources})
        return {
            topic["resource_name"]: {entry["name"]: entry["value"] for entry in topic["configs"]}
            for topic in response["results"]
            if not topic["error_code"]
        }

    async def alter(
        self,
        resource_type: ResourceType,
        name: str,
        changes: Iterable[ConfigChange],
        *,
        validate_only: bool = False,
        node: int | None = None,
        about: str | None = None,
    ) -> None:
        """Apply all of the changes, or none. Errors name `about`; default: the resource."""
        configs = [
            {"name": key, "value": value, "config_operation": _DELETE if delete else _SET}
            for key, value, delete in changes
        ]
        resource = {"resource_type": resource_type, "resource_name": name, "configs": configs}
        request = {"resources": [resource], "validate_only": validate_only}
        response = await self._kafka.call("IncrementalAlterConfigs", request, node=node)
        raise_for_error(response["responses"][0], name if about is None else about)


@dataclass(frozen=True)
class ClusterConfig:
    _engine: EngineApi

    async def describe(self) -> list[models.ConfigProperty]:
        return await self._engine.cluster_config()

    async def alter(
        self,
        user: User,
        upsert: Mapping[str, str],
        remove: Iterable[str] = (),
        *,
        validate_only: bool = False,
    ) -> None:
        """Apply all of the changes, or none. The audit log attributes them to `user`."""
        await self._engine.set_cluster_config(
            set=dict(upsert),
            remove=list(remove),
            validate_only=validate_only,
            actor={"principal": user.principal, "host": user.host},
        )
