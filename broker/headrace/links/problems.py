"""The problems of a link, grouped by cause."""

from typing import Literal

from headrace.links.models import LinkProblem
from headrace.words import abridged

Severity = Literal["error", "warning"]
# Bounds the report if the source returns a different message for each resource.
PROBLEMS_MAX = 200


class Problems:
    def __init__(self) -> None:
        self._resources: dict[tuple[Severity, str, str], dict[str, None]] = {}

    def error(self, code: str, message: str, *resources: str) -> None:
        self._add(("error", code, message), resources)

    def warning(self, code: str, message: str, *resources: str) -> None:
        self._add(("warning", code, message), resources)

    def _add(self, cause: tuple[Severity, str, str], resources: tuple[str, ...]) -> None:
        self._resources.setdefault(cause, {}).update(dict.fromkeys(resources))

    def to_list(self) -> list[LinkProblem]:
        """Return the problems, errors first."""
        causes = sorted(self._resources.items(), key=lambda item: item[0][0])[:PROBLEMS_MAX]
        return [
            LinkProblem(severity=severity, code=code, message=message, resources=list(resources))
            for (severity, code, message), resources in causes
        ]


def describe(problem: LinkProblem) -> str:
    resources = f"{abridged(problem.resources)}: " if problem.resources else ""
    return resources + problem.message
