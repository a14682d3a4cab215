"""Error codes of Confluent's REST Proxy, in addition to those in `cluster.errors`."""

from __future__ import annotations

from headrace.cluster.errors import RequestError

UNAUTHENTICATED = 40101
NO_PARTITION = 40402
NO_CONSUMER = 40403
FORMAT_MISMATCH = 40601
UNREADABLE = 40801
ALREADY_SUBSCRIBED = 40901
CONSUMER_EXISTS = 40902
ILLEGAL_STATE = 40903
TOO_LARGE = 413
NO_KEY_SCHEMA = 42201
NO_VALUE_SCHEMA = 42202
SERIALIZATION_FAILED = 42203
INVALID_CONSUMER = 42204
INVALID_SCHEMA = 42205


def no_consumer(name: str) -> RequestError:
    """Return the error for a consumer that does not exist or belongs to another user."""
    return RequestError(NO_CONSUMER, f"Consumer instance {name} not found.")
