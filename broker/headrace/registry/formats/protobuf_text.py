"""Protobuf's language from descriptors, laid out as Wire does it, which Confluent's registry uses.

Descriptors have no comments and no order of statements of different kinds; types carry their full
names. So what is printed is the same however a file was written.
"""

from __future__ import annotations

from itertools import chain
from typing import TYPE_CHECKING, Any

from google.protobuf import text_encoding, text_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
)
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

OPTIONS = "google.protobuf."
DESCRIPTORS = "google/protobuf/descriptor.proto"
NUMBERS_MAX = 2**29
ENUM_MAX = 2**31 - 1
FLOATS = {FieldDescriptorProto.TYPE_FLOAT, FieldDescriptorProto.TYPE_DOUBLE}
TEXTS = {FieldDescriptorProto.TYPE_STRING, FieldDescriptorProto.TYPE_BYTES}


class Printer:
    """Prints one file."""

    def __init__(
        self,
        file: FileDescriptorProto,
        imported: Sequence[FileDescriptorProto],
        *,
        is_sorted: bool = False,
        has_extensions: bool = True,
        has_own_options: bool = True,
    ) -> None:
        """`imported` has all that the file needs."""
        self._file = file
        self._is_proto3 = file.syntax == "proto3"
        self._is_sorted = is_sorted
        self._has_extensions = has_extensions
        self._symbols = set(_symbols([file, *imported]))
        messages = list(_all_messages(file.message_type))
        defines_options = has_own_options and any(
            OPTIONS in field.extendee for scope in (file, *messages) for field in scope.extension
        )
        self._pool = _pool([*imported, file] if defines_options else imported)
        self._inner_names = set(_inner_names(file, messages)) if defines_options else set()

    def text(self) -> str:
        """The file as text."""
        file, scope = self._file, self._file.package
        head = [f'syntax = "{file.syntax or "proto2"}";\n']
        if file.package:
            head.append(f"package {file.package};\n")
        marks = dict.fromkeys(file.weak_dependency, "weak ")
        marks |= dict.fromkeys(file.public_dependency, "public ")
        imports = [(marks.get(at, ""), name) for at, name in enumerate(file.dependency)]
        imports.sort(key=lambda one: one[0] == "public ")
        sections = [
            [f'import {mark}"{name}";\n' for mark, name in imports],
            self._statements("FileOptions", file),
            [
                *(self._message(message, scope) for message in file.message_type),
                *(self._enum(enum) for enum in file.enum_type),
            ],
            self._extensions(file.extension, scope),
            [self._service(service, scope) for service in file.service],
        ]
        return "".join(head) + "".join("\n" + "".join(lines) for lines in sections if lines)

    def _name(self, full: str, scope: str) -> str:
        """A type's name as short as it can be said in `scope`."""
        target = full.removeprefix(".")
        parts = target.split(".")
        for length in range(1, len(parts) + 1):
            if self._resolve(parts[-length:], scope) == target:
                return ".".join(parts[-length:])
        return f".{target}"

    def _resolve(self, parts: list[str], scope: str) -> str | None:
        """What a name means: the innermost scope that has its first part decides."""
        while True:
            inside = f"{scope}." if scope else ""
            if inside + parts[0] in self._symbols:
                found = inside + ".".join(parts)
                return found if found in self._symbols else None
            if not scope:
                return None
            scope = scope.rpartition(".")[0]

    def _message(self, message: DescriptorProto, scope: str) -> str:
        return f"message {message.name} {{{self._body(message, scope)}}}\n"

    def _body(self, message: DescriptorProto, scope: str) -> str:
        inside = f"{scope}.{message.name}" if scope else message.name
        entries = {t.name: t for t in message.nested_type if t.options.map_entry}
        groups = {
            field.type_name.rpartition(".")[2]
            for field in (*message.field, *message.extension)
            if field.type == FieldDescriptorProto.TYPE_GROUP
        }
        by_choice: dict[int, list[FieldDescriptorProto]] = {}
        plain = []
        for field in message.field:
            if field.HasField("oneof_index") and not field.proto3_optional:
                by_choice.setdefault(field.oneof_index, []).append(field)
            else:
                plain.append(field)

        def line(field: FieldDescriptorProto, in_choice: bool = False) -> str:
            return self._field(field, inside, message, entries, in_choice=in_choice)

        choices = [
            self._choice(message.oneof_decl[at], "".join(line(one, True) for one in fields))
            for at, fields in sorted(by_choice.items())
        ]
        types = [t for t in message.nested_type if t.name not in entries and t.name not in groups]
        return _sections(
            _reserved(message, NUMBERS_MAX),
            self._statements("MessageOptions", message),
            [line(field) for field in plain],
            choices,
            [self._extension_range(one) for one in message.extension_range],
            [
                *(self._message(one, inside) for one in types),
                *(self._enum(enum) for enum in message.enum_type),
            ],
            self._extensions(message.extension, inside, message),
        )

    def _choice(self, choice: Any, fields: str) -> str:
        options = "".join(self._statements("OneofOptions", choice))
        return f"oneof {choice.name} {{\n{_indented(options + fields)}}}\n"

    def _extension_range(self, one: DescriptorProto.ExtensionRange) -> str:
        numbers = _range(one.start, one.end - 1, NUMBERS_MAX - 1)
        return f"extensions {numbers}{self._inline('ExtensionRangeOptions', one)};\n"

    def _field(
        self,
        field: FieldDescriptorProto,
        scope: str,
        message: DescriptorProto | None,
        entries: dict[str, DescriptorProto],
        *,
        in_choice: bool = False,
    ) -> str:
        own = field.type_name.rpartition(".")[2]
        is_own = field.type_name == f".{scope}.{own}"
        more = list(self._field_extras(field))
        if is_own and own in entries:
            key, value = entries[own].field
            # names in a map are looked for from the message that has it
            kind = f"map<{self._type(key, scope)}, {self._type(value, scope)}>"
            options = self._inline("FieldOptions", field, more)
            return f"{kind} {field.name} = {field.number}{options};\n"
        label = "" if in_choice else self._label(field)
        if field.type == FieldDescriptorProto.TYPE_GROUP and message is not None:
            (group,) = (one for one in message.nested_type if one.name == own)
            options = self._inline("FieldOptions", field, more)
            body = self._body(group, scope)
            return f"{label}group {own} = {field.number}{options} {{{body}}}\n"
        options = self._inline("FieldOptions", field, more)
        return f"{label}{self._type(field, scope)} {field.name} = {field.number}{options};\n"

    def _label(self, field: FieldDescriptorProto) -> str:
        match field.label:
            case FieldDescriptorProto.LABEL_REPEATED:
                return "repeated "
            case FieldDescriptorProto.LABEL_REQUIRED:
                return "required "
        return "optional " if field.proto3_optional or not self._is_proto3 else ""

    def _type(self, field: FieldDescriptorProto, scope: str) -> str:
        if field.type_name:
            return self._name(field.type_name, scope)
        return str(FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower())

    def _field_extras(self, field: FieldDescriptorProto) -> Iterator[tuple[str, str]]:
        if field.HasField("default_value"):
            value = field.default_value
            if field.type == FieldDescriptorProto.TYPE_STRING:
                value = _quoted(value)
            elif field.type == FieldDescriptorProto.TYPE_BYTES:
                value = f'"{value}"'
            yield "default", value
        if field.json_name and field.json_name != _json_name(field.name):
            yield "json_name", _quoted(field.json_name)

    def _enum(self, enum: EnumDescriptorProto) -> str:
        values = [
            f"{one.name} = {one.number}{self._inline('EnumValueOptions', one)};\n"
            for one in enum.value
        ]
        lines = [*_reserved(enum, ENUM_MAX), *self._statements("EnumOptions", enum), *values]
        return f"enum {enum.name} {{\n{_indented(''.join(lines))}}}\n"

    def _extensions(
        self,
        extensions: Iterable[FieldDescriptorProto],
        scope: str,
        message: DescriptorProto | None = None,
    ) -> list[str]:
        by_type: dict[str, list[str]] = {}
        for field in extensions:
            line = self._field(field, scope, message, {})
            by_type.setdefault(field.extendee, []).append(line)
        return [
            f"extend {self._name(extendee, scope)} {{\n{_indented(''.join(lines))}}}\n"
            for extendee, lines in by_type.items()
        ]

    def _service(self, service: Any, scope: str) -> str:
        calls = []
        for call in service.method:
            taken = "stream " * call.client_streaming + self._name(call.input_type, scope)
            given = "stream " * call.server_streaming + self._name(call.output_type, scope)
            options = "".join(self._statements("MethodOptions", call))
            body = f" {{\n{_indented(options)}}}" if options else ""
            calls.append(f"rpc {call.name} ({taken}) returns ({given}){body};\n")
        body = _sections(self._statements("ServiceOptions", service), calls)
        return f"service {service.name} {{{body}}}\n"

    def _statements(self, kind: str, owner: Any) -> list[str]:
        return [f"option {name} = {value};\n" for name, value in self._options(kind, owner)]

    def _inline(self, kind: str, owner: Any, more: Sequence[tuple[str, str]] = ()) -> str:
        options = [f"{name} = {value}" for name, value in (*more, *self._options(kind, owner))]
        if len(options) < 2:  # noqa: PLR2004
            return "".join(f" [{option}]" for option in options)
        lines = ",\n".join(options) + "\n"
        return f" [\n{_indented(lines)}]"

    def _options(self, kind: str, owner: Any) -> Iterator[tuple[str, str]]:
        if not owner.HasField("options"):
            return
        options = owner.options
        if self._pool is not None:
            # here custom options have names
            described = self._pool.FindMessageTypeByName(OPTIONS + kind)
            options = GetMessageClass(described).FromString(options.SerializeToString())
        fields = options.ListFields()
        if self._is_sorted:
            fields.sort(key=lambda one: (one[0].is_extension, one[0].full_name))
        for field, value in fields:
            if field.is_extension and not self._has_extensions:
                continue
            name = f"({self._option_name(field)})" if field.is_extension else field.name
            for one in value if field.is_repeated else [value]:
                yield name, _value(field, one)

    def _option_name(self, field: FieldDescriptor) -> str:
        """Omit the package from the file's own options, unless an inner name would shadow them."""
        full: str = field.full_name
        if field.file.name != self._file.name:
            return full
        for name in (full.removeprefix(f"{self._file.package}."), full):
            if name.partition(".")[0] not in self._inner_names:
                return name
        return f".{full}"


def _all_messages(messages: Iterable[DescriptorProto]) -> Iterator[DescriptorProto]:
    for message in messages:
        yield message
        yield from _all_messages(message.nested_type)


def _inner_names(file: FileDescriptorProto, messages: list[DescriptorProto]) -> Iterator[str]:
    """Yield the names that are declared inside messages and services."""
    yield from (method.name for service in file.service for method in service.method)
    for message in messages:
        for kind in ("field", "extension", "oneof_decl", "nested_type", "enum_type"):
            yield from (member.name for member in getattr(message, kind))
        yield from (value.name for enum in message.enum_type for value in enum.value)


def _value(field: FieldDescriptor, value: Any) -> str:
    if field.type == FieldDescriptor.TYPE_MESSAGE:
        inside = text_format.MessageToString(value, as_one_line=True, as_utf8=True)
        return f"{{ {inside} }}" if inside else "{}"
    if field.type == FieldDescriptor.TYPE_ENUM:
        return str(field.enum_type.values_by_number[value].name)
    if field.type == FieldDescriptor.TYPE_BYTES:
        return f'"{text_encoding.CEscape(value, as_utf8=False)}"'
    if isinstance(value, str):
        return _quoted(value)
    return str(value).lower()


def _quoted(text: str) -> str:
    return f'"{text_encoding.CEscape(text, as_utf8=True)}"'


def _json_name(name: str) -> str:
    """What a field is called in JSON unless its file says otherwise."""
    first, *others = name.split("_")
    return first + "".join(part[:1].upper() + part[1:] for part in others)


def _indented(text: str) -> str:
    return "".join(f"  {line}" if line.strip() else line for line in text.splitlines(keepends=True))


def _sections(*sections: list[str]) -> str:
    return "".join("\n" + _indented("".join(lines)) for lines in sections if lines)


def _range(first: int, last: int, end: int) -> str:
    if first == last:
        return str(first)
    return f"{first} to {'max' if last == end else last}"


def _reserved(owner: Any, end: int) -> list[str]:
    # a message's ranges exclude their end, an enum's include it
    is_enum = isinstance(owner, EnumDescriptorProto)
    ranges = [
        _range(one.start, one.end if is_enum else one.end - 1, end if is_enum else end - 1)
        for one in owner.reserved_range
    ]
    names = [f'"{name}"' for name in owner.reserved_name]
    return [f"reserved {', '.join(line)};\n" for line in (ranges, names) if line]


def _symbols(files: Iterable[FileDescriptorProto]) -> Iterator[str]:
    """All packages and types."""
    for file in files:
        parts = file.package.split(".") if file.package else []
        yield from (".".join(parts[:length]) for length in range(1, len(parts) + 1))
        yield from _types(file.message_type, file.enum_type, parts)


def _types(messages: Any, enums: Any, scope: list[str]) -> Iterator[str]:
    for one in chain(messages, enums):
        yield ".".join([*scope, one.name])
    for message in messages:
        yield from _types(message.nested_type, message.enum_type, [*scope, message.name])


def _pool(files: Iterable[FileDescriptorProto]) -> DescriptorPool | None:
    """What gives custom options their names; nobody has any without these files."""
    files = list(files)
    if not any(file.name == DESCRIPTORS for file in files):
        return None
    pool = DescriptorPool()
    for file in files:
        pool.Add(file)
    return pool
