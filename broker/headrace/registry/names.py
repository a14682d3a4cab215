"""Subject names: `orders-value` is in the default context, `:.old:orders-value` in `.old`.

Each context has its own subjects and IDs. The context `.__GLOBAL` has no subjects; its settings
apply to all contexts.
"""

from __future__ import annotations

from headrace.registry.errors import INVALID_SUBJECT, RegistryError

DEFAULT = "."
GLOBAL = ":.__GLOBAL:"
ALL_CONTEXTS = ":*:"
RESERVED = {"__GLOBAL", "__EMPTY"}
SUBJECT_CHARS_MAX = 1_000


def split(subject: str) -> tuple[str, str]:
    """Return the context and the unqualified name."""
    if subject.startswith(":."):
        context, colon, name = subject[1:].partition(":")
        if colon:
            return context, name
    return DEFAULT, subject


def join(context: str, name: str) -> str:
    """Qualify a name with a context, unless it already has one."""
    if context == DEFAULT or name.startswith((":.", ALL_CONTEXTS)):
        return normalize(name)
    return f":{context}:{name}"


def relative_to(parent: str, subject: str) -> str:
    """Qualify a subject with the context of `parent`, unless it names a context itself."""
    return join(split(parent)[0], subject)


def normalize(subject: str) -> str:
    """Drop an explicit default context: `:.:orders` becomes `orders`."""
    context, name = split(subject)
    return name if context == DEFAULT else f":{context}:{name}"


def check(subject: str) -> str:
    """Validate a subject name and return it normalized. Raise RegistryError."""
    name = split(subject)[1]
    printable = all(character.isprintable() or character == " " for character in subject)
    if not name or name in RESERVED or not printable or len(subject) > SUBJECT_CHARS_MAX:
        raise RegistryError(
            INVALID_SUBJECT, f"The specified subject '{subject[:200]}' is not valid."
        )
    return normalize(subject)


def matches(subject: str, prefix: str) -> bool:
    """Return whether the subject matches a prefix. A leading `:*:` matches any context."""
    if prefix.startswith(ALL_CONTEXTS):
        return split(subject)[1].startswith(prefix.removeprefix(ALL_CONTEXTS))
    (context, name), (prefix_context, name_prefix) = split(subject), split(prefix)
    return context == prefix_context and name.startswith(name_prefix)
