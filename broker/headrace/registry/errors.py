"""What the registry refuses, by the numbers that clients know. The status is the first three."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from headrace.registry.state import Version

SUBJECT_NOT_FOUND = 40401
VERSION_NOT_FOUND = 40402
SCHEMA_NOT_FOUND = 40403
SUBJECT_SOFT_DELETED = 40404
SUBJECT_NOT_SOFT_DELETED = 40405
VERSION_SOFT_DELETED = 40406
VERSION_NOT_SOFT_DELETED = 40407
NO_LEVEL = 40408
NO_MODE = 40409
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
NOT_NOW = 50302


class RegistryError(Exception):
    """A request that is refused."""

    def __init__(self, code: int, message: str) -> None:
        """`code` is one of the above, or an HTTP status."""
        super().__init__(message)
        self.code = code
        self.message = message

    @property
    def status(self) -> int:
        """The HTTP status."""
        return int(str(self.code)[:3])


def no_subject(subject: str) -> RegistryError:
    """There is no such subject."""
    return RegistryError(SUBJECT_NOT_FOUND, f"Subject '{subject}' not found.")


def no_version(version: object) -> RegistryError:
    """The subject has no such version."""
    return RegistryError(VERSION_NOT_FOUND, f"Version {version} not found.")


def no_schema(what: object = "") -> RegistryError:
    """There is no such schema."""
    return RegistryError(SCHEMA_NOT_FOUND, f"Schema {what} not found".replace("  ", " "))


def still_referenced(version: Version, referrer: Version) -> RegistryError:
    """The version cannot be removed because another one refers to it."""
    return RegistryError(
        REFERENCED,
        "One or more references exist to the schema {magic=1,keytype=SCHEMA,subject="
        f"{version.subject},version={version.number}}}: version {referrer.number} of "
        f"'{referrer.subject}'",
    )
