"""Names of subjects: `orders-value` is one of the default context, `:.old:orders-value` of `.old`.

Each context has its own subjects and ids. The context `.__GLOBAL` has no subjects: what is set for
it counts for all contexts.
"""

from __future__ import annotations

from headrace.registry.errors import INVALID_SUBJECT, RegistryError

DEFAULT = "."
GLOBAL = ":.__GLOBAL:"
EVERYWHERE = ":*:"
RESERVED = {"__GLOBAL", "__EMPTY"}
SUBJECT_CHARS_MAX = 1_000


def split(subject: str) -> tuple[str, str]:
    """Context and name."""
    if subject.startswith(":."):
        context, colon, name = subject[1:].partition(":")
        if colon:
            return context, name
    return DEFAULT, subject


def join(context: str, name: str) -> str:
    """The subject `name` of a context. A name that has a context keeps it."""
    if context == DEFAULT or name.startswith((":.", EVERYWHERE)):
        return normal(name)
    return f":{context}:{name}"


def relative_to(parent: str, subject: str) -> str:
    """Qualify a subject with the context of `parent`, unless it names a context itself."""
    return join(split(parent)[0], subject)


def normal(subject: str) -> str:
    """`:.:orders` is `orders`."""
    context, name = split(subject)
    return name if context == DEFAULT else f":{context}:{name}"


def check(subject: str) -> str:
    """The subject in its normal form, if it may be registered. Raises RegistryError."""
    name = split(subject)[1]
    printable = all(character.isprintable() or character == " " for character in subject)
    if not name or name in RESERVED or not printable or len(subject) > SUBJECT_CHARS_MAX:
        raise RegistryError(
            INVALID_SUBJECT, f"The specified subject '{subject[:200]}' is not valid."
        )
    return normal(subject)


def matches(subject: str, prefix: str) -> bool:
    """Whether a list for `prefix` has the subject. `:*:` at its beginning means all contexts."""
    if prefix.startswith(EVERYWHERE):
        return split(subject)[1].startswith(prefix.removeprefix(EVERYWHERE))
    (context, name), (wanted, start) = split(subject), split(prefix)
    return context == wanted and name.startswith(start)
