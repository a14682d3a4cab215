"""Consumer groups, their lag, offset resets, and transactions."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING
from urllib.parse import quote

from starlette.exceptions import HTTPException

from headrace.cluster.errors import RequestError
from headrace.cluster.kafka import Positions, TopicPartition
from headrace.console.context import PAGE_ROWS, Form, RequestContext, Routes, paginate, parse_int
from headrace.console.lag import GroupLag, PartitionLag, load_next_timestamps, partition_lags
from headrace.console.pages.records import parse_time
from headrace.console.plots import day_chart
from headrace.words import plural

if TYPE_CHECKING:
    from starlette.responses import Response

    from headrace.cluster.groups import GroupListing

ROUTES = Routes()


@ROUTES.get("/groups")
async def _groups(context: RequestContext) -> Response:
    listings, unreachable = await context.admin.groups.list_all()
    text = context.query("q").lower()
    matches = [listing for listing in listings if text in listing["group_id"].lower()]
    lags = await context.console.sampler.lags()
    matches.sort(key=lambda listing: lags.get(listing["group_id"], (0, 0)), reverse=True)
    start = context.number("from")
    visible = matches[start : start + PAGE_ROWS]

    async def measure(listing: GroupListing) -> GroupLag:
        group = GroupLag(listing["group_id"], listing["group_state"], listing["group_type"])
        try:
            group.partitions = await partition_lags(context, group.group)
            await load_next_timestamps(context, group.partitions)
        except RequestError:
            group.state = f"{group.state} (offsets unavailable)"
        return group

    groups = await asyncio.gather(*map(measure, visible))
    return context.render(
        "groups.html",
        title="Consumer groups",
        groups=groups,
        unreachable=unreachable,
        search=context.query("q"),
        page=paginate(len(matches), start),
    )


@ROUTES.get("/groups/{group:quoted}")
async def _group(context: RequestContext) -> Response:
    name = context.params["group"]
    listings, _ = await context.admin.groups.list_all()
    listing = next((group for group in listings if group["group_id"] == name), None)
    if listing is None:
        raise HTTPException(404, f"consumer group {name} not found")
    description = await context.admin.groups.describe(name)
    members = description.members
    lags = await partition_lags(context, name)
    await load_next_timestamps(context, lags)
    owners = {tp: member for member in members for tp in member.assignment}
    for entry in lags:
        entry.member = owners.get(entry.tp)
    return context.render(
        "group.html",
        title=name,
        name=name,
        state=description.state,
        kind=listing["group_type"],
        members=members,
        lags=lags,
        lag=sum(entry.lag for entry in lags),
        is_allowed=await context.is_allowed("read", "group", name),
        base=f"/groups/{quote(name, safe='')}",
        history=await context.console.sampler.group(name),
        **day_chart(context),
    )


async def _targets(context: RequestContext, lags: list[PartitionLag], form: Form) -> Positions:
    """Return the target offsets of a reset form. Raises HTTPException."""
    target, value = form.get("to", ""), form.get("value", "").strip()
    if target == "start":
        return {entry.tp: entry.start for entry in lags}
    if target == "end":
        return {entry.tp: entry.end for entry in lags}
    if target == "time":
        offsets = await context.kafka.offsets(
            dict.fromkeys((entry.tp for entry in lags), parse_time(value))
        )
        return {
            entry.tp: offsets[entry.tp] if offsets[entry.tp] >= 0 else entry.end for entry in lags
        }
    if target in {"offset", "by"}:
        count = parse_int(value, "value")
        return {
            entry.tp: min(
                entry.end, max(entry.start, count + (entry.committed if target == "by" else 0))
            )
            for entry in lags
        }
    raise HTTPException(400, f"unknown reset target {target!r}")


@ROUTES.post("/groups/{group:quoted}/reset")
async def _reset(context: RequestContext, form: Form) -> Response:
    """Preview an offset reset, or apply it once it is confirmed."""
    name = context.params["group"]
    topic, _, index = form.get("place", "").rpartition("/")
    selected = TopicPartition(topic, parse_int(index, "place")) if topic else None
    lags = [entry for entry in await partition_lags(context, name) if selected in {None, entry.tp}]
    if "sure" in form:
        by_field = {f"{entry.tp.topic}/{entry.tp.partition}": entry for entry in lags}
        confirmed = {key: entry for key, entry in by_field.items() if key in form}
        targets = {entry.tp: parse_int(form[key], "offset") for key, entry in confirmed.items()}
        await context.kafka.commit(name, targets)
        values = {key: [entry.committed, targets[entry.tp]] for key, entry in confirmed.items()}
        await context.audit_change("offsets", name, values)
        url = f"/groups/{quote(name, safe='')}"
        count = f"{len(targets)} {plural('partition', len(targets))}"
        return context.redirect(url, f"Reset the offsets of {count}.")
    targets = await _targets(context, lags, form)
    changes = [(entry, targets[entry.tp]) for entry in lags if targets[entry.tp] != entry.committed]
    return context.render(
        "reset.html",
        title=f"Reset offsets of {name}",
        name=name,
        changes=changes,
        form=form,
        replayed=sum(max(0, entry.committed - target) for entry, target in changes),
        skipped=sum(max(0, target - entry.committed) for entry, target in changes),
        base=f"/groups/{quote(name, safe='')}",
    )


@ROUTES.get("/transactions")
async def _transactions(context: RequestContext) -> Response:
    transactions, unreachable = await context.admin.transactions.describe_all()
    transactions.sort(
        key=lambda txn: (txn["transaction_state"] != "Ongoing", txn["transaction_start_time_ms"])
    )
    return context.render(
        "transactions.html",
        title="Transactions",
        transactions=transactions,
        unreachable=unreachable,
    )
