"""The interface, errors and limits that all schema formats share."""

from __future__ import annotations

from abc import ABC, abstractmethod
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from headrace.errors import HeadraceError

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

# Real schemas nest about a dozen levels, and parsers use several stack frames per level.
DEPTH_MAX = 100
# The maximum number of subschemas, including those in references.
PARTS_MAX = 50_000
# The maximum number of subschema pairs in one comparison, which takes about two seconds.
STEPS_MAX = 500_000
# Incompatibilities reported for one comparison.
FINDINGS_MAX = 100


class InvalidSchemaError(HeadraceError):
    """The schema is invalid or exceeds a size limit."""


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
    """The text of a referenced schema, and the name that it is referenced by."""

    name: str
    text: str


@dataclass(frozen=True, slots=True)
class Finding:
    """An incompatibility between two schemas."""

    kind: str
    path: str
    description: str

    def text(self) -> str:
        """Format the finding as Confluent's registry does."""
        return (
            f"{{errorType:'{self.kind}', description:'{self.description}', "
            f"additionalInfo:'{self.path}'}}"
        )


class Steps:
    """A budget that bounds the work of one comparison."""

    def __init__(self) -> None:
        self._left = STEPS_MAX

    def take(self) -> None:
        """Consume one step. Raise TooComplexError when none are left."""
        self._left -= 1
        if self._left < 0:
            raise TooComplexError("the schemas are too large to compare")


class Parsed(ABC):
    # The canonical text, which is stored and compared.
    text: str
    # Direct and indirect references, dependencies first.
    references: Sequence[Referenced]

    @abstractmethod
    def normalized(self) -> Parsed:
        """Return a copy in which all order-independent parts are sorted."""

    def legacy_text(self, *, normalize: bool) -> str:
        """Return the text that release 0.2 stores for this schema."""
        return self.normalized().text if normalize else self.text

    def is_complete(self) -> bool:
        """Return whether all names resolve. Only JSON Schema can be parsed without that."""
        return True

    @abstractmethod
    def formatted(self, form: str) -> str:
        """Return the schema in the given format, or `text` if the format is unknown."""

    @abstractmethod
    def names(self) -> dict[tuple[int, ...], str]:
        """Return the full names of the schema's records, keyed by Protobuf message indexes."""

    @abstractmethod
    def reads(self, written: Any, *, lenient: bool = False) -> list[Finding]:
        """Return the reasons why this schema cannot read data written with `written`."""
