"""The entries of a migration report."""

from dataclasses import dataclass, field

from headrace.words import plural


def count(number: int, noun: str) -> str:
    return f"{number:,} {plural(noun, number)}"


@dataclass
class Finding:
    """`code` is stable for scripts. `resources` names what is affected, such as topics."""

    code: str
    message: str
    resources: list[str] = field(default_factory=list)


@dataclass
class Default:
    """A cluster-wide setting whose value on the source is not Headrace's default."""

    key: str
    # Several values if the brokers disagree. None if the source does not reveal the value.
    source: list[str | None]
    headrace: str | None
    # The number of topics that inherit the source's value.
    topics: int = 0


@dataclass
class Findings:
    # Headrace rejects these or lacks them.
    blockers: list[Finding] = field(default_factory=list)
    # These need a decision or a manual step.
    warnings: list[Finding] = field(default_factory=list)
