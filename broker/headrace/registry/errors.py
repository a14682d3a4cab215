"""Confluent's error codes. The first three digits of a code are its HTTP status."""

from __future__ import annotations

from typing import TYPE_CHECKING

from headrace.errors import CodedError

if TYPE_CHECKING:
    from headrace.registry.state import Version

ACCESS_DENIED = 40301
SUBJECT_NOT_FOUND = 40401
VERSION_NOT_FOUND = 40402
SCHEMA_NOT_FOUND = 40403
SUBJECT_SOFT_DELETED = 40404
SUBJECT_NOT_SOFT_DELETED = 40405
VERSION_SOFT_DELETED = 40406
VERSION_NOT_SOFT_DELETED = 40407
LEVEL_NOT_CONFIGURED = 40408
MODE_NOT_CONFIGURED = 40409
INCOMPATIBLE = 409
INVALID_SCHEMA = 42201
INVALID_VERSION = 42202
INVALID_LEVEL = 42203
INVALID_MODE = 42204
NOT_PERMITTED = 42205
REFERENCED = 42206
INVALID_SUBJECT = 42208
TOO_LARGE = 42209
INVALID_RULES = 42210
CONTEXT_NOT_EMPTY = 42211
STORE_ERROR = 50001
UNAVAILABLE = 50302


class RegistryError(CodedError):
    """A failed registry request."""


def subject_not_found(subject: str) -> RegistryError:
    return RegistryError(SUBJECT_NOT_FOUND, f"Subject '{subject}' not found.")


def version_not_found(version: object) -> RegistryError:
    return RegistryError(VERSION_NOT_FOUND, f"Version {version} not found.")


def schema_not_found(identifier: object = "") -> RegistryError:
    return RegistryError(SCHEMA_NOT_FOUND, f"Schema {identifier} not found".replace("  ", " "))


def still_referenced(version: Version, referrer: Version) -> RegistryError:
    return RegistryError(
        REFERENCED,
        "One or more references exist to the schema {magic=1,keytype=SCHEMA,subject="
        f"{version.subject},version={version.number}}}: version {referrer.number} of "
        f"'{referrer.subject}'",
    )
