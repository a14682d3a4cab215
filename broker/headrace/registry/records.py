"""Keys and values of the `_schemas` topic, byte for byte in Confluent's format.

Compaction compares bytes, so a tombstone must repeat the key exactly as it was written.
"""

from __future__ import annotations

import json
from base64 import b64encode
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from headrace.registry.state import Version

SCHEMA = "SCHEMA"
CONFIG = "CONFIG"
MODE = "MODE"
DELETE_SUBJECT = "DELETE_SUBJECT"
CLEAR_SUBJECT = "CLEAR_SUBJECT"
CONTEXT = "CONTEXT"

# A key and a value, which is None for a tombstone.
Change = tuple[str, str | None]


class Key(NamedTuple):
    """A record key. The subject is empty for settings of the default context."""

    kind: str
    subject: str = ""
    version: int = 0
    # Set only in CONTEXT records.
    context: str = ""


def to_json(value: Any) -> str:
    """Print compact JSON, as Java does."""
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def write_key(key: Key) -> str:
    fields: dict[str, Any] = {"keytype": key.kind}
    if key.context:
        return to_json({**fields, "tenant": "default", "context": key.context, "magic": 0})
    if key.subject:
        fields["subject"] = key.subject
    if key.kind == SCHEMA:
        fields["version"] = key.version
    return to_json({**fields, "magic": int(key.kind == SCHEMA)})


def read_key(text: str) -> Key:
    """Parse a key. Raise ValueError, KeyError or TypeError if it is malformed."""
    fields = json.loads(text)
    version = fields.get("version") or 0
    if not isinstance(version, int):
        raise TypeError("the version is not an integer")
    context = str(fields.get("context") or "")
    return Key(str(fields["keytype"]), str(fields.get("subject") or ""), version, context)


def read_value(text: str | None) -> dict[str, Any] | None:
    """Parse a value, returning None for a tombstone. Raise ValueError or TypeError."""
    fields = None if text is None else json.loads(text)
    if fields is not None and not isinstance(fields, dict):
        raise TypeError("the value is not an object")
    return fields


def schema_value(version: Version) -> str:
    content = version.content
    fields: dict[str, Any] = {
        "subject": version.subject,
        "version": version.number,
        "id": version.id,
        **content.parts(),
        "deleted": version.deleted,
    }
    # An empty object from another registry is part of the digest, so it must survive a rewrite.
    contract = {"metadata": content.metadata, "ruleSet": content.rules}
    fields |= {name: part for name, part in contract.items() if part is not None}
    if not version.is_legacy:
        fields["md5"] = b64encode(content.digest).decode()
    return to_json(fields)
