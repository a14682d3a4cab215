"""The audit log, and reverting the changes in it."""

from __future__ import annotations

import json
from base64 import b64decode
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from starlette.exceptions import HTTPException

from headrace.cluster.transport import TopicPartition
from headrace.console.context import Form, RequestContext, Routes, parse_int
from headrace.console.pages.records import newest_records, record_at
from headrace.console.revert import describe_changes, revert
from headrace.console.scan import Row

if TYPE_CHECKING:
    from starlette.responses import Response

AUDIT_TOPIC = "__audit_log"
OCSF_AUTHENTICATION = 3002

ROUTES = Routes()


@dataclass(frozen=True)
class AuditEvent:
    """An audit event, formatted for display."""

    timestamp_ms: int
    principal: str
    host: str
    operation: str
    resources: str
    failure: str | None
    # The record's partition and offset, as `0-41800`.
    position: str
    # The old and new values, if the event records them.
    changed: dict[str, Any] | None = None

    @property
    def changes(self) -> list[str]:
        return describe_changes(self.changed) if self.changed else []


def _parse_event(row: Row) -> AuditEvent | None:
    """Parse an audit record; return None if it is malformed."""
    try:
        event = json.loads(b64decode(row.record[3] or ""))
        is_authentication = event["class_uid"] == OCSF_AUTHENTICATION
        user = event["user"] if is_authentication else event["actor"]["user"]
        failed = event["status"] != "Success"
        return AuditEvent(
            row.timestamp_ms,
            str(user["name"]),
            str(event["src_endpoint"]["ip"]),
            "Authentication" if is_authentication else str(event["api"]["operation"]),
            ", ".join(
                f"{resource['type']} {resource['name']}" for resource in event.get("resources", [])
            ),
            str(event.get("status_detail") or "denied") if failed else None,
            f"{row.tp.partition}-{row.offset}",
            _change_of(event),
        )
    except (ValueError, KeyError, TypeError, AttributeError):
        return None


def _change_of(event: dict[str, Any]) -> dict[str, Any] | None:
    """Return the event's old and new values. Raises if they are malformed."""
    changed = event.get("unmapped", {}).get("changed")
    if changed is None:
        return None
    values = {key: (old, new) for key, (old, new) in changed["values"].items()}
    return {"kind": str(changed["kind"]), "name": str(changed["name"]), "values": values}


@ROUTES.get("/activity")
async def _audit_log(context: RequestContext) -> Response:
    scan = await newest_records(context, AUDIT_TOPIC, context.query("q"), context.query("at"))
    rows = scan.rows if scan else []
    return context.render(
        "audit_log.html",
        title="Audit log",
        events=[event for event in map(_parse_event, rows) if event],
        is_enabled=scan is not None,
        is_incomplete=bool(scan and scan.errors),
        cursor=scan.cursor() if scan else "",
        search=context.query("q"),
    )


@ROUTES.post("/activity/back")
async def _revert(context: RequestContext, form: Form) -> Response:
    partition, _, offset = form.get("place", "").partition("-")
    tp = TopicPartition(AUDIT_TOPIC, parse_int(partition, "place"))
    event = _parse_event(Row(tp, await record_at(context, *tp, parse_int(offset, "place"))))
    if event is None or event.changed is None:
        raise HTTPException(404, "this event has no change to revert")
    return context.redirect("/activity", await revert(context, event.changed))
