"""JSON Schema's regular expressions (ECMA-262). Matching is unbounded: a node uses a worker."""

from __future__ import annotations

from functools import lru_cache

import regex

ESCAPE = (
    r"\\(?:u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}"
    r"|[ux]\{[0-9a-fA-F]+\}|c[A-Za-z]|k<\w+>|Q.*?\\E|.)"
)
# A hyphen before a class escape does not form a range: `[+-\d]`.
ESCAPES = regex.compile(rf"{ESCAPE}|-(?=\\[dDwW])", regex.DOTALL)
# As in Java, a leading `]` is literal if another one closes the class: `[^]]`.
CLASS = r"\[(?:\^?\](?=(?:\\.|[^][\\])*+\]))?(?:\\.|\[:\w+:\]|[^]\\])*+\]"
LITERAL_BRACE = r"\{(?![0-9,]+\})"
TOKENS = regex.compile(rf"\\[pPN]\{{[^}}]*\}}|{ESCAPE}|{CLASS}|{LITERAL_BRACE}|\$", regex.DOTALL)
MULTILINE = regex.compile(r"\(\?[a-z]*m[a-z]*[):]")
# Unlike in Python, these classes are limited to ASCII.
CLASSES = {
    r"\d": "0-9",
    r"\D": r"\x00-/:-\U0010ffff",
    r"\w": "_0-9A-Za-z",
    r"\W": r"\x00-/:-@\[-\^`{-\U0010ffff",
}
OUTSIDE_CLASS = {
    **{escape: f"[{ranges}]" for escape, ranges in CLASSES.items()},
    # Python's `$` also matches before a trailing newline.
    "$": r"\Z",
    # The library would read `{e}` as a request for fuzzy matching.
    "{": r"\{",
    "[^]": r"[\s\S]",
    "[]": "(?!)",
}


def search(pattern: str, text: str, cpu_s: float | None = None) -> bool:
    """Return whether the pattern matches anywhere in the text.

    Raises:
        ValueError: The pattern is invalid, or matching took more than `cpu_s` of CPU time.
    """
    try:
        return _compile(pattern).search(text, timeout=cpu_s) is not None
    except TimeoutError:
        reason = f"matching the pattern {pattern[:100]!r} exceeded {cpu_s} s of CPU time"
        raise ValueError(reason) from None


@lru_cache(maxsize=512)
def _compile(pattern: str) -> regex.Pattern[str]:
    try:
        return regex.compile(TOKENS.sub(_translate, pattern))
    except (regex.error, OverflowError) as error:
        raise ValueError(f"invalid regular expression {pattern[:100]!r}: {error}") from None


def _translate(token: regex.Match[str]) -> str:
    if token[0] == "$" and MULTILINE.search(token.string):
        return "$"
    translated: str = OUTSIDE_CLASS.get(token[0]) or ESCAPES.sub(_translate_escape, token[0])
    return translated


def _translate_escape(match: regex.Match[str]) -> str:
    escape: str = match[0]
    if escape == "-":
        return r"\-"
    letter, rest = escape[1], escape[2:]
    if not rest:
        return CLASSES.get(escape, escape)
    if letter == "k":
        return rf"\g{rest}"
    if letter == "Q":
        # Java's quoting, which Confluent's serializers accept.
        return str(regex.escape(rest[:-2]))
    if letter == "c":
        code = ord(rest) % 32
    elif rest[0] == "{":
        code = int(rest[1:-1], 16)
    else:
        code = ord(bytes.fromhex(escape.replace(r"\u", "")).decode("utf-16-be"))
    return rf"\U{code:08x}"
