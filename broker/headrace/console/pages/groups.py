"""Who reads, how far behind, and what a group is stuck on."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from starlette.exceptions import HTTPException
from starlette.routing import Route

from headrace.cluster.kafka import TopicPartition
from headrace.console.page import PAGE_ROWS, Asked, form_of, pages, whole_number
from headrace.console.pages.records import moment_of
from headrace.console.plots import DAY_S
from headrace.console.reading import Read, Reads, groups_of, reads, waiting_since
from headrace.proxy.errors import ProxyError
from headrace.words import plural

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

TARGETS = ("start", "end", "time", "offset", "by")
MEMBER_FIELDS = ("member_id", "client_id", "client_host")


async def _groups(request: Request) -> Response:
    asked = Asked(request)
    listed, silent = await groups_of(asked)
    text = asked.query("q").lower()
    found = [one for one in listed if text in one["group_id"].lower()]
    lags = await asked.console.sampler.lags()
    found.sort(key=lambda one: lags.get(one["group_id"], (0, 0)), reverse=True)
    start = asked.number("from")
    shown = found[start : start + PAGE_ROWS]

    async def look(one: dict[str, Any]) -> Reads:
        group = Reads(one["group_id"], one["group_state"], one["group_type"])
        try:
            group.places = await reads(asked, group.group)
            await waiting_since(asked, group.places)
        except ProxyError:
            group.state = f"{group.state} (not readable now)"
        return group

    groups = await asyncio.gather(*map(look, shown))
    return asked.show(
        "groups.html",
        title="Groups",
        groups=groups,
        silent=silent,
        search=asked.query("q"),
        cut=pages(len(found), start),
    )


async def _members(asked: Asked, group: str, kind: str) -> tuple[str, list[dict[str, Any]]]:
    """The state, and who reads what, whatever protocol the group speaks."""
    if kind == "consumer":
        request: dict[str, Any] = {"group_ids": [group], "include_authorized_operations": False}
        one = await asked.kafka.of_group("ConsumerGroupDescribe", request, group, inside="groups")
        state = one["group_state"]
        members = [
            {
                **{name: member[name] for name in MEMBER_FIELDS},
                "places": [
                    TopicPartition(topic["topic_name"], partition)
                    for topic in member["assignment"]["topic_partitions"]
                    for partition in topic["partitions"]
                ],
            }
            for member in one["members"]
        ]
        return state, members
    request = {"groups": [group], "include_authorized_operations": False}
    one = await asked.kafka.of_group("DescribeGroups", request, group, inside="groups")
    members = [
        {
            **{name: member[name] for name in MEMBER_FIELDS},
            "places": [
                TopicPartition(topic["topic"], partition)
                for topic in member["member_assignment"]
                for partition in topic["partitions"]
            ],
        }
        for member in one["members"]
    ]
    return one["group_state"], members


async def _group(request: Request) -> Response:
    asked = Asked(request)
    name = request.path_params["group"]
    listed, _ = await groups_of(asked)
    known = next((one for one in listed if one["group_id"] == name), None)
    if known is None:
        raise HTTPException(404, f"there is no group {name}")
    state, members = await _members(asked, name, known["group_type"].lower())
    found = await reads(asked, name)
    await waiting_since(asked, found)
    by_place = {place: member for member in members for place in member["places"]}
    for read in found:
        read.member = by_place.get(read.place)
    return asked.show(
        "group.html",
        title=name,
        name=name,
        state=state,
        kind=known["group_type"],
        members=members,
        reads=found,
        lag=sum(read.lag for read in found),
        may=await asked.console.may(asked.user, "read", "group", name),
        targets=TARGETS,
        base=f"/groups/{quote(name, safe='')}",
        history=await asked.console.sampler.group(name),
        marks=[] if asked.hides_health else asked.console.history.marks_since(time.time() - DAY_S),
        day_s=DAY_S,
    )


async def _targets(
    asked: Asked, found: list[Read], form: dict[str, str]
) -> dict[TopicPartition, int]:
    """The offsets that a form means. Raises HTTPException."""
    places, to, value = (
        [read.place for read in found],
        form.get("to", ""),
        form.get("value", "").strip(),
    )
    if to == "start":
        return {read.place: read.first for read in found}
    if to == "end":
        return {read.place: read.end for read in found}
    if to == "time":
        at = await asked.kafka.offsets(dict.fromkeys(places, moment_of(value)))
        return {read.place: at[read.place] if at[read.place] >= 0 else read.end for read in found}
    if to in {"offset", "by"}:
        count = whole_number(value, "number")
        return {
            read.place: min(
                read.end, max(read.first, count + (read.committed if to == "by" else 0))
            )
            for read in found
        }
    raise HTTPException(400, f"{to!r}: choose where to go on")


async def _reset(request: Request) -> Response:
    """Shows what a reset would do, and does it when asked again."""
    asked, form = Asked(request), await form_of(request)
    name = request.path_params["group"]
    topic, _, partition = form.get("place", "").rpartition("/")
    chosen = TopicPartition(topic, whole_number(partition, "place")) if topic else None
    found = [read for read in await reads(asked, name) if chosen in {None, read.place}]
    if "sure" in form:
        targets = {
            read.place: whole_number(form[f"{read.place.topic}/{read.place.partition}"], "offset")
            for read in found
            if f"{read.place.topic}/{read.place.partition}" in form
        }
        before = {read.place: read.committed for read in found}
        await asked.kafka.commit(name, targets)
        values = {f"{at.topic}/{at.partition}": [before[at], to] for at, to in targets.items()}
        await asked.note(changed={"kind": "offsets", "name": name, "values": values})
        where = f"/groups/{quote(name, safe='')}"
        moved = f"{len(targets)} {plural('partition', len(targets))}"
        return asked.done(where, f"The group goes on where you said, in {moved}.")
    targets = await _targets(asked, found, form)
    changes = [
        (read, targets[read.place]) for read in found if targets[read.place] != read.committed
    ]
    return asked.show(
        "reset.html", title=f"Move {name}", name=name, changes=changes, form=form,
        repeated=sum(max(0, read.committed - to) for read, to in changes),
        skipped=sum(max(0, to - read.committed) for read, to in changes),
        base=f"/groups/{quote(name, safe='')}",
    )  # fmt: skip


ROUTES = [
    Route("/groups", _groups),
    Route("/groups/{group:quoted}", _group),
    Route("/groups/{group:quoted}/reset", _reset, methods=["POST"]),
]
