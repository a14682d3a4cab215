"""Avro compatibility, following "Schema Resolution" in the specification."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

from headrace.registry.formats.avro_types import RECORDS, Type
from headrace.registry.formats.base import FINDINGS_MAX, Finding, Steps

if TYPE_CHECKING:
    from collections.abc import Iterator

# The writer types that can be promoted to each reader type.
PROMOTED = {
    "long": {"int"},
    "float": {"int", "long"},
    "double": {"int", "long", "float"},
    "string": {"bytes"},
    "bytes": {"string"},
}


def compare(reader: Type, writer: Type) -> list[Finding]:
    """Return the reasons why `reader` cannot read data written with `writer`."""
    return _Resolution().compare(reader, writer, "")


class _Resolution:
    def __init__(self) -> None:
        self._steps = Steps()
        # Results by pair. A pair in progress is assumed compatible, which terminates recursion.
        self._results: dict[tuple[int, int], list[Finding]] = {}
        # Compatible pairs, in the order in which they were decided.
        self._compatible: list[tuple[int, int]] = []
        self._branches: dict[Type, dict[str, list[Type]]] = {}

    def compare(self, reader: Type, writer: Type, path: str) -> list[Finding]:
        if not (reader.fullname and writer.fullname):
            # Only named types are shared or recursive.
            self._steps.take()
            return list(islice(self._differences(reader, writer, path), FINDINGS_MAX))
        pair = id(reader), id(writer)
        if pair in self._results:
            return self._results[pair]
        self._steps.take()
        before = len(self._compatible)
        self._results[pair] = []
        findings = list(islice(self._differences(reader, writer, path), FINDINGS_MAX))
        if findings:
            # Pairs decided since then may have assumed that this one is compatible.
            while len(self._compatible) > before:
                del self._results[self._compatible.pop()]
        else:
            self._compatible.append(pair)
        self._results[pair] = findings
        return findings

    def _candidates(self, union: Type, writer: Type) -> list[Type]:
        """Return the branches whose name or alias matches. Unnamed types have the empty name."""
        if union not in self._branches:
            self._branches[union] = {}
            for branch in union.children:
                for name in {branch.name, branch.fullname, *branch.aliases}:
                    self._branches[union].setdefault(name, []).append(branch)
        by_name = self._branches[union]
        return by_name.get(writer.fullname, []) + by_name.get(writer.name, [])

    def _differences(self, reader: Type, writer: Type, path: str) -> Iterator[Finding]:
        if writer.type == "union":
            yield from self._writer_union(reader, writer, path)
        elif reader.type == "union":
            if all(
                self.compare(branch, writer, path) for branch in self._candidates(reader, writer)
            ):
                yield _missing_branch(writer, path)
        elif reader.type != writer.type and not ({reader.type, writer.type} <= RECORDS):
            if writer.type not in PROMOTED.get(reader.type, ()):
                reason = (
                    f"The type (path '{path or '/'}') is {reader.type} in the reader schema but "
                    f"{writer.type} in the writer schema: keep the type, or add a field with a "
                    "new name"
                )
                yield Finding("TYPE_MISMATCH", path or "/", reason)
        elif reader.type == "array":
            yield from self.compare(reader.children[0], writer.children[0], f"{path}/items")
        elif reader.type == "map":
            yield from self.compare(reader.children[0], writer.children[0], f"{path}/values")
        elif reader.type in RECORDS | {"enum", "fixed"}:
            yield from self._named(reader, writer, path)

    def _writer_union(self, reader: Type, writer: Type, path: str) -> Iterator[Finding]:
        is_union = reader.type == writer.type
        for index, branch in enumerate(writer.children):
            findings = self.compare(reader, branch, f"{path}/{index}")
            if is_union and findings:
                yield _missing_branch(branch, f"{path}/{index}")
            else:
                yield from findings

    def _named(self, reader: Type, writer: Type, path: str) -> Iterator[Finding]:
        if reader.name != writer.name and writer.fullname not in reader.aliases:
            reason = (
                f"The {reader.type} {writer.fullname} is named {reader.fullname} in the reader "
                f"schema: add the alias '{writer.fullname}'"
            )
            yield Finding("NAME_MISMATCH", f"{path}/name", reason)
        if reader.type == "fixed":
            size, writer_size = reader.definition["size"], writer.definition["size"]
            if size != writer_size:
                reason = f"The size of {reader.fullname} changed from {writer_size} to {size}"
                yield Finding("FIXED_SIZE_MISMATCH", f"{path}/size", reason)
        elif reader.type == "enum":
            symbols = set(reader.definition["symbols"])
            missing = [symbol for symbol in writer.definition["symbols"] if symbol not in symbols]
            if missing and reader.definition.get("default") is None:
                reason = (
                    f"The enum {reader.fullname} is missing the symbols {', '.join(missing)} of "
                    "the writer schema: keep them, or give the enum a default"
                )
                yield Finding("MISSING_ENUM_SYMBOLS", f"{path}/symbols", reason)
        else:
            yield from self._fields(reader, writer, path)

    def _fields(self, reader: Type, writer: Type, path: str) -> Iterator[Finding]:
        writer_fields = {
            field["name"]: writer.children[index]
            for index, field in enumerate(writer.definition["fields"])
        }
        for index, field in enumerate(reader.definition["fields"]):
            field_path = f"{path}/fields/{index}"
            names = [field["name"], *(field.get("aliases") or ())]
            writer_type = next(
                (writer_fields[name] for name in names if name in writer_fields), None
            )
            if writer_type is not None:
                yield from self.compare(reader.children[index], writer_type, f"{field_path}/type")
            elif "default" not in field:
                reason = (
                    f"The field '{names[0]}' at path '{field_path}' has no default value and is "
                    "missing from the writer schema: give it a default"
                )
                yield Finding("READER_FIELD_MISSING_DEFAULT_VALUE", field_path, reason)


def _missing_branch(writer: Type, path: str) -> Finding:
    name = writer.fullname or writer.type
    reason = (
        f"The union (path '{path or '/'}') in the reader schema has no branch for the writer's "
        f"type {name}: add it"
    )
    return Finding("MISSING_UNION_BRANCH", path or "/", reason)
