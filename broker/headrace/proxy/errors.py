"""What the proxy refuses, by the numbers that clients know. The status is the first three."""

from __future__ import annotations

from typing import TYPE_CHECKING

from headrace.bridge.client import load_engine

if TYPE_CHECKING:
    from collections.abc import Iterator

OUT_OF_BOUNDS = 40001
INVALID = 40002
UNAUTHENTICATED = 40101
UNAUTHORIZED = 40301
NO_TOPIC = 40401
NO_PARTITION = 40402
NO_CONSUMER = 40403
NO_LEADER = 40404
NO_GROUP = 40405
OTHER_FORMAT = 40601
UNREADABLE = 40801
SUBSCRIBED = 40901
CONSUMER_EXISTS = 40902
WRONG_STATE = 40903
TOO_LARGE = 413
NO_KEY_SCHEMA = 42201
NO_VALUE_SCHEMA = 42202
UNFIT = 42203
INVALID_CONSUMER = 42204
INVALID_SCHEMA = 42205
TOO_MANY = 429
FAILED = 50002
FAILED_FOR_NOW = 50003
NOT_REACHABLE = 50302

# Kafka's codes that have numbers of their own here.
KNOWN = {
    "UNKNOWN_TOPIC_OR_PARTITION": NO_TOPIC,
    "UNKNOWN_TOPIC_ID": NO_TOPIC,
    "TOPIC_AUTHORIZATION_FAILED": UNAUTHORIZED,
    "GROUP_AUTHORIZATION_FAILED": UNAUTHORIZED,
    "CLUSTER_AUTHORIZATION_FAILED": UNAUTHORIZED,
    "SECURITY_DISABLED": INVALID,
    "GROUP_ID_NOT_FOUND": NO_GROUP,
    "OFFSET_OUT_OF_RANGE": OUT_OF_BOUNDS,
    "THROTTLING_QUOTA_EXCEEDED": TOO_MANY,
    "INVALID_TOPIC_EXCEPTION": INVALID,
    "TOPIC_ALREADY_EXISTS": INVALID,
    "INVALID_PARTITIONS": INVALID,
    "INVALID_REPLICATION_FACTOR": INVALID,
    "INVALID_REPLICA_ASSIGNMENT": INVALID,
    "INVALID_CONFIG": INVALID,
    "INVALID_REQUEST": INVALID,
    "INVALID_GROUP_ID": INVALID,
    "INVALID_REGULAR_EXPRESSION": INVALID,
    "POLICY_VIOLATION": INVALID,
    "TOPIC_DELETION_DISABLED": INVALID,
    "UNSUPPORTED_VERSION": INVALID,
}


class ProxyError(Exception):
    """A request that is refused."""

    def __init__(self, code: int, message: str) -> None:
        """`code` is one of the above, or an HTTP status."""
        super().__init__(message)
        self.code = code
        self.message = message
        # For refusals that time mends.
        self.retry_after_s: int | None = None

    @property
    def status(self) -> int:
        """The HTTP status."""
        return int(str(self.code)[:3])


class KafkaError(ProxyError):
    """A request that the cluster refuses."""

    def __init__(self, number: int, message: str | None = None, about: str = "") -> None:
        """`number` is Kafka's code; `about` is what it was refused for."""
        name, again, text = _errors().get(number, ("UNKNOWN_SERVER_ERROR", False, "unknown error"))
        text = message or text
        code = KNOWN.get(name, FAILED_FOR_NOW if again else FAILED)
        super().__init__(code, f"{about}: {text}" if about else text)
        self.name = name
        self.is_passing = again


def _errors() -> dict[int, tuple[str, bool, str]]:
    if not _KAFKA:
        _KAFKA.update(_read())
    return _KAFKA


def _read() -> Iterator[tuple[int, tuple[str, bool, str]]]:
    for number, name, again, text in load_engine().KAFKA_ERRORS:
        yield number, (name, again, text)


_KAFKA: dict[int, tuple[str, bool, str]] = {}


def no_consumer(name: str) -> ProxyError:
    """There is no such consumer, or it is somebody else's."""
    return ProxyError(NO_CONSUMER, f"Consumer instance {name} not found.")
