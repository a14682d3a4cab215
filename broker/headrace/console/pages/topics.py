"""The list of topics, and one topic: partitions, readers, settings."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from starlette.exceptions import HTTPException
from starlette.routing import Route

from headrace.cli.errors import CliError
from headrace.cluster.kafka import EARLIEST, LATEST, TopicPartition
from headrace.console.lists import sizes_of, topics_page
from headrace.console.page import PAGE_ROWS, Asked, form_of, pages
from headrace.console.plots import DAY_S
from headrace.console.reading import reads_of
from headrace.proxy.errors import KafkaError
from headrace.units import config_value

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

TOPIC = 2
SET, DELETE = 0, 1
# Where a topic's setting comes from, in the words of DescribeConfigs.
OWN = 1
SORTS = frozenset({"name", "partitions", "trouble", "size", "written"})


def check(answer: dict[str, Any], about: str) -> None:
    """Raises KafkaError with what an answer refuses."""
    if number := answer.get("error_code", 0):
        raise KafkaError(number, answer.get("error_message"), about)


def known(name: str) -> str:
    """A topic's address."""
    return f"/topics/{quote(name, safe='')}"


async def _topics(request: Request) -> Response:
    asked = Asked(request)
    only, sort = asked.query("only", "own"), asked.query("sort", "name")
    start = asked.number("from")
    found = await topics_page(
        asked,
        search=asked.query("q"),
        only=only if only in {"own", "not_well", "internal"} else "own",
        sort=sort if sort in SORTS else "name",
        descending=asked.query("order") == "down",
        **{"from": start, "limit": PAGE_ROWS},
    )
    return asked.show(
        "topics.html",
        title="Topics",
        found=found,
        silent=found["silent"],
        only=only,
        sort=sort,
        search=asked.query("q"),
        cut=pages(found["found"], start),
    )


async def _create(request: Request) -> Response:
    asked, form = Asked(request), await form_of(request)
    name = form.get("name", "").strip()
    numbers = [form.get(key, "").strip() or "-1" for key in ("partitions", "replicas")]
    if not all(text.lstrip("-").isdecimal() for text in numbers):
        raise HTTPException(
            400, "partitions and replicas are numbers; empty: the cluster's default"
        )
    topic = {
        "name": name,
        "num_partitions": int(numbers[0]),
        "replication_factor": int(numbers[1]),
        "assignments": [],
        "configs": [],
    }
    request_ = {"topics": [topic], "timeout_ms": 15_000, "validate_only": False}
    check((await asked.kafka.call("CreateTopics", request_))["topics"][0], name)
    return asked.done(known(name), f"Topic {name} is made.")


async def head_of(asked: Asked) -> dict[str, Any]:
    """What stands above all tabs of a topic. Raises ProxyError if it is not there."""
    name = asked.request.path_params["topic"]
    (topic,) = await asked.kafka.topics([name])
    sizes, silent = await sizes_of(asked, [name])
    return {
        "title": name,
        "topic": topic,
        "name": name,
        "size": sizes.get(name),
        "silent": silent,
        "base": known(name),
    }


async def _partitions(request: Request) -> Response:
    asked = Asked(request)
    head = await head_of(asked)
    rows = sorted(head["topic"]["partitions"], key=lambda one: one["partition_index"])
    start = asked.number("from")
    shown = rows[start : start + 2 * PAGE_ROWS]
    places = [
        TopicPartition(head["name"], one["partition_index"])
        for one in shown
        if one["leader_id"] >= 0
    ]
    first, end = await asyncio.gather(
        asked.kafka.offsets(dict.fromkeys(places, EARLIEST)),
        asked.kafka.offsets(dict.fromkeys(places, LATEST)),
    )
    nodes = sorted({node for one in rows for node in one["replica_nodes"]})
    bounds = {place.partition: (first[place], end[place]) for place in places}
    cut = pages(len(rows), start, 2 * PAGE_ROWS)
    now = time.time()
    return asked.show(
        "topic_partitions.html", **head, rows=shown, nodes=nodes, bounds=bounds, cut=cut,
        day_s=DAY_S, written=await asked.console.sampler.topic(head["name"]),
        marks=[] if asked.hides_health else asked.console.history.marks_since(now - DAY_S),
    )  # fmt: skip


async def _readers(request: Request) -> Response:
    asked = Asked(request)
    head = await head_of(asked)
    return asked.show("topic_groups.html", **head, groups=await reads_of(asked, head["name"]))


async def _configs(asked: Asked, name: str) -> list[dict[str, Any]]:
    resource = {"resource_type": TOPIC, "resource_name": name, "configuration_keys": None}
    request = {"resources": [resource], "include_synonyms": True, "include_documentation": True}
    answer = (await asked.kafka.call("DescribeConfigs", request))["results"][0]
    check(answer, name)
    found: list[dict[str, Any]] = answer["configs"]
    return sorted(found, key=lambda one: (one["config_source"] != OWN, one["name"]))


async def _settings(request: Request) -> Response:
    asked = Asked(request)
    head = await head_of(asked)
    configs = await _configs(asked, head["name"])
    may_alter = await asked.console.may(asked.user, "alter_configs", "topic", head["name"])
    may_delete = await asked.console.may(asked.user, "delete", "topic", head["name"])
    return asked.show(
        "topic_settings.html",
        **head,
        configs=configs,
        own=OWN,
        key=asked.query("key"),
        may_alter=may_alter,
        may_delete=may_delete,
    )


async def _alter(request: Request) -> Response:
    """Sets one setting, or takes it back to what holds for the cluster."""
    asked, form = Asked(request), await form_of(request)
    name, key = request.path_params["topic"], form.get("key", "")
    try:
        value = config_value(key, form.get("value", "").strip())
    except CliError as error:
        raise HTTPException(400, str(error)) from error
    back = "default" in form
    change = {
        "name": key,
        "config_operation": DELETE if back else SET,
        "value": None if back else value,
    }
    resource = {"resource_type": TOPIC, "resource_name": name, "configs": [change]}
    request_ = {"resources": [resource], "validate_only": False}
    check((await asked.kafka.call("IncrementalAlterConfigs", request_))["responses"][0], key)
    done = f"{key} follows the cluster again." if back else f"{key} is {value}."
    return asked.done(f"{known(name)}/settings", done)


async def _delete(request: Request) -> Response:
    asked, form = Asked(request), await form_of(request)
    name = request.path_params["topic"]
    if form.get("name", "").strip() != name:
        raise HTTPException(
            400, f"type the topic's name, {name}, to delete it; nothing was deleted"
        )
    request_ = {"topics": [{"name": name}], "topic_names": [name], "timeout_ms": 15_000}
    check((await asked.kafka.call("DeleteTopics", request_))["responses"][0], name)
    return asked.done("/topics", f"Topic {name} is deleted, with its records.")


ROUTES = [
    Route("/topics", _topics),
    Route("/topics", _create, methods=["POST"]),
    Route("/topics/{topic:quoted}/partitions", _partitions),
    Route("/topics/{topic:quoted}/groups", _readers),
    Route("/topics/{topic:quoted}/settings", _settings),
    Route("/topics/{topic:quoted}/settings", _alter, methods=["POST"]),
    Route("/topics/{topic:quoted}/delete", _delete, methods=["POST"]),
]
