"""Validation of cluster, node and stack names, which become part of host names."""

import re

RULE = "use at most 20 lowercase letters, digits and inner hyphens"

_NAME = re.compile(r"[a-z][a-z0-9]*(-[a-z0-9]+)*")
_MAX_CHARS = 20


def is_host_name(text: str) -> bool:
    return len(text) <= _MAX_CHARS and _NAME.fullmatch(text) is not None
