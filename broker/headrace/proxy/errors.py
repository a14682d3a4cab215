"""What the proxy refuses, by the numbers that clients know. The status is the first three."""

from __future__ import annotations

from headrace.cluster import errors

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

ProxyError = errors.RequestError
KafkaError = errors.KafkaError


def no_consumer(name: str) -> ProxyError:
    """There is no such consumer, or it is somebody else's."""
    return ProxyError(NO_CONSUMER, f"Consumer instance {name} not found.")
