"""Run a script of requests against one broker."""

from __future__ import annotations

import struct
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from support.clients.rawkafka import RawConnection

if TYPE_CHECKING:
    from collections.abc import Callable

    from kafkamessages import Messages

# LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER, COORDINATOR_LOAD_IN_PROGRESS,
# COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR, CONCURRENT_TRANSACTIONS.
RETRIABLE_ERRORS = {5, 6, 14, 15, 16, 51}
ERROR_FIELDS = ("ErrorCode", "PartitionErrorCode")
WAIT_SECONDS = 20
PAUSE_SECONDS = 0.1
# Socket timeout; a broker that exceeds it is recorded as not responding.
RESPONSE_SECONDS = 8

State = dict[str, Any]
Body = dict[str, Any]


@dataclass(frozen=True)
class Step:
    """One request. `body` can read the shared state, and `keep` updates it from the response.

    The request is repeated until the response satisfies `until`. `keep` sees every response, so
    that epochs stay current.
    """

    name: str
    api: str
    version: int
    body: Body | Callable[[State], Body] = field(default_factory=dict)
    keep: Callable[[State, Body], None] | None = None
    until: Callable[[Body], bool] | None = None
    # Sent instead of the encoded request, for malformed frames.
    raw: bytes | None = None


def api_step(
    api: str,
    version: int,
    name: str,
    body: Body | Callable[[State], Body] | None = None,
    **options: Any,
) -> Step:
    """Build a step named "API vVERSION: name"."""
    return Step(f"{api} v{version}: {name}", api, version, {} if body is None else body, **options)


class Conversation:
    """Sends steps over one connection, reconnecting if the broker closes it."""

    def __init__(self, messages: Messages, address: str, source: str | None = None) -> None:
        self.messages = messages
        self.address = address
        self.source = source
        self.connection: RawConnection | None = None
        self.state: State = {}
        self.correlation_id = 0

    def close(self) -> None:
        if self.connection is not None:
            self.connection.socket.close()
            self.connection = None

    def send(self, step: Step, pause_seconds: float = PAUSE_SECONDS) -> Body | str:
        """Send a step, retrying on retriable errors and until its condition holds."""
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            response = self.send_once(step)
            settled = isinstance(response, str) or not (RETRIABLE_ERRORS & set(codes(response)))
            if settled and step.until is not None and isinstance(response, dict):
                settled = step.until(response)
            if step.keep is not None and isinstance(response, dict):
                step.keep(self.state, response)
            if settled or time.monotonic() > deadline:
                return response
            time.sleep(pause_seconds)

    def send_once(self, step: Step) -> Body | str:
        """Send a step once; return the response body or a description of the failure."""
        self.correlation_id += 1
        body = step.body(self.state) if callable(step.body) else step.body
        frame = step.raw or self.messages.frame(step.api, step.version, body, self.correlation_id)
        if self.connection is None:
            self.connection = RawConnection(self.address, RESPONSE_SECONDS, self.source)
        try:
            self.connection.send(struct.pack(">i", len(frame)) + frame)
            (length,) = struct.unpack(">i", self.connection.receive(4))
            response = self.connection.receive(length)
        except TimeoutError:
            self.close()
            return "no response"
        except OSError:
            self.close()
            return "closed"
        if step.raw is None and struct.unpack(">i", response[:4]) != (self.correlation_id,):
            raise ValueError(f"{step.name}: correlation ID mismatch")
        try:
            return self.messages.decode_response(step.api, step.version, response)
        except ValueError as error:
            return f"cannot decode: {error}"


def codes(body: Any) -> list[int]:
    """Return all error codes in a response."""
    if isinstance(body, list):
        return [code for item in body for code in codes(item)]
    if not isinstance(body, dict):
        return []
    errors = [body[name] for name in ERROR_FIELDS if isinstance(body.get(name), int)]
    return errors + [code for value in body.values() for code in codes(value)]
