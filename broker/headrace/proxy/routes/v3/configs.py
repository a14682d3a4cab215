"""REST v3: settings of the cluster, its brokers and topics."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any, Literal, NamedTuple

from fastapi import APIRouter, Path, Response
from fastapi.responses import JSONResponse
from pydantic import BeforeValidator, Field

from headrace.proxy.errors import KafkaError, ProxyError
from headrace.proxy.routes import Model, TopicName
from headrace.proxy.routes.v3.cluster import PREFIX, Named
from headrace.proxy.routes.v3.clusters import BrokerId, find

if TYPE_CHECKING:
    from headrace.proxy.routes.v3.cluster import Cluster

router = APIRouter(tags=["v3: settings"])

TOPIC, BROKER = 2, 4
SET, DELETE = 0, 1
SOURCES = {
    1: "DYNAMIC_TOPIC_CONFIG",
    2: "DYNAMIC_BROKER_CONFIG",
    3: "DYNAMIC_DEFAULT_BROKER_CONFIG",
    4: "STATIC_BROKER_CONFIG",
    5: "DEFAULT_CONFIG",
    6: "DYNAMIC_BROKER_LOGGER_CONFIG",
}


def _text(value: Any) -> Any:
    """People write 5 and true where settings are text."""
    if isinstance(value, bool):
        return str(value).lower()
    return str(value) if isinstance(value, int | float) else value


Text = Annotated[str | None, BeforeValidator(_text)]


class Value(Model):
    """A setting's value."""

    value: Text = Field(description="As text.")


class Change(Model):
    """A change of a setting."""

    name: str
    value: Text = None
    operation: Literal["SET", "DELETE"] = "SET"


class Changes(Model):
    """Changes that are made together, or not at all."""

    data: list[Change] = Field(max_length=1_000)
    validate_only: bool = False


class TopicChanges(Model):
    """Configuration changes for one topic."""

    topic_name: str
    configs: list[Change] = Field(max_length=1_000)


class TopicsChanges(Model):
    """Configuration changes for several topics."""

    data: list[TopicChanges] = Field(max_length=1_000)
    validate_only: bool = False


class Of(NamedTuple):
    """Whose settings: the cluster's, a broker's or a topic's."""

    kind: str
    resource: int
    name: str
    at: list[object]
    fields: dict[str, Any]

    @property
    def node(self) -> int | None:
        """Who knows them: each broker its own."""
        return int(self.name) if self.resource == BROKER and self.name else None


def _of_cluster() -> Of:
    return Of("ClusterConfig", BROKER, "", ["broker-configs"], {"config_type": "BROKER"})


def _of_broker(cluster: Cluster, broker_id: int) -> Of:
    find(cluster, broker_id)
    at: list[object] = ["brokers", broker_id, "configs"]
    return Of("BrokerConfig", BROKER, str(broker_id), at, {"broker_id": broker_id})


def _of_topic(topic: str) -> Of:
    return Of("TopicConfig", TOPIC, topic, ["topics", topic, "configs"], {"topic_name": topic})


async def _read(cluster: Cluster, of: Of) -> list[dict[str, Any]]:
    resource = {"resource_type": of.resource, "resource_name": of.name}
    request = {"resources": [resource], "include_synonyms": True}
    result = (await cluster.kafka.call("DescribeConfigs", request, node=of.node))["results"][0]
    if result["error_code"]:
        raise KafkaError(result["error_code"], result["error_message"], of.name)
    return [_shown(cluster, of, config) for config in result["configs"]]


def _shown(cluster: Cluster, of: Of, config: dict[str, Any]) -> dict[str, Any]:
    source = SOURCES.get(config["config_source"], "UNKNOWN")
    crn = "/".join(f"{key}={value}" for key, value in of.fields.items() if key != "config_type")
    return cluster.item(
        of.kind,
        [*of.at, config["name"]],
        f"{crn.replace('_name', '').replace('_id', '')}/config={config['name']}".lstrip("/"),
        **of.fields,
        name=config["name"],
        value=config["value"],
        is_default=source == "DEFAULT_CONFIG",
        is_read_only=config["read_only"],
        is_sensitive=config["is_sensitive"],
        source=source,
        synonyms=[
            {
                "name": one["name"],
                "value": one["value"],
                "source": SOURCES.get(one["source"], "UNKNOWN"),
            }
            for one in config["synonyms"]
        ],
    )


async def _all(cluster: Cluster, of: Of) -> dict[str, Any]:
    return cluster.items(of.kind, of.at, await _read(cluster, of))


async def _one(cluster: Cluster, of: Of, name: str) -> dict[str, Any]:
    for config in await _read(cluster, of):
        if config["name"] == name:
            return config
    raise ProxyError(404, f"Config {name} cannot be found.")


async def alter(cluster: Cluster, of: Of, body: Changes) -> None:
    """Changes settings. Raises ProxyError."""
    entries = [
        {
            "name": change.name,
            "value": change.value,
            "config_operation": SET if change.operation == "SET" else DELETE,
        }
        for change in body.data
    ]
    resource = {"resource_type": of.resource, "resource_name": of.name, "configs": entries}
    request = {"resources": [resource], "validate_only": body.validate_only}
    answer = await cluster.kafka.call("IncrementalAlterConfigs", request, node=of.node)
    for result in answer["responses"]:
        if result["error_code"]:
            raise KafkaError(result["error_code"], result["error_message"], of.name)


def _change(name: str, value: str | None, operation: Literal["SET", "DELETE"]) -> Changes:
    return Changes(data=[Change(name=name, value=value, operation=operation)])


Config = Annotated[str, Path(description="The setting.")]


@router.get(f"{PREFIX}/broker-configs", summary="The cluster's settings")
async def of_cluster(cluster: Named) -> dict[str, Any]:
    """Those that hold for all brokers."""
    return await _all(cluster, _of_cluster())


@router.post(f"{PREFIX}/broker-configs:alter", status_code=204, summary="Change several")
async def alter_cluster(cluster: Named, body: Changes) -> None:
    """Of the cluster's settings, all or none."""
    await alter(cluster, _of_cluster(), body)


@router.get(f"{PREFIX}/broker-configs/{{name}}", summary="One of the cluster's settings")
async def one_of_cluster(cluster: Named, name: Config) -> dict[str, Any]:
    """With its source."""
    return await _one(cluster, _of_cluster(), name)


@router.put(f"{PREFIX}/broker-configs/{{name}}", status_code=204, summary="Change it")
async def set_for_cluster(cluster: Named, name: Config, body: Value) -> None:
    """For all brokers."""
    await alter(cluster, _of_cluster(), _change(name, body.value, "SET"))


@router.delete(f"{PREFIX}/broker-configs/{{name}}", status_code=204, summary="Reset it")
async def reset_for_cluster(cluster: Named, name: Config) -> None:
    """To its default."""
    await alter(cluster, _of_cluster(), _change(name, None, "DELETE"))


@router.get(f"{PREFIX}/brokers/-/configs", summary="List the configuration of all brokers")
async def of_brokers(cluster: Named) -> dict[str, Any]:
    """Return the configuration of every live broker."""
    configs: list[dict[str, Any]] = []
    for broker in cluster.about["brokers"]:
        configs += await _read(cluster, _of_broker(cluster, broker["broker_id"]))
    return cluster.items("BrokerConfig", ["brokers", "-", "configs"], configs)


@router.get(f"{PREFIX}/brokers/{{broker_id}}/configs", summary="A broker's settings")
async def of_broker(cluster: Named, broker_id: BrokerId) -> dict[str, Any]:
    """As that broker has them."""
    return await _all(cluster, _of_broker(cluster, broker_id))


@router.post(
    f"{PREFIX}/brokers/{{broker_id}}/configs:alter", status_code=204, summary="Change several"
)
async def alter_broker(cluster: Named, broker_id: BrokerId, body: Changes) -> None:
    """Of a broker's settings, all or none."""
    await alter(cluster, _of_broker(cluster, broker_id), body)


@router.get(f"{PREFIX}/brokers/{{broker_id}}/configs/{{name}}", summary="One of a broker's")
async def one_of_broker(cluster: Named, broker_id: BrokerId, name: Config) -> dict[str, Any]:
    """With its source."""
    return await _one(cluster, _of_broker(cluster, broker_id), name)


@router.put(
    f"{PREFIX}/brokers/{{broker_id}}/configs/{{name}}", status_code=204, summary="Change it"
)
async def set_for_broker(cluster: Named, broker_id: BrokerId, name: Config, body: Value) -> None:
    """For this broker."""
    await alter(cluster, _of_broker(cluster, broker_id), _change(name, body.value, "SET"))


@router.delete(
    f"{PREFIX}/brokers/{{broker_id}}/configs/{{name}}", status_code=204, summary="Reset it"
)
async def reset_for_broker(cluster: Named, broker_id: BrokerId, name: Config) -> None:
    """To what holds for the cluster."""
    await alter(cluster, _of_broker(cluster, broker_id), _change(name, None, "DELETE"))


@router.get(f"{PREFIX}/topics/-/configs", summary="All topics' settings")
async def of_topics(cluster: Named) -> dict[str, Any]:
    """Of those that the caller may see."""
    found: list[dict[str, Any]] = []
    for topic in await cluster.kafka.topics():
        if not topic["is_internal"]:
            found += await _read(cluster, _of_topic(topic["name"]))
    return cluster.items("TopicConfig", ["topics", "-", "configs"], found)


@router.post(
    f"{PREFIX}/topics/-/configs:alter",
    status_code=204,
    summary="Alter the configuration of several topics",
    responses={207: {"description": "`failures` lists the topics that were not altered."}},
)
async def alter_topics(cluster: Named, body: TopicsChanges) -> Response:
    """Alter each topic atomically, independently of the others."""
    failures = []
    for topic in body.data:
        changes = Changes(data=topic.configs, validate_only=body.validate_only)
        try:
            await alter(cluster, _of_topic(topic.topic_name), changes)
        except ProxyError as error:
            failures.append(
                {"topic_name": topic.topic_name, "error_code": error.code, "message": error.message}
            )
    return JSONResponse({"failures": failures}, 207) if failures else Response(status_code=204)


@router.get(f"{PREFIX}/topics/{{topic:quoted}}/configs", summary="A topic's settings")
async def of_topic(cluster: Named, topic: TopicName) -> dict[str, Any]:
    """With those that it has from the cluster."""
    return await _all(cluster, _of_topic(topic))


@router.post(
    f"{PREFIX}/topics/{{topic:quoted}}/configs:alter", status_code=204, summary="Change several"
)
async def alter_topic(cluster: Named, topic: TopicName, body: Changes) -> None:
    """Of a topic's settings, all or none."""
    await alter(cluster, _of_topic(topic), body)


@router.get(f"{PREFIX}/topics/{{topic:quoted}}/configs/{{name}}", summary="One of a topic's")
async def one_of_topic(cluster: Named, topic: TopicName, name: Config) -> dict[str, Any]:
    """With its source."""
    return await _one(cluster, _of_topic(topic), name)


@router.put(
    f"{PREFIX}/topics/{{topic:quoted}}/configs/{{name}}", status_code=204, summary="Change it"
)
async def set_for_topic(cluster: Named, topic: TopicName, name: Config, body: Value) -> None:
    """For this topic."""
    await alter(cluster, _of_topic(topic), _change(name, body.value, "SET"))


@router.delete(
    f"{PREFIX}/topics/{{topic:quoted}}/configs/{{name}}", status_code=204, summary="Reset it"
)
async def reset_for_topic(cluster: Named, topic: TopicName, name: Config) -> None:
    """To what holds for the cluster."""
    await alter(cluster, _of_topic(topic), _change(name, None, "DELETE"))
