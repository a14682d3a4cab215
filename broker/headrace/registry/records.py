"""Keys and values of the topic `_schemas`: Confluent's format, to the byte.

Compaction compares bytes, so a deletion must repeat the key as it was written, by whomever.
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
NOOP = "NOOP"

# A record to write: its key, and its value unless the key is deleted.
Change = tuple[str, str | None]


class Key(NamedTuple):
    """What a record is about. The subject of what counts everywhere is empty."""

    kind: str
    subject: str = ""
    version: int = 0
    # of a context's own record
    context: str = ""


def text_of(value: Any) -> str:
    """JSON without blanks, as Java writes it."""
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def write_key(key: Key) -> str:
    """As Confluent's registry writes it."""
    out: dict[str, Any] = {"keytype": key.kind}
    if key.context:
        return text_of({**out, "tenant": "default", "context": key.context, "magic": 0})
    if key.subject:
        out["subject"] = key.subject
    if key.kind == SCHEMA:
        out["version"] = key.version
    return text_of({**out, "magic": int(key.kind == SCHEMA)})


def read_key(text: str) -> Key:
    """Raises ValueError, KeyError or TypeError for what is no key."""
    found = json.loads(text)
    version = found.get("version") or 0
    if not isinstance(version, int):
        raise TypeError("the version is no number")
    context = str(found.get("context") or "")
    return Key(str(found["keytype"]), str(found.get("subject") or ""), version, context)


def read_value(text: str | None) -> dict[str, Any] | None:
    """Null deletes the key. Raises ValueError or TypeError."""
    found = None if text is None else json.loads(text)
    if found is not None and not isinstance(found, dict):
        raise TypeError("the value is no object")
    return found


def schema_value(version: Version) -> str:
    """The value of one version."""
    content = version.content
    out: dict[str, Any] = {
        "subject": version.subject,
        "version": version.number,
        "id": version.id,
        **content.parts(),
        "deleted": version.deleted,
    }
    # An empty object from another registry is part of the digest, so it must survive a rewrite.
    contract = {"metadata": content.metadata, "ruleSet": content.rules}
    out |= {name: part for name, part in contract.items() if part is not None}
    if not version.is_legacy:
        out["md5"] = b64encode(content.digest).decode()
    return text_of(out)
