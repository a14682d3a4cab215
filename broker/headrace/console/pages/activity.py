"""Who did what; transactions that hold records back."""

from __future__ import annotations

import json
from base64 import b64decode
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from starlette.exceptions import HTTPException
from starlette.routing import Route

from headrace.cluster.kafka import TopicPartition
from headrace.console.lists import of_each_node
from headrace.console.page import Asked, form_of, whole_number
from headrace.console.pages.records import newest_of, record_at
from headrace.console.scan import Row
from headrace.console.undo import in_words, put_back

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

LOG = "__audit_log"
LOGIN = 3002


@dataclass(frozen=True)
class Event:
    """A line of the audit log, for people."""

    at_ms: int
    who: str
    where: str
    what: str
    about: str
    refusal: str | None
    place: str
    # What was before and is now: see the engine's audit log.
    changed: dict[str, Any] | None = None

    @property
    def changes(self) -> list[str]:
        """The same in words."""
        return in_words(self.changed) if self.changed else []


def event_of(row: Row) -> Event | None:
    """What a record of the log says; None: it is none of ours."""
    try:
        said = json.loads(b64decode(row.record[3] or ""))
        is_login = said["class_uid"] == LOGIN
        user = said["user"] if is_login else said["actor"]["user"]
        failed = said["status"] != "Success"
        return Event(
            row.at_ms,
            str(user["name"]),
            str(said["src_endpoint"]["ip"]),
            "signed in" if is_login else str(said["api"]["operation"]),
            ", ".join(f"{one['type']} {one['name']}" for one in said.get("resources", [])),
            str(said.get("status_detail") or "refused") if failed else None,
            f"{row.place.partition}-{row.offset}",
            _change_of(said),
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


async def _activity(request: Request) -> Response:
    asked = Asked(request)
    scan = await newest_of(asked, LOG, asked.query("q"), asked.query("at"))
    rows = scan.rows if scan else []
    return asked.show(
        "activity.html",
        title="Activity",
        events=[event for event in map(event_of, rows) if event],
        is_kept=scan is not None,
        onward=scan.cursor() if scan else "",
        search=asked.query("q"),
    )


async def _back(request: Request) -> Response:
    """Puts back what a line of the log has changed."""
    asked, form = Asked(request), await form_of(request)
    partition, _, offset = form.get("place", "").partition("-")
    place = TopicPartition(LOG, whole_number(partition, "place"))
    event = event_of(Row(place, await record_at(asked, *place, whole_number(offset, "place"))))
    if event is None or event.changed is None:
        raise HTTPException(404, "there is nothing to put back")
    return asked.done("/activity", await put_back(asked, event.changed))


async def _transactions(request: Request) -> Response:
    asked = Asked(request)
    answers, silent = await of_each_node(asked, "ListTransactions", {"duration_filter": -1})
    found: list[dict[str, Any]] = []
    for node, answer in answers.items():
        names = [one["transactional_id"] for one in answer["transaction_states"]]
        if names:
            described = await asked.kafka.call(
                "DescribeTransactions", {"transactional_ids": names}, node=node
            )
            found += described["transaction_states"]
    found.sort(
        key=lambda one: (one["transaction_state"] != "Ongoing", one["transaction_start_time_ms"])
    )
    return asked.show("transactions.html", title="Transactions", transactions=found, silent=silent)


ROUTES = [
    Route("/activity", _activity),
    Route("/activity/back", _back, methods=["POST"]),
    Route("/transactions", _transactions),
]
