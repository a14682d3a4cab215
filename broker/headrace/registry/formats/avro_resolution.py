"""Avro compatibility, following "Schema Resolution" in the specification."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

from headrace.registry.formats.avro_types import RECORDS, Type
from headrace.registry.formats.base import FINDINGS_MAX, Finding, Steps

if TYPE_CHECKING:
    from collections.abc import Iterator

# What a reader's type takes beside itself.
PROMOTED = {
    "long": {"int"},
    "float": {"int", "long"},
    "double": {"int", "long", "float"},
    "string": {"bytes"},
    "bytes": {"string"},
}


def compare(reader: Type, writer: Type) -> list[Finding]:
    """What keeps `reader` from reading all that `writer` wrote; nothing: it reads everything."""
    return _Resolution().compare(reader, writer, "")


class _Resolution:
    def __init__(self) -> None:
        self._steps = Steps()
        # Pairs that were looked at. One in work counts as good, since a record may hold itself.
        self._known: dict[tuple[int, int], list[Finding]] = {}
        # Compatible pairs, in the order in which they were decided.
        self._compatible: list[tuple[int, int]] = []
        self._branches: dict[Type, dict[str, list[Type]]] = {}

    def compare(self, reader: Type, writer: Type, path: str) -> list[Finding]:
        if not (reader.fullname and writer.fullname):
            # Only named types are shared or recursive.
            self._steps.take()
            return list(islice(self._differences(reader, writer, path), FINDINGS_MAX))
        pair = id(reader), id(writer)
        if pair in self._known:
            return self._known[pair]
        self._steps.take()
        before = len(self._compatible)
        self._known[pair] = []
        findings = list(islice(self._differences(reader, writer, path), FINDINGS_MAX))
        if findings:
            # Pairs decided since then may have assumed that this one is compatible.
            while len(self._compatible) > before:
                del self._known[self._compatible.pop()]
        else:
            self._compatible.append(pair)
        self._known[pair] = findings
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
            yield from self._written_union(reader, writer, path)
        elif reader.type == "union":
            if all(
                self.compare(branch, writer, path) for branch in self._candidates(reader, writer)
            ):
                yield _missing_branch(writer, path)
        elif reader.type != writer.type and not ({reader.type, writer.type} <= RECORDS):
            if writer.type not in PROMOTED.get(reader.type, ()):
                why = (
                    f"The type (path '{path or '/'}') is {reader.type} in the reading schema and "
                    f"{writer.type} in the written one, which does not fit: keep the type, or add "
                    "a field of another name"
                )
                yield Finding("TYPE_MISMATCH", path or "/", why)
        elif reader.type == "array":
            yield from self.compare(reader.children[0], writer.children[0], f"{path}/items")
        elif reader.type == "map":
            yield from self.compare(reader.children[0], writer.children[0], f"{path}/values")
        elif reader.type in RECORDS | {"enum", "fixed"}:
            yield from self._named(reader, writer, path)

    def _written_union(self, reader: Type, writer: Type, path: str) -> Iterator[Finding]:
        is_union = reader.type == writer.type
        for number, branch in enumerate(writer.children):
            found = self.compare(reader, branch, f"{path}/{number}")
            if is_union and found:
                yield _missing_branch(branch, f"{path}/{number}")
            else:
                yield from found

    def _named(self, reader: Type, writer: Type, path: str) -> Iterator[Finding]:
        if reader.name != writer.name and writer.fullname not in reader.aliases:
            why = (
                f"The {reader.type} {writer.fullname} is called {reader.fullname} in the reading "
                f"schema: give that the alias '{writer.fullname}'"
            )
            yield Finding("NAME_MISMATCH", f"{path}/name", why)
        if reader.type == "fixed":
            size, written_size = reader.definition["size"], writer.definition["size"]
            if size != written_size:
                why = f"The size of {reader.fullname} is {size}, it was {written_size}"
                yield Finding("FIXED_SIZE_MISMATCH", f"{path}/size", why)
        elif reader.type == "enum":
            symbols = set(reader.definition["symbols"])
            missing = [symbol for symbol in writer.definition["symbols"] if symbol not in symbols]
            if missing and reader.definition.get("default") is None:
                why = (
                    f"The enum {reader.fullname} lacks the symbols {', '.join(missing)} of the "
                    "written schema: keep them, or give the enum a default"
                )
                yield Finding("MISSING_ENUM_SYMBOLS", f"{path}/symbols", why)
        else:
            yield from self._fields(reader, writer, path)

    def _fields(self, reader: Type, writer: Type, path: str) -> Iterator[Finding]:
        written = {
            field["name"]: writer.children[index]
            for index, field in enumerate(writer.definition["fields"])
        }
        for number, field in enumerate(reader.definition["fields"]):
            at = f"{path}/fields/{number}"
            names = [field["name"], *(field.get("aliases") or ())]
            found = next((written[name] for name in names if name in written), None)
            if found is not None:
                yield from self.compare(reader.children[number], found, f"{at}/type")
            elif "default" not in field:
                why = (
                    f"The field '{names[0]}' at path '{at}' has no default value, and the "
                    "written schema lacks it: give it a default"
                )
                yield Finding("READER_FIELD_MISSING_DEFAULT_VALUE", at, why)


def _missing_branch(writer: Type, path: str) -> Finding:
    name = writer.fullname or writer.type
    why = (
        f"The union (path '{path or '/'}') of the reading schema has no branch for {name} of the "
        "written one: add it"
    )
    return Finding("MISSING_UNION_BRANCH", path or "/", why)
