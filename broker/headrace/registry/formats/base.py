"""What the formats have in common: parsed schemas, what keeps two apart, and bounds."""

from __future__ import annotations

from abc import ABC, abstractmethod
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

# Schemas in schemas. People write a dozen; parsers need some calls for each.
DEPTH_MAX = 100
# Parts of a schema, references included.
PARTS_MAX = 50_000
# Pairs of parts that one comparison may look at: about two seconds.
STEPS_MAX = 500_000
# Incompatibilities reported for one comparison.
FINDINGS_MAX = 100


class InvalidSchemaError(Exception):
    """The text is no schema of its format, or larger than what is checked in a moment."""


class TooComplexError(InvalidSchemaError):
    """A comparison would take too long."""


@contextmanager
def as_invalid_schema() -> Iterator[None]:
    """Convert the errors that libraries raise for malformed schemas to InvalidSchemaError."""
    try:
        yield
    except RecursionError:
        raise InvalidSchemaError("the schema is nested too deeply") from None
    except UnicodeEncodeError:
        raise InvalidSchemaError("it contains an unpaired surrogate") from None
    except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError) as error:
        raise InvalidSchemaError(f"the schema is malformed: {error}") from error


@dataclass(frozen=True, slots=True)
class Referenced:
    """A schema that another one refers to: by this name, and so written."""

    name: str
    text: str


@dataclass(frozen=True, slots=True)
class Finding:
    """Why data of one schema cannot be read by another."""

    kind: str
    path: str
    # Names the part and what to do about it.
    description: str

    def text(self) -> str:
        """As clients' tools show it."""
        return (
            f"{{errorType:'{self.kind}', description:'{self.description}', "
            f"additionalInfo:'{self.path}'}}"
        )


class Steps:
    """Counts what a comparison does, and ends it in time."""

    def __init__(self, limit: int = STEPS_MAX) -> None:
        """`limit` steps may be taken."""
        self._left = limit

    def take(self) -> None:
        """One more. Raises TooComplexError."""
        self._left -= 1
        if self._left < 0:
            raise TooComplexError("the schemas are too large to be compared in time")


class Parsed(ABC):
    """A schema that was read."""

    # As it is stored and compared: the same for all ways to write it.
    text: str
    # What makes one schema of another's text, as `text` for AVRO with all references inlined.
    references: Sequence[Referenced]

    @abstractmethod
    def normalized(self) -> Parsed:
        """The same with everything sorted whose order means nothing."""

    def legacy_text(self, *, normalize: bool) -> str:
        """Return the text that release 0.2 stores for this schema."""
        return self.normalized().text if normalize else self.text

    def is_complete(self) -> bool:
        """Return whether all names resolve. Only JSON Schema can be parsed without that."""
        return True

    @abstractmethod
    def formatted(self, form: str) -> str:
        """The text in another form; an unknown one means `text`."""

    @abstractmethod
    def names(self) -> dict[tuple[int, ...], str]:
        """The full names of the records it describes, by a Protobuf message's indexes."""

    @abstractmethod
    def reads(self, written: Any, *, lenient: bool = False) -> list[Finding]:
        """What keeps this schema from reading all data that was written with another one."""
