"""Previewing and starting partition reassignments."""

from __future__ import annotations

import json
from collections import Counter
from typing import TYPE_CHECKING, Any

from starlette.exceptions import HTTPException

from headrace.console.context import Form, RequestContext, Routes, parse_int
from headrace.errors import HeadraceError
from headrace.readers.units import format_size
from headrace.words import counted

if TYPE_CHECKING:
    from starlette.responses import Response

    from headrace.bridge.generated.models import Assignment, NodeUsage, PlannedReassignment

LIST_LIMIT = 50
SUGGESTIONS_MAX = 200

ROUTES = Routes()


async def _propose(context: RequestContext) -> list[PlannedReassignment]:
    """Return the reassignments for the goal in the query. Raises HTTPException."""
    reassignments = context.cluster.reassignments
    match goal := context.query("aim"):
        case "even":
            return await reassignments.plan_rebalance()
        case "empty":
            node = context.query("node").lower().removeprefix("node").strip()
            return await reassignments.plan_drain(parse_int(node, "node"))
        case "copies":
            factor = parse_int(context.query("copies"), "replication factor")
            return await reassignments.plan_replication_factor(context.query("topic"), factor)
        case "hand":
            return [await _manual(context)]
    raise HTTPException(400, f"unknown reassignment goal {goal!r}")


async def _manual(context: RequestContext) -> PlannedReassignment:
    topic = context.query("topic")
    partition = parse_int(context.query("partition"), "partition")
    nodes = [parse_int(text.strip(), "nodes") for text in context.query("nodes").split(",")]
    known = {broker["id"] for broker in await context.cluster.nodes.brokers()}
    if len(known.intersection(nodes)) < len(nodes):
        raise HTTPException(400, "replicas: list only nodes of this cluster, and each only once")
    current = (await replicas_of(context, {topic})).get((topic, partition))
    if current is None:
        raise HTTPException(404, f"topic {topic} has no partition {partition}")
    return {
        "topic": topic,
        "partition": partition,
        "bytes": 0,
        "replicas": nodes,
        "before": current,
    }


def _loads(loads: list[NodeUsage], plan: list[PlannedReassignment]) -> list[dict[str, Any]]:
    """Return each node's load before and after the plan."""
    leaders: Counter[int] = Counter()
    replicas: Counter[int] = Counter()
    size: Counter[int] = Counter()
    for change in plan:
        for nodes, sign in ((change["before"], -1), (change["replicas"], 1)):
            leaders[nodes[0]] += sign
            for node in nodes:
                replicas[node] += sign
                size[node] += sign * change["bytes"]
    return [
        {
            "node": load["node_id"],
            "leaders": (load["preferred"], load["preferred"] + leaders[load["node_id"]]),
            "replicas": (load["replicas"], load["replicas"] + replicas[load["node_id"]]),
            "size": (load["bytes"], max(0, load["bytes"] + size[load["node_id"]])),
        }
        for load in loads
    ]


@ROUTES.get("/partitions/reassign")
async def _form(context: RequestContext) -> Response:
    await context.authorize("describe")
    _, loads = await context.console.monitor.nodes()
    largest = await context.kafka.topics_page(
        {"sort": "size", "descending": True, "limit": SUGGESTIONS_MAX}
    )
    return context.render(
        "reassign.html",
        title="Reassign partitions",
        nodes={
            load["node_id"]: f"Node {load['node_id']} ({format_size(load['bytes'])})"
            for load in loads
        },
        topics=largest["topics"],
        is_allowed=await context.is_allowed("alter", "cluster"),
    )


@ROUTES.get("/partitions/plan")
async def _preview(context: RequestContext) -> Response:
    await context.authorize("alter")
    try:
        plan = await _propose(context)
    except (HeadraceError, HTTPException) as error:
        return await context.show_form_again(_form, {}, error)
    with_added = [
        (change, [node for node in change["replicas"] if node not in change["before"]])
        for change in plan
    ]
    assignments = [
        {"topic": change["topic"], "partition": change["partition"], "replicas": change["replicas"]}
        for change in plan
    ]
    loads = _loads((await context.console.monitor.nodes())[1], plan)
    drained_node = context.query("node") if context.query("aim") == "empty" else ""
    return context.render(
        "plan.html",
        title="Reassignment plan",
        reassignments=with_added[:LIST_LIMIT],
        count=len(plan),
        copy_bytes=sum(change["bytes"] * len(added) for change, added in with_added),
        loads=loads,
        undrained=next(
            (load for load in loads if str(load["node"]) == drained_node and load["replicas"][1]),
            None,
        ),
        has_sizes=context.query("aim") != "hand",
        is_rebalance=context.query("aim") == "even",
        plan=json.dumps({"version": 1, "partitions": assignments}),
    )


@ROUTES.post("/partitions/plan")
async def _start(context: RequestContext, form: Form) -> Response:
    await context.authorize("alter")
    try:
        plan = json.loads(form.get("plan", ""))
        changes: list[Assignment] = [
            {"topic": str(p["topic"]), "partition": int(p["partition"]), "replicas": p["replicas"]}
            for p in plan["partitions"]
        ]
    except (ValueError, KeyError, TypeError) as error:
        raise HTTPException(400, "invalid reassignment plan") from error
    previous = await replicas_of(context, {change["topic"] for change in changes})
    values = {
        f"{change['topic']}/{change['partition']}": [
            previous.get((change["topic"], change["partition"])),
            change["replicas"],
        ]
        for change in changes
    }
    if errors := await context.cluster.reassignments.start_all(changes):
        count = counted(len(errors), "partition")
        raise HTTPException(409, f"Could not reassign {count}: {'; '.join(errors[:3])}")
    await context.audit_change("replicas", "", values)
    count = counted(len(changes), "partition")
    return context.redirect("/partitions", f"Reassigning {count}.")


async def replicas_of(
    context: RequestContext, topics: set[str]
) -> dict[tuple[str, int], list[int]]:
    """Return the current replicas of each partition of the topics."""
    metadata = await context.kafka.topics(sorted(topics)) if topics else []
    return {
        (topic["name"], partition["partition_index"]): partition["replica_nodes"]
        for topic in metadata
        for partition in topic["partitions"]
    }
