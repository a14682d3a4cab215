"""What all pages share: the frame around them, forms, refusals in words."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl, quote, unquote, urlencode

from starlette.exceptions import HTTPException
from starlette.responses import HTMLResponse, RedirectResponse, Response

from headrace.console.gate import HIDE_HEALTH, READS, SESSION
from headrace.console.look import TEMPLATES, ZONE
from headrace.web import audit

if TYPE_CHECKING:
    from starlette.requests import Request

    from headrace.cluster.kafka import User
    from headrace.console.kafka import Masked
    from headrace.console.service import Console

FORM_MAX_BYTES = 1 << 20
PAGE_ROWS = 50
OFFSET_MAX = 2**63 - 1
DONE = "done"
MENU = (
    ("/", "Overview"),
    ("/topics", "Topics"),
    ("/groups", "Groups"),
    ("/partitions", "Partitions"),
    ("/nodes", "Nodes"),
    ("/schemas", "Schemas"),
    ("/access", "Access"),
    ("/properties", "Properties"),
    ("/activity", "Activity"),
)


class Asked:
    """A request, with what a page needs to answer it."""

    def __init__(self, request: Request) -> None:
        """Behind the gate, which has let it in."""
        self.request = request
        self.console: Console = request.app.state.console
        host = request.client.host if request.client else ""
        self.user: User = self.console.user(request.scope[SESSION], host)
        self.kafka: Masked = self.console.kafka(self.user)
        self.hides_health: bool = request.scope.get(HIDE_HEALTH, False)
        # Times that come in and those that go out are of the same zone.
        ZONE.set(request.cookies.get("zone", "UTC"))

    def query(self, name: str, default: str = "") -> str:
        """A part of the address."""
        return self.request.query_params.get(name, default).strip()

    def number(self, name: str, default: int = 0) -> int:
        """The same as a number that is not negative. Raises HTTPException."""
        text = self.query(name) or str(default)
        if not text.isdecimal() or int(text) > OFFSET_MAX:
            raise HTTPException(400, f"{name}: {text!r} is no number")
        return int(text)

    async def need(self, operation: str, kind: str = "cluster", name: str = "") -> None:
        """Refuses who may not do this to what the engine does without asking; changes are audited.

        Raises HTTPException.
        """
        request = f"{self.request.method} console{self.request.url.path}"
        needed = {"operation": operation, "resource_type": kind, "resource": name}
        question = self.user.asking() | needed | {"request": request}
        verdict = await self.console.engine.call("may", question)
        if not verdict["allowed"] and verdict["authorization"] == "on":
            audit.discard()
            raise HTTPException(403, f"you need {operation.upper()} on the {kind} for this")
        if self.request.method not in READS:
            audit.begin(self.user.names[0], self.user.host, request)

    async def note(self, **about: Any) -> None:
        """Leaves a record of this request: its `refusal`, or what it has `changed`."""
        event = {
            "principal": self.user.names[0],
            "host": self.user.host,
            "request": f"{self.request.method} console{self.request.url.path}",
        }
        await self.console.engine.call("audit", event | about)

    def link(self, **changes: Any) -> str:
        """The address of this page with other parts; None takes one out."""
        parts = dict(self.request.query_params) | changes
        kept = {key: value for key, value in parts.items() if value not in {None, ""}}
        return f"?{urlencode(kept)}"

    def show(self, template: str, status: int = 200, **data: Any) -> Response:
        """A page."""
        console = self.console
        text = TEMPLATES.get_template(template).render(
            menu=MENU,
            path=self.request.url.path,
            here=str(self.request.url.path) + (f"?{q}" if (q := self.request.url.query) else ""),
            watch=None if self.hides_health else console.watch,
            settings=console.settings,
            mode=console.mode,
            is_held_back=console.is_held_back,
            user=self.user.names[0].removeprefix("User:") if console.settings.login else None,
            theme=self.request.cookies.get("theme", ""),
            link=self.link,
            query=self.query,
            done=unquote(self.request.cookies.get(DONE, "")),
            node_id=console.engine.status()["node_id"],
            **data,
        )
        answer = HTMLResponse(text, status)
        if DONE in self.request.cookies:
            answer.delete_cookie(DONE)
        return answer

    def done(self, where: str, text: str) -> Response:
        """Goes on to a page, which says once what was done."""
        answer = RedirectResponse(where, 303)
        # Not in the address: anybody could make one that says what they like.
        answer.set_cookie(DONE, quote(text), max_age=60, httponly=True, samesite="lax")
        return answer


async def form_of(request: Request) -> dict[str, str]:
    """The fields that a page's form sent."""
    body = (await request.body()).decode("utf-8", "replace")
    return dict(parse_qsl(body, keep_blank_values=True))


def whole_number(text: str, what: str) -> int:
    """A number that somebody typed, with or without a sign. Raises HTTPException."""
    if not text.lstrip("+-").isdecimal() or abs(int(text)) > OFFSET_MAX:
        raise HTTPException(400, f"{what}: {text!r} is no number")
    return int(text)


def pages(total: int, start: int, rows: int = PAGE_ROWS) -> dict[str, Any]:
    """Where a list stands, and what comes before and behind."""
    return {
        "first": min(start + 1, total),
        "last": min(start + rows, total),
        "total": total,
        "before": max(0, start - rows) if start else None,
        "behind": start + rows if start + rows < total else None,
    }
