"""Protobuf schemas, as source text or serialized descriptors, compiled by the engine's `protox`."""

from __future__ import annotations

import math
import re
import struct
from base64 import b64decode, b64encode
from functools import cache
from importlib import resources
from typing import TYPE_CHECKING, Any

from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet
from google.protobuf.message import DecodeError

from headrace.bridge.client import load_engine
from headrace.registry.formats import protobuf_changes
from headrace.registry.formats.base import PARTS_MAX, Finding, InvalidSchemaError, Parsed
from headrace.registry.formats.protobuf_text import Printer
from headrace.registry.formats.protobuf_types import CONFLUENT

if TYPE_CHECKING:
    from collections.abc import Sequence

    from headrace.registry.formats.base import Referenced

# The file name under which the schema itself is compiled.
MAIN = "default.proto"
GOOGLE_TYPES = "google/type/"
BASE64 = re.compile(r"[A-Za-z0-9+/\s]++={0,2}\s*\Z")
# A custom option set to inf or nan (groups 1 and 2), or a string or comment to skip.
NON_FINITE_OPTION = re.compile(
    r""""(?:\\.|[^"\\\n])*+"?|'(?:\\.|[^'\\\n])*+'?|//[^\n]*|/\*.*?(?:\*/|\Z)"""
    r"|(\)[\w.\s]*+=\s*+)(-?\s*+(?:inf|nan))\b",
    re.DOTALL,
)
# Exact as a float and as a double, and invalid as UTF-8 in both encodings.
NAN_PLACEHOLDER: float = struct.unpack("<f", b"\xfe\xc1\xf7\x7e")[0]


def read(
    text: str,
    references: Sequence[Referenced] = (),
    *,
    is_new: bool = False,  # noqa: ARG001 - new and stored schemas get the same checks
) -> Parsed:
    """Parse .proto source or a base64 descriptor. Raise InvalidSchemaError."""
    files = {referenced.name: referenced.text for referenced in references}
    files = {name: _as_source(file_text) for name, file_text in files.items()}
    descriptor = _descriptor(text)
    if descriptor is None:
        descriptors = _compile(MAIN, {**files, MAIN: text.removeprefix("\ufeff")})
        main = descriptors.pop()
    else:
        # Compile a stub file to get the descriptors of the imports.
        imports = "".join(f'import "{name}";\n' for name in descriptor.dependency)
        descriptors = _compile(MAIN, {**files, MAIN: f'syntax = "proto3";\n{imports}'})[:-1]
        main = descriptor
        main.name = MAIN
        source = Printer(main, descriptors).text()
        # Recompiling the printed source validates and canonicalizes the descriptor.
        main = _compile(MAIN, {**files, MAIN: source}).pop()
    return ProtobufParsed(main, descriptors, tuple(references))


class ProtobufParsed(Parsed):
    def __init__(
        self,
        file: FileDescriptorProto,
        imported: list[FileDescriptorProto],
        references: Sequence[Referenced],
    ) -> None:
        """`imported` lists all direct and indirect imports, dependencies first."""
        self.file = file
        self.imported = imported
        self.references = references
        self.text = Printer(file, imported).text()

    def normalized(self) -> ProtobufParsed:
        """Sort imports and options. Type names are already canonical."""
        file = FileDescriptorProto()
        file.CopyFrom(self.file)
        del file.dependency[:], file.public_dependency[:], file.weak_dependency[:]
        file.dependency.extend(sorted(self.file.dependency))
        for kind in ("public_dependency", "weak_dependency"):
            names = {self.file.dependency[index] for index in getattr(self.file, kind)}
            indexes = [index for index, name in enumerate(file.dependency) if name in names]
            getattr(file, kind).extend(indexes)
        parsed = ProtobufParsed(file, self.imported, self.references)
        parsed.text = Printer(file, self.imported, is_sorted=True).text()
        return parsed

    def legacy_text(self, *, normalize: bool) -> str:
        """Release 0.2 dropped the options that the file defines itself."""
        file = self.normalized().file if normalize else self.file
        return Printer(file, self.imported, is_sorted=normalize, has_own_options=False).text()

    def formatted(self, form: str) -> str:
        """`serialized`: the descriptor in base64. `ignore_extensions`: without custom options."""
        match form.lower():
            case "serialized":
                return b64encode(self.file.SerializeToString()).decode()
            case "ignore_extensions":
                return Printer(self.file, self.imported, has_extensions=False).text()
        return self.text

    def names(self) -> dict[tuple[int, ...], str]:
        names: dict[tuple[int, ...], str] = {}

        def walk(messages: Any, path: tuple[int, ...], scope: str) -> None:
            for index, message in enumerate(messages):
                names[*path, index] = f"{scope}{message.name}"
                walk(message.nested_type, (*path, index), f"{scope}{message.name}.")

        walk(self.file.message_type, (), f"{self.file.package}." if self.file.package else "")
        return names

    def reads(self, written: Any, *, lenient: bool = False) -> list[Finding]:  # noqa: ARG002
        return protobuf_changes.compare(self, written)


def _descriptor(text: str) -> FileDescriptorProto | None:
    """Parse a base64 descriptor, as sent by the Python and .NET clients, or return None."""
    if not BASE64.match(text):
        return None
    try:
        return FileDescriptorProto.FromString(b64decode(text, validate=False))
    except (ValueError, DecodeError):
        return None


def _as_source(text: str) -> str:
    descriptor = _descriptor(text)
    return text if descriptor is None else Printer(descriptor, []).text()


def _compile(name: str, files: dict[str, str]) -> list[FileDescriptorProto]:
    """Return the descriptors of a file's imports, followed by its own."""
    sources = {**_builtin_files(any(GOOGLE_TYPES in text for text in files.values())), **files}
    try:
        encoded = _run_compiler(name, sources)
    except ValueError as error:
        raise InvalidSchemaError(str(error)) from None
    descriptors = list(FileDescriptorSet.FromString(encoded).file)
    if len(encoded) > PARTS_MAX * 100:
        raise InvalidSchemaError("the schema and its imports are too large")
    return descriptors


def _run_compiler(name: str, files: dict[str, str]) -> bytes:
    """Return the encoded descriptors. Raise ValueError.

    Unlike protoc, protox rejects inf and nan as option values, so a failed run is repeated with
    numeric literals in their place. The first run keeps enum values with these names working.
    """

    def literal(match: re.Match[str]) -> str:
        if not match[2]:
            return match[0]
        is_nan = match[2].endswith("nan")
        return match[1] + (repr(NAN_PLACEHOLDER) if is_nan else match[2].replace("inf", "1e999"))

    try:
        return bytes(load_engine().compile_protobuf(name, list(files.items())))
    except ValueError:
        rewritten = {path: NON_FINITE_OPTION.sub(literal, text) for path, text in files.items()}
        if rewritten == files:
            raise
    encoded = bytes(load_engine().compile_protobuf(name, list(rewritten.items())))
    for code in ("<d", "<f"):
        encoded = encoded.replace(struct.pack(code, NAN_PLACEHOLDER), struct.pack(code, math.nan))
    return encoded


@cache
def _builtin_files(has_google_types: bool) -> dict[str, str]:
    """Return the files that clients import without registering, except google/protobuf/."""
    if not has_google_types:
        return CONFLUENT
    directory = resources.files("google.type")
    types = {
        GOOGLE_TYPES + file.name: file.read_text(encoding="utf-8")
        for file in directory.iterdir()
        if file.name.endswith(".proto")
    }
    return {**CONFLUENT, **types}
